"""A gateway process: it reports to the engine, follows the desired state, and goes on without it."""

import asyncio
import logging
import signal
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from itertools import count
from typing import Any
from uuid import uuid4

import grpc
from google.rpc import error_details_pb2, status_pb2

from clusterlink_engine.base.address import format_address, parse_address
from clusterlink_engine.base.errors import InvalidArgumentError, LimitExceededError
from clusterlink_engine.base.retries import Delays
from clusterlink_engine.gateway import engine_calls
from clusterlink_engine.gateway.endpoints import endpoints
from clusterlink_engine.gateway.engine_calls import EngineChannel
from clusterlink_engine.gateway.metrics import describe
from clusterlink_engine.gateway.server import Gateway
from clusterlink_engine.gateway.settings import GatewaySettings
from clusterlink_engine.gateway.standby_feed import StandbyFeed
from clusterlink_engine.model.gateway_workers import of_worker
from clusterlink_engine.observability.exposition import USAGE, Rendered, merge, render
from clusterlink_engine.settings import SettingsError
from clusterlink_engine.supervisor.child import Supervised
from clusterlink_proto import rpc, v1

log = logging.getLogger(__name__)

_WAIT_MS = 1000
_CALL_SECONDS = 5.0

# Time for a process to leave its route and to end, after its connections are closed.
_LEAVE_SECONDS = 10.0

# Minimum time between two reports, so that news that follow each other go together.
_GATHER_SECONDS = 0.02

# A starting gateway waits for an engine after these errors. Any other means that its settings are wrong.
_PASSING = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.RESOURCE_EXHAUSTED)


@dataclass(frozen=True)
class AsWorker:
    """What makes a process one of several workers.

    Attributes:
        supervised: Connection to the supervisor.
        incarnation: Random id of the supervisor.
    """

    supervised: Supervised
    incarnation: str


def serve(
    settings: GatewaySettings, channel: EngineChannel, say: Callable[[str], None], worker: AsWorker | None = None
) -> None:
    """Run a gateway until SIGTERM or SIGINT, or until its supervisor ends. `say` gets one line when it is ready.

    Raises:
        RpcError: The engine refuses the gateway at its start.
        SettingsError: Another process has taken its name.
        InvalidArgumentError: The gateway cannot listen.
    """
    asyncio.run(_Process(settings, channel, say, worker).run())


def greeting(settings: GatewaySettings) -> str:
    """Return the line that says that a gateway is ready."""
    workers = f" with {settings.workers} workers" if settings.workers > 1 else ""
    return f'Serving the route "{settings.route}" on {settings.listen} as {settings.own_name}{workers}.'


def stop_seconds(settings: GatewaySettings) -> float:
    """Return the longest time that a process needs to stop."""
    return settings.drain_ms / 1000 + _LEAVE_SECONDS


def unavailable(host: str, port: int) -> InvalidArgumentError:
    """Return the error for a port that the supervisor cannot claim."""
    return InvalidArgumentError(
        f"Cannot listen on {format_address(host, port)}: check that no other gateway uses it. The gateway needs the port "
        "of `listen`, and one port after it for each broker id. With workers, these UDP ports must be free too."
    )


class _Process:
    def __init__(
        self, settings: GatewaySettings, channel: EngineChannel, say: Callable[[str], None], worker: AsWorker | None
    ) -> None:
        self._settings = settings
        self._say = say
        self._name, self._incarnation = settings.own_name, uuid4().hex
        self._supervised = None if worker is None else worker.supervised
        if worker is not None:
            self._name = of_worker(self._name, str(worker.supervised.number))
            self._incarnation = of_worker(worker.incarnation, self._incarnation)
        self._numbers = count(1)
        self._channel = channel
        self._gateway = Gateway(settings, reuse_port=worker is not None)
        channel.follow(self._gateway.renewals)
        self._claimed: set[int] = set()
        self._stopping = asyncio.Event()
        self._is_listening = self._hears_engine = False

    async def run(self) -> None:
        if self._supervised is None:
            # Before the first report, because it would replace a running gateway of the same name.
            await self._gateway.check_port()
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, self._stopping.set)
        asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, self._gateway.release)
        if self._supervised is None:
            async with endpoints(self._settings.http, self._metrics_text, self._is_ready):
                await self._serve()
        else:
            self._supervised.end_with(self._stopping.set, stop_seconds(self._settings))
            obeying = asyncio.create_task(self._supervised.run({"metrics": self._metrics, "ready": self._is_ready}))
            try:
                await self._serve()
            finally:
                obeying.cancel()

    async def _serve(self) -> None:
        """Follow the engine until the connections are drained, because a switchover may hold or wait for their requests."""
        gateway = self._gateway
        covering = engine_calls.cover_witness(self._settings.route, gateway.route, self._channel.call, gateway.news.set)
        feed = StandbyFeed(self._settings.route, gateway.route, self._channel.call, gateway.wake)
        works = self._follow(), self._drain_at_stop(), covering, feed.run(), gateway.renewals.run()
        tasks = [asyncio.create_task(work) for work in works]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()
        finally:
            for task in tasks:
                task.cancel()
            self._is_listening = False
            self._gateway.close()
            await self._leave()

    async def _drain_at_stop(self) -> None:
        await self._stopping.wait()
        if self._is_listening:
            log.info("stopping: requests in flight have %d ms to get their responses", self._settings.drain_ms)
            await self._gateway.drain(self._settings.drain_ms / 1000)

    async def _is_ready(self) -> bool:
        """Return whether clients should connect.

        The engine, a hold and the active cluster do not count. They are the same for all gateways of a route, so a load
        balancer would drop them all, and would add its own delay to the recovery.
        """
        return self._is_listening and not self._stopping.is_set()

    async def _metrics_text(self) -> str:
        return merge([await self._metrics()])

    async def _metrics(self) -> Rendered:
        families = describe(self._gateway, self._settings, hears_engine=self._hears_engine)
        return render([*families, *USAGE.collect()], self._supervised.number if self._supervised else 0)

    async def _follow(self) -> None:
        """Exchange reports for the desired state. No client is served before the first one, which may have changed."""
        route, delays, problem = self._gateway.route, Delays(0.05, 0.5), ""
        while True:
            is_serving = bool(route.desired.revision)
            try:
                desired = await self._call(self._report(wait_ms=_WAIT_MS))
            except grpc.RpcError as error:
                failure: Any = error
                self._hears_engine = False
                if is_final(failure, is_serving=is_serving):
                    if is_serving:  # After a restart it would replace the other process in turn.
                        raise SettingsError(failure.details()) from error
                    raise
                if problem != failure.code().name:
                    problem = failure.code().name
                    effect = (
                        "clients wait until it returns or they are released"
                        if route.standby.topics
                        else "clients keep working"
                    )
                    then = effect if is_serving else "the gateway waits for it"
                    log.warning("the engine does not take the report, and %s: %s", then, failure.details())
                await delays.wait()
                continue
            delays.reset()
            problem = ""
            self._hears_engine |= desired is not None
            if desired is not None and desired.revision != route.desired.revision:
                await self._apply(desired, is_serving=is_serving)

    async def _apply(self, desired: v1.GatewayOrders, *, is_serving: bool) -> None:
        errors = await self._drop_foreign_ports(desired)
        if is_serving or not errors:
            try:
                await self._gateway.follow(desired)
            except InvalidArgumentError as error:
                errors.append(error)
        for problem in errors:
            if not is_serving:
                raise problem
            log.error("%s", problem)
        if not is_serving:
            self._is_listening = True
            self._say(greeting(self._settings))

    async def _drop_foreign_ports(self, desired: v1.GatewayOrders) -> list[InvalidArgumentError]:
        """Remove the brokers whose ports the supervisor cannot claim, and return an error for each."""
        host, first = parse_address(self._settings.listen)
        offset = first - parse_address(desired.advertise)[1]
        ports = {broker_id: port + offset for broker_id, port in desired.broker_ports.items()}
        if self._supervised is None or self._claimed.issuperset(ports.values()):
            return []
        self._claimed.update(await self._supervised.request(list(ports.values())) or ())
        foreign = {broker_id: port for broker_id, port in ports.items() if port not in self._claimed}
        for broker_id in foreign:
            del desired.broker_ports[broker_id]
        return [unavailable(host, port) for port in foreign.values()]

    def _report(self, **fields: Any) -> v1.GatewayReport:
        report = self._gateway.report(self._name)
        identity: dict[str, Any] = {"route": self._settings.route, "name": self._name, "incarnation": self._incarnation}
        report.MergeFrom(v1.GatewayReport(number=next(self._numbers), **identity, **fields))
        return report

    async def _call(self, report: v1.GatewayReport) -> v1.GatewayOrders | None:
        """Send a report, and return the desired state. Return None if there is news before it."""
        loop, news = asyncio.get_running_loop(), self._gateway.news
        call = self._channel.stub.SyncGateway.future(report, timeout=_CALL_SECONDS)  # type: ignore[attr-defined] # see `rpc.Stub`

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
        # The engine may have stored a starting gateway that has not got its response.
        if self._gateway.route.desired.revision or self._hears_engine or self._stopping.is_set():
            with suppress(grpc.RpcError):
                await asyncio.to_thread(
                    self._channel.stub.SyncGateway, self._report(is_leaving=True), timeout=_CALL_SECONDS
                )


def is_final(failure: Any, *, is_serving: bool) -> bool:
    """Return whether the process ends after an error of the engine. Only its replacement may end a gateway with clients."""
    details = dict(failure.trailing_metadata() or ()).get(rpc.DETAILS_KEY, b"")
    info = error_details_pb2.ErrorInfo()
    for packed in status_pb2.Status.FromString(details).details:
        packed.Unpack(info)
    if is_serving:
        return bool(info.reason == "GATEWAY_REPLACED")
    return failure.code() not in _PASSING or info.reason == LimitExceededError.reason
