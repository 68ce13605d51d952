"""Determine who wrote the end of a mirror's log, and how the link's producer continues there.

A broker remembers the epoch and the last sequence of a producer id. The engine compares them with the
writes of this link. This shows up to which offset the link can have written the log. If it does not,
the last batch in the log does.

A coordinator may repeat the marker of an empty transaction. Such a surplus marker is harmless while it
lies inside the source's gap, because it fills an offset that has to be filled anyway. The same
holds for the late markers of an earlier owner.
"""

from dataclasses import dataclass
from typing import NamedTuple

from clusterlink_engine.core import failures
from clusterlink_engine.core.batch_header import CONTROL_BIT, BatchHeader, FailureReason
from clusterlink_engine.core.events import SEQUENCE_MASK, Probe, ProbeResult, Producer
from clusterlink_engine.core.gap_filling import MarkerFilling, TransactionFilling
from clusterlink_engine.model.states import MirrorError

LAST_EPOCH = 2**15 - 1
"""Largest epoch of a producer, because the protocol uses a signed 16-bit number."""

# Markers that the next owner compares with the source. A coordinator repeats a marker once for each failed attempt.
_MAX_RUN = 10_000


class Fill(NamedTuple):
    """Gap that is being filled, from `first` to `end` (exclusive), with markers of this epoch."""

    first: int
    end: int
    epoch: int


class Run(NamedTuple):
    """Offsets from `first` to `end` (exclusive) that have consecutive batches of the link, unless they were shifted.

    The sequence that follows them is `next_sequence`.
    """

    first: int
    end: int
    producer_id: int
    next_sequence: int

    def has(self, batch: BatchHeader) -> bool:
        """Return whether a batch is one of them, and has its right offset."""
        sequence = (self.next_sequence - (self.end - batch.base_offset)) & SEQUENCE_MASK
        return batch.producer_id == self.producer_id and batch.base_sequence == sequence


@dataclass(init=False, slots=True)  # mypyc does not compile a generated constructor.
class Certainty:
    """Log end that was read or acknowledged, with the producer state of the partition at this offset."""

    offset: int
    epoch: int
    next_sequence: int

    def __init__(self, offset: int, epoch: int, next_sequence: int) -> None:
        self.offset = offset
        self.epoch = epoch
        self.next_sequence = next_sequence


class LogOwnership:
    """Known writes of this link to a partition.

    Attributes:
        filling: Method that currently fills gaps.
        certain: Last log end that was read or acknowledged. None before the first one, when only
            earlier owners have written.
        doubtful_fill: Gap that may be partially filled, or None.
        inherited_end: End of what earlier owners wrote, including their late markers. -1 before the first probe.
        begins_at_zero: Whether the broker requires the first sequence 0 from a producer id that it does
            not remember.
    """

    def __init__(self, name: str, producer_id: int, start_offset: int) -> None:
        """Start without any known writes.

        Args:
            name: `topic-partition` of the mirror, for messages.
            producer_id: Producer id of the link.
            start_offset: Log end when the link started to write to the partition.
        """
        self.filling = MarkerFilling()
        self.certain: Certainty | None = None
        self.doubtful_fill: Fill | None = None
        self.inherited_end = -1
        self.begins_at_zero = False
        self._name = name
        self._producer_id = producer_id
        self._start_offset = start_offset
        # Last gap of the source that this owner has begun to fill with empty transactions.
        self._gap_first = self._gap_end = -1

    def begin_fill(self, first: int, gap_end: int) -> None:
        """Register a fill at the offset `first`. The source is known to have no record from there to `gap_end`."""
        if isinstance(self.filling, TransactionFilling):
            if not self._gap_first <= first <= self._gap_end:
                self._gap_first = first
            self._gap_end = gap_end

    def with_other_causes(self, refusal: FailureReason) -> FailureReason:
        """Return a refusal that also names a repeated marker, if that can be its cause."""
        may_repeat = refusal.error is MirrorError.FOREIGN_WRITE and isinstance(self.filling, TransactionFilling)
        return failures.or_marker_written_twice(refusal) if may_repeat else refusal

    def judge(self, result: ProbeResult, *, in_doubt: bool) -> Certainty | Probe | FailureReason:
        """Decide how to continue after a probe.

        Args:
            result: State of the mirror's log.
            in_doubt: Whether a request of this or an earlier owner may still be pending in a broker.

        Returns:
            The log end with the state of the producer if this link wrote everything before it, the next
            probe if this one does not show it, or a refusal if another client wrote, or records are lost.
        """
        end, producer = result.log_end, result.producer
        if in_doubt and not result.settled:
            return Probe(settle=True)
        if result.high_watermark < end:
            # A leader change could still remove the offsets above the high watermark.
            return Probe(settle=in_doubt, later=True)
        if end < self._start_offset:
            return failures.mirror_lost_records(self._name, end, self._start_offset)
        if producer is None and end > self._start_offset and not result.settled:
            # The broker forgot the link's producer id, because its newest record is at least a day
            # old. So sequences do not protect against late requests now.
            return Probe(settle=True)
        fill = self.doubtful_fill
        if fill is not None and (
            end < fill.first or self._lacks_batches(producer) or self._is_early(fill, producer, end)
        ):
            return failures.mirror_lost_records_at_gap(self._name, end, fill.first)
        return self._judge_writers(result, in_doubt=in_doubt)

    def _judge_writers(self, result: ProbeResult, *, in_doubt: bool) -> Certainty | Probe | FailureReason:
        """Decide who wrote the end of a log that is replicated, and has lost nothing. See `judge`."""
        end, producer = result.log_end, result.producer
        explained = self.explained(producer, end)
        if explained == end or end == self._start_offset:
            return self.position(producer, end)
        if (first := self.markers_from(producer, result.log_start, end)) is not None:
            return self._judge_markers(result, first, in_doubt=in_doubt)
        if explained is not None and not self.needs_last_batch(explained, end):
            return self._foreign(result, explained)
        if result.last_batch is None and end > result.log_start:
            # The writer of the last batch is not known yet.
            return Probe(settle=in_doubt or producer is None, later=True)
        if self.certain is not None and self._is_surplus_marker(result.last_batch, self.certain):
            return failures.foreign_records(self._name, self.certain.offset, end)
        if self.is_ours(result.last_batch):
            return self.position_after(result.last_batch, producer, end)
        foreign = result.last_batch.base_offset if result.last_batch is not None else result.log_start
        if explained is None and result.last_batch is not None and result.last_batch.producer_id == self._producer_id:
            return failures.last_batch_shifted(self._name, min(self.own_end, foreign), end)
        if explained is None:  # The batches before the last one may be foreign, too.
            return failures.foreign_records(self._name, foreign, end)._replace(exact_below=min(self.own_end, foreign))
        return self._foreign(result, explained)

    def _foreign(self, result: ProbeResult, explained: int) -> FailureReason:
        """Return the reason for a log that is longer than the writes of this link explain."""
        if result.exact_end is not None and result.exact_end < explained:
            return failures.records_shifted(self._name, result.exact_end, explained, result.log_end)
        if self.doubtful_fill is not None and self.doubtful_fill.first < explained:
            return failures.foreign_records_among_markers(self._name, self.doubtful_fill.first, result.log_end)
        return failures.foreign_records(self._name, explained, result.log_end)

    def _judge_markers(self, result: ProbeResult, first: int, *, in_doubt: bool) -> Certainty | Probe | FailureReason:
        """Decide about a log that is too long, but may have only harmless markers from `first` on. See `judge`."""
        end, producer = result.log_end, result.producer
        if result.marker_ids is None:
            return Probe(settle=in_doubt, later=True)
        if self.may_have_late_markers(producer, result.log_start, end):
            if result.marker_ids != {self._producer_id}:
                return failures.foreign_records(self._name, first, end)
            if not result.settled:
                return Probe(settle=True)  # More of them may be on their way.
        elif not result.marker_ids <= self.filling.other_ids:
            return failures.foreign_records_in_gap(self._name, first, end)
        return _after_gap(producer, end)

    # Which part of the log this link wrote.

    @property
    def own_end(self) -> int:
        """Highest log end that this owner knows to have no batch of another client."""
        return self._start_offset if self.certain is None else self.certain.offset

    def explained(self, producer: Producer | None, log_end: int) -> int | None:
        """Return the largest log end, up to `log_end`, that the writes of this link explain. None if unknown."""
        if producer is None:
            return None
        if producer.epoch == 0:
            return self._explained_in_epoch_0(producer, log_end)
        certain = self.certain
        if certain is None:
            return None
        if producer.epoch == certain.epoch:
            count = _difference(producer.next_sequence, certain.next_sequence)
            if count < 0:
                return None  # The log was truncated.
            return min(certain.offset + count + self._filled_in_doubt(), log_end)
        doubtful = self.doubtful_fill
        if doubtful is not None and producer.epoch == doubtful.epoch and producer.last_sequence < 0:
            return min(doubtful.end, log_end)
        return None  # Another owner used this epoch.

    def expected_run(self, producer: Producer | None, log_start: int, log_end: int) -> Run | None:
        """Return the batches of this link that no response has confirmed, if the log also has those of another client.

        The producer state shows how many records are foreign, but not whether they lie behind these batches.
        """
        explained, first = self.explained(producer, log_end), max(self.own_end, log_start)
        if producer is None or explained is None or self.doubtful_fill is not None or not first < explained < log_end:
            return None
        return Run(first, explained, self._producer_id, producer.next_sequence)

    def judge_moving(
        self, producer: Producer | None, first_end: int, last_end: int, exact_end: int | None
    ) -> FailureReason:
        """Return the reason for a log end that another client keeps moving. See `ProbeResult` for `exact_end`."""
        explained = self.explained(producer, last_end)
        if explained is not None and exact_end is not None and exact_end < explained:
            return failures.records_shifted(self._name, exact_end, explained, last_end)
        return failures.foreign_writer(
            self._name, first_end, last_end, self.own_end if exact_end is None else exact_end
        )

    def _explained_in_epoch_0(self, producer: Producer, log_end: int) -> int | None:
        written = max(self._end_in_epoch_0(producer, log_end), self._start_offset)
        certain = self.certain
        if certain is not None and written < min(certain.offset, log_end):
            # The broker sees the epoch after empty transactions only with the next batch.
            only_gaps_follow = certain.epoch > 0 and certain.next_sequence == 0
            if not only_gaps_follow or log_end < certain.offset:
                return None  # The log was truncated.
            written = certain.offset
        return min(written + self._filled_in_doubt(), log_end)

    def _lacks_batches(self, producer: Producer | None) -> bool:
        """Return whether the producer state is older than an acknowledged batch, because the log was truncated.

        The log end does not always show this, because markers can have taken the offsets of the lost records.
        """
        certain = self.certain
        if certain is None or producer is None:
            return False
        if producer.epoch != certain.epoch:
            return producer.epoch < certain.epoch and certain.next_sequence > 0
        # A broker that has forgotten the producer has no sequence after the next marker.
        return producer.last_sequence >= 0 and _difference(producer.next_sequence, certain.next_sequence) < 0

    def _is_early(self, fill: Fill, producer: Producer | None, log_end: int) -> bool:
        """Return whether a marker of a fill lies before its gap: the broker knows its new epoch, but the gap is empty."""
        is_new = self.certain is not None and self.certain.epoch < fill.epoch
        return is_new and producer is not None and producer.epoch == fill.epoch and log_end == fill.first

    def _filled_in_doubt(self) -> int:
        """Return how many offsets a doubtful fill may have filled without a trace in the producer state."""
        fill, certain = self.doubtful_fill, self.certain
        if fill is None or certain is None:
            return 0
        return fill.end - fill.first if self.filling.is_hidden(certain.epoch, fill.epoch) else 0

    def _end_in_epoch_0(self, producer: Producer, log_end: int) -> int:
        if producer.last_sequence < 0:
            return self._start_offset
        return log_end - ((log_end - producer.next_sequence) & SEQUENCE_MASK)

    def needs_last_batch(self, explained: int | None, log_end: int) -> bool:
        """Return whether only the last batch can show who wrote the log end.

        This is the case if the broker does not remember the producer id. It is also the case if an
        earlier owner may have filled a gap with a transaction, which leaves no trace in the producer
        state. The writes of the current owner are known. So any further batch was written by another
        client, or is a marker that was written twice.
        """
        return explained is None or (explained != log_end and self.certain is None and bool(self.filling.other_ids))

    def _is_surplus_marker(self, last: BatchHeader | None, certain: Certainty) -> bool:
        """Return whether the last batch is the marker of an empty transaction, beyond the gaps of this owner.

        A gap is filled only after everything before it is acknowledged. So either the marker was written
        twice, or the records of another client have displaced it.
        """
        if last is None or last.producer_id not in self.filling.other_ids:
            return False
        return last.base_offset >= self._written_end(certain)

    def _written_end(self, certain: Certainty) -> int:
        """Return the log end that the fills of this owner can have reached if no marker was repeated."""
        return certain.offset if self.doubtful_fill is None else self.doubtful_fill.end

    def markers_from(self, producer: Producer | None, log_start: int, log_end: int) -> int | None:
        """Return the offset from which a probe has to read the log, if it is too long but may end inside the source's gap.

        If this owner is filling the gap, all of it is read, not only the surplus. A foreign record may have been
        taken for a marker that came later, and then the surplus is this marker.
        """
        if self.may_have_late_markers(producer, log_start, log_end):
            return self.inherited_end
        certain = self.certain
        if certain is None or certain.offset < self._gap_first or self._lacks_batches(producer):
            return None
        return max(self._gap_first, log_start) if self._written_end(certain) < log_end <= self._gap_end else None

    def may_have_late_markers(self, producer: Producer | None, log_start: int, log_end: int) -> bool:
        """Return whether the log has grown before this owner wrote to it, and the producer state shows no new batch.

        An earlier owner's markers are refused only after this owner has filled a gap. Before it continues behind
        them, it has to compare them with the source.
        """
        certain = self.certain
        if certain is None or producer is None or producer.epoch == 0 or self.doubtful_fill is not None:
            return False
        if not log_start <= certain.offset == self.inherited_end < log_end or self._lacks_batches(producer):
            return False
        is_unchanged = producer.epoch == certain.epoch and producer.next_sequence == certain.next_sequence
        return is_unchanged or producer.last_sequence < 0

    def run_from(self, last: BatchHeader | None, log_start: int) -> int | None:
        """Return the lowest offset that can have a repeated marker which an earlier owner did not notice, or None.

        A batch behind it would have been displaced. So only the run of markers at the log end can have one.
        """
        if self.certain is not None or last is None or last.producer_id not in self.filling.other_ids:
            return None
        return max(last.base_offset - _MAX_RUN, log_start, self._start_offset)

    def is_ours(self, last: BatchHeader | None) -> bool:
        """Return whether this link wrote the last batch, according to the batch header."""
        if last is None:
            return True  # The log is empty, so it has no batch of another client.
        is_control = bool(last.attributes & CONTROL_BIT)
        if last.producer_id != self._producer_id:
            return is_control and last.producer_id in self.filling.other_ids
        return is_control or last.producer_epoch > 0 or last.base_sequence == last.base_offset & SEQUENCE_MASK

    # How the producer continues.

    def position(self, producer: Producer | None, end: int) -> Certainty:
        """Return how to continue at a log end that the producer state explains."""
        if producer is None or producer.epoch == 0:
            if producer is not None and end > self._end_in_epoch_0(producer, end):
                return Certainty(end, 1, 0)  # A transaction filled the first gap, or other clients wrote meanwhile.
            return self._in_epoch_0(end, is_remembered=producer is not None)
        return Certainty(end, producer.epoch, producer.next_sequence)

    def position_after(self, last: BatchHeader | None, producer: Producer | None, end: int) -> Certainty:
        """Return how to continue after a last batch that this link wrote."""
        if producer is not None or (last is not None and last.producer_id != self._producer_id):
            return _after_gap(producer, end)
        if last is None or last.producer_epoch == 0:
            return self._in_epoch_0(end, is_remembered=False)
        return Certainty(end, min(last.producer_epoch + 1, LAST_EPOCH), 0)

    def _in_epoch_0(self, end: int, *, is_remembered: bool) -> Certainty:
        """Return how to continue if no gap has been filled yet.

        If the broker requires sequence 0 from a producer id that it does not remember, a new epoch is
        needed.
        """
        sequence = end & SEQUENCE_MASK
        needs_epoch = self.begins_at_zero and not is_remembered and sequence > 0
        return Certainty(end, 1, 0) if needs_epoch else Certainty(end, 0, sequence)


def _after_gap(producer: Producer | None, end: int) -> Certainty:
    """Return how to continue in a log with gaps. Epoch 0 has ended, also if other producer ids filled them."""
    if producer is None or producer.epoch == 0:
        return Certainty(end, 1, 0)
    return Certainty(end, producer.epoch, producer.next_sequence)


def _difference(sequence: int, earlier: int) -> int:
    """Return a sequence minus an earlier one. The result can be negative. Sequences wrap at 2^31."""
    distance = (sequence - earlier) & SEQUENCE_MASK
    return distance if distance < 2**30 else distance - 2**31
