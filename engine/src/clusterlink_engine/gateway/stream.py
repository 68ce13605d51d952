"""A socket on the event loop, with or without TLS.

It replaces asyncio's transports. Their TLS keeps 256 KiB for each connection, which only private attributes can change.
They also close a socket with unread bytes, so the peer gets a reset and can lose the last response.
"""

import asyncio
import socket
import ssl
import struct
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Final, NamedTuple

_RECORD_BYTES: Final = 16 * 1024  # Of TLS.

# All streams receive into this. Its size limits the work that one connection does before the others get their turn.
_SHARED: Final = memoryview(bytearray(128 * 1024))

# Time in which the peer of a closed stream can still read what was written.
_LINGER_SECONDS: Final = 2.0

_CORK: Final[int | None] = getattr(socket, "TCP_CORK", None)


class Events(NamedTuple):
    """What a stream calls. It never does so within one of its own methods.

    Attributes:
        received: Gets bytes that are valid only during the call.
        drained: Called when bytes that had to wait are sent.
        ended: Called when the peer has closed the stream, or when `close` is complete.
    """

    received: Callable[[memoryview], None]
    drained: Callable[[], None]
    ended: Callable[[], None]


class Stream:
    """Connected socket. It reads nothing before `set_reading`.

    Attributes:
        unsent: Number of written bytes that the socket has not accepted yet.
        is_open: Whether the socket still exists.
    """

    def __init__(self, connected: socket.socket, events: Events) -> None:
        """Take over a socket. An `SSLSocket` needs `handshake` first."""
        self.unsent = 0
        self.is_open = True
        self._socket = connected
        self._descriptor = connected.fileno()
        self._has_tls = isinstance(connected, ssl.SSLSocket)
        self._received, self._drained, self._ended = events.received, events.drained, events.ended
        self._loop = asyncio.get_running_loop()
        self._output: deque[bytes | bytearray | memoryview] = deque()
        self._is_reading = False
        self._linger: asyncio.TimerHandle | None = None
        connected.setblocking(False)
        self._set_option(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def handshake(self) -> "asyncio.Future[None]":
        """Start the TLS handshake, and return its result, which can be an `OSError`. `abort` leaves it pending."""
        result: asyncio.Future[None] = self._loop.create_future()
        self._shake(result)
        return result

    def set_reading(self, *, is_reading: bool) -> None:
        """Start or stop reading."""
        if is_reading != self._is_reading and self.is_open:
            self._is_reading = is_reading
            if is_reading:
                self._loop.add_reader(self._descriptor, self._read)
            else:
                self._loop.remove_reader(self._descriptor)

    def set_ending(self, *, is_reset: bool) -> None:
        """Choose whether closing the socket resets the connection, also if this process dies."""
        self._set_option(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", is_reset, 0))

    def write(self, data: bytes | bytearray) -> None:
        """Send bytes, which must not change afterwards. If the peer has gone, they are dropped and reading finds the end."""
        if data and self.is_open and self._linger is None:
            is_waiting = self.unsent > 0
            self._output.append(data)
            self.unsent += len(data)
            if not is_waiting and not self._send():
                self._loop.add_writer(self._descriptor, self._write)

    def close(self) -> None:
        """Send what was written, and drop what arrives until the peer closes too, for a short time at most."""
        if self.is_open and self._linger is None:
            self._linger = self._loop.call_later(_LINGER_SECONDS, self._end)
            self.set_reading(is_reading=True)
            if not self.unsent:
                self._shut_down()

    def abort(self, *, is_reset: bool = False) -> None:
        """Close the socket at once. With `is_reset`, the peer gets an error instead of an orderly end."""
        if not self.is_open:
            return
        self.is_open, self.unsent = False, 0
        self._output.clear()
        self._unwatch()
        if self._linger is not None:
            self._linger.cancel()
        self.set_ending(is_reset=is_reset)
        self._socket.close()

    def _shake(self, result: "asyncio.Future[None]") -> None:
        self._unwatch()
        if result.done() or not isinstance(self._socket, ssl.SSLSocket):
            return
        try:
            self._socket.do_handshake()
        except ssl.SSLWantReadError:
            self._loop.add_reader(self._descriptor, self._shake, result)
        except ssl.SSLWantWriteError:
            self._loop.add_writer(self._descriptor, self._shake, result)
        except OSError as error:
            result.set_exception(error)
        else:
            result.set_result(None)

    def _read(self) -> None:
        size, count = 0, -1
        try:
            size = count = self._socket.recv_into(_SHARED)
            # TLS returns one record at a time. Each must fit, because the event loop would not see a part that is left.
            while self._has_tls and count and size + _RECORD_BYTES <= len(_SHARED):
                count = self._socket.recv_into(_SHARED[size:])
                size += count
        except (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError):
            pass
        except OSError:
            count = 0
        if size and self._linger is None:
            self._received(_SHARED[:size])
        if not count and self.is_open:
            self._end()

    def _write(self) -> None:
        if self._send():
            self._loop.remove_writer(self._descriptor)
            if self._linger is not None:
                self._shut_down()
            self._drained()

    def _send(self) -> bool:
        """Pass as much to the socket as it accepts, and return whether nothing is left."""
        output = self._output
        # TLS passes each record to the kernel by itself. Sending them in full segments takes a third less CPU time.
        cork = _CORK if self._has_tls and self.unsent > _RECORD_BYTES else None
        if cork is not None:
            self._set_option(socket.IPPROTO_TCP, cork, 1)
        try:
            while output:
                data = output[0]
                count = self._socket.send(data)
                self.unsent -= count
                if count == len(data):
                    output.popleft()
                else:
                    output[0] = memoryview(data)[count:]
        except (BlockingIOError, ssl.SSLWantWriteError):
            pass
        except OSError:
            output.clear()
            self.unsent = 0
            with suppress(OSError):  # No later bytes may follow the lost ones.
                socket.socket.shutdown(self._socket, socket.SHUT_WR)
        if cork is not None:
            self._set_option(socket.IPPROTO_TCP, cork, 0)
        return not output

    def _shut_down(self) -> None:
        if isinstance(self._socket, ssl.SSLSocket):
            with suppress(OSError, ValueError):  # It sends close_notify, and would then wait for that of the peer.
                self._socket.unwrap()
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_WR)

    def _end(self) -> None:
        self.abort()
        self._ended()

    def _unwatch(self) -> None:
        self._loop.remove_reader(self._descriptor)
        self._loop.remove_writer(self._descriptor)

    def _set_option(self, level: int, option: int, value: int | bytes) -> None:
        with suppress(OSError):  # The peer may have gone.
            self._socket.setsockopt(level, option, value)
