"""Clients see one cluster that never changes: the gateway's addresses, fixed ids, and no leader epochs.

With a real address, a client would go past the gateway. With a new topic id, some clients stop for good. With a leader
epoch below the one that they know, they stall or read a topic again.
"""

import re
import struct
from collections.abc import Callable, Generator, Iterable
from typing import Any

from kafka.protocol.admin.cluster import DescribeClusterResponse
from kafka.protocol.metadata.find_coordinator import FindCoordinatorResponse
from kafka.protocol.metadata.metadata import MetadataRequest, MetadataResponse

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import Exchange, Forward, Frame, RefusalError, Reply, Request, Send
from clusterlink_engine.gateway.patching import NO_EPOCH, Patches, patch_request, rewriter
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.framing import SIZE
from clusterlink_engine.wire.protocol.reader import Reader

_CLUSTER_ID = re.compile(r"[\w.-]{1,64}", re.ASCII)

_FLEXIBLE_SINCE = 9
_CLUSTER_ID_SINCE = 2
_SEVERAL_COORDINATORS_SINCE = 4
_BROKER_ENDPOINTS = 1  # The other type of endpoints is that of controllers (KIP-919).

MAX_COORDINATORS = 20_000
"""Maximum number of keys in a FindCoordinator request, because all clients wait while its response is decoded."""

# Limits of the fields of a Metadata response before its topics.
_MAX_BROKERS, _MAX_HEAD_BYTES = 10_000, 1024 * 1024

# Metadata of version 4, without a client id, for no topics and without creating any.
_BROKERS_REQUEST = struct.pack(">ihhihib", 15, 3, 4, 0, -1, 0, 0)


def find_brokers(route: RouteView) -> Generator[Send, Frame, None]:
    """Ask for the brokers of the active cluster, with the login of the connection's client.

    Raises:
        RefusalError: The broker belongs to another cluster.
    """
    request = Request(bytearray(_BROKERS_REQUEST), 0)
    response = request.decode_response(MetadataResponse, (yield Send(request.frame)))
    _learn(route, response.cluster_id, response.brokers)


def _learn(route: RouteView, cluster_id: str | None, brokers: Iterable[Any]) -> None:
    expected = route.desired.active_cluster_id
    if expected and cluster_id != expected:
        # A damaged length makes other fields a part of the id, and they must not reach the log.
        other = f'the cluster "{cluster_id}"' if _CLUSTER_ID.fullmatch(cluster_id or "") else "another cluster"
        raise RefusalError(
            f'its broker belongs to {other}, not to "{expected}"; correct the bootstrap servers in the settings of '
            "the gateway"
        )
    route.learn_brokers({broker.node_id: (broker.host, broker.port) for broker in brokers})


def _shown(route: RouteView, broker_id: int, entry: Any) -> bool:
    """Put the gateway's address for a broker into a message. Return False if the engine has not given it a port yet."""
    port = route.desired.broker_ports.get(broker_id)
    entry.host, entry.port = ("", -1) if port is None else (route.advertised_host, port)
    return port is not None


def metadata(request: Request, route: RouteView, _: Client) -> Exchange:
    """Translate Metadata. Its response is streamed."""
    if route.active_ids:
        patch_request(request, MetadataRequest, {"topic_id": route.active_topic_id})
    yield Forward(request.frame, reply=Reply.RELAY, rewrite=_Metadata(request, route).rewrite)
    return None


class _Metadata:
    """Rewriter of a Metadata response.

    Only its head changes in size: the fields before the topics. So the head is collected, and decoded as a response without
    topics. The rest is patched while it passes.
    """

    def __init__(self, request: Request, route: RouteView) -> None:
        self._request, self._route = request, route
        self._is_flexible = request.version >= _FLEXIBLE_SINCE
        self._head: bytes | None = b""  # None after it was returned.
        self._rest: Callable[[bytes], bytearray] | None = None

    def rewrite(self, chunk: bytes) -> Frame:
        """Take the next chunk of the frame, and return the bytes that the client can get now.

        Raises:
            RefusalError: The broker belongs to another cluster.
            ValueError: The response is malformed.
        """
        if self._head is None:
            return chunk if self._rest is None else self._rest(chunk)
        data = self._head = self._head + chunk
        if len(data) < SIZE.size:
            return b""
        size = SIZE.size + SIZE.unpack_from(data)[0]
        try:
            end = self._end_of_head(Reader(memoryview(data), _MAX_BROKERS))
        except (ValueError, IndexError, struct.error) as error:
            if len(data) < min(size, _MAX_HEAD_BYTES):
                return b""
            raise ValueError("the response has no valid list of brokers") from error
        self._head = None
        patches: Patches = {"leader_epoch": NO_EPOCH, "topic_id": self._route.virtual_topic_id}
        self._rest = rewriter(MetadataResponse, self._request.version, patches, "topics", size - end)
        head = self._translated(data[:end])
        return b"".join((SIZE.pack(len(head) + size - end), head, self.rewrite(data[end:])))

    def _end_of_head(self, reader: Reader) -> int:
        version, text = self._request.version, reader.text if self._is_flexible else reader.old_text
        reader.skip(SIZE.size + 4)  # Correlation id.
        if self._is_flexible:
            reader.tags()
        reader.skip(4 if version >= 3 else 0)  # Throttle time.
        for _ in range(reader.array(_MAX_BROKERS) if self._is_flexible else reader.old_array(_MAX_BROKERS)):
            reader.skip(4)  # Id.
            text()  # Host.
            reader.skip(4)  # Port.
            if version >= 1:
                text()  # Rack.
            if self._is_flexible:
                reader.tags()
        if version >= _CLUSTER_ID_SINCE:
            text()
        reader.skip(4 if version >= 1 else 0)  # Controller.
        return reader.position

    def _translated(self, head: bytes) -> bytes:
        """Return the head for the client, without the size of the frame."""
        request, route = self._request, self._route
        # No topics, the authorized operations of versions 8 to 10, and no tagged fields.
        operations = bytes(4 if 8 <= request.version <= 10 else 0)
        tail = b"\1" + operations + b"\0" if self._is_flexible else bytes(4) + operations
        response = request.decode_response(MetadataResponse, head + tail)
        if request.version >= _CLUSTER_ID_SINCE:
            _learn(route, response.cluster_id, response.brokers)
        if route.generation > 1:
            _add_former_brokers(route, response)
        response.brokers = [broker for broker in response.brokers if _shown(route, broker.node_id, broker)]
        response.cluster_id = route.desired.cluster_id
        return request.response(response)[SIZE.size : -len(tail)]


def _add_former_brokers(route: RouteView, response: Any) -> None:
    """List the ids that the active cluster lacks. Their ports lead to any broker, which says that it is not the leader.

    Clients cope badly with an id that vanishes. librdkafka fails the transaction that uses it, and can hang in the abort.
    Java's admin client waits for it (KAFKA-20673), so Kafka Streams stands still. franz-go interrupts its join.
    """
    missing = set(route.desired.broker_ports) - {broker.node_id for broker in response.brokers}
    response.brokers = [
        *response.brokers,
        *(MetadataResponse.MetadataResponseBroker(node_id=node, rack=None) for node in sorted(missing)),
    ]


def describe_cluster(request: Request, route: RouteView, _: Client) -> Exchange:
    """Translate DescribeCluster. Controllers have no address at the gateway, so they are never listed."""
    response = request.decode_response(DescribeClusterResponse, (yield Send(request.frame)))
    brokers = response.brokers if response.endpoint_type == _BROKER_ENDPOINTS else []
    response.brokers = [broker for broker in brokers if _shown(route, broker.broker_id, broker)]
    response.cluster_id = response.cluster_id and route.desired.cluster_id
    return request.response(response)


def find_coordinator(request: Request, route: RouteView, _: Client) -> Exchange:
    """Translate FindCoordinator."""
    if request.version >= _SEVERAL_COORDINATORS_SINCE:
        reader = request.begin_body(is_flexible=True)
        reader.skip(1)  # Type of the keys.
        if reader.varint() - 1 > MAX_COORDINATORS:
            raise RefusalError(f"it has asked for more than {MAX_COORDINATORS:,} coordinators at once")
    response = request.decode_response(FindCoordinatorResponse, (yield Forward(request.frame)))
    for found in response.coordinators if request.version >= _SEVERAL_COORDINATORS_SINCE else [response]:
        if not _shown(route, found.node_id, found) and not found.error_code:
            found.error_code, found.node_id = Code.COORDINATOR_NOT_AVAILABLE, -1
    return request.response(response)
