"""A gRPC client that asks and never reads the responses, which no library does."""

import socket
from types import TracebackType
from typing import Self

_DATA, _HEADERS, _RESET, _SETTINGS, _PING = 0, 1, 3, 4, 6
_END_STREAM, _END_HEADERS, _ACK = 1, 4, 1
_NO_WINDOW = b"\0\x04" + bytes(4)  # SETTINGS_INITIAL_WINDOW_SIZE = 0 (RFC 9113, section 6.5.2)


class UnreadCalls:
    """Calls over one HTTP/2 connection whose window for responses is closed, until the end of a `with` block."""

    def __init__(self, address: str, method: str, token: str, count: int) -> None:
        """Send the calls, with empty requests."""
        host, _, port = address.rpartition(":")
        self._connection = socket.create_connection((host, int(port)), 20)
        self._received = b""
        self._ended: set[int] = set()
        self._send(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + _frame(_SETTINGS, 0, 0, _NO_WINDOW))
        headers = {
            ":method": "POST",
            ":scheme": "http",
            ":path": method,
            ":authority": "localhost",
            "te": "trailers",
            "content-type": "application/grpc",
            "authorization": f"Bearer {token}",
        }
        block = b"".join(b"\0" + _text(name) + _text(value) for name, value in headers.items())
        for stream in range(1, 2 * count, 2):
            self._send(_frame(_HEADERS, _END_HEADERS, stream, block) + _frame(_DATA, _END_STREAM, stream, bytes(5)))

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._connection.close()

    def ended(self) -> int:
        """Return the number of calls that have ended. Those with a response cannot end."""
        self._connection.settimeout(0.05)
        try:
            self._received += self._connection.recv(1 << 16)
        except TimeoutError:
            return len(self._ended)
        while len(self._received) >= 9 and len(self._received) >= 9 + int.from_bytes(self._received[:3], "big"):
            end = 9 + int.from_bytes(self._received[:3], "big")
            kind, flags, stream = self._received[3], self._received[4], int.from_bytes(self._received[5:9], "big")
            if kind == _RESET or (kind == _HEADERS and flags & _END_STREAM):
                self._ended.add(stream)
            elif kind in (_SETTINGS, _PING) and not flags & _ACK:
                self._send(_frame(kind, _ACK, 0, self._received[9:end] if kind == _PING else b""))
            self._received = self._received[end:]
        return len(self._ended)

    def _send(self, data: bytes) -> None:
        self._connection.sendall(data)


def _frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3, "big") + bytes((kind, flags)) + stream.to_bytes(4, "big") + payload


def _text(text: str) -> bytes:
    """Return a text of a header without compression (RFC 7541, section 5.2)."""
    assert len(text) < 127
    return bytes((len(text),)) + text.encode()
