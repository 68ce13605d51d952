"""Find the mirror topics that have markers which no transaction of an application explains.

A search of the logs would read all their records. So the engine stores the offset of its last such marker in each
partition, and only that offset is read. Compaction and retention remove the older markers no later than this one.
"""

from collections.abc import Collection

from clusterlink_engine.admin.single_batches import LogOffset, fetch_jointly
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.checks.facts.move import Markers
from clusterlink_engine.core.batch_header import CONTROL_BIT
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.state.view import View
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_engine.wire.records import batch

# A marker has 78 bytes.
_FETCH_BYTES = 128


class MarkerSearch:
    """Reads of the stored offsets on one cluster."""

    def __init__(self) -> None:
        # Another batch can have a megabyte, so an offset that has lost its marker is read only once.
        self._gone: set[LogOffset] = set()

    async def read(self, view: View, cluster: Cluster, mirrors: Collection[MirrorTopic]) -> Markers:
        """Return which mirror topics have markers now.

        Raises:
            KafkaError: The metadata of the cluster cannot be read.
        """
        stored = {
            LogOffset(mirror.name, mirror.topic_id, index, offset)
            for mirror in mirrors
            for index, offset in view.last_markers(mirror).get(mirror.topic_id, {}).items()
        }
        self._gone &= stored
        if not (wanted := sorted(stored - self._gone)):
            return Markers()
        topics = await cluster.topics({at.topic for at in wanted})
        results = await all_of(self._has_marker(cluster, topics.get(at.topic), at) for at in wanted)
        present = {at.topic for at, has_marker in zip(wanted, results, strict=True) if has_marker}
        unread = {at.topic for at, has_marker in zip(wanted, results, strict=True) if has_marker is None}
        return Markers(frozenset(present), frozenset(unread - present))

    async def _has_marker(self, cluster: Cluster, topic: TopicInfo | None, at: LogOffset) -> bool | None:
        """Return whether an offset has a marker. None if it cannot be read."""
        partition = topic.partitions.get(at.partition) if topic is not None else None
        if partition is None or partition.leader < 0:
            return None
        try:
            code, entry = await fetch_jointly(cluster, partition.leader, at, _FETCH_BYTES)
        except KafkaError:
            return None
        if code == Code.OFFSET_OUT_OF_RANGE:
            return False
        if code or entry is None:
            return None
        if (header := batch.peek(entry.records)) is None:
            return False  # The marker is not written yet.
        # The cleaner keeps the last batch of a producer without its record. Consumers ignore such a batch.
        if header.base_offset == at.offset and header.attributes & CONTROL_BIT and header.records:
            return True
        self._gone.add(at)
        return False
