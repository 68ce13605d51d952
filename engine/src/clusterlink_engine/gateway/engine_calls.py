"""Calls of a gateway to the engine about offsets. Its reports are in `process`."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

import grpc

from clusterlink_engine.gateway.route import RouteView
from clusterlink_proto import rpc, v1

Call = Callable[[Any], Awaitable[Any]]
"""Calls the method that takes a request. It raises `grpc.RpcError`."""

_CALL_SECONDS = 5.0
_LOOK_SECONDS, _RETRY_SECONDS = 0.05, 0.5


def caller(channel: grpc.Channel) -> Call:
    """Return a function that calls the engine without blocking the event loop."""
    stub = rpc.Stub(channel, v1.DESCRIPTOR, "RouteService")

    async def call(request: Any) -> Any:
        loop, done = asyncio.get_running_loop(), asyncio.Event()
        running = getattr(stub, rpc.method_for(request.DESCRIPTOR).name).future(request, timeout=_CALL_SECONDS)

        def wake(_: Any) -> None:
            with suppress(RuntimeError):  # The event loop is closed.
                loop.call_soon_threadsafe(done.set)

        running.add_done_callback(wake)
        try:
            await done.wait()
            return running.result()
        finally:
            running.cancel()

    return call


async def cover_witness(name: str, route: RouteView, call: Call, report: Callable[[], None]) -> None:
    """Give the witness the log ends whenever it needs them. `name` is that of the route."""
    while True:
        witness, scope, seconds = route.witness, route.witness.scope, _LOOK_SECONDS
        if witness.needs_ends:
            try:
                witness.cover(scope, await call(v1.ReadRouteEndsRequest(route=name, generation=route.generation)))
                report()
            except grpc.RpcError:  # The engine or the cluster is away, which the reports show.
                seconds = _RETRY_SECONDS
        await asyncio.sleep(seconds)
