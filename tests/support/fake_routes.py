"""Routes in memory, whose switchovers end as a test says. They cause the provider's messages, and faults."""

import grpc

from clusterlink_proto import rpc, v1
from tests.support.fake_engine import FakeEngine
from tests.support.fake_links import RefusedError

_RUNNING, _COMPLETED = v1.SWITCHOVER_RESULT_RUNNING, v1.SWITCHOVER_RESULT_COMPLETED


class FakeRoutes:
    """RouteService of an engine in memory, with the faults of that engine. Without it, the engine only lists routes.

    Attributes:
        routes: Routes by name.
        findings: Result of the checks.
        outcome: What a switchover is from the first look on. An attempt of 1 stands for a later switchover.
    """

    def __init__(self, engine: FakeEngine) -> None:
        self.routes = engine.routes
        self.findings: list[v1.SwitchoverFinding] = []
        self.outcome = v1.Switchover(result=_COMPLETED)
        self._engine = engine
        work = {
            "GetRoute": lambda request: self._route(request.name),
            "CreateRoute": self._create,
            "UpdateRoute": self._update,
            "DeleteRoute": self._delete,
            "Switchover": self._switch_over,
        }
        methods = {name: engine._wrap(name, method) for name, method in work.items()}
        assert engine.server is not None
        engine.server.add_generic_rpc_handlers((rpc.handlers(v1.DESCRIPTOR.services_by_name["RouteService"], methods),))

    def end(self, name: str, outcome: v1.Switchover) -> None:
        """Give the switchover of a route its result, or its next message."""
        route = self.routes[name]
        attempt = route.switchover.attempt + outcome.attempt
        route.switchover.MergeFrom(outcome)
        route.switchover.attempt = attempt
        if outcome.result != _RUNNING:
            route.phase = v1.ROUTE_PHASE_READY
        if outcome.result == _COMPLETED:
            route.active, route.generation = route.switchover.to, route.generation + 1

    def _route(self, name: str) -> v1.Route:
        if name not in self.routes:
            raise RefusedError(grpc.StatusCode.NOT_FOUND, "ROUTE_NOT_FOUND", "The route does not exist.")
        return self.routes[name]

    def _checked(self, route: v1.Route, *, validate_only: bool) -> v1.Route:
        if missing := sorted(set(route.topics) - self._engine.topics.keys()):
            text = f'The link "{route.link}" has no mirror topic for {missing[0]}; create the mirror topics first.'
            raise RefusedError(grpc.StatusCode.FAILED_PRECONDITION, "NOT_A_MIRROR_TOPIC", text, "route.topics")
        if not validate_only:
            self.routes[route.name] = route
        return route

    def _create(self, request: v1.CreateRouteRequest) -> v1.Route:
        if request.route.name in self.routes:
            raise RefusedError(grpc.StatusCode.ALREADY_EXISTS, "ROUTE_EXISTS", "The route exists.", "route.name")
        route = v1.Route(active=v1.ROUTE_SIDE_REMOTE, phase=v1.ROUTE_PHASE_READY, generation=1, broker_ports={1: 9193})
        route.MergeFrom(request.route)
        return self._checked(route, validate_only=request.validate_only)

    def _update(self, request: v1.UpdateRouteRequest) -> v1.Route:
        route = v1.Route()
        route.CopyFrom(self._route(request.route.name))
        request.update_mask.MergeMessage(request.route, route, replace_repeated_field=True)
        return self._checked(route, validate_only=request.validate_only)

    def _delete(self, request: v1.DeleteRouteRequest) -> v1.DeleteRouteResponse:
        if self._route(request.name).gateways:
            raise RefusedError(grpc.StatusCode.FAILED_PRECONDITION, "ROUTE_HAS_GATEWAYS", "The route has gateways.")
        del self.routes[request.name]
        return v1.DeleteRouteResponse()

    def _switch_over(self, request: v1.SwitchoverRequest) -> v1.SwitchoverResponse:
        route = self._route(request.name)
        if route.active == request.to or route.switchover.result == _RUNNING:
            return v1.SwitchoverResponse(route=route)
        if request.validate_only or any(
            one.refuses or not (request.accept_risks or one.code in request.accepted_codes) for one in self.findings
        ):
            return v1.SwitchoverResponse(route=route, findings=self.findings)
        route.phase = v1.ROUTE_PHASE_PREPARING
        route.switchover.CopyFrom(v1.Switchover(attempt=route.switchover.attempt + 1, to=request.to, result=_RUNNING))
        response = v1.SwitchoverResponse(route=route, findings=self.findings, is_started=True)
        self.end(route.name, self.outcome)
        return response
