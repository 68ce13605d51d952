"""Endpoints `/metrics`, `/healthz` and `/readyz`, of an engine and of a gateway."""

import asyncio
import time
from collections.abc import Callable, Coroutine
from http import HTTPStatus
from typing import Any, TypeVar

from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response
from starlette.routing import Route
from starlette.types import ASGIApp

from clusterlink_engine.observability.exposition import CONTENT_TYPE
from clusterlink_engine.web.protection import RequestGuard
from clusterlink_engine.web.shared import Shared, SharedResponse

Result = TypeVar("Result")

_RESPONSE_SECONDS = 5.0

STUCK_SECONDS = 60.0
"""An event loop that has not run for this time will not run again. Its process must be restarted."""


class Monitoring:
    """Handlers of the three endpoints. They run in the thread of the web server."""

    def __init__(
        self,
        program: str,
        metrics: Callable[[], Coroutine[Any, Any, str]],
        is_ready: Callable[[], Coroutine[Any, Any, bool]],
        not_ready: str,
    ) -> None:
        """Set the functions. They run on the event loop that calls this, the main one.

        Args:
            program: "engine" or "gateway".
            metrics: Returns the metrics.
            is_ready: Returns whether the process is ready.
            not_ready: Text of the response if it is not.
        """
        self._program = program
        self._loop = asyncio.get_running_loop()
        self._asked_at = 0.0  # Time of the first health check that the event loop has not noticed yet.
        self._metrics = Shared(lambda: self.on_loop(metrics()))
        self._is_ready = is_ready
        self._not_ready = not_ready

    def app(self) -> ASGIApp:
        """Return an application with only these endpoints, for every caller."""
        routes = [
            Route("/metrics", self.get_metrics),
            Route("/healthz", self.get_health),
            Route("/readyz", self.get_readiness),
        ]
        app = Starlette(routes=routes, exception_handlers={HTTPException: not_served})
        return RequestGuard(app, only_own_names=False)

    async def on_loop(self, coroutine: Coroutine[Any, Any, Result]) -> Result:
        """Run a coroutine on the main event loop."""
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(coroutine, self._loop))

    async def get_metrics(self, request: Request) -> Response:
        """Respond with the metrics."""
        return SharedResponse(request, await self._in_time(self._metrics.get()), CONTENT_TYPE)

    async def get_health(self, _: Request) -> Response:
        """Respond at once, also while the process is busy. This thread goes on if the main event loop is stuck."""
        now = time.monotonic()
        asked_at = self._asked_at  # The other thread can change it at any time.
        if not asked_at:
            self._asked_at = asked_at = now
            self._loop.call_soon_threadsafe(self._notice)
        if now - asked_at < STUCK_SECONDS:
            return PlainTextResponse("ok\n")
        return PlainTextResponse(f"the {self._program} is stuck; restart it\n", HTTPStatus.SERVICE_UNAVAILABLE)

    async def get_readiness(self, _: Request) -> Response:
        """Respond whether the process is ready."""
        if await self._in_time(self.on_loop(self._is_ready())):
            return PlainTextResponse("ok\n")
        return PlainTextResponse(f"{self._not_ready}\n", HTTPStatus.SERVICE_UNAVAILABLE)

    def _notice(self) -> None:
        self._asked_at = 0.0

    async def _in_time(self, coroutine: Coroutine[Any, Any, Result]) -> Result:
        try:
            async with asyncio.timeout(_RESPONSE_SECONDS):
                return await coroutine
        except TimeoutError as error:
            text = f"the {self._program} did not respond within {_RESPONSE_SECONDS:g} s"
            raise HTTPException(HTTPStatus.SERVICE_UNAVAILABLE, text) from error


async def not_served(_: Request, error: Exception) -> Response:
    """Respond to an `HTTPException` with its text."""
    assert isinstance(error, HTTPException)  # noqa: S101 - registered for this type
    return PlainTextResponse(f"{error.detail}\n", error.status_code, error.headers)
