"""Keep a request that the engine has given up from arriving later.

The kernel retransmits for minutes, also after a socket is closed or its process has ended. By then, a
successor may have acted. A short TCP_USER_TIMEOUT would prevent that, but it also ends a connection
whose broker only does not read, as during a throttle time.
"""

import asyncio
import fcntl
import socket
import struct
import sys
import termios
from collections.abc import Callable
from time import monotonic
from typing import NamedTuple
from weakref import WeakKeyDictionary, WeakSet

# Time for which the kernel may repeat packets without any acknowledgement.
_SILENT_SECONDS = 3.0

# Two of these intervals must fit into the second between the end of a lease and the start of a successor.
_LOOK_SECONDS = 0.2

# The first two are the names of one option on Linux and on macOS.
_KEEPALIVE = {"TCP_KEEPIDLE": 5, "TCP_KEEPALIVE": 5, "TCP_KEEPINTVL": 1, "TCP_KEEPCNT": 5}

_NO_LINGER = struct.pack("ii", 1, 0)

# The fields tcpi_retransmits, tcpi_probes and tcpi_last_ack_recv of Linux's `struct tcp_info`.
_TCP_INFO = struct.Struct("=2xBB52xI")


class _Sending(NamedTuple):
    """What the kernel knows about the outgoing direction of a connection."""

    is_repeating: bool = False
    seconds_since_ack: float = 0.0
    has_unacknowledged: bool = False


class Guard:
    """Guard of one connection to a broker. `watch` looks at it for as long as its owner keeps it."""

    def __init__(self, connected: socket.socket, abort: Callable[[str, float], None]) -> None:
        """Set the options of a socket.

        Args:
            connected: Socket of the connection.
            abort: Closes the socket. It gets the end of a sentence about the broker, and the seconds of the wait.
        """
        self._socket = connected
        self._abort = abort
        self._repeats_since: float | None = None
        self._is_overdue = False
        # Closing the socket discards unsent bytes. The end of the process closes it, too.
        connected.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _NO_LINGER)
        # Nothing is repeated while a request waits for its response, so only probes show that the broker has vanished.
        connected.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in _KEEPALIVE.items():
            if hasattr(socket, name):
                connected.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
        _guards_of_loop().add(self)

    def look(self, now: float, *, lease_has_ended: bool) -> None:
        """Abort the connection if the broker is silent, or if bytes from the time of the lease are still on their way."""
        sending = _sending(self._socket, count_bytes=lease_has_ended or self._is_overdue)
        if self._is_overdue and sending.has_unacknowledged:
            self._abort("had not received a request when the lease of this process ended", 0.0)
            return
        # A healthy connection gets until the next look. It may carry the request with which the process leaves its group.
        self._is_overdue = sending.has_unacknowledged
        if not sending.is_repeating:
            self._repeats_since = None
        elif self._repeats_since is None:
            self._repeats_since = now
        elif min(now - self._repeats_since, sending.seconds_since_ack) >= _SILENT_SECONDS:
            self._abort(f"has acknowledged no packet for {_SILENT_SECONDS:g} s", _SILENT_SECONDS)


_guards: WeakKeyDictionary[asyncio.AbstractEventLoop, WeakSet[Guard]] = WeakKeyDictionary()


def _guards_of_loop() -> WeakSet[Guard]:
    return _guards.setdefault(asyncio.get_running_loop(), WeakSet())


def _sending(connected: socket.socket, *, count_bytes: bool) -> _Sending:
    """Ask the kernel about a socket. `has_unacknowledged` is false without `count_bytes`."""
    if sys.platform != "linux":
        return _Sending()
    try:
        info = connected.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
        retransmits, probes, since_ack_ms = _TCP_INFO.unpack(info)
        has_unacknowledged = count_bytes and any(fcntl.ioctl(connected.fileno(), termios.TIOCOUTQ, bytes(4)))
    except (OSError, struct.error):  # The socket has just been closed, or a sandbox does not offer these calls.
        return _Sending()
    # Probes of a closed window are up to two minutes apart, so the loss of one must not count.
    return _Sending(retransmits > 0 or probes > 1, since_ack_ms / 1000, has_unacknowledged)


async def watch(has_lease: Callable[[], bool]) -> None:
    """Abort the connections of this event loop whose requests could arrive late. Run until the task is cancelled.

    Only the end of a lease counts, because a process without one needs its connections to join.
    """
    guards, had_lease = _guards_of_loop(), False
    while True:
        now, has_it = monotonic(), has_lease()
        for guard in list(guards):
            guard.look(now, lease_has_ended=had_lease and not has_it)
        had_lease = has_it
        await asyncio.sleep(_LOOK_SECONDS)
