"""Plan the failover of all routes and mirror topics of a link to the local cluster."""

from collections.abc import Sequence

from clusterlink_engine.api.lag_messages import missing_records_of
from clusterlink_engine.api.previews import source_text
from clusterlink_engine.api.recovery.planner import Methods, Planner, listed, without_route
from clusterlink_engine.checks.recovery import recovery
from clusterlink_engine.errors import Side
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.model import failovers
from clusterlink_engine.model.gateway_workers import named
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic, Phase, Stop
from clusterlink_engine.model.routes import Route
from clusterlink_engine.printable import some_of
from clusterlink_proto import v1


async def plan_failover(leader: Leader, methods: Methods, request: v1.PlanFailoverRequest) -> v1.RecoveryPlan:
    """Return what is left of the failover of a link."""
    failovers.check_skip_offsets(request.skip_offsets)
    planner = Planner(leader, methods, request.link)
    plan = planner.plan
    moving = [route for route in planner.routes if await _add_route(planner, route, request)]
    inbound = [mirror for mirror in planner.mirrors if mirror.direction is Direction.REMOTE_TO_LOCAL]
    live = [mirror for mirror in without_route(inbound, moving) if mirror.phase is not Phase.STOPPED]
    refusals = await _add_topics(planner, [mirror for mirror in live if mirror.stop is not Stop.FAILOVER], request)
    _add_cancellations(planner)
    plan.warnings.extend(refusals)
    if plan.steps:
        plan.text = "starting the failover"
        plan.preview[:] = dict.fromkeys(plan.preview)
        if planner.source_responds:
            await leader.status.lags.ask_sources(inbound)
            plan.preview[:] = filter(None, [await source_text(leader.status.lags, inbound), *plan.preview])
    elif moving:
        planner.wait_for_route(moving[0])
    elif running := [mirror for mirror in live if mirror.stop is Stop.FAILOVER]:
        await planner.wait_for(running, "failing over")
    elif refusals:
        planner.stop(f"Not failed over: {listed(live)}. Delete them, or repeat this when they have their first copy.")
    else:
        await _finish(planner, inbound, leader.settings.local_cluster.servers_for_clients)
    return plan


async def _add_route(planner: Planner, route: Route, request: v1.PlanFailoverRequest) -> bool:
    """Add the failover of a route if it needs one, and return whether its clients still have to move."""
    if not route.mirrors_among(planner.mirrors):  # Its refusal must not block the rest of the link.
        if route.active is Side.REMOTE:
            planner.plan.warnings.append(f'The route "{route.name}" has no mirror topics, so its clients do not move.')
        return False
    dead = [name for name in request.dead_gateways if named(route.gateways, [name])]
    wanted = v1.FailoverRouteRequest(name=route.name, dead_gateways=dead, skip_offsets=request.skip_offsets)
    response = await planner.ask(wanted)
    if not response.HasField("expected_loss"):
        return route.is_failover and route.is_switching
    planner.source_responds |= bool(response.source_text)
    planner.plan.steps.add(failover_route=wanted)
    planner.plan.preview.append(
        f'The route "{route.name}" moves its running clients to the local cluster, and fails over '
        f"{listed(route.mirrors_among(planner.mirrors))}. {response.expected_loss.summary}"
    )
    return True


async def _add_topics(planner: Planner, mirrors: Sequence[MirrorTopic], request: v1.PlanFailoverRequest) -> list[str]:
    """Add the failover of mirror topics whose clients have no gateway, and return why it is refused for some."""
    if not mirrors:
        return []
    action, options = v1.MIRROR_TOPIC_ACTION_FAILOVER, v1.StopOptions(skip_offsets=request.skip_offsets)
    names = [mirror.name for mirror in mirrors]
    response = await planner.ask(v1.ChangeMirrorTopicsRequest(action=action, names=names, options=options))
    planner.source_responds |= bool(response.source_text)
    if possible := [result.mirror_topic for result in response.results if not result.reason]:
        planner.change(action, [mirror.name for mirror in possible], options=options)
        planner.plan.preview.extend(
            [
                f"Mirroring ends for {listed(possible)}, and producers can write to them. {response.lag_text}",
                *(entry.text for entry in (*response.applications, *response.consequences)),
                *(found.text for found in response.readiness if found.status != v1.READINESS_STATUS_READY),
            ]
        )
    return [result.message for result in response.results if result.reason]


def _add_cancellations(planner: Planner) -> None:
    """End the reverses of a failback whose remote cluster is lost again, because they block the local producers."""
    waiting = [
        mirror.name
        for mirror in without_route(planner.mirrors, planner.routes)
        if mirror.direction is Direction.LOCAL_TO_REMOTE
        and mirror.phase is Phase.PROMOTING
        and mirror.is_being_reversed
    ]
    if waiting:
        planner.change(v1.MIRROR_TOPIC_ACTION_CANCEL, waiting)
        planner.plan.preview.append(f"The reverse of {some_of(waiting)} to the remote cluster is cancelled.")


async def _finish(planner: Planner, inbound: Sequence[MirrorTopic], local_servers: Sequence[str]) -> None:
    plan, lines = planner.plan, []
    failed_over = [mirror for mirror in inbound if mirror.stop is Stop.FAILOVER]
    routes = [route for route in planner.routes if route.is_failover]
    for route in routes:
        last = (await planner.ask(v1.GetRouteRequest(name=route.name))).switchover
        lines.append(f'The route "{route.name}" leads to the local cluster. {last.loss.summary}'.rstrip())
        plan.warnings.extend(last.warnings)
    if direct := await planner.described(without_route(failed_over, routes)):
        lines.append(
            f"Failed over: {listed(direct)}. {missing_records_of(topic.missing_at_failover for topic in direct)}"
        )
        plan.warnings.extend(f"{topic.name}: {warning.message}" for topic in direct for warning in topic.warnings)
    if now := recovery(planner.link, planner.mirrors, planner.routes, local_servers):
        lines += now.lines()
    plan.is_done = True
    plan.text = (
        "\n".join(lines) or f'The link "{planner.link.name}" has no mirror topic on the local cluster to fail over.'
    )
