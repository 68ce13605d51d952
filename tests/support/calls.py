"""Send single requests of kio's schemas to a broker or a controller."""

import socket
import struct
import time
from importlib import import_module
from io import BytesIO

from kio.schema.errors import ErrorCode
from kio.schema.find_coordinator.v2.request import FindCoordinatorRequest
from kio.schema.offset_delete.v0.request import (
    OffsetDeleteRequest,
    OffsetDeleteRequestPartition,
    OffsetDeleteRequestTopic,
)
from kio.serial import entity_reader, entity_writer

from tests.support.waiting import MAX_WAIT

GROUP, TRANSACTION = 0, 1


def address_of(cluster):
    """Return host and port of a running broker."""
    return next(("127.0.0.1", node.port) for node in cluster.nodes if node.running)


def coordinator_of(cluster, key, kind):
    """Return host and port of the coordinator of a `GROUP` or a `TRANSACTION`."""
    response = call(address_of(cluster), FindCoordinatorRequest(key=key, key_type=kind))
    return response.host, response.port


def call(address, request):
    """Send a request until no part of its response has an error that passes by itself."""
    deadline = time.monotonic() + MAX_WAIT
    while errors := set(_errors(response := send(address, request))):
        is_passing = all(error.retriable or error is ErrorCode.concurrent_transactions for error in errors)
        assert is_passing, response
        assert time.monotonic() < deadline, response
        time.sleep(0.005)
    return response


def _errors(part):
    if isinstance(part, ErrorCode):
        yield from [part] if part else []
    elif isinstance(part, tuple):
        for each in part:
            yield from _errors(each)
    else:
        for name in getattr(part, "__dataclass_fields__", ()):
            yield from _errors(getattr(part, name))


def send(address, request):
    """Send a request once, and return its response."""
    kind = type(request)
    header = kind.__header_schema__(
        request_api_key=kind.__api_key__, request_api_version=kind.__version__, correlation_id=1, client_id="test"
    )
    buffer = BytesIO()
    for part in (header, request):
        entity_writer(type(part))(buffer, part)
    with socket.create_connection(address, MAX_WAIT) as connection, connection.makefile("rb") as stream:
        connection.sendall(struct.pack(">i", buffer.tell()) + buffer.getvalue())
        frame = stream.read(*struct.unpack(">i", stream.read(4)))
    module = import_module(kind.__module__.replace(".request", ".response"))
    response = getattr(module, kind.__name__.replace("Request", "Response"))
    _, position = entity_reader(response.__header_schema__)(frame, 0)
    return entity_reader(response)(frame, position)[0]


def delete_offsets(cluster, group, topic, partitions):
    """Delete the offsets that a group without members has on a topic, if it has any."""
    asked = OffsetDeleteRequestTopic(
        name=topic, partitions=tuple(OffsetDeleteRequestPartition(partition_index=index) for index in partitions)
    )
    coordinator = coordinator_of(cluster, group, GROUP)
    response = send(coordinator, OffsetDeleteRequest(group_id=group, topics=(asked,)))
    assert response.error_code.name in ("none", "group_id_not_found"), response
