"""What the steps of a switchover share: its records, its clusters, and ways to wait, retry and store."""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Collection, Coroutine, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

from clusterlink_engine.aio import wait_for
from clusterlink_engine.coordination.coordinator import Coordinator
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.errors import ClusterlinkError, KafkaError, NotLeadingError, Side, is_retriable
from clusterlink_engine.model import switchovers
from clusterlink_engine.model.gateway_reports import RouteClient
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.routes import Route, RoutePhase, Switchover, other_side
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.printable import some_of
from clusterlink_engine.retries import Backoff
from clusterlink_engine.routes.gateways import Gateways
from clusterlink_engine.runtime.flow import ReplicationFlow
from clusterlink_engine.state.records import key_of
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.wire.cluster import Cluster

log = logging.getLogger(__name__)

Result = TypeVar("Result")

Change = Callable[[Route], Route | tuple[Route, Sequence[MirrorTopic]] | None]
"""Returns the next record of a route, maybe with changed mirror topics. None to store nothing."""

LOOK_SECONDS = 0.1
"""Longest time between two checks of a condition. Most waits are ended sooner by an event."""

# Longest pause after an error. Clients may be waiting.
_ERROR_SECONDS = 1.0

# Time that the old cluster still gets for a response after a failover.
_LOST_SECONDS = 3.0


def now_ms() -> int:
    """Return the time in milliseconds since 1970. Deadlines have to outlast a process."""
    return time.time_ns() // 1_000_000


StrayClient = Callable[[Collection[str], Collection[RouteClient]], str | None]
"""Check that describes a client which uses other topics than those that move. It returns None if there is none."""


@dataclass(frozen=True, slots=True)
class Parts:
    """Parts of the leader with which switchovers work. `waits_for` tells what the step of a mirror topic waits for."""

    state: StateStore
    local_worker: LocalWorker
    coordinator: Coordinator
    gateways: Gateways
    waits_for: Callable[[str], str]
    stray_client: StrayClient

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


class Step:
    """Work on one phase of a route. It is cancelled when the phase ends, and a new leader repeats it from its start.

    Attributes:
        parts: Parts of the leader.
        waits: What it is waiting for, as a clause.
    """

    def __init__(self, parts: Parts, route: Route) -> None:
        self.parts = parts
        self.waits = "the engine has just taken the switchover up"
        self._began = route
        self._failure = ""

    @property
    def is_current(self) -> bool:
        """Whether the route is still in the phase of this step."""
        stored = self.parts.state.routes.get(self._began.name)
        return stored is not None and stored.phase_revision == self._began.phase_revision

    @property
    def route(self) -> Route:
        """Latest record of the route in the phase of this step."""
        return self.parts.state.routes[self._began.name] if self.is_current else self._began

    @property
    def switchover(self) -> Switchover:
        """Latest record of the switchover."""
        return switchovers.switchover_of(self.route)

    @property
    def mirrors(self) -> list[MirrorTopic]:
        """Latest records of the mirror topics that move."""
        return switchovers.moving(self.route, self.parts.state.mirrors)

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

    @property
    def obstacle(self) -> str:
        """What it is waiting for, with its last error, without a full stop."""
        return f"{self.waits}. {self._failure}".rstrip(". ")

    async def store(self, change: Change) -> None:
        """Store a change of the route, unless its phase has ended.

        Raises:
            StateError: Nothing was stored.
        """
        await self.parts.store(self._began.name, lambda route: change(route) if self.is_current else None)

    # Waiting.

    def unconfirmed(self) -> str:
        """Return which gateways have not confirmed the phase. Empty if all have."""
        route, gateways = self.route, self.parts.gateways
        why = gateways.target_problems(route) if route.phase is RoutePhase.PREPARING else {}
        names = [f"{name} ({why[name]})" if name in why else name for name in gateways.unconfirmed(route)]
        return f"these gateways have not confirmed the phase {route.phase}: {some_of(names)}" if names else ""

    async def await_gateways(self) -> None:
        """Wait until all gateways have confirmed the phase."""
        while waits := self.unconfirmed():
            self.waits = waits
            await self.parts.gateways.news(LOOK_SECONDS)

    async def await_mirrors(self, late: Callable[[], Sequence[str]], what: str) -> None:
        """Wait until `late` returns no mirror topic.

        `what` is the reported reason for the wait, unless the step of the first such topic has its own.
        """
        changed = asyncio.Event()

        def wake(_: object) -> None:
            changed.set()

        self.parts.state.listeners.append(wake)
        try:
            while names := late():
                self.waits = f'mirror topic "{names[0]}": {self.parts.waits_for(names[0]) or what}'
                changed.clear()
                await wait_for(changed, LOOK_SECONDS)
        finally:
            self.parts.state.listeners.remove(wake)

    # Errors.

    async def persist(self, work: Callable[[], Awaitable[Result]]) -> Result:
        """Repeat work until it succeeds. Before the point of no return, a permanent error aborts the switchover."""
        backoff = Backoff(0.03, _ERROR_SECONDS)
        while True:
            try:
                result = await work()
            except Exception as error:
                # A remote cluster may send data that no version of Kafka sends. The engine must not stop for that.
                reason = self._explain(error)
                backoff.failed(reason)
                if not (isinstance(error, ClusterlinkError) and is_retriable(error)):
                    await self.abort(reason)
            else:
                self._failure = ""
                return result
            await backoff.wait()

    def _explain(self, error: Exception) -> str:
        """Log an error once until it changes, and return it for users."""
        is_expected = isinstance(error, ClusterlinkError)
        text = str(error) if is_expected else f"Unexpected {type(error).__name__} in the engine; see its log."
        if text != self._failure:
            level, details = (logging.WARNING, None) if is_expected else (logging.ERROR, error)
            log.log(level, "%s of route %s: %s", self._began.phase, self._began.name, text, exc_info=details)
        self._failure = text
        return text

    async def abort(self, reason: str) -> None:
        """Give the switchover up, if that is still possible and can be stored now."""
        mirrors = self.parts.state.mirrors

        def change(route: Route) -> tuple[Route, Sequence[MirrorTopic]] | None:
            is_possible = switchovers.can_abort(route, mirrors)
            return switchovers.aborting(route, mirrors, reason, now_ms()) if is_possible else None

        if switchovers.can_abort(self.route, mirrors):
            await self.try_to_store(change)

    async def try_to_store(self, change: Change) -> None:
        """Store a change that the caller will ask for again if it is still needed."""
        try:
            await self.store(change)
        except ClusterlinkError as error:
            self._explain(error)
            await asyncio.sleep(_ERROR_SECONDS)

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
