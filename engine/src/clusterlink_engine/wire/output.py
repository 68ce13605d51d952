"""Writes requests that consist of many buffers. Without TLS, they are not joined first.

Before Python 3.12, asyncio joins the buffers, and makes another copy of the bytes that the socket
did not accept.
"""

import asyncio
import os
from collections.abc import Sequence

Buffer = bytes | bytearray | memoryview

# Maximum number of buffers for writev on Linux and macOS (IOV_MAX).
_MAX_PARTS = 1024


class Output:
    """Output of one transport.

    Attributes:
        position: Number of bytes that were passed to `write`.
    """

    def __init__(self, transport: asyncio.Transport) -> None:
        """Set the open transport."""
        self.position = 0
        self._transport = transport
        is_plain = transport.get_extra_info("sslcontext") is None
        self._socket = transport.get_extra_info("socket") if is_plain else None

    def write(self, parts: Sequence[Buffer]) -> None:
        """Write the buffers in order: immediately as far as the socket accepts them, and the rest later."""
        size = sum(map(len, parts))
        self.position += size
        if self._socket is None:
            # Copy the request, because the caller reuses its buffers after the response. During a renegotiation,
            # the TLS layer queues the buffers and encrypts them later. A broker that responds early could then
            # receive records of another link.
            self._transport.write(b"".join(parts))
            return
        # Bypass asyncio only while it has nothing to write itself. Otherwise the order of the bytes would change.
        sent = self._write_now(parts) if not self._transport.get_write_buffer_size() else 0
        if sent == size:
            return
        for part in parts:
            if sent < len(part):
                self._transport.write(memoryview(part)[sent:])
            sent = max(sent - len(part), 0)

    def uses_buffers_before(self, position: int) -> bool:
        """Return whether the transport may still read from buffers that were written before a position.

        From Python 3.12 on, a transport without TLS keeps the buffers instead of copying them.
        """
        return self._socket is not None and self.position - self._transport.get_write_buffer_size() < position

    def _write_now(self, parts: Sequence[Buffer]) -> int:
        """Return the number of bytes that the socket accepted."""
        assert self._socket is not None  # noqa: S101 - checked by `write`
        total = 0
        for begin in range(0, len(parts), _MAX_PARTS):
            some = parts[begin : begin + _MAX_PARTS]
            try:
                sent = os.writev(self._socket.fileno(), some)
            except OSError:  # The buffer is full, or the connection is lost, which the transport detects itself.
                break
            total += sent
            if sent < sum(map(len, some)):
                break
        return total
