"""Protection that all responses have in common: headers for browsers, and a limit for each client."""

import asyncio
import re
import time
from contextlib import suppress
from email.utils import formatdate
from http import HTTPStatus

from h11 import LocalProtocolError
from starlette.datastructures import Headers, MutableHeaders
from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from clusterlink_engine.base.address import network_of
from clusterlink_engine.base.errors import TooManyCallsError
from clusterlink_engine.base.rates import Rates

_HEADERS = {
    "content-security-policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; "
    "connect-src 'self'; frame-ancestors 'none'; base-uri 'none'; form-action 'none'",
    "cross-origin-resource-policy": "same-origin",
    "referrer-policy": "no-referrer",
    "x-content-type-options": "nosniff",
}

# Names of this machine in the header `Host`.
_OWN_HOST = re.compile(r"(localhost|127(\.\d{1,3}){3}|\[::1\])(:\d+)?", re.IGNORECASE)

# Requests of one client per second, with or without a token. Those above it wait, because to refuse
# them at once would cost as much as to respond to them.
_MAX_PER_SECOND, _WAIT_SECONDS = 500, 1.0


class RequestGuard:
    """ASGI application around another one."""

    def __init__(self, app: ASGIApp, *, only_own_names: bool) -> None:
        """Configure the protection.

        Args:
            app: Application that responds to the requests.
            only_own_names: Whether to refuse requests by other names than those of this machine.
                This prevents DNS rebinding: a website can resolve its own name to 127.0.0.1, and could
                then read everything in an operator's browser.
        """
        self._app = app
        self._rates = Rates(_MAX_PER_SECOND, time.monotonic)
        self._only_own_names = only_own_names

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle a request."""

        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                headers = MutableHeaders(scope=message)
                headers.update({**_HEADERS, "date": formatdate(usegmt=True)})
                headers.setdefault("cache-control", "no-cache" if "etag" in headers else "no-store")
            with suppress(LocalProtocolError):  # The client has sent something that is not HTTP meanwhile.
                await send(message)

        try:
            self._rates.acquire(network_of(scope["client"][0]) if scope["client"] else "")
        except TooManyCallsError:
            await asyncio.sleep(_WAIT_SECONDS)
        host = Headers(scope=scope).get("host", "")
        wanted = self._app
        if self._only_own_names and host and not _OWN_HOST.fullmatch(host):
            wanted = PlainTextResponse("use localhost or 127.0.0.1\n", HTTPStatus.MISDIRECTED_REQUEST)
        await wanted(scope, receive, send_with_headers)
