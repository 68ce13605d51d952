"""What the steps of a route share: its records, its clusters, and what they have done in the current phase."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Collection, Coroutine, Hashable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple, Protocol, TypeVar, cast

from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import KafkaError, NotLeadingError, Side
from clusterlink_engine.base.printable import some_of
from clusterlink_engine.coordination.engine_processes import EngineProcesses
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.status.lags import Lags
from clusterlink_engine.model import switchovers
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic, SourceAtFailover
from clusterlink_engine.model.routes import Route, RoutePhase, Switchover, other_side
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.routes.gateways import SILENT_SECONDS, Gateways
from clusterlink_engine.runtime.flow import ReplicationFlow
from clusterlink_engine.state.records import key_of
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.wire.cluster import Cluster

Result = TypeVar("Result")

Change = Callable[[Route], Route | tuple[Route, Sequence[MirrorTopic]] | None]
"""Returns the next record of a route, maybe with changed mirror topics. None to store nothing."""

LOOK_SECONDS = 0.1
"""Longest time between two checks of a condition. Most waits are ended sooner by an event."""

# Time that the old cluster still gets for a response after a failover.
_LOST_SECONDS = 3.0

# Longest wait for a gateway that reports, but does not confirm. The clients of all others are waiting.
_CONFIRM_SECONDS = 15.0


class ClientCheck(NamedTuple):
    """Why a client that has appeared since the checks cannot be moved, or None, and the risks of such clients."""

    refusal: str | None
    warnings: Sequence[str]


class NewcomerChecks(Protocol):
    """Checks of the clients that appear while a switchover runs. See `checks.newcomers`."""

    async def check(self, route: Route, old: Cluster, target: Cluster) -> ClientCheck:
        """Return what is new about the clients before the point of no return."""

    def warnings(self, route: Route) -> list[str]:
        """Return the risks of the clients that have appeared only in the write stall."""


@dataclass(frozen=True, slots=True)
class RouteParts:
    """Parts of the leader with which switchovers work.

    Attributes:
        waits_for: Tells what the step of a mirror topic waits for.
        source_now: Tells what is known of the source of a mirror topic.
        lags: The account of what mirror topics lack.
        losses: Tells the links and topics of which a source has recently deleted records before they were copied.
    """

    state: StateStore
    local_worker: LocalWorker
    processes: EngineProcesses
    gateways: Gateways
    waits_for: Callable[[str], str | None]
    newcomers: NewcomerChecks
    source_now: Callable[[MirrorTopic], SourceAtFailover]
    lags: Lags
    losses: Callable[[], Collection[tuple[str, str]]] = tuple

    @property
    def of_mirrors(self) -> LeaderContext:
        """Parts with which the steps of mirror topics work."""
        return LeaderContext(self.state, self.local_worker, self.processes)

    def flow_from(self, route: Route, side: Side) -> ReplicationFlow:
        """Return the flow of a route's link that has its sources on a side.

        Raises:
            NotLeadingError: The link does not run in this process at the moment.
        """
        if (runtime := self.local_worker.find(route.link)) is None:
            raise NotLeadingError(f'The link "{route.link}" is not running.')
        return runtime.flow(Direction.REMOTE_TO_LOCAL if side is Side.REMOTE else Direction.LOCAL_TO_REMOTE)

    async def store(self, name: str, change: Change) -> None:
        """Store a change of a route and its mirror topics in one transaction.

        Raises:
            StateError: Nothing was stored.
        """

        def decide() -> Mapping[str, Stored | None]:
            found = change(self.state.routes[name]) if name in self.state.routes else None
            if found is None:
                return {}
            route, mirrors = (found, ()) if isinstance(found, Route) else found
            return {key_of("route", name): route, **{key_of("mirror", mirror.name): mirror for mirror in mirrors}}

        await self.state.transact(decide)


class RouteStage:
    """One route in one phase. A new leader begins the stage again.

    Attributes:
        doing: What the running attempt is doing, as a clause. It explains a stall in which a cluster does not respond.
        began_at: Start of the stage in this process, on the monotonic clock.
        reported_at: Time at which the message of the switchover was last stored, or `began_at`.
    """

    def __init__(self, parts: RouteParts, route: Route) -> None:
        self.parts, self.name, self.phase = parts, route.name, route.phase
        self.doing: str | None = None
        self.began_at = self.reported_at = time.monotonic()
        self._began = route
        self._results: dict[Hashable, object] = {}

    def __str__(self) -> str:
        return f'the route "{self.name}"'

    @property
    def is_current(self) -> bool:
        """Whether the route is still in the phase of this stage."""
        stored = self.parts.state.routes.get(self.name)
        return stored is not None and stored.phase_revision == self._began.phase_revision

    @property
    def route(self) -> Route:
        """Latest record of the route in the phase of this stage."""
        return self.parts.state.routes[self.name] if self.is_current else self._began

    @property
    def switchover(self) -> Switchover:
        """Latest record of the switchover."""
        return switchovers.switchover_of(self.route)

    @property
    def mirrors(self) -> list[MirrorTopic]:
        """Latest records of the mirror topics that move."""
        return switchovers.moving(self.route, self.parts.state.mirrors)

    @property
    def topics(self) -> dict[str, MirrorTopic]:
        """The same by name."""
        return {mirror.name: mirror for mirror in self.mirrors}

    @property
    def flow(self) -> ReplicationFlow:
        """Flow from the old cluster to the target."""
        return self.parts.flow_from(self.route, other_side(self.switchover.to))

    @property
    def old(self) -> Cluster:
        """Cluster that the clients leave."""
        return self.flow.source.cluster

    @property
    def target(self) -> Cluster:
        """Cluster to which the clients move."""
        return self.flow.destination.cluster

    @property
    def reported_groups(self) -> list[str]:
        """Groups that the gateways have seen."""
        return [group for client in self.parts.gateways.clients(self.route) for group in client.groups if group]

    @property
    def reported_ids(self) -> list[str]:
        """Transactional ids that the gateways have seen."""
        return [name for client in self.parts.gateways.clients(self.route) for name in client.transactional_ids]

    async def store(self, change: Change) -> None:
        """Store a change of the route, unless its phase has ended.

        Raises:
            StateError: Nothing was stored.
        """
        await self.parts.store(self.name, lambda route: change(route) if self.is_current else None)

    async def abort(self, reason: str) -> None:
        """Give the switchover up, if that is still possible.

        Raises:
            StateError: Nothing was stored.
        """
        mirrors = self.parts.state.mirrors

        def change(route: Route) -> tuple[Route, Sequence[MirrorTopic]] | None:
            is_possible = switchovers.can_abort(route, mirrors)
            return switchovers.aborting(route, mirrors, reason, now_ms()) if is_possible else None

        await self.store(change)

    async def once(self, work: Callable[["RouteStage"], Awaitable[Result]]) -> Result:
        """Return the result of work that later attempts in this stage need not repeat after it has succeeded."""
        if work not in self._results:
            self._results[work] = await work(self)
        return cast("Result", self._results[work])

    def unconfirmed(self) -> str | None:
        """Return which gateways have not confirmed the phase, or None if all have."""
        route, gateways = self.route, self.parts.gateways
        why = gateways.target_problems(route) if route.phase is RoutePhase.PREPARING else {}
        names = [f"{name} ({why[name]})" if name in why else name for name in gateways.unconfirmed(route)]
        return f"these gateways have not confirmed the phase {route.phase}: {some_of(names)}" if names else None

    def waits_for_gateways(self, ignored: Collection[str] = ()) -> bool:
        """Return whether gateways have not confirmed a phase after the point of no return, and are not given up yet."""
        late = set(self.parts.gateways.unconfirmed(self.route)).difference(ignored)
        are_silent = late.issubset(self.parts.gateways.silent(self.route))
        return bool(late) and time.monotonic() - self.began_at <= (SILENT_SECONDS if are_silent else _CONFIRM_SECONDS)

    def late(self, names: Sequence[str], reason: str) -> str | None:
        """Return what the first of some mirror topics waits for, by default `reason`. None if there is no topic."""
        return f'mirror topic "{names[0]}": {self.parts.waits_for(names[0]) or reason}' if names else None

    async def unless_lost(self, work: Coroutine[Any, Any, Result]) -> Result | None:
        """Return the result of work that needs the old cluster, or None if it fails after a user has failed over.

        Raises:
            KafkaError: It has failed, and no user has given the old cluster up.
        """
        task = asyncio.create_task(work)
        try:
            while not task.done() and not switchovers.is_failed_over(self.route, self.parts.state.mirrors):
                await asyncio.wait({task}, timeout=LOOK_SECONDS)
            return await asyncio.wait_for(task, _LOST_SECONDS)
        except (KafkaError, TimeoutError):
            if switchovers.is_failed_over(self.route, self.parts.state.mirrors):
                return None
            raise
        finally:
            task.cancel()
