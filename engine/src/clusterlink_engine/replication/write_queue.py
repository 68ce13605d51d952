"""Queue of the batches and gaps that wait to be written to one partition, in the order of their offsets."""

from collections import deque
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final, NamedTuple

from clusterlink_engine.core.copy_plan import Filler, Gap, Tombstones
from clusterlink_engine.replication.memory_budget import Part
from clusterlink_engine.wire.records import record
from clusterlink_engine.wire.records.batch import Batch
from clusterlink_engine.wire.records.fillers import is_worth_repeating, next_key

# Most bytes of keys in a batch of fillers, before compression.
_FILLER_KEY_BYTES = 8 << 20

# Up to this size, the overhead of a request costs a broker more than appending the batch.
_SMALL_BATCH_BYTES = 16 * 1024

# Stages of a batch. They are plain numbers, because compiled code compares them for each batch.
READY: Final = 0
MERGED: Final = 1  # Ready too, but the source's own batches may be accepted if it is refused.
MERGEABLE: Final = 2  # It is sent unchanged, unless it is part of a backlog.
UNENCODED: Final = 3  # It cannot be sent.

# Most batches before the gap of a segment. A longer run takes few round trips anyway.
_SEGMENT_BATCHES: Final = 16

# The encoder works only on so many items at the front. The others wait in their compact form.
_ENCODED_AHEAD: Final = 5

_UNCLAIMED: Final = -1


class Waiting:
    """Batch that waits to be encoded or sent.

    Attributes:
        part: Holder of its bytes, or None if the batch has its own buffer.
        fillers: Number of its records that are fillers.
        expires: Whether all are fillers of a gap, so that it is sent with a delete horizon.
        first: First offset. Of an unencoded batch, only a range may be needed.
        end: Offset after the last one.
    """

    __slots__ = ("batch", "end", "expires", "fillers", "first", "part", "stage")

    def __init__(self, batch: Batch, part: Part | None, stage: int = READY, fillers: int = 0) -> None:
        self.batch = batch
        self.part = part
        self.stage = stage
        self.fillers = fillers
        self.expires = False
        self.first: int = batch.header.base_offset
        self.end: int = batch.header.last_offset + 1

    @property
    def is_for_encoder(self) -> bool:
        """Whether the batch must or may be encoded."""
        return self.stage >= MERGEABLE


class Postponed(NamedTuple):
    """Records that may not be written yet. They are fetched again later, so they need no memory.

    Attributes:
        end: Offset after the records.
        min_end: Offset after the smallest part that can be written.
    """

    end: int
    min_end: int


Piece = Waiting | Filler | Gap | Postponed


class WriteQueue:
    """Queue of batches and the gaps between them.

    Attributes:
        drops: Number of times that the queue was discarded.
        can_expire: See `Seed.can_expire`. Set by the replicator.
    """

    def __init__(self) -> None:
        self.drops = 0
        self.can_expire = True
        self._waiting: deque[Piece] = deque()
        self._claimed = _UNCLAIMED  # Offset from which items are being encoded.
        self._passed = 0  # Number of items at the front that are known not to be for the encoder.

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
        piece = self._waiting[0]
        return piece.min_end if isinstance(piece, Postponed) else piece.end

    @property
    def next_batch_end(self) -> int | None:
        """Offset after the next batch. None if no batch is next, or if it waits for the encoder."""
        piece = self._waiting[0] if self._waiting else None
        if isinstance(piece, Waiting):
            return piece.end if piece.stage != UNENCODED and piece.first != self._claimed else None
        if isinstance(piece, Filler) and piece.first != self._claimed:
            return min(piece.first + record.MAX_TOMBSTONES, piece.end)
        return None

    @property
    def lacks_key(self) -> bool:
        """Whether the fillers of a gap are next, and the record with their key is not queued yet."""
        piece = self._waiting[0] if len(self._waiting) == 1 else None
        return isinstance(piece, Filler) and piece.is_gap and piece.key is None

    @property
    def is_next_mergeable(self) -> bool:
        """Whether the next item is a batch that is worth merging."""
        piece = self._waiting[0] if self._waiting else None
        return isinstance(piece, Waiting) and piece.stage == MERGEABLE

    @property
    def next_gap_end(self) -> int | None:
        """Offset after the next gap. None if the queue is empty, or something else is next."""
        piece = self._waiting[0] if self._waiting else None
        return piece.end if isinstance(piece, Gap) else None

    @property
    def segment_gap(self) -> Gap | None:
        """The next gap, if only a few batches are before it, and all of them can be sent."""
        for piece in islice(self._waiting, _SEGMENT_BATCHES + 1):
            if isinstance(piece, Gap):
                return piece
            if not isinstance(piece, Waiting) or piece.stage == UNENCODED or piece.first == self._claimed:
                break
        return None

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
        """`min_end` of the postponed records, which are always the last item. None if there are none."""
        piece = self._waiting[-1] if self._waiting else None
        return piece.min_end if isinstance(piece, Postponed) else None

    @property
    def is_claimed(self) -> bool:
        """Whether some items are being encoded."""
        return self._claimed != _UNCLAIMED

    @property
    def has_unencoded(self) -> bool:
        """Whether any batch still has to be encoded."""
        return any(isinstance(piece, Waiting) and piece.stage == UNENCODED for piece in self._waiting)

    def add(self, piece: Piece | Tombstones, write_limit: int | None = None) -> None:
        """Add an item. If the last item is a gap of the same type, extend it.

        A gap that starts at the offset `write_limit` must wait, and what is before it must not. So it stays separate.
        """
        _append(self._waiting, piece, write_limit)

    def next_to_encode(self, *, has_backlog: bool) -> int:
        """Return the place of a batch for the encoder among the items that are sent next, or -1."""
        if self._claimed == _UNCLAIMED:
            for index in range(self._passed, min(len(self._waiting), _ENCODED_AHEAD)):
                piece = self._waiting[index]
                if not isinstance(piece, Waiting) or not piece.is_for_encoder:
                    self._passed += index == self._passed
                elif has_backlog or piece.stage == UNENCODED:
                    return index
        return -1

    def pieces(self, start: int) -> Iterator[Piece]:
        """Return the items from a place on."""
        return islice(self._waiting, start, None)

    def claim(self, first: int) -> None:
        """Send nothing from the item that begins at an offset, until `replace` or `drop` is called."""
        self._claimed = first

    def replace(self, end: int, pieces: Iterable[Piece | Tombstones], write_limit: int | None) -> None:
        """Replace the claimed items up to the offset `end`, which may be inside an item."""
        front: deque[Piece] = deque()
        while self._waiting and self._waiting[0].end <= end:
            old = self._waiting.popleft()
            if old.end <= self._claimed:
                front.append(old)
            else:
                _release(old)
        for piece in pieces:
            _append(front, piece, write_limit)
        if self._waiting:
            rest = self._waiting.popleft()
            if isinstance(rest, Waiting) and rest.first < end:
                rest.first, rest.stage = end, UNENCODED
            elif isinstance(rest, Filler) and rest.first < end:
                rest = rest._replace(first=end)
            _append(front, rest, write_limit)
        self._waiting.extendleft(reversed(front))
        self._claimed, self._passed = _UNCLAIMED, 0

    def pop_batch(self) -> Waiting:
        """Remove and return the next batch. The next item must be a batch or a filler."""
        piece = self._pop()
        if isinstance(piece, Filler):
            return self._fillers(self._with_key(piece) if piece.is_gap and piece.key is None else piece)
        assert isinstance(piece, Waiting)  # noqa: S101 - the caller looked at `next_batch_end`
        return piece

    def _with_key(self, gap: Filler) -> Filler:
        """Give the fillers of a gap the key of the next item's record, if possible."""
        following = self._waiting[0] if self._waiting else None
        key = next_key(following.batch, following.first) if isinstance(following, Waiting) else None
        if key is not None and (is_worth_repeating(len(key), gap.end - gap.first) or not self.can_expire):
            return gap._replace(key=key)
        # No record replaces these. Their timestamp is their delete horizon, so it must not lie in the future.
        return gap._replace(key=record.FILLER_KEY, timestamp=0)

    def _fillers(self, filler: Filler) -> Waiting:
        """Return the first batch of fillers, and put the rest back."""
        key = record.FILLER_KEY if filler.key is None else filler.key
        count = min(filler.end - filler.first, record.MAX_TOMBSTONES, _FILLER_KEY_BYTES // (len(key) + 1) + 1)
        if filler.first + count < filler.end:
            self._waiting.appendleft(filler._replace(first=filler.first + count))
        waiting = Waiting(record.tombstones(filler.first, count, key, filler.timestamp), None, READY, count)
        waiting.expires = filler.is_gap
        return waiting

    def pop_gap(self, most: int) -> Gap:
        """Remove and return at most `most` offsets of the next gap. The next item must be a gap."""
        piece = self._pop()
        assert isinstance(piece, Gap)  # noqa: S101 - the caller looked at `next_gap_end`
        gap = Gap(piece.first, min(piece.end, piece.first + most), is_hole=piece.is_hole)
        if gap.end < piece.end:
            self._waiting.appendleft(Gap(gap.end, piece.end, piece.timestamp, piece.is_hole))
        return gap

    def _pop(self) -> Piece:
        self._passed = max(self._passed - 1, 0)
        return self._waiting.popleft()

    def drop(self) -> None:
        """Discard the whole queue."""
        self.drops += 1
        self._claimed, self._passed = _UNCLAIMED, 0
        for piece in self._waiting:
            _release(piece)
        self._waiting.clear()


def _append(pieces: deque[Piece], piece: Piece | Tombstones, write_limit: int | None) -> None:
    if isinstance(piece, Waiting):
        pieces.append(piece)
        return
    last = pieces[-1] if pieces else None
    if isinstance(piece, Tombstones):
        pieces.append(Waiting(record.deletions(piece.first, piece.keys, max(piece.timestamp, 0)), None))
    elif isinstance(piece, Gap | Filler) and piece.first != write_limit and (joined := _joined(last, piece)):
        pieces[-1] = joined
    else:
        if isinstance(piece, Gap) and isinstance(last, Waiting) and last.stage == MERGEABLE and _is_alone(pieces):
            last.stage = READY  # This spares the encoder a look at each transaction.
        pieces.append(piece)


def _joined(last: Piece | None, piece: Gap | Filler) -> Gap | Filler | None:
    """Return one item for both, if they are of the same kind."""
    if isinstance(last, Gap) and isinstance(piece, Gap):
        return piece._replace(first=last.first)
    if isinstance(last, Filler) and isinstance(piece, Filler) and last.is_gap == piece.is_gap:
        return piece._replace(first=last.first)
    return None


def _is_alone(pieces: deque[Piece]) -> bool:
    return len(pieces) == 1 or isinstance(pieces[-2], Gap)


def _release(piece: Piece) -> None:
    if isinstance(piece, Waiting) and piece.part is not None:
        piece.part.release()
