"""Damaged requests and responses at a gateway: a connection is served or closed, and leaves nothing behind.

Each case has one real `Connection` between two transports in memory. Its messages are invented from Kafka's schemas, for
each version that the gateway offers.
"""

import asyncio
import logging
import random
import re
import struct
from collections import deque
from functools import partial
from typing import Any

from kafka.protocol.api_key import ApiKey

from clusterlink_engine.gateway.connection import Connection
from clusterlink_engine.gateway.rules.requests import APIS
from clusterlink_engine.wire.framing import SIZE
from clusterlink_proto import v1
from tests.fuzz.campaign import Case
from tests.support.gateway import ACTIVE, SHOWN, batch, route_with
from tests.support.mutation import mutated
from tests.support.schemas import Codec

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


class _Transport(asyncio.Transport):
    def __init__(self) -> None:
        super().__init__()
        self.frames: deque[bytes] = deque()
        self.is_closed = False

    def write(self, data: Any) -> None:
        assert not self.is_closed
        self.frames.append(bytes(data))

    def close(self) -> None:
        self.is_closed = True

    abort = close

    def pause_reading(self) -> None:
        """Do nothing, because the input of a case is small."""

    resume_reading = pause_reading


class _Gateway:
    """Owner of the connection, and its way to the broker."""

    max_request_bytes = 1 << 20

    def __init__(self, randomness: random.Random) -> None:
        flags = {name: randomness.random() < 0.5 for name in ("uses_consumer_protocol", "is_complete")}
        self.route = route_with("SETTLING", handovers=[v1.GroupHandover(group="t", guests=["t"], **flags)], **_TABLES)
        self.upstreams, self.broker, self.buffered_bytes = self, _Transport(), 0

    async def connect(self, protocol: asyncio.Protocol, _broker_id: int | None) -> tuple[str, int]:
        self.broker_side = protocol
        protocol.connection_made(self.broker)
        return "broker", 1

    def admit(self, _: Connection) -> bool:
        return True

    def forget(self, _: Connection) -> None:
        """Do nothing."""

    def buffered(self, amount: int) -> None:
        self.buffered_bytes += amount

    def progressed(self) -> None:
        """Do nothing."""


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
    codec = Codec(f"{ApiKey(key).name}{kind}", version)
    head = struct.pack(">hhih3s", key, version, 7, 3, b"app") if kind == "Request" else struct.pack(">i", 7)
    has_tags = codec.is_flexible and (key, kind) != (_API_VERSIONS, "Response")
    return head + b"\0" * has_tags + codec.encode(codec.filled(partial(_choose, randomness)))


def _feed(
    randomness: random.Random, protocol: asyncio.Protocol, transport: _Transport, message: bytes, part: float
) -> None:
    """Pass a message in two pieces. A part of the messages is damaged, a few of them in their size too."""
    draw = randomness.random()
    message = mutated(randomness, message) if draw < part else message
    frame = SIZE.pack(len(message)) + message
    frame = mutated(randomness, frame) if draw < part / 10 else frame
    cut = randomness.randint(0, len(frame))
    for piece in filter(None, (frame[:cut], frame[cut:])):
        if not transport.is_closed:
            protocol.data_received(piece)


def case() -> Case:
    """Return a conversation in which the request or one of the responses is probably damaged."""
    log = _Log()
    logging.getLogger("clusterlink_engine").addHandler(log)

    async def run(randomness: random.Random) -> str:
        key = randomness.choice(list(APIS))
        version = randomness.randint(APIS[key].lowest, APIS[key].highest)
        gateway, client = _Gateway(randomness), _Transport()
        connection = Connection(gateway, None)  # type: ignore[arg-type]
        log.lines.clear()
        connection.connection_made(client)
        await asyncio.sleep(0)
        _feed(randomness, connection, client, _message(randomness, key, version, "Request"), 0.6)
        while gateway.broker.frames and not client.is_closed:
            sent = gateway.broker.frames.popleft()
            size, sent_key, sent_version = struct.unpack_from(">ihh", sent)
            assert size == len(sent) - SIZE.size
            assert APIS[sent_key].lowest <= sent_version <= APIS[sent_key].highest
            response = _message(randomness, sent_key, sent_version, "Response")
            _feed(randomness, gateway.broker_side, gateway.broker, response, 0.4 if sent_key == key else 0.05)
        end = "closed" if client.is_closed else "served" if client.frames else "waiting"
        connection.close()
        assert gateway.broker.is_closed
        assert gateway.buffered_bytes == 0
        for line in log.lines:
            reason = line.rpartition(" from : ")[2]  # A damaged length can move anything into the client id.
            assert line.isprintable(), line
            assert _PRIVATE.decode() not in reason, line
            assert not _MALFORMED.search(reason), line
        return f"{key} {end}"

    return run
