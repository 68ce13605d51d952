"""Methods of the API for routes, switchovers and gateways."""

import time

from clusterlink_engine.api import convert_routes
from clusterlink_engine.api.calls import Method
from clusterlink_engine.lifecycle.leader import Leader
from clusterlink_engine.lifecycle.routes.launch import SwitchoverOptions
from clusterlink_proto import v1


def route_methods(leader: Leader) -> dict[str, Method]:
    """Return the methods of RouteService by name."""
    return {**_management_methods(leader), **_switchover_methods(leader)}


def _management_methods(leader: Leader) -> dict[str, Method]:
    routes, state, gateways = leader.routes, leader.state, leader.gateways

    async def create(request: v1.CreateRouteRequest) -> v1.Route:
        spec = convert_routes.route_spec(request.route)
        return convert_routes.route(await routes.create(spec, validate_only=request.validate_only), gateways)

    async def get(request: v1.GetRouteRequest) -> v1.Route:
        return convert_routes.route(state.route(request.name), gateways)

    async def list_all(_: v1.ListRoutesRequest) -> v1.ListRoutesResponse:
        return v1.ListRoutesResponse(
            routes=[convert_routes.route(route, gateways) for _, route in sorted(state.routes.items())]
        )

    async def update(request: v1.UpdateRouteRequest) -> v1.Route:
        spec, fields = convert_routes.route_spec(request.route), list(request.update_mask.paths)
        return convert_routes.route(await routes.update(spec, fields, validate_only=request.validate_only), gateways)

    async def delete(request: v1.DeleteRouteRequest) -> v1.DeleteRouteResponse:
        await routes.delete(request.name, force=request.force)
        return v1.DeleteRouteResponse()

    async def list_clients(request: v1.ListRouteClientsRequest) -> v1.ListRouteClientsResponse:
        past = await leader.route_checks.clients_past_gateways(state.route(request.name))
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
            convert_routes.side(request.to), request.max_pause_ms, request.accept_risks, tuple(request.dead_gateways)
        )
        launched = await leader.launch.run(request.name, wanted, validate_only=request.validate_only)
        return v1.SwitchoverResponse(
            route=convert_routes.route(launched.route, leader.gateways),
            findings=[
                v1.SwitchoverFinding(code=one.code, message=one.message, refuses=one.refuses)
                for one in launched.findings
            ],
            is_started=launched.is_started,
        )

    async def cancel(request: v1.CancelSwitchoverRequest) -> v1.Route:
        return convert_routes.route(await leader.switchovers.cancel(request.name), leader.gateways)

    async def sync(request: v1.GatewayReport) -> v1.GatewayOrders:
        route = await leader.enrollment.sync(convert_routes.report(request), request.wait_ms / 1000)
        if route is None:
            return v1.GatewayOrders(revision=request.known_revision)
        return convert_routes.orders(route, time.time_ns() // 1_000_000)

    return {"Switchover": switch_over, "CancelSwitchover": cancel, "SyncGateway": sync}
