"""Cursor of one mirrored partition. It connects the core with sources, sinks, gap writers and probers.

It carries out the decisions of the core. The state of the fetches is in `FetchState`, and that of the writes in
`WriteState`. Each loop takes its work from one of them, and reports the result to the cursor:

* The source calls `fetched` through `intake`, which splits its responses. The batches are planned and queued.
* The encoder replaces batches in `write.queue`, and calls `queue_changed`.
* The sink takes `write.next_batch`, and calls `acknowledged` for each response.
* The gap writer takes `write.next_gap`, and calls `filled` with the log end that proves it.
* A chain takes `write.next_segment` instead of both, and calls `proven`.
* After any doubt, the prober reads the mirror's log and calls `probed`. Then everything starts again
  from the end of that log.
"""

import asyncio
import logging
from collections.abc import Callable
from time import monotonic

from clusterlink_engine.base.aio import wait_for
from clusterlink_engine.base.printable import printable
from clusterlink_engine.base.retries import Trouble
from clusterlink_engine.core.batch_header import BatchHeader, FailureReason
from clusterlink_engine.core.copy_plan import Filler, Gap
from clusterlink_engine.core.events import Fetched, LogState, PartitionStep, Probe, ProbeResult, Producer
from clusterlink_engine.core.memory import Memory
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.replication.cursor_parts import Finish, Lookup
from clusterlink_engine.replication.enqueue import enqueue
from clusterlink_engine.replication.fetch_state import FetchState
from clusterlink_engine.replication.lease import WriteGrant
from clusterlink_engine.replication.memory_budget import Frame
from clusterlink_engine.replication.merging import Merging
from clusterlink_engine.replication.probe_schedule import ProbeSchedule
from clusterlink_engine.replication.roles import LogReader, Watcher
from clusterlink_engine.replication.write_state import WriteState
from clusterlink_engine.wire.error_codes import name_of
from clusterlink_engine.wire.protocol.produce import Acknowledgement
from clusterlink_engine.wire.records.batch import Batch
from clusterlink_engine.wire.records.splitting import Splitter, cut_compiled

log = logging.getLogger(__name__)

# Longest time between two checks or deletions of a mirror's log, as long as there are not very many logs.
_TROUBLE_SECONDS = 10.0


class Cursor:
    """Mirrored partition. All times are on the event loop's clock.

    `core` and the arguments that name the partition are attributes, too.

    Attributes:
        fetch: State of the fetches.
        write: State of the writes.
        prober: Loop that reads the log end. Set by the loop itself.
        probe: Probe that the core has requested, and its time.
        settled: Event that is set after both logs have been read, or after the failure of the partition
            is stored.
        trim_to: Offset below which the mirror's records have to be deleted, or None.
        is_unstorable: Whether the last attempt to store the core's memory failed. Set by the worker.
        fillers_may_return: Whether a crash of the mirror's brokers could restore deleted fillers. Set by
            the replicator.
        repairs: Number of repairs that the partition had when the cursor was created. Set by the replicator.
        on_end: Called when the mirror's log end may have changed, if its route is synchronous. Set by the worker.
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
            merges: Whether to merge small batches.
        """
        merging = Merging(is_wanted=merges, is_compiled=splitter is cut_compiled)
        self.core = core
        self.topic, self.topic_id, self.index = topic, topic_id, index
        self.source_topic, self.source_topic_id = source_topic, source_topic_id
        self.fetch: FetchState[Cursor] = FetchState(self, topic, f"{source_topic}-{index}", splitter)
        self.write: WriteState[Cursor] = WriteState(
            self,
            core,
            topic=topic,
            topic_id=topic_id,
            index=index,
            producer_id=producer_id,
            grant=grant,
            merging=merging,
            on_marker=watcher.marker_sent,
        )
        self.prober: LogReader[Cursor] | None = None
        self.probe = ProbeSchedule(core.first_probe, self.write.backoff)
        self.lookup = Lookup()
        self.finishing = Finish()
        self.settled = asyncio.Event()
        self.trim_to: int | None = None
        self.is_unstorable = False
        self.fillers_may_return = False
        self.repairs = 0
        self.on_end: Callable[[Cursor], None] | None = None
        self._watcher = watcher
        self._retains = False
        self._drained = asyncio.Event()
        self._troubles: dict[str, Trouble] = {}

    def __repr__(self) -> str:
        return f"<Cursor {self.core!r} generation {self.write.generation}>"

    @property
    def key(self) -> tuple[str, int]:
        """Mirror topic and partition."""
        return self.topic, self.index

    def may_fetch(self, now: float) -> bool:
        """Return whether the partition can be fetched, apart from the memory limit."""
        core = self.core
        if not core.may_fetch or self.write.is_stopping or now < self.fetch.retry.not_before:
            return False
        if core.lost_tombstones.needs_holes and self.write.queue.has_unencoded:
            return False  # Keys must get the earliest holes, and only the encoder finds those inside a batch.
        return not self.write.queue or not core.must_wait(self.write.queue.end)

    @property
    def is_coming(self) -> bool:
        """Whether fetching will probably start soon, because the mirror's log end is being read."""
        return self.core.log_state is LogState.PROBING and not self.write.is_stopping

    @property
    def asks_source(self) -> bool:
        """Whether the partition is being fetched, or is waiting only for a reachable source leader.

        It is not fetched while the mirror cannot take more records, which says nothing about the source. A source
        that denies the partition does respond.
        """
        would_ask = self.fetch.source is None or bool(self.fetch.retry.error) or self.fetch.lag.is_followed
        return would_ask and not self.is_ending and not self.lookup.is_denied

    @property
    def source_heard_at(self) -> int:
        """Time at which the source last responded, in milliseconds since 1970. 0 if it never did, or is not asked."""
        return self.fetch.lag.heard_at if self.asks_source else 0

    # The source's side.

    def fetched(self, event: Fetched, batches: list[Batch], frame: Frame) -> None:
        """Plan and queue batches from a fetch at the core's fetch offset."""
        core, write = self.core, self.write
        step = core.fetched(event)
        self.fetch.responded(core, event.high_watermark, event.now)
        if step is not None:
            self._follow_up(step)
            by_offset = {batch.header.base_offset: batch for batch in batches}
            part = write.part_of(frame)
            enqueue(step.plan, by_offset, part, queue=write.queue, core=core, is_mergeable=self.is_mergeable)
        if self.on_end is not None:
            self.on_end(self)
        if core.failure is None:
            self.settled.set()
        self.queue_changed()

    def is_mergeable(self, batch: BatchHeader) -> bool:
        """Return whether a fetched batch is worth merging if it has to wait."""
        return self.write.merging.is_worthwhile(batch, monotonic())

    def queue_changed(self) -> None:
        """Notify the loops after batches were queued or encoded."""
        self.fetch.changed()
        if self.core.lost_tombstones.is_sought:
            self._watcher.holes_wait(self)
        self.write.offer()

    def tail_decoded(self, first_record: int) -> None:
        """See `Partition.tail_decoded`."""
        self._carry_out(self.core.tail_decoded(first_record))

    def store_recent_batches(self) -> None:
        """Store the last batches of the source's producers, if they have changed."""
        if self.fetch.recent is not None and self.fetch.recent.save(self.core.fetch_offset, self.fetch.lag.heard_at):
            self._watcher.memory_changed(self)

    def drop_stored_batches(self) -> None:
        """Remove the stored last batches, because the source responds again. Otherwise each progress record would have them."""
        if self.fetch.recent is not None and self.fetch.recent.saved is not None and not self.is_ending:
            self.fetch.recent.saved = None
            self._watcher.memory_changed(self)

    # The mirror's side.

    def acknowledged(self, response: Acknowledgement) -> None:
        """Process the response to the oldest batch in flight."""
        sent = self.write.pop_sent()
        if sent.part is not None and sent.part.release():
            self.fetch.changed()  # Memory is free again.
        code = response.error
        if not code:
            self.write.appended(sent)
            self._carry_out(self.core.acknowledged(None, response.base_offset, ""))
            self.probe.written()
            self.continue_finishing()
        else:
            detail = f"{name_of(code)}, {printable(response.message)}" if response.message else name_of(code)
            self._carry_out(
                self.core.acknowledged(self.write.refused(sent, code, detail), response.base_offset, detail)
            )
        self.write.offer()
        self._probe_if_it_can()
        self._check_drained()

    def filled(self, log_end: int) -> None:
        """Process the log end that was read after the gap was filled without an error."""
        if self.write.filled(log_end):
            self.probe.written()
            self.fetch.changed()
        self._after_gap(self.core.filled(log_end))

    def proven(self) -> None:
        """Process the proof of the oldest segment of a chain."""
        self.write.proven()
        self.probe.written()
        self.fetch.changed()
        self._after_gap(self.core.proven())

    def unproven(self, found: list[BatchHeader]) -> None:
        """Process the response that has broken a chain. See `Partition.unproven`."""
        self._carry_out(self.core.unproven(found))

    def _after_gap(self, step: PartitionStep | None) -> None:
        self._carry_out(step)
        self.continue_finishing()
        self.write.offer()
        self._probe_if_it_can()
        self._check_drained()

    def fill_failed(self, code: int, request: str) -> None:
        """Process the error of a request while a gap was being filled. The log end is unknown afterwards."""
        self.write.failed(code, f"{request} for {self.core.name} ends with {name_of(code)}.")
        log.info("%s-%d: a gap could not be filled: %s", self.topic, self.index, name_of(code))
        self.lost()

    def lost(self) -> None:
        """Give up any requests in flight, and request a probe of the mirror's log."""
        self._carry_out(self.core.lost())
        self._give_up()

    @property
    def is_ending(self) -> bool:
        """Whether no more source records will be written."""
        return self.write.is_stopping or self.core.is_finishing or self.core.log_state is LogState.FAILED

    def plan_again(self) -> None:
        """Discard the queue and fetch again, because the gaps have to be filled in a different way."""
        self._carry_out(self.core.refetch())

    def retain(self, *, by_itself: bool) -> None:
        """See `Partition.retain`."""
        if by_itself != self._retains:
            self._retains = by_itself
            self.core.retain(by_itself=by_itself)
            self.fetch.ask_again()

    def keep_purged(self, offset: int | None) -> None:
        """See `Partition.keep_purged`."""
        if self.core.keep_purged(offset):
            self.fetch.ask_again()  # Only a response starts a deletion, and responses leave out an idle partition.

    def fill_gaps(self, until: int, *, fills_holes: bool) -> None:
        """Set which gaps get fillers. See `GapDivision`."""
        gaps = self.core.gaps
        has_grown = until > gaps.bulk_until
        gaps.bulk_until, gaps.fills_holes = until, fills_holes
        if has_grown:
            self._carry_out(self.core.refetch(later=False))  # The queue may have markers for these gaps.

    def limit_writes(self, offset: int | None) -> None:
        """Write no batch that ends above this offset, and fill gaps only up to it. None removes the limit."""
        self.core.write_limit = offset
        postponed = self.write.queue.postponed_end
        if postponed is not None and not self.core.must_wait(postponed):
            self._carry_out(self.core.refetch(later=False))
        self.fetch.changed()
        self.write.offer()

    def stored(self, memory: Memory) -> None:
        """Continue the work that waited until this memory was stored."""
        self.is_unstorable = False
        self._carry_out(self.core.stored(memory))
        self.continue_finishing()
        self.write.offer()

    def forget_fillers(self) -> None:
        """Register that the mirror's brokers have written the deletion of the fillers to disk."""
        self.core.forget_fillers()
        if self.core.unstored:
            self._watcher.memory_changed(self)

    def trimmed(self, log_start: int | None) -> None:
        """Process the mirror's log start after a deletion. None means that it failed and can be retried."""
        self._carry_out(self.core.trimmed(log_start))
        self.continue_finishing()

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
                self.write.queue.add(piece)
        self._follow_up(step)
        if step.plan:
            self.write.offer()

    def _follow_up(self, step: PartitionStep) -> None:
        """Carry out all parts of a step except its plan."""
        self.fetch.changed()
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
        if self.finishing.is_done or self.write.is_stopping:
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
            self.continue_finishing()
            self.fetch.ask_again()
        self._carry_out(step)

    def unsteady(self, first_end: int, last_end: int, producer: Producer | None, exact_end: int | None) -> None:
        """Process a probe during which the mirror's log end moved, although nothing was in flight."""
        self._carry_out(
            self.core.unsteady(first_end, last_end, producer, may_retry=self.probe.moved(), exact_end=exact_end)
        )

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
            self.write.backoff.failed(cause)
            self._request_probe(None)

    def log_start_seen(self, log_start: int) -> None:
        """Process the start of the mirror's log."""
        self._carry_out(self.core.log_start_seen(log_start))

    def log_end_seen(self, log_end: int) -> None:
        """Process a log end of the mirror that was read while nothing was in flight."""
        self._carry_out(self.core.log_end_seen(log_end))
        if self.finishing.wants_log_end and self.core.may_finish:
            self.finishing.is_done, self.finishing.wants_log_end = True, False
            self._watcher.finished(self)

    def out_of_range(self, log_start: int, log_end: int) -> None:
        """Process the start and end of the source's log after a fetch was out of range."""
        self._carry_out(self.core.out_of_range(log_start, log_end))

    def condemn(self, refusal: FailureReason) -> None:
        """Fail the partition, because its topic cannot be mirrored any more."""
        self._carry_out(self.core.condemn(refusal))

    # Stopping.

    def finish(self) -> None:
        """Stop mirroring permanently, as soon as no request is in flight or in doubt.

        A batch that waits for a quota is not given up, because the broker would read it after the throttle time even
        from a connection that was reset.
        """
        if not self.core.is_finishing:
            self._drop_queue()
            self._carry_out(self.core.finish())
            self.fetch.changed()
        self.continue_finishing()

    def continue_finishing(self) -> None:
        """Have the log end confirmed if the core is ready. Another client may have written since the last check."""
        if not self.core.may_finish or self.finishing.is_done or self.write.queue:
            return
        self.finishing.wants_log_end = True
        if self.prober is not None:
            self.prober.wake(self)

    async def drain(self, timeout: float) -> None:
        """Stop writing, and wait at most `timeout` seconds for all responses in flight."""
        self.write.is_stopping = True
        self.probe.wanted = None
        self.fetch.changed()
        self._drop_queue()
        self._check_drained()
        if not await wait_for(self._drained, timeout):
            log.warning("%s-%d: timed out while waiting for the responses to batches in flight", self.topic, self.index)
        if not self._drained.is_set() or self.core.in_doubt:
            self.write.grant.gave_up()
        self._give_up()
        self.fetch.retry.reset()
        for trouble in (self.write.backoff, *self._troubles.values()):
            trouble.reset()

    def _check_drained(self) -> None:
        if self.write.is_drained:
            self._drained.set()

    def _give_up(self) -> None:
        self.write.give_up()
        self._drop_queue()
        self._check_drained()

    def _drop_queue(self) -> None:
        self.write.queue.drop()
        self.fetch.changed()
        if self.write.chain is not None:
            self.write.chain.ready(self)
