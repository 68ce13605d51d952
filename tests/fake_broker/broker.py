"""A broker that does what it is told: for faults that a real one cannot be made to have.

It responds to ApiVersions and Metadata by itself; each test sets the responses to other requests.
"""

import asyncio
import struct
from collections.abc import Awaitable, Callable
from typing import NamedTuple, Self
from uuid import UUID

from kafka.protocol.metadata.api_versions import ApiVersionsResponse
from kafka.protocol.metadata.metadata import MetadataResponse

from clusterlink_engine.wire.protocol.primitives import compact_string
from tests.support.listening import listening

PRODUCE, FETCH, LIST_OFFSETS, METADATA, API_VERSIONS = 0, 1, 2, 3, 18
LOG_ENDS = 23  # OffsetForLeaderEpoch
NODE = 1
CLUSTER_ID = "fake-cluster"
TOPIC = "orders"
TOPIC_ID = "0123456789abcdef" * 2

OFFERED = {
    PRODUCE: (3, 13),
    FETCH: (4, 13),
    LIST_OFFSETS: (1, 7),
    LOG_ENDS: (2, 4),
    METADATA: (0, 12),
    API_VERSIONS: (0, 3),
    61: (0, 0),
}

# All other requests here are flexible.
_FLEXIBLE_SINCE = {FETCH: 12, API_VERSIONS: 3}


class Request(NamedTuple):
    """What arrived; `body` is what comes after the header."""

    api_key: int
    version: int
    correlation: int
    body: bytes


Handler = Callable[["FakeBroker", Request, asyncio.StreamWriter], Awaitable[None]]


def frame(correlation: int, body: bytes) -> bytes:
    """Return a response as it is on the wire."""
    return struct.pack(">ii", len(body) + 4, correlation) + body


def responding(body: bytes) -> Handler:
    """Return a handler that responds with these bytes, including the tagged fields of the header."""

    async def handle(_: "FakeBroker", request: Request, writer: asyncio.StreamWriter) -> None:
        writer.write(frame(request.correlation, body))

    return handle


def sending(data: Callable[[Request], bytes], *, then_close: bool = False) -> Handler:
    """Send bytes as they are, and close the connection after them if asked."""

    async def handle(_: "FakeBroker", request: Request, writer: asyncio.StreamWriter) -> None:
        writer.write(data(request))
        if then_close:
            await writer.drain()
            writer.close()

    return handle


async def silent(_: "FakeBroker", request: Request, writer: asyncio.StreamWriter) -> None:
    """Never responds."""


class FakeBroker:
    """A broker on loopback, for `async with`.

    Attributes:
        handlers: What it does with a request, by API key; for Fetch and Produce, as for all others, nothing at first.
        greeting: Sent on each new connection, unasked.
        offered: Lowest and highest versions by API key.
        others: Ports of further brokers that it names in its metadata.
        requests: What has arrived, in order.
        closed: Connections that the client has ended.
    """

    def __init__(self) -> None:
        self.handlers: dict[int, Handler] = {API_VERSIONS: api_versions, METADATA: metadata}
        self.greeting = b""
        self.offered = dict(OFFERED)
        self.cluster_id = CLUSTER_ID
        self.partitions = 2
        self.leader_epoch = 0
        self.others: list[int] = []
        self.topic_id = TOPIC_ID
        self.topic_error = 0
        self.requests: list[Request] = []
        self.opened = 0
        self.closed = 0
        self.port = 0
        self._listening = listening(self._serve)
        self._writers: set[asyncio.StreamWriter] = set()

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"

    def count(self, api_key: int) -> int:
        """How many requests of an API have arrived."""
        return sum(request.api_key == api_key for request in self.requests)

    async def __aenter__(self) -> Self:
        self.port = await self._listening.__aenter__()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._listening.__aexit__(None, None, None)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.opened += 1
        self._writers.add(writer)
        writer.write(self.greeting)
        try:
            while True:
                (size,) = struct.unpack(">i", await reader.readexactly(4))
                await self._handle(await reader.readexactly(size), writer)
        except (asyncio.IncompleteReadError, OSError):
            self.closed += 1
        finally:
            self._writers.discard(writer)

    async def _handle(self, data: bytes, writer: asyncio.StreamWriter) -> None:
        api_key, version, correlation, client = struct.unpack_from(">hhih", data)
        tags = version >= _FLEXIBLE_SINCE.get(api_key, 0)
        request = Request(api_key, version, correlation, data[10 + client + tags :])
        self.requests.append(request)
        await self.handlers.get(api_key, silent)(self, request, writer)
        if not writer.is_closing():
            await writer.drain()


async def api_versions(broker: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
    """Offers what the broker offers; the response's header has no tagged fields (KIP-511)."""
    meant = compact_string(broker.cluster_id) + NODE.to_bytes(4, "big") + b"\0"
    if request.version == 5 and not request.body.endswith(meant):
        writer.write(frame(request.correlation, (129).to_bytes(2, "big") + b"\1" + bytes(5)))
        return
    keys = [
        ApiVersionsResponse.ApiVersion(api_key=key, min_version=lowest, max_version=highest)
        for key, (lowest, highest) in broker.offered.items()
    ]
    response = ApiVersionsResponse(error_code=0, api_keys=keys, throttle_time_ms=0)
    version = min(request.version, 4)  # the response's fields are the same from then on
    writer.write(frame(request.correlation, bytes(response.encode(version=version))))


async def metadata(broker: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
    """Describe a cluster of this one broker with one topic."""
    topic = MetadataResponse.MetadataResponseTopic
    partitions = [
        topic.MetadataResponsePartition(
            error_code=0,
            partition_index=index,
            leader_id=NODE,
            leader_epoch=broker.leader_epoch,
            replica_nodes=[NODE],
            isr_nodes=[NODE],
            offline_replicas=[],
        )
        for index in range(broker.partitions)
    ]
    response = MetadataResponse(
        throttle_time_ms=0,
        brokers=[
            MetadataResponse.MetadataResponseBroker(node_id=node, host="127.0.0.1", port=port, rack=None)
            for node, port in enumerate([broker.port, *broker.others], NODE)
        ],
        cluster_id=broker.cluster_id,
        controller_id=NODE,
        topics=[
            topic(
                error_code=broker.topic_error,
                name=TOPIC,
                topic_id=UUID(broker.topic_id),
                is_internal=False,
                partitions=partitions,
            )
        ],
    )
    writer.write(frame(request.correlation, b"\0" + bytes(response.encode(version=request.version))))
