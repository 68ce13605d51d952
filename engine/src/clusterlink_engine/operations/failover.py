"""Plan the failover of all routes and mirror topics of a link to the local cluster."""

from collections.abc import Sequence

from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import Side
from clusterlink_engine.base.printable import counted, some_of
from clusterlink_engine.checks.recovery import recovery
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.model import failovers
from clusterlink_engine.model.gateway_workers import named
from clusterlink_engine.model.lag import combined
from clusterlink_engine.model.lag_text import missing_records
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.operations import Confirmation, Operation, checksum
from clusterlink_engine.model.record_totals import missing
from clusterlink_engine.model.routes import Route
from clusterlink_engine.operations.plan import (
    NOT_CONFIRMED,
    NOT_FAILED_OVER,
    OperationPlan,
    OperationStage,
    OperationState,
    Saved,
    listed,
)
from clusterlink_engine.operations.scope import LinkScope, names_of, route_text, waiting_text, without_route
from clusterlink_engine.operations.services import LeaderServices
from clusterlink_engine.operations.steps import FailRouteOver, Step
from clusterlink_engine.operations.topics import TopicChanges
from clusterlink_proto.operations.table import Verb

_NOT_COPIED = "MIRROR_TOPIC_NOT_READY"


class LinkFailover:
    """Planner of the failover of a link. Mirrors on the remote cluster stay, for the time when it returns. See `Planner`."""

    def __init__(self, services: LeaderServices, operation: Operation, *, has_started: bool = False) -> None:
        failovers.check_skip_offsets(operation.options.skip_offsets)
        self._services, self._operation, self._has_started = services, operation, has_started
        self._direct: TopicChanges | None = None  # For the mirror topics whose clients have no gateway.

    async def preview(self) -> OperationPlan:
        """Return what would be lost, and the steps."""
        services, scope, at = self._services, LinkScope.of(self._services.state, self._operation.link), now_ms()
        steps, notes = [], []
        for step in map(self._step, _in_need(scope)):
            launched, loss = await services.previews.of_route(*step)
            if launched.expected_loss is not None:
                steps.append(step)
                topics = listed(names_of(launched.route.mirrors_among(scope.mirrors)))
                notes.append(
                    f'The route "{step.route}" moves its running clients to the local cluster, and fails over {topics}. {loss}'
                )
        live, plan = _direct(scope), OperationPlan()
        if due := [mirror for mirror in live if mirror.stop is not Verb.FAILOVER]:
            plan = await self._changes(due).preview()
        refused = {name for name, result in plan.results.items() if result.has_failed}
        possible = [mirror.name for mirror in due if mirror.name not in refused]
        change = self._operation.step(Verb.FAILOVER, possible)
        plan.steps = [*steps, *([change] if possible else []), *(cancellations := _cancellations(scope))]
        if steps and not (plan.topics and plan.topics.source_text):
            notes.insert(0, await services.previews.source_text([*filter(is_live, scope.mirrors)]))
        notes += [f"The reverse of {some_of(step.names)} to the remote cluster is cancelled." for step in cancellations]
        if steps and not possible:  # Otherwise a consequence says so.
            notes.append(plan.digest.covers("This cannot be undone."))
        plan.digest.topic_count = len([*filter(is_live, scope.mirrors)]) - len(refused)
        plan.digest.has_routes = bool(steps)
        if possible:
            described = await services.descriptions.of(possible)
            plan.digest.records = missing({name: topic.lag for name, topic in described.items()}, now_ms())
        plan.notes = list(filter(None, notes))
        plan.confirmation = Confirmation(
            at=at,
            topics=frozenset(checksum(mirror.name, mirror.direction) for mirror in live if mirror.name not in refused),
            routes=tuple(step.route for step in steps),
        )
        running = [mirror for mirror in live if mirror.stop is Verb.FAILOVER]
        plan.text = await waiting_text(services, running, "failing over") if running else ""
        return await self._concluded(scope, plan, is_running=bool(running))

    async def next(self, saved: Saved, *, is_attended: bool) -> OperationPlan:
        """Return the steps that are left. It asks no cluster, so the lost one causes no delay."""
        scope = LinkScope.of(self._services.state, self._operation.link)
        if self._direct is None and (live := _direct(scope)):
            self._direct = self._changes(live)
        plan = (
            await self._direct.next(saved, is_attended=is_attended)
            if self._direct
            else OperationPlan(OperationState.DONE)
        )
        if not self._has_started:  # Otherwise a failback may have followed.
            plan.steps = [
                *map(self._step, filter(self._is_confirmed, _in_need(scope))),
                *plan.steps,
                *_cancellations(scope),
            ]
        if plan.total:
            plan.text = f"failing over {counted(plan.total, 'mirror topic')}: {plan.text}"
        return await self._concluded(scope, plan, is_running=plan.state is OperationState.RUNNING)

    def took(self, outcomes: Sequence[Outcome]) -> None:
        """Learn which mirror topics have started."""
        if self._direct is not None:
            self._direct.took(outcomes)

    def undo(self) -> Sequence[Step] | None:
        """Return None, because a failover cannot be taken back."""
        return None

    def _changes(self, mirrors: Sequence[MirrorTopic]) -> TopicChanges:
        change = self._operation.step(Verb.FAILOVER, names_of(mirrors))
        return TopicChanges(self._services, change, has_started=self._has_started)

    def _is_confirmed(self, route: Route) -> bool:
        confirmed, last = self._operation.confirmation, route.switchover
        has_returned = last is not None and last.to is Side.REMOTE and last.started_at > confirmed.at
        return route.name in confirmed.routes and not has_returned

    def _step(self, route: Route) -> FailRouteOver:
        dead = [name for name in self._operation.dead_gateways if named(route.gateways, [name])]
        return FailRouteOver(route.name, dead, self._operation.options.skip_offsets)

    async def _concluded(self, scope: LinkScope, plan: OperationPlan, *, is_running: bool) -> OperationPlan:
        """Complete the plan of the mirror topics without a route. If they are running, its text says for what they wait."""
        refused = {name: result.message for name, result in plan.results.items() if result.has_failed}
        empty = (route for route in scope.routes if route.active is Side.REMOTE and route not in scope.served)
        plan.warnings += [
            f'The route "{route.name}" has no mirror topics, so its clients do not move.' for route in empty
        ]
        refusals = [f"{name}: {text}" for name, text in refused.items()]
        plan.warnings += refusals
        plan.digest.shorten(refusals)
        plan.state, plan.reason, plan.stage, plan.has_started = (
            OperationState.RUNNING,
            "",
            OperationStage.FAILING_OVER,
            not plan.steps,
        )
        if plan.steps:
            plan.text = "starting the failover"
        elif moving := [route for route in scope.served if route.is_failover and route.is_switching]:
            plan.text = route_text(moving[0])
        elif is_running:
            return plan
        elif left := names_of([*filter(is_live, scope.mirrors)]):
            reasons = {result.reason for result in plan.results.values() if result.has_failed}
            plan.state, plan.reason = (
                OperationState.FAILED,
                min(reasons - {_NOT_COPIED, NOT_CONFIRMED}, default=NOT_FAILED_OVER),
            )
            advice = "Delete them, or repeat this when they have their first copy." if reasons == {_NOT_COPIED} else ""
            plan.text = f"Not failed over: {listed(left)}. {advice}".rstrip()
        else:
            await self._finish(scope, plan)
        return plan

    async def _finish(self, scope: LinkScope, plan: OperationPlan) -> None:
        services, lines = self._services, []
        routes = [route for route in scope.routes if route.is_failover]
        for route in routes:
            lines.append(
                f'The route "{route.name}" leads to the local cluster. {services.previews.lost_by(route)}'.rstrip()
            )
            plan.digest.remarks.append(lines[-1])
            plan.warnings += route.switchover.warnings if route.switchover else ()
        inbound = [mirror for mirror in scope.mirrors if mirror.direction is Direction.REMOTE_TO_LOCAL]
        moved = [mirror for mirror in inbound if mirror.stop is Verb.FAILOVER]
        plan.digest.topic_count, plan.digest.has_routes = len(moved), bool(routes)
        if direct := without_route(moved, routes):
            topics = (await services.descriptions.of(names_of(direct))).values()
            lags = {mirror.name: lag for mirror in direct if (lag := services.lags.at_failover(mirror))}
            at = max((topic.failed_over_at for topic in topics), default=0)
            lines.append(f"Failed over: {listed(names_of(direct))}. {missing_records(combined(lags.values()), at)}")
            plan.digest.records, plan.digest.has_direct_clients = missing(lags, at), True
            warnings = [f"{topic.name}: {warning}" for topic in topics for warning in topic.warnings]
            plan.warnings += warnings
            plan.digest.shorten(warnings)
        if now := recovery(scope.link, scope.mirrors, scope.routes, services.local_servers):
            lines += now.lines()
            plan.digest.next_step = now.next_step, now.command
        nothing = f'The link "{scope.link.name}" has no mirror topic on the local cluster to fail over.'
        plan.state, plan.stage, plan.text = OperationState.DONE, None, "\n".join(lines) or nothing


def is_live(mirror: MirrorTopic) -> bool:
    """Return whether the failover of its link has to stop a mirror topic."""
    return mirror.direction is Direction.REMOTE_TO_LOCAL and mirror.phase is not Phase.STOPPED


def _in_need(scope: LinkScope) -> list[Route]:
    """Return the routes that need a failover. One without mirror topics would be refused, and block the others."""
    return [route for route in scope.served if failovers.is_needed(route)]


def _direct(scope: LinkScope) -> list[MirrorTopic]:
    """Return the mirror topics that do not fail over with a route."""
    moving = [
        route for route in scope.served if failovers.is_needed(route) or (route.is_failover and route.is_switching)
    ]
    return without_route([*filter(is_live, scope.mirrors)], moving)


def _cancellations(scope: LinkScope) -> list[Operation]:
    """End the reverses of a failback whose remote cluster is lost again, because they block the local producers."""
    names = scope.reversing_back()
    return [Operation(kind=Verb.CANCEL, link=scope.link.name, names=tuple(names))] if names else []
