"""TLS for thousands of connections. By default, asyncio gives each of them a buffer of 256 KiB."""

import asyncio
from asyncio.sslproto import SSLProtocol
from collections.abc import Callable
from ssl import SSLContext
from typing import Any

_HANDSHAKE_SECONDS = 10

# All connections receive into this. asyncio copies the data out before it reads from the next socket.
_SHARED = bytearray(128 * 1024)


class _Layer(SSLProtocol):
    max_size = 16 * 1024  # One TLS record.

    def __init__(self, protocol: asyncio.Protocol, context: SSLContext, waiter: Any, **options: Any) -> None:
        super().__init__(asyncio.get_running_loop(), protocol, context, waiter, **options)
        self._ssl_buffer, self._ssl_buffer_view = _SHARED, memoryview(_SHARED)


class ToBroker(_Layer):
    """TLS to a broker.

    Attributes:
        handshake: Done when the protocol is connected.
    """

    def __init__(self, protocol: asyncio.Protocol, context: SSLContext, host: str) -> None:
        self.handshake = asyncio.get_running_loop().create_future()
        # If the connecting is cancelled, no one asks for its error.
        self.handshake.add_done_callback(lambda done: done.cancelled() or done.exception())
        super().__init__(protocol, context, self.handshake, server_hostname=host)


class FromClient(_Layer):
    """TLS from a client. `count` gets 1 when it connects, -1 when it has gone, and returns whether there is room."""

    def __init__(self, protocol: asyncio.Protocol, context: SSLContext, count: Callable[[int], bool]) -> None:
        super().__init__(protocol, context, None, server_side=True, ssl_handshake_timeout=_HANDSHAKE_SECONDS)
        self._count = count

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Begin the handshake, if there is room. An unfinished one needs memory too."""
        super().connection_made(transport)
        if not self._count(1):
            transport.close()

    def connection_lost(self, exc: BaseException | None) -> None:
        """Make room."""
        self._count(-1)
        super().connection_lost(exc)
