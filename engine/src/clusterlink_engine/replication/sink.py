"""Write batches to one broker. A produce request contains one batch of each cursor that is ready."""

import asyncio
import logging
from collections.abc import Callable, Iterable
from functools import partial
from time import monotonic
from zlib import crc32

from clusterlink_engine.aio import run_all
from clusterlink_engine.core.send_window import WINDOW
from clusterlink_engine.replication.broker_writer import BrokerWriter, Sent
from clusterlink_engine.replication.clients_first import ClientsFirst
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.memory_budget import BufferUsage
from clusterlink_engine.replication.throttle import pause
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection, choose_version
from clusterlink_engine.wire.protocol import produce

log = logging.getLogger(__name__)

# No more batches are added to a request of this size. Larger requests only increase the latency, and a
# broker accepts at most 100 MB by default.
_REQUEST_BYTES = 4 * 1024 * 1024

# Requests are passed to the kernel together until they have this size, because a call costs as much as copying it.
_TOGETHER_BYTES = 128 * 1024

# Maximum size of a response, which can contain an error message for each refused record.
_MAX_RESPONSE_BYTES = 8 * 1024 * 1024

# Maximum number of ready partitions on the first connection. Beyond it, small batches use their home connections.
# The broker appends the batches of a request one by one, so several connections are faster then.
_MAX_SHARING = 32


class Sink:
    """Writer of batches to one broker, over several connections.

    A broker processes the requests of a connection one after another. So the partitions are divided among
    the connections, and each partition has a home connection. Small batches use the first connection
    instead, because an extra request costs both sides more time than a small batch: those of a backlog if the
    broker has few partitions, and single ones if that connection is idle.

    Batches stay in order only within one connection. So a partition changes its connection only while it
    has nothing in flight.

    Attributes:
        node: Node id of the broker.
        on_moved: Called when the broker may have lost the leadership of a partition.
        usage: Memory of the batches that wait for the broker or are in flight.
        clients: Limit with which backlogs are throttled for other clients of the broker.
    """

    def __init__(
        self,
        cluster: Cluster,
        node: int,
        timeout: float,
        on_moved: Callable[[], None],
        connections: int = 1,
        is_own: Callable[[str], bool] = lambda _: True,
    ) -> None:
        """Create the sink. `run` opens each connection when it is first needed.

        Args:
            cluster: Cluster of the mirror topics.
            node: Node id of the broker.
            timeout: Timeout of a request in seconds.
            on_moved: See the attribute.
            connections: Maximum number of connections, at least 1.
            is_own: Function that returns whether the engine itself writes to a topic.
        """
        self.node = node
        self.on_moved = on_moved
        self.usage = BufferUsage()
        self.clients = ClientsFirst(cluster, node, is_own)
        self._routes: dict[Cursor, _Route] = {}
        self._loops = [
            _ProduceLoop(cluster, node, timeout, on_moved, self._routes, self.clients) for _ in range(connections)
        ]

    @property
    def paused_seconds(self) -> float:
        """Seconds that writes were throttled by quotas of the broker, summed over the connections."""
        return sum((loop.paused_seconds for loop in self._loops), 0.0)

    async def run(self) -> None:
        """Write until the task is cancelled. Back off and reconnect after errors."""
        await run_all([self.clients.run(), *(loop.run() for loop in self._loops)])

    def add(self, cursor: Cursor) -> None:
        """Start to write for a cursor."""
        home = self._loops[crc32(f"{cursor.topic}-{cursor.index}".encode()) % len(self._loops)]
        self._routes[cursor] = _Route(home)
        home.add(cursor)

    def remove(self, cursor: Cursor) -> None:
        """Stop writing for a cursor."""
        self.clients.turns.forget(cursor)
        route = self._routes.pop(cursor, None)
        if route is not None:
            route.current.remove(cursor)

    def ready(self, cursor: Cursor) -> None:
        """Register that a cursor has a batch that may be written, and choose its connection."""
        route, first = self._routes[cursor], self._loops[0]
        shares = (
            len(self._routes) <= _MAX_SHARING
            and cursor.write.queue.has_small_batch
            and not cursor.write.queue.has_single_small_batch
        )
        if cursor.core.is_idle:
            chosen = (
                first if shares or (cursor.write.queue.has_single_small_batch and first.may_be_shared) else route.home
            )
            if chosen is not route.current:
                route.current.remove(cursor)
                route.current = chosen
                chosen.add(cursor)
        elif route.current is not route.home and not (shares or cursor.write.queue.has_single_small_batch):
            return  # The partition has a backlog now. It returns home after its last acknowledgement.
        route.current.ready(cursor)


class _Route:
    """Home connection of a partition, and the connection that it uses now."""

    __slots__ = ("current", "home")

    def __init__(self, home: "_ProduceLoop") -> None:
        self.home = home
        self.current = home


class _ProduceLoop(BrokerWriter):
    """Produce loop of one connection. `sink_cursors` always has all cursors of its sink."""

    def __init__(
        self,
        cluster: Cluster,
        node: int,
        timeout: float,
        on_moved: Callable[[], None],
        sink_cursors: Iterable[Cursor],
        clients: ClientsFirst,
    ) -> None:
        super().__init__(cluster, node, timeout, on_moved)
        self._sink_cursors = sink_cursors
        self._clients = clients
        self._responded_at = 0.0

    def _possible_cursors(self) -> Iterable[Cursor]:
        return self._sink_cursors

    @property
    def may_be_shared(self) -> bool:
        """Whether one more batch would be sent at once, in a small request."""
        return len(self._ready) < _MAX_SHARING and self.is_idle

    def _may_send(self, connection: Connection) -> bool:
        return connection.pending < WINDOW

    def _send(self, connection: Connection) -> None:
        """Send one large produce request, or as many small ones as the window allows."""
        size = 0
        try:
            while self._ready and size < _TOGETHER_BYTES and self._may_send(connection):
                size += self._add_request(connection)
        finally:
            connection.flush()

    def _add_request(self, connection: Connection) -> int:
        """Add one produce request to the output of the connection, and return the size of its batches."""
        version = choose_version(connection, produce.API_KEY, produce.LOWEST, produce.HIGHEST)
        sent: list[tuple[Cursor, int]] = []
        entries: list[produce.ProducePartition] = []
        size = 0
        while self._ready and size < _REQUEST_BYTES:
            cursor = self._pop_ready()
            if not cursor.write.may_send:
                continue
            entry = cursor.write.next_batch()
            sent.append((cursor, cursor.write.generation))
            entries.append(entry)
            size += len(entry.batch)
        if not entries:
            return 0
        entries.sort(key=lambda entry: entry.topic)
        body = produce.encode(version, entries, timeout_ms=int(self._timeout * 1000))
        # The broker responds after the timeout at the latest. The response needs some time to arrive.
        timeout = self._timeout + 5
        future = connection.send(
            produce.API_KEY, version, body, flexible=True, most=_MAX_RESPONSE_BYTES, timeout=timeout, flush=False
        )
        future.add_done_callback(partial(self._responded, connection, version, sent, size, monotonic()))
        for cursor, _ in sent:
            cursor.write.offer()
        return size

    def _responded(
        self,
        connection: Connection,
        version: int,
        sent: Sent,
        size: int,
        sent_at: float,
        future: "asyncio.Future[memoryview]",
    ) -> None:
        """Pass the results in a response to the cursors."""
        self._wake_if_needed()
        if future.cancelled() or future.exception() is not None:
            self._lose(sent)
            return
        try:
            throttle_ms, partitions = produce.decode(version, future.result(), len(sent))
            responses = {(response.topic, response.partition): response for response in partitions}
            by_id = version >= 13
            matched = [
                (cursor, generation, responses.get((cursor.topic_id if by_id else cursor.topic, cursor.index)))
                for cursor, generation in sent
            ]
        except Exception as error:
            log.warning("%s", connection.violated(f"sent an undecodable Produce response ({error!r})"))
            self._lose(sent)
            return
        self._pause(pause(throttle_ms))
        previous_at, self._responded_at = self._responded_at, monotonic()
        if sent_at >= self._paused_until:  # A delay by a quota says nothing about the load.
            self._clients.responded(sent_at, previous_at, self._responded_at, size)
        missing = [(cursor, generation) for cursor, generation, response in matched if response is None]
        if missing:
            log.warning(
                "%s",
                connection.violated(f"sent a Produce response without {len(missing)} of {len(sent)} partitions"),
            )
        elif self._backoff.has_failed:
            self._backoff.reset()
        for cursor, generation, response in matched:
            if response is not None and cursor.write.generation == generation:
                cursor.acknowledged(response)
        self._lose(missing)
