"""Kafka cluster: bootstrap, metadata, and requests to the responsible broker.

A cluster has control connections for each broker. Fetching and writing use separate connections
(`open`), so that they do not block each other.
"""

import asyncio
import random
from collections.abc import Callable, Collection, Coroutine, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, TypeVar

from kafka.protocol.metadata.api_versions import ApiVersionsRequest, ApiVersionsResponse
from kafka.protocol.metadata.metadata import MetadataRequest, MetadataResponse

from clusterlink_engine import __version__
from clusterlink_engine.base.address import format_address, parse_address
from clusterlink_engine.base.aio import Turns, wait_for
from clusterlink_engine.base.errors import (
    ClusterTimeoutError,
    ClusterUnavailableError,
    KafkaError,
    ProtocolViolationError,
    Side,
    WrongClusterError,
)
from clusterlink_engine.base.retries import Backoff
from clusterlink_engine.security import expiry, oauth_client, proxy
from clusterlink_engine.security.connection import Security, Tls
from clusterlink_engine.security.validity import Expiry
from clusterlink_engine.wire import rpc
from clusterlink_engine.wire.arrivals import Share
from clusterlink_engine.wire.auth import Authenticator
from clusterlink_engine.wire.capabilities import METADATA_VERSIONS, Capabilities
from clusterlink_engine.wire.connection import CLIENT_ID, MAX_RESPONSE_BYTES, Connection, choose_version
from clusterlink_engine.wire.connection_limits import ConnectionLimits
from clusterlink_engine.wire.control_connections import ControlConnections
from clusterlink_engine.wire.dialing import Dialer
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.frames import FramePool
from clusterlink_engine.wire.last_result import LastResult
from clusterlink_engine.wire.metadata import Metadata, TopicInfo, metadata_of, names_of
from clusterlink_engine.wire.protocol.primitives import compact_string
from clusterlink_engine.wire.racing import first_of
from clusterlink_engine.wire.tls import Contexts
from clusterlink_proto.link.addresses import bootstrap_addresses

# From this version on, ApiVersions contains the intended broker (KIP-1242, Kafka 4.4). Any other
# broker responds with this error code.
_MISROUTED_VERSION, _REBOOTSTRAP_REQUIRED = 5, 129

# Maximum number of advertised addresses to try in addition to the bootstrap servers.
_MAX_ADDRESSES = 16

# Seconds before the next address is tried in parallel. Over a long distance, a connection with TLS and
# SCRAM takes about as long.
_HEAD_START_SECONDS = 1.0

# Seconds before a request for any broker is sent to a second one.
_HEDGE_SECONDS = 2.0

# The same for all reads, whose responses can be large: Metadata, FindCoordinator, DescribeAcls and DescribeConfigs.
_LATEST_HEDGE_SECONDS = 5.0
_READS = frozenset({3, 10, 29, 32})

# Seconds for which a request follows a controller that moves. ZooKeeper notices a dead one after 18 s by default.
_CONTROLLER_SECONDS = 25.0

# Maximum size of a metadata response without topics, for the maximum number of brokers.
_MAX_BYTES_WITHOUT_TOPICS = 1024 * 1024

Result = TypeVar("Result")


class Cluster:
    """Client for one Kafka cluster.

    Attributes:
        side: Side of the link that the cluster is on.
        cluster_id: Expected cluster id. If it is empty, it is set by the first metadata response.
        last_responder: Advertised address of the broker that returned the last metadata. Empty if it is
            unknown, because a bootstrap server can be a second name of a broker, or lead to any.
        timeout: Timeout of a request in seconds.
        avoided_id: Id of a cluster that is probably the wrong one. A connector that leads there is passed over.
        refusal: Error that each new connection gets, because the cluster must not be used. None if it may.
        leader_epochs: Epochs with which `admin.partitions` reads log ends, by topic and partition. They can be stale.
        turns: Share of the event loop for processing the records of all brokers together.
    """

    def __init__(
        self,
        side: Side,
        bootstrap_servers: Sequence[str],
        security: Security,
        *,
        cluster_id: str = "",
        timeout: float = 30.0,
    ) -> None:
        self.side = side
        self.cluster_id = cluster_id
        self.last_responder = ""
        self.avoided_id = ""
        self.refusal: KafkaError | None = None
        self.leader_epochs: dict[tuple[str, int], int] = {}
        self.turns = Turns()
        self._bootstrap = _bootstrap(bootstrap_servers, security.security_protocol)
        self._authenticator = Authenticator(security.sasl, side, security.via) if security.sasl is not None else None
        self._tls = Contexts(security.tls or Tls(), side) if security.uses_tls else None
        self._security = security
        # The proxy decides which broker has an address, and the CAs decide which chain is verified.
        self._trust = security.via, security.tls.ca_pem if security.tls is not None else ""
        self.timeout = timeout
        self._brokers: dict[int, tuple[str, int]] = {}
        self._last_metadata: LastResult[Metadata] = LastResult()
        self._last_other: LastResult[Metadata] = LastResult()
        self._last_names: LastResult[list[str]] = LastResult()
        self._dialer = Dialer(security.via)
        self._share = Share()
        self._limits = ConnectionLimits(self._share) if side is Side.REMOTE else None
        self._control = ControlConnections(self.open)
        self._connections: list[Connection] = []  # The compiled class has no weak references.
        self._bootstrapped: Connection | None = None
        self._connecting: asyncio.Event | None = None  # Set when the first attempt to replace it has ended.
        # Connection to the controller of a cluster with ZooKeeper. Its responses can take long, so it has its own.
        self._controller: Connection | None = None
        self._controller_lock = asyncio.Lock()

    def __repr__(self) -> str:
        return f"<Cluster {self.side} {self.cluster_id or '?'}, {len(self._control)} control connections>"

    @property
    def bootstrap_servers(self) -> list[str]:
        """Addresses from the settings, for commands that users run."""
        return [format_address(*address) for address in self._bootstrap]

    @property
    def brokers(self) -> Mapping[int, tuple[str, int]]:
        """Addresses of the brokers by node id, according to the last metadata."""
        return self._brokers

    def presented(self) -> list[Expiry]:
        """Return the certificates that the current brokers and the token endpoint have last presented to this process."""
        use, sasl, found = f"{self.side}_cluster", self._security.sasl, []
        if self._tls is not None:
            addresses = {format_address(*address) for address in (*self._bootstrap, *self._brokers.values())}
            found += expiry.SERVERS.of(self._trust, use, addresses)
        if sasl is not None and sasl.oauth is not None:
            found += oauth_client.presented(sasl.oauth, self._security.via, f"{use}.sasl.oauth")
        return found

    async def metadata(self, topics: Iterable[str]) -> Metadata:
        """Return the id of the cluster, its brokers and the named topics, from any broker.

        Unchanged metadata are the same object as in the last call, so do not change the result.

        Raises:
            WrongClusterError: The cluster id differs from the expected one.
            KafkaError: No broker responded.
        """
        wanted = set(topics)

        async def ask() -> tuple[Connection, int, memoryview]:
            connection = await self._any()
            return connection, *await self._ask_metadata(connection, wanted)

        try:
            connection, version, body = await self._read_anywhere(ask)
            read = partial(self._read_metadata, connection, wanted, version, body)
            found = await self._last_metadata.of(body, read)
        except KafkaError:
            self.ask_another()
            raise
        self._know(found.brokers, connection)
        self._control.keep_only(self._brokers)
        advertised = [format_address(*address) for address in self._brokers.values()]
        is_known = connection.address in advertised
        self.last_responder = connection.address if is_known else advertised[0] if len(advertised) == 1 else ""
        return found

    async def topics(self, names: Collection[str]) -> dict[str, TopicInfo]:
        """Return the metadata of topics from any broker, without changing the stored metadata.

        A topic that does not exist is missing, or has an error code.

        Raises:
            WrongClusterError: See `metadata`.
            KafkaError: No broker responded.
        """

        async def ask() -> Metadata:
            connection = await self._any()
            found = await self._read_metadata(connection, names, *await self._ask_metadata(connection, names))
            self._know(found.brokers, connection)
            return found

        try:
            return (await self._read_anywhere(ask)).topics
        except KafkaError:
            self.ask_another()
            raise

    def _know(self, brokers: dict[int, tuple[str, int]], witness: Connection) -> None:
        """Take the brokers from metadata, and give up the requests that wait for one that has left the cluster.

        The kernel of a broker that hangs still acknowledges packets, so they would wait until their time limit.
        """
        if brokers != self._brokers:
            left = {format_address(*address) for node, address in self._brokers.items() if node not in brokers}
            for connection in self._connections:
                if connection.address in left and connection.pending and connection is not witness:
                    connection.give_up("has left its cluster", 0.0)
        self._brokers = brokers

    async def metadata_at(self, node: int, topics: Collection[str]) -> Metadata:
        """Return what one broker knows of topics, without changing the stored metadata.

        Raises:
            KafkaError: The broker does not respond, or belongs to another cluster.
        """
        connection = await self.controlled(node, MetadataRequest.API_KEY)
        version, body = await self._ask_metadata(connection, topics)
        return await self._last_other.of(body, partial(self._read_metadata, connection, topics, version, body))

    async def prefer(self, node: int) -> None:
        """Send later metadata requests to this broker.

        Raises:
            KafkaError: The broker is unknown or unreachable.
        """
        connection = await self.open(node)
        self.ask_another()
        self._bootstrapped = connection

    async def unchanged(self, topic_ids: Mapping[str, str]) -> set[str]:
        """Return the topics that still have these ids.

        Settings and committed offsets belong to a name, so after a topic was re-created, they are those of the new topic.
        Topic ids are never reused. So if the id is correct after such values were read, it was correct before.

        Raises:
            KafkaError: See `topics`.
        """
        found = await self.topics(topic_ids.keys()) if topic_ids else {}
        return {name for name, topic in found.items() if not topic.error and topic.topic_id == topic_ids.get(name)}

    async def topic_names(self) -> list[str]:
        """Return the sorted names of all topics that the engine may describe, without internal topics.

        Raises:
            KafkaError: No broker responded.
        """

        async def ask() -> tuple[Connection, int, memoryview]:
            connection = await self._any()
            return connection, *await self._ask_metadata(connection, None)

        connection, version, body = await self._read_anywhere(ask)

        async def read() -> list[str]:
            cluster_id, names = await rpc.decoded(connection, MetadataResponse, body, version, names_of)
            self._check_cluster_id(cluster_id)
            found: list[str] = names
            return found

        return await self._last_names.of(body, read)

    async def call(
        self,
        node: int,
        request: Any,
        response: Any,
        versions: tuple[int, int],
        *,
        timeout: float | None = None,
        use: Callable[[Any], Any] = lambda reply: reply,
        last: LastResult[Any] | None = None,
    ) -> Any:
        """Send a request to a broker over its control connection. The node id -1 means any broker.

        Args:
            node: Node id from the metadata, or -1 for any broker.
            request: Message of kafka-python.
            response: Class of the response.
            versions: Lowest and highest version that the caller supports.
            timeout: Time limit in seconds, or None for the default of the cluster.
            use: Converts the response to the result. Set it if a cluster determines the amount of
                work, because it runs in a thread for a large response.
            last: Last result of a request that is repeated.

        Raises:
            KafkaError: The broker is unknown or unreachable, or supports none of the versions.
        """

        async def ask() -> Any:
            connection = await self.controlled(node, request.API_KEY)
            version = choose_version(connection, request.API_KEY, *versions)
            return await rpc.call(connection, request, response, version, timeout=timeout, use=use, last=last)

        return await (self._read_anywhere(ask) if node < 0 and request.API_KEY in _READS else ask())

    async def call_controller(
        self, request: Any, response: Any, versions: tuple[int, int], codes: Callable[[Any], Iterable[int]]
    ) -> Any:
        """Send a request that only the controller can process.

        With KRaft, any broker forwards it. With ZooKeeper, other brokers return NOT_CONTROLLER and do nothing, so the
        request is repeated at the controller. If none is found in time, the last response is returned.

        Args:
            request: See `call`.
            response: See `call`.
            versions: See `call`.
            codes: Returns the error codes of all results in a response.

        Raises:
            KafkaError: See `call`.
        """
        backoff, clock = Backoff(0.05, 1.0), asyncio.get_running_loop().time
        give_up_at = clock() + _CONTROLLER_SECONDS
        connection = self._controller if self._controller and self._controller.is_open else await self._any()
        while True:
            reply = await rpc.call(
                connection, request, response, choose_version(connection, request.API_KEY, *versions)
            )
            if set(codes(reply)) != {Code.NOT_CONTROLLER}:
                return reply
            refusing = connection
            while connection is refusing:
                if clock() > give_up_at:
                    return reply
                backoff.failed(f"{refusing.address} returns NOT_CONTROLLER.")
                await backoff.wait()
                try:
                    connection = await self._find_controller(refusing)
                except ClusterUnavailableError:
                    self.ask_another()  # The metadata name a controller that has died, or none.

    async def _find_controller(self, refusing: Connection) -> Connection:
        """Return a connection to the broker that the metadata name as the controller, other than `refusing`.

        Raises:
            KafkaError: The broker is unknown or unreachable.
        """
        async with self._controller_lock:
            if self._controller is refusing:
                self._controller = None
                refusing.retire()
                self.ask_another()
            if self._controller is None or not self._controller.is_open:
                connection = await self._any()
                found = await self._read_metadata(connection, (), *await self._ask_metadata(connection, ()))
                self._know(found.brokers, connection)
                self._controller = await self.open(found.controller)
            return self._controller

    async def capabilities(self) -> Capabilities:
        """Return what the cluster can do, according to any broker.

        Raises:
            KafkaError: No broker could be reached.
        """
        return Capabilities(self.side, (await self._any()).versions)

    async def offers(self, node: int, api_key: int) -> bool:
        """Return whether a broker offers an API. The node id -1 means any broker.

        Raises:
            KafkaError: The broker is unknown or unreachable.
        """
        return api_key in (await self.controlled(node, api_key)).versions

    async def hedged(self, ask: Callable[[], Coroutine[Any, Any, Result]], seconds: float = _HEDGE_SECONDS) -> Result:
        """Run a request that any broker can process and that changes nothing. If it takes long, ask another one too.

        Otherwise a broker that hangs would delay the caller until the time limit of the request.

        Raises:
            KafkaError: Both attempts failed.
        """

        async def ask_again() -> Result:
            self.ask_another()
            return await ask()

        return await first_of([ask, ask_again], seconds)

    async def _read_anywhere(self, ask: Callable[[], Coroutine[Any, Any, Result]]) -> Result:
        """Run a read so that one broker that hangs delays no task for long."""
        return await (self.hedged(ask, _LATEST_HEDGE_SECONDS) if len(self._brokers) > 1 else ask())

    async def open(self, node: int, frames: FramePool | None = None) -> Connection:
        """Open a separate connection to a broker. It receives responses into buffers of `frames`.

        Raises:
            KafkaError: The broker is unknown or unreachable.
        """
        address = self._brokers.get(node)
        if address is None:
            raise ClusterUnavailableError(f"Broker {node} of the {self.side} cluster is unknown.", side=self.side)
        connection = await self._open(*address, frames)
        try:
            await self._check_node(connection, node)
        except BaseException:
            connection.close()
            raise
        return connection

    async def open_any(self) -> Connection:
        """Open a separate connection to any broker. Each known address is tried once, in random order.

        An address that does not respond delays the next one only by a second.

        Raises:
            WrongClusterError: No address leads to this cluster, and at least one leads to a
                different one.
            KafkaError: No address is reachable.
        """
        advertised = [address for address in self._brokers.values() if address not in self._bootstrap]
        addresses = [*dict.fromkeys(self._bootstrap), *random.sample(advertised, min(len(advertised), _MAX_ADDRESSES))]
        random.shuffle(addresses)
        wrong: list[WrongClusterError] = []

        async def attempt(host: str, port: int) -> Connection:
            try:
                return await self._open(host, port)
            except WrongClusterError as error:
                wrong.append(error.again())
                raise

        try:
            return await first_of([partial(attempt, *address) for address in addresses], _HEAD_START_SECONDS)
        except KafkaError:
            if not wrong:
                raise
        raise wrong.pop()

    async def reach(self, host: str, port: int) -> None:
        """Test an address: connect, authenticate and close the connection.

        Raises:
            KafkaError: The address is unreachable, or the broker rejects the connection.
        """
        (await self._open(host, port)).close()

    def ask_another(self) -> None:
        """Use a different broker for later metadata requests, because the current one may be out of date."""
        connection, self._bootstrapped = self._bootstrapped, None
        if connection is not None:
            connection.retire()

    def close(self) -> None:
        """Close the control connections."""
        for connection in (self._bootstrapped, self._controller):
            if connection is not None:
                connection.close()
        self._control.keep_only(())
        self._bootstrapped = self._controller = None

    @staticmethod
    async def _ask_metadata(connection: Connection, topics: Collection[str] | None) -> tuple[int, memoryview]:
        """Request metadata for the named topics, or for all, and return the version and the raw response.

        Raises:
            KafkaError: The request failed.
        """
        wanted = (
            None if topics is None else [MetadataRequest.MetadataRequestTopic(name=name) for name in sorted(topics)]
        )
        request = MetadataRequest(
            topics=wanted, allow_auto_topic_creation=False, include_topic_authorized_operations=False
        )
        version = choose_version(connection, request.API_KEY, *METADATA_VERSIONS)
        await connection.drain()
        most = MAX_RESPONSE_BYTES if topics is None or topics else _MAX_BYTES_WITHOUT_TOPICS
        return version, await rpc.ask(connection, request, version, most=most)

    async def _read_metadata(
        self, connection: Connection, wanted: Collection[str], version: int, body: memoryview
    ) -> Metadata:
        """Decode a metadata response for the wanted topics, and check that it belongs to this cluster.

        Raises:
            WrongClusterError: It belongs to a different cluster.
            KafkaError: It cannot be decoded.
        """
        use = partial(metadata_of, wanted=frozenset(wanted))
        found: Metadata = await rpc.decoded(connection, MetadataResponse, body, version, use)
        self._check_cluster_id(found.cluster_id)
        return found

    def _check_cluster_id(self, found: str) -> None:
        if not self.cluster_id:
            self.cluster_id = found
        elif found != self.cluster_id:
            text = (
                f"The {self.side} cluster has the id {found or '(none)'}, but {self.cluster_id} was expected; "
                "check the bootstrap servers."
            )
            raise WrongClusterError(text, side=self.side, found=found)

    async def _any(self) -> Connection:
        """Return the shared connection for metadata.

        Callers wait briefly for the first one, because a step of 250 topics would otherwise open 250 connections. They do not
        wait for its result, which may be the timeout of a cluster that has returned since.
        """
        if self._bootstrapped is not None and self._bootstrapped.is_open:
            return self._bootstrapped
        if self._connecting is not None:
            await wait_for(self._connecting, _HEAD_START_SECONDS)
            return await self._connected()
        connecting = self._connecting = asyncio.Event()
        try:
            return await self._connected()
        finally:
            self._connecting = None
            connecting.set()

    async def _connected(self) -> Connection:
        if self._bootstrapped is not None and self._bootstrapped.is_open:
            return self._bootstrapped
        connection = await self.open_any()
        # Another caller has connected in the meantime.
        if self._bootstrapped is not None and self._bootstrapped.is_open:
            connection.close()
            return self._bootstrapped
        self._bootstrapped = connection
        return connection

    async def controlled(self, node: int, api_key: int) -> Connection:
        """Return the shared connection for requests of an API to a broker. The node id -1 means any broker.

        Raises:
            KafkaError: The broker is unknown or unreachable.
        """
        return await (self._any() if node < 0 else self._control.get(node, api_key))

    async def _open(self, host: str, port: int, frames: FramePool | None = None) -> Connection:
        if self.refusal is not None:
            raise self.refusal.again()
        if self._limits is None:
            return await self._open_now(host, port, frames)
        async with self._limits.opening():
            connection = await self._open_now(host, port, frames)
            self._limits.opened(connection)
            return connection

    async def _open_now(self, host: str, port: int, frames: FramePool | None) -> Connection:
        tls = await self._tls.current() if self._tls is not None else None
        connection = await Connection.open(
            self.side,
            host,
            port,
            timeout=self.timeout,
            frames=frames,
            tls=tls,
            dialer=self._dialer,
            share=self._share,
        )
        self._connections = [connection, *(each for each in self._connections if each.is_open)]
        try:
            if tls is not None:
                expiry.SERVERS.note(self._trust, expiry.chain_of(connection.tls), connection.address)
            connection.versions = await self._api_versions(connection)
            Capabilities(self.side, connection.versions).require_metadata()
            if self._authenticator is not None:
                await self._authenticator.authenticate(connection)
            await self._check_cluster(connection)
        except ClusterUnavailableError as error:
            # A broker that requires a login closes the connection at the first request after ApiVersions.
            is_closed = connection.versions and not connection.is_open
            connection.close()
            if self._authenticator is None and is_closed and not isinstance(error, ClusterTimeoutError):
                raise ClusterUnavailableError(
                    f"{error} If it requires a login, set the security protocol of the {self.side} cluster to "
                    "SASL_PLAINTEXT or SASL_SSL.",
                    side=self.side,
                ) from error
            raise
        except BaseException:
            connection.close()
            raise
        return connection

    async def _check_cluster(self, connection: Connection) -> None:
        """Check where a new connection leads. IP addresses are reused, and connectors can run at the wrong site."""
        via = self._security.via
        port = connection.local_port if via is not None and via.is_hub else 0
        is_first = not self.cluster_id
        try:
            await self._read_metadata(connection, (), *await self._ask_metadata(connection, ()))
        except WrongClusterError as error:
            if port and proxy.saw_cluster(port, is_expected=False):
                raise ClusterUnavailableError(f"One connector is passed over. {error}", side=self.side) from error
            raise
        if port and (not self.avoided_id or self.cluster_id != self.avoided_id):
            proxy.saw_cluster(port, is_expected=True)
        elif port and is_first and proxy.saw_cluster(port, is_expected=False):
            self.cluster_id = ""
            raise ClusterUnavailableError("One connector is passed over. It reaches the local cluster.", side=self.side)

    async def _check_node(self, connection: Connection, node: int) -> None:
        """Check that the connection leads to the intended broker, because its address may belong to another one now.

        Brokers before Kafka 4.4 do not support this. The check follows the authentication, because
        brokers perform it only then.

        Raises:
            ClusterUnavailableError: It leads to another broker.
            KafkaError: The request failed.
        """
        if connection.versions.get(ApiVersionsRequest.API_KEY, (0, 0))[1] < _MISROUTED_VERSION or not self.cluster_id:
            return
        texts = (CLIENT_ID, __version__, self.cluster_id)
        body = [*map(compact_string, texts), node.to_bytes(4, "big", signed=True), b"\0"]
        await connection.drain()
        response = await connection.send(ApiVersionsRequest.API_KEY, _MISROUTED_VERSION, body, flexible=True)
        if int.from_bytes(response[:2], "big") == _REBOOTSTRAP_REQUIRED:
            raise ClusterUnavailableError(
                f"{connection.address} is no longer broker {node} of the {self.side} cluster {self.cluster_id}. If "
                "this persists, check the DNS records and advertised.listeners of its brokers.",
                side=self.side,
            )

    async def _api_versions(self, connection: Connection) -> dict[int, tuple[int, int]]:
        request = ApiVersionsRequest(client_software_name=CLIENT_ID, client_software_version=__version__)
        await connection.drain()
        version = 3
        body = await rpc.ask(connection, request, version)
        # The version of the rest depends on the error (KIP-511).
        if int.from_bytes(body[:2], "big") == Code.UNSUPPORTED_VERSION:
            version = 0
            body = await rpc.ask(connection, request, version)
        if code := int.from_bytes(body[:2], "big", signed=True):
            raise broker_error(code, f"ApiVersions of {connection.address}", self.side)
        response = await rpc.decoded(connection, ApiVersionsResponse, body, version)
        return {entry.api_key: (entry.min_version, entry.max_version) for entry in response.api_keys}


def _bootstrap(servers: Sequence[str], protocol: str) -> list[tuple[str, int]]:
    return [parse_address(server) for server in bootstrap_addresses(servers, protocol)] if servers else []


def as_many(cluster: Cluster, what: str, results: Sequence[Result], count: int) -> Sequence[Result]:
    """Check the number of results. Such results have no names and are in the order of the request.

    Raises:
        ProtocolViolationError: The number of results is wrong.
    """
    if len(results) != count:
        raise ProtocolViolationError(
            f"A broker of the {cluster.side} cluster returned {len(results)} results for {what}, but {count} were "
            "expected.",
            side=cluster.side,
        )
    return results
