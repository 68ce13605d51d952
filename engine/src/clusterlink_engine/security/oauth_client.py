"""Client for token endpoints: the client credentials grant of RFC 6749 section 4.4, over HTTP/1.1."""

import asyncio
import json
import socket
from base64 import b64encode
from collections.abc import Sequence
from http import HTTPStatus
from typing import Any, NamedTuple
from urllib.parse import quote_plus, urlencode, urlsplit

from clusterlink_engine.base.printable import without_secrets
from clusterlink_engine.security import expiry, tunnels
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


class Granted(NamedTuple):
    """Access token and its lifetime in seconds, or None if the endpoint did not return a lifetime."""

    token: str
    expires_in: float | None


def ask(oauth: OAuth, proxy: Proxy | None = None) -> Granted:
    """Request a token and wait for it. This blocks the thread, which must not have an event loop.

    The client sends its secret in the header (RFC 6749 section 2.3.1), as Kafka's own clients do
    (KIP-768). An endpoint on the engine's machine is contacted without the proxy, because it may lack TLS.

    Raises:
        TokenError: The endpoint is unavailable, is not trusted, or rejects the request.
    """
    # Slow to import, and most engines need no token.
    from clusterlink_engine.security.http import Http, HttpError, Response

    url = urlsplit(oauth.token_endpoint_url)
    where = f"the token endpoint {url.scheme}://{url.netloc}{url.path}"
    try:
        secret = oauth.secret()
    except ValueError as error:
        raise TokenError(f"{error}") from error
    fields = {"grant_type": "client_credentials", **oauth.parameters}
    if oauth.scope:
        fields["scope"] = oauth.scope
    login = f"{quote_plus(oauth.client_id)}:{quote_plus(secret)}"
    headers = {
        "Authorization": f"Basic {b64encode(login.encode()).decode()}",
        "Content-Type": "application/x-www-form-urlencoded",
        "Accept": "application/json",
        "Connection": "close",
    }

    async def connect(host: str, port: int) -> socket.socket:
        # This may block, because the loop has no other work. A dialer could be refused a thread to resolve the name.
        return tunnels.connect_now(None if is_here(host) else proxy, host, port, _SECONDS)

    async def post() -> Response:
        tls = oauth.trusted_cas if url.scheme == "https" else None
        http = Http(connect, tls, max_bytes=_MAX_BYTES, total_seconds=_SECONDS)
        try:
            return await http.request("POST", oauth.token_endpoint_url, headers, urlencode(fields).encode())
        finally:
            expiry.SERVERS.note(proxy, http.chain, url.netloc)
            await http.close()

    try:
        response = asyncio.run(post())
    except HttpError as error:
        raise TokenError(f"{where} {error}", is_passing=error.is_passing) from error
    return _granted(where, response.status, response.body, (secret, login))


def presented(oauth: OAuth, proxy: Proxy | None, use: str) -> list[Expiry]:
    """Return the certificates that the token endpoint has presented last."""
    return expiry.SERVERS.of(proxy, use, [urlsplit(oauth.token_endpoint_url).netloc])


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
        raise TokenError(text, is_passing=status >= 500 or status == HTTPStatus.TOO_MANY_REQUESTS)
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
