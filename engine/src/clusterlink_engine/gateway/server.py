"""The listeners and connections of a gateway, and how they follow the desired state of the route."""

import asyncio
import logging
from collections import deque
from functools import partial
from math import inf
from time import monotonic

from clusterlink_engine.address import format_address, parse_address
from clusterlink_engine.errors import InvalidArgumentError
from clusterlink_engine.gateway.clients import Client, described
from clusterlink_engine.gateway.cluster_watch import watch_clusters
from clusterlink_engine.gateway.connection import FULL, Connection
from clusterlink_engine.gateway.probe import Endpoint
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.gateway.settings import GatewaySettings
from clusterlink_engine.gateway.tls import FromClient
from clusterlink_engine.gateway.upstream import Upstreams
from clusterlink_proto import v1

log = logging.getLogger(__name__)

# A client is reported for this time after its connection has ended, because it may be about to connect again.
_REMEMBER_SECONDS = 10.0

# Maximum number of topics, groups and transactional ids, summed over the connections.
_MAX_NAMES = 250_000

_BACKLOG = 1024


class Gateway:
    """Gateway of one route.

    Attributes:
        news: Set when the engine should get a report at once. Cleared by `report`.
    """

    def __init__(self, settings: GatewaySettings) -> None:
        """Configure the gateway. It listens after the first `follow`."""
        self.route = RouteView(monotonic)
        self.upstreams = Upstreams(settings, self.route)
        self.max_request_bytes = settings.limits.max_request_bytes
        self.news = asyncio.Event()
        self._settings = settings
        self._tls = settings.tls.context() if settings.tls is not None else None
        self._listeners: dict[int | None, asyncio.Server] = {}
        self._connections: set[Connection] = set()
        self._gone: deque[tuple[float, Client]] = deque(maxlen=settings.limits.max_connections)
        self._buffered_bytes = 0
        self._release: asyncio.TimerHandle | None = None
        self._reported = (False, 0)
        self._ordered = asyncio.Event()
        self._watching: asyncio.Task[None] | None = None
        self._tls_connections = 0

    async def check_port(self) -> None:
        """Try the bootstrap port, without accepting a client.

        Raises:
            InvalidArgumentError: The gateway cannot listen there.
        """
        (await self._listen(None, 0, is_serving=False)).close()

    async def follow(self, desired: v1.GatewayOrders) -> None:
        """Apply a new desired state.

        Raises:
            InvalidArgumentError: The gateway cannot listen on a port. The state is applied nevertheless.
        """
        if self.route.is_switched_by(desired):
            # Each client logs in at the new cluster by itself, and sends its held requests again.
            self._close_connections()
        if (desired.phase, desired.active) != (self.route.desired.phase, self.route.desired.active):
            phase, side = v1.RoutePhase.Name(desired.phase), v1.RouteSide.Name(desired.active)
            log.info("%s, active is %s", phase.removeprefix("ROUTE_PHASE_"), side.removeprefix("ROUTE_SIDE_"))
        self.route.follow(desired)
        self._holds_changed()
        self._ordered.set()
        if self._watching is None:
            watch = watch_clusters(self.route, self._endpoints, self._ordered, self.progressed)
            self._watching = asyncio.create_task(watch, name="try the clusters")
        advertised = parse_address(desired.advertise)[1]
        ports: dict[int | None, int] = {None: advertised}
        ports.update(desired.broker_ports.items())
        for broker_id, port in ports.items():
            if broker_id not in self._listeners:
                self._listeners[broker_id] = await self._listen(broker_id, port - advertised)

    def report(self, name: str) -> v1.GatewayReport:
        """Return what the engine has to know of the connections. `name` is that of the gateway."""
        while self._gone and self._gone[0][0] < monotonic() - _REMEMBER_SECONDS:
            self._gone.popleft()
        self._limit_names()
        everyone = [*(connection.client for connection in self._connections), *(client for _, client in self._gone)]
        clients, has_more = described(everyone, name)
        self.news.clear()
        self._reported = self.route.confirms, len(self.route.arrived_members)
        return v1.GatewayReport(
            known_revision=self.route.desired.revision,
            confirms=self._reported[0],
            abandoned_attempt=self.route.holds.abandoned_attempt,
            connections=len(self._connections),
            clients=clients,
            has_more_clients=has_more,
            arrived_guests=sorted(self.route.arrived_members),
            pause_ms=round(self.route.holds.pause_seconds * 1000),
            active_problem=self.route.active_problem or "",
            target_problem=self.route.target_problem or "",
        )

    def close(self) -> None:
        """Close all listeners and connections."""
        if self._watching is not None:
            self._watching.cancel()
        for listener in self._listeners.values():
            listener.close()
        self._close_connections()

    def admit(self, connection: Connection) -> bool:
        """See `connection.Owner`."""
        self._connections.add(connection)
        return len(self._connections) <= self._settings.limits.max_connections

    def forget(self, connection: Connection) -> None:
        """See `connection.Owner`."""
        self._connections.discard(connection)
        if connection.client.names and not connection.client.has_too_many_names:
            self._gone.append((monotonic(), connection.client))

    def buffered(self, amount: int) -> None:
        """See `connection.Owner`."""
        self._buffered_bytes += amount
        if amount > 0 and self._buffered_bytes > self._settings.limits.max_buffered_bytes:
            largest = max(self._connections, key=_dispensability)
            largest.close("the requests of all clients take more memory than limits.max_buffered_bytes allows")

    def progressed(self) -> None:
        """See `connection.Owner`."""
        route = self.route
        if route.desired.phase != v1.ROUTE_PHASE_READY and self._reported != (
            route.confirms,
            len(route.arrived_members),
        ):
            self.news.set()

    async def _listen(self, broker_id: int | None, offset: int, *, is_serving: bool = True) -> asyncio.Server:
        host, port = parse_address(self._settings.listen)
        try:
            return await asyncio.get_running_loop().create_server(
                partial(self._accept, broker_id), host, port + offset, backlog=_BACKLOG, start_serving=is_serving
            )
        except (OSError, OverflowError) as error:
            use = "bootstrapping" if broker_id is None else f"broker {broker_id}"
            raise InvalidArgumentError(
                f"Cannot listen on {format_address(host, port + offset)} for {use}: {error}. The gateway needs the "
                "port of `listen`, and one port after it for each broker id."
            ) from error

    def _accept(self, broker_id: int | None) -> asyncio.BaseProtocol:
        connection = Connection(self, broker_id)
        return connection if self._tls is None else FromClient(connection, self._tls, self._count_tls)

    def _count_tls(self, change: int) -> bool:
        self._tls_connections += change
        has_room = self._tls_connections <= self._settings.limits.max_connections
        if change > 0 and not has_room:
            log.warning("closed a connection before its TLS handshake: %s", FULL)
        return has_room

    def _endpoints(self) -> tuple[Endpoint, Endpoint]:
        mechanisms = (connection.client.mechanism for connection in self._connections if connection.is_logged_in)
        return self.upstreams.active, self.upstreams.target(mechanisms)

    def _limit_names(self) -> None:
        """Close the connections that have used the most names, while all of them together have too many."""
        total = sum(connection.client.names for connection in self._connections)
        for connection in (
            sorted(self._connections, key=lambda connection: -connection.client.names) if total > _MAX_NAMES else ()
        ):
            if total > _MAX_NAMES:
                total -= connection.client.names
                connection.client = Client(connection.client.host)
                connection.close("all clients together have used too many topics, groups and transactional ids")

    def _close_connections(self) -> None:
        for connection in list(self._connections):
            connection.interrupt()

    def _holds_changed(self) -> None:
        if self._release is not None:
            self._release.cancel()
        at = self.route.holds.release_at
        self._release = asyncio.get_running_loop().call_at(at, self._abandon) if at < inf else None
        for connection in list(self._connections):
            connection.wake()

    def _abandon(self) -> None:
        log.warning("the time limit of the switchover has passed, so the clients continue on the same cluster")
        self.route.holds.release()
        self._holds_changed()
        self.news.set()


def _dispensability(connection: Connection) -> tuple[bool, int]:
    """Return the order in which connections are closed for memory. Clients without a login must not displace others."""
    return connection.buffered_bytes > 0 and not connection.is_logged_in, connection.buffered_bytes
