"""A gateway process: it reports to the engine, follows the desired state, and goes on without it."""

import asyncio
import logging
import signal
import socket
from collections.abc import Callable
from contextlib import suppress
from itertools import count
from typing import Any
from uuid import uuid4

import grpc
from google.rpc import error_details_pb2, status_pb2

from clusterlink_engine.errors import InvalidArgumentError, LimitExceededError
from clusterlink_engine.gateway.server import Gateway
from clusterlink_engine.gateway.settings import GatewaySettings
from clusterlink_engine.retries import Delays
from clusterlink_engine.settings import SettingsError
from clusterlink_proto import rpc, v1

log = logging.getLogger(__name__)

_WAIT_MS = 1000
_CALL_SECONDS = 5.0

# Minimum time between two reports, so that news that follow each other go together.
_GATHER_SECONDS = 0.02

# A starting gateway waits for an engine after these errors. Any other means that its settings are wrong.
_PASSING = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.RESOURCE_EXHAUSTED)


def serve(settings: GatewaySettings, channel: grpc.Channel, say: Callable[[str], None]) -> None:
    """Run a gateway until SIGTERM or SIGINT. `say` gets one line when it is ready.

    Raises:
        RpcError: The engine refuses the gateway at its start.
        SettingsError: Another process has taken its name.
        InvalidArgumentError: The gateway cannot listen.
    """
    asyncio.run(_Process(settings, channel, say).run())


class _Process:
    def __init__(self, settings: GatewaySettings, channel: grpc.Channel, say: Callable[[str], None]) -> None:
        self._settings = settings
        self._say = say
        self._name = settings.name or f"{socket.gethostname()}@{settings.listen}"
        self._incarnation = uuid4().hex
        self._numbers = count(1)
        self._sync = rpc.Stub(channel, v1.DESCRIPTOR, "RouteService").SyncGateway
        self._gateway = Gateway(settings)

    async def run(self) -> None:
        # Before the first report, because it would replace a running gateway of the same name.
        await self._gateway.check_port()
        following = asyncio.create_task(self._follow())
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, following.cancel)
        try:
            with suppress(asyncio.CancelledError):
                await following
        finally:
            self._gateway.close()
            await self._leave()

    async def _follow(self) -> None:
        """Exchange reports for the desired state. No client is served before the first one, which may have changed."""
        route, delays, problem = self._gateway.route, Delays(0.05, 0.5), ""
        while True:
            is_serving = bool(route.desired.revision)
            try:
                desired = await self._call(self._report(wait_ms=_WAIT_MS))
            except grpc.RpcError as error:
                failure: Any = error
                if is_final(failure, is_serving=is_serving):
                    if is_serving:  # After a restart it would replace the other process in turn.
                        raise SettingsError(failure.details()) from error
                    raise
                if problem != failure.code().name:
                    problem = failure.code().name
                    then = "clients keep working" if is_serving else "the gateway waits for it"
                    log.warning("the engine does not take the report, and %s: %s", then, failure.details())
                await delays.wait()
                continue
            delays.reset()
            problem = ""
            if desired is not None and desired.revision != route.desired.revision:
                await self._apply(desired, is_serving=is_serving)

    async def _apply(self, desired: v1.GatewayOrders, *, is_serving: bool) -> None:
        try:
            await self._gateway.follow(desired)
        except InvalidArgumentError as error:
            if not is_serving:
                raise
            log.error("%s", error)
        if not is_serving:
            self._say(f'Serving the route "{self._settings.route}" on {self._settings.listen} as {self._name}.')

    def _report(self, **fields: Any) -> v1.GatewayReport:
        report = self._gateway.report(self._name)
        identity: dict[str, Any] = {"route": self._settings.route, "name": self._name, "incarnation": self._incarnation}
        report.MergeFrom(v1.GatewayReport(number=next(self._numbers), **identity, **fields))
        return report

    async def _call(self, report: v1.GatewayReport) -> v1.GatewayOrders | None:
        """Send a report, and return the desired state. Return None if there is news before it."""
        loop, news = asyncio.get_running_loop(), self._gateway.news
        call = self._sync.future(report, timeout=_CALL_SECONDS)  # type: ignore[attr-defined] # see `rpc.Stub`

        def done(_: Any) -> None:
            with suppress(RuntimeError):  # The event loop is closed.
                if not call.cancelled():
                    loop.call_soon_threadsafe(news.set)

        call.add_done_callback(done)
        try:
            await news.wait()
            if not call.done():
                await asyncio.sleep(_GATHER_SECONDS)
            desired: v1.GatewayOrders | None = call.result() if call.done() else None
            return desired
        finally:
            call.cancel()

    async def _leave(self) -> None:
        """Tell the engine that no switchover has to wait for this gateway."""
        holds = self._gateway.route.holds
        while any(holds.in_flight.values()):  # noqa: ASYNC110 - timers end them within a second
            await asyncio.sleep(_GATHER_SECONDS)
        if self._gateway.route.desired.revision:
            with suppress(grpc.RpcError):
                await asyncio.to_thread(self._sync, self._report(is_leaving=True), timeout=_CALL_SECONDS)


def is_final(failure: Any, *, is_serving: bool) -> bool:
    """Return whether the process ends after an error of the engine. Only its replacement may end a gateway with clients."""
    details = dict(failure.trailing_metadata() or ()).get(rpc.DETAILS_KEY, b"")
    info = error_details_pb2.ErrorInfo()
    for packed in status_pb2.Status.FromString(details).details:
        packed.Unpack(info)
    if is_serving:
        return bool(info.reason == "GATEWAY_REPLACED")
    return failure.code() not in _PASSING or info.reason == LimitExceededError.reason
