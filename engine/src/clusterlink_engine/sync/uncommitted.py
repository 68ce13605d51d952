"""Find out whether all that a mirror lacks of a partition belongs to transactions that are still open.

Such records are no result of a committed offset: an exactly-once application commits both together. But a mirror stops at
the first open transaction, so committed records behind it are missing too. Only the batch headers show whether there are any.
"""

from collections.abc import Container
from contextlib import aclosing
from dataclasses import dataclass, field
from sys import maxsize

from clusterlink_engine.admin import partitions as logs
from clusterlink_engine.admin.log_tails import headers_between
from clusterlink_engine.admin.producers import ongoing_producers
from clusterlink_engine.admin.single_batches import LogOffset
from clusterlink_engine.core.batch_header import CONTROL_BIT, TRANSACTIONAL_BIT, BatchHeader
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.protocol.types import TopicPartition

# These bytes cross the network once more. Behind a larger transaction, groups wait as if its records were committed.
_MAX_BYTES = 64 * 1024 * 1024


@dataclass(slots=True)
class Tail:
    """What the batches of a partition show, from its last stable offset `start` up to `read_to`.

    Attributes:
        ended_from: Lowest offset of a record that has no transaction, or one that has ended.
        open: First offset of each transaction without a marker, by producer id.
    """

    start: int
    read_to: int
    size: int = 0
    ended_from: int = maxsize
    open: dict[int, int] = field(default_factory=dict)

    def add(self, header: BatchHeader) -> None:
        """Process the next batch. Several callers may read the same one."""
        if header.last_offset < self.read_to:
            return
        self.read_to, self.size = header.last_offset + 1, self.size + header.size
        if header.attributes & CONTROL_BIT:
            self.ended_from = min(self.ended_from, self.open.pop(header.producer_id, maxsize))
        elif header.attributes & TRANSACTIONAL_BIT:
            self.open.setdefault(header.producer_id, header.base_offset)
        else:
            self.ended_from = min(self.ended_from, header.base_offset)

    def may_be_open(self, end: int, ongoing: Container[int]) -> bool:
        """Return whether all records so far below an offset belong to open transactions of these producers."""
        is_ongoing = all(producer in ongoing for producer, first in self.open.items() if first < end)
        return is_ongoing and self.ended_from >= end and self.size <= _MAX_BYTES


class Uncommitted:
    """Reads the ends of source partitions, each batch once."""

    def __init__(self, source: Cluster) -> None:
        self._source = source
        self._tails: dict[tuple[str, TopicPartition], Tail] = {}

    async def among(self, ranges: dict[LogOffset, int], found: set[LogOffset]) -> None:
        """Add to `found` the start of each range that has only records of open transactions.

        The caller owns `found`, so it keeps the results so far if its timeout cancels this call.

        Raises:
            KafkaError: A request failed.
        """
        # List the transactions before reading the logs, because a transaction is committed before it gets its markers.
        # If a producer has begun its next one by now, the markers of the last one are below the ends that are read later.
        if not (ongoing := await ongoing_producers(self._source)):
            self._tails.clear()
            return
        by_leader: dict[int, dict[TopicPartition, LogOffset]] = {}
        topics = await self._source.topics({at.topic for at in ranges})
        for at in ranges:
            if at.topic in topics and (partition := topics[at.topic].partitions.get(at.partition)):
                by_leader.setdefault(partition.leader, {})[at.topic, at.partition] = at
        by_leader.pop(-1, None)
        for leader, some in by_leader.items():
            stable = await logs.last_stable_offsets(self._source, leader, some.keys())
            tops = await logs.high_watermarks(self._source, leader, some.keys())
            for key, at in some.items():
                is_held = stable[key].offset == at.offset and not tops[key].error
                if is_held and await self._is_open(leader, at, ranges[at], tops[key].offset, ongoing):
                    found.add(at)

    async def _is_open(self, leader: int, at: LogOffset, end: int, top: int, ongoing: Container[int]) -> bool:
        key = at.topic_id, (at.topic, at.partition)
        if key not in self._tails or self._tails[key].start != at.offset:
            self._tails[key] = Tail(at.offset, at.offset)
        tail = self._tails[key]
        if tail.read_to < top and tail.may_be_open(end, ongoing):
            async with aclosing(
                headers_between(self._source, leader, at._replace(offset=tail.read_to), top)
            ) as headers:
                async for header in headers:
                    tail.add(header)
                    if not tail.may_be_open(end, ongoing):
                        break
        return tail.read_to >= max(top, end) and tail.may_be_open(end, ongoing)
