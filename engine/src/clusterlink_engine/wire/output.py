"""Writes requests that consist of many buffers, without joining them first.

Before Python 3.12, asyncio joins the buffers, and makes another copy of the bytes that the socket
did not accept. With TLS, it encrypts everything at once, and keeps the result in growing buffers.
"""

import asyncio
import os
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Sequence
from typing import Final

Buffer = bytes | bytearray | memoryview

# If more bytes than this wait in the process, the output is not writable.
_HIGH_WATER_BYTES: Final = 8 * 1024 * 1024

# Maximum number of buffers for writev on Linux and macOS (IOV_MAX).
_MAX_PARTS: Final = 1024

# Bytes that are encrypted and sent together: seven full TLS records. They stay in the cache of the CPU while they are
# copied. From 128 KiB on, the C library may map new memory for each copy.
_CHUNK_BYTES: Final = 7 * 16 * 1024


class Output(ABC):
    """Output of one transport.

    Attributes:
        position: Number of bytes that were added.
    """

    def __init__(self, transport: asyncio.Transport, writable: asyncio.Event) -> None:
        """Set the open transport, and the event that is cleared while too many bytes wait."""
        self.position = 0
        self._transport = transport
        self._writable = writable
        self._added: list[Buffer] = []

    def add(self, parts: Sequence[Buffer]) -> None:
        """Add buffers. Call `flush` before the event loop continues."""
        self._added.extend(parts)
        for part in parts:
            self.position += len(part)

    def flush(self) -> None:
        """Write the added buffers in order: immediately as far as the socket accepts them, and the rest later."""
        parts, self._added = self._added, []
        if parts:
            self._write(parts)

    @abstractmethod
    def _write(self, parts: list[Buffer]) -> None:
        """Write the buffers that end at `position`."""

    @abstractmethod
    def uses_buffers_before(self, position: int) -> bool:
        """Return whether buffers that were written before a position may still be read."""

    @abstractmethod
    def pause(self) -> None:
        """Register that the buffer of the transport is full."""

    @abstractmethod
    def resume(self) -> None:
        """Register that the buffer of the transport has room again."""

    def abort(self) -> None:
        """Close the transport. Nothing more is sent, because `given_up.Guard` makes the kernel discard the rest."""
        self._added.clear()
        self._transport.abort()


def output_of(transport: asyncio.Transport, writable: asyncio.Event) -> Output:
    """Return the output for an open transport. See `Output`."""
    if transport.get_extra_info("sslcontext") is None:
        return _PlainOutput(transport, writable)
    return _TlsOutput(transport, writable)


class _PlainOutput(Output):
    """Output that passes all buffers to the kernel in one call."""

    def __init__(self, transport: asyncio.Transport, writable: asyncio.Event) -> None:
        super().__init__(transport, writable)
        self._socket = transport.get_extra_info("socket")
        self._written = 0  # Position of the last flush.
        transport.set_write_buffer_limits(high=_HIGH_WATER_BYTES)

    def _write(self, parts: list[Buffer]) -> None:
        size, self._written = self.position - self._written, self.position
        # Bypass asyncio only while it has nothing to write itself. Otherwise the order of the bytes would change.
        sent = self._write_now(parts) if not self._transport.get_write_buffer_size() else 0
        if sent == size:
            return
        for part in parts:
            if sent < len(part):
                self._transport.write(memoryview(part)[sent:])
            sent = max(sent - len(part), 0)

    def uses_buffers_before(self, position: int) -> bool:
        # From Python 3.12 on, the transport keeps the buffers instead of copying them.
        return self.position - self._transport.get_write_buffer_size() < position

    def pause(self) -> None:
        self._writable.clear()

    def resume(self) -> None:
        self._writable.set()

    def _write_now(self, parts: list[Buffer]) -> int:
        """Return the number of bytes that the socket accepted."""
        total = 0
        for begin in range(0, len(parts), _MAX_PARTS):
            if begin and total < sum(map(len, parts[:begin])):
                break
            try:
                total += os.writev(self._socket.fileno(), parts[begin : begin + _MAX_PARTS])
            except OSError:  # The buffer is full, or the connection is lost, which the transport detects itself.
                break
        return total


class _TlsOutput(Output):
    """Output that encrypts one chunk at a time, and only as fast as the socket accepts the result."""

    def __init__(self, transport: asyncio.Transport, writable: asyncio.Event) -> None:
        super().__init__(transport, writable)
        self._waiting: deque[Buffer] = deque()
        self._passed = 0  # Position up to which the transport has copies.
        self._is_paused = False
        transport.set_write_buffer_limits(high=1, low=0)

    def _write(self, parts: list[Buffer]) -> None:
        self._waiting.extend(parts)
        self._pass_on()

    def uses_buffers_before(self, position: int) -> bool:
        return self._passed < position

    def pause(self) -> None:
        self._is_paused = True

    def resume(self) -> None:
        self._is_paused = False
        self._pass_on()

    def abort(self) -> None:
        self._waiting.clear()
        super().abort()

    def _pass_on(self) -> None:
        while self._waiting and not self._is_paused:
            # The chunk is a copy, because the transport can keep it during a renegotiation, and the caller reuses
            # its buffers after the response. A broker that responds early could then receive records of another link.
            chunk = self._next_chunk()
            self._passed += len(chunk)
            self._transport.write(chunk)
        if self._waiting and self.position - self._passed > _HIGH_WATER_BYTES:
            self._writable.clear()
        else:
            self._writable.set()

    def _next_chunk(self) -> bytes:
        parts: list[Buffer] = []
        room = _CHUNK_BYTES
        while room and self._waiting:
            part = self._waiting.popleft()
            if len(part) > room:
                view = memoryview(part)
                self._waiting.appendleft(view[room:])
                part = view[:room]
            parts.append(part)
            room -= len(part)
        return b"".join(parts)
