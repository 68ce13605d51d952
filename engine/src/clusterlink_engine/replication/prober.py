"""Read the log ends of mirrors from one broker, for all cursors whose partitions it leads.

The prober runs the probes that the core requests, checks periodically whether other clients have changed
a log, and moves log starts.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable
from math import inf
from time import monotonic

from clusterlink_engine.admin import destruction, own_producer, partitions, single_batches
from clusterlink_engine.admin.brokers import topic_settings
from clusterlink_engine.admin.log_tails import headers_between, own_end
from clusterlink_engine.admin.markers import marker_ids, run_starts
from clusterlink_engine.admin.partitions import LOG_END_REQUEST
from clusterlink_engine.base.aio import wait_for
from clusterlink_engine.base.errors import BrokerRefusedError, KafkaError
from clusterlink_engine.base.retries import Backoff
from clusterlink_engine.core.batch_header import BatchHeader
from clusterlink_engine.core.events import LogState, ProbeResult, Producer
from clusterlink_engine.model.topic_settings import allows
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.probe_schedule import JointRetry
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import is_moved, name_of, settings_behind
from clusterlink_engine.wire.protocol.types import TopicPartition

log = logging.getLogger(__name__)

# The interval between two checks of all logs is at least this long per log. So the checks take about one
# percent of a CPU core for any number of logs.
_WATCH_SECONDS_EACH = 2e-3

# Seconds before the next attempt after a broker refused to move a log start, for example because of a
# missing permission.
_TRIM_AGAIN_SECONDS = 10.0

_TRIMMING = "deleting old records"


class Prober:
    """Probe loop for one broker of the destination cluster.

    Attributes:
        node: Node id of the broker.
        is_reachable: Whether the last request got a response.
        round_trip: Shortest time of a request in seconds, or 0 before the first. Writes would also measure the load.
    """

    def __init__(
        self,
        cluster: Cluster,
        node: int,
        *,
        grace: float,
        watch_interval: float,
        on_moved: Callable[[], None],
        pending: Callable[[], Collection[TopicPartition]],
        on_replicated: Callable[[TopicPartition, int], None],
    ) -> None:
        """Create a prober.

        Args:
            cluster: Cluster of the mirror topics.
            node: Node id of the broker.
            grace: Grace period in seconds. If requests may be pending, a probe is valid only this long
                after the first response of the leader.
            watch_interval: Seconds between two checks of all logs. It is longer if there are very many.
            on_moved: Called when the broker reports that it is not the leader.
            pending: Returns the partitions to which a marker of this process can still be appended.
            on_replicated: Called with such a partition and its high watermark, which can show the marker.
        """
        self.node = node
        self.is_reachable = True
        self.round_trip = 0.0
        self._cluster = cluster
        self._grace = grace
        self._watch_interval = watch_interval
        self._on_moved = on_moved
        self._pending = pending
        self._on_replicated = on_replicated
        self._cursors: dict[tuple[str, int], Cursor] = {}
        # Cursors that need a probe, a deletion or a log end. Some of them may not need it any more.
        self._wanting: dict[Cursor, None] = {}
        self._retry = JointRetry()
        self._wake = asyncio.Event()
        self._watch_at = 0.0

    def add(self, cursor: Cursor) -> None:
        """Start to read the log end of a cursor."""
        cursor.prober = self
        cursor.probe.settled_at = None
        self._cursors[cursor.key] = cursor
        self.wake(cursor)

    def remove(self, cursor: Cursor) -> None:
        """Stop reading the log end of a cursor."""
        self._wanting.pop(cursor, None)
        self._retry.remove(cursor.probe)
        if self._cursors.pop(cursor.key, None) is not None:
            cursor.prober = None

    def wake(self, cursor: Cursor) -> None:
        """Register that a cursor needs a probe, a deletion or a log end."""
        self._wanting[cursor] = None
        self._wake.set()

    async def run(self) -> None:
        """Run probes and checks until the task is cancelled. Back off and retry after errors."""
        loop = asyncio.get_running_loop()
        backoff = Backoff(0.05, 5.0)
        self._watch_at = loop.time() + self._watch_interval
        while True:
            try:
                await self._round(loop)
                backoff.reset()
            except KafkaError as error:
                log.warning(
                    "cannot read log ends from broker %d of the %s cluster: %s", self.node, self._cluster.side, error
                )
                self.is_reachable = False
                self._on_moved()
                await backoff.wait()

    async def _round(self, loop: asyncio.AbstractEventLoop) -> None:
        now = loop.time()
        wanting = [cursor for cursor in self._wanting if cursor.probe.wanted is not None]
        trims = [cursor for cursor in self._wanting if cursor.trim_to is not None]
        ending = [cursor for cursor in self._wanting if cursor.finishing.wants_log_end]
        self._wanting = dict.fromkeys([*wanting, *trims, *ending])
        due = [cursor for cursor in wanting if cursor.core.may_probe and cursor.probe.due_at <= now]
        if due:
            await self._probe(loop, due)
        elif trims:
            await self._trim(loop, trims)
        elif ending:
            self._wanting = dict.fromkeys(wanting)  # After an error, the next check of all logs tries again.
            await self._check_ends(ending)
        elif now >= self._watch_at:
            await self._watch()
            self._watch_at = loop.time() + max(self._watch_interval, _WATCH_SECONDS_EACH * len(self._cursors))
        else:
            at = min([self._watch_at, *(cursor.probe.due_at for cursor in wanting if cursor.core.may_probe)])
            self._wake.clear()
            await wait_for(self._wake, at - loop.time())

    async def _probe(self, loop: asyncio.AbstractEventLoop, cursors: Collection[Cursor]) -> None:
        """Read the log end, the producer state, the log start, the log end again, and then the high watermark.

        If both log ends are equal, the values in between belong to the same state of the log.
        """
        cursors = await self._postpone_pending(cursors)
        if not cursors:
            return
        first = await partitions.log_ends(self._cluster, self.node, [cursor.key for cursor in cursors])
        self.is_reachable = True
        readable = [cursor for cursor in cursors if self._readable(cursor, first[cursor.key], LOG_END_REQUEST)]
        # A cursor may have moved to another broker in the meantime.
        refused = [cursor.probe for cursor in cursors if is_moved(first[cursor.key].error) and cursor.prober is self]
        self._retry.responded([cursor.probe for cursor in cursors], refused, loop.time())
        settled = [cursor for cursor in readable if not cursor.probe.awaits_grace]
        await self._begin_grace(loop, [cursor for cursor in readable if cursor.probe.awaits_grace])
        if not settled:
            return
        keys = [cursor.key for cursor in settled]
        producers = await own_producer.producer_states(
            self._cluster, self.node, {cursor.key: cursor.write.producer_id for cursor in settled}
        )
        starts = await self._log_starts(keys)
        second = await partitions.log_ends(self._cluster, self.node, keys)
        watermarks = await partitions.high_watermarks(self._cluster, self.node, keys)
        steady: list[tuple[Cursor, ProbeResult]] = []
        for cursor in settled:
            if cursor.probe.wanted is None:
                continue  # The cursor was stopped in the meantime.
            key = cursor.key
            state = producers[key]
            if error := second[key].error or watermarks[key].error or starts[key].error:
                self._retry_later(cursor, error, LOG_END_REQUEST if second[key].error else "ListOffsets")
                continue
            if isinstance(state, int) and state:
                self._retry_later(cursor, state, "DescribeProducers")
                continue
            producer = None
            if isinstance(state, own_producer.ProducerState):
                producer = Producer(state.epoch, state.last_sequence)
                cursor.write.grant.saw(state.coordinator_epoch)
            end = second[key].offset
            try:
                exact_end = await self._exact_end(cursor, producer, starts[key].offset, end)
            except BrokerRefusedError as refusal:
                self._retry_later(cursor, refusal.code, "Fetch")
                continue
            if first[key].offset != end:
                cursor.unsteady(first[key].offset, end, producer, exact_end)
            else:
                is_settled = cursor.probe.settled_at is not None
                result = ProbeResult(end, watermarks[key].offset, starts[key].offset, producer, None, is_settled)
                is_still = not is_settled or cursor.probe.replicated_to == end
                steady.append((cursor, result._replace(is_still=is_still, exact_end=exact_end)))
        await self._read(steady)

    async def _exact_end(self, cursor: Cursor, producer: Producer | None, log_start: int, log_end: int) -> int | None:
        """Return where a foreign write has begun to shift the batches of the link. See `ProbeResult.exact_end`."""
        run = cursor.core.expected_run(producer, log_start, log_end)
        if run is None:
            return None
        return await own_end(self._cluster, self.node, _at(cursor, run.first), run.end, run.has)

    async def _begin_grace(self, loop: asyncio.AbstractEventLoop, cursors: Collection[Cursor]) -> None:
        keys = [cursor.key for cursor in cursors]
        watermarks = await partitions.high_watermarks(self._cluster, self.node, keys) if keys else {}
        for cursor in cursors:
            if cursor.prober is self and self._readable(cursor, watermarks[cursor.key]):
                cursor.probe.settled_at, cursor.probe.replicated_to = (
                    loop.time() + self._grace,
                    watermarks[cursor.key].offset,
                )

    async def _log_starts(self, keys: list[TopicPartition]) -> dict[TopicPartition, partitions.LogEnd]:
        began = monotonic()
        starts = await partitions.log_starts(self._cluster, self.node, keys)
        self.round_trip = min(monotonic() - began, self.round_trip or inf)
        return starts

    async def _postpone_pending(self, cursors: Collection[Cursor]) -> list[Cursor]:
        """Postpone the cursors with a pending marker, and check whether it has arrived. Return the other cursors.

        The marker could arrive after the grace period, and its gap would then be filled twice.
        """
        pending = self._pending()
        postponed = [cursor for cursor in cursors if cursor.key in pending]
        free = [cursor for cursor in cursors if cursor.key not in pending]
        if postponed:
            ends = await partitions.high_watermarks(self._cluster, self.node, [cursor.key for cursor in postponed])
            self.is_reachable = True
            for cursor in postponed:
                if self._readable(cursor, ends[cursor.key]):
                    self._on_replicated(cursor.key, ends[cursor.key].offset)
                    cursor.unreadable(f"A marker for {cursor.core.name} (WriteTxnMarkers or EndTxn) has not arrived.")
        return free

    async def _read(self, readings: Collection[tuple[Cursor, ProbeResult]]) -> None:
        """Pass the results to the core. Read batches first if only they show who wrote the log end."""
        wanted = [
            _at(cursor, result.log_end - 1)
            for cursor, result in readings
            if result.log_end > result.log_start and cursor.core.needs_last_batch(result.producer, result.log_end)
        ]
        batches = await single_batches.batches_at(self._cluster, self.node, wanted)
        lowest = {
            _at(cursor, result.log_end - 1): first
            for cursor, result in readings
            if isinstance(last := batches.get(cursor.key), BatchHeader)
            and (first := cursor.core.run_from(result._replace(last_batch=last))) is not None
        }
        runs = await run_starts(self._cluster, self.node, lowest)
        markers = {cursor: await self._marker_ids(cursor, result) for cursor, result in readings}
        chains = {cursor: await self._chained(cursor, result) for cursor, result in readings}
        for_good = await self._refused_for_good(
            [cursor for cursor, _ in readings if cursor.core.batch_refusal is not None]
        )
        for cursor, result in readings:
            if cursor.probe.wanted is None or not cursor.core.may_probe:
                continue  # The cursor was stopped in the meantime.
            last, ids = batches.get(cursor.key), markers[cursor]
            if isinstance(last, int):
                self._retry_later(cursor, last, "Fetch")
            elif isinstance(ids, int):
                self._retry_later(cursor, ids, "Fetch")
            elif cursor.key in runs and runs[cursor.key] is None:
                cursor.unreadable(f"Fetch for {cursor.core.name} does not return its last markers.")
            else:
                read = result._replace(last_batch=last, marker_ids=ids, run_start=runs.get(cursor.key))
                cursor.probed(read._replace(refused_for_good=cursor in for_good, chained=chains[cursor]))

    async def _marker_ids(self, cursor: Cursor, result: ProbeResult) -> frozenset[int] | int | None:
        first = cursor.core.markers_from(result)
        if first is None:
            return None
        return await marker_ids(self._cluster, self.node, _at(cursor, first), result.log_end)

    async def _chained(self, cursor: Cursor, result: ProbeResult) -> list[BatchHeader] | None:
        first = cursor.core.chain_from(result)
        if first is None:
            return None
        try:
            found = [
                each async for each in headers_between(self._cluster, self.node, _at(cursor, first), result.log_end)
            ]
        except BrokerRefusedError as error:
            cursor.write.backoff.failed(str(error))
            return None
        return found if (found[-1].last_offset + 1 if found else first) >= result.log_end else None

    async def _refused_for_good(self, cursors: Collection[Cursor]) -> set[Cursor]:
        """Return the cursors whose last batch was refused although the leader's settings have allowed it for some time."""
        if not cursors:
            return set()
        names = {name for cursor in cursors for name in settings_behind(cursor.write.refusal.code)}
        settings = await topic_settings(self._cluster, {cursor.topic for cursor in cursors}, names, self.node)
        now, found = asyncio.get_running_loop().time(), set()
        for cursor in cursors:
            present = settings.get(cursor.topic)
            is_allowed = present is not None and allows(present, settings_behind(cursor.write.refusal.code))
            if cursor.write.refusal.judge(now, is_allowed=is_allowed):
                found.add(cursor)
        return found

    async def _watch(self) -> None:
        """Detect changes by other clients: deleted records, or a log end that moved while nothing was in flight."""
        copying = [cursor for cursor in self._cursors.values() if cursor.core.log_state is LogState.COPYING]
        if not copying:
            return
        starts = await self._log_starts([cursor.key for cursor in copying])
        self.is_reachable = True
        for cursor in copying:
            if not starts[cursor.key].error:
                cursor.log_start_seen(starts[cursor.key].offset)
        await self._check_ends(self._cursors.values())

    async def _check_ends(self, cursors: Iterable[Cursor]) -> None:
        """Read the log ends of those partitions to which nothing is in flight."""
        quiet = [(cursor, cursor.write.written.attempts) for cursor in cursors if cursor.core.is_idle]
        if not quiet:
            return
        ends = await partitions.log_ends(self._cluster, self.node, [cursor.key for cursor, _ in quiet])
        for cursor, activity in quiet:
            end = ends[cursor.key]
            if end.error:
                cursor.troubled(
                    "checking the mirror", f"{LOG_END_REQUEST} for {cursor.core.name} ends with {name_of(end.error)}."
                )
                if is_moved(end.error):
                    self._on_moved()
            elif cursor.write.written.attempts == activity:
                cursor.log_end_seen(end.offset)

    async def _trim(self, loop: asyncio.AbstractEventLoop, cursors: Collection[Cursor]) -> None:
        offsets = {cursor.key: cursor.trim_to or 0 for cursor in cursors}
        for cursor in cursors:
            cursor.trim_to = None
        wanted = {cursor.key: (offsets[cursor.key], _reason_to_trim(cursor)) for cursor in cursors}
        starts: dict[TopicPartition, partitions.LogEnd | BrokerRefusedError] = {}
        try:
            starts = await destruction.delete_records(self._cluster, self.node, wanted)
        except KafkaError as error:
            for cursor in cursors:
                if cursor.prober is self:  # Otherwise it has stopped, or has a new leader.
                    cursor.troubled(_TRIMMING, f"DeleteRecords for {cursor.core.name} fails: {error}")
            raise
        finally:
            for cursor in cursors:
                start = starts.get(cursor.key)
                if isinstance(start, BrokerRefusedError):
                    log.warning("%s", start)
                    cursor.troubled(_TRIMMING, str(start))
                elif start is not None and not start.error and start.offset >= offsets[cursor.key]:
                    cursor.recovered(_TRIMMING)
                    cursor.trimmed(start.offset)
                    continue
                elif start is not None:
                    log.warning("%s-%d: the broker did not move the log start: %s", *cursor.key, name_of(start.error))
                    result = f"ends with {name_of(start.error)}" if start.error else "has no effect"
                    cursor.troubled(_TRIMMING, f"DeleteRecords for {cursor.core.name} {result}.")
                loop.call_later(_TRIM_AGAIN_SECONDS, cursor.trimmed, None)

    def _readable(self, cursor: Cursor, end: partitions.LogEnd, request: str = "ListOffsets") -> bool:
        if end.error:
            self._retry_later(cursor, end.error, request)
        return not end.error

    def _retry_later(self, cursor: Cursor, code: int, request: str) -> None:
        """Retry a partition later, because the broker returned an error for it."""
        moved = is_moved(code)
        # This is normal for a new topic or while the leader changes, so it is logged only for debugging.
        level = logging.DEBUG if moved else logging.INFO
        log.log(level, "%s-%d: the log end cannot be read: %s", *cursor.key, name_of(code))
        if moved:
            self._on_moved()
        cursor.unreadable(f"{request} for {cursor.core.name} ends with {name_of(code)}.")


def _at(cursor: Cursor, offset: int) -> single_batches.LogOffset:
    return single_batches.LogOffset(cursor.topic, cursor.topic_id, cursor.index, offset)


def _reason_to_trim(cursor: Cursor) -> destruction.Reason:
    """Return the reason that covers most. It is taken now, because the retention may have changed since the decision."""
    fillers_end, source_start = cursor.core.deletable
    return destruction.Fillers(fillers_end) if fillers_end >= source_start else destruction.SourceDeleted(source_start)
