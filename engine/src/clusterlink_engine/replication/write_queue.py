"""Queue of the batches and gaps that wait to be written to one partition, in the order of their offsets."""

from collections import deque
from collections.abc import Iterable
from typing import NamedTuple

from clusterlink_engine.core.copy_plan import Filler, Gap, Tombstones
from clusterlink_engine.replication.memory_budget import Part
from clusterlink_engine.wire.records import record
from clusterlink_engine.wire.records.batch import Batch

FILLER_KEY = bytes.fromhex("c1a5f0d2e37b4986a0c4d85e1f92b763")
"""Key of filler records. It was chosen at random, so that it differs from the keys of all applications.

Fillers are temporary, because the engine or the broker's cleaner deletes them.
"""

# Maximum number of records in a filler batch. Larger batches need more time and memory in the broker.
_FILLER_RECORDS = 100_000

# Up to this size, the overhead of a request costs a broker more than appending the batch.
_SMALL_BATCH_BYTES = 16 * 1024


class Waiting:
    """Batch that waits to be sent.

    Attributes:
        part: Holder of its bytes, or None if the batch has its own buffer.
        end: Offset after the batch.
        fillers: Number of its records that are fillers.
    """

    __slots__ = ("batch", "end", "fillers", "part")

    def __init__(self, batch: Batch, part: Part | None, fillers: int = 0) -> None:
        self.batch = batch
        self.fillers = fillers
        self.part = part
        self.end: int = batch.header.last_offset + 1


class Postponed(NamedTuple):
    """Records that may not be written yet. They are fetched again later, so they need no memory.

    Attributes:
        end: Offset after the records.
    """

    end: int


class WriteQueue:
    """Queue of batches and the gaps between them.

    Attributes:
        drops: Number of times that the queue was discarded.
    """

    def __init__(self) -> None:
        self.drops = 0
        self._waiting: deque[Waiting | Filler | Gap | Postponed] = deque()

    def __len__(self) -> int:
        """Return the number of batches and gaps."""
        return len(self._waiting)

    @property
    def end(self) -> int:
        """Offset after the last item. The queue must not be empty."""
        return self._waiting[-1].end

    @property
    def next_end(self) -> int:
        """Offset after the next batch or gap. The queue must not be empty."""
        return self._waiting[0].end

    @property
    def next_batch_end(self) -> int | None:
        """Offset after the next batch. None if the queue is empty, or something else is next."""
        piece = self._waiting[0] if self._waiting else None
        if isinstance(piece, Waiting):
            return piece.end
        return min(piece.first + _FILLER_RECORDS, piece.end) if isinstance(piece, Filler) else None

    @property
    def next_gap_end(self) -> int | None:
        """Offset after the next gap. None if the queue is empty, or something else is next."""
        piece = self._waiting[0] if self._waiting else None
        return piece.end if isinstance(piece, Gap) else None

    @property
    def has_small_batch(self) -> bool:
        """Whether a small batch is next."""
        piece = self._waiting[0] if self._waiting else None
        return isinstance(piece, Waiting) and len(piece.batch.view) <= _SMALL_BATCH_BYTES

    @property
    def has_single_small_batch(self) -> bool:
        """Whether a small batch is next, and no other batch follows it directly."""
        return self.has_small_batch and (len(self._waiting) == 1 or self.has_gap_after_next)

    @property
    def has_gap_after_next(self) -> bool:
        """Whether the second item is a gap."""
        return len(self._waiting) > 1 and isinstance(self._waiting[1], Gap)

    @property
    def postponed_end(self) -> int | None:
        """Offset after the postponed records, which are always the last item. None if there are none."""
        piece = self._waiting[-1] if self._waiting else None
        return piece.end if isinstance(piece, Postponed) else None

    def postpone(self, end: int) -> None:
        """Add records that may not be written yet. They end at the offset `end` (exclusive)."""
        self._waiting.append(Postponed(end))

    def add(self, batch: Batch, part: Part | None = None) -> None:
        """Add a batch. `part` holds its bytes, or is None if the batch has its own buffer."""
        self._waiting.append(Waiting(batch, part))

    def add_gap(self, piece: Gap | Filler | Tombstones, write_limit: int | None = None) -> None:
        """Add a gap. If the last item is a gap of the same type, extend it.

        A gap that starts at the offset `write_limit` must wait, and what is before it must not. So it stays separate.
        """
        if isinstance(piece, Tombstones):
            self.add(record.deletions(piece.first, piece.keys, max(piece.timestamp, 0)))
            return
        last = self._waiting[-1] if self._waiting else None
        if not isinstance(last, Waiting) and type(last) is type(piece) and piece.first != write_limit:
            self._waiting[-1] = piece._replace(first=last.first)
        else:
            self._waiting.append(piece)

    def add_gaps(self, pieces: Iterable[Gap | Filler | Tombstones]) -> None:
        """Add consecutive gaps."""
        for piece in pieces:
            self.add_gap(piece)

    def pop_batch(self) -> Waiting:
        """Remove and return the next batch. The next item must be a batch or a filler."""
        piece = self._waiting.popleft()
        if isinstance(piece, Filler):
            count = min(piece.end - piece.first, _FILLER_RECORDS)
            if piece.first + count < piece.end:
                self._waiting.appendleft(Filler(piece.first + count, piece.end, piece.timestamp))
            return Waiting(record.tombstones(piece.first, count, FILLER_KEY, piece.timestamp), None, count)
        assert isinstance(piece, Waiting)  # noqa: S101 - the caller looked at `next_batch_end`
        return piece

    def pop_gap(self, most: int) -> Gap:
        """Remove and return at most `most` offsets of the next gap. The next item must be a gap."""
        piece = self._waiting.popleft()
        assert isinstance(piece, Gap)  # noqa: S101 - the caller looked at `next_gap_end`
        gap = Gap(piece.first, min(piece.end, piece.first + most))
        if gap.end < piece.end:
            self._waiting.appendleft(Gap(gap.end, piece.end, piece.timestamp))
        return gap

    def drop(self) -> None:
        """Discard the whole queue."""
        self.drops += 1
        for piece in self._waiting:
            if isinstance(piece, Waiting) and piece.part is not None:
                piece.part.release()
        self._waiting.clear()
