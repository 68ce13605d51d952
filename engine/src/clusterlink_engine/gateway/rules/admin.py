"""Requests of admin clients that carry topic ids, producer ids or leader epochs, or that name a former broker."""

import struct
from collections.abc import Callable
from typing import Any

from kafka.protocol.admin.configs import DescribeConfigsRequest, DescribeConfigsResponse
from kafka.protocol.admin.topics import DeleteTopicsResponse
from kafka.protocol.admin.transactions import ListTransactionsRequest, ListTransactionsResponse

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import Exchange, Held, Reply, Request, Send
from clusterlink_engine.gateway.patching import NO_EPOCH, Patches, patch_request, rewriter
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.gateway.rules.reads import MAX_PARTITIONS
from clusterlink_engine.model.producer_ids import is_through_gateway, issued_id, virtual_id, writer_of
from clusterlink_engine.wire.error_codes import Code

_PRODUCER_ID = struct.Struct(">q")
_TOPIC_ID_BYTES, _DELETION_BY_ID_SINCE = 16, 6

# Types of the resources that only their own broker describes: its settings and its loggers.
_OF_BROKER = (4, 8)

# A request for the settings of one broker is smaller. All clients would wait while a large one is decoded.
_MAX_BYTES = 16 * 1024


def _patches(route: RouteView) -> Patches:
    """Return the patches for all fields of responses that differ between the clusters."""

    def shown_producer(field: bytes) -> bytes:
        (real,) = _PRODUCER_ID.unpack(field)
        if is_through_gateway(real):
            return _PRODUCER_ID.pack(writer_of(real, route.generation) or real)
        return field if real < 0 else _PRODUCER_ID.pack(virtual_id(real, route.generation))

    return {
        "topic_id": route.virtual_topic_id,
        "producer_id": shown_producer,
        "leader_epoch": NO_EPOCH,
        "coordinator_epoch": NO_EPOCH,  # The leader epoch of a partition of the transaction log.
    }


def translated(response: Any, kind: Held | None = None) -> Callable[[Request, RouteView, Client], Exchange]:
    """Return the rule for a request whose response is translated. With a `kind`, it is held."""

    def rule(request: Request, route: RouteView, _: Client) -> Exchange:
        if kind is not None:
            yield from route.holds.wait(kind)
        yield Send(request.frame, kind, Reply.RELAY, rewriter(response, request.version, _patches(route)))
        return None

    return rule


def delete_topics(request: Request, route: RouteView, client: Client) -> Exchange:
    """Translate DeleteTopics, which can name a topic by its id."""
    if request.version >= _DELETION_BY_ID_SINCE:
        reader = request.begin_body(is_flexible=True)
        for _ in range(reader.array(MAX_PARTITIONS)):
            reader.text()
            reader.skip(_TOPIC_ID_BYTES)
            topic_id = reader.view[reader.position - _TOPIC_ID_BYTES : reader.position]
            topic_id[:] = route.active_topic_id(bytes(topic_id))
            reader.tags()
    return translated(DeleteTopicsResponse, Held.WRITES)(request, route, client)


def list_transactions(request: Request, route: RouteView, client: Client) -> Exchange:
    """Translate ListTransactions, which can ask for producer ids."""

    def active_producer(field: bytes) -> bytes:
        issued = issued_id(_PRODUCER_ID.unpack(field)[0], route.generation)
        return field if issued is None else _PRODUCER_ID.pack(issued)

    patch_request(request, ListTransactionsRequest, {"producer_id_filters": active_producer})
    return translated(ListTransactionsResponse)(request, route, client)


def describe_configs(request: Request, route: RouteView, client: Client) -> Exchange:
    """Describe a former broker, which Metadata still lists, with the settings of the broker that its port leads to.

    The gateway does not know the id of that broker. So it tries the ids, and the broker refuses all but its own.
    """
    former = str(client.broker_id)
    is_former = client.broker_id is not None and client.broker_id not in route.active_brokers and route.generation > 1
    message = request.decode(DescribeConfigsRequest) if is_former and len(request.frame) < _MAX_BYTES else None
    if message is None or len(message.resources) != 1 or not _names_broker(message.resources[0], former):
        yield Send(request.frame, reply=Reply.RELAY)
        return None
    (asked,) = message.resources
    for broker_id in list(route.active_brokers):
        asked.resource_name = str(broker_id)
        response = request.decode_response(DescribeConfigsResponse, (yield Send(request.with_body(message))))
        if any(result.error_code != Code.INVALID_REQUEST for result in response.results):
            for result in response.results:
                result.resource_name = former
            return request.response(response)
    yield Send(request.frame, reply=Reply.RELAY)
    return None


def _names_broker(resource: Any, broker_id: str) -> bool:
    return resource.resource_type in _OF_BROKER and resource.resource_name == broker_id
