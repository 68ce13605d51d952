"""TCP connections through a proxy, made by the library python-socks."""

import re
import socket
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from http import HTTPStatus
from typing import Any

import python_socks
from python_socks import sync
from python_socks.async_ import asyncio as on_loop

from clusterlink_engine.security.proxy import Proxy

# A broker chooses the names that it advertises. With a line break, it could add lines to an HTTP request.
_HOST = re.compile(r"[A-Za-z0-9._:-]{1,253}")

_OF_HUB: Mapping[object, str] = {
    HTTPStatus.FORBIDDEN: "does not allow this address; add it with --allow",
    HTTPStatus.TOO_MANY_REQUESTS: "has too many connections",
    HTTPStatus.BAD_GATEWAY: "cannot reach it",
}
_NO_CONNECTOR = "is not connected, or shows another token; start it at the source, because the link is INBOUND"


class TunnelError(OSError):
    """The proxy is unreachable, or did not connect to the server. The message contains no secret."""

    def __init__(self, proxy: Proxy, what: str) -> None:
        super().__init__(0, f"`clusterlink connect` {what}" if proxy.is_hub else f"the proxy {proxy.url} {what}")


def connect_now(proxy: Proxy | None, host: str, port: int, timeout: float) -> socket.socket:
    """Connect to a server, through a proxy if there is one. This blocks the thread.

    Raises:
        OSError: The connection failed.
    """
    if proxy is None:
        return socket.create_connection((host, port), timeout)
    with _explained(proxy, host):
        return sync.Proxy(**_arguments(proxy, proxy.address[0])).connect(host, port, timeout)


async def connect(proxy: Proxy, proxy_ip: str, host: str, port: int) -> socket.socket:
    """Connect to a server through a proxy whose own name is already resolved.

    Raises:
        OSError: The connection failed.
    """
    with _explained(proxy, host):
        return await on_loop.Proxy(**_arguments(proxy, proxy_ip)).connect(host, port)


def _arguments(proxy: Proxy, host: str) -> dict[str, Any]:
    return {
        "proxy_type": python_socks.ProxyType.HTTP if proxy.is_http else python_socks.ProxyType.SOCKS5,
        "host": host,
        "port": proxy.address[1],
        "username": proxy.username or None,
        "password": proxy.password or None,
        "rdns": True,
    }


@contextmanager
def _explained(proxy: Proxy, host: str) -> Iterator[None]:
    """Convert the errors of the library. They are not chained, because a proxy can repeat the password in its response."""
    if proxy.is_closed:
        raise TunnelError(proxy, "cannot reach this process of the engine; set api.connector_listen")
    if not _HOST.fullmatch(host):
        raise TunnelError(proxy, "cannot be asked for this host, because its name is not valid")
    try:
        yield
    except python_socks.ProxyConnectionError as error:
        cause = error.__cause__
        is_refused = isinstance(cause, ConnectionRefusedError)
        reason = (
            "refuses connections" if is_refused else f"is not reachable ({getattr(cause, 'strerror', None) or cause})"
        )
        raise TunnelError(proxy, reason) from None
    except TimeoutError:
        raise TunnelError(proxy, "did not respond in time") from None
    except (python_socks.ProxyError, OSError, ValueError) as error:
        raise TunnelError(proxy, _refusal(proxy, error)) from None


def _refusal(proxy: Proxy, error: Exception) -> str:
    code = getattr(error, "error_code", None)
    if proxy.is_hub:
        return _OF_HUB.get(code, _NO_CONNECTOR)
    if code == HTTPStatus.PROXY_AUTHENTICATION_REQUIRED if proxy.is_http else "authentication" in str(error).lower():
        return f'rejected the user "{proxy.username}"' if proxy.username else "requires a login"
    if code is None:
        protocol = "HTTP" if proxy.is_http else "SOCKS5"
        return f"ended the connection; check that it speaks {protocol}, and that it may and can reach this address"
    return f"did not connect to it ({f'status {code}' if proxy.is_http else str(error).lower()})"
