"""Switchovers: drive each route from its stored phase back to READY.

Each phase has one step, which stores the next phase as its last action. So if a process dies at any point, the next
leader repeats the step of the stored phase. A step may wait for as long as it likes. This loop watches it, and rolls
the switchover back when `model.switchovers` has a reason.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial

from clusterlink_engine.aio import Tasks, run_all
from clusterlink_engine.coordination.coordinator import Coordinator
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.errors import FailedPreconditionError, Side
from clusterlink_engine.lifecycle.commands.failback import prepare_failback
from clusterlink_engine.model import switchovers
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.routes import Route, RoutePhase
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.routes import arrival, departure
from clusterlink_engine.routes.gateways import Gateways
from clusterlink_engine.routes.step import LOOK_SECONDS, Parts, Step, StrayClient, now_ms
from clusterlink_engine.routes.table_upkeep import keep_tables
from clusterlink_engine.state.store import StateStore

log = logging.getLogger(__name__)

_STEPS: Mapping[RoutePhase, Callable[[Step], Awaitable[None]]] = {
    RoutePhase.READY: departure.tidy_up,
    RoutePhase.PREPARING: departure.prepare,
    RoutePhase.DRAINING: departure.drain,
    RoutePhase.HOLDING: departure.hold,
    RoutePhase.COMMITTING: departure.commit,
    RoutePhase.ROLLING_BACK: departure.unblock,
    RoutePhase.REVERSING: arrival.reverse,
    RoutePhase.COPYING_GROUPS: arrival.copy_groups,
    RoutePhase.SETTLING: arrival.settle,
}

# Time between two changes of the stored message. Shorter phases pay no write for it.
_MESSAGE_SECONDS = 1.0

# Longest wait of a route at rest. Any change of a route ends it.
_IDLE_SECONDS = 1.0


class Switchovers:
    """Starts, continues and cancels the switchovers of all routes. It exists only in the process that leads."""

    def __init__(
        self,
        state: StateStore,
        local_worker: LocalWorker,
        coordinator: Coordinator,
        gateways: Gateways,
        tasks: Tasks,
        waits_for: Callable[[str], str] = lambda _: "",
        stray_client: StrayClient = lambda *_: None,
    ) -> None:
        """Set the parts of the leader. No step runs before `run`. See `Parts` for `waits_for`."""
        self._parts = Parts(state, local_worker, coordinator, gateways, waits_for, stray_client)
        self._state = state
        self._tasks = tasks
        self._created = asyncio.Event()
        self._driven: set[str] = set()
        state.listeners.append(self._on_change)

    # Commands.

    async def start(self, name: str, to: Side, max_pause_ms: int = 0, *, validate_only: bool = False) -> Route:
        """Begin a switchover, and return the stored route. The caller checks the clusters and the clients.

        A route that is at this side, or on its way there, is not changed. 0 stands for the write stall of the route.

        Raises:
            RequestError: The route is on its way to the other side, or its mirror topics cannot be reversed.
            KafkaError: The active cluster does not respond.
            StateError: Nothing was stored.
        """
        state = self._state

        def begin(route: Route) -> Route | None:
            is_needed = switchovers.is_needed(route, to)
            return switchovers.started(route, to, max_pause_ms, state.mirrors, now_ms()) if is_needed else None

        if (wanted := begin(state.route(name))) is not None:
            mirror = switchovers.moving(wanted, state.mirrors)[0]
            worker = self._parts.local_worker
            await prepare_failback(state, worker, mirror, ignores_transactions=False, validate_only=validate_only)
            if not validate_only:
                await self._parts.store(name, begin)
        return state.route(name)

    async def cancel(self, name: str) -> Route:
        """Begin to abort a switchover, and return the stored route. Without a switchover nothing is changed.

        Raises:
            RequestError: The point of no return has passed.
            StateError: Nothing was stored.
        """
        mirrors = self._state.mirrors

        def cancelled(route: Route) -> tuple[Route, Sequence[MirrorTopic]] | None:
            if switchovers.has_passed(route, mirrors):
                raise FailedPreconditionError(
                    f'The switchover of the route "{name}" has passed its point of no return. Wait for its end, and '
                    "then switch back.",
                    field="name",
                    reason="POINT_OF_NO_RETURN",
                )
            if not switchovers.can_abort(route, mirrors):
                return None
            return switchovers.aborting(route, mirrors, "The switchover was cancelled.", now_ms())

        await self._parts.store(name, cancelled)
        return self._state.route(name)

    # Loops.

    async def run(self) -> None:
        """Continue the switchovers of an earlier leader, and carry out new ones, until cancelled."""
        while True:
            self._created.clear()
            for name in self._state.routes.keys() - self._driven:
                self._driven.add(name)
                self._tasks.start(f'the switchover of the route "{name}"', self._drive(name))
            await self._created.wait()

    def _on_change(self, changes: Mapping[str, Stored | None]) -> None:
        if any(isinstance(record, Route) and record.name not in self._driven for record in changes.values()):
            self._created.set()

    async def _drive(self, name: str) -> None:
        """Take the step of each phase, for as long as the route exists."""
        while (route := self._state.routes.get(name)) is not None:
            step = Step(self._parts, route)
            work = asyncio.create_task(run_all([step.persist(partial(_STEPS[route.phase], step)), keep_tables(step)]))
            try:
                await self._watch(step)
            finally:
                work.cancel()
                await asyncio.wait({work})
            if (after := self._state.routes.get(name)) is not None and after.switchover is not None:
                log.info("route %s is %s now. %s", name, after.phase, after.switchover.message)
        self._driven.remove(name)

    async def _watch(self, step: Step) -> None:
        """Wait for the end of a phase. Meanwhile say what it waits for, and abort if there is a reason."""
        gateways, clock = self._parts.gateways, asyncio.get_running_loop().time
        said_at = clock()
        while step.is_current:
            route = step.route
            if not route.is_switching:
                await gateways.news(_IDLE_SECONDS)
            elif reason := switchovers.reason_to_abort(
                route, self._state.mirrors, gateways.abandoning(route), step.obstacle, now_ms()
            ):
                await step.abort(reason)
            elif clock() - said_at > _MESSAGE_SECONDS and step.obstacle != step.switchover.message:
                await step.try_to_store(partial(switchovers.updated, message=step.obstacle))
                said_at = clock()
            else:
                await gateways.news(LOOK_SECONDS)
