"""HTTP requests to one server, with limits of time, size and concurrency.

Requests go straight to a transport of httpx2. Its clients would add what a server that a link names must not get or
cause: cookies, redirects, proxies and logins from the environment, and a log line with each URL.
"""

import asyncio
import logging
import socket
import ssl
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import aclosing
from typing import Any, NamedTuple
from urllib.parse import urlsplit

import httpcore2
import httpx2

from clusterlink_engine.security import expiry, pem

MAX_CONNECTIONS = 16

# Time limit for a server that says nothing.
_SILENT_SECONDS = 10.0

# Its debug lines have the headers of responses, in which a server can repeat a secret.
logging.getLogger("httpcore2").setLevel(logging.WARNING)

Connect = Callable[[str, int], Awaitable[socket.socket]]


class HttpError(Exception):
    """There is no usable response. The message continues a sentence about the server, and has nothing that it sent.

    Attributes:
        is_passing: Whether a later request may succeed, because the server is only unavailable.
    """

    def __init__(self, message: str, *, is_passing: bool = False) -> None:
        super().__init__(message)
        self.is_passing = is_passing


class TooLargeError(HttpError):
    """The body of a response is above the limit."""


class Response(NamedTuple):
    """Response with its decompressed body."""

    status: int
    headers: httpx2.Headers
    body: bytes


class Http:
    """Connections to one server. The caller limits its requests in flight to `MAX_CONNECTIONS`.

    Attributes:
        repeated: Number of requests that were sent again, because their connection had ended without a response.
    """

    def __init__(
        self, connect: Connect, tls: Callable[[], pem.Pems] | None, *, max_bytes: int, total_seconds: float
    ) -> None:
        """Configure the client. Nothing is connected yet.

        Args:
            connect: Opens a TCP connection. The library's proxies would not reach the connectors of inbound links.
            tls: Returns the certificates for URLs with https, or raises ValueError.
            max_bytes: Limit for the body of a response after its decompression.
            total_seconds: Time limit for a whole request, also if the server sends single bytes.
        """
        self.repeated = 0
        self._tls = tls
        self._max_bytes = max_bytes
        self._total_seconds = total_seconds
        self._network = _Network(connect, max_bytes)
        self._transport: _Transport | None = None
        self._opening = asyncio.Lock()

    @property
    def chain(self) -> str:
        """Verified certificates of the server in the latest TLS handshake, in PEM format."""
        return self._network.chain

    async def request(self, method: str, url: str, headers: Mapping[str, str], body: bytes | None) -> Response:
        """Send a request that is safe to repeat, and return the response.

        Raises:
            HttpError: The server is unreachable or too slow, or its response is invalid.
        """
        try:
            request = _request(method, url, headers, body)
            async with asyncio.timeout(self._total_seconds):
                return await self._exchange_or_repeat(request)
        except (OSError, ValueError, httpx2.RequestError, httpx2.InvalidURL) as error:
            raise _explained(error) from None  # The library's errors quote the request or the response.

    async def close(self) -> None:
        """Close the connections."""
        if self._transport is not None:
            await self._transport.aclose()

    async def _exchange_or_repeat(self, request: httpx2.Request) -> Response:
        if self._transport is None:  # The first request finds no idle connection.
            return await self._exchange(await self._open(), request)
        try:
            return await self._exchange(self._transport, request)
        except (httpx2.RemoteProtocolError, ConnectionResetError, BrokenPipeError):
            # Servers and load balancers close idle connections at any moment.
            self.repeated += 1
            return await self._exchange(self._transport, request)

    async def _exchange(self, transport: "_Transport", request: httpx2.Request) -> Response:
        body = bytearray()
        response = await transport.handle_async_request(request)
        async with aclosing(response), aclosing(response.aiter_bytes()) as pieces:
            async for piece in pieces:  # The library decompresses at most 1 MiB at a time.
                body += piece
                if len(body) > self._max_bytes:
                    raise _too_large(self._max_bytes)
        return Response(response.status_code, response.headers, bytes(body))

    async def _open(self) -> "_Transport":
        async with self._opening:
            if self._transport is None:
                context = None
                if self._tls is not None:
                    try:
                        context = await asyncio.to_thread(pem.client_context, self._tls(), accept_any_server_name=False)
                    except ValueError as error:
                        raise HttpError(f"is not contacted ({error})") from error
                self._transport = _Transport(context, self._network)
            return self._transport


def _request(method: str, url: str, headers: Mapping[str, str], body: bytes | None) -> httpx2.Request:
    # The path is sent as it is. The library would resolve a subject named "..", and so ask for something else.
    parts = urlsplit(url)
    target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    sent = {**headers, "Accept-Encoding": "gzip"}
    return httpx2.Request(method, url, headers=sent, content=body, extensions={"target": target.encode()})


def _explained(error: Exception) -> HttpError:
    match error:
        case TimeoutError():
            return HttpError("did not respond in time", is_passing=True)
        case ssl.SSLCertVerificationError():
            return HttpError(f"has a certificate that is not trusted ({error.verify_message.rstrip('.')})")
        case ssl.SSLError():
            text = f"ended the TLS connection ({error.reason}); check the URL and the certificates"
            return HttpError(text, is_passing=True)
        case socket.gaierror():
            return HttpError("has a host name that cannot be resolved", is_passing=True)
        case _NoResponseError():
            return HttpError("closed the connection; check its port, and whether it needs https", is_passing=True)
        case OSError():
            return HttpError(f"is unreachable ({error.strerror or type(error).__name__})", is_passing=True)
        case httpx2.RequestError():
            return HttpError("did not send a valid HTTP response; check its port, and whether it needs https")
    return HttpError("cannot be asked, because the URL is invalid or too long")


def _too_large(max_bytes: int) -> TooLargeError:
    return TooLargeError(f"sent a response of more than {max_bytes:,} bytes")


class _NoResponseError(ConnectionResetError):
    """The server has closed the connection before the first byte of a response, as it does while it restarts."""


class _Transport(httpx2.AsyncHTTPTransport):
    """Transport with the engine's own connections, for which the library's constructor has no argument."""

    def __init__(self, context: ssl.SSLContext | None, network: "_Network") -> None:
        self._pool = httpcore2.AsyncConnectionPool(
            context, max_connections=MAX_CONNECTIONS, keepalive_expiry=60, network_backend=network
        )


class _Network(httpcore2.AsyncNetworkBackend):
    def __init__(self, connect: Connect, max_bytes: int) -> None:
        self.chain = ""
        self.max_bytes = max_bytes
        self._connect = connect

    async def connect_tcp(
        self,
        host: str,
        port: int,
        timeout: float | None = None,  # noqa: ARG002 - as are the next two, by the library's interface
        local_address: str | None = None,  # noqa: ARG002
        socket_options: Iterable[Any] | None = None,  # noqa: ARG002
    ) -> "_Stream":
        async with asyncio.timeout(_SILENT_SECONDS):
            opened = await self._connect(host, port)
        # Headers and body are written separately, and the body must not wait for an acknowledgement.
        opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return _Stream(self, *await asyncio.open_connection(sock=opened))


class _Stream(httpcore2.AsyncNetworkStream):
    def __init__(self, network: _Network, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._network = network
        self._reader = reader
        self._writer = writer
        self._received = 0  # Since the last request.

    async def read(self, max_bytes: int, timeout: float | None = None) -> bytes:  # noqa: ARG002
        async with asyncio.timeout(_SILENT_SECONDS):
            data = await self._reader.read(max_bytes)
        self._received += len(data)
        if self._received == 0:
            raise _NoResponseError
        # Compressed data can go on without any content. The factor leaves room for headers and the sizes of chunks.
        if self._received > 2 * self._network.max_bytes:
            raise _too_large(self._network.max_bytes)
        return data

    async def write(self, buffer: bytes, timeout: float | None = None) -> None:  # noqa: ARG002
        self._received = 0
        self._writer.write(buffer)
        await self._writer.drain()

    async def aclose(self) -> None:
        self._writer.transport.abort()

    async def start_tls(
        self,
        ssl_context: ssl.SSLContext,
        server_hostname: str | None = None,
        timeout: float | None = None,  # noqa: ARG002
    ) -> "_Stream":
        async with asyncio.timeout(_SILENT_SECONDS):
            await self._writer.start_tls(ssl_context, server_hostname=server_hostname)
        self._network.chain = expiry.chain_of(self._writer.get_extra_info("ssl_object"))
        return self

    def get_extra_info(self, info: str) -> Any:
        return self._reader.at_eof() if info == "is_readable" else self._writer.get_extra_info(info)
