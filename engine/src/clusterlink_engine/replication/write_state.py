"""The half of a cursor that faces the mirror: what waits to be written, and what is in flight."""

import logging
from collections import deque
from collections.abc import Callable
from time import monotonic
from typing import Generic

from clusterlink_engine.base.retries import Backoff
from clusterlink_engine.core.copy_plan import Gap
from clusterlink_engine.core.events import AppendError, LogState
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.core.request_window import MIN_IN_FLIGHT
from clusterlink_engine.replication.cursor_parts import Written
from clusterlink_engine.replication.disk_guard import DiskGuard
from clusterlink_engine.replication.lease import WriteGrant
from clusterlink_engine.replication.memory_budget import Budget, BufferUsage, Frame, Part
from clusterlink_engine.replication.merging import Merging
from clusterlink_engine.replication.roles import BatchWriter, C, Writer
from clusterlink_engine.replication.throttle import Throttle
from clusterlink_engine.replication.write_queue import MERGED, Waiting, WriteQueue
from clusterlink_engine.replication.write_refusal import WriteRefusal
from clusterlink_engine.wire.error_codes import append_error, is_moved
from clusterlink_engine.wire.protocol.produce import ProducePartition
from clusterlink_engine.wire.records.batch import patch
from clusterlink_engine.wire.records.fillers import expire

log = logging.getLogger(__name__)

# A partition is fetched only while fewer batches and gaps wait in its queue. Gaps need almost no memory, but
# each one costs a round trip.
_MAX_QUEUED_PIECES = 4096

# Time without an append after which the broker may have forgotten the link's producer. Kafka's default is a day, but it
# counts from the timestamp of the last record, and `producer.id.expiration.ms` can be short. A wrong guess costs only one
# round trip.
_IDLE_SECONDS = 1.0


class WriteState(Generic[C]):
    """State of the writes to one partition.

    Attributes:
        producer_id: Producer id of the link.
        grant: Right to write to the partition's shard.
        sink: Writer of batches. Set by the destination.
        gap_writer: Loop that fills gaps. Set by the destination.
        chain: Writer that takes both batches and gaps for now, in place of those two. Set by itself.
        may_chain: Whether the link allows that. Set by the replicator.
        encoder: Loop that encodes batches. Set by the replicator.
        throttle: Throttle of the link. Set by the replicator.
        generation: Number that increases when all requests in flight are given up. Responses to
            requests of an older generation are ignored.
        refusal: Last refusal of a batch by the mirror's cluster.
        last_marker: Offset of the last marker that was sent for a hole, or -1.
        is_stopping: Whether this process gives up the partition, and sends nothing more.
    """

    def __init__(
        self,
        cursor: C,
        core: Partition,
        *,
        topic: str,
        topic_id: str,
        index: int,
        producer_id: int,
        grant: WriteGrant,
        merging: Merging,
        on_marker: Callable[[C], None],
    ) -> None:
        """Start without writers. `on_marker` is called when `last_marker` changes. See `Cursor` for the other arguments."""
        self.producer_id = producer_id
        self.grant = grant
        self.sink: BatchWriter[C] | None = None
        self.disks: DiskGuard | None = None
        self.gap_writer: Writer[C] | None = None
        self.chain: Writer[C] | None = None
        self.may_chain = False
        self.encoder: Writer[C] | None = None
        self.throttle: Throttle | None = None
        self.generation = 0
        self.queue = WriteQueue()
        self.merging = merging
        self.written = Written()
        self.refusal = WriteRefusal()
        self.backoff = Backoff(0.05, 5.0, topic=topic, activity="writing to the mirror")
        self.last_marker = -1
        self.is_stopping = False
        self._on_marker = on_marker
        self._cursor = cursor
        self._core = core
        self._topic, self._topic_id, self._index = topic, topic_id, index
        self._usage = BufferUsage()
        self._in_flight: deque[Waiting] = deque()
        self._appended_at = monotonic()
        self._filling: Gap | None = None
        self._segments: deque[tuple[int, int]] = deque()  # Batches and markers of each one in flight.

    def part_of(self, frame: Frame) -> Part:
        """Return the part of a frame that counts for this partition and its broker."""
        return frame.part(self._usage, self._broker_usage)

    @property
    def _broker_usage(self) -> BufferUsage | None:
        if self.sink is None:
            return None
        return self.sink.seed_usage if self._core.writes_fillers else self.sink.usage

    def has_read_ahead(self, size: int) -> bool:
        """Return whether several responses are not acknowledged, and at least `size` bytes of them are not sent yet.

        Partitions share their frames, so what any of them has sent to the broker counts. That is too much if they have
        other source brokers. Then only the share of the budget limits the partition.
        """
        if self._usage.frames <= 1 or self._usage.bytes < size:
            return False
        return self.sink is None or self._usage.bytes - self.sink.bytes_in_flight >= size

    def has_room(self, budget: Budget) -> bool:
        """Return whether there is enough memory to fetch more records for this partition."""
        return len(self.queue) < _MAX_QUEUED_PIECES and budget.has_room_for(self._usage, self._broker_usage)

    @property
    def may_send(self) -> bool:
        """Whether `next_batch` can return a batch."""
        return self._has_batch_to_send and self._has_right

    @property
    def has_segment(self) -> bool:
        """Whether `next_segment` can return one."""
        gap = self.queue.segment_gap if self.may_chain and not self.is_stopping else None
        return gap is not None and self._core.may_chain(gap.end) and self._has_right

    @property
    def _has_right(self) -> bool:
        return self.grant.is_valid() and (self.disks is None or self.disks.allows((self._topic, self._index)))

    @property
    def bytes_in_flight(self) -> int:
        """Size of the batches that were sent, and are not acknowledged."""
        return sum(each.batch.header.size for each in self._in_flight)

    @property
    def runs_dry(self) -> bool:
        """Whether the broker has nothing of this partition to append after its next response."""
        return self._core.is_idle or len(self._in_flight) == 1

    @property
    def waits_for_disk(self) -> bool:
        """Whether it has something to write, and a disk with one of its replicas is nearly full."""
        return self.disks is not None and self.disks.is_full((self._topic, self._index)) and bool(self.queue)

    @property
    def _has_batch_to_send(self) -> bool:
        """Whether a batch may be sent if the write lease is valid. The sink checks the lease when it sends."""
        end = self.queue.next_batch_end
        if end is None or self.is_stopping or self._is_lent_to_chain:
            return False
        return self._core.may_send(end) and not self._waits_for_merge and not self._waits_for_key

    @property
    def _waits_for_key(self) -> bool:
        """Whether fillers are next, and a fetch will bring the record that gives them their key."""
        core = self._core
        return self.queue.lacks_key and core.may_fetch and core.fetch_offset < core.source_last_stable

    @property
    def _is_lent_to_chain(self) -> bool:
        """Whether only a chain may write, also between two of its segments."""
        return self.chain is not None

    @property
    def _has_backlog(self) -> bool:
        """Whether more batches wait than live traffic explains. The few of live traffic are not delayed for a merge."""
        return len(self.queue) > MIN_IN_FLIGHT

    @property
    def _waits_for_merge(self) -> bool:
        """Whether the next batch is left to the encoder. Sending it would cost the brokers more than it saves here."""
        return self.encoder is not None and self.queue.is_next_mergeable and self._has_backlog

    @property
    def may_fill(self) -> bool:
        """Whether `next_gap` can return a gap."""
        is_next = self.queue.next_gap_end is not None and not self.is_stopping and not self._is_lent_to_chain
        return is_next and self._core.may_fill(self._core.next_offset + 1) and self.grant.is_valid()

    @property
    def will_fill_soon(self) -> bool:
        """Whether only one batch is before the next gap, and this batch may be sent."""
        return self.queue.has_gap_after_next and self.may_send

    @property
    def is_filling(self) -> bool:
        """Whether a gap is being filled."""
        return self._filling is not None

    @property
    def waits_at(self) -> int | None:
        """End offset of the next portion if only `core.write_limit` prevents its writing. Otherwise None.

        A portion is a batch, or one offset of a gap. Seeding closes a segment with it.
        """
        if not self.queue or not self._core.is_idle or self._core.waits_for_store:
            return None
        first, end = self._core.next_offset, self.queue.next_end
        if self.queue.next_gap_end is not None:
            return first + 1 if self._core.must_wait(first + 1) else None
        return end if self._core.must_wait(end) else None

    @property
    def next_to_encode(self) -> int:
        """Place in the queue at which the encoder has work, or -1. It merges only a backlog."""
        return self.queue.next_to_encode(has_backlog=self._has_backlog)

    @property
    def awaits_encoder(self) -> bool:
        """Whether the encoder has work at the front of the queue, or is doing it."""
        return self.queue.is_claimed or self.next_to_encode >= 0

    def offer(self) -> None:
        """Notify the loops that have work for this partition."""
        if self.encoder is not None and self.next_to_encode >= 0:
            self.encoder.ready(self._cursor)
        self.offer_to_writers()

    def offer_to_writers(self) -> None:
        """Notify the loop that can write the next item, if there is one."""
        if self.chain is not None:
            self.chain.ready(self._cursor)
        elif self.sink is not None and self._has_batch_to_send:
            self.sink.ready(self._cursor)
        elif self.gap_writer is not None and self.may_fill:
            self.gap_writer.ready(self._cursor)

    def next_batch(self) -> ProducePartition:
        """Return the next batch to send, with the link's producer id, epoch and sequence. Requires `may_send`."""
        waiting = self.queue.pop_batch()
        was_idle = not self._in_flight and monotonic() - self._appended_at > _IDLE_SECONDS
        return self._sent(waiting, *self._core.begin_send(waiting.batch.header, was_idle=was_idle))

    def next_segment(self, most: int) -> tuple[list[ProducePartition], Gap, int]:
        """Return the next batches, at most `most` offsets of their gap, and the epoch. Requires `has_segment`."""
        batches = []
        while self.queue.next_gap_end is None:
            batches.append(self.queue.pop_batch())
        gap = self._pop_gap(most)
        epoch, segment = self._core.begin_segment([each.batch.header for each in batches], gap)
        self._segments.append((len(batches), gap.end - gap.first))
        self.written.attempts += 1
        return [self._sent(each, epoch, segment.sequence_at(each.first)) for each in batches], gap, epoch

    def proven(self) -> None:
        """Count the oldest segment, and free its memory."""
        batches, markers = self._segments.popleft()
        self.written.offsets_filled += markers
        for _ in range(batches):
            self.appended(sent := self.pop_sent())
            if sent.part is not None:
                sent.part.release()

    def _sent(self, waiting: Waiting, epoch: int, sequence: int) -> ProducePartition:
        batch = waiting.batch
        patch(batch.view, self.producer_id, epoch, sequence)
        if waiting.expires:
            expire(batch.view)
        if waiting.fillers and waiting.end > self._core.fillers_until:
            self._core.gaps.fillers_end = waiting.end
        self._in_flight.append(waiting)
        if self.disks is not None:
            self.disks.written(batch.header.size)
        self.written.attempts += 1
        return ProducePartition(self._topic, self._topic_id, self._index, batch.view)

    @property
    def last_fillers(self) -> int:
        """Number of fillers in the batch that `next_batch` has just returned."""
        return self._in_flight[-1].fillers

    def next_gap(self, most: int) -> tuple[Gap, int]:
        """Return at most `most` offsets of the next gap, and the epoch for its markers. Requires `may_fill`."""
        core, end = self._core, self.queue.next_end
        allowed = end if core.write_limit is None else min(end, core.write_limit)
        gap = self._pop_gap(min(most, allowed - core.next_offset))
        self.written.attempts += 1
        self._filling = gap
        return gap, self._core.begin_fill(gap, end)

    def _pop_gap(self, most: int) -> Gap:
        gap = self.queue.pop_gap(most)
        if gap.is_hole:
            self.last_marker = gap.end - 1
            self._on_marker(self._cursor)
        return gap

    @property
    def is_drained(self) -> bool:
        """Whether the partition is being given up, and nothing is in flight."""
        return self.is_stopping and not (self._in_flight or self._segments) and self._filling is None

    def pop_sent(self) -> Waiting:
        """Remove and return the oldest batch in flight, whose response has arrived."""
        return self._in_flight.popleft()

    def appended(self, sent: Waiting) -> None:
        """Count a batch that the broker has appended."""
        self.written.records += sent.batch.header.records - sent.fillers
        self.written.size += len(sent.batch.view)
        self._appended_at = monotonic()
        if self.refusal.code:
            self.refusal.clear()

    def refused(self, sent: Waiting, code: int, detail: str) -> AppendError:
        """Register the error of a batch, and return its meaning.

        A refused merged batch does not count as refused, because the batches of the source may still be accepted.
        """
        name, meaning, now = self._core.name, append_error(code), monotonic()
        self.failed(code, f"Produce to {name} ends with {detail}.")
        if self._core.log_state is not LogState.COPYING:
            return meaning  # An earlier batch caused the refusal.
        log.info("%s: the broker refused a batch: %s", name, detail)
        if meaning is AppendError.REFUSED and sent.stage == MERGED:
            self.merging.reduce(sent.batch.header.size, now)
            effect = "reduced" if self.merging.max_bytes(now) else "paused"
            log.info("%s: merging of batches is %s, because the broker refused a merged batch", name, effect)
            self.refusal.code = 0
            return AppendError.NOT_NOW
        self.refusal.note(code, now)
        return meaning

    def failed(self, code: int, cause: str) -> None:
        """Back off after the error of a write, and look for the leader if it has moved."""
        self.backoff.failed(cause)
        if self.sink is not None and is_moved(code):
            self.sink.on_moved()

    def filled(self, log_end: int) -> bool:
        """End the filling of a gap. Return whether the mirror's log end proves that it is filled."""
        gap, self._filling = self._filling, None
        if gap is not None and gap.end == log_end:
            self.written.offsets_filled += gap.end - gap.first
            return True
        if gap is not None and gap.first == log_end:
            self.backoff.failed(f"WriteTxnMarkers for {self._core.name} is acknowledged, but appends nothing.")
        return False

    def give_up(self) -> None:
        """Forget all requests in flight."""
        self.generation += 1
        for sent in self._in_flight:
            if sent.part is not None:
                sent.part.abandon()
        self._in_flight.clear()
        self._segments.clear()
        if self.chain is not None:
            self.chain.remove(self._cursor)
        self._filling = None
