"""A gateway of a route's story. Its rules, its pipelines and its calls to the engine are real. It has no sockets."""

import asyncio
import struct
import time
from itertools import count

import grpc

from clusterlink_engine.base.errors import ClusterlinkError, Side
from clusterlink_engine.gateway import engine_calls
from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import Request
from clusterlink_engine.gateway.outbox import Outbox
from clusterlink_engine.gateway.pipeline import Pipeline
from clusterlink_engine.gateway.route import FENCED_PHASES, RouteView
from clusterlink_engine.gateway.rules.reads import MAX_PARTITIONS
from clusterlink_engine.gateway.rules.requests import exchange_of
from clusterlink_engine.gateway.standby_feed import StandbyFeed
from clusterlink_engine.gateway.traffic import Traffic
from clusterlink_proto import rpc, v1
from tests.support.gateway import frame_of

_STEP_SECONDS, _WAY_SECONDS = 0.05, 0.005
_REPORT_MS = 100


class Gateway:
    """One life of a gateway.

    Attributes:
        is_cut: Whether it cannot reach the engine.
    """

    def __init__(self, world, name, incarnation):
        self.name, self.is_cut = name, False
        self.route = RouteView(time.monotonic)
        self._world, self._incarnation = world, incarnation
        self._requests = []
        covering = engine_calls.cover_witness("apps", self.route, self._call, lambda: None)
        feed = StandbyFeed("apps", self.route, self._call, lambda: None)
        self._tasks = [world.start(work) for work in (self._follow(), self._watch_time(), covering, feed.run())]

    def die(self):
        for task in (*self._tasks, *self._requests):
            task.cancel()

    async def exchange(self, message, version, delay=0.0):
        """Return the side and the response that a new connection gets. Raise CancelledError if it is closed.

        The broker executes the request after `delay` seconds, also if the connection has ended by then.
        """
        task = asyncio.current_task()
        while self.route.is_fenced or not self.route.desired.revision:  # noqa: ASYNC110 - the time is virtual
            await asyncio.sleep(_STEP_SECONDS)
        side = Side.LOCAL if self.route.desired.active == v1.ROUTE_SIDE_LOCAL else Side.REMOTE
        response = bytearray()

        async def pass_on(frame):
            await asyncio.sleep(delay + _WAY_SECONDS)
            sent = type(message).decode(frame, version=version, header=True, framed=True)
            found = self._world.execute(side, sent)
            if found is None:
                task.cancel()
                for kind in pipeline.forget():
                    self.route.holds.in_flight[kind] -= 1
            else:
                pipeline.receive(memoryview(frame_of(found, version)))

        client = Client("app")
        outbox = Outbox(self.route, client, response.extend)
        pipeline = Pipeline(
            self.route.holds, Traffic(), lambda frame: self._world.start(pass_on(bytes(frame))), outbox.send
        )
        self._requests.append(task)
        try:
            frame = frame_of(message, version)
            pipeline.start(exchange_of(Request(frame, MAX_PARTITIONS), self.route, client), len(frame))
            while not response or len(response) < 4 + struct.unpack_from(">i", response)[0]:
                await asyncio.sleep(_WAY_SECONDS if pipeline.awaits_broker else _STEP_SECONDS)
                outbox.flush()
                pipeline.wake()
        finally:
            self._requests.remove(task)
            outbox.drop()
            pipeline.cancel()
        return side, bytes(response)

    async def _call(self, request):
        await asyncio.sleep(_WAY_SECONDS)
        engine = self._world.engine
        if engine is None or self.is_cut:
            raise grpc.RpcError
        try:
            response = await engine.methods[rpc.method_for(request.DESCRIPTOR).name](request)
        except ClusterlinkError as error:
            raise grpc.RpcError from error
        await asyncio.sleep(_WAY_SECONDS)
        if self._world.engine is not engine or self.is_cut:
            raise grpc.RpcError
        return response

    async def _follow(self):
        route = self.route
        for number in count(1):
            report = route.report(route="apps", name=self.name, incarnation=self._incarnation, number=number)
            report.wait_ms = _REPORT_MS
            try:
                desired = await self._call(report)
            except grpc.RpcError:
                await asyncio.sleep(_REPORT_MS / 1000)
                continue
            if desired.revision != route.desired.revision:
                if route.is_switched_by(desired) or desired.phase in FENCED_PHASES:
                    for task in self._requests:
                        task.cancel()
                route.follow(desired)
                route.tried_attempt = desired.attempt

    async def _watch_time(self):
        while True:
            await asyncio.sleep(_STEP_SECONDS)
            if time.monotonic() >= self.route.holds.release_at:
                self.route.holds.release()
