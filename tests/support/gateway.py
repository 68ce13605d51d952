"""Messages of clients and brokers, and a conversation with the rules of the gateway, without any I/O."""

import struct
from collections.abc import Callable
from typing import Any, Self
from uuid import UUID

from kafka.protocol.consumer.group import HeartbeatRequest, LeaveGroupRequest
from kafka.protocol.consumer.offsets import ListOffsetsRequest
from kafka.protocol.producer.produce import ProduceRequest, ProduceResponse

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import Reply, Request
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.gateway.rules.reads import MAX_PARTITIONS
from clusterlink_engine.gateway.rules.requests import APIS, exchange_of
from clusterlink_engine.wire.records.batch import crc32c
from clusterlink_proto import v1

SHOWN, ACTIVE = UUID(int=11), UUID(int=22)


def orders(phase: str = "READY", **fields: Any) -> v1.GatewayOrders:
    """Return orders after one switchover."""
    usual: dict[str, Any] = {
        "revision": 1,
        "phase": f"ROUTE_PHASE_{phase}",
        "active": v1.ROUTE_SIDE_LOCAL,
        "generation": 2,
        "attempt": 1,
        "release_after_ms": 5000,
        "advertise": "gateway:9192",
        "broker_ports": {1: 9193},
        "cluster_id": "first",
        "active_cluster_id": "second",
        "apis": [v1.ApiRange(api_key=key, max_version=99) for key in (*APIS, 23)],
        "topics": [v1.RouteTopic(name="t", shown_id=SHOWN.hex, active_id=ACTIVE.hex)],
    }
    return v1.GatewayOrders(**usual | fields)


def route_with(phase: str = "READY", clock: Callable[[], float] = lambda: 100.0, **fields: Any) -> RouteView:
    route = RouteView(clock)
    route.follow(orders(phase, **fields))
    return route


def frame_of(message: Any, version: int, client_id: str = "app") -> bytearray:
    message.API_VERSION = version
    message.with_header(7, client_id) if message.is_request() else message.with_header(7)
    return bytearray(message.encode(header=True, framed=True))


def batch(producer_id: int, epoch: int = 0, sequence: int = 0, count: int = 1, leader_epoch: int = -1) -> bytes:
    checked = struct.pack(">hiqqqhii", 0, count - 1, 1, 1, producer_id, epoch, sequence, count) + b"records"
    return struct.pack(">qiibI", 0, 9 + len(checked), leader_epoch, 2, crc32c(checked)) + checked


def producer_of(records: bytes) -> tuple[int, ...]:
    """Return producer id, epoch and sequence of a batch with a valid checksum."""
    assert struct.unpack_from(">I", records, 17)[0] == crc32c(bytes(records[21:]))
    return struct.unpack_from(">qhi", records, 43)


def produce(*batches: bytes, name: str | None = None, acks: int = -1) -> Any:
    """Return a request with batches for the first partitions of the topic."""
    topic = ProduceRequest.TopicProduceData
    parts = [topic.PartitionProduceData(index=index, records=one) for index, one in enumerate(batches)]
    return ProduceRequest(transactional_id=name, acks=acks, topic_data=[topic(name="t", partition_data=parts)])


def produced(errors: dict[int, int]) -> Any:
    topic = ProduceResponse.TopicProduceResponse
    parts = [topic.PartitionProduceResponse(index=index, error_code=error) for index, error in errors.items()]
    return ProduceResponse(responses=[topic(name="t", partition_responses=parts)])


class Talk:
    """One request on its way through the rules.

    Attributes:
        sent: Message that the broker has got and not responded to, or None.
        response: Frame for the client, once the rule has made one.
    """

    sent: Any
    response: Any
    step: Any
    is_held: bool

    def __init__(
        self, route: RouteView, message: Any, version: int, client: Client | None = None, client_id: str = "app"
    ) -> None:
        self.client = client or Client("10.0.0.1")
        self._kind, self._version = type(message), version
        self._exchange = exchange_of(Request(frame_of(message, version, client_id), MAX_PARTITIONS), route, self.client)
        self._go_on(None)

    def wake(self) -> Self:
        assert self.is_held
        return self._go_on(b"")

    def respond(self, message: Any) -> Self:
        assert self.sent is not None
        step, frame = self.step, bytes(frame_of(message, self.sent.API_VERSION))
        frame = frame if step.rewrite is None else bytes(step.rewrite(frame))
        self._go_on(frame if step.reply is Reply.READ else b"")
        if step.reply is Reply.RELAY:
            self.response = frame
        return self

    def got(self, kind: Any) -> Any:
        """Return the response for the client as a message."""
        assert int.from_bytes(self.response[:4]) == len(self.response) - 4
        message = kind.decode(bytes(self.response), version=self._version, header=True, framed=True)
        assert message.header.correlation_id == 7
        return message

    def _go_on(self, value: Any) -> Self:
        self.sent = self.response = self.step = None
        self.is_held = False
        try:
            self.step = self._exchange.send(value)
        except StopIteration as end:
            self.response = end.value
        else:
            self.is_held = self.step is None
            if self.step is not None:
                key, version = struct.unpack_from(">hh", self.step.frame, 4)
                kind = {
                    one.API_KEY: one for one in (HeartbeatRequest, LeaveGroupRequest, ListOffsetsRequest, self._kind)
                }[key]
                self.sent = kind.decode(bytes(self.step.frame), version=version, header=True, framed=True)
        return self
