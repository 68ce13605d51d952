"""Command that checks a route, and starts its switchover if nothing is in the way."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from clusterlink_engine.checks.finding import Finding
from clusterlink_engine.checks.selection import refuses
from clusterlink_engine.checks.switchover import RouteChecks
from clusterlink_engine.errors import Side
from clusterlink_engine.model.route_rules import check_max_pause
from clusterlink_engine.model.routes import Route
from clusterlink_engine.routes.clusters import RouteClusters
from clusterlink_engine.routes.enrollment import Enrollment
from clusterlink_engine.routes.switchover import Switchovers
from clusterlink_engine.state.store import StateStore


class SwitchoverOptions(NamedTuple):
    """Choices of a user for a switchover. The .proto file describes them."""

    to: Side
    max_pause_ms: int = 0
    accepts_risks: bool = False
    dead_gateways: Collection[str] = ()
    accepted_codes: Collection[str] = ()

    def accepts(self, finding: Finding) -> bool:
        """Return whether a switchover may start in spite of a finding."""
        return not refuses(finding) and (self.accepts_risks or finding.code in self.accepted_codes)


class Launched(NamedTuple):
    """Route after the command, what its checks have found, and whether it has started a switchover."""

    route: Route
    findings: Sequence[Finding] = ()
    is_started: bool = False


@dataclass(frozen=True, slots=True)
class Launch:
    """Start of switchovers."""

    state: StateStore
    enrollment: Enrollment
    clusters: RouteClusters
    checks: RouteChecks
    switchovers: Switchovers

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
                if any(refuses(found) if validate_only else not wanted.accepts(found) for found in findings):
                    return Launched(self.state.route(name), findings)
                if not validate_only:
                    await self.clusters.refresh(route)  # A topic or a broker may be only a moment old.
            after = await self.switchovers.start(name, wanted.to, wanted.max_pause_ms, validate_only=validate_only)
            return Launched(after, findings, is_started=after.attempt > route.attempt and not validate_only)

    async def _without_dead(self, name: str, dead: Collection[str], *, validate_only: bool) -> Route:
        stored = self.state.route(name)
        route = self.enrollment.without_dead(stored, dead)
        if validate_only or route is stored:
            return route
        await self.state.change(self.state.routes, name, lambda now: self.enrollment.without_dead(now, dead))
        return self.state.route(name)
