"""HTTP requests to one server, with limits of time, size and concurrency. Redirects are not followed."""

import asyncio
import socket
import ssl
import zlib
from collections.abc import Iterable, Mapping
from contextlib import aclosing
from typing import Any, NamedTuple

import httpcore2

from clusterlink_engine.security import pem
from clusterlink_engine.security.connection import Tls
from clusterlink_engine.security.proxy import Proxy
from clusterlink_engine.wire.dialing import Dialer

MAX_BYTES = 16 * 1024 * 1024
MAX_CONNECTIONS = 16
_MAX_VALUES = 500_000

# Time limits for a server that says nothing, and for one that sends single bytes.
_SILENT_SECONDS, _TOTAL_SECONDS = 10.0, 30.0

_GZIP = 16 + zlib.MAX_WBITS


class HttpError(Exception):
    """There is no usable response. The message continues a sentence about the server, and has nothing that it sent."""


class TooLargeError(HttpError):
    """The body of a response is above the limit."""


class Response(NamedTuple):
    """Response with its decompressed body. The names of the headers are in lower case."""

    status: int
    headers: Mapping[bytes, bytes]
    body: bytes


class Http:
    """Connections to one server. The caller limits its requests in flight to `MAX_CONNECTIONS`.

    Attributes:
        repeated: Number of requests that were sent again, because their connection had ended without a response.
    """

    def __init__(self, tls: Tls | None, proxy: Proxy | None) -> None:
        self.repeated = 0
        self._tls = tls
        self._network = _Network(Dialer(proxy))
        self._pool: httpcore2.AsyncConnectionPool | None = None
        self._opening = asyncio.Lock()

    async def request(self, method: str, url: str, headers: Mapping[str, str], body: bytes | None) -> Response:
        """Send a request that is safe to repeat, and return the response.

        Raises:
            HttpError: The server is unreachable or too slow, or its response is invalid.
        """
        try:
            async with asyncio.timeout(_TOTAL_SECONDS):
                try:
                    return await self._exchange(method, url, headers, body)
                except (httpcore2.RemoteProtocolError, ConnectionResetError, BrokenPipeError):
                    # Servers and load balancers close idle connections at any moment.
                    self.repeated += 1
                    return await self._exchange(method, url, headers, body)
        except TimeoutError:
            raise HttpError("did not respond in time") from None
        except ssl.SSLCertVerificationError as error:
            raise HttpError(f"has a certificate that is not trusted ({error.verify_message.rstrip('.')})") from None
        except ssl.SSLError as error:
            raise HttpError(f"ended the TLS connection ({error.reason}); check the URL and the certificates") from None
        except socket.gaierror:
            raise HttpError("has a host name that cannot be resolved") from None
        except (OSError, ValueError) as error:
            raise HttpError(f"is unreachable ({getattr(error, 'strerror', None) or type(error).__name__})") from None
        except (httpcore2.ProtocolError, zlib.error):
            raise HttpError("did not send a valid HTTP response; check its port, and whether it needs https") from None

    async def close(self) -> None:
        """Close the connections."""
        if self._pool is not None:
            await self._pool.aclose()

    async def _exchange(self, method: str, url: str, headers: Mapping[str, str], body: bytes | None) -> Response:
        pool = self._pool or await self._open()
        sent = [*headers.items(), ("Accept-Encoding", "gzip")]
        async with pool.stream(
            method, url, headers=[(k.encode(), v.encode()) for k, v in sent], content=body
        ) as response:
            received = {name.lower(): value for name, value in response.headers}
            content = bytearray()
            async with aclosing(response.aiter_stream()) as pieces:
                async for piece in pieces:
                    content += piece
                    _check_size(content)
        if received.get(b"content-encoding") == b"gzip":
            content = bytearray(zlib.decompressobj(_GZIP).decompress(content, MAX_BYTES + 1))
            _check_size(content)
        _check_values(content)
        return Response(response.status, received, bytes(content))

    async def _open(self) -> httpcore2.AsyncConnectionPool:
        async with self._opening:
            if self._pool is None:
                context = None
                if self._tls is not None:
                    context = await asyncio.to_thread(
                        pem.client_context, self._tls.pems(), accept_any_server_name=False
                    )
                self._pool = httpcore2.AsyncConnectionPool(
                    context, max_connections=MAX_CONNECTIONS, keepalive_expiry=60, network_backend=self._network
                )
            return self._pool


def _check_size(content: bytearray) -> None:
    if len(content) > MAX_BYTES:
        raise TooLargeError(f"sent a response of more than {MAX_BYTES // 1024**2} MiB")


def _check_values(content: bytearray) -> None:
    """Limit the values of a JSON text, each of which takes a hundred bytes of memory when it is parsed."""
    if sum(map(content.count, (b",", b"{", b"["))) > _MAX_VALUES:
        raise TooLargeError(f"sent a response of more than {_MAX_VALUES:,} values")


class _Network(httpcore2.AsyncNetworkBackend):
    """Connections of the engine's own dialer. The library's proxies would not reach the connectors of inbound links."""

    def __init__(self, dialer: Dialer) -> None:
        self._dialer = dialer

    async def connect_tcp(
        self,
        host: str,
        port: int,
        timeout: float | None = None,  # noqa: ARG002 - as are the next two, by the library's interface
        local_address: str | None = None,  # noqa: ARG002
        socket_options: Iterable[Any] | None = None,  # noqa: ARG002
    ) -> "_Stream":
        async with asyncio.timeout(_SILENT_SECONDS):
            opened = await self._dialer.connect(host, port)
        # Headers and body are written separately, and the body must not wait for an acknowledgement.
        opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return _Stream(*await asyncio.open_connection(sock=opened))


class _Stream(httpcore2.AsyncNetworkStream):
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    async def read(self, max_bytes: int, timeout: float | None = None) -> bytes:  # noqa: ARG002
        async with asyncio.timeout(_SILENT_SECONDS):
            return await self._reader.read(max_bytes)

    async def write(self, buffer: bytes, timeout: float | None = None) -> None:  # noqa: ARG002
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
        return self

    def get_extra_info(self, info: str) -> Any:
        return self._reader.at_eof() if info == "is_readable" else self._writer.get_extra_info(info)
