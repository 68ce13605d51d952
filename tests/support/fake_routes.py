"""One route in memory, whose switchovers end as a test says. It only causes the provider's messages."""

import grpc

from clusterlink_proto import rpc, v1
from tests.support.fake_engine import FakeEngine


class FakeRoutes:
    """RouteService of an engine in memory. Without it, that engine is one from before routes.

    Attributes:
        route: The route, if it exists.
        findings: Result of the checks.
        outcome: What a switchover is from the first look on.
    """

    def __init__(self, engine: FakeEngine) -> None:
        self.route: v1.Route | None = None
        self.findings: list[v1.SwitchoverFinding] = []
        self.outcome = v1.Switchover()
        methods = {
            "ListRoutes": lambda *_: v1.ListRoutesResponse(),
            "CreateRoute": self._create,
            "GetRoute": self._get,
            "Switchover": self._switch_over,
        }
        assert engine.server is not None
        engine.server.add_generic_rpc_handlers((rpc.handlers(v1.DESCRIPTOR.services_by_name["RouteService"], methods),))

    def _create(self, request: v1.CreateRouteRequest, _: grpc.ServicerContext) -> v1.Route:
        request.route.MergeFrom(v1.Route(active=v1.ROUTE_SIDE_REMOTE, generation=1))
        if not request.validate_only:
            self.route = request.route
        return request.route

    def _get(self, _: object, context: grpc.ServicerContext) -> v1.Route:
        if self.route is None:
            context.abort(grpc.StatusCode.NOT_FOUND, "The route does not exist.")
        assert self.route is not None
        return self.route

    def _switch_over(self, request: v1.SwitchoverRequest, context: grpc.ServicerContext) -> v1.SwitchoverResponse:
        route = self._get(request, context)
        response = v1.SwitchoverResponse(route=route, findings=self.findings)
        if not request.validate_only and not self.findings:
            running = v1.Switchover(attempt=1, to=request.to, result=v1.SWITCHOVER_RESULT_RUNNING)
            response.is_started = True
            for one, switchover in ((response.route, running), (route, self.outcome)):
                one.phase = v1.ROUTE_PHASE_PREPARING
                one.switchover.CopyFrom(switchover)
            if self.outcome.result == v1.SWITCHOVER_RESULT_COMPLETED:
                route.active = request.to
        return response
