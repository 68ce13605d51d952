"""Read the records of a topic that may be their last copy: all of them, or enough to count them."""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing
from types import MappingProxyType
from typing import NamedTuple

from clusterlink_engine.admin.log_reader import portions_between
from clusterlink_engine.admin.partitions import offsets_at
from clusterlink_engine.admin.single_batches import LogOffset, batches_at
from clusterlink_engine.base.aio import all_of, both
from clusterlink_engine.base.errors import ClusterTimeoutError, ProtocolViolationError
from clusterlink_engine.core.batch_header import BatchHeader, has_records
from clusterlink_engine.model.record_sets import AtFailover, RecordCount, total
from clusterlink_engine.model.spans import Span, Spans
from clusterlink_engine.replication.throttle import pause
from clusterlink_engine.runtime.flow import ClusterHandle
from clusterlink_engine.wire.error_codes import broker_error
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_engine.wire.protocol import fetch
from clusterlink_engine.wire.records.batch import Batch, TornBatchError
from clusterlink_engine.wire.records.contents import Record, records_of

# A tally reads so much of each span, and extrapolates the rest.
_SAMPLE_BYTES = 1024 * 1024

# What the engine's headers add to a record after compression.
_HEADER_BYTES = 8

# A small response can be gigabytes without compression, so it is decoded in slices of about this size.
_DECODED_BYTES = 4 * 1024 * 1024
_OBJECT_BYTES = 100

# Spans that are counted at the same time. Each holds one response.
_AT_ONCE = 100


class TopicLog(NamedTuple):
    """Topic on one cluster of a link. `failover` has the partitions of a former source."""

    site: ClusterHandle
    topic: TopicInfo
    failover: Mapping[int, AtFailover] = MappingProxyType({})

    def tally(self, index: int, header: BatchHeader, records: int) -> RecordCount:
        """Return the tally of some records of a batch."""
        known = self.failover.get(index)
        size = records * (header.size // max(header.records, 1) + _HEADER_BYTES)
        found = RecordCount(records, size, max_timestamp=header.max_timestamp if records else 0)
        if records and known and known.is_newer(header.last_offset, header.max_timestamp, header.leader_epoch):
            return found._replace(
                newer=records, newest_at=header.max_timestamp if header.max_timestamp > known.at else 0
            )
        return found


class Portion(NamedTuple):
    """Batches with records, up to the offset `until`. `is_stable` is false behind the last stable offset."""

    batches: list[Batch]
    until: int
    is_stable: bool


async def portions(log: TopicLog, index: int, span: Span, stable_end: int) -> AsyncGenerator[Portion, None]:
    """Yield the committed records of a span. Behind an open transaction, yield all, because they may be committed.

    Raises:
        KafkaError: A request failed, or the broker has not returned all records.
    """
    cluster, topic, (offset, last) = log.site.cluster, log.topic, span
    for end, isolation in ((min(last, stable_end), fetch.READ_COMMITTED), (last, fetch.READ_UNCOMMITTED)):
        if offset >= end:
            continue
        at = LogOffset(topic.name, topic.topic_id, index, offset)
        try:
            async with aclosing(
                portions_between(cluster, topic.partitions[index].leader, at, end, _obey, isolation)
            ) as found:
                async for batches, until in found:
                    offset = min(until, end)
                    wanted = [each for each in batches if each.header.base_offset < end and has_records(each.header)]
                    yield Portion(wanted, offset, isolation == fetch.READ_COMMITTED)
                    if offset == end:
                        break
        except TornBatchError as error:
            raise torn(log, index, error) from error
        if offset < end:  # Silence is no evidence that a log has no records. Tiered storage can be slow.
            text = f"{topic.name}-{index} has returned no records from offset {offset} on."
            raise ClusterTimeoutError(text, side=cluster.side)


async def records_in(
    log: TopicLog, index: int, span: Span, stable_end: int
) -> AsyncGenerator[tuple[list[Record], int], None]:
    """Yield the decoded records of `portions`, each time with the offset up to which it has read."""

    def decode_some(batches: deque[Batch]) -> tuple[list[Record], int]:
        records: list[Record] = []
        size = reached = 0
        while batches and size < _DECODED_BYTES:
            batch = batches.popleft()
            reached = batch.header.last_offset + 1
            for record in (each for each in records_of(batch) if span[0] <= each.offset < span[1]):
                records.append(record)
                size += _size_of(record)
        return records, reached

    async with aclosing(portions(log, index, span, stable_end)) as found:
        async for portion in found:
            batches = deque(portion.batches)
            while True:
                try:
                    records, reached = await asyncio.to_thread(decode_some, batches)
                except TornBatchError as error:
                    raise torn(log, index, error) from error
                yield records, reached if batches else portion.until
                if not batches:
                    break


def _size_of(record: Record) -> int:
    """Return roughly how much memory a record takes."""
    fields = (record.key, record.value, *(value for _, value in record.headers))
    return sum(_OBJECT_BYTES + len(field or b"") for field in fields)


async def was_cut(log: TopicLog, batches: Mapping[int, tuple[int, int]]) -> bool:
    """Return whether a crash has taken one of some batches, each given by its last offset and its leader epoch.

    Raises:
        KafkaError: A request failed.
    """
    cluster, topic = log.site.cluster, log.topic

    async def is_gone(index: int, offset: int, epoch: int) -> bool:
        if epoch < 0 or epoch == topic.partitions[index].leader_epoch:  # No log is cut without a new leader epoch.
            return False
        starts, ends = await both(log.site.topics.log_starts(topic), log.site.topics.log_ends(topic))
        if not starts[index] <= offset < ends[index]:
            return offset >= ends[index]
        at = LogOffset(topic.name, topic.topic_id, index, offset)
        (header,) = (await batches_at(cluster, topic.partitions[index].leader, [at])).values()
        if isinstance(header, int):
            raise broker_error(header, f"Reading a batch of {topic.name}-{index}", cluster.side)
        is_compacted_away = header is None or header.base_offset > offset
        return not is_compacted_away and header is not None and header.leader_epoch != epoch

    return any(await all_of(is_gone(index, *batch) for index, batch in batches.items()))


def torn(log: TopicLog, index: int, error: TornBatchError) -> ProtocolViolationError:
    """Return the error for damaged records."""
    return ProtocolViolationError(f"In {log.topic.name}-{index}, {error}.", side=log.site.cluster.side)


async def _obey(_size: int, throttle_ms: int) -> None:
    await asyncio.sleep(pause(throttle_ms))


class RecordCounter:
    """Counts records for previews, with a bounded amount of reading. All methods raise KafkaError."""

    def __init__(self) -> None:
        self._slots = asyncio.Semaphore(_AT_ONCE)

    async def of(self, log: TopicLog, spans: Spans) -> RecordCount:
        """Return the amount of the committed records at some offsets."""
        if not spans:
            return RecordCount()
        starts, stable = await all_of([log.site.topics.log_starts(log.topic), log.site.topics.stable_ends(log.topic)])

        async def count(index: int, first: int, end: int) -> RecordCount:
            async with self._slots:
                return await _count(log, index, (max(first, starts[index]), end), stable[index])

        return total(await all_of(count(index, *span) for index, some in spans.items() for span in some))


async def _count(log: TopicLog, index: int, span: Span, stable_end: int) -> RecordCount:
    first, end = span
    found = await _sample(log, index, span, stable_end)
    if found.is_exact or index not in log.failover:
        return found
    # The records that came after the failover are at the end, which the sample has not reached. A marker may follow them.
    last = await _sample(log, index, (max(first, end - 2), end), stable_end)
    if not last.newer:
        return found
    key, leader = (log.topic.name, index), log.topic.partitions[index].leader
    since = (await offsets_at(log.site.cluster, leader, [key], log.failover[index].at))[key].offset
    newer = await _sample(log, index, (since, end), stable_end) if first <= since < end else last
    return found._replace(newer=max(found.newer, newer.newer), newest_at=max(newer.newest_at, last.newest_at))


async def _sample(log: TopicLog, index: int, span: Span, stable_end: int) -> RecordCount:
    (first, end), found = span, RecordCount()
    async with aclosing(portions(log, index, span, stable_end)) as each:
        async for batches, until, _ in each:
            for header in (batch.header for batch in batches):
                inside = min(header.last_offset + 1, end) - max(header.base_offset, first)
                found = total([found, log.tally(index, header, max(min(header.records, inside), 0))])
            if found.size >= _SAMPLE_BYTES and until < end:
                records, size, newer = (amount * (end - first) // (until - first) for amount in found[:3])
                return RecordCount(records, size, newer, found.newest_at, is_exact=False)
    return found
