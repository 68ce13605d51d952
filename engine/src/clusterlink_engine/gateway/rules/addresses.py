"""Clients see one cluster that never changes: the gateway's addresses, fixed ids, and no leader epochs.

With a real address, a client would go past the gateway. With a new topic id, some clients stop for good. With a leader
epoch below the one that they know, they stall or read a topic again.
"""

import re
import struct
from collections.abc import Generator, Iterable
from typing import Any

from kafka.protocol.admin.cluster import DescribeClusterResponse
from kafka.protocol.metadata.find_coordinator import FindCoordinatorResponse
from kafka.protocol.metadata.metadata import MetadataRequest, MetadataResponse

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import Exchange, Frame, RefusalError, Request, Send
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.wire.error_codes import Code

NO_EPOCH = -1

_CLUSTER_ID = re.compile(r"[\w.-]{1,64}", re.ASCII)

_TOPIC_IDS_SINCE = 10
_CLUSTER_ID_SINCE = 2
_SEVERAL_COORDINATORS_SINCE = 4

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
    route.active_brokers.update({broker.node_id: (broker.host, broker.port) for broker in brokers})


def _shown(route: RouteView, broker_id: int, entry: Any) -> bool:
    """Put the gateway's address for a broker into a message. Return False if the engine has not given it a port yet."""
    port = route.desired.broker_ports.get(broker_id)
    entry.host, entry.port = ("", -1) if port is None else (route.advertised_host, port)
    return port is not None


def metadata(request: Request, route: RouteView, _: Client) -> Exchange:
    """Translate Metadata."""
    frame: Frame = request.frame
    if request.version >= _TOPIC_IDS_SINCE:
        asked = request.decode(MetadataRequest)
        for topic in asked.topics or ():
            topic.topic_id = route.active_ids.get(topic.topic_id, topic.topic_id)
        frame = request.with_body(asked)
    response = request.decode_response(MetadataResponse, (yield Send(frame)))
    if request.version >= _CLUSTER_ID_SINCE:
        _learn(route, response.cluster_id, response.brokers)
    if route.generation > 1:
        _add_former_brokers(route, response)
    response.brokers = [broker for broker in response.brokers if _shown(route, broker.node_id, broker)]
    response.cluster_id = route.desired.cluster_id
    for topic in response.topics:
        topic.topic_id = route.virtual_ids.get(topic.topic_id, topic.topic_id)
        for partition in topic.partitions:
            partition.leader_epoch = NO_EPOCH
    return request.response(response)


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
    """Translate DescribeCluster."""
    response = request.decode_response(DescribeClusterResponse, (yield Send(request.frame)))
    response.brokers = [broker for broker in response.brokers if _shown(route, broker.broker_id, broker)]
    response.cluster_id = route.desired.cluster_id
    return request.response(response)


def find_coordinator(request: Request, route: RouteView, _: Client) -> Exchange:
    """Translate FindCoordinator."""
    response = request.decode_response(FindCoordinatorResponse, (yield Send(request.frame)))
    for found in response.coordinators if request.version >= _SEVERAL_COORDINATORS_SINCE else [response]:
        if not _shown(route, found.node_id, found) and not found.error_code:
            found.error_code, found.node_id = Code.COORDINATOR_NOT_AVAILABLE, -1
    return request.response(response)
