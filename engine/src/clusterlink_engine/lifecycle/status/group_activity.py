"""Read which consumer groups work on the source topics of a link, and how many records they have left."""

import asyncio
from collections.abc import Collection, Mapping
from contextlib import aclosing, suppress
from typing import NamedTuple

from clusterlink_engine.admin.consumer_groups import SHARE, assigned_topics, describe_listed
from clusterlink_engine.admin.group_offsets import by_topic, fetch_offsets
from clusterlink_engine.admin.log_reader import committed_batches
from clusterlink_engine.admin.share_offsets import fetch_positions, has_share_groups
from clusterlink_engine.admin.single_batches import LogOffset
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.model.applications import WorkingGroup
from clusterlink_engine.model.filters import Filter, select
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.records.batch import TornBatchError

Positions = Mapping[str, Mapping[int, int]]
"""An offset by topic and partition."""

# Time limit to find out whether the end of a partition has records. Without a result, it counts as having some.
_READ_SECONDS = 3.0


async def working_groups(
    cluster: Cluster, filters: Collection[Filter] | None, topics: Collection[str]
) -> dict[str, Positions]:
    """Return the groups with members that read some of these topics, with their committed offsets on them.

    Args:
        cluster: Source cluster.
        filters: Filters that select the groups. None for all.
        topics: Topics of interest.

    Raises:
        KafkaError: A request failed, so some groups are unknown.
    """
    brokers = (await cluster.metadata([])).brokers
    found = await asyncio.gather(*(_working_at(cluster, node, filters, topics) for node in brokers))
    return {name: positions for groups in found for name, positions in groups.items()}


async def _working_at(
    cluster: Cluster, node: int, filters: Collection[Filter] | None, topics: Collection[str]
) -> dict[str, Positions]:
    listed = {group.group_id: group for group in await describe_listed(cluster, node) if group.has_members}
    names = list(listed) if filters is None else await asyncio.to_thread(select, filters, listed)
    assigned = await assigned_topics(cluster, node, [listed[name] for name in names])
    readers = {name for name, read in assigned.items() if read is None or not read.isdisjoint(topics)}
    shared = {name for name in readers if listed[name].type == SHARE}
    committed, _ = await fetch_offsets(cluster, node, readers - shared, stable=False)
    if shared and await has_share_groups(cluster, node):
        committed |= (await fetch_positions(cluster, node, shared, topics))[0]
    found: dict[str, Positions] = {}
    for name in readers:
        offsets, read = by_topic(committed.get(name, {})), assigned[name]
        if read is None:
            # An application that is just starting may read any topic. A share group has start offsets by then.
            read = frozenset(offsets or (() if name in shared else topics))
        positions = {
            topic: {index: value.offset for index, value in offsets.get(topic, {}).items()}
            for topic in read
            if topic in topics
        }
        if positions:
            found[name] = positions
    return found


class _Range(NamedTuple):
    """Offsets of a partition from `start` up to `end`."""

    topic: str
    partition: int
    start: int
    end: int


class Backlogs:
    """Counts what groups have left to do on one cluster. Offsets without records are nothing to do.

    Many consumers do not commit past the marker of the last transaction, or past aborted records.

    Attributes:
        topics: Topics of the cluster.
    """

    def __init__(self, topics: Topics) -> None:
        self.topics = topics
        self._has_records: dict[_Range, bool] = {}
        self._earlier: dict[_Range, bool] = {}

    async def of(self, groups: Mapping[str, Positions], exact: Positions, rough: Positions) -> list[WorkingGroup]:
        """Return the activity of groups.

        Args:
            groups: Result of `working_groups`.
            exact: Log ends of the topics for which every record counts.
            rough: Log ends of other topics. One offset is taken for a marker there.
        """
        self._earlier, self._has_records = self._has_records, {}

        async def backlog(topic: str, offsets: Mapping[int, int]) -> tuple[str, int]:
            ends = exact.get(topic) or rough.get(topic, {})
            left = [_Range(topic, index, max(offsets.get(index, 0), 0), end) for index, end in ends.items()]
            left = [span for span in left if span.end - span.start > (topic not in exact)]
            return topic, (await self._count(left) if left and topic in exact else _size(left))

        async def activity(name: str) -> WorkingGroup:
            counts = await all_of(backlog(*entry) for entry in groups[name].items())
            return WorkingGroup(name, groups[name], {topic: count for topic, count in counts if count})

        return await all_of(map(activity, sorted(groups)))

    async def _count(self, ranges: list[_Range]) -> int:
        """Return the number of offsets in ranges of one topic, or 0 if they have no record."""
        with suppress(KafkaError, TornBatchError, TimeoutError):
            async with asyncio.timeout(_READ_SECONDS):
                topic = await self.topics.visible(ranges[0].topic)
                starts = await self.topics.log_starts(topic)
                ranges = [span._replace(start=max(span.start, starts.get(span.partition, 0))) for span in ranges]
                ranges = [span for span in ranges if span.start < span.end and span.partition in topic.partitions]
                for span in sorted(ranges, key=lambda span: span.start - span.end):
                    known = self._has_records.get(span, self._earlier.get(span))
                    if known is None:
                        at = LogOffset(span.topic, topic.topic_id, span.partition, span.start)
                        known = await self._read(topic.partitions[span.partition].leader, at, span.end)
                    self._has_records[span] = known
                    if known:
                        return _size(ranges)
                return 0
        return _size(ranges)

    async def _read(self, leader: int, at: LogOffset, end: int) -> bool:
        async def go_on(_size: int, _throttle_ms: int) -> None:
            """Read without a delay."""

        async with aclosing(committed_batches(self.topics.cluster, leader, at, end, go_on)) as portions:
            async for batches in portions:
                if batches:
                    return True
        return False


def _size(ranges: Collection[_Range]) -> int:
    return sum(span.end - span.start for span in ranges)
