"""Base classes of the writers: a queue of the cursors that are ready, and a write loop for one broker."""

import asyncio
import logging
from abc import ABC, abstractmethod
from collections import OrderedDict
from collections.abc import Callable, Iterable, Sequence
from time import monotonic

from clusterlink_engine.admin.partitions import ask_log_ends, read_log_ends
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.base.retries import Backoff
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.lease import Lease
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection

log = logging.getLogger(__name__)

# An idle connection is used after this time. Otherwise the broker closes it after
# `connections.max.idle.ms` (ten minutes by default), and firewalls can drop it silently within a few
# minutes. The next batch or marker on such a connection would be lost, and all idle partitions of the
# broker would be probed.
_QUIET_SECONDS = 30.0

Sent = Sequence[tuple[Cursor, int]]
"""Cursors in a request, each with its generation at the time of sending."""


class ReadyQueue:
    """Cursors of a writer. The cursors that are ready are served in turn."""

    def __init__(self) -> None:
        self._cursors: dict[Cursor, None] = {}
        # In the order in which they are served. A plain dict would search its deleted entries for the first one.
        self._ready: OrderedDict[Cursor, None] = OrderedDict()
        self._wake = asyncio.Event()

    def add(self, cursor: Cursor) -> None:
        """Start to serve a cursor."""
        self._cursors[cursor] = None

    def remove(self, cursor: Cursor) -> None:
        """Stop serving a cursor."""
        self._cursors.pop(cursor, None)
        self._ready.pop(cursor, None)

    def ready(self, cursor: Cursor) -> None:
        """Register that a cursor has a batch or a gap that may be written."""
        # Only the first ready cursor wakes the writer. A writer that cannot send yet is woken when it can.
        if not self._ready:
            self._wake.set()
        self._ready[cursor] = None

    def has(self, cursor: Cursor) -> bool:
        """Return whether a cursor waits for its turn."""
        return cursor in self._ready

    async def next(self) -> Cursor:
        """Wait until a cursor is ready, then remove and return it."""
        while not self._ready:
            self._wake.clear()
            await self._wake.wait()
        return self._pop_ready()

    def _pop_ready(self) -> Cursor:
        """Remove and return the next ready cursor. At least one cursor must be ready."""
        return self._ready.popitem(last=False)[0]

    def _doubted_lease(self) -> Lease | None:
        """Return the write lease if it has to be confirmed before the next request. A cursor must be ready."""
        lease = next(iter(self._ready)).write.grant.lease  # All cursors have the lease of the process.
        return lease if lease.is_in_doubt and lease.is_valid() else None

    @staticmethod
    def _lose(sent: Sent) -> None:
        """Tell the cursors of a request that no response will arrive."""
        for cursor, generation in sent:
            if cursor.write.generation == generation:
                cursor.lost()


class BrokerWriter(ReadyQueue, ABC):
    """Write loop for one broker with one connection.

    Several requests can be in flight. The broker processes them in order.

    Attributes:
        node: Node id of the broker.
        on_moved: Called when the broker may have lost the leadership of a partition.
        paused_seconds: Seconds that writes were throttled by quotas of the broker.
    """

    def __init__(self, cluster: Cluster, node: int, timeout: float, on_moved: Callable[[], None]) -> None:
        """Create the writer. It does not connect to the broker before `run`.

        Args:
            cluster: Cluster of the mirror topics.
            node: Node id of the broker.
            timeout: Timeout of a request in seconds.
            on_moved: See the attribute.
        """
        super().__init__()
        self.node = node
        self.on_moved = on_moved
        self.paused_seconds = 0.0
        self._cluster = cluster
        self._timeout = timeout
        self._backoff = Backoff(0.05, 5.0)
        self._paused_until = 0.0  # On the loop's clock.
        self._connection: Connection | None = None

    @property
    def is_idle(self) -> bool:
        """Whether the connection is open, is not throttled, and has no request in flight."""
        connection = self._connection
        is_free = connection is not None and connection.is_open and not connection.pending
        return is_free and self._paused_until <= monotonic()

    async def run(self) -> None:
        """Write until the task is cancelled. Back off and reconnect after errors."""
        while True:
            await self._wake.wait()
            try:
                await self._use_connection()
            except KafkaError as error:
                log.warning("cannot write to broker %d of the %s cluster: %s", self.node, self._cluster.side, error)
                self._backoff.failed(error)
                self.on_moved()
                self._probe_idle()
            await self._backoff.wait()
            if not self._possible_cursors():  # Its partitions have other leaders now.
                self._backoff.reset()

    async def _use_connection(self) -> None:
        connection = await self._cluster.open(self.node)
        connection.on_closed = self._wake.set
        keeper = asyncio.create_task(self._keep_alive(connection), name=f"keep-alive {connection.address}")
        try:
            await self._check_log_ends(connection)
            self._connection = connection
            while True:
                if self._paused_until > monotonic():
                    await asyncio.sleep(self._paused_until - monotonic())
                    continue
                await connection.drain()
                if self._ready and self._may_send(connection):
                    if lease := self._doubted_lease():
                        await lease.confirmed()
                    else:
                        self._send(connection)
                else:
                    self._wake.clear()
                    await self._wake.wait()
        finally:
            keeper.cancel()
            connection.close()

    def _possible_cursors(self) -> Iterable[Cursor]:
        """Return the cursors that use this connection or may switch to it."""
        return self._cursors

    def _probe_idle(self) -> None:
        """Make idle cursors check their log ends after a connection has failed.

        If a working connection has ended, the broker may have restarted with shorter logs, so all idle cursors are
        probed. If a new connection failed before its first write, only the cursors that waited for it are probed.
        Cursors with requests in flight are skipped, because those requests could arrive after the probe.
        """
        was_in_use, self._connection = self._connection is not None, None
        cursors = list(self._possible_cursors() if was_in_use else self._ready)
        self._ready.clear()
        self._wake.clear()  # The next ready cursor sets it again.
        for cursor in cursors:
            if cursor.core.is_idle:
                cursor.lost()

    async def _check_log_ends(self, connection: Connection) -> None:
        """Compare the known log ends with those that a new connection reports, before anything is written to it.

        The broker may have restarted with shorter logs, and older connections may not have noticed that yet.
        Cursors that write during the check are skipped, because their log ends move. If the broker has restarted,
        their requests on the old connections fail, which triggers a probe.

        An empty log cannot be shorter, so it is not checked. Unlike in the prober's periodic check, an error also
        triggers a probe, because the next write relies on the result.
        """
        await connection.drain()
        idle = {
            each: each.write.written.attempts
            for each in self._possible_cursors()
            if each.core.is_idle and each.core.log_end
        }
        if not idle:
            return
        keys = [cursor.key for cursor in idle]
        ends = read_log_ends(connection, await ask_log_ends(self._cluster, connection, keys, self._timeout), keys)
        for cursor in list(self._possible_cursors()):
            if idle.get(cursor) == cursor.write.written.attempts:
                if ends[cursor.key].error:
                    cursor.lost()
                else:
                    cursor.log_end_seen(ends[cursor.key].offset)

    async def _keep_alive(self, connection: Connection) -> None:
        """Send a request over an idle connection from time to time. This also detects a broken connection."""
        while connection.is_open:
            await asyncio.sleep(_QUIET_SECONDS)
            try:
                if not connection.pending:
                    await connection.touch()
            except KafkaError:
                log.debug("the idle connection to %s has ended", connection.address)
            self._wake_if_needed()

    @abstractmethod
    def _may_send(self, connection: Connection) -> bool:
        """Return whether the next request may be sent.

        Subclasses must call `_wake_if_needed` whenever the result may change to True.
        """

    @abstractmethod
    def _send(self, connection: Connection) -> None:
        """Send requests for some of the ready cursors, and remove them from the queue.

        There must be no `await` between the check whether a cursor may write and the sending. Call
        `_wake_if_needed` after every response.

        Raises:
            KafkaError: The broker cannot be used.
        """

    def _wake_if_needed(self) -> None:
        """Wake the loop if cursors are ready."""
        if self._ready:
            self._wake.set()

    def _pause(self, seconds: float) -> None:
        """Send nothing for the throttle time of the broker."""
        if seconds:
            self.paused_seconds += seconds
            self._paused_until = monotonic() + seconds
