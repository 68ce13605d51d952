"""State machine of one mirrored partition. It takes one event and returns one step.

It guarantees two things. A batch is appended only at the offset that it has at the source. An
offset at which consumers must see nothing is filled only once.

Kafka has no request that writes at a given offset. The sequence numbers of an idempotent producer
replace it (KIP-98): the broker appends a batch only if its first sequence follows the last sequence
that the partition remembers for the producer id and epoch. Gaps are filled with transaction
markers, which have no sequence. For markers, the only owner of the partition compares the log end.

`Partition` decides what happens next. Its state is split into these components. Only `GapDivision`
depends on another one:

* `SourcePosition`: where the next fetch starts, and the plan for what was fetched,
* `SendWindow`: batches in flight (see `WriteMode`), with their epochs and sequences,
* `Chain`: batches and gaps in flight that do not wait for each other,
* `LogOwnership`: who wrote the end of the mirror's log,
* `LogStart`: where the mirror's log starts, and what has to be deleted,
* `LostTombstones`: deletions that the source has forgotten,
* `GapDivision`: what gaps are filled with.

The caller must follow these rules:

1. Carry out the `PartitionStep` that an event returns before the next event.
2. Write the planned items in their order. Send a batch while `may_send` is true, with the result of
   `begin_send`. Fill a gap while `may_fill` is true, with the result of `begin_fill`. Or send batches and
   their gap together while `may_chain` is true, with the result of `begin_segment`.
3. Call `acknowledged` for each batch in the order of sending, `filled` for each filled gap, and `proven`
   for each segment. If the responses will never arrive, call `lost` once.
4. Start a probe only when no request is in flight (`may_probe`). Read in the order that
   `ProbeResult` describes.
5. Store `memory` while `unstored` is true, then call `stored`. The next owner of the partition
   continues with the stored memory.
"""

from collections.abc import Sequence

from clusterlink_engine.core import failures
from clusterlink_engine.core.batch_header import CONTROL_BIT, BatchHeader, FailureReason
from clusterlink_engine.core.chain import Chain, Segment
from clusterlink_engine.core.copy_plan import Filler, Gap, PlanStep, with_gaps_in_order
from clusterlink_engine.core.events import (
    AppendError,
    Fetched,
    LogState,
    PartitionStep,
    Probe,
    ProbeResult,
    Producer,
    WriteMode,
)
from clusterlink_engine.core.gap_division import GapDivision
from clusterlink_engine.core.gap_filling import MarkerFilling
from clusterlink_engine.core.log_ownership import LAST_EPOCH, Certainty, Fill, LogOwnership, Run
from clusterlink_engine.core.log_start import LogStart
from clusterlink_engine.core.lost_tombstones import LostTombstones
from clusterlink_engine.core.memory import Epochs, Memory, StoreRequest
from clusterlink_engine.core.send_window import Flight, SendWindow
from clusterlink_engine.core.source_position import SourcePosition


class Partition:
    """State of one mirrored partition.

    Attributes:
        log_state: State of the mirror's log.
        log_end: End of the mirror's log, as acknowledged or read. -1 before the first probe.
        began_at: Log end that the first probe found. -1 before the first probe.
        next_offset: Offset of the next write. It is never below `log_end`.
        source_high_watermark: High watermark in the last response of the source. -1 before the first.
        source_last_stable: Last stable offset in the last response of the source: the offset of the
            oldest record of an open transaction, or the high watermark. -1 before the first response.
        in_doubt: Whether a request of this or an earlier owner may still be pending in a broker. Only a
            settled probe ends this.
        failure: Reason of the failure. None unless the state is FAILED.
        batch_refusal: Reason why the mirror's cluster refused the next batch in the last attempt. None if the
            batch was appended, or could not be for another reason, such as a missing permission.
        times_gone_back: Number of times that the mirror's log end was below an acknowledged offset.
        write_limit: No batch or gap that ends above this offset is written. None means no limit. Set by
            the cursor. Fillers for records that the source has deleted raise it, because they never wait.
        is_finishing: Whether fetching has ended permanently.
        diverged_until: Offset below which the mirror may have other records than its source.
        gaps: Decision what each gap is filled with.
        lost_tombstones: Tombstones that the source removed before they were mirrored, and the holes
            that wait for them.
    """

    def __init__(
        self,
        name: str,
        producer_id: int,
        start_offset: int = 0,
        *,
        first_offset: int = 0,
        settled: bool = True,
        memory: Memory = Memory(),  # noqa: B008 - immutable
        complete_at: int = 0,
        lacks_records: bool = False,
        diverged: tuple[int, int] = (0, 0),
    ) -> None:
        """Start in the state PROBING.

        Args:
            name: `topic-partition` of the mirror, for messages.
            producer_id: Producer id of the link.
            start_offset: Log end when this link started to write to the partition. Batches below it
                can have other producer ids.
            first_offset: First offset to mirror, if the source's log starts before it.
            settled: Whether no request of an earlier owner can be pending in a broker.
            memory: Memory that an earlier owner stored.
            complete_at: Value that an earlier owner stored. See LostTombstones.
            lacks_records: Value that an earlier owner stored. See LogStart.
            diverged: First offset and end of the last range in which the mirror has its own records.
        """
        self.name = name
        self.diverged_until = diverged[1]
        self.log_state = LogState.PROBING
        self.log_end = -1
        self.began_at = -1
        self.next_offset = -1
        self.source_high_watermark = -1
        self.source_last_stable = -1
        self.in_doubt = not settled
        self.failure: FailureReason | None = None
        self.batch_refusal: FailureReason | None = None
        self.times_gone_back = 0
        self.write_limit: int | None = None
        self.is_finishing = False
        self.lost_tombstones = LostTombstones(complete_at)
        self.gaps = GapDivision(self.lost_tombstones)
        self._start_offset = start_offset
        self._first_offset = first_offset
        self._store_request = StoreRequest()
        self._source = SourcePosition(memory.source_epochs, self._store_request, diverged)
        self._window = SendWindow()
        self._chain = Chain(producer_id)
        self._fill: Fill | None = None  # In flight.
        # From here to `LogOwnership.inherited_end`, an earlier owner has left markers that the source must confirm.
        self._compare_from = -1
        # Newest timestamp in the last source batch before `log_end`, in milliseconds. -1 if unknown.
        self._newest_timestamp = -1
        self._ownership = LogOwnership(name, producer_id, start_offset)
        self._log_start = LogStart(first_offset, memory, self._store_request, lacks_records=lacks_records)

    def __repr__(self) -> str:
        fill = f" filling {self._fill.first}..{self._fill.end}" if self._fill is not None else ""
        blocked = ", blocked" if self.waits_for_transaction else ""
        return (
            f"<Partition {self.name} {self.log_state.value} log {self.log_start}..{self.log_end} next {self.next_offset} fetch "
            f"{self.fetch_offset} in flight {len(self._window.flights)}{fill}{blocked}>"
        )

    def retain(self, *, by_itself: bool) -> None:
        """Set whether the retention of the mirror deletes its records. Otherwise its log start follows the source."""
        self._log_start.has_own_retention = by_itself

    def keep_purged(self, offset: int | None) -> bool:
        """Set `LogStart.kept_from`, and return whether it has changed."""
        has_changed, self._log_start.kept_from = offset != self._log_start.kept_from, offset
        return has_changed

    def fill_by(self, filling: MarkerFilling) -> None:
        """Set how gaps are filled from now on."""
        self._ownership.filling = filling

    @property
    def fetch_offset(self) -> int:
        """Offset at which the next fetch starts.

        It is never below `next_offset`, except when the last markers of the mirror have to be compared with
        the source, or the source has not reached the end of a diverged range.
        """
        return self._source.offset

    @property
    def first_probe(self) -> Probe:
        """Probe that has to run first."""
        return Probe(settle=self.in_doubt)

    # What may happen now.

    @property
    def write_mode(self) -> WriteMode:
        """What is in flight."""
        if self._window.flights:
            return WriteMode.BATCHES
        if self._chain.in_flight:
            return WriteMode.CHAIN
        return WriteMode.IDLE if self._fill is None else WriteMode.GAP

    def may_send(self, end: int) -> bool:
        """Return whether the next batch may be sent. It ends at the offset `end` (exclusive)."""
        return self._may_enter(WriteMode.BATCHES) and self._is_writable(end) and self._window.has_room

    def may_fill(self, end: int) -> bool:
        """Return whether the next gap may be filled. It ends at the offset `end` (exclusive)."""
        waits_for_keys = self.lost_tombstones.is_sought and not self.is_finishing
        return self.write_mode is WriteMode.IDLE and self._is_writable(end) and not waits_for_keys

    def may_chain(self, end: int) -> bool:
        """Return whether the next batches and their gap, which ends at the offset `end`, may be sent as a segment.

        The first marker in a new epoch is never chained. It fences earlier chains, and resets the sequence.
        """
        window = self._window
        is_fenced = 0 < window.epoch == window.marker_epoch < LAST_EPOCH and self._ownership.filling.leaves_producer
        is_usual = not (self.is_finishing or self.lost_tombstones.is_sought)
        return is_fenced and is_usual and self._may_enter(WriteMode.CHAIN) and self._is_writable(end)

    def _may_enter(self, mode: WriteMode) -> bool:
        current = self.write_mode
        return current is mode or current is WriteMode.IDLE

    def _is_writable(self, end: int) -> bool:
        may = self.log_state is LogState.COPYING and not self._store_request.blocks_writes
        return may and not self.must_wait(end)

    def must_wait(self, end: int) -> bool:
        """Return whether `write_limit` delays what ends at the offset `end` (exclusive)."""
        return self.write_limit is not None and end > self.write_limit

    @property
    def may_fetch(self) -> bool:
        """Whether the response to a fetch at `fetch_offset` could be used."""
        return self._follows_source and self._source.refusal is None

    @property
    def _follows_source(self) -> bool:
        """Whether responses of the source matter. They can still arrive after the end of mirroring."""
        return self.log_state is LogState.COPYING and not self.is_finishing

    @property
    def may_probe(self) -> bool:
        """Whether a probe can start, because no request of this partition is in flight."""
        return self.log_state is LogState.PROBING and not self.has_flights

    @property
    def is_idle(self) -> bool:
        """Whether the mirror's log end must not change, because nothing is in flight."""
        return self.log_state is LogState.COPYING and not self.has_flights

    @property
    def has_flights(self) -> bool:
        """Whether a batch or a gap waits for its response."""
        return self.write_mode is not WriteMode.IDLE

    @property
    def may_finish(self) -> bool:
        """Whether the mirroring can end.

        Nothing is in flight or in doubt, no filler is left, and this is stored for the next owner.
        """
        is_ready = self.is_finishing and self.is_idle and not self.waits_for_store
        return is_ready and self.log_start >= self._log_start.target(self.log_end, is_finishing=True)

    # State of both logs.

    @property
    def waits_for_transaction(self) -> bool:
        """Whether the mirror waits only for the end of an open transaction at the source."""
        return self.log_end >= self.source_last_stable >= 0 and self.source_last_stable < self.source_high_watermark

    @property
    def log_start(self) -> int:
        """First offset of the mirror's log. -1 before the first probe."""
        return self._log_start.at

    @property
    def deletable(self) -> tuple[int, int]:
        """End of the fillers, and the source's log start if the mirror follows it. Records below them may be deleted."""
        start = self._log_start
        return start.fillers_end, 0 if start.has_own_retention else start.source

    @property
    def is_empty(self) -> bool:
        """Whether the mirror has no record of the source yet."""
        return self.log_end <= max(self.log_start, self._log_start.fillers[1])

    @property
    def fillers_until(self) -> int:
        """Offset below which the mirror gets fillers instead of the source's records."""
        return self._log_start.fillers[1]

    @property
    def is_seeding(self) -> bool:
        """See LogStart."""
        return self._log_start.is_seeding

    @property
    def writes_fillers(self) -> bool:
        """Whether the next batches can have fillers, for the start of the log or for the gaps of a compacted topic."""
        return self.next_offset < max(self._log_start.fillers[1], self.gaps.bulk_until)

    @property
    def is_overtaken(self) -> bool:
        """See LogStart."""
        return self._log_start.is_overtaken

    @property
    def last_fetched_epoch(self) -> int:
        """Leader epoch of the last record that was fetched before `fetch_offset`.

        -1 makes the source compare nothing (KIP-595).
        """
        return self._source.last_epoch

    @property
    def source_epochs(self) -> Epochs:
        """Leader epochs of the fetched source records."""
        return self._source.epochs

    # State to store.

    @property
    def unstored(self) -> bool:
        """Whether `memory` has to be stored."""
        return self._store_request.is_pending

    @property
    def waits_for_store(self) -> bool:
        """Whether writes wait until `memory` is stored."""
        return self._store_request.blocks_writes

    @property
    def memory(self) -> Memory:
        """State that has to be stored for the next owner of the partition."""
        return Memory(tuple(self.source_epochs), self._log_start.fillers, self._log_start.trimmed_to)

    def stored(self, memory: Memory) -> PartitionStep | None:
        """Continue the work that waited until `memory` was stored. Do nothing if it has changed since."""
        if memory != self.memory:
            return None
        self._store_request.finish()
        return self._trim_if_due()

    # Events from the source.

    def fetched(self, response: Fetched) -> PartitionStep | None:
        """Process the response to a fetch at `fetch_offset`.

        A batch that cannot be mirrored stops fetching. The partition fails when all records before
        this batch are on the mirror.
        """
        before = self._source_seen(response)
        failed = self._diverged(response.diverging) if response.diverging is not None else None
        self.lost_tombstones.update_time(response.now, is_empty=self.is_empty)
        is_passed = self.may_fetch and self._source.pass_range(response.last_stable)
        plan = [] if is_passed else self._plan(response.batches, response.aborted)
        failed = failed or self._settle_refusal()
        if before is None and failed is None and not self.unstored:
            return PartitionStep(plan) if plan else None
        step = before or PartitionStep()
        return step._replace(
            plan=[*step.plan, *plan], must_store=self.unstored, failure=failed.failure if failed is not None else None
        )

    def _source_seen(self, response: Fetched) -> PartitionStep | None:
        """Process the offsets at which the source's log starts and ends."""
        if not self._follows_source:
            return None
        self.source_high_watermark = response.high_watermark
        self.source_last_stable = response.last_stable
        log_start = response.log_start
        self._log_start.source_seen(log_start)
        self._source.skip_comparisons(log_start, self.log_end)
        if log_start > self.fetch_offset:
            return self._overtaken(log_start)
        return self._missing_records() or self._trim_if_due()

    def out_of_range(self, log_start: int, log_end: int) -> PartitionStep | None:
        """Process the start and end of the source's log after a fetch was out of range."""
        if not self._follows_source:
            return None
        self._source.skip_comparisons(log_start, self.log_end)
        if self.fetch_offset > log_end and not self._source.wait_at(log_end):
            return self._fail_with_name(failures.source_ends_early(log_end, self.fetch_offset))
        if self.fetch_offset < log_start:
            return self._overtaken(log_start)
        return None

    def _diverged(self, diverging: tuple[int, int]) -> PartitionStep | None:
        refusal = self._source.diverged(*diverging) if self._follows_source else None
        return self._fail_with_name(refusal) if refusal is not None else None

    def _plan(self, batches: Sequence[BatchHeader], aborted: Sequence[tuple[int, int]]) -> list[PlanStep]:
        """Process fetched batches. Return the steps that write them, in order."""
        if not self.may_fetch:
            return []
        first = self.fetch_offset
        if self.lost_tombstones.needs_holes:
            batches = with_gaps_in_order(batches, first)  # An earlier hole without a key would wait for good.
        steps = self._source.plan(
            batches, aborted, log_start=self.log_start, log_end=self.log_end, write_limit=self.write_limit
        )
        if steps and first < self._log_start.fillers[1]:
            self._log_start.keep_from(first)
        return [part for step in steps for part in (self.gaps.divide(step) if isinstance(step, Gap) else [step])]

    def _overtaken(self, log_start: int) -> PartitionStep | None:
        """Plan fillers for records that the source deleted before they were mirrored. They are deleted afterwards."""
        if self.log_end < self._log_start.fillers[1] < self.fetch_offset:
            # Records wait behind fillers that are not complete. The source has deleted them, too, so fillers replace them.
            return self._probe()
        lost = self._log_start.count_without_fillers(self.fetch_offset, log_start) if self.fetch_offset > 0 else 0
        if self._log_start.has_own_retention and not self.is_empty:
            # Fillers could only be deleted together with all older records. Markers take longer, but can stay.
            gap = Gap(self.fetch_offset, log_start, is_hole=True)
            self._source.skip(log_start)
            return PartitionStep(plan=[gap], lost=lost, must_store=self.unstored)
        return self._seed(log_start, lost=lost)

    def _seed(self, end: int, *, lost: int) -> PartitionStep:
        filler = Filler(self.fetch_offset, end)
        if self.write_limit is not None:
            self.write_limit = max(self.write_limit, end)
        self._log_start.add_fillers(filler.first, end, self.log_end)
        self._source.skip(end)
        return PartitionStep(plan=[filler], lost=lost, must_store=self.unstored)

    def tail_decoded(self, first_record: int) -> PartitionStep | None:
        """Compare the markers at the end of the mirror with a batch that the source has at their offsets.

        Call this only for a `Recode` that starts before `log_end`, and before any part of it is written.

        Args:
            first_record: First needed offset in the batch that has a record. At least `log_end` if there is none.
        """
        if self.log_state is not LogState.COPYING:
            return None
        return self._fail_with_name(failures.marker_displaced(first_record)) if first_record < self.log_end else None

    def _settle_refusal(self) -> PartitionStep | None:
        """Fail the partition if a source batch cannot be mirrored and everything before it is acknowledged."""
        refusal = self._source.refusal
        if refusal is None or self.log_state is not LogState.COPYING or self.log_end < self.fetch_offset:
            return None
        return self._fail_with_name(refusal)

    # Start of the mirror's log.

    def log_start_seen(self, log_start: int) -> PartitionStep | None:
        """Process a log start of the mirror from a periodic check. Another client may have deleted records."""
        is_moving = self._log_start.is_moving or self.is_finishing
        if self.log_state is not LogState.COPYING or is_moving or log_start == self.log_start:
            return None
        self._log_start.at = log_start
        return self._missing_records() or self._trim_if_due()

    def _missing_records(self) -> PartitionStep | None:
        """Warn about records that another client deleted from the mirror, or withdraw the warning."""
        warning = self._log_start.compare(self.name)
        return PartitionStep(warning=warning) if warning is not None else None

    def _trim_if_due(self) -> PartitionStep | None:
        """Delete records at the start of the mirror's log if it is time.

        This is checked after each event, because a source may report its log start only once.
        """
        if self._log_start.is_right or self.log_state is not LogState.COPYING:
            return None  # The usual case. This runs for each batch, so it has to be fast.
        if self.is_finishing:
            return self._log_start.prepare_finish(self.log_end) if self.is_idle else None
        return self._log_start.follow_source(self.log_end)

    def trimmed(self, log_start: int | None) -> PartitionStep | None:
        """Process the new log start of the mirror. None means that the deletion failed and can be retried."""
        warning = self._log_start.moved(log_start, self.name, self.log_end, is_finishing=self.is_finishing)
        return warning or self._trim_if_due()

    def forget_fillers(self) -> None:
        """Forget the fillers, because no crash of the mirror's brokers can restore them any more.

        Call this after the brokers have written the deletion to disk.
        """
        if not self.is_seeding and self.is_overtaken and not self.is_finishing:
            self._log_start.forget_fillers()

    # Writes to the mirror.

    def begin_send(self, batch: BatchHeader, *, was_idle: bool = False) -> tuple[int, int]:
        """Register that the next batch is being sent, alone if `was_idle`. Return its producer epoch and first sequence."""
        assert self.may_send(batch.last_offset + 1), self
        assert batch.base_offset == self.next_offset, (self, batch)
        self.next_offset = batch.last_offset + 1
        self._window.may_have_expired = was_idle
        return self._window.add(batch)

    def begin_fill(self, gap: Gap, gap_end: int = 0) -> int:
        """Register that the next gap, or a part of one that ends at `gap_end`, is being filled. Return its epoch."""
        assert self.may_fill(gap.end), self
        assert gap.first == self.next_offset, (self, gap)
        self._ownership.begin_fill(gap.first, max(gap.end, gap_end))
        self._fill = Fill(gap.first, gap.end, self._window.marker_epoch)
        self.next_offset = gap.end
        return self._fill.epoch

    def begin_segment(self, batches: Sequence[BatchHeader], gap: Gap) -> tuple[int, Segment]:
        """Register that the next batches and their gap are being sent in a chain. Return the epoch, and the segment."""
        first, window = self.next_offset, self._window
        assert self.may_chain(gap.end), self
        for batch in batches:
            assert batch.base_offset == self.next_offset, (self, batch)
            self.next_offset += batch.records
        assert gap.first == self.next_offset, (self, gap)
        segment = Segment(first, window.next_sequence, batches, gap.first, gap.end)
        self._chain.in_flight.append(segment)
        self.next_offset, window.next_sequence = gap.end, segment.sequence_at(gap.end)
        return window.epoch, segment

    def is_proven_by(self, markers: Sequence[BatchHeader]) -> bool:
        """Return whether `proven` may be called with what a fetch at the gap of the oldest segment has returned."""
        return self._chain.is_proven_by(markers)

    def unproven(self, found: Sequence[BatchHeader]) -> PartitionStep | None:
        """Process such a response that proves nothing. A shift fails at once, because the next owner could not see it."""
        chain = self._chain
        if not chain.is_refuted_by(found):
            return None
        return self.condemn(failures.chain_displaced(self.name, chain.in_flight[0].first, chain.batches_in_flight()))

    def proven(self) -> PartitionStep | None:
        """Process the proof of the oldest segment."""
        segment = self._chain.in_flight.popleft()
        if self.log_state is LogState.FAILED:
            return None
        if segment.batches and segment.gap > self.gaps.bulk_until:
            self._newest_timestamp = segment.batches[-1].max_timestamp
        self.log_end, self.batch_refusal = segment.end, None
        self._ownership.certain = Certainty(segment.end, self._window.epoch, segment.sequence_at(segment.end))
        return self._settle_refusal() or self._trim_if_due()

    def finish(self) -> PartitionStep | None:
        """Stop mirroring permanently. The caller has discarded everything that was planned and not sent.

        Fillers are deleted first. This does not need the source, because it may be unavailable.
        """
        self.is_finishing = True
        self._store_request.blocks_writes = False  # The writes that waited were discarded.
        self._source.move(max(self.next_offset, self.log_end))
        return self._trim_if_due()

    def acknowledged(self, error: AppendError | None, base_offset: int, message: str) -> PartitionStep | None:
        """Process the response to the oldest batch in flight.

        Args:
            error: Meaning of the broker's error code. None if the batch was appended.
            base_offset: Offset at which the broker appended the batch.
            message: Readable error of the broker.
        """
        flight = self._window.flights.popleft()
        if self.log_state is LogState.FAILED:
            return None
        if error is None:
            return self._appended(flight, base_offset)
        is_first = self.log_state is LogState.COPYING  # Otherwise an earlier batch caused the error.
        if is_first:
            refusal = failures.batch_refused(self.name, flight.base_offset, flight.end_offset, message)
            # Another client may have changed the topic's settings, or the broker does not know the corrected ones yet.
            self.batch_refusal = refusal if error is AppendError.REFUSED else None
            if error is AppendError.STALE_EPOCH and self._window.stays_stale(flight):
                return self._fail(failures.epoch_refused(self.name, flight.epoch))
        if error is AppendError.OUT_OF_SEQUENCE and not self._window.is_remembered:
            self._ownership.begins_at_zero = True
        is_new_doubt = error is AppendError.IN_DOUBT and not self.in_doubt
        if not is_first and not is_new_doubt:
            return None  # Each further request for the probe would double its delay.
        return self._probe(settle=is_new_doubt, later=True)

    def _appended(self, flight: Flight, base_offset: int) -> PartitionStep | None:
        if base_offset != flight.base_offset:
            # The sequences of the other batches in flight follow this one, so the broker appends them too.
            return self._fail(failures.batches_displaced(self.name, flight.base_offset, self.next_offset, base_offset))
        self._window.is_remembered, self._window.may_have_expired = True, False
        self.batch_refusal = None
        if flight.end_offset > self.log_end:
            self.log_end = flight.end_offset
            if self.log_end > self.gaps.bulk_until:
                self._newest_timestamp = flight.newest_timestamp
            self._ownership.certain = Certainty(flight.end_offset, flight.epoch, flight.next_sequence)
        return self._settle_refusal() or self._trim_if_due()

    def filled(self, log_end: int) -> PartitionStep | None:
        """Process the mirror's log end, which was read after a gap was filled without an error.

        Only the log end proves that the gap was filled.
        """
        fill, self._fill = self._fill, None
        assert fill is not None, self
        if self.log_state is LogState.FAILED:
            return None
        if log_end != fill.end:
            self._ownership.doubtful_fill = fill
            return self._probe(settle=True, later=True)
        self.log_end = log_end
        self._window.continue_after_gap(self._ownership.filling, fill.epoch)
        self._ownership.certain = Certainty(log_end, self._window.epoch, self._window.next_sequence)
        return self._settle_refusal() or self._trim_if_due()

    def lost(self) -> PartitionStep | None:
        """Give up all requests in flight, because the connection broke or a response is overdue."""
        in_doubt = self.has_flights
        self._window.flights.clear()
        self._chain.give_up()
        self._ownership.doubtful_fill, self._fill = self._fill or self._ownership.doubtful_fill, None
        if self.log_state is LogState.FAILED:
            return None
        return self._probe(settle=in_doubt, later=True)

    # Log end of the mirror.

    def log_end_seen(self, log_end: int) -> PartitionStep | None:
        """Process a log end of the mirror. Nothing may have been in flight while it was read."""
        if log_end != self.log_end and self.is_idle:
            return self._probe()
        return None

    def unsteady(
        self, first_end: int, last_end: int, producer: Producer | None, *, may_retry: bool, exact_end: int | None = None
    ) -> PartitionStep | None:
        """Process a log end that moved during a probe, because another process or client is writing.

        If the link's own producer id wrote the records, another process of this link still writes
        by mistake, so the probe is retried. Otherwise, or if the writer is unknown, the partition
        fails as soon as `may_retry` is false.
        """
        if self.log_state is not LogState.PROBING:
            return None
        explained = self._ownership.explained(producer, last_end)
        if may_retry or (explained is not None and explained >= first_end):
            return PartitionStep(probe=Probe(settle=self.in_doubt, later=True))
        return self._fail(self._ownership.judge_moving(producer, first_end, last_end, exact_end))

    def expected_run(self, producer: Producer | None, log_start: int, log_end: int) -> Run | None:
        """Return the batches whose real end a probe has to search, or None. See `LogOwnership`."""
        return None if self._chain.in_doubt else self._ownership.expected_run(producer, log_start, log_end)

    def needs_last_batch(self, producer: Producer | None, log_end: int) -> bool:
        """Return whether a probe has to read the last batch, because the producer state does not show who wrote it."""
        explained = self._ownership.explained(producer, log_end)
        return log_end > self._start_offset and self._ownership.needs_last_batch(explained, log_end)

    def markers_from(self, result: ProbeResult) -> int | None:
        """Return the offset from which a probe has to read `marker_ids`, or None. See `LogOwnership`."""
        return self._ownership.markers_from(result.producer, result.log_start, result.log_end)

    def run_from(self, result: ProbeResult) -> int | None:
        """Return the offset down to which a probe has to search for `run_start`, or None. See `LogOwnership`."""
        return self._ownership.run_from(result.last_batch, result.log_start)

    def chain_from(self, result: ProbeResult) -> int | None:
        """Return the offset from which a probe has to read `chained`, or None if no chain has left anything in doubt."""
        chain = self._chain.in_doubt
        return max(chain[0].first, result.log_start) if chain and chain[0].first < result.log_end else None

    def _judge(self, result: ProbeResult) -> Certainty | Probe | FailureReason:
        """Decide how to continue after a probe. See `LogOwnership.judge`."""
        if self.chain_from(result) is None:
            found = self._ownership.judge(result, in_doubt=self.in_doubt)
        else:
            found = self._judge_broken_chain(result)
        # A broker can still be working through a chain, of this owner or of an earlier one.
        may_still_move = self.in_doubt and not result.is_still
        return Probe(settle=True) if may_still_move and isinstance(found, Certainty) else found

    def _judge_broken_chain(self, result: ProbeResult) -> Certainty | Probe | FailureReason:
        """Decide about a log that reaches into a chain in doubt. It must be a beginning of what was sent."""
        end, producer = result.log_end, result.producer
        if not result.settled or result.high_watermark < end or result.chained is None:
            return Probe(settle=True, later=True)
        differing = self._chain.first_difference(result.chained)
        if differing is not None:
            return failures.chain_displaced(
                self.name, differing, self._chain.appended_behind(differing, result.chained)
            )
        sequence = self._chain.sequence_at(end)
        if sequence is None:
            return failures.chain_displaced(self.name, self._chain.in_doubt[0].first, ())
        if producer is not None and producer.epoch != self._window.epoch:
            return self._ownership.judge(result, in_doubt=True)  # Another owner has continued it.
        return Certainty(end, self._window.epoch, sequence)

    def probed(self, result: ProbeResult) -> PartitionStep | None:
        """Process the result of a probe. Continue at the log end if this link wrote everything before it."""
        if not self.may_probe:
            return None
        found = self._judge(result)
        if isinstance(found, Probe):
            return PartitionStep(probe=found)
        if isinstance(found, FailureReason):
            return self._fail(found)
        if self.batch_refusal is not None and result.refused_for_good:
            return self._fail(self.batch_refusal)
        return self._copy_from(result, found)

    def _copy_from(self, result: ProbeResult, position: Certainty) -> PartitionStep | None:
        """Continue at the log end that a probe has read."""
        if result.log_end < self.log_end:
            self.times_gone_back += 1
        if self.began_at < 0:
            self.began_at = result.log_end
        last, is_first = result.last_batch, self._ownership.certain is None
        ends_in_marker = last is not None and bool(last.attributes & CONTROL_BIT)
        is_inherited = is_first or self._ownership.may_have_late_markers(
            result.producer, result.log_start, result.log_end
        )
        if is_inherited:
            self._ownership.inherited_end = result.log_end
        if is_first:
            self._compare_from = result.log_end - ends_in_marker if result.run_start is None else result.run_start
        if last is not None and not ends_in_marker and result.log_end > self.gaps.bulk_until:
            # Only source records have usable timestamps. Markers and fillers have different ones.
            self._newest_timestamp = last.max_timestamp
        elif result.log_end < self.log_end:
            self._newest_timestamp = -1
        self._source.newest_timestamp = self._newest_timestamp
        in_doubt = is_inherited or self.in_doubt or self._ownership.doubtful_fill is not None
        self._window.continue_after_probe(position, result.producer, in_doubt=in_doubt)
        self._ownership.certain, self._ownership.doubtful_fill = position, None
        self._chain.in_doubt.clear()
        self._log_start.at, self._log_start.is_moving = result.log_start, False
        if not self.source_epochs:
            # Nothing was copied yet. The existing records of the topic can start later than those
            # of the current source, for example after a reversal.
            start = self._log_start
            start.trimmed_to = max(start.trimmed_to, min(result.log_start, self._start_offset))
        self.log_state, self.in_doubt = LogState.COPYING, False
        self.log_end = self.next_offset = result.log_end
        if self.is_finishing:  # The source may be unavailable.
            self._source.move(self.log_end)
        elif self.log_end < self._first_offset:
            self._source.move(self.log_end)
            return self._seed(self._first_offset, lost=0)
        else:
            # Only a write shows that the comparison has ended, because a batch can wait for the encoder.
            self._source.move(self._compare_from if self.log_end == self._ownership.inherited_end else self.log_end)
        return self._trim_if_due()

    # Transitions.

    def refetch(self, *, later: bool = True) -> PartitionStep | None:
        """Discard the planned items and fetch them again. `later` backs off first. See `Probe`."""
        return None if self.log_state is LogState.FAILED else self._probe(later=later)

    def condemn(self, refusal: FailureReason) -> PartitionStep | None:
        """Fail the partition, because the whole topic cannot be mirrored any more."""
        return None if self.log_state is LogState.FAILED else self._fail(refusal)

    def _probe(self, *, settle: bool = False, later: bool = False) -> PartitionStep | None:
        self.log_state = LogState.PROBING
        self.in_doubt |= settle
        return PartitionStep(probe=Probe(settle=self.in_doubt, later=later))

    def _fail(self, refusal: FailureReason) -> PartitionStep:
        refusal = self._ownership.with_other_causes(refusal)
        self.log_state = LogState.FAILED
        self.failure = refusal
        return PartitionStep(failure=refusal)

    def _fail_with_name(self, refusal: FailureReason) -> PartitionStep:
        """Fail with a message that does not name the partition yet."""
        return self._fail(refusal._replace(message=f"{self.name}: {refusal.message}"))
