"""Write the batches and gaps of partitions in chains, while they have a backlog of gaps and the distance makes it pay.

The marker writer offers a partition after each gap. Its chain has a connection of its own, because a guard that waits
stops all requests behind it. See `chain_requests` for these, and `core.chain` for the rules.
"""

import asyncio
import logging
import math
import struct
from collections import deque
from collections.abc import Callable
from functools import partial
from time import monotonic
from typing import Final, NamedTuple

from clusterlink_engine.admin.single_batches import LogOffset
from clusterlink_engine.base.aio import Tasks, wait_for
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.base.retries import Delays
from clusterlink_engine.model.copy_cost import CHAINS, chains_pay
from clusterlink_engine.replication.chain_requests import ChainRequests, Response
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.guard_check import GuardTest, Verdict, check_guards
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection
from clusterlink_engine.wire.error_codes import name_of
from clusterlink_engine.wire.protocol import write_txn_markers as wire
from clusterlink_engine.wire.records import batch

log = logging.getLogger(__name__)

# Items of a write queue from which it has a backlog.
_BACKLOG: Final = 6

# Bounds of what is in flight. A foreign write shifts that much at most, and a broken chain leaves that much in doubt.
_FIRST_WINDOW: Final = 8
_MAX_WINDOW: Final = 256
_MAX_BYTES: Final = 4 * 1024 * 1024
_MAX_MARKERS: Final = 100  # Of one segment.

# The window shrinks if a segment waits longer in the broker, so that a chain ends soon after its process.
_QUEUED_SECONDS: Final = 0.25

# Time for which a chain without work waits for more, and for which a partition counts as having a backlog.
_IDLE_SECONDS: Final = 1.0

# Time after which a chain ends if other partitions wait for one.
_TURN_SECONDS: Final = 5.0

# A batch with acks=0 reports no throttle time. A broker that holds the request behind it for so long has a quota.
_HELD_SECONDS: Final = 1.0

# Pause after that.
_PAUSE_SECONDS: Final = 60.0

# Segments after which a chain has worked, however it ends.
_ENOUGH_SEGMENTS: Final = 100


class _BrokenError(Exception):
    """The broker has stopped a chain, or its response proves nothing."""


class Chains:
    """Chains of one process to one broker.

    Attributes:
        guard_test: How the broker has done in the test of the guards.
        obstacle: Why it has failed. Empty unless it has.
    """

    def __init__(self, cluster: Cluster, node: int, timeout: float, tasks: Tasks) -> None:
        self.guard_test = GuardTest.NOT_RUN
        self.obstacle = ""
        self._cluster, self._node, self._timeout, self._tasks = cluster, node, timeout, tasks
        self._needs_test = True
        self._running = 0
        self._offered_at: dict[Cursor, float] = {}  # In the order of these times.
        self._not_before = self._refused_at = 0.0
        self._delays = Delays(1.0, 60.0)

    def offer(self, cursor: Cursor) -> None:
        """Take over a partition that has nothing in flight, if that pays."""
        write, now = cursor.write, monotonic()
        if len(write.queue) < _BACKLOG or not write.has_segment or not self._pays(cursor) or now < self._not_before:
            return
        if self._running >= CHAINS:
            self._refused_at = now
        elif not self._needs_test:
            self._running += 1
            self._tasks.start(f"writing a chain to {cursor.core.name}", self._run(_Chain(cursor, self._goes_on)))
        else:
            self._not_before = math.inf  # Until the test has ended.
            self._tasks.start(f"testing chains at broker {self._node}", self._test(cursor))

    def _goes_on(self, chain: "_Chain") -> bool:
        now = monotonic()
        if chain.is_held:
            self._not_before = now + _PAUSE_SECONDS
        has_had_turn = now - chain.began_at > _TURN_SECONDS and now - self._refused_at < _IDLE_SECONDS
        return self._pays(chain.cursor) and not (chain.is_held or has_had_turn)

    def _pays(self, cursor: Cursor) -> bool:
        now, offered = monotonic(), self._offered_at
        offered.pop(cursor, None)
        offered[cursor] = now
        while now - offered[oldest := next(iter(offered))] > _IDLE_SECONDS:
            del offered[oldest]
        # acks=0 ignores min.insync.replicas, on which the clients of a synchronous route rely.
        if cursor.write.sink is None or cursor.write.sink.quota.is_tight or cursor.on_end is not None:
            return False
        return chains_pay(len(offered), _round_trip(cursor))

    async def _test(self, cursor: Cursor) -> None:
        connect = partial(self._cluster.open, self._node)
        try:
            verdict = await check_guards(connect, _end_of(cursor), self._timeout, _round_trip(cursor))
        except KafkaError as error:
            verdict = Verdict(f"it does not respond to their test: {error}")
        result = GuardTest.FAILED if verdict.obstacle else GuardTest.PASSED
        if result is not self.guard_test or verdict.obstacle != self.obstacle:
            way = "are chained" if result is GuardTest.PASSED else f"are not chained, because {verdict.obstacle}"
            log.info("writes to broker %d of the %s cluster %s", self._node, self._cluster.side, way)
        self.guard_test = result
        self.obstacle = verdict.obstacle
        self._needs_test = result is GuardTest.FAILED
        if verdict.is_final:
            self._not_before = math.inf
        elif result is GuardTest.FAILED:
            self._not_before = monotonic() + self._delays.next()
        else:
            self._not_before = monotonic()

    async def _run(self, chain: "_Chain") -> None:
        try:
            await chain.run(await self._cluster.open(self._node), self._timeout)
        except (KafkaError, _BrokenError) as error:
            log.info("%s: a chain has broken: %s", chain.cursor.core.name, error)
            self._needs_test = True  # The broker may have been upgraded, and refuse the guard from now on.
            if chain.proven >= _ENOUGH_SEGMENTS:
                self._delays.reset()
            self._not_before = max(self._not_before, monotonic() + self._delays.next())
            chain.is_broken = True
        finally:
            self._running -= 1
            chain.end()


class _Sent(NamedTuple):
    """Segment in flight, with the responses to its markers and to its guard."""

    marked: Response
    guarded: Response
    markers: int
    size: int
    at: float


class _Chain:
    """Chain of one partition. No other writer takes anything from its queue until `end`."""

    def __init__(self, cursor: Cursor, goes_on: Callable[["_Chain"], bool]) -> None:
        self.cursor, self.window, self.proven = cursor, _FIRST_WINDOW, 0
        self.is_held = self.is_broken = False
        self.began_at = self._heard_at = self._proven_at = monotonic()
        self._goes_on = goes_on
        self._sent: deque[_Sent] = deque()
        self._bytes = 0
        self._wake = asyncio.Event()
        self._connection: Connection | None = None
        cursor.write.chain = self

    def ready(self, _: Cursor) -> None:
        """Register that the queue has changed."""
        self._wake.set()

    def remove(self, _: Cursor) -> None:
        """Stop at once. The reset of the connection makes the broker drop the rest."""
        self.cursor.write.chain = None
        self._wake.set()
        if self._connection is not None:
            self._connection.close()

    def end(self) -> None:
        """Give the partition back to the other writers."""
        cursor, is_mine = self.cursor, self._is_mine
        if is_mine and (self._sent or self.is_broken):
            cursor.lost()
        elif is_mine:
            self.remove(cursor)
            cursor.write.offer()
        if self._connection is not None:
            self._connection.close()

    @property
    def _is_mine(self) -> bool:
        return self.cursor.write.chain is self

    async def run(self, connection: Connection, timeout: float) -> None:
        """Write until there is no segment to send any more. Raise KafkaError or _BrokenError."""
        self._connection, connection.on_closed = connection, self._wake.set
        cursor, lease = self.cursor, self.cursor.write.grant.lease
        requests = ChainRequests(connection, _end_of(cursor), timeout)
        await connection.drain()
        # The guard needs a permission, and the broker may have restarted with a shorter log.
        end = requests.guard(cursor.core.log_end, 1, wait_ms=0)
        connection.flush()
        code, beyond = requests.read(await end)
        if code or beyond:
            raise _BrokenError(f"the log does not end where it should: {name_of(code)}")
        while True:
            await connection.drain()
            if not self._is_mine:
                return
            self._wake.clear()
            try:
                self._receive(requests)
            except _BrokenError:
                await self._finish_shifted()
                raise
            if lease.is_in_doubt and lease.is_valid():
                await lease.confirmed()
                continue
            write, is_wanted, before = cursor.write, self._is_mine and self._goes_on(self), len(self._sent)
            while is_wanted and len(self._sent) < self.window and self._bytes < _MAX_BYTES and write.has_segment:
                self._send(requests)
            connection.flush()
            if len(self._sent) > before:
                write.offer()  # The encoder sees only the front of the queue.
            may_come = is_wanted and not cursor.is_ending and (not write.queue or write.awaits_encoder)
            if self._sent:
                await self._wake.wait()
            elif not may_come or not await wait_for(self._wake, _IDLE_SECONDS):
                return

    async def _finish_shifted(self) -> None:
        """Let the broker append what it has received, because the failure names that as shifted.

        A reset of the connection would arrive behind most of it, and drop an unknown rest.
        """
        if self.cursor.core.failure is not None and self._sent:
            await asyncio.wait([self._sent[-1].guarded], timeout=_round_trip(self.cursor) + _HELD_SECONDS)

    def _send(self, requests: ChainRequests) -> None:
        write = self.cursor.write
        entries, gap, epoch = write.next_segment(_MAX_MARKERS)
        requests.batches(entries)
        requests.sign_of_life().add_done_callback(partial(self._alive, monotonic() + _round_trip(self.cursor)))
        count, size = gap.end - gap.first, sum(len(entry.batch) for entry in entries)
        marked = requests.markers(
            wire.Marker(write.producer_id, epoch, write.grant.generation, (self.cursor.key,)), count
        )
        guarded = requests.guard(gap.first, count)
        for response in (marked, guarded):
            response.add_done_callback(self._responded)
        self._sent.append(_Sent(marked, guarded, count, size, monotonic()))
        self._bytes += size

    def _alive(self, due_at: float, _: Response) -> None:
        self.is_held |= monotonic() - max(due_at, self._heard_at) > _HELD_SECONDS

    def _responded(self, _: Response) -> None:
        self._heard_at = monotonic()
        self._wake.set()

    def _receive(self, requests: ChainRequests) -> None:
        cursor, sent = self.cursor, self._sent
        while sent and sent[0].marked.done() and self._is_mine:
            oldest = sent[0]
            try:
                code = wire.decode(oldest.marked.result(), [cursor.key], oldest.markers)[cursor.key]
                if not code and not oldest.guarded.done():
                    return
                request = "WriteTxnMarkers" if code else "Fetch"
                code, records = (code, memoryview(b"")) if code else requests.read(oldest.guarded.result())
                markers = [each.header for each in batch.split(records)]
            except (ValueError, IndexError, struct.error) as error:
                raise requests.connection.violated(f"sent an undecodable response in a chain ({error!r})") from error
            if code:
                cursor.write.failed(code, f"{request} for {cursor.core.name} ends with {name_of(code)}.")
                raise _BrokenError(f"{request} ends with {name_of(code)}")
            if not cursor.core.is_proven_by(markers):
                cursor.unproven(markers)
                raise _BrokenError("a Fetch does not show its markers")
            sent.popleft()
            self._bytes -= oldest.size
            previous_at, self._proven_at, self.proven = self._proven_at, monotonic(), self.proven + 1
            if cursor.write.sink is not None:
                cursor.write.sink.clients.responded(oldest.at, previous_at, self._proven_at, oldest.size)
            is_quick = self._proven_at - oldest.at < _round_trip(cursor) + _QUEUED_SECONDS
            self.window = min(self.window + 1, _MAX_WINDOW) if is_quick else max(self.window - 1, 2)
            cursor.proven()


def _round_trip(cursor: Cursor) -> float:
    return cursor.prober.round_trip if cursor.prober is not None else 0.0


def _end_of(cursor: Cursor) -> LogOffset:
    return LogOffset(cursor.topic, cursor.topic_id, cursor.index, cursor.core.log_end)
