"""Batches in flight to a partition, and the producer epochs and sequences of the next writes.

The sequences of an idempotent producer make the broker append batches only in order (KIP-98). In epoch
0, no gap has been filled yet, so the sequence of a record is its offset modulo 2^31. The first marker
raises the epoch. After that, sequences count the records since the start of the epoch.
"""

from collections import deque
from typing import Final

from clusterlink_engine.core.batch_header import BatchHeader
from clusterlink_engine.core.events import SEQUENCE_MASK, Producer
from clusterlink_engine.core.gap_filling import MarkerFilling
from clusterlink_engine.core.log_ownership import LAST_EPOCH, Certainty

MAX_IN_FLIGHT: Final = 256
"""Most batches in flight to a partition, and so the most that the write of another client can shift.

Kafka's producer stops at five, because it retries, and a broker recognizes only the last five batches as duplicates. It
refuses an older one as out of sequence. That is just as safe here, because the engine never retries: after any refusal or
doubt, it reads the log end. `request_window` decides how many are worth sending.
"""

# Number of times in a row that an epoch may be refused as stale. After a refusal, a probe reads the partition's epoch.
# So Apache Kafka refuses an epoch only once, or a few times if its leaders change.
_MAX_STALE: Final = 10


class Flight:
    """Batch in flight, with the offsets from `base_offset` to `end_offset` (exclusive).

    `next_sequence` is the sequence after the batch, in the epoch with which the batch was sent. `newest_timestamp` is in
    milliseconds.
    """

    __slots__ = ("base_offset", "end_offset", "epoch", "newest_timestamp", "next_sequence")

    def __init__(
        self, base_offset: int, end_offset: int, epoch: int, next_sequence: int, newest_timestamp: int
    ) -> None:
        self.base_offset = base_offset
        self.end_offset = end_offset
        self.epoch = epoch
        self.next_sequence = next_sequence
        self.newest_timestamp = newest_timestamp


class SendWindow:
    """Batches in flight to one partition, in the order of sending.

    Attributes:
        flights: Batches in flight.
        epoch: Epoch of the next batch.
        next_sequence: Sequence of the first record in the next batch.
        marker_epoch: Epoch of the next markers. It is higher than every epoch that an earlier owner can
            have used, so that brokers refuse late markers of that owner.
        is_remembered: Whether the broker remembers the link's producer id. If not, it accepts any
            sequence, so only one batch may be in flight. Of two, it could refuse the first and accept
            the second in its place. Set by the first successful response or by a probe.
        may_have_expired: Whether the broker may have forgotten it since then, which has the same effect.
    """

    def __init__(self) -> None:
        self.flights: deque[Flight] = deque()
        self.epoch = 0
        self.next_sequence = 0
        self.marker_epoch = 0
        self.is_remembered = False
        self.may_have_expired = False
        self._stale_at = (-1, -1)
        self._times_stale = 0

    @property
    def has_room(self) -> bool:
        """Whether one more batch may be in flight."""
        # A broker that forgot the producer may refuse all batches except the one with sequence 0. That
        # batch would then be appended before the others, so it is sent only when none is in flight.
        may_follow = self.is_remembered and not self.may_have_expired and self.next_sequence != 0
        return len(self.flights) < (MAX_IN_FLIGHT if may_follow else 1)

    def add(self, batch: BatchHeader) -> tuple[int, int]:
        """Add the next batch. Return its epoch and first sequence."""
        sequence = self.next_sequence
        self.next_sequence = (sequence + batch.records) & SEQUENCE_MASK
        end, newest = batch.last_offset + 1, batch.max_timestamp
        self.flights.append(Flight(batch.base_offset, end, self.epoch, self.next_sequence, newest))
        return self.epoch, sequence

    def stays_stale(self, flight: Flight) -> bool:
        """Register that the epoch of a batch was refused. Return whether that keeps happening to this batch and epoch."""
        at = flight.base_offset, flight.epoch
        self._times_stale = self._times_stale + 1 if at == self._stale_at else 1
        self._stale_at = at
        return self._times_stale >= _MAX_STALE

    def continue_after_gap(self, filling: MarkerFilling, marker_epoch: int) -> None:
        """Follow a filled gap. A marker with a higher epoch resets the sequence."""
        epoch = filling.epoch_after(self.epoch, marker_epoch)
        if epoch != self.epoch:
            self.epoch, self.next_sequence = epoch, 0
        if filling.leaves_producer:
            self.is_remembered = True

    def continue_after_probe(self, position: Certainty, producer: Producer | None, *, in_doubt: bool) -> None:
        """Continue at the log end that a probe has read.

        Args:
            position: Log end, with the epoch and sequence that follow it.
            producer: Partition's state of the link's producer id, or None.
            in_doubt: Whether markers of this or an earlier owner may still arrive.
        """
        self.epoch, self.next_sequence = position.epoch, position.next_sequence
        self.is_remembered = producer is not None and (producer.last_sequence >= 0 or producer.epoch > 0)
        if in_doubt or self.epoch > self.marker_epoch:
            # Brokers refuse late markers of earlier epochs as soon as they have one of a new epoch.
            self.marker_epoch = min(max(self.epoch, self.marker_epoch) + 1, LAST_EPOCH)
