"""HTTP server of a gateway, for its metrics and health checks."""

from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from typing import Any

from clusterlink_engine.gateway.settings import GatewayHttp
from clusterlink_engine.web.monitoring import Monitoring
from clusterlink_engine.web.server import WebServer


@asynccontextmanager
async def endpoints(
    http: GatewayHttp,
    metrics: Callable[[], Coroutine[Any, Any, str]],
    is_ready: Callable[[], Coroutine[Any, Any, bool]],
) -> AsyncIterator[None]:
    """Serve the endpoints, unless the settings disable them.

    Raises:
        InvalidArgumentError: The address is unavailable. To wait for it would let health checks reach another gateway.
    """
    app = Monitoring("gateway", metrics, is_ready, "waits for the engine, or stops").app()
    server = WebServer(http.listen, app, "the server for metrics and health checks")
    if http.listen:
        await server.start()
    try:
        yield
    finally:
        await server.stop()
