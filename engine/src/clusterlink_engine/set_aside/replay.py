"""Append the lost records of a set to a topic, a page at a time, and each of them once.

A page has its own producer id, which is stored with the log ends before its first write. Its records have fixed sequence
numbers, so the broker refuses one that it has, also from a former engine leader that was frozen. Brokers forget producers
after a day, so an attempt that continues a page first reads what the log has got since these ends.

`compacted` has the rules for a compacted topic.
"""

import asyncio
from collections.abc import Awaitable, Callable, Container, Iterable, Sequence
from contextlib import aclosing, suppress
from typing import NamedTuple

from clusterlink_engine.admin.log_writer import LogWriter
from clusterlink_engine.admin.own_producer import ProducerState, init_producer_id, producer_states
from clusterlink_engine.base.aio import both, now_ms
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.model import spans
from clusterlink_engine.model.record_sets import Landing, LostRecords, PageAttempt, RecordSet
from clusterlink_engine.set_aside.appending import OLD_OFFSET, append, fingerprint, offset_in
from clusterlink_engine.set_aside.cleaner import hold_cleaner, release_cleaner
from clusterlink_engine.set_aside.compacted import ByPartition, NewestValues, let_producers_win
from clusterlink_engine.set_aside.encoding import UNDECIDED, as_written, is_transactional
from clusterlink_engine.set_aside.reading import TopicLog, portions
from clusterlink_engine.set_aside.sets import RecordSets
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.wire.records.batch import Batch
from clusterlink_engine.wire.records.contents import Record, records_of

# Partitions that are written at the same time, each on its own connection.
_AT_ONCE = 8

# Producer id of an attempt whose records have no fixed sequence numbers.
_ANY_PRODUCER = -1


class Replay(NamedTuple):
    """Replay of one set.

    Attributes:
        max_bytes: Size of the largest batch that the target accepts.
        newest: Only for a compacted target. It has caught up just now.
    """

    set_name: str
    target: TopicLog
    max_bytes: int
    skips_transactions: bool = False
    newest: NewestValues | None = None


class _Written(NamedTuple):
    """Result of the writes of a page. Its records lie behind the log ends of `attempt`."""

    attempt: PageAttempt | None = None
    records: int = 0
    doubtful: int = 0
    outdated: int = 0


class PageWriter:
    """Replay of the next page of one set."""

    def __init__(self, state: StateStore, sets: RecordSets, replay: Replay) -> None:
        self._state = state
        self._sets = sets
        self._replay = replay
        self._target = replay.target

    async def write(self) -> None:
        """Append the records of the page that the target lacks, and store that.

        Raises:
            KafkaError: Some records may have been written. Repeat it.
            NotFoundError: The set is gone.
            StateError: The progress was not stored. Repeat it.
        """
        name = self._replay.set_name
        record_set = self._sets.get(name)
        async with (
            self._state.locked("replay", record_set.mirror_topic),
            self._state.locked("set", record_set.topic_id),
        ):
            before = await self._of_this_kind()
            skips_transactions = before.loss.skips_transactions
            page, position = await self._sets.read(name, before.loss.position)
            lost = _lacking(page, before, self._state.sets.values())
            if self._replay.newest is not None:
                written = await self._append_newest(before.loss, lost, self._replay.newest)
            else:
                written = await self._append_once(before.loss, lost)
            done = before.due(skips_transactions=skips_transactions)
            if position is not None:
                done = spans.common(done, spans.below({index: record.offset + 1 for index, record in page}))
            landing = await self._landing(written, done, skips_transactions=skips_transactions)
            await self._store(
                lambda loss: loss.after_page(done, position or 0, landing, written.doubtful, written.outdated)
            )
            if position is None and self._sets.get(name).loss.held:
                with suppress(KafkaError):  # `Landings` tries again, and notes the result.
                    await release_cleaner(self._target.site, self._target.topic.name)

    async def _of_this_kind(self) -> RecordSet:
        """Return the set. Rewind it if the last replay differed in whether it took transactions, unless a page is begun."""
        loss = self._sets.get(self._replay.set_name).loss
        if loss.attempt is None and loss.skips_transactions != self._replay.skips_transactions:
            changes = {"skips_transactions": self._replay.skips_transactions, "position": 0}
            await self._store(lambda stored: stored.model_copy(update=changes))
        return self._sets.get(self._replay.set_name)

    async def _append_once(self, loss: LostRecords, due: ByPartition) -> _Written:
        if not due:
            return _Written()
        site, topic, _ = self._target
        stable, ends = await both(site.topics.stable_ends(topic), site.topics.log_ends(topic))
        earlier = attempt = loss.attempt
        if attempt is None or attempt.topic_id != topic.topic_id or attempt.producer_id == _ANY_PRODUCER:
            since = {index: ends[index] for index in due}
            attempt = await self._begin(earlier, await init_producer_id(site.cluster), since)

        async def write(index: int) -> None:
            present: set[int | None] = set()
            sequence = 0
            if earlier is not None:
                present, sequence = await self._written(attempt, index, due[index], ends[index], stable[index])
            if earlier is attempt:  # The log may have deleted what the broker still remembers.
                sequence = max(sequence, await self._next_sequence(attempt, index))
                present |= {record.offset for record in due[index][:sequence]}
            missing = [record for record in due[index] if record.offset not in present]
            writer = LogWriter(site.cluster, index, attempt.producer_id, sequence)
            await append(writer, topic, missing, self._replay.max_bytes)

        await _each(due, write)
        return _Written(attempt, sum(map(len, due.values())))

    async def _append_newest(self, loss: LostRecords, lost: ByPartition, newest: NewestValues) -> _Written:
        due, doubtful = newest.select(lost)
        candidates = sum(map(len, lost.values())) - doubtful
        if not due and loss.attempt is None:
            return _Written(doubtful=doubtful, outdated=candidates)
        await self._hold_cleaner(loss)
        # What an earlier attempt has written counts as newer by now, but it may still have overwritten a producer.
        begun = [*due, *(loss.attempt.log_ends if loss.attempt else ())]
        attempt = await self._begin(loss.attempt, _ANY_PRODUCER, {index: newest.read_until[index] for index in begun})
        site, topic, _ = self._target
        max_bytes = self._replay.max_bytes
        counts = []

        async def write(index: int) -> None:
            try:
                await append(LogWriter(site.cluster, index), topic, due.get(index, ()), max_bytes)
            finally:  # A broker can refuse one batch after it has taken others, and that ends the replay.
                since = attempt.log_ends[index]
                counts.append(await let_producers_win(self._target, index, lost.get(index, ()), since, max_bytes))

        await _each(attempt.log_ends, write)
        return _Written(attempt, sum(counts), doubtful, max(candidates - sum(counts), 0))

    async def _hold_cleaner(self, loss: LostRecords) -> None:
        site, topic, _ = self._target
        if site.cluster.side not in loss.held:
            await self._store(lambda stored: stored.model_copy(update={"held": stored.held | {site.cluster.side}}))
        await hold_cleaner(site, topic)

    async def _begin(self, earlier: PageAttempt | None, producer_id: int, ends: dict[int, int]) -> PageAttempt:
        """Store an attempt. After a reverse, the other topic has the writes of the earlier one at the same offsets."""
        known = earlier.log_ends if earlier else {}
        since = {index: min(end, known.get(index, end)) for index, end in ends.items()}
        attempt = PageAttempt(topic_id=self._target.topic.topic_id, producer_id=producer_id, log_ends=since)

        def begun(loss: LostRecords) -> LostRecords:
            if earlier is not None and earlier.topic_id != attempt.topic_id:
                loss = loss.stranding(earlier.topic_id, loss.copies_in(earlier.topic_id))
            return loss.model_copy(update={"attempt": attempt})

        await self._store(begun)
        return attempt

    async def _written(
        self, attempt: PageAttempt, index: int, due: Sequence[Record], end: int, stable_end: int
    ) -> tuple[set[int | None], int]:
        """Return the old offsets of the replayed records since an attempt began, and the next sequence of its producer."""
        site, topic, _ = self._target
        first = max(attempt.log_ends.get(index, end), (await site.topics.log_starts(topic))[index])
        wanted = {(record.offset, fingerprint(record)) for record in due}
        present: set[int | None] = set()
        sequence = 0
        async with aclosing(portions(self._target, index, (first, end), stable_end)) as found:
            async for batches, *_ in found:
                present |= await asyncio.to_thread(_old_offsets, batches, first, wanted)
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

    async def _landing(self, written: _Written, done: spans.Spans, *, skips_transactions: bool) -> Landing | None:
        if written.attempt is None or not written.records:
            return None
        site, topic, _ = self._target
        ends = await site.topics.log_ends(topic)
        return Landing(
            topic_id=topic.topic_id,
            offsets={index: (first, ends[index]) for index, first in written.attempt.log_ends.items()},
            done=spans.union(done),
            records=written.records,
            skips_transactions=skips_transactions,
            at=now_ms(),
        )

    async def _store(self, change: Callable[[LostRecords], LostRecords]) -> None:
        name = self._replay.set_name
        await self._state.change(self._state.sets, name, lambda stored: stored.with_loss(change(stored.loss)))
        self._sets.get(name)  # Nothing may be written for a set that was dropped meanwhile.


async def _each(indexes: Iterable[int], write: Callable[[int], Awaitable[None]]) -> None:
    """Write to partitions side by side. Each one ends its writes before the error of another is raised."""
    slots = asyncio.Semaphore(_AT_ONCE)

    async def in_turn(index: int) -> None:
        async with slots:
            await write(index)

    for result in await asyncio.gather(*map(in_turn, indexes), return_exceptions=True):
        if result is not None:
            raise result


def _lacking(page: Iterable[tuple[int, Record]], record_set: RecordSet, sets: Iterable[RecordSet]) -> ByPartition:
    """Return the lost records of a page that were not replayed yet. After a crash, a set can have a record twice."""
    # A command that was interrupted may have put the same records into another set.
    progress = [each.loss for each in sets if each.topic_id == record_set.topic_id]
    missing = spans.without(record_set.to_replay, *(loss.replayed for loss in progress))
    missing_plain = spans.without(missing, *(loss.plain_replayed for loss in progress))
    missing_transactional = {} if record_set.loss.skips_transactions else missing
    lacking: dict[int, list[Record]] = {}
    for index, record in page:
        is_new = index not in lacking or lacking[index][-1].offset < record.offset
        wanted = missing_transactional if is_transactional(record) else missing_plain
        if is_new and spans.contains(wanted, index, record.offset) and UNDECIDED not in dict(record.headers):
            lacking.setdefault(index, []).append(as_written(record))
    return lacking


def _old_offsets(batches: Iterable[Batch], first: int, wanted: Container[tuple[int | None, int]]) -> set[int | None]:
    """Return the old offsets of those records from an offset on that are `wanted`, by old offset and fingerprint."""
    records = (record for batch in batches for record in records_of(batch) if record.offset >= first)
    found = ((offset_in(record, OLD_OFFSET), fingerprint(record)) for record in records)
    return {each[0] for each in found if each in wanted}
