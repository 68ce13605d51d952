"""Let a reverse wait for producers that write only now and then. `model.silence` has the rule.

The block of a reverse lasts about a second. A slower producer would not notice it, and its next record would be written
to the new mirror.
"""

from collections.abc import Collection, Mapping
from itertools import pairwise

from clusterlink_engine.admin.write_pauses import write_times
from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.printable import duration
from clusterlink_engine.lifecycle.steps.cutover_groups import SILENCE_SECONDS
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.silence import HISTORY_MS, Rhythm, WriteTimes
from clusterlink_engine.runtime.flow import ClusterHandle

# The last batches of each partition that are read. A reverse may have thousands of partitions.
_TAIL_BYTES = 16 * 1024

# Fewer pauses are no rhythm. Two single writes, five minutes apart, would stop the applications for ten.
_MIN_PAUSES = 3


async def read_rhythm(source: ClusterHandle, mirror: MirrorTopic, ends: Mapping[int, int]) -> Rhythm:
    """Return how often the source of a mirror topic was written up to these log ends.

    Raises:
        KafkaError: The source does not respond.
    """
    topic = await source.topics.visible(mirror.source_topic)
    starts, now = await source.topics.log_starts(topic), now_ms()
    since = max(mirror.origin.left_at, now - HISTORY_MS)  # An outage is not a pause of a producer.
    # Records from before the last reverse were written to the other cluster.
    firsts = {index: max(start, mirror.origin.start_offsets.get(index, 0)) for index, start in starts.items()}
    offsets = {index: range(firsts[index], end) for index, end in ends.items() if firsts[index] < end}
    times = await write_times(source.cluster, topic, offsets, since, _TAIL_BYTES)
    return Rhythm.of(mirror.name, times, since, now) if pauses_repeatedly(times, since) else Rhythm()


def pauses_repeatedly(partitions: Collection[WriteTimes], since: int) -> bool:
    """Return whether the writes to a topic since some time have had several pauses that are longer than the block."""
    times = sorted(time for partition in partitions for time in partition.times if time >= since)
    return sum(later - earlier > SILENCE_SECONDS * 1000 for earlier, later in pairwise(times)) >= _MIN_PAUSES


def slow_producer(rhythm: Rhythm, now: int) -> str | None:
    """Return a reason to wait if a producer may only be between two of its writes."""
    pause = rhythm.longest_pause_ms / 1000
    if pause <= SILENCE_SECONDS or now >= rhythm.stopped_at:
        return None
    return (
        f"the source was written with pauses of up to {duration(pause)}, so it has to be quiet for another "
        f"{duration((rhythm.stopped_at - now) / 1000)}. Stop its producers. --quiet-for sets another time"
    )
