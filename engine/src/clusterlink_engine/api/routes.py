"""Methods of the API for routes, switchovers and gateways."""

from clusterlink_engine.api import convert_routes
from clusterlink_engine.api.calls import Method
from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.printable import printable
from clusterlink_engine.checks.facts.status import RouteNow, look
from clusterlink_engine.checks.finding import MAX_TEXT
from clusterlink_engine.checks.selection import refuses
from clusterlink_engine.leader.wiring import Leader, Routing
from clusterlink_engine.model.mirrors import MIRRORED
from clusterlink_engine.model.routes import Route
from clusterlink_engine.operations.steps import SwitchoverOptions
from clusterlink_engine.routes import source_ends
from clusterlink_proto import v1

_MAX_WAIT_MS = 2500


def route_methods(leader: Leader) -> dict[str, Method]:
    """Return the methods of RouteService by name."""
    return {**_management_methods(leader), **_switchover_methods(leader), **gateway_methods(leader.routing)}


def all_routes(leader: Leader) -> list[RouteNow]:
    """Return all routes as they are now, sorted by name."""
    return [_look(leader, route) for _, route in sorted(leader.state.routes.items())]


def _look(leader: Leader, route: Route) -> RouteNow:
    now = look(route, leader.routing.gateways, leader.state.mirrors, now_ms())
    return now._replace(protection=leader.routing.protection(route))


def _described(leader: Leader, route: Route) -> v1.Route:
    message = convert_routes.route(_look(leader, route), leader.state.links.get(route.link))
    if message.switchover.HasField("loss"):
        message.switchover.loss.summary = leader.services.previews.lost_by(route)
    return message


def _management_methods(leader: Leader) -> dict[str, Method]:
    routes, state, gateways = leader.routing.routes, leader.state, leader.routing.gateways

    async def create(request: v1.CreateRouteRequest) -> v1.Route:
        spec = convert_routes.route_spec(request.route)
        return _described(leader, await routes.create(spec, validate_only=request.validate_only))

    async def get(request: v1.GetRouteRequest) -> v1.Route:
        return _described(leader, state.route(request.name))

    async def list_all(_: v1.ListRoutesRequest) -> v1.ListRoutesResponse:
        return v1.ListRoutesResponse(routes=[_described(leader, route) for _, route in sorted(state.routes.items())])

    async def update(request: v1.UpdateRouteRequest) -> v1.Route:
        spec, fields = convert_routes.route_spec(request.route), list(request.update_mask.paths)
        return _described(leader, await routes.update(spec, fields, validate_only=request.validate_only))

    async def delete(request: v1.DeleteRouteRequest) -> v1.DeleteRouteResponse:
        await routes.delete(request.name, force=request.force)
        return v1.DeleteRouteResponse()

    async def list_clients(request: v1.ListRouteClientsRequest) -> v1.ListRouteClientsResponse:
        past = await leader.routing.checks.clients_past_gateways(state.route(request.name))
        response = v1.ListRouteClientsResponse()
        async with leader.turns as turns:
            for client in [*gateways.clients(state.route(request.name)), *past]:
                await turns.share()
                response.clients.append(convert_routes.client(client))
        return response

    return {
        "CreateRoute": create,
        "GetRoute": get,
        "ListRoutes": list_all,
        "UpdateRoute": update,
        "DeleteRoute": delete,
        "ListRouteClients": list_clients,
    }


def _switchover_methods(leader: Leader) -> dict[str, Method]:
    async def switch_over(request: v1.SwitchoverRequest) -> v1.SwitchoverResponse:
        wanted = SwitchoverOptions(
            convert_routes.side(request.to),
            request.max_pause_ms,
            request.accept_risks,
            tuple(request.dead_gateways),
            tuple(request.accepted_codes),
        )
        launched = await leader.routing.launch.run(request.name, wanted, validate_only=request.validate_only)
        return v1.SwitchoverResponse(
            route=_described(leader, launched.route),
            findings=[
                v1.SwitchoverFinding(
                    code=finding.code, message=printable(finding.text, MAX_TEXT), refuses=refuses(finding)
                )
                for finding in launched.findings
            ],
            is_started=launched.is_started,
        )

    async def cancel(request: v1.CancelSwitchoverRequest) -> v1.Route:
        return _described(leader, await leader.routing.switchovers.cancel(request.name))

    async def fail_over(request: v1.FailoverRouteRequest) -> v1.FailoverRouteResponse:
        previews, wanted = leader.services.previews, (request.name, tuple(request.dead_gateways), request.skip_offsets)
        if not request.validate_only:
            launched = await leader.routing.launch.fail_over(*wanted, validate_only=False)
            return v1.FailoverRouteResponse(route=_described(leader, launched.route), is_started=launched.is_started)
        launched, text = await previews.of_route(*wanted)
        route = launched.route
        loss = convert_routes.loss(launched.expected_loss, route)
        response = v1.FailoverRouteResponse(route=_described(leader, route), expected_loss=loss)
        if loss is not None:
            live = [mirror for mirror in route.mirrors_among(leader.state.mirrors.values()) if mirror.phase in MIRRORED]
            response.expected_loss.summary, response.source_text = text, await previews.source_text(live)
        return response

    return {"Switchover": switch_over, "CancelSwitchover": cancel, "FailoverRoute": fail_over}


def gateway_methods(routing: Routing) -> dict[str, Method]:
    """Return the methods that gateways call."""

    async def sync(request: v1.GatewayReport) -> v1.GatewayOrders:
        route = await routing.enrollment.sync(convert_routes.report(request), request.wait_ms / 1000)
        if route is None:
            return v1.GatewayOrders(revision=request.known_revision)
        return convert_routes.desired_state(route, now_ms())

    async def read_ends(request: v1.ReadRouteEndsRequest) -> v1.RouteEnds:
        if wanted := [(entry.topic, entry.partition) for entry in request.partitions]:
            return convert_routes.ends(
                *await source_ends.of_partitions(routing.parts, request.route, request.generation, wanted)
            )
        return convert_routes.ends(
            await source_ends.of_route(routing.parts, request.route, request.generation, set(request.topics))
        )

    async def watch_ends(request: v1.WatchMirrorEndsRequest) -> v1.MirrorEnds:
        table = routing.parts.processes.mirror_ends
        is_known = request.leader == table.leader
        if is_known:
            await table.wait_for(request.awaited_version, min(request.wait_ms, _MAX_WAIT_MS) / 1000)
        route = source_ends.on_remote(routing.parts, request.route, request.generation)
        changed = table.after(request.known_version if is_known else 0, route.protected_topics)
        ends = [v1.MirrorEnd(topic=end.topic, partition=end.partition, end=end.end) for end in changed]
        return v1.MirrorEnds(leader=table.leader, version=table.version, ends=ends)

    return {"SyncGateway": sync, "ReadRouteEnds": read_ends, "WatchMirrorEnds": watch_ends}
