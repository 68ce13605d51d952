"""Prepared requests, and a broker that stores nothing and sends prepared responses. Both cost less than a gateway."""

import socket
import ssl
import struct
import threading
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any
from uuid import UUID

from kafka.protocol.consumer.fetch import FetchRequest, FetchResponse
from kafka.protocol.metadata.api_versions import ApiVersionsRequest, ApiVersionsResponse
from kafka.protocol.metadata.metadata import MetadataRequest, MetadataResponse
from kafka.protocol.producer.produce import ProduceRequest

from benchmarks.contenders.proxy import HOST
from clusterlink_engine.gateway.settings import ListenerTls
from clusterlink_engine.wire.records.batch import crc32c
from tests.support.gateway import frame_of, produce, produced

CLUSTER_ID = "prepared"
TOPICS, PARTITIONS = 1000, 30
FETCHED_BATCH_BYTES = 16_000

_PRODUCE_VERSION, _FETCH_VERSION, _METADATA_VERSION = 9, 12, 12
_EPOCH = 3
_HEAD = struct.Struct(">ihh4s")  # Size, key, version and correlation id.


def produce_request(size: int) -> bytes:
    """Return a request of an idempotent producer with one batch that has `size` bytes of records."""
    return bytes(frame_of(produce(_batch(size, -1)), _PRODUCE_VERSION))


def fetch_request(size: int) -> bytes:
    """Return a request for one partition, whose response has `size` bytes of records."""
    topic = FetchRequest.FetchTopic
    partition = topic.FetchPartition(current_leader_epoch=0, partition_max_bytes=size)
    return bytes(frame_of(FetchRequest(topics=[topic(topic="t", partitions=[partition])]), _FETCH_VERSION))


def metadata_request() -> bytes:
    """Return a request for all topics."""
    return bytes(frame_of(MetadataRequest(topics=None), _METADATA_VERSION))


def receive(connection: socket.socket, buffer: memoryview) -> int:
    """Receive the only frame in flight into a buffer, and return its size.

    Raises:
        ConnectionError: The connection was closed.
    """
    size = 0
    while size < 4 or size < 4 + int.from_bytes(buffer[:4]):
        size += _receive_some(connection, buffer[size:])
    return size


def serve(port: int, pem: str) -> None:
    """Be the broker until the process ends. `pem` is a file with a certificate and its key, or empty."""
    context = ListenerTls(certificate_file=Path(pem), key_file=Path(pem)).context() if pem else None
    with socket.create_server((HOST, port), backlog=1024) as server:
        while True:
            threading.Thread(target=_respond, args=(server.accept()[0], context, port), daemon=True).start()


def _receive_some(connection: socket.socket, buffer: memoryview) -> int:
    if size := connection.recv_into(buffer):
        return size
    raise ConnectionError("the connection was closed")


def _respond(accepted: socket.socket, context: ssl.SSLContext | None, port: int) -> None:
    accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    with (
        suppress(OSError),
        accepted if context is None else context.wrap_socket(accepted, server_side=True) as connection,
        connection.makefile("rb") as stream,
    ):
        while len(head := stream.read(_HEAD.size)) == _HEAD.size:
            size, key, version, correlation_id = _HEAD.unpack(head)
            rest = stream.read(size + 4 - _HEAD.size)
            request = b"" if key == ProduceRequest.API_KEY else head[:8] + bytes(4) + rest
            response = _response(key, version, request, port)
            connection.sendall(b"".join((response[:4], correlation_id, response[8:])))


@cache
def _response(key: int, version: int, request: bytes, port: int) -> memoryview:
    def decoded(kind: Any) -> Any:
        return kind.decode(request, version=version, header=True, framed=True)

    match key:
        case ProduceRequest.API_KEY:
            message = produced({0: 0})
        case FetchRequest.API_KEY:
            message = _fetched(decoded(FetchRequest).topics[0].partitions[0].partition_max_bytes)
        case MetadataRequest.API_KEY:
            message = _metadata(port, TOPICS if decoded(MetadataRequest).topics is None else 0)
        case _:
            assert key == ApiVersionsRequest.API_KEY, f"no response is prepared for the request {key}"
            message = ApiVersionsResponse()
    return memoryview(frame_of(message, version))


def _batch(size: int, leader_epoch: int) -> bytes:
    checked = struct.pack(">hiqqqhii", 0, 0, 1, 1, 1, 0, 0, 1) + bytes(size)
    return struct.pack(">qiibI", 0, 9 + len(checked), leader_epoch, 2, crc32c(checked)) + checked


def _fetched(size: int) -> Any:
    batches = (_batch(min(FETCHED_BATCH_BYTES, size - at), _EPOCH) for at in range(0, size, FETCHED_BATCH_BYTES))
    topic = FetchResponse.FetchableTopicResponse
    return FetchResponse(responses=[topic(topic="t", partitions=[topic.PartitionData(records=b"".join(batches))])])


def _metadata(port: int, topics: int) -> Any:
    topic, replicas = MetadataResponse.MetadataResponseTopic, [1, 2, 3]
    partitions = [
        topic.MetadataResponsePartition(
            partition_index=index, leader_id=1, leader_epoch=_EPOCH, replica_nodes=replicas, isr_nodes=replicas
        )
        for index in range(PARTITIONS)
    ]
    return MetadataResponse(
        brokers=[MetadataResponse.MetadataResponseBroker(node_id=1, host=HOST, port=port, rack=None)],
        cluster_id=CLUSTER_ID,
        topics=[topic(name=f"topic-{n}", topic_id=UUID(int=n + 1), partitions=partitions) for n in range(topics)],
    )
