"""One hostile remote cluster, and hostile callers, who do everything that they can to an engine at once.

The brokers are on loopback. A few attacks are on their way at a time, so the load has a bound, and all of them end with the
`with` block.
"""

import asyncio
import random
import socket
import struct
import threading
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack
from types import TracebackType
from typing import Any, Self

import grpc
from grpc_health.v1 import health_pb2, health_pb2_grpc
from kafka.protocol.metadata.metadata import MetadataResponse
from kafka.protocol.sasl import SaslAuthenticateResponse, SaslHandshakeResponse

from clusterlink_proto import v1
from clusterlink_proto.channel import open_channel
from clusterlink_proto.rpc import Stub
from tests.fake_broker.broker import FakeBroker, Request, frame

_SASL_HANDSHAKE, _SASL_AUTHENTICATE = 17, 36
_ANNOUNCED = struct.pack(">i", 144 << 20)
_BROKERS = 50
_IDLE = 200

# gRPC shares connections among all channels of a process. In this one are the commands of an operator, too.
_OWN_CONNECTION = [("grpc.use_local_subchannel_pool", 1)]


def damaged(randomness: random.Random, _key: int, response: bytes) -> bytes:
    """Replace a response of a broker: by zeros, by counts without an end, or by the size of one that never comes."""
    kind, size = randomness.randrange(4), randomness.choice((1 << 10, 1 << 20, 8 << 20))
    if kind == 0:
        return _ANNOUNCED + response[4:8]
    filling = (b"\0", b"\xff\xff\xff\x7f", b"\x01")[kind - 1]
    body = (response[8:24] if randomness.random() < 0.5 else b"") + filling * (size // len(filling))
    return struct.pack(">i", len(body) + 4) + response[4:8] + body


async def _many_brokers(broker: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
    """Advertise brokers that announce large responses, and names that cannot be resolved."""
    node = MetadataResponse.MetadataResponseBroker
    brokers = [node(node_id=1, host="127.0.0.1", port=broker.port, rack=None)]
    for number in range(2, _BROKERS):
        host = "127.0.0.1" if number % 2 else f"broker-{random.random()}.invalid"
        brokers.append(node(node_id=number, host=host, port=broker.port, rack=None))
    response = MetadataResponse(
        throttle_time_ms=0, brokers=brokers, cluster_id=broker.cluster_id, controller_id=1, topics=[]
    )
    writer.write(frame(request.correlation, b"\0" + bytes(response.encode(version=request.version))))
    if broker.opened > 2:
        writer.write(_ANNOUNCED)


async def _handshake(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
    response = SaslHandshakeResponse(error_code=0, mechanisms=["SCRAM-SHA-512"])
    writer.write(frame(request.correlation, bytes(response.encode(version=1))))


async def _many_iterations(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
    """Ask a SCRAM client to hash its password a million times."""
    nonce = request.body.partition(b"r=")[2][:32]
    first = b"r=" + nonce + b"x,s=c2FsdA==,i=1000000"
    response = SaslAuthenticateResponse(error_code=0, error_message=None, auth_bytes=first, session_lifetime_ms=0)
    writer.write(frame(request.correlation, b"\0" + bytes(response.encode(version=2))))


class Attack:
    """The attacks on an engine that go through its API, until the end of a `with` block.

    Attributes:
        done: How often each was tried.
    """

    def __init__(self, endpoint: str, token: str) -> None:
        """Prepare.

        Args:
            endpoint: Address of the engine's API.
            token: Token of the attacker, who may make links.
        """
        self.done: Counter[str] = Counter()
        self._endpoint = endpoint
        self._token = token
        self._ended = threading.Event()
        self._ready = threading.Event()
        self._addresses: dict[str, str] = {}
        self._pool = ThreadPoolExecutor(6, thread_name_prefix="attack")

    def __enter__(self) -> Self:
        self._pool.submit(asyncio.run, self._serve())
        assert self._ready.wait(20), "the hostile brokers do not start"
        for attack in (self._send_long_texts, self._check_hostile_links, self._watch, self._connect):
            self._pool.submit(self._repeat, attack)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._ended.set()
        self._pool.shutdown()

    async def _serve(self) -> None:
        async with AsyncExitStack() as stack:
            many, scram = [await stack.enter_async_context(FakeBroker()) for _ in range(2)]
            many.handlers[3] = _many_brokers
            scram.offered.update({_SASL_HANDSHAKE: (1, 1), _SASL_AUTHENTICATE: (2, 2)})
            scram.handlers.update({_SASL_HANDSHAKE: _handshake, _SASL_AUTHENTICATE: _many_iterations})
            self._addresses = {"many brokers": many.address, "many iterations": scram.address}
            self._ready.set()
            while not self._ended.is_set():  # noqa: ASYNC110 - another thread ends it
                await asyncio.sleep(0.1)

    def _repeat(self, attack: Callable[[], None]) -> None:
        while not self._ended.is_set():
            try:
                attack()
            except (grpc.RpcError, OSError):
                self._ended.wait(0.05)

    def _call(self, method: str, request: Any) -> None:
        with open_channel(self._endpoint, token=self._token, options=_OWN_CONNECTION) as channel:
            getattr(Stub(channel, v1.DESCRIPTOR, "LinkService"), method)(request, timeout=15)

    def _send_long_texts(self) -> None:
        """Send texts that took hours to look through, up to the largest request."""
        self.done["long texts"] += 1
        request = v1.CreateLinkRequest(validate_only=True)
        remote = request.link.remote_cluster
        request.link.name = "x"
        remote.security_protocol = "SSL"
        remote.bootstrap_servers.append("127.0.0.1:1")
        remote.tls.ca_pem = "-----BEGIN A-----" * random.choice((3800, 28_000))
        self._call("CreateLink", request)

    def _check_hostile_links(self) -> None:

        for name, address in self._addresses.items():
            self.done[name] += 1
            request = v1.CheckNewLinkRequest(timeout_ms=3000)
            request.link.name = "x"
            request.link.remote_cluster.bootstrap_servers.append(address)
            if name == "many iterations":
                request.link.remote_cluster.security_protocol = "SASL_PLAINTEXT"
                sasl = v1.Sasl(mechanism="SCRAM-SHA-512", username="u", password="p")  # noqa: S106 - not a real one
                request.link.remote_cluster.sasl.CopyFrom(sasl)
            self._call("CheckNewLink", request)

    def _watch(self) -> None:
        """Watch the health a hundred times, without a token."""
        self.done["watching"] += 1
        with open_channel(self._endpoint, options=_OWN_CONNECTION) as channel:
            health: Any = health_pb2_grpc.HealthStub(channel)
            calls = [health.Watch(health_pb2.HealthCheckRequest(), timeout=5) for _ in range(100)]
            self._ended.wait(3)
            for call in calls:
                call.cancel()

    def _connect(self) -> None:
        """Hold connections, and say nothing."""
        self.done["idle connections"] += 1
        host, _, port = self._endpoint.rpartition(":")
        held = [socket.create_connection((host, int(port)), 5) for _ in range(_IDLE)]
        self._ended.wait(3)
        for connection in held:
            connection.close()
