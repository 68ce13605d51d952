"""Compare the log starts of mirror topics with those of their sources. Any client can delete the older records of either."""

import asyncio
from collections import defaultdict
from collections.abc import Collection, Iterable
from functools import partial
from typing import NamedTuple

from clusterlink_engine.admin import partitions as logs
from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.lifecycle.status.log_ends import Offsets, read_offsets
from clusterlink_engine.model.lag import MAX_RECORDS, Heads
from clusterlink_engine.model.links import EARLIEST, Link
from clusterlink_engine.model.mirrors import MirrorTopic, Origin
from clusterlink_engine.model.numbers import whole_number
from clusterlink_engine.model.topic_settings import is_only_compacted
from clusterlink_engine.runtime.flow import ReplicationFlow

# The time between two reads grows with the number of topics, so that their CPU time stays small.
_PAUSE_MS, _PAUSE_MS_PER_TOPIC, _MAX_PAUSE_MS = 4_000, 20, 60_000


class _Reading(NamedTuple):
    heads: Heads
    origin: Origin
    at: int


class LogHeads:
    """Last comparison for each mirror topic."""

    def __init__(self) -> None:
        self._readings: dict[tuple[str, str], _Reading] = {}

    def of(self, mirror: MirrorTopic, link: Link | None) -> Heads:
        """Return the older records that a mirror topic lacks. Before its source has responded, the start offset counts."""
        if reading := self._readings.get(_key(mirror)):
            return reading.heads
        is_late = link is not None and mirror.start_on(link) != EARLIEST
        return Heads(min(sum(mirror.origin.first_offsets.values()), MAX_RECORDS) if is_late else 0)

    def due(self, mirrors: Collection[MirrorTopic]) -> list[MirrorTopic]:
        """Return the mirror topics that need a new comparison, and forget all that are not among `mirrors`."""
        self._readings = {key: self._readings[key] for key in map(_key, mirrors) if key in self._readings}
        since = now_ms() - min(_PAUSE_MS + _PAUSE_MS_PER_TOPIC * len(mirrors), _MAX_PAUSE_MS)
        return [mirror for mirror in mirrors if self.is_new(mirror) or self._readings[_key(mirror)].at < since]

    def is_new(self, mirror: MirrorTopic) -> bool:
        """Return whether a topic was not compared since it last became a mirror."""
        reading = self._readings.get(_key(mirror))
        return reading is None or reading.origin != mirror.origin

    async def read(self, flow: ReplicationFlow, mirrors: Collection[MirrorTopic], seconds: float) -> None:
        """Compare some mirror topics of a flow. One with a partition that cannot be read keeps its last result."""
        ids = {mirror.name: mirror.topic_id for mirror in mirrors}
        # The mirror follows its source, so with the other order it could seem to start later.
        own = await read_offsets(flow.replication.destination_watch, ids, logs.log_starts, seconds)
        source = await read_offsets(flow.replication.watch, _sources(mirrors), logs.log_starts, seconds)

        def compare(mirror: MirrorTopic, expired: Offsets) -> Heads:
            firsts, starts = mirror.origin.first_offsets, own[mirror.name]
            starts = {index: max(start, firsts.get(index, 0)) for index, start in starts.items()}
            ended = expired.get(mirror.source_topic, {})
            # The offset is -1 if all records have expired.
            ends = {
                index: start if ended.get(index, 0) < 0 else max(ended.get(index, 0), firsts.get(index, 0))
                for index, start in starts.items()
            }
            has_size_limit = whole_number(mirror.own_retention.get("retention.bytes"), -1) >= 0
            return Heads.between(source[mirror.source_topic], starts, starts if has_size_limit else ends)

        whole = [
            mirror
            for mirror in mirrors
            if min(len(own.get(mirror.name, ())), len(source.get(mirror.source_topic, ()))) >= mirror.partition_count
        ]
        expired = await _expired(flow, [mirror for mirror in whole if compare(mirror, {}).deleted], seconds)
        for mirror in whole:
            is_known = _retention_ms(mirror) < 0 or len(expired.get(mirror.source_topic, ())) >= mirror.partition_count
            if is_known or not compare(mirror, {}).deleted:
                self._readings[_key(mirror)] = _Reading(compare(mirror, expired), mirror.origin, now_ms())


async def _expired(flow: ReplicationFlow, mirrors: Iterable[MirrorTopic], seconds: float) -> Offsets:
    """Return the first offsets of sources whose records are younger than the retention.

    A topic deletes whole segments. So while it was no mirror, it may have deleted old records before the other one does.
    """
    by_retention: defaultdict[int, list[MirrorTopic]] = defaultdict(list)
    for mirror in mirrors:
        by_retention[_retention_ms(mirror)].append(mirror)
    reads = (
        read_offsets(flow.replication.watch, _sources(some), partial(logs.offsets_at, timestamp=now_ms() - ms), seconds)
        for ms, some in by_retention.items()
        if ms >= 0
    )
    return {name: offsets for found in await asyncio.gather(*reads) for name, offsets in found.items()}


def _retention_ms(mirror: MirrorTopic) -> int:
    """Return the age at which a mirror topic deletes records, or -1 if it has none that old."""
    ms = whole_number((mirror.desired | mirror.own_retention).get("retention.ms"), -1)
    return -1 if is_only_compacted(mirror.desired) or ms >= now_ms() else ms


def _sources(mirrors: Iterable[MirrorTopic]) -> dict[str, str]:
    return {mirror.source_topic: mirror.source_topic_id for mirror in mirrors}


def _key(mirror: MirrorTopic) -> tuple[str, str]:
    return mirror.name, mirror.topic_id
