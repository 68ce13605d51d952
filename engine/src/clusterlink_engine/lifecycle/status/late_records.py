"""Find the records that a late batch has brought to a topic after its failover, so that a replay does not repeat them.

A proxy or a frozen host can deliver a batch of the engine after applications have begun to write:

    former source   ... 99 | 100 a   101 b   102 c
    failed over     ... 99 | 100 x   101 a   102 b

Both logs part at 100, but only c is lost. The producer id of the link shows a and b. They are matched by their contents,
because a source that has crashed can have other records at the offsets that their sequences stand for.
"""

import asyncio
import logging
from collections import Counter
from collections.abc import Hashable, Iterable, Mapping
from contextlib import aclosing
from dataclasses import replace
from typing import NamedTuple

from clusterlink_engine.admin.joint_requests import jointly
from clusterlink_engine.admin.own_producer import ProducerState, producer_states
from clusterlink_engine.admin.single_batches import LogOffset, batches_at
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.core.batch_header import CONTROL_BIT, TIMESTAMP_TYPE_BIT, BatchHeader
from clusterlink_engine.core.events import SEQUENCE_MASK
from clusterlink_engine.model import spans
from clusterlink_engine.model.continuation import Continuation, LateRecords, LogPair
from clusterlink_engine.model.spans import Span
from clusterlink_engine.set_aside.reading import TopicLog, portions, records_in, torn
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import broker_error
from clusterlink_engine.wire.protocol.types import TopicPartition
from clusterlink_engine.wire.records.batch import Batch, TornBatchError
from clusterlink_engine.wire.records.contents import Record, records_of

log = logging.getLogger(__name__)

# Bytes that are searched if the broker cannot show whether there is a late batch. It forgets a producer after a day.
_BLIND_BYTES = 4 * 1024 * 1024

# Markers that are skipped in the search for the last batch before the cut.
_MAX_MARKERS = 16

# Partitions that are examined at the same time, and those of them that are searched. Each search has a connection.
_AT_ONCE, _SEARCHES = 200, 16

# A preview, the check of the plan and the command itself ask for the same partitions.
_MAX_KEPT = 100_000


class _Partition(NamedTuple):
    """Partition of a former source, and of the topic that was failed over. The link wrote that with `producer_id`."""

    former: TopicLog
    active: TopicLog
    number: int
    logs: LogPair
    producer_id: int

    @property
    def leader(self) -> int:
        """Leader of the partition that was failed over."""
        return self.active.topic.partitions[self.number].leader

    @property
    def first(self) -> int:
        """First offset at which a late batch can lie. One that came before any application is a common record."""
        return max(self.logs.common.end, self.logs.source_start)


class LateBatchSearch:
    """Search in topics that were failed over. All methods raise KafkaError if a cluster does not respond."""

    def __init__(self) -> None:
        self._slots, self._searches = asyncio.Semaphore(_AT_ONCE), asyncio.Semaphore(_SEARCHES)
        self._known: dict[Hashable, LateRecords] = {}

    async def added_to(self, found: Continuation, former: TopicLog, active: TopicLog, producer_id: int) -> Continuation:
        """Return the comparison of a former source with the late records of each partition."""

        async def with_late(index: int, logs: LogPair) -> tuple[int, LogPair]:
            at = _Partition(former, active, index, logs, producer_id)
            # A source that lacks records before the cut has lost those of later batches too.
            if not logs.tail or logs.common.end < logs.expected or at.first >= logs.source_end:
                return index, logs
            async with self._slots:
                return index, replace(logs, late=await self._in_partition(at))

        pairs = await all_of(with_late(index, logs) for index, logs in found.partitions.items())
        return found._replace(partitions=dict(pairs))

    async def _in_partition(self, at: _Partition) -> LateRecords:
        state = await _producer_state(at)
        # A further batch would change the state.
        key = (at.former.topic.topic_id, at.active.topic.topic_id, at.number, at.first, at.logs.end, state)
        if (late := self._known.get(key)) is None:
            late = self._known[key] = await self._search(at, state)
            if len(self._known) > _MAX_KEPT:
                del self._known[next(iter(self._known))]
        return late

    async def _search(self, at: _Partition, state: ProducerState | None) -> LateRecords:
        if state is not None and state.last_sequence < 0:
            return LateRecords()  # Its last write was the first marker of an epoch, which no batch in doubt precedes.
        last_copied = await _last_copied(at) if state is not None else None
        if last_copied is not None and _is_last(last_copied, state):
            return LateRecords()
        async with self._searches:
            batches = await _late_batches(at, state, is_certain=last_copied is not None)
            if not batches:
                return LateRecords()
            late = LateRecords(await _originals(at, batches), _merged(_span_of(each.header) for each in batches))
        log.warning(
            "%s-%d got batches after its failover, at the offsets %s", at.active.topic.name, at.number, late.copies
        )
        return late


async def _producer_state(at: _Partition) -> ProducerState | None:
    cluster, name = at.active.site.cluster, f"{at.active.topic.name}-{at.number}"
    state = await jointly(_states, cluster, at.leader, at.producer_id).ask(name, (at.active.topic.name, at.number))
    if isinstance(state, int):
        raise broker_error(state, f"Reading the producers of {name}", cluster.side)
    return state


async def _states(
    cluster: Cluster, node: int, producer_id: int, wanted: Mapping[str, TopicPartition]
) -> dict[str, ProducerState | int | None]:
    states = await producer_states(cluster, node, dict.fromkeys(wanted.values(), producer_id))
    return {name: states[key] for name, key in wanted.items()}


async def _last_copied(at: _Partition) -> BatchHeader | None:
    """Return the last batch with records that the link wrote before the cut. None if it is not found."""
    cluster, topic = at.active.site.cluster, at.active.topic
    for offset in reversed(range(max(at.first - _MAX_MARKERS - 1, at.logs.source_start), at.first)):
        place = LogOffset(topic.name, topic.topic_id, at.number, offset)
        (header,) = (await batches_at(cluster, at.leader, [place])).values()
        if isinstance(header, int):
            raise broker_error(header, f"Reading a batch of {topic.name}-{at.number}", cluster.side)
        if header is None or header.base_offset > offset:  # Compaction has removed it.
            return None
        if not header.attributes & CONTROL_BIT:
            return header if header.producer_id == at.producer_id else None
    return None


def _is_last(header: BatchHeader, state: ProducerState | None) -> bool:
    """Return whether a batch of the link is the last one that the broker has got."""
    last_sequence = (header.base_sequence + header.last_offset - header.base_offset) & SEQUENCE_MASK
    return state is not None and (header.producer_epoch, last_sequence) == (state.epoch, state.last_sequence)


async def _late_batches(at: _Partition, state: ProducerState | None, *, is_certain: bool) -> list[Batch]:
    """Return the batches of the link behind the cut. `is_certain` says that there are some, however far behind."""
    late: list[Batch] = []
    searched = 0  # Bytes since the last one.
    async with aclosing(portions(at.active, at.number, (at.first, at.logs.source_end), at.logs.source_end)) as found:
        async for portion in found:
            for batch in portion.batches:
                searched += batch.header.size
                if batch.header.producer_id == at.producer_id and batch.header.base_offset >= at.first:
                    late.append(batch)
                    searched = 0
            if (late and _is_last(late[-1].header, state)) or (searched > _BLIND_BYTES and not is_certain):
                break
    return late


async def _originals(at: _Partition, batches: list[Batch]) -> tuple[Span, ...]:
    """Return the offsets at which the former source has the records of late batches. They begin its tail."""
    try:
        copies = await asyncio.to_thread(_contents_of, batches)
    except TornBatchError as error:
        raise torn(at.active, at.number, error) from error
    unread, found = copies.total(), list[Span]()
    stable_end = (await at.former.site.topics.stable_ends(at.former.topic))[at.number]
    tail = max(at.logs.common.end, at.logs.start), stable_end
    async with aclosing(records_in(at.former, at.number, tail, stable_end)) as read:
        async for records, _ in read:
            for record in records[:unread]:
                forms = (_content(record, has_time=True), _content(record, has_time=False))
                if (content := next((each for each in forms if copies[each]), None)) is not None:
                    copies[content] -= 1
                    found.append((record.offset, record.offset + 1))
            unread -= len(records)
            if unread <= 0:
                break
    return _merged(found)


def _contents_of(batches: Iterable[Batch]) -> Counter[int]:
    """Count the records of batches by content. With LogAppendTime, the broker has replaced their timestamps."""
    return Counter(
        _content(record, has_time=not batch.header.attributes & TIMESTAMP_TYPE_BIT)
        for batch in batches
        for record in records_of(batch)
    )


def _content(record: Record, *, has_time: bool) -> int:
    return hash((record.key, record.value, *record.headers, record.timestamp if has_time else None))


def _span_of(header: BatchHeader) -> Span:
    return header.base_offset, header.last_offset + 1


def _merged(some: Iterable[Span]) -> tuple[Span, ...]:
    return spans.union({0: list(some)}).get(0, ())
