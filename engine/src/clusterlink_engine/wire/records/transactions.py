"""Follow the transactions in fetched records, because a response can omit an aborted one from its list.

Before Kafka 3.9.1, a read from remote storage ends that list too early (KAFKA-17801). Only the transactions that have
begun at the fetch offset are listed reliably. So a transaction that begins later counts as committed only if

* the response has its commit marker, or
* a fetch at a later offset inside it does not list it either.

A transaction that counted as committed can still turn out to be aborted, if a broker has another flaw.
"""

import struct
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Final

from clusterlink_engine.core.batch_header import CONTROL_BIT, TRANSACTIONAL_BIT
from clusterlink_engine.wire.protocol.fetch import FetchedPartition
from clusterlink_engine.wire.records.batch import ABORT, COMMIT, control_type
from clusterlink_engine.wire.records.layout import HEADER_BYTES, PREFIX_BYTES
from clusterlink_engine.wire.records.native import module as _compiled

# Base offset, length, magic, attributes, last offset delta, producer id. Producer ids stay bytes, because a broker could
# choose integers whose hashes collide.
_HEADER: Final = struct.Struct(">qi4xb4xhi16x8s")
_MAGIC: Final = 2

# Batches or listed transactions that are read at a time. They take some milliseconds.
_AT_ONCE: Final = 2000

# Open transactions that are remembered for a partition. A hostile source could begin any number.
_MAX_REMEMBERED: Final = 10_000


@dataclass(slots=True)
class Transaction:
    """Transaction without a marker so far. Its known records lie from the offset `first` to `end` (exclusive)."""

    first: int
    end: int
    is_aborted: bool = False


class OpenTransactions:
    """Transactions of a partition that the responses so far have not ended.

    Attributes:
        by_producer: The transactions, by the bytes of their producer ids.
        end: Offset after the last batch that was read.
        hole: Offset after the last hole. Compaction may have removed a marker there.
    """

    def __init__(self) -> None:
        self.by_producer: dict[bytes, Transaction] = {}
        self.end = self.hole = 0

    def continue_at(self, offset: int) -> None:
        """Keep what is true at the offset of a fetch. It can be earlier than `end`, if records are fetched again."""
        if offset > self.end or len(self.by_producer) > _MAX_REMEMBERED:
            self.by_producer = {}
        self.by_producer = {
            producer: Transaction(each.first, min(each.end, offset), each.is_aborted)
            for producer, each in self.by_producer.items()
            if each.first < offset
        }
        self.end = offset


class Review:
    """Review of one partition in the response to a fetch of committed records.

    Attributes:
        last_batch: First offset and size of the last batch that was read.
        miscounted: First offset and end of the records of earlier responses that counted as committed, and are
            aborted. None if there are none.
    """

    def __init__(self, known: OpenTransactions, entry: FetchedPartition, offset: int) -> None:
        """Start at the first batch of a fetch at `offset`. The review updates `known`."""
        known.continue_at(offset)
        self.last_batch = (offset, 0)
        self.miscounted: tuple[int, int] | None = None
        self._known, self._entry, self._offset = known, entry, offset
        self._copied = {producer: each.end for producer, each in known.by_producer.items() if not each.is_aborted}
        # Position of the first batch of each transaction that may be missing in the list.
        self._doubtful: dict[bytes, int] = {}
        # Producer id and first offset of the transactions with an abort marker that the list does not have so far.
        self._unlisted: dict[tuple[bytes, int], None] = {}
        self._marked_at: dict[bytes, int] = {}  # Offset of each producer's last marker.

    def steps(self) -> Iterator[None]:
        """Read the batches and the list. Yield before each part of the work, so that other tasks can run."""
        position: int | None = 0
        while position is not None:
            yield
            position = self._read(position)
        listed = iter(self._entry.aborted)
        while some := list(islice(listed, _AT_ONCE)):
            yield
            self._compare(some)

    @property
    def doubtful_bytes(self) -> int:
        """Size of the records from the first transaction on that may be missing in the list."""
        # The newest records are on the broker's own disk, and must not wait for another round trip.
        if not self._doubtful or self._known.end >= self._entry.last_stable_offset:
            return 0
        return len(self._entry.records) - min(self._doubtful.values())

    def confirm(self, listed: Iterable[tuple[int, int]]) -> None:
        """End all doubt with the list of a fetch at `last_batch`. All open transactions have begun there."""
        unlisted = dict(self._unlisted)
        self._compare(listed)
        self._unlisted = unlisted  # The records are used with the list of their own response.
        self._doubtful.clear()

    def result(self) -> FetchedPartition:
        """Return the partition without its doubtful records, and with all aborted transactions. Some may be listed twice."""
        entry, known = self._entry, self._known
        unended = [
            (producer, each.first)
            for producer, each in known.by_producer.items()
            if each.is_aborted and (each.first >= self._offset or known.hole <= each.first)
        ]
        added = [(int.from_bytes(producer, signed=True), first) for producer, first in (*self._unlisted, *unended)]
        records = entry.records[: len(entry.records) - self.doubtful_bytes]
        return entry._replace(records=records, aborted=[*entry.aborted, *added] if added else entry.aborted)

    def _read(self, position: int) -> int | None:
        """Read some batches. Return the position of the next one, or None at the end."""
        records, known = self._entry.records, self._known
        for _ in range(_AT_ONCE):
            if len(records) - position < HEADER_BYTES:
                return None
            first, length, magic, attributes, delta, producer = _HEADER.unpack_from(records, position)
            size = length + PREFIX_BYTES
            if magic != _MAGIC or not HEADER_BYTES <= size <= len(records) - position:
                return None
            if first > known.end:
                known.hole = first
            known.end, self.last_batch = first + delta + 1, (first, size)
            if attributes & CONTROL_BIT:
                self._marked(producer, first, records[position : position + size])
            elif attributes & TRANSACTIONAL_BIT and size > HEADER_BYTES:  # Compaction leaves empty batches.
                self._written(producer, first, position)
            position += size
        return position

    def _written(self, producer: bytes, first: int, position: int) -> None:
        known = self._known
        if (transaction := known.by_producer.get(producer)) is not None:
            transaction.end = known.end
            return
        known.by_producer[producer] = Transaction(first, known.end)
        if position:
            self._doubtful[producer] = position

    def _marked(self, producer: bytes, offset: int, batch: memoryview) -> None:
        kind = control_type(batch)
        is_emptied = len(batch) == HEADER_BYTES  # By compaction, after all records of its transaction.
        if kind not in (ABORT, COMMIT) and not is_emptied:
            return
        self._marked_at[producer] = offset
        transaction = self._known.by_producer.pop(producer, None)
        self._doubtful.pop(producer, None)
        if transaction is not None and kind == ABORT:
            self._unlisted[producer, transaction.first] = None
            self._aborted(producer, transaction)
        self._copied.pop(producer, None)

    def _aborted(self, producer: bytes, transaction: Transaction) -> None:
        transaction.is_aborted = True
        end = self._copied.pop(producer, None)
        if end is not None and self._known.hole <= transaction.first:
            first, last = self.miscounted or (transaction.first, end)
            self.miscounted = min(first, transaction.first), max(last, end)

    def _compare(self, listed: Iterable[tuple[int, int]]) -> None:
        """Process entries of a list of aborted transactions."""
        for producer_id, first in listed:
            producer = producer_id.to_bytes(8, signed=True)
            transaction = self._known.by_producer.get(producer)
            # The list can also have earlier and later transactions of the same producer.
            if transaction is not None and self._marked_at.get(producer, -1) < first < transaction.end:
                self._doubtful.pop(producer, None)
                self._aborted(producer, transaction)
            self._unlisted.pop((producer, first), None)


def has_transactions_in_python(records: memoryview) -> bool:
    """Return whether fetched records have a batch or a marker of a transaction."""
    position = 0
    while len(records) - position >= HEADER_BYTES:
        _, length, magic, attributes, _, _ = _HEADER.unpack_from(records, position)
        if magic != _MAGIC or not HEADER_BYTES <= length + PREFIX_BYTES <= len(records) - position:
            return False
        if attributes & TRANSACTIONAL_BIT:
            return True
        position += length + PREFIX_BYTES
    return False


has_transactions = _compiled.has_transactions if _compiled is not None else has_transactions_in_python
