"""Replay into a compacted topic, where an old value must never replace a newer one.

A lost record is due if it is the last one of its key in its set, and the topic has no newer record of that key. What
applications have written since a failover is newer than what was written before it. Otherwise only timestamps give an order.

Kafka cannot append on such a condition, so a producer can write the key between the check and the append. Therefore the replay
reads the log again afterwards, and repeats the producer's record behind its own:

    offset 70  key=a  the producer's value
    offset 71  key=a  the lost value
    offset 72  key=a  the producer's value, with the header clusterlink.repeated.offset=70

Both steps follow from the log alone, so any later attempt can complete them. Until then, the cleaner must not remove offset 70.
"""

import asyncio
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import aclosing
from hashlib import blake2b
from math import inf
from time import monotonic
from typing import NamedTuple

from clusterlink_engine.admin.log_writer import LogWriter
from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import ClusterTimeoutError
from clusterlink_engine.model import spans
from clusterlink_engine.model.record_sets import RecordSet
from clusterlink_engine.set_aside.appending import OLD_OFFSET, append, fingerprint, offset_in
from clusterlink_engine.set_aside.encoding import UNDECIDED
from clusterlink_engine.set_aside.reading import TopicLog, records_in
from clusterlink_engine.set_aside.sets import RecordSets
from clusterlink_engine.wire.records.contents import Record

REPEATED_OFFSET = "clusterlink.repeated.offset"
"""Header of a producer's record that a replay has repeated, so that it stays the last one of its key."""

# Time for which one attempt waits for open transactions, which may have written a key.
_TRANSACTION_SECONDS = 5.0
_POLL_SECONDS = 0.1

# An attempt holds the lock of its set, so it ends after so many races in a row.
_MAX_ROUNDS = 20

_KEY_BYTES = 16

ByPartition = Mapping[int, Sequence[Record]]


class Selection(NamedTuple):
    """Lost records to append, and the number of those that are left out because their keys may have been deleted."""

    due: ByPartition
    doubtful: int


class NewestValues:
    """Which lost records of one set are still the newest values of their keys. It lasts for all pages of a replay.

    Attributes:
        topic_id: Id of the topic of the applications.
        read_until: Offsets up to which it knows that topic, by partition.
    """

    def __init__(self, sets: RecordSets, record_set: RecordSet, topic_id: str, delete_retention_ms: int) -> None:
        self.topic_id = topic_id
        self.read_until: dict[int, int] = {}
        self._sets = sets
        self._set = record_set
        self._cuts = {index: record_set.cuts[index] for index in record_set.loss.offsets}
        self._late_copies = record_set.loss.census.late_copies if record_set.loss.census else {}
        self._may_lack_tombstones = now_ms() - record_set.loss.at >= delete_retention_ms
        siblings = (each for each in sets.list() if each.topic_id == record_set.topic_id)
        firsts = {index: some[0][0] for index, some in record_set.loss.offsets.items()}
        self._replayed_before = spans.common(spans.union(*(each.spans for each in siblings)), spans.below(firsts))
        self._partition_count = record_set.loss.census.partition_count if record_set.loss.census else inf
        self._position: int | None = 0
        self._last_lost: dict[bytes, int] = {}  # Old offset by key, until the topic has a newer record.
        self._timestamps: dict[bytes, int] = {}  # Of these records.
        self._goal: dict[int, int] = {}
        # These two tell whether a key without a newer record may have had a tombstone. See `_is_doubtful`.
        self._older_keys: set[bytes] = set()
        self._newer_records = Counter[int]()
        self._unsure: set[int] = set()

    async def catch_up(self, target: TopicLog, until: float) -> bool:
        """Read the set, and the topic up to its present end. Return False if a time on the monotonic clock came first.

        Raises:
            KafkaError: A cluster does not respond, or a transaction is open.
            NotFoundError: The set is gone.
        """
        while self._position is not None:
            page, self._position = await self._sets.read(self._set.name, self._position)
            self._note_lost(page)
            if self._position is not None and monotonic() > until:
                return False
        starts = await target.site.topics.log_starts(target.topic)
        # The goal of an unfinished call stays, because busy producers would move it away for ever.
        self._goal = self._goal or await _decided_ends(target)
        # With more partitions, producers write newer values of a key to another one.
        has_grown = len(self._goal) > self._partition_count
        lost_keys = _by_key(self._last_lost) if has_grown else {}
        for index in self._goal if has_grown else self._cuts:
            cut = self._set.cuts.get(index, 0)
            if index in self._cuts and (self._may_lack_tombstones or starts[index] > self.read_until.get(index, cut)):
                self._unsure.add(index)
            first = self.read_until.get(index, 0 if index in self._unsure else cut)
            end = self._goal[index]
            async with aclosing(records_in(target, index, (max(first, starts[index]), end), end)) as portions:
                async for records, reached in portions:
                    self._note_present(index, cut, records, lost_keys)
                    self.read_until[index] = reached
                    if reached < end and monotonic() > until:
                        return False
            self.read_until[index] = end
        self._goal = {}
        return True

    def select(self, lost: ByPartition) -> Selection:
        """Choose among the lost records of a page."""
        due: dict[int, list[Record]] = {}
        doubtful = 0
        for index, records in lost.items():
            for record in records:
                if record.key is None or self._last_lost.get(_digest(index, record.key)) != record.offset:
                    continue
                if self._is_doubtful(index, record):
                    doubtful += 1
                else:
                    due.setdefault(index, []).append(record)
        return Selection(due, doubtful)

    def _note_lost(self, page: Sequence[tuple[int, Record]]) -> None:
        for index, record in page:
            is_lost = spans.contains(self._set.loss.offsets, index, record.offset)
            if is_lost and record.key is not None and UNDECIDED not in dict(record.headers):
                key = _digest(index, record.key)
                if record.offset >= self._last_lost.get(key, 0):
                    self._last_lost[key], self._timestamps[key] = record.offset, record.timestamp

    def _note_present(
        self, index: int, cut: int, records: Sequence[Record], lost_keys: Mapping[bytes, Sequence[bytes]]
    ) -> None:
        """Take records of the topic. They replace lost ones of their own partition, or else those in `lost_keys`."""
        for record in records:
            key = _digest(index, record.key or b"")
            if record.offset >= cut:
                self._newer_records[index] += 1
                for lost in lost_keys.get(key[:_KEY_BYTES], [key]):
                    if lost in self._last_lost and not self._is_older(index, record, self._timestamps[lost]):
                        del self._last_lost[lost]
            elif key in self._last_lost:
                self._older_keys.add(key)

    def _is_older(self, index: int, record: Record, lost_at: int) -> bool:
        """Return whether a record behind the cut came before the lost record of its key, which has some timestamp."""
        if spans.contains(self._late_copies, index, record.offset):
            return True
        old_offset, loss = offset_in(record, OLD_OFFSET), self._set.loss
        if old_offset is not None:
            return spans.contains(self._replayed_before, index, old_offset) or record.timestamp < lost_at
        is_late = lost_at > loss.at or (loss.census is not None and loss.census.has_no_failover)
        return is_late and record.timestamp < lost_at

    def _is_doubtful(self, index: int, record: Record) -> bool:
        """Return whether the record could bring back a key that was deleted after the failover.

        The cleaner removes a tombstone only after the older records of its key, and leaves a gap.
        """
        has_gaps = self._newer_records[index] < self.read_until[index] - self._cuts[index]
        has_older_record = _digest(index, record.key or b"") in self._older_keys
        return index in self._unsure and has_gaps and not has_older_record and record.value is not None


async def let_producers_win(target: TopicLog, index: int, lost: Sequence[Record], since: int, max_bytes: int) -> int:
    """Repeat the records of producers that lost records have overwritten since an offset.

    Returns:
        The number of these lost records that the partition has got.

    Raises:
        KafkaError: A request failed, or a transaction is open. Repeat it.
    """
    races = Races(lost)
    offset = max(since, (await target.site.topics.log_starts(target.topic))[index])
    for _ in range(_MAX_ROUNDS):
        end = (await _decided_ends(target))[index]
        async with aclosing(records_in(target, index, (offset, end), end)) as portions:
            async for records, _ in portions:
                races.note(records)
        offset = end
        if not (overwritten := races.overwritten()):
            return len(races.replayed)
        # A producer can be faster again, so the next round checks these too.
        await append(LogWriter(target.site.cluster, index), target.topic, overwritten, max_bytes, REPEATED_OFFSET)
    text = f'Producers write the same keys of "{target.topic.name}" faster than the replay can check them.'
    raise ClusterTimeoutError(text, side=target.site.cluster.side)


class Races:
    """Order in which a replay and producers have written the keys of some lost records. No I/O.

    Records are told apart by their contents, because applications can copy headers from one topic to the next.

    Attributes:
        replayed: Old offsets of the lost records that the log has.
    """

    def __init__(self, lost: Sequence[Record]) -> None:
        self.replayed: set[int] = set()
        self._lost: dict[int | None, Record] = {record.offset: record for record in lost}
        self._keys = {record.key for record in lost}
        self._newest: dict[bytes | None, Record] = {}  # Last record of a producer, by key.
        self._of_producers: dict[int | None, int] = {}  # Fingerprint by offset.
        self._overwritten: set[bytes | None] = set()

    def note(self, records: Sequence[Record]) -> None:
        """Take the next records of the log."""
        for record in (each for each in records if each.key in self._keys):
            lost = self._lost.get(offset_in(record, OLD_OFFSET))
            repeated = offset_in(record, REPEATED_OFFSET)
            if lost is not None and fingerprint(lost) == fingerprint(record):
                self.replayed.add(lost.offset)
                is_newest = record.key not in self._newest
            elif self._of_producers.get(repeated) == fingerprint(record):
                is_newest = repeated == self._newest[record.key].offset
            else:
                self._newest[record.key] = record
                self._of_producers[record.offset] = fingerprint(record)
                is_newest = True
            if is_newest:
                self._overwritten.discard(record.key)
            else:
                self._overwritten.add(record.key)

    def overwritten(self) -> list[Record]:
        """Return the newest records of producers that are not the last ones of their keys."""
        return sorted((self._newest[key] for key in self._overwritten), key=lambda record: record.offset)


async def _decided_ends(target: TopicLog) -> dict[int, int]:
    """Return the present log ends of a topic as soon as all transactions below them have ended."""
    topics = target.site.topics
    ends = await topics.log_ends(target.topic)
    give_up_at = monotonic() + _TRANSACTION_SECONDS
    while True:
        stable = await topics.stable_ends(target.topic)
        if all(stable[index] >= end for index, end in ends.items()):
            return dict(stable)
        if monotonic() > give_up_at:
            text = f'"{target.topic.name}" has an open transaction, which may have written one of the keys.'
            raise ClusterTimeoutError(text, side=target.site.cluster.side)
        await asyncio.sleep(_POLL_SECONDS)


def _digest(index: int, key: bytes) -> bytes:
    """Return what stands for a key of a partition. Keys can be large."""
    return blake2b(key, digest_size=_KEY_BYTES).digest() + index.to_bytes(4)


def _by_key(digests: Iterable[bytes]) -> dict[bytes, list[bytes]]:
    """Group digests by their key, whatever their partition."""
    groups: dict[bytes, list[bytes]] = {}
    for digest in digests:
        groups.setdefault(digest[:_KEY_BYTES], []).append(digest)
    return groups
