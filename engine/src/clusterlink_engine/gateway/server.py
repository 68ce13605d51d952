"""The listeners and connections of a gateway, and how they follow the desired state of the route."""

import asyncio
import logging
import socket
import ssl
from collections import Counter
from contextlib import suppress
from functools import partial
from math import inf
from time import monotonic

from google.protobuf.timestamp_pb2 import Timestamp

from clusterlink_engine.base.address import format_address, parse_address
from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.gateway.certificates import Renewals
from clusterlink_engine.gateway.clients import Client, described
from clusterlink_engine.gateway.cluster_watch import watch_clusters
from clusterlink_engine.gateway.connection_states import ConnectionState
from clusterlink_engine.gateway.listener import Listener, bind
from clusterlink_engine.gateway.pool import Pool
from clusterlink_engine.gateway.probe import Endpoint
from clusterlink_engine.gateway.route import FENCED_PHASES, RouteView
from clusterlink_engine.gateway.settings import GatewaySettings
from clusterlink_engine.gateway.upstream import Upstreams
from clusterlink_engine.security.expiry import to_report
from clusterlink_engine.security.renewal import CertificateFiles
from clusterlink_engine.security.validity import Expiry
from clusterlink_proto import v1

log = logging.getLogger(__name__)

# Held requests are woken this often, because a rule can wait for a time. The delay of the event loop is measured too.
_TICK_SECONDS = 0.1

# The event loop rounds the time of a timer up to this.
_TIMER_SECONDS = 0.001

_LOOK_SECONDS = 0.02

_WITHOUT_BROKER = (ConnectionState.HANDSHAKING, ConnectionState.NEW)


class Gateway:
    """Gateway of one route.

    Attributes:
        news: Set when the engine should get a report at once. Cleared by `report`.
    """

    def __init__(self, settings: GatewaySettings, *, reuse_port: bool = False) -> None:
        """Configure the gateway. It listens after the first `follow`. With `reuse_port`, other processes share its ports."""
        self.route = RouteView(monotonic)
        self.renewals = Renewals()
        self.upstreams = Upstreams(settings, self.route, self.renewals)
        self.news = asyncio.Event()
        self._pool = Pool(self.route, self.upstreams.connect, self.progressed, **settings.limits.model_dump())
        self.traffic = self._pool.traffic
        self._settings = settings
        self._reuse_port = reuse_port
        if settings.tls is not None:
            files = CertificateFiles("listener", None, settings.tls.certificate_file, settings.tls.key_file)
            self.renewals.watch(files, settings.tls.context, self._use_tls)
        self._tls = settings.tls.context() if settings.tls is not None else None
        self._listeners: dict[int | None, list[Listener]] = {}
        self._release: asyncio.TimerHandle | None = None
        self._reported = (False, 0)
        self._ordered = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []
        self._is_ending = self._is_released = False

    @property
    def held_requests(self) -> int:
        """Number of connections with a held request."""
        return len(self._pool.held)

    @property
    def buffered_bytes(self) -> int:
        """Size of all requests and responses in memory."""
        return self._pool.buffered_bytes

    def states(self) -> dict[ConnectionState, int]:
        """Return the number of connections in each state."""
        found = Counter(connection.state for connection in self._pool.open | self._pool.closing)
        return {state: found[state] for state in ConnectionState if state is not ConnectionState.CLOSED}

    def certificates(self) -> list[Expiry]:
        """Return the certificates that the gateway uses, and those of the brokers."""
        return [*self.renewals.expiries(), *self.upstreams.presented()]

    async def check_port(self) -> None:
        """Try the bootstrap port, without accepting a client.

        Raises:
            InvalidArgumentError: The gateway cannot listen there.
        """
        for listening in await self._bind(None, 0, reuse_port=False):
            listening.close()

    async def follow(self, desired: v1.GatewayOrders) -> None:
        """Apply a new desired state.

        Raises:
            InvalidArgumentError: The gateway cannot listen on a port. The state is applied nevertheless.
        """
        waiting = []
        if self.route.is_switched_by(desired) or desired.phase in FENCED_PHASES:
            # Each client logs in at the new cluster by itself, and sends its held requests again.
            # Fetching connections go first. If a proxy turns their reset into an orderly end, kafkajs closes its other
            # connection to that broker, and stops for good if that one is already logging in again.
            for connection in sorted(self._pool.open, key=lambda each: not each.client.read_topics):
                if connection.state in _WITHOUT_BROKER:
                    waiting.append(connection)
                elif desired.phase in FENCED_PHASES:  # A login at a lost cluster would not end.
                    connection.interrupt()
                else:
                    connection.retire()
        if (desired.phase, desired.active) != (self.route.desired.phase, self.route.desired.active):
            phase, side = v1.RoutePhase.Name(desired.phase), v1.RouteSide.Name(desired.active)
            log.info("%s, active is %s", phase.removeprefix("ROUTE_PHASE_"), side.removeprefix("ROUTE_SIDE_"))
        self.route.follow(desired)
        self._holds_changed()
        for connection in waiting:
            connection.wake()
        self._ordered.set()
        if not self._tasks:
            watch = watch_clusters(self.route, self._endpoints, self._pool.logged_in, self._ordered, self.progressed)
            self._tasks.append(asyncio.create_task(watch, name="try the clusters"))
            self._tasks.append(asyncio.create_task(self._tick(), name="wake held requests"))
            self._tasks.append(asyncio.create_task(self.upstreams.visit_brokers(), name="visit the brokers"))
        advertised = parse_address(desired.advertise)[1]
        ports: dict[int | None, int] = {None: advertised}
        ports.update(desired.broker_ports.items())
        for broker_id, port in ports.items():
            if broker_id not in self._listeners and not self._is_ending:
                sockets = await self._bind(broker_id, port - advertised, reuse_port=self._reuse_port)
                self._listeners[broker_id] = [Listener(bound, partial(self._accept, broker_id)) for bound in sockets]
        if self._is_ending:
            self._stop_listening()

    def report(self, name: str) -> v1.GatewayReport:
        """Return what the engine has to know of the connections. `name` is that of the gateway."""
        clients, has_more = described(self._pool.clients(), name, self._pool.memory)
        self.news.clear()
        self._reported = self.route.confirms, len(self.route.arrived_members)
        certificates = [
            v1.GatewayCertificate(
                expire_time=Timestamp(seconds=at), subject=subject, kind=kind, use=use, address=address
            )
            for at, subject, kind, use, address, _ in to_report(self.certificates())
        ]
        return self.route.report(
            connections=len(self._pool.open), clients=clients, has_more_clients=has_more, certificates=certificates
        )

    async def drain(self, seconds: float) -> None:
        """Stop listening, and close each connection once its requests in flight have their responses, for a time at most."""
        self._stop_listening()
        for connection in list(self._pool.open):
            connection.drain()
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while self._pool.open or self._pool.closing:  # noqa: ASYNC110 - once in the life of a process
                    await asyncio.sleep(_LOOK_SECONDS)

    def close(self) -> None:
        """Close all listeners and connections at once."""
        self._stop_listening()
        for task in self._tasks:
            task.cancel()
        for connection in self._pool.open | self._pool.closing:
            connection.interrupt()
            connection.abort()

    def release(self) -> None:
        """Let the clients go on without the standby, if the route allows that."""
        if self.route.standby.release():
            self.wake()
        else:
            log.error("no client was released: the route must be synchronous, and allow a release beforehand")

    def progressed(self) -> None:
        """Register that something may have happened that the engine waits for."""
        route = self.route
        if route.sequences.has_news or route.standby.has_news:
            self.news.set()
        if route.desired.phase != v1.ROUTE_PHASE_READY and self._reported != (
            route.confirms,
            len(route.arrived_members),
        ):
            self.news.set()

    async def _bind(self, broker_id: int | None, offset: int, *, reuse_port: bool) -> list[socket.socket]:
        host, port = parse_address(self._settings.listen)
        try:
            return await bind(host, port + offset, reuse_port=reuse_port)
        except (OSError, OverflowError) as error:
            use = "bootstrapping" if broker_id is None else f"broker {broker_id}"
            http = self._settings.http.listen
            is_own = bool(http) and parse_address(http)[1] == port + offset
            reason = f"http.listen has this port; give it one below {port}" if is_own else str(error)
            raise InvalidArgumentError(
                f"Cannot listen on {format_address(host, port + offset)} for {use}: {reason}. The gateway needs the "
                "port of `listen`, and one port after it for each broker id."
            ) from error

    def _stop_listening(self) -> None:
        self._is_ending = True
        for listeners in self._listeners.values():
            for listener in listeners:
                listener.close()

    def _use_tls(self, context: ssl.SSLContext) -> None:
        self._tls = context

    def _accept(self, broker_id: int | None, accepted: socket.socket, host: str) -> None:
        if self._tls is not None:
            try:
                with accepted:  # TLS takes it over, unless the client has gone already.
                    accepted = self._tls.wrap_socket(accepted, server_side=True, do_handshake_on_connect=False)
            except OSError:
                return
        self._pool.admit(accepted, Client(host, broker_id))

    def _endpoints(self) -> tuple[Endpoint, Endpoint]:
        mechanisms = (client.mechanism for client in self._pool.logged_in() if client.names)
        return self.upstreams.active, self.upstreams.target(mechanisms)

    async def _tick(self) -> None:
        while True:
            due = monotonic() + _TICK_SECONDS
            await asyncio.sleep(_TICK_SECONDS)
            self.traffic.loop_delay = max(monotonic() - due - _TIMER_SECONDS, 0.0)
            self.wake()

    def wake(self) -> None:
        """Continue the held requests and responses that need not wait any more."""
        for connection in list(self._pool.held):
            connection.wake()
        self.progressed()
        self._log_release()

    def _log_release(self) -> None:
        """Log the start and the end of a release, because the engine may be down and miss both."""
        was_released, self._is_released = self._is_released, self.route.standby.released_at < inf
        if self._is_released and not was_released:
            log.warning("the clients go on without the standby, until it has caught up")
        elif was_released and not self._is_released:
            log.info("the release of the clients has ended")

    def _holds_changed(self) -> None:
        if self._release is not None:
            self._release.cancel()
        at = self.route.holds.release_at
        self._release = asyncio.get_running_loop().call_at(at, self._abandon) if at < inf else None
        self.wake()

    def _abandon(self) -> None:
        log.warning("the time limit of the switchover has passed, so the clients continue on the same cluster")
        self.route.holds.release()
        self._holds_changed()
        self.news.set()
