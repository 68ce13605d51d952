"""Calls of a gateway to the engine for a synchronous route: the ends of the mirror topics, and those of their sources."""

import asyncio
from collections.abc import Callable
from typing import Any
from weakref import ref

import grpc

from clusterlink_engine.base.aio import run_all
from clusterlink_engine.gateway.awaited import Reading
from clusterlink_engine.gateway.engine_calls import Call
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.model.gateway_reports import ALL_PARTITIONS, MAX_ASKED_PARTITIONS
from clusterlink_proto import v1

# Calls that wait for the next versions. Each takes a round trip, so with fewer, a new end would wait for the next call.
_CALLS = 8
_WAIT_MS = 1000
_RETRY_SECONDS, _READ_AGAIN_SECONDS = 0.05, 0.25

# Concurrent readings. Further commits share the next one. A slow reading does not count, so it delays no other for long.
_READINGS, _SLOW_SECONDS = 4, 0.25


class StandbyFeed:
    """Source of all that `Standby` has to know. It makes no call while no topic is protected."""

    def __init__(self, name: str, route: RouteView, call: Call, wake: Callable[[], None]) -> None:
        """Set the name of the route. `wake` is called when held responses may leave."""
        self._name, self._route, self._call, self._wake = name, route, call, wake
        self._ordered, self._asked = asyncio.Event(), asyncio.Event()
        self._scope = self._scope_now()
        # Readings to repeat, by generation and topics. Only the responses that wait for a reading keep it alive.
        self._failed: dict[tuple[int, frozenset[str]], list[ref[Reading]]] = {}
        route.on_standby_work = self._has_work

    async def run(self) -> None:
        """Run until cancelled."""
        await run_all([self._watch_mirrors(), self._read_sources()])

    def _scope_now(self) -> tuple[object, ...]:
        standby = self._route.standby
        return standby, standby.revision, standby.topics

    def _has_work(self) -> None:
        self._asked.set()
        if self._scope != self._scope_now():
            self._ordered.set()

    async def _watch_mirrors(self) -> None:
        while True:
            self._ordered.clear()
            self._scope = self._scope_now()
            if not self._route.standby.topics:
                await self._ordered.wait()
                continue
            try:
                await self._watch()
            except grpc.RpcError:  # The engine is away, which the reports show.
                await asyncio.sleep(_RETRY_SECONDS)

    async def _watch(self) -> None:
        """Follow the ends until the protected topics change. Each response has all changes after the known version."""
        request = v1.WatchMirrorEndsRequest(route=self._name, generation=self._route.generation, wait_ms=_WAIT_MS)
        calls: dict[int, asyncio.Future[Any]] = {}
        ordered = asyncio.ensure_future(self._ordered.wait())
        try:
            while True:
                for version in range(request.known_version + 1, request.known_version + 1 + _CALLS):
                    if version not in calls:
                        wanted = v1.WatchMirrorEndsRequest(awaited_version=version)
                        wanted.MergeFrom(request)
                        calls[version] = asyncio.ensure_future(self._call(wanted))
                await asyncio.wait([ordered, *calls.values()], return_when=asyncio.FIRST_COMPLETED)
                if self._scope != self._scope_now() or ordered.done():
                    return
                for version in [version for version, call in calls.items() if call.done()]:
                    found: v1.MirrorEnds = calls.pop(version).result()
                    if request.leader and found.leader != request.leader:
                        return
                    if found.version >= request.known_version:
                        request.leader, request.known_version = found.leader, found.version
                        self._route.standby.take(found.ends)
                self._wake()
        finally:
            for task in (ordered, *calls.values()):
                if not task.cancel() and not task.cancelled():
                    task.exception()  # It is of no use any more.

    async def _read_sources(self) -> None:
        async with asyncio.TaskGroup() as calls:
            for _ in range(_READINGS):
                calls.create_task(self._start_readings(calls))

    async def _start_readings(self, calls: asyncio.TaskGroup) -> None:
        while True:
            standby = self._route.standby
            if standby.reading.wanted:
                reading, standby.reading = ref(standby.reading), Reading()
                call = calls.create_task(self._read(calls, self._route.generation, [reading]))
                await asyncio.wait([call], timeout=_SLOW_SECONDS)
            else:
                self._asked.clear()
                await self._asked.wait()

    async def _read(self, calls: asyncio.TaskGroup, generation: int, readings: list[ref[Reading]]) -> None:
        wanted = {partition for reading in _alive(readings) for partition in reading.missing}
        if not wanted:
            return
        topics = {topic for topic, _ in wanted}
        if len(wanted) > MAX_ASKED_PARTITIONS:
            wanted = {(topic, ALL_PARTITIONS) for topic in topics}
        partitions = [v1.SourcePartition(topic=topic, partition=index) for topic, index in wanted]
        request = v1.ReadRouteEndsRequest(route=self._name, generation=generation, topics=topics, partitions=partitions)
        try:
            found = await self._call(request)
        except grpc.RpcError:
            found = None
        for reading in _alive(readings):
            if found is not None:
                reading.take(found)
            if reading.missing:
                key = generation, frozenset(topic for topic, _ in reading.missing)
                if key not in self._failed:
                    calls.create_task(self._read_again(calls, key))
                self._failed.setdefault(key, []).append(ref(reading))
        self._wake()

    async def _read_again(self, calls: asyncio.TaskGroup, key: tuple[int, frozenset[str]]) -> None:
        """Repeat readings apart from new ones, and in one call, because thousands of commits can wait for one broker."""
        await asyncio.sleep(_READ_AGAIN_SECONDS)
        await self._read(calls, key[0], self._failed.pop(key))


def _alive(readings: list[ref[Reading]]) -> list[Reading]:
    return [reading for reference in readings if (reading := reference()) is not None]
