"""Connections to the brokers of a route's clusters. No address comes from a client."""

import asyncio
import random
import socket
import ssl
from collections.abc import Iterable
from contextlib import ExitStack
from functools import partial

from clusterlink_engine.base.address import format_address, parse_address
from clusterlink_engine.base.aio import wait_for
from clusterlink_engine.gateway.certificates import Renewals
from clusterlink_engine.gateway.probe import Endpoint, problem_of
from clusterlink_engine.gateway.route import Address, RouteView
from clusterlink_engine.gateway.settings import GatewaySettings
from clusterlink_engine.gateway.stream import Events, Stream
from clusterlink_engine.security import pem
from clusterlink_engine.security.connection import TlsFiles
from clusterlink_engine.security.expiry import SERVERS, chain_of
from clusterlink_engine.security.renewal import CertificateFiles
from clusterlink_engine.security.validity import Expiry
from clusterlink_proto import v1

_CONNECT_SECONDS = 5.0

# Time between two looks at the certificates of all brokers, and time after which a broker counts as gone.
_VISIT_SECONDS, _GONE_SECONDS = 600.0, 1500.0

_USES: dict[int, str] = {v1.ROUTE_SIDE_REMOTE: "remote_cluster", v1.ROUTE_SIDE_LOCAL: "local_cluster"}


class Upstreams:
    """Both clusters of a route."""

    def __init__(self, settings: GatewaySettings, route: RouteView, renewals: Renewals) -> None:
        self._route = route
        self._settings = {v1.ROUTE_SIDE_REMOTE: settings.remote_cluster, v1.ROUTE_SIDE_LOCAL: settings.local_cluster}
        self._contexts: dict[int, ssl.SSLContext] = {}
        self._renewed = asyncio.Event()
        for side, upstream in self._settings.items():
            if upstream.tls is not None:
                files = CertificateFiles.of_cluster(_USES[side], upstream.tls)
                renewals.watch(files, partial(_context, upstream.tls), partial(self._use, side))
                self._contexts[side] = _context(upstream.tls)

    def _use(self, side: int, context: ssl.SSLContext) -> None:
        self._contexts[side] = context
        self._renewed.set()

    def presented(self) -> list[Expiry]:
        """Return the certificates that the brokers have presented last."""
        return [
            expiry
            for side, context in self._contexts.items()
            for expiry in SERVERS.of(context, _USES[side], max_age=_GONE_SECONDS)
        ]

    async def visit_brokers(self) -> None:
        """Connect to all active brokers from time to time, because the connections of clients outlive a renewal."""
        while True:
            await wait_for(self._renewed, _VISIT_SECONDS)
            self._renewed.clear()
            if self.active.tls is not None:
                await problem_of(self.active._replace(servers=tuple(self._route.active_brokers.values())))

    @property
    def active(self) -> Endpoint:
        """Cluster that the clients use."""
        desired = self._route.desired
        return self._endpoint(desired.active, desired.bootstrap_servers, desired.active_cluster_id, ())

    def target(self, mechanisms: Iterable[str]) -> Endpoint:
        """Return the cluster that is not active, for clients with these SASL mechanisms."""
        desired = self._route.desired
        side = v1.ROUTE_SIDE_LOCAL if desired.active == v1.ROUTE_SIDE_REMOTE else v1.ROUTE_SIDE_REMOTE
        return self._endpoint(side, desired.target_bootstrap_servers, desired.target_cluster_id, mechanisms)

    def _endpoint(
        self, side: v1.RouteSide.ValueType, changed: Iterable[str], cluster_id: str, mechanisms: Iterable[str]
    ) -> Endpoint:
        servers = tuple(map(parse_address, self._settings[side].bootstrap_servers or changed))
        return Endpoint(servers, self._contexts.get(side), cluster_id, frozenset(mechanisms))

    async def connect(self, events: Events, broker_id: int | None) -> tuple[Stream, Address]:
        """Connect to an active broker, and return the stream and its address. For an unknown id, any broker is used.

        Raises:
            OSError: No broker accepts the connection.
        """
        active, brokers = self.active, self._route.active_brokers
        others = list({*active.servers, *brokers.values()})
        random.shuffle(others)
        known = brokers.get(broker_id) if broker_id is not None else None
        failure: OSError = ConnectionError("the cluster has no address")
        for host, port in [known] if known is not None else others:
            try:
                async with asyncio.timeout(_CONNECT_SECONDS):
                    return await _open(events, host, port, active.tls), (host, port)
            except OSError as error:
                reason = str(error) or "there was no response; check the use of TLS in the settings"
                failure = ConnectionError(f"{format_address(host, port)}: {reason}")
        if known is not None and broker_id is not None:
            brokers.pop(broker_id, None)  # The broker may have another address now.
        raise failure


def _context(tls: TlsFiles) -> ssl.SSLContext:
    return pem.client_context(tls.pems(), accept_any_server_name=tls.accept_any_server_name)


async def _open(events: Events, host: str, port: int, context: ssl.SSLContext | None) -> Stream:
    connected = await _dial(host, port)
    if context is None:
        return Stream(connected, events)
    with connected:  # TLS takes it over, unless that fails.
        secured = context.wrap_socket(connected, server_hostname=host, do_handshake_on_connect=False)
        stream = Stream(secured, events)
    try:
        await stream.handshake()
        SERVERS.note(context, chain_of(secured), format_address(host, port))
    except BaseException:
        stream.abort()
        raise
    return stream


async def _dial(host: str, port: int) -> socket.socket:
    loop = asyncio.get_running_loop()
    failure = OSError(f"{host} has no address")
    try:  # A number needs no thread, which could be waiting for a name server.
        found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)
    except socket.gaierror:
        found = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except UnicodeError as error:
        raise failure from error
    for family, *_, address in found:
        try:
            with ExitStack() as unless_connected:
                dialing = unless_connected.enter_context(socket.socket(family))
                dialing.setblocking(False)
                await loop.sock_connect(dialing, address)
                unless_connected.pop_all()
                return dialing
        except OSError as error:
            failure = error
    raise failure
