"""Write batches to one broker, and divide its partitions among the connections."""

from collections.abc import Callable
from functools import partial

from clusterlink_engine.base.aio import run_all
from clusterlink_engine.replication.clients_first import ClientsFirst
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.memory_budget import BufferUsage
from clusterlink_engine.replication.produce_loop import ProduceLoop
from clusterlink_engine.replication.throttle import Quota
from clusterlink_engine.wire.cluster import Cluster

# Maximum number of ready partitions on the first connection. Beyond it, small batches use their home connections.
# The broker appends the batches of a request one by one, so several connections are faster then.
_MAX_SHARING = 32


class Sink:
    """Writer of batches to one broker, over several connections.

    A broker processes the requests of a connection one after another. So the partitions are divided among
    the connections, and each partition has a home connection. Small batches use the first connection
    instead, because an extra request costs both sides more time than a small batch: those of a backlog if the
    broker has few partitions, and single ones if that connection is idle.

    Fillers cost the broker far more time than their size suggests. So partitions that write them have connections of
    their own, where they use several threads of the broker and do not delay live partitions.

    Batches stay in order only within one connection. So a partition changes its connection only while it
    has nothing in flight.

    Attributes:
        node: Node id of the broker.
        on_moved: Called when the broker may have lost the leadership of a partition.
        usage: Memory of the batches that wait for the broker or are in flight.
        seed_usage: The same for partitions that write fillers. Their frames last for minutes, so they count apart.
        clients: Limit with which backlogs are throttled for other clients of the broker.
        quota: Quota of the broker for writes.
    """

    def __init__(
        self,
        cluster: Cluster,
        node: int,
        timeout: float,
        on_moved: Callable[[], None],
        connections: int = 1,
        is_own: Callable[[str], bool] = lambda _: True,
        seed_connections: int = 1,
        round_trip: Callable[[], float] = lambda: 0.0,
    ) -> None:
        """Create the sink. `run` opens each connection when it is first needed.

        Args:
            cluster: Cluster of the mirror topics.
            node: Node id of the broker.
            timeout: Timeout of a request in seconds.
            on_moved: See the attribute.
            connections: Maximum number of connections, at least 1.
            is_own: Function that returns whether the engine itself writes to a topic.
            seed_connections: Maximum number of further connections for fillers, at least 1.
            round_trip: Function that returns the round trip of the network to the broker, in seconds.
        """
        self.node = node
        self.on_moved = on_moved
        self.usage, self.seed_usage = BufferUsage(), BufferUsage()
        self.clients = ClientsFirst(cluster, node, is_own)
        self.quota = Quota()
        self._routes: dict[Cursor, _Route] = {}
        self._added = 0
        make = partial(
            ProduceLoop, cluster, node, timeout, on_moved, self._routes, self.clients, self.quota, round_trip
        )
        self._loops: list[ProduceLoop] = [make() for _ in range(connections)]
        self._seed_loops: list[ProduceLoop] = [make() for _ in range(seed_connections)]

    @property
    def paused_seconds(self) -> float:
        """Seconds that writes were throttled by quotas of the broker, summed over the connections."""
        return sum((loop.paused_seconds for loop in self._loops + self._seed_loops), 0.0)

    @property
    def bytes_in_flight(self) -> int:
        """Size of the batches that wait for their response, on all connections for records."""
        return sum(loop.bytes_in_flight for loop in self._loops)

    async def run(self) -> None:
        """Write until the task is cancelled. Back off and reconnect after errors."""
        await run_all([self.clients.run(), *(loop.run() for loop in self._loops + self._seed_loops)])

    def add(self, cursor: Cursor) -> None:
        """Start to write for a cursor."""
        home = self._loops[self._added % len(self._loops)]
        self._added += 1
        self._routes[cursor] = _Route(home)
        home.add(cursor)

    def remove(self, cursor: Cursor) -> None:
        """Stop writing for a cursor."""
        self.clients.forget(cursor)
        route = self._routes.pop(cursor, None)
        if route is not None:
            route.current.remove(cursor)

    def ready(self, cursor: Cursor) -> None:
        """Register that a cursor has a batch that may be written, and choose its connection."""
        route, is_idle = self._routes[cursor], cursor.core.is_idle
        if cursor.core.writes_fillers:
            chosen = self._for_fillers(cursor, route.current, is_idle=is_idle)
        else:
            chosen = self._for_records(cursor, route, is_idle=is_idle)
        if chosen is not route.current:
            if not is_idle:
                return  # The partition moves after its last acknowledgement.
            route.current.remove(cursor)
            route.current = chosen
            chosen.add(cursor)
        chosen.ready(cursor)

    def _for_records(self, cursor: Cursor, route: "_Route", *, is_idle: bool) -> ProduceLoop:
        queue, first = cursor.write.queue, self._loops[0]
        if not queue.has_small_batch or (not is_idle and route.current is not first):
            return route.home
        if queue.has_single_small_batch:
            shares = not is_idle or (first.is_idle and first.waiting < _MAX_SHARING)
        else:
            shares = len(self._routes) <= _MAX_SHARING and cursor.write.next_to_encode < 0
        return first if shares else route.home

    def _for_fillers(self, cursor: Cursor, current: ProduceLoop, *, is_idle: bool) -> ProduceLoop:
        """Return the connection with the least load. A busy partition moves only from a shared one to an unused one."""
        least = min(self._seed_loops, key=lambda loop: loop.load)
        if current not in self._seed_loops:
            return least
        moves = not current.has(cursor) and (
            least.load < current.load if is_idle else not least.load and current.waiting > 0
        )
        return least if moves else current


class _Route:
    """Home connection of a partition, and the connection that it uses now."""

    __slots__ = ("current", "home")

    def __init__(self, home: ProduceLoop) -> None:
        self.home = home
        self.current = home
