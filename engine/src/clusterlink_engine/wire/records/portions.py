"""Divides a fetched partition into portions, so that very many small batches do not block the event loop.

Each batch costs some microseconds and can have as few as 61 bytes, so a response of 16 MiB can
contain 250,000 batches.
"""

import struct
from bisect import bisect_left
from collections.abc import Iterable, Sequence
from itertools import islice

from clusterlink_engine.core.copy_plan import unended
from clusterlink_engine.wire.protocol.fetch import FetchedPartition
from clusterlink_engine.wire.records.batch import Batch, without_owner
from clusterlink_engine.wire.records.layout import HEADER_BYTES, LAST_DELTA_AT, LENGTH_AT, PREFIX_BYTES, PRODUCER_AT
from clusterlink_engine.wire.records.native import module as _compiled

# Maximum number of batches in a portion. They take some milliseconds.
MAX_BATCHES = 2000

# If a partition lists more aborted transactions than this, they are indexed by producer. For fewer, scanning the
# list is faster. A response can list hundreds of thousands, so they are indexed in chunks.
_FEW_ABORTED = 1000
_INDEXED_AT_ONCE = 1000

# Memory of an indexed transaction in the worst case, in which each one has a different producer.
_ABORTED_BYTES = 256

_INT64, _INT32 = struct.Struct(">q"), struct.Struct(">i")


def extra_bytes(entries: Iterable[FetchedPartition]) -> int:
    """Return the peak memory that `Portions` needs for these partitions.

    Only the longest list of aborted transactions counts, because the partitions are processed one at a time.
    """
    longest = 0
    for entry in entries:
        longest = max(longest, len(entry.aborted))
    return longest * _ABORTED_BYTES


class Portions:
    """Portions of a fetched partition, from front to back.

    Each portion looks like a separate fetch response. So it lists only the aborted transactions
    that may have records in it.
    """

    def __init__(self, entry: FetchedPartition, max_bytes: int) -> None:
        """Start at the first batch.

        Args:
            entry: Fetched partition.
            max_bytes: Number of its record bytes to use.
        """
        self._entry = entry if len(entry.records) <= max_bytes else entry._replace(records=entry.records[:max_bytes])
        self._position = 0
        # Aborted transactions that later portions may need.
        self._aborted: _ShortList | _IndexedList = (
            _IndexedList(entry.aborted) if len(entry.aborted) > _FEW_ABORTED else _ShortList(entry.aborted)
        )
        self._listed: list[tuple[int, int]] = []  # Aborted transactions of the last portion.

    def prepare(self) -> bool:
        """Index the next chunk of a long list of aborted transactions. Return False if none was left.

        This is optional, because `next` does the rest at once.
        """
        return self._aborted.prepare()

    def next(self) -> FetchedPartition:
        """Return the next portion. The last one may end with an incomplete batch."""
        begin, records = self._position, self._entry.records
        self._position = _skip(records, begin, MAX_BATCHES)
        if self._position == len(records) and not begin and not self._entry.aborted:
            return self._entry
        following = _INT64.unpack_from(records, self._position)[0] if self._position < len(records) else None
        records = records[begin : self._position]
        self._listed = self._aborted.pop(records, following)
        return self._entry._replace(records=records, aborted=self._listed)

    def advance(self, batches: Sequence[Batch]) -> bool:
        """Carry open aborted transactions over to the next portion, and return whether there is one.

        Call this once after each `next`, with the batches of that portion.
        """
        if self._position == len(self._entry.records):
            return False
        self._entry = self._entry._replace(diverging=None)
        if self._listed:
            self._aborted.put_back(unended(self._listed, [without_owner(batch) for batch in batches]))
        return True


class _ShortList:
    """Aborted transactions in a list, which each portion scans."""

    def __init__(self, aborted: Iterable[tuple[int, int]]) -> None:
        self._remaining = list(aborted)

    def prepare(self) -> bool:
        """Return False, because there is nothing to prepare."""
        return False

    def pop(self, _records: memoryview, following: int | None) -> list[tuple[int, int]]:
        """Remove and return the transactions that start before the offset `following`, or all if it is None."""
        found = [each for each in self._remaining if following is None or each[1] < following]
        self._remaining = [each for each in self._remaining if following is not None and each[1] >= following]
        return found

    def put_back(self, transactions: Sequence[tuple[int, int]]) -> None:
        """Add transactions of the last `pop` again."""
        self._remaining += transactions


class _IndexedList:
    """Aborted transactions indexed by producer, so that a portion looks only at its own producers."""

    def __init__(self, aborted: Iterable[tuple[int, int]]) -> None:
        self._remaining = iter(aborted)
        # First offsets by the bytes of their producer id. With integers as keys, a broker could choose ids whose
        # hashes collide. The offsets are negated, so that the earliest ones are at the end of a sorted list.
        self._unsorted: dict[bytes, list[int]] = {}
        self._sorted: dict[bytes, list[int]] = {}

    def prepare(self) -> bool:
        """Index the next chunk of transactions. Return False if none was left."""
        some = list(islice(self._remaining, _INDEXED_AT_ONCE))
        for producer_id, first in some:
            self._unsorted.setdefault(_INT64.pack(producer_id), []).append(-first)
        return bool(some)

    def pop(self, records: memoryview, _following: int | None) -> list[tuple[int, int]]:
        """Remove and return the transactions whose producers have a batch in `records`, at most one for each batch."""
        while self.prepare():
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
        """Add transactions of the last `pop` again, in the order in which it returned them."""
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
