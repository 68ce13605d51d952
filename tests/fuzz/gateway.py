"""Damaged requests and responses at a gateway: a connection is served or closed, and leaves nothing behind.

Each case has one real `Connection` between two pairs of sockets. Its messages are invented from Kafka's schemas, for
each version that the gateway offers.
"""

import asyncio
import logging
import random
import re
import socket
import struct
from contextlib import suppress
from functools import partial
from typing import Any, Self

from kafka.protocol.api_key import ApiKey

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.pool import Pool
from clusterlink_engine.gateway.rules.requests import APIS
from clusterlink_engine.gateway.settings import ClientLimits
from clusterlink_engine.gateway.stream import Events, Stream
from clusterlink_engine.wire.framing import SIZE
from clusterlink_proto import v1
from tests.fuzz.campaign import Case
from tests.support.gateway import ACTIVE, SHOWN, batch, route_with
from tests.support.mutation import mutated
from tests.support.schemas import Codec, has_schema

_PRIVATE = b"confidential"
_API_VERSIONS = 18

# Names and numbers are few, so that messages often concern a migrating member or a moved producer.
_VALUES: dict[str, list[Any]] = {
    "string": [b"t", b"t", b"t", _PRIVATE],
    "bytes": [_PRIVATE],
    "records": [batch(1, 1, sequence) for sequence in range(4)],
    "uuid": [SHOWN.bytes, ACTIVE.bytes],
    "bool": [False, True],
    "[]": [0, 1, 1, 2],
    "ClusterId": [b"second"],
    "ErrorCode": [0, 0, 0, 25, 48, 69, 79],
}
_NUMBERS = [1, 1, 1, 0, -1]
_TABLES = {
    "sequences": [v1.ProducerSequence(topic="t", partition=1, producer_id=1, epoch=1, last_sequence=1)],
    "transactional_ids": [v1.MovedTransactionalId(name="t", shown_id=1, shown_epoch=1, active_id=8)],
}

# The errors of bytes that are no message. Any other is a fault of a rule.
_MALFORMED = re.compile(
    r"malformed \((?!(ValueError|UnicodeDecodeError|TooManyElementsError|TooLargeError|IndexError|error)\))"
)


class _Peer:
    """Far end of one of the connection's sockets."""

    def __init__(self) -> None:
        self.socket, self.other_end = socket.socketpair()
        self.socket.setblocking(False)
        self.received = bytearray()
        self.is_closed = False

    async def send(self, data: bytes) -> None:
        with suppress(OSError):
            self.socket.sendall(data)
        for _ in range(3):  # The event loop reads, connects, and continues.
            await asyncio.sleep(0)

    def look(self) -> Self:
        with suppress(BlockingIOError):
            try:
                while data := self.socket.recv(1 << 16):
                    self.received += data
            except ConnectionError:
                pass
            self.is_closed = True
        return self

    def next_frame(self) -> bytes:
        size = SIZE.size + SIZE.unpack_from(self.received)[0]
        frame, self.received = bytes(self.received[:size]), self.received[size:]
        assert len(frame) == size
        return frame


def _pool(randomness: random.Random, broker: _Peer) -> Pool:
    async def connect(events: Events, _broker_id: int | None) -> tuple[Stream, tuple[str, int]]:
        return Stream(broker.other_end, events), ("broker", 1)

    flags = {name: randomness.random() < 0.5 for name in ("uses_consumer_protocol", "is_complete")}
    route = route_with("SETTLING", handovers=[v1.GroupHandover(group="t", guests=["t"], **flags)], **_TABLES)
    return Pool(route, connect, lambda: None, **ClientLimits(max_request_bytes=1 << 20).model_dump())


class _Log(logging.Handler):
    def __init__(self) -> None:
        super().__init__()
        self.lines: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        self.lines.append(self.format(record))


def _choose(randomness: random.Random, name: str, kind: str) -> Any:
    return randomness.choice(_VALUES.get(name) or _VALUES.get(kind, _NUMBERS))


def _message(randomness: random.Random, key: int, version: int, kind: str) -> bytes:
    """Return a request or a response with its header, and without its size."""
    name = f"{ApiKey(key).name}{kind}"
    # The gateway reads only the header of a message without a schema, so any body will do.
    codec = Codec(name, version) if has_schema(name) else Codec(f"ListGroups{kind}", 5)
    head = struct.pack(">hhih3s", key, version, 7, 3, b"app") if kind == "Request" else struct.pack(">i", 7)
    has_tags = codec.is_flexible and (key, kind) != (_API_VERSIONS, "Response")
    return head + b"\0" * has_tags + codec.encode(codec.filled(partial(_choose, randomness)))


async def _feed(randomness: random.Random, peer: _Peer, message: bytes, part: float) -> None:
    """Pass a message in two pieces. A part of the messages is damaged, a few of them in their size too."""
    draw = randomness.random()
    message = mutated(randomness, message) if draw < part else message
    frame = SIZE.pack(len(message)) + message
    frame = mutated(randomness, frame) if draw < part / 10 else frame
    cut = randomness.randint(0, len(frame))
    for piece in filter(None, (frame[:cut], frame[cut:])):
        await peer.send(piece)


def case() -> Case:
    """Return a conversation in which the request or one of the responses is probably damaged."""
    log = _Log()
    logging.getLogger("clusterlink_engine").addHandler(log)

    async def run(randomness: random.Random) -> str:
        key = randomness.choice(list(APIS))
        version = randomness.randint(APIS[key].lowest, APIS[key].highest)
        client, broker = _Peer(), _Peer()
        pool = _pool(randomness, broker)
        log.lines.clear()
        pool.admit(client.other_end, Client(""))
        await _feed(randomness, client, _message(randomness, key, version, "Request"), 0.6)
        while broker.look().received and not client.look().is_closed:
            sent_key, sent_version = struct.unpack_from(">4xhh", broker.next_frame())
            assert APIS[sent_key].lowest <= sent_version <= APIS[sent_key].highest
            response = _message(randomness, sent_key, sent_version, "Response")
            await _feed(randomness, broker, response, 0.4 if sent_key == key else 0.05)
        end = "closed" if client.look().is_closed else "served" if client.received else "waiting"
        for connection in pool.open | pool.closing:
            connection.abort()
        for peer in (client, broker):
            peer.socket.close()
        broker.other_end.close()  # If the connection has not got that far.
        assert (pool.open, pool.closing, pool.held, pool.buffered_bytes) == (set(), set(), set(), 0)
        for line in log.lines:
            reason = line.rpartition(" from : ")[2]  # A damaged length can move anything into the client id.
            assert line.isprintable(), line
            assert _PRIVATE.decode() not in reason, line
            assert not _MALFORMED.search(reason), line
        return f"{key} {end}"

    return run
