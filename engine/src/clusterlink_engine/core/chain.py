"""Batches and gaps that are sent without waiting for each other, because the broker stops at the first that it refuses.

A chain consists of segments. Each has some batches and the gap behind them, and counts as written only when a response has
shown its markers at their offsets. All have the same epoch, so the sequence at each offset is known in advance. After a
chain has broken, the log must be a beginning of what was sent. `replication.chain_writer` has the requests.
"""

from collections import deque
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from clusterlink_engine.core.batch_header import CONTROL_BIT, BatchHeader
from clusterlink_engine.core.events import SEQUENCE_MASK


class Segment(NamedTuple):
    """Batches from the offset `first` on, whose first record has `sequence`, and the gap from `gap` to `end`."""

    first: int
    sequence: int
    batches: Sequence[BatchHeader]
    gap: int
    end: int

    def sequence_at(self, offset: int) -> int:
        """Return the sequence of the next record if the log ends at an offset of this segment."""
        return (self.sequence + min(offset, self.gap) - self.first) & SEQUENCE_MASK

    def has(self, found: BatchHeader) -> bool:
        """Return whether a batch of the link's producer is the one that was sent for its offset."""
        if found.attributes & CONTROL_BIT:
            return self.gap <= found.base_offset < self.end
        is_sent = any(
            each.base_offset == found.base_offset and each.last_offset == found.last_offset for each in self.batches
        )
        return is_sent and found.base_sequence == self.sequence_at(found.base_offset)


class Chain:
    """Segments of one partition, in the order of their offsets.

    Attributes:
        in_flight: Those that wait for their response.
        in_doubt: Those that were given up, until a probe has compared them with the log.
    """

    def __init__(self, producer_id: int) -> None:
        self.in_flight: deque[Segment] = deque()
        self.in_doubt: list[Segment] = []
        self._producer_id = producer_id

    def is_proven_by(self, markers: Sequence[BatchHeader]) -> bool:
        """Return whether the batches at the gap of the oldest segment are all its markers."""
        return len(markers) == self.in_flight[0].end - self.in_flight[0].gap and not self.is_refuted_by(markers)

    def is_refuted_by(self, found: Sequence[BatchHeader]) -> bool:
        """Return whether the gap of the oldest segment has something else than its markers."""
        oldest = self.in_flight[0]
        return not all(
            each.producer_id == self._producer_id and each.attributes & CONTROL_BIT and oldest.has(each)
            for each in found
        )

    def batches_in_flight(self) -> list[BatchHeader]:
        """Return the batches of all segments that wait for their response."""
        return [batch for segment in self.in_flight for batch in segment.batches]

    def appended_behind(self, offset: int, log: Iterable[BatchHeader]) -> list[BatchHeader]:
        """Return the batches of the chain in doubt that the log has from an offset on, with the offsets of the source."""
        own = [each for each in log if each.base_offset >= offset and each.producer_id == self._producer_id]
        sequences = {each.base_sequence for each in own if not each.attributes & CONTROL_BIT}
        return [
            batch
            for segment in self.in_doubt
            for batch in segment.batches
            if segment.sequence_at(batch.base_offset) in sequences
        ]

    def give_up(self) -> None:
        """Register that no further response will arrive."""
        self.in_doubt += self.in_flight
        self.in_flight.clear()

    def first_difference(self, log: Iterable[BatchHeader]) -> int | None:
        """Return the offset of the first batch that the chain in doubt has not sent for that offset, or None."""
        segments = deque(self.in_doubt)
        for found in log:
            while segments and segments[0].end <= found.base_offset:
                segments.popleft()
            if not segments or found.producer_id != self._producer_id or not segments[0].has(found):
                return found.base_offset
        return None

    def sequence_at(self, log_end: int) -> int | None:
        """Return the next sequence at a log end. None unless that is behind the beginning of the chain in doubt, and in it."""
        return next((each.sequence_at(log_end) for each in self.in_doubt if each.first < log_end <= each.end), None)
