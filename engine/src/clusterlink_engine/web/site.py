"""Web application of an engine process: the console, the API as JSON, Kafka REST v3, metrics and health checks."""

import asyncio
import logging
import time
from collections.abc import Callable, Coroutine
from http import HTTPStatus
from pathlib import Path
from typing import Any

from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.middleware import Middleware
from starlette.middleware.gzip import GZipMiddleware
from starlette.requests import ClientDisconnect, Request
from starlette.responses import PlainTextResponse, Response
from starlette.routing import Route
from starlette.types import ASGIApp

from clusterlink_engine.api.access import authorize
from clusterlink_engine.api.certificates import Certificates
from clusterlink_engine.api.errors import refusal_of
from clusterlink_engine.api.gate import Gate
from clusterlink_engine.base.errors import ClusterlinkError, PermissionDeniedError
from clusterlink_engine.events.journal import Add
from clusterlink_engine.model.events import Event
from clusterlink_engine.settings import Role, Settings
from clusterlink_engine.web.backend import Backend, Execute
from clusterlink_engine.web.files import Files
from clusterlink_engine.web.json_api import JsonApi, error_response
from clusterlink_engine.web.monitoring import Monitoring, not_served
from clusterlink_engine.web.protection import RequestGuard
from clusterlink_engine.web.rest.app import served_routes
from clusterlink_engine.web.server import WebServer

log = logging.getLogger(__name__)

_CONSOLE = Path(__file__).parent / "console"

# Responses of this size and more are compressed for clients that accept it. The lowest level makes
# metrics and lists ten times smaller.
_COMPRESSED_BYTES, _COMPRESSION = 4096, 1


class Site:
    """Web application of a process. It runs in the thread of the web server.

    Attributes:
        app: ASGI application.
    """

    def __init__(
        self,
        settings: Settings,
        execute: Execute,
        metrics: Callable[[], Coroutine[Any, Any, str]],
        is_ready: Callable[[], Coroutine[Any, Any, bool]],
        add_event: Add,
    ) -> None:
        """Configure the application. The functions run on the event loop that calls this.

        Args:
            settings: Settings of the engine.
            execute: Executes a method of the API.
            metrics: Returns the metrics.
            is_ready: Returns whether this process has shards, or gets some when the leader of an upgrade ends.
            add_event: Takes the events of refused commands.
        """
        api, http = settings.api, settings.http
        self._loop = asyncio.get_running_loop()
        self._monitoring = Monitoring("engine", metrics, is_ready, "has no shards")
        gate = Gate(api, time.monotonic, self._in_thread(add_event))
        self._backend = Backend(gate, execute, self._monitoring.on_loop, api.max_message_bytes)
        self._has_open_metrics = http.open_metrics
        self._obstacle = http.obstacle(api)
        for_operators = [
            Route("/api/{method:path}", JsonApi(self._backend)),
            *served_routes(self._backend, http),
            Route("/{file:path}", Files(_CONSOLE).get),
        ]
        routes = [
            Route("/metrics", self._get_metrics),
            Route("/healthz", self._monitoring.get_health),
            Route("/readyz", self._monitoring.get_readiness),
            *([Route("/{path:path}", self._refuse, methods=["GET", "POST"])] if self._obstacle else for_operators),
        ]
        handlers = {ClusterlinkError: _refused, HTTPException: not_served, ClientDisconnect: _gone, Exception: _failed}
        compression = Middleware(GZipMiddleware, minimum_size=_COMPRESSED_BYTES, compresslevel=_COMPRESSION)
        app = Starlette(routes=routes, exception_handlers=handlers, middleware=[compression])
        # Tokens protect from DNS rebinding, because browsers do not send them.
        only_own_names = gate.is_open and http.is_local
        self.app: ASGIApp = RequestGuard(app, only_own_names=only_own_names)

    def _in_thread(self, add_event: Add) -> Add:
        """Return a function for the thread of the web server that adds an event on the event loop of the engine."""

        def add(event: Event, together: str) -> None:
            self._loop.call_soon_threadsafe(add_event, event, together)

        return add

    async def _refuse(self, _: Request) -> Response:
        raise PermissionDeniedError(f"This server offers only /metrics, /healthz and /readyz: {self._obstacle}.")

    async def _get_metrics(self, request: Request) -> Response:
        if not self._has_open_metrics:
            authorize(self._backend.identify(request), "/metrics", Role.VIEWER)
        return await self._monitoring.get_metrics(request)


def web_server(settings: Settings, app: ASGIApp) -> WebServer:
    """Return the HTTP server of an engine.

    Raises:
        SettingsError: A certificate is invalid.
    """
    http = settings.http
    tls = http.tls_beside(settings.api)
    context = Certificates(tls, "http.tls" if http.tls else "api.tls").server_context if tls else None
    return WebServer(http.listen, app, "the console", context)


async def _refused(_: Request, error: Exception) -> Response:
    assert isinstance(error, ClusterlinkError)  # noqa: S101 - registered for this type
    return error_response(refusal_of(error))


async def _gone(_: Request, __: Exception) -> Response:
    """Return something, although the client has disconnected before it had sent the whole request."""
    return Response(status_code=HTTPStatus.BAD_REQUEST)


async def _failed(request: Request, error: Exception) -> Response:
    log.error("unexpected error in %s %s", request.method, request.url.path, exc_info=error)
    return PlainTextResponse("Unexpected error in the engine; see its log for details.\n", 500)
