"""Divides a fetched partition into portions, so that very many small batches do not block the event loop.

Each batch costs some microseconds and can have as few as 61 bytes, so a response of 16 MiB can
contain 250,000 batches.
"""

import struct
from collections.abc import Sequence
from math import inf
from operator import itemgetter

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

_INT64, _INT32 = struct.Struct(">q"), struct.Struct(">i")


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
        # Aborted transactions that start later, the last one first.
        self._coming = sorted(entry.aborted, key=itemgetter(1), reverse=True)
        # Aborted transactions that have started, by the bytes of their producer id. With integers as keys, a
        # broker could choose ids whose hashes collide.
        self._started: dict[bytes, tuple[int, int]] = {}
        self._listed: Sequence[tuple[int, int]] = ()  # Aborted transactions of the last portion.

    def next(self) -> FetchedPartition:
        """Return the next portion. The last one may end with an incomplete batch."""
        begin, records = self._position, self._entry.records
        self._position = _skip(records, begin, MOST_BATCHES)
        if self._position == len(records) and not begin and not self._coming:
            return self._entry
        records = records[begin : self._position]
        self._listed = self._pop_started() if len(self._entry.aborted) <= _FEW_ABORTED else self._pop_own(records)
        return self._entry._replace(records=records, aborted=self._listed)

    def _pop_started(self) -> list[tuple[int, int]]:
        """Remove and return all aborted transactions that start before the next portion."""
        records = self._entry.records
        following = inf if self._position == len(records) else _INT64.unpack_from(records, self._position)[0]
        found = list(self._started.values())
        self._started.clear()
        while self._coming and self._coming[-1][1] < following:
            found.append(self._coming.pop())
        return found

    def _pop_own(self, records: memoryview) -> list[tuple[int, int]]:
        """Remove and return the aborted transactions whose producers have a batch in `records`, at most one for each."""
        found: list[tuple[int, int]] = []
        coming, started, position = self._coming, self._started, 0
        while (coming or started) and len(records) - position >= HEADER_BYTES:
            base_offset = _INT64.unpack_from(records, position)[0]
            last_offset = base_offset + _INT32.unpack_from(records, position + LAST_DELTA_AT)[0]
            while coming and coming[-1][1] <= last_offset:
                transaction = coming.pop()
                started[_INT64.pack(transaction[0])] = transaction
            producer = bytes(records[position + PRODUCER_AT : position + PRODUCER_AT + _INT64.size])
            if producer in started:
                found.append(started.pop(producer))
            position = _skip(records, position, 1)
        return found

    def advance(self, batches: Sequence[Batch]) -> bool:
        """Carry open aborted transactions over to the next portion, and return whether there is one.

        Call this once after each `next`, with the batches of that portion.
        """
        if self._position == len(self._entry.records):
            return False
        self._entry = self._entry._replace(diverging=None)
        if self._listed:
            for transaction in unended(self._listed, [without_owner(batch) for batch in batches]):
                self._started.setdefault(_INT64.pack(transaction[0]), transaction)
        return True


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
