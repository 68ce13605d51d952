"""Decide the failover of all routes and mirror topics of a link to the local cluster.

Routes fail over with their topics. The other topics are *direct*, and have the plan of a failover of mirror topics. Mirrors on
the remote cluster stay, for the time when it returns. In a drill, all topics are direct, because routes stay too.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace

from clusterlink_engine.base.errors import Side
from clusterlink_engine.checks.recovery import recovery
from clusterlink_engine.model import failovers
from clusterlink_engine.model.admission import NOT_READY
from clusterlink_engine.model.gateway_workers import named
from clusterlink_engine.model.link_scope import LinkScope, names_of, without_route
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.operations import Confirmation, Operation, checksum
from clusterlink_engine.model.replays import owner_of
from clusterlink_engine.model.routes import Route
from clusterlink_engine.model.topic_settings import has_policy
from clusterlink_engine.operations import findings
from clusterlink_engine.operations.facts import FailoverOutlook, FailoverResult
from clusterlink_engine.operations.findings import Found, Notice, Quoted
from clusterlink_engine.operations.plan import (
    NOT_CONFIRMED,
    NOT_FAILED_OVER,
    OperationPlan,
    OperationStage,
    OperationState,
)
from clusterlink_engine.operations.steps import FailRouteOver, Step
from clusterlink_proto.operations.table import Verb


def live(request: Operation, scope: LinkScope) -> list[MirrorTopic]:
    """Return the mirror topics that the failover of a link still has to stop, or whose drill it has to make real."""
    inbound = scope.inbound()
    return [mirror for mirror in inbound if mirror.phase is not Phase.STOPPED or _is_made_real(request, mirror)]


def _is_made_real(request: Operation, mirror: MirrorTopic) -> bool:
    return mirror.is_in_drill and not request.options.is_drill


def has_begun(request: Operation, mirror: MirrorTopic) -> bool:
    """Return whether a mirror topic needs no command of a request any more."""
    return mirror.stop is Verb.FAILOVER and not _is_made_real(request, mirror)


def direct(request: Operation, scope: LinkScope) -> list[MirrorTopic]:
    """Return those of them that do not fail over with a route."""
    moving = [route for route in _routes(request, scope) if failovers.is_needed(route) or _is_failing_over(route)]
    return without_route(live(request, scope), moving)


def route_steps(request: Operation, scope: LinkScope) -> list[FailRouteOver]:
    """Return a step for each route that needs one."""
    return [_step(request, route) for route in _routes(request, scope) if failovers.is_needed(route)]


def _routes(request: Operation, scope: LinkScope) -> list[Route]:
    """Return the routes that fail over too. One without mirror topics would be refused, and block the others."""
    return [] if request.options.is_drill else scope.served_routes()


def _step(request: Operation, route: Route) -> FailRouteOver:
    dead = [name for name in request.dead_gateways if named(route.gateways, [name])]
    return FailRouteOver(route.name, dead, request.options.skip_offsets)


def _is_failing_over(route: Route) -> bool:
    return route.is_failover and route.is_switching


def possible(topics: OperationPlan) -> list[str]:
    """Return the direct topics that their preview has not refused."""
    return [name for name, result in topics.results.items() if not result.has_failed]


def preview(
    request: Operation, scope: LinkScope, topics: OperationPlan, facts: FailoverOutlook, at: int
) -> OperationPlan:
    """Add the routes to the preview of the direct topics, which began at a time, and say what would be lost."""
    names = possible(topics)
    refused = topics.results.keys() - set(names)
    cancellations = _cancellations(request, scope)
    notes: list[Found] = [findings.Extent(len(live(request, scope)) - len(refused), has_routes=bool(facts.routes))]
    if facts.source_text:
        notes.append(Quoted(facts.source_text))
    notes += [findings.RouteFailsOver(route.step.route, route.topics, route.text) for route in facts.routes]
    notes += [findings.ReverseCancelled(step.names) for step in cancellations]
    steps: list[Step] = [route.step for route in facts.routes]
    if names:
        steps.append(request.step(Verb.FAILOVER, names))
        notes.append(findings.ExpectedLoss(facts.lags, facts.at, _without_replay(scope, names)))
    elif facts.routes:  # The preview of direct topics says this itself.
        notes.append(Notice.IRREVERSIBLE)
    confirmed = [mirror for mirror in direct(request, scope) if mirror.name not in refused]
    confirmation = Confirmation(
        at=at,
        topics=frozenset(checksum(mirror.name, mirror.direction) for mirror in confirmed),
        routes=tuple(route.step.route for route in facts.routes),
    )
    plan = replace(topics, steps=[*steps, *cancellations], notes=notes, confirmation=confirmation)
    return _concluded(
        request, scope, plan, findings.AlreadyFailingOver(facts.running) if facts.running.number else None
    )


def _without_replay(scope: LinkScope, names: Collection[str]) -> frozenset[str]:
    """Return those of some mirror topics whose lost records no replay will return."""

    def is_final(mirror: MirrorTopic) -> bool:
        return bool(owner_of(mirror.name, is_compacted=has_policy(mirror.desired, "compact")))

    return frozenset(mirror.name for mirror in scope.mirrors if is_final(mirror)).intersection(names)


def next_plan(request: Operation, scope: LinkScope, topics: OperationPlan, *, only_reports: bool) -> OperationPlan:
    """Add the confirmed routes to the plan of the direct topics."""
    steps = topics.steps
    if not only_reports:  # Otherwise a failback may have followed, and must not be undone.
        routes = [step for step in route_steps(request, scope) if _is_confirmed(request, scope, step.route)]
        steps = [*routes, *steps, *_cancellations(request, scope)]
    is_running = topics.state is OperationState.RUNNING
    progress = findings.FailingOver(topics.total, topics.status) if is_running else None
    return _concluded(request, scope, replace(topics, steps=steps), progress)


def _is_confirmed(request: Operation, scope: LinkScope, name: str) -> bool:
    route = next(route for route in scope.routes if route.name == name)
    has_returned = route.has_begun_to_move(Side.REMOTE, after=request.confirmation.at)
    return name in request.confirmation.routes and not has_returned


def _cancellations(request: Operation, scope: LinkScope) -> list[Operation]:
    """End the reverses of a failback whose remote cluster is lost again, because they block the local producers."""
    names = [] if request.options.is_drill else scope.reversing_back()
    return [Operation(kind=Verb.CANCEL, link=scope.link.name, names=tuple(names))] if names else []


def _concluded(request: Operation, scope: LinkScope, plan: OperationPlan, progress: Found | None) -> OperationPlan:
    """Give a plan its state. If that is DONE, `finish` adds the result. `progress` is that of running direct topics."""
    served = _routes(request, scope)
    at_remote = [] if request.options.is_drill else [route for route in scope.routes if route.active is Side.REMOTE]
    empty = [route for route in at_remote if route not in served]
    refusals = {name: result for name, result in plan.results.items() if result.has_failed}
    warnings = [
        *plan.warnings,
        *(findings.EmptyRoute(route.name) for route in empty),
        *(findings.TopicWarning(name, result.message) for name, result in refusals.items()),
    ]
    plan = replace(
        plan,
        state=OperationState.RUNNING,
        reason="",
        stage=OperationStage.FAILING_OVER,
        has_started=not plan.steps,
        warnings=warnings,
    )
    if plan.steps:
        return replace(plan, status=Notice.STARTING_FAILOVER)
    if moving := [route for route in served if _is_failing_over(route)]:
        return replace(plan, status=findings.RouteMoving(moving[0]))
    if progress:
        return replace(plan, status=progress)
    if left := live(request, scope):
        reasons = {result.reason for result in refusals.values()}
        reason = min(reasons - {NOT_READY, NOT_CONFIRMED}, default=NOT_FAILED_OVER)
        status = findings.NotFailedOver(names_of(left), are_not_ready=reasons == {NOT_READY})
        return replace(plan, state=OperationState.FAILED, reason=reason, status=status)
    return replace(plan, state=OperationState.DONE, stage=None)


def moved(scope: LinkScope) -> tuple[list[Route], list[MirrorTopic]]:
    """Return the routes that have failed over, and the mirror topics that have done so without one."""
    is_drill = any(mirror.is_in_drill for mirror in scope.mirrors)
    routes = [] if is_drill else [route for route in scope.routes if route.is_failover]
    return routes, without_route(_failed_over(scope), routes)


def _failed_over(scope: LinkScope) -> Sequence[MirrorTopic]:
    return [mirror for mirror in scope.inbound() if mirror.stop is Verb.FAILOVER]


def finish(scope: LinkScope, plan: OperationPlan, facts: FailoverResult) -> OperationPlan:
    """Add what was lost, and what comes next, to a plan that is DONE."""
    routes, mirrors = moved(scope)
    status = findings.FailedOver(
        link=scope.link.name,
        topic_count=len(_failed_over(scope)),
        routes=[findings.RouteFailedOver(route.name, facts.route_losses[route.name]) for route in routes],
        direct=names_of(mirrors),
        lags=facts.lags,
        at=max((mirror.failed_over_at for mirror in mirrors), default=0),
        recovery=recovery(scope, facts.local_servers),
        is_drill=any(mirror.is_in_drill for mirror in mirrors),
        without_replay=_without_replay(scope, names_of(mirrors)),
    )
    of_routes = [Quoted(text) for route in routes if route.switchover for text in route.switchover.warnings]
    of_topics = [findings.TopicWarning(topic.name, text) for topic in facts.topics for text in topic.warnings]
    return replace(plan, status=status, warnings=[*plan.warnings, *of_routes, *of_topics])
