"""Commands that check a route, and start its switchover or its failover if nothing is in the way."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from clusterlink_engine.base.errors import FailedPreconditionError
from clusterlink_engine.base.printable import some_of
from clusterlink_engine.checks.finding import Finding
from clusterlink_engine.checks.selection import refuses
from clusterlink_engine.checks.switchover import RouteChecks
from clusterlink_engine.model import failovers
from clusterlink_engine.model.route_rules import check_max_pause
from clusterlink_engine.model.routes import Loss, Route
from clusterlink_engine.operations.steps import SwitchoverOptions
from clusterlink_engine.routes.clusters import RouteClusters
from clusterlink_engine.routes.enrollment import Enrollment
from clusterlink_engine.routes.gateways import OVERDUE_SECONDS, Gateways
from clusterlink_engine.routes.switchover import Switchovers
from clusterlink_engine.state.store import StateStore


class Launched(NamedTuple):
    """Route after the command, what its checks have found, and whether it has started a switchover."""

    route: Route
    findings: Sequence[Finding] = ()
    is_started: bool = False
    expected_loss: Loss | None = None


@dataclass(frozen=True, slots=True)
class Launch:
    """Start of switchovers and failovers."""

    state: StateStore
    enrollment: Enrollment
    clusters: RouteClusters
    checks: RouteChecks
    switchovers: Switchovers
    gateways: Gateways

    async def run(self, name: str, wanted: SwitchoverOptions, *, validate_only: bool) -> Launched:
        """Check a route and start its switchover. Dead gateways are removed even if none starts.

        Raises:
            RequestError: An option is invalid, or see `Switchovers.start`.
            StateError: Nothing was started.
        """
        if wanted.max_pause_ms:
            check_max_pause(wanted.max_pause_ms, "max_pause_ms")
        async with self.state.locked("route", name, validate_only=validate_only):
            route = await self._without_dead(name, wanted.dead_gateways, validate_only=validate_only)
            findings: list[Finding] = []
            if not route.is_switching:
                if route.active is wanted.to:
                    return Launched(route)
                findings = await self.checks.findings(
                    route, wanted.max_pause_ms, wanted.dead_gateways, may_start=not validate_only
                )
                if any(refuses(found) if validate_only else not is_accepted(found, wanted) for found in findings):
                    return Launched(self.state.route(name), findings)
                if not validate_only:
                    await self.clusters.refresh(route)  # A topic or a broker may be only a moment old.
            after = await self.switchovers.start(name, wanted.to, wanted.max_pause_ms, validate_only=validate_only)
            return Launched(after, findings, is_started=after.attempt > route.attempt and not validate_only)

    async def fail_over(self, name: str, dead: Collection[str], skip_offsets: int, *, validate_only: bool) -> Launched:
        """Start the failover of a route. It takes no lock, because the checks of a switchover may wait for the lost cluster.

        Raises:
            RequestError: An option is invalid, a silent gateway is not declared dead, or see `Switchovers.fail_over`.
            StateError: Nothing was started.
        """
        failovers.check_skip_offsets(skip_offsets)
        if failovers.is_needed(route := self.state.route(name)):
            # A preview must count the last second before the outage. The failover itself gets new reports when it fences.
            await self.gateways.refresh(route, 0.0 if validate_only else OVERDUE_SECONDS)
        route = self.state.route(name)
        if not failovers.is_needed(route):
            return Launched(route)
        alive = self.enrollment.without_dead(route, dead).gateways
        if silent := [gateway for gateway in self.gateways.silent(route) if gateway in alive]:
            raise FailedPreconditionError(
                f"These gateways do not report: {some_of(silent)}. If they still reach the remote cluster, they acknowledge "
                "records that are lost. Stop them, and name them with --dead-gateway (`dead_gateways` in the API).",
                field="dead_gateways",
                reason="GATEWAY_SILENT",
            )
        if validate_only:
            failovers.started(route, self.state.mirrors, skip_offsets, (), 0)
            return Launched(route, expected_loss=self.switchovers.expected_loss(route))
        after = await self.switchovers.fail_over(name, skip_offsets, route.gateways.keys() - alive.keys())
        return Launched(after, is_started=after.attempt > route.attempt)

    async def _without_dead(self, name: str, dead: Collection[str], *, validate_only: bool) -> Route:
        stored = self.state.route(name)
        route = self.enrollment.without_dead(stored, dead)
        if validate_only or route is stored:
            return route
        await self.state.change(self.state.routes, name, lambda now: self.enrollment.without_dead(now, dead))
        return self.state.route(name)


def is_accepted(finding: Finding, options: SwitchoverOptions) -> bool:
    """Return whether a switchover may start in spite of a finding."""
    return not refuses(finding) and (options.accepts_risks or finding.code in options.accepted_codes)
