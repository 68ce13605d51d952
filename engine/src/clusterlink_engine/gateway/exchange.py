"""One request of a client, and the steps that a rule can ask its connection to take.

A rule is a generator. It yields `WAIT` until the desired state allows it to go on, and `Send` to pass a request to the
broker. It returns the response for the client, or None if there is nothing more to send. All frames begin with their
size.
"""

import struct
from collections.abc import Callable, Generator
from enum import Enum, auto
from typing import Any, Final, Self

from clusterlink_engine.wire import validation
from clusterlink_engine.wire.framing import SIZE
from clusterlink_engine.wire.protocol.reader import Reader

Frame = bytes | bytearray

_HEADER = struct.Struct(">4xhhi")  # API key, version, correlation id.
_RESPONSE_HEADER = struct.Struct(">ii")  # Size, correlation id.
_API_VERSIONS = 18

# Maximum memory of a decoded request beyond its bytes. All clients wait while one is decoded.
_MAX_REQUEST_MEMORY = 8 * 1024 * 1024


class RefusalError(ValueError):
    """A connection must be closed. The message says why, and has nothing that a client has sent."""


class Held(Enum):
    """Kinds of requests that a phase of a switchover holds."""

    NEW_TRANSACTIONS = auto()
    WRITES = auto()
    GROUP_CHANGES = auto()


class Reply(Enum):
    """What happens to the response of the broker."""

    READ = auto()
    """The rule gets it."""
    RELAY = auto()
    """The client gets its bytes as they arrive."""
    NONE = auto()
    """There is none."""


class Send:
    """Step that sends a request to the broker. It counts as in flight for `kind` until the broker has responded.

    Attributes:
        rewrite: Function through which each chunk of the response passes. It raises `ValueError` for a malformed one.
    """

    __slots__ = ("frame", "kind", "reply", "rewrite")

    def __init__(
        self,
        frame: Frame,
        kind: Held | None = None,
        reply: Reply = Reply.READ,
        rewrite: Callable[[bytes], Frame] | None = None,
    ) -> None:
        self.frame = frame
        self.kind = kind
        self.reply = reply
        self.rewrite = rewrite


class Forward(Send):
    """Last step of a rule, behind which the next request of the connection may start at once.

    It is only for requests that a broker does not delay, because a write behind it would stay in flight for that long.
    Later rules must not depend on its response.
    """

    __slots__ = ()


WAIT: Final = None
"""Step that waits until the desired state or the holds have changed."""

Exchange = Generator[Send | None, Frame, Frame | None]


class Request:
    """Request of a client.

    Attributes:
        frame: Its bytes, which rules may change in place.
        reader: Position after the client id. It is after the whole header once `begin_body` was called.
    """

    __slots__ = ("_body_at", "client_id", "correlation", "frame", "key", "reader", "version")

    def __init__(self, frame: bytearray, max_partitions: int) -> None:
        """Read the header.

        Raises:
            ValueError, IndexError, struct.error: It is malformed.
        """
        self.frame = frame
        self.reader = Reader(memoryview(frame), max_partitions)
        self.key, self.version, self.correlation = self.reader.fixed(_HEADER)
        self.client_id = self.reader.old_text()
        self._body_at = 0

    @classmethod
    def of(cls, message: Any) -> Self:
        """Return a request of the gateway itself, from a message of kafka-python that has its version."""
        message.with_header(0, None)
        return cls(bytearray(message.encode(header=True, framed=True)), 0)

    def begin_body(self, *, is_flexible: bool) -> Reader:
        """Skip the rest of the header, and return the reader."""
        if is_flexible:
            self.reader.tags()
        self._body_at = self.reader.position
        return self.reader

    def body_at(self, kind: Any) -> int:
        """Return the position of the body. `kind` is its class in kafka-python."""
        if not self._body_at:
            self.begin_body(is_flexible=kind.flexible_version_q(self.version))
        return self._body_at

    def decode(self, kind: Any) -> Any:
        """Return the body as a message of kafka-python."""
        most = len(self.frame) + _MAX_REQUEST_MEMORY
        return validation.decode(kind, memoryview(self.frame)[self.body_at(kind) :], self.version, most)

    def with_body(self, message: Any) -> bytes:
        """Return the frame with another body. The request must be decoded."""
        content = bytes(self.frame[SIZE.size : self._body_at]) + _encoded(message, self.version)
        return SIZE.pack(len(content)) + content

    def decode_response(self, kind: Any, frame: Frame) -> Any:
        """Return the broker's response as a message of kafka-python."""
        reader = Reader(memoryview(frame), 0)
        reader.skip(_RESPONSE_HEADER.size)
        if self._has_response_tags(kind):
            reader.tags()
        return validation.decode(kind, reader.view[reader.position :], self.version)

    def response(self, message: Any, version: int | None = None) -> bytes:
        """Return the frame of a response to this request."""
        body = _encoded(message, self.version if version is None else version)
        if self._has_response_tags(type(message)):
            body = b"\0" + body
        return _RESPONSE_HEADER.pack(SIZE.size + len(body), self.correlation) + body

    def _has_response_tags(self, kind: Any) -> bool:
        return self.key != _API_VERSIONS and bool(kind.flexible_version_q(self.version))  # KIP-511.


def _encoded(message: Any, version: int) -> bytes:
    # kafka-python cannot set the version of a message that it has decoded without a header.
    return bytes(message.encode(version=None if message.version == version else version))
