"""Calls of a gateway to the engine about offsets. Its reports are in `process`."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

import grpc

from clusterlink_engine.gateway.certificates import Renewals
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.security.renewal import CertificateFiles
from clusterlink_proto import rpc, v1

Call = Callable[[Any], Awaitable[Any]]
"""Calls the method that takes a request. It raises `grpc.RpcError`."""

_CALL_SECONDS = 5.0
_LOOK_SECONDS, _RETRY_SECONDS = 0.05, 0.5


class EngineChannel:
    """Channel to the engine. It is replaced after a renewal, because gRPC cannot change the certificates of a channel.

    Attributes:
        stub: Methods on the current channel.
    """

    def __init__(self, channel: grpc.Channel, files: CertificateFiles, reopen: Callable[[], grpc.Channel]) -> None:
        """Start with an open channel. `reopen` returns one with the current content of `files`."""
        self._channel, self._files, self._reopen = channel, files, reopen
        self.stub = rpc.Stub(channel, v1.DESCRIPTOR, "RouteService")

    def follow(self, renewals: Renewals) -> None:
        """Use renewed certificates from now on."""
        renewals.watch(self._files, self._reopen, self._use)

    def _use(self, channel: grpc.Channel) -> None:
        asyncio.get_running_loop().call_later(_CALL_SECONDS, self._channel.close)  # Its calls have ended by then.
        self._channel, self.stub = channel, rpc.Stub(channel, v1.DESCRIPTOR, "RouteService")

    async def call(self, request: Any) -> Any:
        """Call the engine without blocking the event loop. See `Call`."""
        loop, done = asyncio.get_running_loop(), asyncio.Event()
        running = getattr(self.stub, rpc.method_for(request.DESCRIPTOR).name).future(request, timeout=_CALL_SECONDS)

        def wake(_: Any) -> None:
            with suppress(RuntimeError):  # The event loop is closed.
                loop.call_soon_threadsafe(done.set)

        running.add_done_callback(wake)
        try:
            await done.wait()
            return running.result()
        finally:
            running.cancel()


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
