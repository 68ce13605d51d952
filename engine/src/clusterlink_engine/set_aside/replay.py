"""Append the lost records of a set to a topic, a page at a time, and each of them once.

A page has its own producer id, which is stored with the log ends before its first write. Its records have fixed sequence
numbers, so the broker refuses one that it has, also from a former engine leader that was frozen. Brokers forget producers
after a day, so an attempt that continues a page first reads what the log has got since these ends.
"""

import asyncio
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import aclosing

from clusterlink_engine.admin.log_writer import LogWriter
from clusterlink_engine.admin.own_producer import ProducerState, init_producer_id, producer_states
from clusterlink_engine.base.aio import both
from clusterlink_engine.model import spans
from clusterlink_engine.model.record_sets import LostRecords, PageAttempt, RecordSet
from clusterlink_engine.model.spans import Spans
from clusterlink_engine.set_aside.encoding import UNDECIDED
from clusterlink_engine.set_aside.reading import TopicLog, portions
from clusterlink_engine.set_aside.sets import RecordSets
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.wire.protocol.primitives import signed_varint
from clusterlink_engine.wire.records.batch import Batch
from clusterlink_engine.wire.records.compression import GZIP, NONE
from clusterlink_engine.wire.records.contents import Record, records_of
from clusterlink_engine.wire.records.record import Run

OLD_OFFSET = "clusterlink.original.offset"
"""Header that a replayed record gets after its own."""

# The header of a batch, and the length and deltas of one more record.
_OVERHEAD_BYTES = 128

_MAX_BATCH_BYTES = 512 * 1024

# Partitions that are written at the same time, each on its own connection.
_AT_ONCE = 8


class PageWriter:
    """Replay of the next page of one set. `max_bytes` is the size of the largest batch that the target accepts."""

    def __init__(self, state: StateStore, sets: RecordSets, name: str, target: TopicLog, max_bytes: int) -> None:
        self._state, self._sets, self._name, self._target = state, sets, name, target
        self._max_bytes = min(max_bytes, _MAX_BATCH_BYTES) - _OVERHEAD_BYTES
        self._slots = asyncio.Semaphore(_AT_ONCE)

    async def write(self) -> None:
        """Append the records of the page that the target lacks, and store that.

        Raises:
            KafkaError: Some records may have been written. Repeat it.
            NotFoundError: The set is gone.
            StateError: The progress was not stored. Repeat it.
        """
        async with self._state.locked("set", self._sets.get(self._name).topic_id):
            before = self._sets.get(self._name)
            page, position = await self._sets.read(self._name, before.loss.position)
            due = _due(page, self._missing(before))
            if due:
                await self._append_all(before.loss, due)
            passed = spans.below({index: record.offset + 1 for index, record in page})
            done = before.to_replay if position is None else spans.common(before.to_replay, passed)
            await self._store(
                replayed=spans.union(before.loss.replayed, done),
                records=before.loss.records + sum(map(len, due.values())),
                position=position or 0,
                attempt=None,
            )

    def _missing(self, record_set: RecordSet) -> Spans:
        """Return the offsets to replay. A command that was interrupted may have put the same records into another set."""
        others = (each.loss.replayed for each in self._sets.list() if each.topic_id == record_set.topic_id)
        return spans.without(record_set.to_replay, *others)

    async def _append_all(self, loss: LostRecords, due: Mapping[int, Sequence[Record]]) -> None:
        site, topic, _ = self._target
        stable, ends = await both(site.topics.stable_ends(topic), site.topics.log_ends(topic))
        earlier = attempt = loss.attempt
        if attempt is None or attempt.topic_id != topic.topic_id:
            # After a reverse, the other topic has the writes of the earlier attempt at the same offsets.
            known = earlier.log_ends if earlier else {}
            since = {index: min(ends[index], known.get(index, ends[index])) for index in due}
            producer_id = await init_producer_id(site.cluster)
            attempt = PageAttempt(topic_id=topic.topic_id, producer_id=producer_id, log_ends=since)
            await self._store(attempt=attempt)

        async def append(index: int) -> None:
            async with self._slots:
                present, sequence = set[bytes | None](), 0
                if earlier is not None:
                    present, sequence = await self._written(attempt, index, ends[index], stable[index])
                if earlier is attempt:  # The log may have deleted what the broker still remembers.
                    sequence = max(sequence, await self._next_sequence(attempt, index))
                    present |= {str(record.offset).encode() for record in due[index][:sequence]}
                missing = [record for record in due[index] if str(record.offset).encode() not in present]
                await self._append(LogWriter(site.cluster, index, attempt.producer_id, sequence), missing)

        # Each partition ends its writes before the lock is released.
        for result in await asyncio.gather(*map(append, due), return_exceptions=True):
            if result is not None:
                raise result

    async def _written(
        self, attempt: PageAttempt, index: int, end: int, stable_end: int
    ) -> tuple[set[bytes | None], int]:
        """Return the old offsets of the replayed records since an attempt began, and the next sequence of its producer."""
        site, topic, _ = self._target
        first = max(attempt.log_ends.get(index, end), (await site.topics.log_starts(topic))[index])
        present, sequence = set[bytes | None](), 0
        async with aclosing(portions(self._target, index, (first, end), stable_end)) as found:
            async for batches, *_ in found:
                present |= await asyncio.to_thread(_old_offsets, batches, first)
                for header in (each.header for each in batches if each.header.producer_id == attempt.producer_id):
                    sequence = max(sequence, header.base_sequence + header.records)
        return present, sequence

    async def _next_sequence(self, attempt: PageAttempt, index: int) -> int:
        """Return the sequence that the broker expects if the log start has passed the attempt, otherwise 0."""
        site, topic, _ = self._target
        if (await site.topics.log_starts(topic))[index] <= attempt.log_ends.get(index, spans.NO_END):
            return 0
        wanted = {(topic.name, index): attempt.producer_id}
        (state,) = (await producer_states(site.cluster, topic.partitions[index].leader, wanted)).values()
        return state.last_sequence + 1 if isinstance(state, ProducerState) else 0

    async def _append(self, writer: LogWriter, records: Sequence[Record]) -> None:
        batches = _batches(records, self._max_bytes)
        try:
            while (batch := await asyncio.to_thread(next, batches, None)) is not None:
                await writer.append(self._target.topic, batch)
        finally:
            writer.close()

    async def _store(self, **changes: object) -> None:
        def changed(stored: RecordSet) -> RecordSet:
            return stored.model_copy(update={"loss": stored.loss.model_copy(update=changes)})

        await self._state.change(self._state.sets, self._name, changed)
        self._sets.get(self._name)  # Nothing may be written for a set that was dropped meanwhile.


def _due(page: Iterable[tuple[int, Record]], missing: Spans) -> dict[int, list[Record]]:
    """Return the records of a page to append, by partition. After a crash, a set can have a record twice."""
    due: dict[int, list[Record]] = {}
    for index, record in page:
        is_new = index not in due or due[index][-1].offset < record.offset
        is_missing = any(first <= record.offset < end for first, end in missing.get(index, ()))
        if is_new and is_missing and UNDECIDED not in dict(record.headers):
            due.setdefault(index, []).append(record)
    return due


def _old_offsets(batches: Iterable[Batch], first: int) -> set[bytes | None]:
    records = (record for batch in batches for record in records_of(batch) if record.offset >= first)
    return {record.headers[-1][1] for record in records if record.headers and record.headers[-1][0] == OLD_OFFSET}


def _batches(records: Iterable[Record], max_bytes: int) -> Iterator[Batch]:
    """Yield batches of at most some bytes. A larger record is compressed, with the codec that every client has."""
    run = Run(0)
    for record in records:
        headers = [*record.headers, (OLD_OFFSET, str(record.offset).encode())]
        fields = (_field(part) for name, value in headers for part in (name.encode(), value))
        rest = b"".join([_field(record.key), _field(record.value), signed_varint(len(headers)), *fields])
        if run.count and len(run.records) + len(rest) > max_bytes:
            yield _finished(run, max_bytes)
            run = Run(0)
        run.add(b"\0", record.timestamp, rest)
    if run.count:
        yield _finished(run, max_bytes)


def _finished(run: Run, max_bytes: int) -> Batch:
    is_large = run.count == 1 and len(run.records) > max_bytes
    return run.batch(GZIP, 9) if is_large else run.batch(NONE)


def _field(value: bytes | None) -> bytes:
    return signed_varint(-1) if value is None else signed_varint(len(value)) + value
