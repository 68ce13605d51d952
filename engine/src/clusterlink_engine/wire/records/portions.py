"""Divides a fetched partition into portions, so that very many small batches do not block the event loop.

Each batch costs some microseconds and can have as few as 61 bytes, so a response of 16 MiB can
contain 250,000 batches.
"""

import struct
from bisect import bisect_left
from collections.abc import Iterable, Sequence
from itertools import islice
from math import inf

from clusterlink_engine.core.copy_plan import unended
from clusterlink_engine.wire.protocol.fetch import FetchedPartition
from clusterlink_engine.wire.records.batch import Batch, without_owner
from clusterlink_engine.wire.records.layout import HEADER_BYTES, LAST_DELTA_AT, LENGTH_AT, PREFIX_BYTES, PRODUCER_AT
from clusterlink_engine.wire.records.native import module as _compiled

# Maximum number of batches in a portion. They take some milliseconds.
MOST_BATCHES = 2000

# With more aborted transactions in a response, each portion lists only those of its own producers. Finding them
# is slower for a short list, but a response can list hundreds of thousands.
_FEW_ABORTED = 1000

# Memory of an aborted transaction in a long list, if each one has another producer.
_ABORTED_BYTES = 256

_INT64, _INT32 = struct.Struct(">q"), struct.Struct(">i")


def extra_bytes(entries: Iterable[FetchedPartition]) -> int:
    """Return the memory for dividing these partitions into portions, one partition after the other."""
    longest = 0
    for entry in entries:
        longest = max(longest, len(entry.aborted))
    return longest * _ABORTED_BYTES


class Portions:
    """Portions of a fetched partition, from front to back.

    Each portion looks like a separate fetch response. So it lists only the aborted transactions
    that may have records in it.
    """

    def __init__(self, entry: FetchedPartition, most_bytes: int) -> None:
        """Start at the first batch.

        Args:
            entry: Fetched partition.
            most_bytes: Number of its record bytes to use.
        """
        self._entry = entry if len(entry.records) <= most_bytes else entry._replace(records=entry.records[:most_bytes])
        self._position = 0
        # Aborted transactions that later portions may need. They are either in the short list or in the long one.
        self._long_list = _AbortedByProducer(entry.aborted) if len(entry.aborted) > _FEW_ABORTED else None
        self._short_list: list[tuple[int, int]] = list(entry.aborted) if self._long_list is None else []
        self._listed: list[tuple[int, int]] = []  # Aborted transactions of the last portion.

    def prepare(self) -> bool:
        """Do a short part of the work before the first portion. Return whether there was any left.

        This is optional, because `next` does the rest at once.
        """
        return self._long_list is not None and self._long_list.add_some()

    def next(self) -> FetchedPartition:
        """Return the next portion. The last one may end with an incomplete batch."""
        begin, records = self._position, self._entry.records
        self._position = _skip(records, begin, MOST_BATCHES)
        if self._position == len(records) and not begin and not self._entry.aborted:
            return self._entry
        records = records[begin : self._position]
        self._listed = self._pop_started() if self._long_list is None else self._long_list.pop_own(records)
        return self._entry._replace(records=records, aborted=self._listed)

    def _pop_started(self) -> list[tuple[int, int]]:
        """Remove and return all transactions of the short list that start before the next portion."""
        records = self._entry.records
        following = inf if self._position == len(records) else _INT64.unpack_from(records, self._position)[0]
        found = [transaction for transaction in self._short_list if transaction[1] < following]
        self._short_list = [transaction for transaction in self._short_list if transaction[1] >= following]
        return found

    def advance(self, batches: Sequence[Batch]) -> bool:
        """Carry open aborted transactions over to the next portion, and return whether there is one.

        Call this once after each `next`, with the batches of that portion.
        """
        if self._position == len(self._entry.records):
            return False
        self._entry = self._entry._replace(diverging=None)
        if self._listed:
            still_open = unended(self._listed, [without_owner(batch) for batch in batches])
            if self._long_list is None:
                self._short_list += still_open
            else:
                self._long_list.put_back(still_open)
        return True


class _AbortedByProducer:
    """Long list of aborted transactions, of which no step processes more than those of one portion's producers."""

    def __init__(self, aborted: Iterable[tuple[int, int]]) -> None:
        self._remaining = iter(aborted)
        # First offsets by the bytes of their producer id. With integers as keys, a broker could choose ids whose
        # hashes collide. The offsets are negated, so that the earliest ones are at the end of a sorted list.
        self._unsorted: dict[bytes, list[int]] = {}
        self._sorted: dict[bytes, list[int]] = {}

    def add_some(self) -> bool:
        """Assign the next transactions to their producers. Return whether there were any left."""
        some = list(islice(self._remaining, _FEW_ABORTED + 1))
        for producer_id, first in some:
            self._unsorted.setdefault(_INT64.pack(producer_id), []).append(-first)
        return bool(some)

    def pop_own(self, records: memoryview) -> list[tuple[int, int]]:
        """Remove and return the transactions whose producers have a batch in `records`, at most one for each batch."""
        while self.add_some():
            pass
        found: list[tuple[int, int]] = []
        position = 0
        while len(records) - position >= HEADER_BYTES:
            producer = bytes(records[position + PRODUCER_AT : position + PRODUCER_AT + _INT64.size])
            if producer in self._unsorted:
                self._sorted[producer] = sorted(self._unsorted.pop(producer))
            if firsts := self._sorted.get(producer):
                base_offset = _INT64.unpack_from(records, position)[0]
                last_offset = base_offset + _INT32.unpack_from(records, position + LAST_DELTA_AT)[0]
                started = bisect_left(firsts, -last_offset)
                if started < len(firsts):
                    found.append((_INT64.unpack(producer)[0], -firsts[started]))
                    del firsts[started:]
            position = _skip(records, position, 1)
        return found

    def put_back(self, transactions: Sequence[tuple[int, int]]) -> None:
        """Add transactions of the last `pop_own` again, in the order in which it returned them."""
        for producer_id, first in reversed(transactions):
            self._sorted[_INT64.pack(producer_id)].append(-first)


def skip_in_python(records: memoryview, position: int, most: int) -> int:
    """Return the end position of at most `most` batches that start at a position.

    If no whole batch follows, or if a length is impossible, return the end of the records. The
    splitter then reports the problem.
    """
    end, read = len(records), _INT32.unpack_from
    for _ in range(most):
        if end - position < HEADER_BYTES:
            return end
        size = read(records, position + LENGTH_AT)[0] + PREFIX_BYTES
        if not HEADER_BYTES <= size <= end - position:
            return end
        position += size
    return position if end - position >= HEADER_BYTES else end


_skip = _compiled.skip if _compiled is not None else skip_in_python
