"""Divides a fetched partition into portions, so that very many small batches do not block the event loop.

Each batch costs some microseconds and can have as few as 61 bytes, so a response of 16 MiB can
contain 250,000 batches.
"""

import struct
from collections.abc import Sequence
from math import inf

from clusterlink_engine.core.copy_plan import unended
from clusterlink_engine.wire.protocol.fetch import FetchedPartition
from clusterlink_engine.wire.records.batch import Batch, without_owner
from clusterlink_engine.wire.records.layout import HEADER_BYTES, LENGTH_AT, PREFIX_BYTES
from clusterlink_engine.wire.records.native import module as _compiled

# Maximum number of batches in a portion. They take some milliseconds.
MOST_BATCHES = 2000

_BASE_OFFSET, _LENGTH = struct.Struct(">q"), struct.Struct(">i")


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
        # Aborted transactions that start later, the last one first, and those that have started but
        # not ended.
        self._coming = sorted(entry.aborted, key=lambda transaction: transaction[1], reverse=True)
        self._open: Sequence[tuple[int, int]] = ()

    def next(self) -> FetchedPartition:
        """Return the next portion. The last one may end with an incomplete batch."""
        begin, records = self._position, self._entry.records
        self._position = _skip(records, begin, MOST_BATCHES)
        is_last = self._position == len(records)
        if is_last and not begin and not self._coming:
            return self._entry
        following = inf if is_last else _BASE_OFFSET.unpack_from(records, self._position)[0]
        aborted = [*self._open]
        while self._coming and self._coming[-1][1] < following:
            aborted.append(self._coming.pop())
        self._open = aborted
        return self._entry._replace(records=records[begin : self._position], aborted=aborted)

    def has_more(self, batches: Sequence[Batch]) -> bool:
        """Return whether there is another portion after the one with these batches."""
        if self._position == len(self._entry.records):
            return False
        self._entry = self._entry._replace(diverging=None)
        if self._open:
            self._open = unended(self._open, [without_owner(batch) for batch in batches])
        return True


def skip_in_python(records: memoryview, position: int, most: int) -> int:
    """Return the end position of at most `most` batches that start at a position.

    If no whole batch follows, or if a length is impossible, return the end of the records. The
    splitter then reports the problem.
    """
    end, read = len(records), _LENGTH.unpack_from
    for _ in range(most):
        if end - position < HEADER_BYTES:
            return end
        size = read(records, position + LENGTH_AT)[0] + PREFIX_BYTES
        if not HEADER_BYTES <= size <= end - position:
            return end
        position += size
    return position if end - position >= HEADER_BYTES else end


_skip = _compiled.skip if _compiled is not None else skip_in_python
