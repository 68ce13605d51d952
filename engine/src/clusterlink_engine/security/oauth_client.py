"""Client for token endpoints: the client credentials grant of RFC 6749 section 4.4, over HTTP/1.1."""

import http
import http.client
import json
import socket
import ssl
import threading
from base64 import b64encode
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple
from urllib.parse import quote_plus, urlencode, urlsplit

from clusterlink_engine.base.printable import without_secrets
from clusterlink_engine.security import expiry, pem, tunnels
from clusterlink_engine.security.proxy import Proxy
from clusterlink_engine.security.sasl import OAuth, is_here
from clusterlink_engine.security.validity import Expiry

_SECONDS = 10.0  # Time limit for the whole request.
_MAX_BYTES = 256 * 1024
_MAX_LETTERS = 200


class TokenError(Exception):
    """No token could be obtained. The message contains the reason but no secret.

    Attributes:
        is_passing: Whether a later retry may succeed, because the endpoint is only unavailable.
    """

    def __init__(self, message: str, *, is_passing: bool = False) -> None:
        super().__init__(message)
        self.is_passing = is_passing


class _ResponseError(Exception):
    """The response is unusable."""


class Granted(NamedTuple):
    """Access token and its lifetime in seconds, or None if the endpoint did not return a lifetime."""

    token: str
    expires_in: float | None


def ask(oauth: OAuth, proxy: Proxy | None = None) -> Granted:
    """Request a token and wait for it.

    The client sends its secret in the header (RFC 6749 section 2.3.1), as Kafka's own clients do
    (KIP-768). An endpoint on the engine's machine is contacted without the proxy, because it may lack TLS.

    Raises:
        TokenError: The endpoint is unavailable, is not trusted, or rejects the request.
    """
    url = urlsplit(oauth.token_endpoint_url)
    where = f"the token endpoint {url.scheme}://{url.netloc}{url.path}"
    try:
        secret = oauth.secret()
        connection = _connection(oauth)
        connection.proxy = None if is_here(connection.host) else proxy
    except ValueError as error:
        raise TokenError(f"{error}") from error
    fields = {"grant_type": "client_credentials", **oauth.parameters}
    if oauth.scope:
        fields["scope"] = oauth.scope
    shown = b64encode(f"{quote_plus(oauth.client_id)}:{quote_plus(secret)}".encode()).decode()
    headers = {
        "Authorization": f"Basic {shown}",
        "Content-Type": "application/x-www-form-urlencoded",
        "Accept": "application/json",
        "Connection": "close",
    }
    path = f"{url.path or '/'}{'?' + url.query if url.query else ''}"
    try:
        with _deadline(connection):
            connection.request("POST", path, urlencode(fields), headers)
            expiry.SERVERS.note(proxy, expiry.chain_of(connection.opened), url.netloc)
            status, body = _response(connection)
    except ssl.SSLCertVerificationError as error:
        raise TokenError(f"the certificate of {where} is not trusted: {error.verify_message.rstrip('.')}") from error
    except TimeoutError as error:
        raise TokenError(f"{where} did not respond in time", is_passing=True) from error
    except OSError as error:
        reason = error.strerror or type(error).__name__
        raise TokenError(f"cannot connect to {where}: {reason}", is_passing=True) from error
    except _ResponseError as error:
        raise TokenError(f"{where} sent an invalid response: {error}") from error
    except http.client.HTTPException as error:
        raise TokenError(f"{where} did not send a valid HTTP response ({type(error).__name__})") from error
    finally:
        connection.close()
    return _granted(where, status, body, (secret, f"{quote_plus(oauth.client_id)}:{quote_plus(secret)}"))


def presented(oauth: OAuth, proxy: Proxy | None, use: str) -> list[Expiry]:
    """Return the certificates that the token endpoint has presented last."""
    return expiry.SERVERS.of(proxy, use, [urlsplit(oauth.token_endpoint_url).netloc])


class _Http(http.client.HTTPConnection):
    """HTTP connection that keeps its socket, so that a deadline can close it while the response is read."""

    opened: socket.socket | None = None
    proxy: Proxy | None = None

    def connect(self) -> None:
        self.sock = self.opened = tunnels.connect_now(self.proxy, self.host, self.port, _SECONDS)


class _Https(http.client.HTTPSConnection):
    """HTTPS connection that keeps its socket from before the TLS handshake, so that a deadline can close it."""

    opened: socket.socket | None = None
    proxy: Proxy | None = None

    def connect(self) -> None:
        self.sock = tunnels.connect_now(self.proxy, self.host, self.port, _SECONDS)
        context: ssl.SSLContext = self._context  # type: ignore[attr-defined] # missing in the type stubs
        self.sock = self.opened = context.wrap_socket(
            self.sock, server_hostname=self.host, do_handshake_on_connect=False
        )
        self.sock.do_handshake()


def _connection(oauth: OAuth) -> _Http | _Https:
    url = urlsplit(oauth.token_endpoint_url)
    host = url.hostname or ""
    if url.scheme == "http":
        return _Http(host, url.port, timeout=_SECONDS)
    context = pem.client_context(oauth.trusted_cas(), accept_any_server_name=False)
    return _Https(host, url.port, timeout=_SECONDS, context=context)


@contextmanager
def _deadline(connection: _Http | _Https) -> Iterator[None]:
    """Close the connection when the time limit for the whole request is reached.

    The timeout of a socket restarts with each byte, so an endpoint that sends single bytes could
    block a thread forever.

    Raises:
        TimeoutError: The time limit was reached.
    """
    is_over = threading.Event()

    def end() -> None:
        is_over.set()
        if connection.opened is not None:
            with suppress(OSError):
                socket.socket.shutdown(connection.opened, socket.SHUT_RDWR)  # Closes the TCP connection below TLS.

    timer = threading.Timer(_SECONDS, end)
    timer.daemon = True
    timer.start()
    try:
        yield
    except (OSError, ValueError, http.client.HTTPException) as error:
        if is_over.is_set():
            raise TimeoutError from error
        raise
    finally:
        timer.cancel()
    if is_over.is_set():
        raise TimeoutError


def _response(connection: http.client.HTTPConnection) -> tuple[int, bytes]:
    """Read the status and the body, up to a maximum size."""
    response = connection.getresponse()
    body = b""
    while len(body) <= _MAX_BYTES:
        piece = response.read1(64 * 1024)
        if not piece:
            return response.status, body
        body += piece
    raise _ResponseError(f"it is longer than {_MAX_BYTES} bytes")


def _granted(where: str, status: int, body: bytes, secrets: Sequence[str]) -> Granted:
    try:
        found = json.loads(body)
    except (ValueError, RecursionError):
        found = None
    response: dict[str, Any] = found if isinstance(found, dict) else {}
    if 300 <= status < 400:
        raise TokenError(f"{where} returned a redirect (status {status}), which is not followed; set the final URL")
    if status != 200:
        words = [str(response[name]) for name in ("error", "error_description") if isinstance(response.get(name), str)]
        reason = without_secrets(": ".join(words), *secrets)
        reason = "".join(letter for letter in reason if letter.isprintable())[:_MAX_LETTERS]
        text = f"{where} rejected the request (status {status}{'; ' + reason if reason else ''})"
        raise TokenError(text, is_passing=status >= 500 or status == http.HTTPStatus.TOO_MANY_REQUESTS)
    token, seconds = response.get("access_token"), response.get("expires_in")
    if not isinstance(token, str) or not token:
        raise TokenError(f"{where} returned no access_token")
    if str(response.get("token_type", "bearer")).lower() != "bearer":
        raise TokenError(f"{where} returned a token that is not of type Bearer")
    try:
        expires_in = float(seconds) if seconds is not None else None  # Some endpoints send the number as a string.
    except (TypeError, ValueError):
        expires_in = None
    return Granted(token, expires_in)
