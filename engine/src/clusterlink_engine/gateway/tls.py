"""TLS for thousands of connections. asyncio's own way gives each of them a buffer of 256 KiB."""

import asyncio
from asyncio.sslproto import SSLProtocol
from collections.abc import Callable
from ssl import SSLContext

_HANDSHAKE_SECONDS = 10


class _Layer(SSLProtocol):
    max_size = 17 * 1024  # One TLS record.


class ToBroker(_Layer):
    """TLS to a broker.

    Attributes:
        handshake: Done when the protocol is connected.
    """

    def __init__(self, protocol: asyncio.Protocol, context: SSLContext, host: str) -> None:
        loop = asyncio.get_running_loop()
        self.handshake = loop.create_future()
        # If the connecting is cancelled, no one asks for its error.
        self.handshake.add_done_callback(lambda done: done.cancelled() or done.exception())
        super().__init__(loop, protocol, context, self.handshake, server_hostname=host)


class FromClient(_Layer):
    """TLS from a client. `count` gets 1 when it connects, -1 when it has gone, and returns whether there is room."""

    def __init__(self, protocol: asyncio.Protocol, context: SSLContext, count: Callable[[int], bool]) -> None:
        loop = asyncio.get_running_loop()
        super().__init__(loop, protocol, context, None, server_side=True, ssl_handshake_timeout=_HANDSHAKE_SECONDS)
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
