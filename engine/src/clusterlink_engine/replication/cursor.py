"""Cursor of one mirrored partition. It connects the core with sources, sinks, gap writers and probers.

It carries out the decisions of the core, and holds the records that were fetched and not yet written.

Each loop calls the cursor for its part of the work:

* The source calls `fetched` through `intake`, which splits its responses. The batches are planned and queued.
* The sink calls `next` for each batch that it sends, and `acknowledged` for each response.
* The gap writer calls `next_gap`, and `filled` with the log end that proves it.
* After any doubt, the prober reads the mirror's log and calls `probed`. Then everything starts again
  from the end of that log.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Sequence
from time import monotonic

from clusterlink_engine.aio import Turns, wait_for
from clusterlink_engine.core.batch_header import FailureReason
from clusterlink_engine.core.copy_plan import Filler, Gap, PlanStep
from clusterlink_engine.core.events import AppendError, Fetched, LogState, PartitionStep, Probe, ProbeResult, Producer
from clusterlink_engine.core.gap_filling import MarkerFilling
from clusterlink_engine.core.memory import Memory
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.printable import printable
from clusterlink_engine.replication.cursor_parts import FetchRetry, Lookup, Sealing, Written
from clusterlink_engine.replication.enqueue import enqueue
from clusterlink_engine.replication.lag import Lag
from clusterlink_engine.replication.lease import WriteGrant
from clusterlink_engine.replication.memory_budget import Budget, BufferUsage, Frame
from clusterlink_engine.replication.merging import Merging
from clusterlink_engine.replication.probe_schedule import ProbeSchedule
from clusterlink_engine.replication.recent_batches import RecentBatches
from clusterlink_engine.replication.roles import BatchWriter, FetchLoop, LogReader, Watcher, Writer
from clusterlink_engine.replication.write_queue import Waiting, WriteQueue
from clusterlink_engine.replication.write_refusal import WriteRefusal
from clusterlink_engine.retries import Backoff, Trouble
from clusterlink_engine.wire.error_codes import Code, append_error, is_moved, name_of
from clusterlink_engine.wire.protocol.produce import Acknowledgement, ProducePartition
from clusterlink_engine.wire.records.batch import Batch, TornBatchError, patch
from clusterlink_engine.wire.records.splitting import Splitter

log = logging.getLogger(__name__)

# A partition is fetched only while fewer batches and gaps wait in its queue. Gaps need almost no memory, but
# each one costs a round trip.
_MAX_QUEUED_PIECES = 4096

# Longest time between two checks or deletions of a mirror's log, as long as there are not very many logs.
_TROUBLE_SECONDS = 10.0


class Cursor:
    """Mirrored partition. All times are on the event loop's clock.

    The arguments that name the partition, `core`, `producer_id`, `grant` and `splitter` are attributes, too. So
    are the classes of `cursor_parts`.

    Attributes:
        source: Loop that fetches the partition. Set by the loop itself. None if there is no leader.
        sink: Writer of batches. Set by the destination.
        gap_writer: Loop that fills gaps. Set by the destination.
        prober: Loop that reads the log end. Set by the loop itself.
        generation: Number that increases when all requests in flight are given up. Responses to
            requests of an older generation are ignored.
        probe: Probe that the core has requested, and its time.
        settled: Event that is set after both logs have been read, or after the failure of the partition
            is stored.
        trim_to: Offset below which the mirror's records have to be deleted, or None.
        refusal: Last refusal of a batch by the mirror's cluster.
        is_unstorable: Whether the last attempt to store the core's memory failed. Set by the worker.
        fillers_may_return: Whether a crash of the mirror's brokers could restore deleted fillers. Set by
            the replicator.
        recent: Last batches of the source's producers, if a route may fail over to this mirror. Set by the worker.
        on_end: Called when the mirror's log end may have changed, if its route is synchronous. Set by the worker.
        merging: Decides when tiny batches are merged.
        is_awaited: Whether clients wait for the mirror. Set by the replicator.
    """

    def __init__(
        self,
        core: Partition,
        *,
        topic: str,
        topic_id: str,
        index: int,
        source_topic: str,
        source_topic_id: str,
        producer_id: int,
        grant: WriteGrant,
        watcher: "Watcher[Cursor]",
        splitter: Splitter,
        merges: bool = True,
    ) -> None:
        """Start with the first probe of the core.

        Args:
            core: New state machine of the partition.
            topic: Name of the mirror topic.
            topic_id: Id of the mirror topic.
            index: Number of the partition.
            source_topic: Name of the source topic.
            source_topic_id: Id of the source topic.
            producer_id: Producer id of the link.
            grant: Right to write to the partition's shard.
            watcher: Callbacks for failures, warnings and state to store.
            splitter: Function that splits fetched records into batches.
            merges: Whether to merge tiny batches that are fetched together.
        """
        self.core = core
        self.topic, self.topic_id, self.index = topic, topic_id, index
        self.source_topic, self.source_topic_id = source_topic, source_topic_id
        self.producer_id = producer_id
        self.grant = grant
        self.source: FetchLoop[Cursor] | None = None
        self.sink: BatchWriter[Cursor] | None = None
        self.gap_writer: Writer[Cursor] | None = None
        self.prober: LogReader[Cursor] | None = None
        self.generation = 0
        self.lookup = Lookup()
        self.retry = FetchRetry(topic)
        self.written = Written()
        self.sealing = Sealing()
        self._write_backoff = Backoff(0.05, 5.0, topic=topic, activity="writing to the mirror")
        self.probe = ProbeSchedule(core.first_probe, self._write_backoff)
        self.settled = asyncio.Event()
        self.trim_to: int | None = None
        self.refusal = WriteRefusal()
        self.is_unstorable = False
        self.fillers_may_return = False
        self.lag = Lag()
        self.recent: RecentBatches | None = None
        self.on_end: Callable[[Cursor], None] | None = None
        self.is_awaited = False
        self.splitter = splitter
        self.merging = Merging(is_wanted=merges)
        self._watcher = watcher
        self._stopping = self._retains = False
        self._drained = asyncio.Event()
        self._queue = WriteQueue()
        # Whether batches of the last fetch are still being queued. Nothing is fetched meanwhile, because large
        # batches are encoded in a thread, and later batches would be queued before them.
        self._planning = False
        self._usage = BufferUsage()
        self._in_flight: deque[Waiting] = deque()
        self._filling: Gap | None = None
        self._troubles: dict[str, Trouble] = {}
        self._trim_due_at: int | None = None

    def __repr__(self) -> str:
        return f"<Cursor {self.core!r} generation {self.generation}>"

    @property
    def key(self) -> tuple[str, int]:
        """Mirror topic and partition."""
        return self.topic, self.index

    @property
    def is_waiting(self) -> bool:
        """Whether batches or gaps wait to be written."""
        return bool(self._queue)

    @property
    def queued(self) -> int:
        """Number of batches and gaps that wait to be written."""
        return len(self._queue)

    def has_read_ahead(self, size: int) -> bool:
        """Return whether several responses wait to be written or acknowledged, and take at least `size` bytes."""
        return self._usage.frames > 1 and self._usage.bytes >= size

    def has_room(self, budget: Budget) -> bool:
        """Return whether there is enough memory to fetch more records for this partition."""
        sink = self.sink.usage if self.sink is not None else None
        return len(self._queue) < _MAX_QUEUED_PIECES and budget.has_room_for(self._usage, sink)

    def may_fetch(self, now: float) -> bool:
        """Return whether the partition can be fetched, apart from the memory limit."""
        core = self.core
        if not core.may_fetch or self._planning or self._stopping or now < self.retry.not_before:
            return False
        return not self._queue or not core.must_wait(self._queue.end)

    @property
    def is_coming(self) -> bool:
        """Whether fetching will probably start soon, because the mirror's log end is being read."""
        return self.core.log_state is LogState.PROBING and not self._stopping

    @property
    def may_send(self) -> bool:
        """Whether `next` can return a batch."""
        return self._has_batch_to_send and self.grant.is_valid()

    @property
    def _has_batch_to_send(self) -> bool:
        """Whether a batch may be sent if the write lease is valid. The sink checks the lease when it sends."""
        end = self._queue.next_batch_end
        return end is not None and not self._stopping and self.core.may_send(end)

    @property
    def may_fill(self) -> bool:
        """Whether `next_gap` can return a gap."""
        is_next = self._queue.next_gap_end is not None and not self._stopping
        return is_next and self.core.may_fill(self.core.next_offset + 1) and self.grant.is_valid()

    @property
    def has_small_batch(self) -> bool:
        """See WriteQueue."""
        return self._queue.has_small_batch

    @property
    def has_single_small_batch(self) -> bool:
        """See WriteQueue."""
        return self._queue.has_single_small_batch

    @property
    def will_fill_soon(self) -> bool:
        """Whether only one batch is before the next gap, and this batch may be sent."""
        return self._queue.has_gap_after_next and self.may_send

    @property
    def waits_at(self) -> int | None:
        """End offset of the next portion if only `core.write_limit` prevents its writing. Otherwise None.

        A portion is a batch, or the first half of a gap. The whole tail of a compacted topic can be one gap, and
        seeding needs several portions. See `lifecycle.steps.tail_release`.
        """
        if not self._queue or not self.core.is_idle or self.core.waits_for_store:
            return None
        first, end = self.core.next_offset, self._queue.next_end
        if self._queue.next_gap_end is not None:
            return (first + end + 1) // 2 if self.core.must_wait(first + 1) else None
        return end if self.core.must_wait(end) else None

    @property
    def asks_source(self) -> bool:
        """Whether the partition is being fetched, or is waiting only for a reachable source leader.

        It is not fetched while the mirror cannot take more records, which says nothing about the source. A source
        that denies the partition does respond.
        """
        would_ask = self.source is None or bool(self.retry.error) or self.lag.is_followed
        return would_ask and not self.is_ending and not self.lookup.is_denied

    @property
    def source_heard_at(self) -> int:
        """Time at which the source last responded, in milliseconds since 1970. 0 if it never did, or is not asked."""
        return self.lag.heard_at if self.asks_source else 0

    # The source's side.

    def is_fetched_by(self, source: object) -> bool:
        """Return whether the partition is still with a fetch loop. That can change during each `await`."""
        return self.source is source

    async def fetched(self, event: Fetched, batches: list[Batch], frame: Frame, turns: Turns) -> None:
        """Plan and queue batches from a fetch at the core's fetch offset. The next fetch starts after this returns."""
        self.retry.reset()
        core = self.core
        part = frame.part(self._usage, self.sink.usage if self.sink is not None else None)
        self.lag.seen(event.now, event.high_watermark)
        step = core.fetched(event)
        if core.trim_due_at != self._trim_due_at:
            self._ask_when_trim_is_due(event.now)
        plan: Sequence[PlanStep] = ()
        if step is not None:
            plan = step.plan
            self._follow_up(step)
        self._planning = True
        try:
            by_offset = {batch.header.base_offset: batch for batch in batches}
            step = await enqueue(plan, by_offset, part, queue=self._queue, core=core, offer=self.offer, turns=turns)
            self._carry_out(step)
        except TornBatchError as error:
            log.error("%s-%d: the source sent damaged records: %s", self.source_topic, self.index, error)
            self._carry_out(core.refetch())
            self.fetch_failed(Code.CORRUPT_MESSAGE)
        except BaseException:
            # The fetch loop was stopped. Fetch again, because some of the batches are not in the queue.
            # The core has moved its fetch offset past the whole plan, so they would be skipped.
            self._carry_out(core.refetch())
            raise
        finally:
            self._planning = False
            self._notify_source()
        if core.lost_tombstones.is_sought:
            self._watcher.holes_wait(self)
        if core.failure is None:
            self.settled.set()
        self.offer()

    def _ask_when_trim_is_due(self, now: int) -> None:
        """Make sure that a delayed deletion takes place, because responses leave out an idle partition."""
        due_at = self._trim_due_at = self.core.trim_due_at
        if due_at is not None:
            asyncio.get_running_loop().call_later((due_at - now) / 1000 + 1, self.ask_again)

    def fetch_failed(self, code: int) -> None:
        """Back off after the source returned an error for this partition."""
        self.retry.error = code
        self.fetch_later(f"Fetch of {self.source_topic}-{self.index} ends with {name_of(code)}.")
        log.debug("fetch of %s-%d refused: %s", self.source_topic, self.index, name_of(code))

    def fetch_later(self, cause: str) -> None:
        """Back off, because the last response for this partition cannot be used."""
        self.lag.unfollow()
        self.retry.back_off(cause, monotonic())
        asyncio.get_running_loop().call_at(self.retry.not_before, self._notify_source)
        self.ask_again()

    def ask_again(self) -> None:
        """Make the source report the log start and high watermark again. It reports them only when they change."""
        if self.source is not None:
            self.source.renew(self)

    def _notify_source(self) -> None:
        """Make the fetch loop re-evaluate this cursor, because its offset or eligibility may have changed."""
        if self.source is not None:
            self.source.changed(self)

    # The sink's side.

    def next(self) -> ProducePartition:
        """Return the next batch to send, with the link's producer id, epoch and sequence. Requires `may_send`."""
        waiting = self._queue.pop_batch()
        batch = waiting.batch
        epoch, sequence = self.core.begin_send(batch.header)
        patch(batch.view, self.producer_id, epoch, sequence)
        self._in_flight.append(waiting)
        self.written.attempts += 1
        return ProducePartition(self.topic, self.topic_id, self.index, batch.view)

    def acknowledged(self, response: Acknowledgement) -> None:
        """Process the response to the oldest batch in flight."""
        sent = self._in_flight.popleft()
        if sent.part is not None and sent.part.release():
            self._notify_source()  # Memory is free again.
        code = response.error
        if not code:
            self.written.records += sent.batch.header.records
            self.written.size += len(sent.batch.view)
            if self.refusal.code:
                self.refusal.clear()
            self._carry_out(self.core.acknowledged(None, response.base_offset, ""))
            self.probe.written()
            self.continue_sealing()
        else:
            if self.core.log_state is LogState.COPYING:  # Otherwise an earlier batch caused the refusal.
                self.refusal.note(code, monotonic())
            detail = f"{name_of(code)}, {printable(response.message)}" if response.message else name_of(code)
            log.info("%s-%d: the broker refused a batch: %s", self.topic, self.index, detail)
            self._write_backoff.failed(f"Produce to {self.core.name} ends with {detail}.")
            self._carry_out(self.core.acknowledged(self._classify(code), response.base_offset, detail))
            self._moved(code)
        self.offer()
        self._probe_if_it_can()
        self._check_drained()

    def _classify(self, code: int) -> AppendError:
        """Return the meaning of an error code. A refused merged batch does not count as refused.

        The original batches of the source may still be accepted.
        """
        meaning = append_error(code)
        now = monotonic()
        was_on = self.merging.is_on(now)
        if meaning is AppendError.REFUSED and self.merging.pause_if_merged(self.core.log_end, now):
            if was_on:
                log.info("%s-%d: merging of batches is paused, because the broker refused a merged batch", *self.key)
            self.refusal.code = 0
            return AppendError.NOT_NOW
        return meaning

    # The gap writer's side.

    def next_gap(self, most: int) -> tuple[Gap, int]:
        """Return at most `most` offsets of the next gap, and the epoch for its markers. Requires `may_fill`."""
        end = (
            self._queue.next_end if self.core.write_limit is None else min(self._queue.next_end, self.core.write_limit)
        )
        gap = self._queue.pop_gap(min(most, end - self.core.next_offset))
        self.written.attempts += 1
        self._filling = gap
        return gap, self.core.begin_fill(gap, end)

    def fill_by(self, filling: MarkerFilling) -> None:
        """Set how gaps are filled from now on."""
        self.core.fill_by(filling)

    def store_recent_batches(self) -> None:
        """Store the last batches of the source's producers, if they have changed."""
        if self.recent is not None and self.recent.save(self.core.fetch_offset, self.lag.heard_at):
            self._watcher.memory_changed(self)

    def drop_stored_batches(self) -> None:
        """Remove the stored last batches, because the source responds again. Earlier engines could not read them."""
        if self.recent is not None and self.recent.saved is not None and not self.is_ending:
            self.recent.saved = None
            self._watcher.memory_changed(self)

    def seal(self) -> None:
        """Stop mirroring permanently. Wait for all requests in flight, and write a seal if one is needed."""
        if not self.core.is_sealing:
            self._drop_queue()
            self._carry_out(self.core.seal())
            self._notify_source()
        self.continue_sealing()

    def continue_sealing(self) -> None:
        """Take the next step to end the mirroring, if the core is ready for it."""
        if not self.core.may_seal or self.sealing.is_done or self._queue:
            return
        if (seal := self.sealing.advance(self.core)) is not None:
            self._queue.add_gap(seal)
            self.offer()
        elif self.sealing.is_done:
            self._watcher.sealed(self)
        elif self.prober is not None:
            self.prober.wake(self)

    @property
    def is_filling(self) -> bool:
        """Whether a gap is being filled."""
        return self._filling is not None

    def filled(self, log_end: int) -> None:
        """Process the log end that was read after the gap was filled without an error."""
        gap, self._filling = self._filling, None
        if gap is not None and gap.end == log_end:
            self.written.offsets_filled += gap.end - gap.first
            self.probe.written()
            self._notify_source()
        elif gap is not None and gap.first == log_end:
            self._write_backoff.failed(f"WriteTxnMarkers for {self.core.name} is acknowledged, but appends nothing.")
        self._carry_out(self.core.filled(log_end))
        self.continue_sealing()
        self.offer()
        self._probe_if_it_can()
        self._check_drained()

    def fill_failed(self, code: int, request: str) -> None:
        """Process the error of a request while a gap was being filled. The log end is unknown afterwards."""
        self._write_backoff.failed(f"{request} for {self.core.name} ends with {name_of(code)}.")
        log.info("%s-%d: a gap could not be filled: %s", self.topic, self.index, name_of(code))
        self._moved(code)
        self.lost()

    def lost(self) -> None:
        """Give up any requests in flight, and request a probe of the mirror's log."""
        self._carry_out(self.core.lost())
        self._give_up()

    def offer(self) -> None:
        """Notify the sink or the gap writer if the next batch or gap may be written."""
        if self.sink is not None and self._has_batch_to_send:
            self.sink.ready(self)
        elif self.gap_writer is not None and self.may_fill:
            self.gap_writer.ready(self)

    @property
    def is_ending(self) -> bool:
        """Whether no more source records will be written."""
        return self._stopping or self.core.is_sealing or self.core.log_state is LogState.FAILED

    def plan_again(self) -> None:
        """Discard the queue and fetch again, because the gaps have to be filled in a different way."""
        self._carry_out(self.core.refetch())

    def retain(self, *, by_itself: bool) -> None:
        """See `Partition.retain`."""
        if by_itself != self._retains:
            self._retains = by_itself
            self.core.retain(by_itself=by_itself)
            self.ask_again()

    def limit_writes(self, offset: int | None) -> None:
        """Write no batch that ends above this offset, and fill gaps only up to it. None removes the limit."""
        self.core.write_limit = offset
        postponed = self._queue.postponed_end
        if postponed is not None and not self.core.must_wait(postponed):
            self.merging.keep_separate(postponed)
            self._carry_out(self.core.refetch(later=False))
        self._notify_source()
        self.offer()

    def stored(self, memory: Memory) -> None:
        """Continue the work that waited until this memory was stored."""
        self.is_unstorable = False
        self._carry_out(self.core.stored(memory))
        self.continue_sealing()
        self.offer()

    def forget_fillers(self) -> None:
        """Register that the mirror's brokers have written the deletion of the fillers to disk."""
        self.core.forget_fillers()
        if self.core.unstored:
            self._watcher.memory_changed(self)

    def trimmed(self, log_start: int | None) -> None:
        """Process the mirror's log start after a deletion. None means that it failed and can be retried."""
        self._carry_out(self.core.trimmed(log_start))
        self.continue_sealing()

    def _moved(self, code: int) -> None:
        if self.sink is not None and is_moved(code):
            self.sink.on_moved()

    def _probe_if_it_can(self) -> None:
        if self.core.may_probe and self.prober is not None:
            self.prober.wake(self)  # The last response has arrived, so the probe can start.

    # Steps of the core.

    def _carry_out(self, step: PartitionStep | None) -> None:
        """Carry out a step of the core."""
        if self.on_end is not None:
            self.on_end(self)
        if step is None:
            return
        for piece in step.plan:
            if isinstance(piece, Filler | Gap):  # Only fetches plan other items, and `fetched` adds them.
                self._queue.add_gap(piece)
        self._follow_up(step)
        if step.plan:
            self.offer()

    def _follow_up(self, step: PartitionStep) -> None:
        """Carry out all parts of a step except its plan."""
        self._notify_source()
        if step.lost:
            self._watcher.overtaken(self, step.lost)
        elif step.must_store:
            self._watcher.memory_changed(self)
        if step.trim_to is not None:
            self.trim_to = step.trim_to
            if self.prober is not None:
                self.prober.wake(self)
        if step.warning is not None:
            self._watcher.warned(self, *step.warning)
        if step.failure is not None:
            self._drop_queue()
            self.probe.wanted = None
            log.error("FAILED %s: %s", step.failure.error, step.failure.message)
            self._watcher.failed(self, step.failure)
            if self.on_end is not None:
                self.on_end(self)
        elif step.probe is not None:
            self._request_probe(step.probe)

    def _request_probe(self, probe: Probe | None) -> None:
        """Read the mirror's log. None repeats the last probe later."""
        if self.sealing.is_done or self._stopping:
            return  # Other clients may write to the topic now or soon, so a moved log end is not an error.
        self._drop_queue()
        now = monotonic()
        if probe is None:
            self.probe.repeat(now)
        else:
            self.probe.request(probe, now)
        if self.prober is not None:
            self.prober.wake(self)

    # Results of probes and checks.

    def probed(self, result: ProbeResult) -> None:
        """Process the result of a probe."""
        times_gone_back = self.core.times_gone_back
        step = self.core.probed(result)
        if self.core.times_gone_back > times_gone_back:
            self.troubled(
                "keeping records", f"Records are missing in {self.core.name} after Produce has acknowledged them."
            )
        if self.core.log_state is LogState.COPYING:
            self.probe.finish()
            self.continue_sealing()
            self.ask_again()
        self._carry_out(step)

    def unsteady(self, first_end: int, last_end: int, producer: Producer | None) -> None:
        """Process a probe during which the mirror's log end moved, although nothing was in flight."""
        self._carry_out(self.core.unsteady(first_end, last_end, producer, may_retry=self.probe.moved()))

    def troubled(self, activity: str, cause: str) -> None:
        """Register a failure that does not end with the next successful write, and may recur within seconds."""
        if activity not in self._troubles:
            self._troubles[activity] = Trouble(_TROUBLE_SECONDS, topic=self.topic, activity=activity)
        self._troubles[activity].failed(cause)

    def recovered(self, activity: str) -> None:
        """Register that an activity works again. See `troubled`."""
        if activity in self._troubles:
            self._troubles[activity].reset()

    def unreadable(self, cause: str) -> None:
        """Retry the probe later, because the mirror's log could not be read."""
        # A former leader can respond after the probe of the new leader has finished. The queue must remain then.
        if self.core.log_state is LogState.PROBING:
            self._write_backoff.failed(cause)
            self._request_probe(None)

    def log_start_seen(self, log_start: int) -> None:
        """Process the start of the mirror's log."""
        self._carry_out(self.core.log_start_seen(log_start))

    def log_end_seen(self, log_end: int) -> None:
        """Process a log end of the mirror that was read while nothing was in flight."""
        self._carry_out(self.core.log_end_seen(log_end))
        if self.sealing.confirm(self.core):
            self._watcher.sealed(self)

    def out_of_range(self, log_start: int, log_end: int) -> None:
        """Process the start and end of the source's log after a fetch was out of range."""
        self._carry_out(self.core.out_of_range(log_start, log_end))

    def condemn(self, refusal: FailureReason) -> None:
        """Fail the partition, because its topic cannot be mirrored any more."""
        self._carry_out(self.core.condemn(refusal))

    # Stopping.

    async def drain(self, timeout: float) -> None:
        """Stop writing, and wait at most `timeout` seconds for all responses in flight."""
        self._stopping = True
        self.probe.wanted = None
        self._notify_source()
        self._drop_queue()
        self._check_drained()
        if not await wait_for(self._drained, timeout):
            log.warning("%s-%d: timed out while waiting for the responses to batches in flight", self.topic, self.index)
        if not self._drained.is_set() or self.core.in_doubt or (self.core.needs_seal and not self.sealing.is_done):
            self.grant.gave_up()
        self._give_up()
        self.retry.reset()
        for trouble in (self._write_backoff, *self._troubles.values()):
            trouble.reset()

    def _check_drained(self) -> None:
        if self._stopping and not self._in_flight and self._filling is None:
            self._drained.set()

    def _give_up(self) -> None:
        self.generation += 1
        for sent in self._in_flight:
            if sent.part is not None:
                sent.part.abandon()
        self._in_flight.clear()
        self._filling = None
        self._drop_queue()
        self._check_drained()

    def _drop_queue(self) -> None:
        self._queue.drop()
        self._notify_source()
