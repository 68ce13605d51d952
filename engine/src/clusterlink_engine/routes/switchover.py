"""Switchovers and failovers: their commands, and the table of steps with which the reconciler drives a route back to READY.

`lifecycle.step` has the contract of a step. A side step watches each switchover, and aborts it when
`model.switchovers` has a reason.
"""

import logging
import time
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial

from clusterlink_engine.base.aio import Tasks, now_ms
from clusterlink_engine.base.errors import ClusterlinkError, FailedPreconditionError, Side, is_retriable
from clusterlink_engine.lifecycle.commands.failback import prepare_failback
from clusterlink_engine.lifecycle.reconciler import Reconciler
from clusterlink_engine.lifecycle.step import Step, alone
from clusterlink_engine.model import failovers, switchovers
from clusterlink_engine.model.failovers import has_open_old_cluster
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.routes import Loss, Route, RoutePhase
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.routes import arrival, departure, failover, protection
from clusterlink_engine.routes.batch_lookups import look_up_batches
from clusterlink_engine.routes.stage import LOOK_SECONDS, RouteParts, RouteStage
from clusterlink_engine.routes.table_upkeep import TABLES_SECONDS, keep_tables

log = logging.getLogger(__name__)

_Attempt = Callable[[RouteStage], Awaitable[str | None]]

# Time between two looks at open transactions. Other transactional producers are waiting.
_TRANSACTIONS_SECONDS = 0.02

# Longest delay after an error. Clients may be waiting.
_ERROR_SECONDS = 1.0

# Time between two changes of the stored message. Shorter phases pay no write for it.
_MESSAGE_SECONDS = 1.0

# Time between two attempts for a route at rest, which have nothing to do.
_IDLE_SECONDS = 60.0


def _step(
    when: RoutePhase | Callable[[RouteStage], object],
    attempt: _Attempt,
    look_seconds: float = LOOK_SECONDS,
    activity: str = 'the switchover of the route "{}"',
) -> Step[RouteStage]:
    """Return a step of a route. The end of a stage cancels it at once, because clients wait for the next one."""
    return replace(alone(when, attempt, look_seconds), unit=lambda stage: stage, cancel_seconds=0.0, activity=activity)


def _phase(phase: RoutePhase, attempt: _Attempt, look_seconds: float = LOOK_SECONDS) -> Step[RouteStage]:
    """Return a step of a phase. Before the point of no return, its permanent errors abort the switchover."""

    async def run(stage: RouteStage) -> str | None:
        try:
            reason = await attempt(stage)
        except Exception as error:
            is_expected = isinstance(error, ClusterlinkError)
            can_abort = switchovers.can_abort(stage.route, stage.parts.state.mirrors)
            if (is_expected and is_retriable(error)) or not can_abort:
                raise
            if not is_expected:
                log.exception("unexpected error in the phase %s of route %s", phase, stage.name)
            text = str(error) if is_expected else f"Unexpected {type(error).__name__} in the engine; see its log."
            await stage.abort(text)
            return None
        stage.doing = None
        return reason

    return _step(phase, run, look_seconds)


_STEPS = (
    _phase(RoutePhase.READY, lambda stage: stage.once(departure.tidy_up), _IDLE_SECONDS),
    _phase(RoutePhase.PREPARING, departure.prepare),
    _phase(RoutePhase.DRAINING, departure.drain, _TRANSACTIONS_SECONDS),
    _phase(RoutePhase.HOLDING, departure.hold, _TRANSACTIONS_SECONDS),
    _phase(RoutePhase.COMMITTING, departure.commit),
    _phase(RoutePhase.ROLLING_BACK, departure.unblock),
    _phase(RoutePhase.REVERSING, arrival.reverse),
    _phase(RoutePhase.COPYING_GROUPS, arrival.copy_groups),
    _phase(RoutePhase.FENCING, failover.fence),
    _phase(RoutePhase.FAILING_OVER, failover.fail_over),
    _phase(RoutePhase.SETTLING, arrival.hand_over),
    _phase(RoutePhase.SETTLING, arrival.watch_groups),
    _phase(RoutePhase.SETTLING, arrival.settle),
    _step(lambda stage: failovers.is_due(stage.route, stage.parts.state.mirrors), failover.follow_topics),
    _step(protection.is_due, protection.keep_protection, protection.LOOK_SECONDS, 'protecting the route "{}"'),
    _step(failover.has_topics_to_forget, failover.forget_topics),
    _step(
        lambda stage: has_open_old_cluster(stage.route),
        failover.fence_old_cluster,
        1.0,
        'blocking the old topics of the route "{}"',
    ),
    _step(lambda stage: stage.phase in TABLES_SECONDS, keep_tables, activity='reading the producers of the route "{}"'),
    _step(lambda stage: stage.phase in TABLES_SECONDS, look_up_batches, 0.01, 'finding batches of the route "{}"'),
)


class Switchovers:
    """Starts, continues and cancels the switchovers of all routes. It exists only in the process that leads.

    Attributes:
        reconciler: Runs the steps. The leader starts and stops it.
    """

    def __init__(self, parts: RouteParts, tasks: Tasks) -> None:
        self._parts, self._state = parts, parts.state
        self._stages = {name: RouteStage(parts, route) for name, route in parts.state.routes.items()}
        watch = _step(lambda stage: stage.phase is not RoutePhase.READY, self._watch)
        self.reconciler = Reconciler("route", self._stages, (watch, *_STEPS), tasks, _ERROR_SECONDS)
        parts.state.listeners.append(self._changed)
        parts.gateways.listeners.append(self._wake_switching)

    # Commands.

    async def start(self, name: str, to: Side, max_pause_ms: int = 0, *, validate_only: bool = False) -> Route:
        """Begin a switchover, and return the stored route. The caller checks the clusters and the clients.

        A route that is at this side, or on its way there, is not changed. 0 stands for the limit of the route.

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
            await prepare_failback(
                self._parts.of_mirrors, mirror, ignores_transactions=False, validate_only=validate_only
            )
            if not validate_only:
                await self._parts.store(name, begin)
        return state.route(name)

    async def fail_over(self, name: str, skip_offsets: int, dead_gateways: Collection[str]) -> Route:
        """Begin a failover unless the route is on the local cluster or failing over, and return the stored route.

        Raises:
            RequestError: A switchover cannot be replaced in its phase, or the route has no mirror topics.
            StateError: Nothing was stored.
        """

        def begin(route: Route) -> Route | None:
            if not failovers.is_needed(route):
                return None
            return failovers.started(route, self._state.mirrors, skip_offsets, dead_gateways, now_ms())

        await self._parts.store(name, begin)
        return self._state.route(name)

    def expected_loss(self, route: Route) -> Loss:
        """Return what a failover would lose now."""
        return failover.expected_loss(self._parts, route)

    async def cancel(self, name: str) -> Route:
        """Begin to abort a switchover, and return the stored route. Without a switchover nothing is changed.

        Raises:
            RequestError: The point of no return has passed.
            StateError: Nothing was stored.
        """
        mirrors = self._state.mirrors

        def cancelled(route: Route) -> tuple[Route, Sequence[MirrorTopic]] | None:
            if route.is_failover and route.is_switching:
                raise FailedPreconditionError(
                    f'The failover of the route "{name}" cannot be cancelled. Wait for its end, and then fail back.',
                    field="name",
                    reason="POINT_OF_NO_RETURN",
                )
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

    # Driving.

    def _changed(self, changes: Mapping[str, Stored | None]) -> None:
        for name in (key.removeprefix("route/") for key in changes if key.startswith("route/")):
            if (route := self._state.routes.get(name)) is None:
                self._stages.pop(name, None)
            elif name not in self._stages or not self._stages[name].is_current:
                self._stages[name] = RouteStage(self._parts, route)
                if route.switchover is not None:
                    log.info("route %s is %s now. %s", name, route.phase, route.switchover.message)
            self.reconciler.wake(name)
        if any(key.startswith("mirror/") for key in changes):
            self._wake_switching()

    def _wake_switching(self) -> None:
        for name, stage in self._stages.items():
            if stage.phase is not RoutePhase.READY or stage.route.abandoned_topics:
                self.reconciler.wake(name)

    async def _watch(self, stage: RouteStage) -> None:
        """Abort a switchover if there is a reason. Otherwise store what it waits for."""
        route, obstacle = stage.route, self._obstacle(stage)
        abandoning = self._parts.gateways.abandoning(route)
        if reason := switchovers.reason_to_abort(route, self._state.mirrors, abandoning, obstacle, now_ms()):
            await stage.abort(reason)
        elif time.monotonic() - stage.reported_at > _MESSAGE_SECONDS and obstacle != stage.switchover.message:
            await stage.store(partial(switchovers.updated, message=obstacle))
            stage.reported_at = time.monotonic()

    def _obstacle(self, stage: RouteStage) -> str:
        """Return what a route waits for, with the last errors, without a full stop."""
        found = self.reconciler.obstacles(stage.name)
        if stage.doing is not None:
            found = [stage.doing, *(error for error in found if isinstance(error, ClusterlinkError))]
        texts = dict.fromkeys(str(obstacle).rstrip(". ") for obstacle in found)
        return ". ".join(texts) or "the engine has just taken the switchover up"
