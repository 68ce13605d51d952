"""gRPC servers of the engine: the API for users, health and reflection, and the service for other processes."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Any

from grpc import aio
from grpc_health.v1 import health, health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha import reflection

from clusterlink_engine.api import convert
from clusterlink_engine.api.access import is_of_gateway
from clusterlink_engine.api.admission import Admission
from clusterlink_engine.api.audit import Method, accept_caller, audited
from clusterlink_engine.api.calls import FORWARDED, RELAYED, Calls, LeaseStatus
from clusterlink_engine.api.certificates import Certificates
from clusterlink_engine.api.errors import FailedCall
from clusterlink_engine.api.listeners import add_address
from clusterlink_engine.api.methods import methods_of
from clusterlink_engine.api.peers.service import Peers
from clusterlink_engine.api.peers.transport import KEEPALIVE, PeerTransport
from clusterlink_engine.api.request_limits import check_secrets
from clusterlink_engine.base.address import format_address, parse_address
from clusterlink_engine.events.journal import Journal
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.settings import Api
from clusterlink_proto import rpc, v1

# Limits for each connection, and for the number of connections. Clients reconnect after an idle
# connection was closed.
_FOR_USERS = [
    ("grpc.max_concurrent_streams", 64),
    ("grpc.max_connection_idle_ms", 10_000),
    ("grpc.max_allowed_incoming_connections", 500),
    ("grpc.server_handshake_timeout_ms", 5_000),
]


# Clients send pings to notice a machine that has vanished.
_PINGS = ("grpc.http2.min_ping_interval_without_data_ms", 500)


class Server:
    """gRPC services for users and for other processes of the engine.

    Every process authenticates its own callers.

    Attributes:
        address: `host:port` or socket for users, available after `listen`.
        calls: Methods of the API.
    """

    def __init__(
        self,
        api: Api,
        peer_transport: PeerTransport,
        peers: Peers,
        leader_place: Callable[[], str],
        journal: Journal,
        standing: LeaseStatus | None = None,
    ) -> None:
        """Configure the servers.

        Args:
            api: Settings of the API.
            peer_transport: Connections between the processes.
            peers: Service for the other processes.
            leader_place: Returns the address of the leader if it is another process, otherwise an
                empty text.
            journal: Takes the events of commands.
            standing: See there.

        Raises:
            SettingsError: A certificate is invalid.
        """
        self.address = ""
        self.calls = Calls(peer_transport, leader_place, standing)
        self._api = api
        self._peer_transport = peer_transport
        self._certificates = Certificates(api.tls, "api.tls") if api.tls is not None else None
        self._peers = peers
        self._journal = journal
        self._for_users: aio.Server | None = None
        self._for_processes: aio.Server | None = None
        self._health: Any = health.aio.HealthServicer()  # type: ignore[attr-defined] # the stubs lack it

    async def start(self) -> None:
        """Start the server for other processes, which have already authenticated their callers.

        Raises:
            SettingsError: The settings allow no connection between the processes.
        """
        server = self._for_processes = self._make(options=KEEPALIVE)
        server.add_generic_rpc_handlers((self._peers.handler(),))
        self._peer_transport.listen(server)
        await server.start()

    async def listen(self) -> None:
        """Start the server for users.

        Raises:
            InvalidArgumentError: The address is unavailable.
        """
        server = self._make(
            interceptors=[Admission(self._api, self._journal.add)],
            options=[("grpc.max_receive_message_length", self._api.max_message_bytes), *_FOR_USERS],
        )
        names = [service.full_name for service in v1.DESCRIPTOR.services_by_name.values()]
        health_pb2_grpc.add_HealthServicer_to_server(self._health, server)
        if self._api.is_local:
            reflection.enable_server_reflection([*names, health.SERVICE_NAME, reflection.SERVICE_NAME], server)
        port = add_address(server, self._api, self._certificates)
        await server.start()
        self._for_users = server
        self.address = self._api.listen
        if self._api.socket is None:
            host, _ = parse_address(self._api.listen)
            self.address = format_address(host, port)
        for name in ["", *names]:
            await self._health.set(name, health_pb2.HealthCheckResponse.SERVING)

    def lead(self, leader: Leader) -> None:
        """Execute calls in this process from now on, because it is the leader."""
        methods = methods_of(leader)
        self.calls.lead(
            {service: audited(service, _guarded(service, table, leader), leader) for service, table in methods.items()}
        )

    async def refuse(self, grace: float) -> None:
        """Reject new calls of users, and let current calls finish for at most `grace` seconds.

        Calls of other processes are still accepted, because they take over the shards of a stopping leader
        by its commands.
        """
        self.calls.refuse()
        await self._health.enter_graceful_shutdown()
        if self._for_users is not None:
            await self._for_users.stop(grace)
        await self.calls.wait()

    async def stop(self) -> None:
        """Stop all servers."""
        await asyncio.gather(
            *(server.stop(0) for server in (self._for_users, self._for_processes) if server is not None)
        )
        await self.calls.wait()
        await self._peer_transport.close()

    def _make(self, *, interceptors: Sequence[Admission] = (), options: Sequence[tuple[str, int]] = ()) -> aio.Server:
        server = aio.server(interceptors=interceptors, options=[("grpc.so_reuseport", 0), _PINGS, *options])
        for service in v1.DESCRIPTOR.services_by_name.values():
            methods = {name: self._handler(service.name, name) for name in service.methods_by_name}
            server.add_generic_rpc_handlers((rpc.handlers(service, methods),))
        return server

    def _handler(self, service: str, method: str) -> Callable[[Any, aio.ServicerContext[Any, Any]], Awaitable[Any]]:
        """Return the gRPC handler of a method."""

        async def call(request: Any, context: aio.ServicerContext[Any, Any]) -> Any:
            accept_caller(context.invocation_metadata() or ())
            came_by = next((key for key, _ in context.invocation_metadata() or () if key in (FORWARDED, RELAYED)), "")
            response = await self.calls.execute(
                service, method, request, timeout=context.time_remaining(), came_by=came_by
            )
            del request  # see `FailedCall`
            return await context.abort(*response) if isinstance(response, FailedCall) else response

        return call


def _guarded(service: str, methods: Mapping[str, Method], leader: Leader) -> dict[str, Method]:
    """Return methods that refuse stray secrets. Gateways are exempt, because their clients choose the reported names."""

    async def call(run: Method, request: Any) -> Any:
        known = leader.state.links.get(request.link.name) if isinstance(request, v1.UpdateLinkRequest) else None
        check_secrets(request, None if known is None else convert.link(known, None, None, 0, None))
        return await run(request)

    return {
        name: run if is_of_gateway(f"/{v1.DESCRIPTOR.package}.{service}/{name}") else partial(call, run)
        for name, run in methods.items()
    }
