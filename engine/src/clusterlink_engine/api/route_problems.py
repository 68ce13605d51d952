"""What needs attention on a route. Pure. `clusterlink status`, `route describe` and the console show the same."""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from clusterlink_engine.api.actions import Action
from clusterlink_engine.api.advice import add_advice
from clusterlink_engine.errors import Side
from clusterlink_engine.model import switchovers
from clusterlink_engine.model.routes import HOLDING_WRITES, Route, RoutePhase, other_side
from clusterlink_engine.printable import counted, duration, some_of
from clusterlink_engine.routes.gateways import Gateways
from clusterlink_proto import v1

STUCK_MS = 30_000
"""Longest hold that is not an emergency. Clients begin to reach their time limits then."""

# While clients work, a preparation and the wait for a consumer end by themselves within this time.
_WAITING_MS = switchovers.PREPARATION_MS + 5_000

# Time for which the warnings of a switchover are a problem. The route keeps them until its next switchover.
_WARNING_MINUTES = 30

_MAX_WARNINGS = 3


class RouteNow(NamedTuple):
    """Route at one time. Times are milliseconds since 1970.

    Attributes:
        route: Stored record.
        at: Time of the look.
        silent: Names of its silent gateways.
        heard_at: Time of the latest report of each gateway that this leader has heard.
        connections: Number of connections in these reports.
        can_cancel: Whether a switchover runs that can be rolled back.
        unusable: Why gateways cannot use a cluster, by its side and by gateway.
    """

    route: Route
    at: int
    silent: list[str]
    heard_at: Mapping[str, int]
    connections: Mapping[str, int]
    can_cancel: bool
    unusable: Mapping[Side, Mapping[str, str]] = {}


def look(route: Route, gateways: Gateways, mirrors: switchovers.Mirrors, now: int) -> RouteNow:
    """Return a route with what the leader knows about it in memory."""
    return RouteNow(
        route,
        now,
        gateways.silent(route),
        {name: now - round(seconds * 1000) for name, seconds in gateways.ages(route).items()},
        {name: report.connections for name, report in gateways.reports(route).items()},
        switchovers.can_roll_back(route, mirrors),
        {route.active: gateways.active_problems(route), other_side(route.active): gateways.target_problems(route)},
    )


def of_route(now: RouteNow) -> list[v1.Problem]:
    """Return the problems of a route with their advice, the worst first."""
    problems = sorted(
        [*_of_switchover(now), *_of_gateways(now), *_of_clusters(now)], key=lambda problem: problem.severity
    )
    for problem in problems:
        problem.kind, problem.name, problem.link = "route", now.route.name, now.route.link
        add_advice(problem, [Action.CANCEL_SWITCHOVER] if now.can_cancel else [])
    return problems


def _problem(code: str, severity: v1.Severity.ValueType, state: str, reason: str, since_ms: int = 0) -> v1.Problem:
    problem = v1.Problem(code=code, severity=severity, state=state, reason=reason)
    if since_ms:
        problem.since.FromMilliseconds(since_ms)
    return problem


def _of_gateways(now: RouteNow) -> Iterator[v1.Problem]:
    route, silent = now.route, now.silent
    if route.was_served and not route.gateways:
        reason = f"Its last gateway has stopped, so clients cannot connect to {route.advertise}."
        yield _problem("NO_GATEWAY", v1.SEVERITY_STOPPED, "NO_GATEWAY", reason)
    if silent:
        working = len(route.gateways) - len(silent)
        subject = f"The gateway {silent[0]} does" if len(silent) == 1 else f"The gateways {some_of(silent)} do"
        others = (
            f"{counted(working, 'other gateway')} {'does' if working == 1 else 'do'}."
            if working
            else f"The route has no other one, so clients may be unable to connect to {route.advertise}."
        )
        severity = v1.SEVERITY_DOUBTFUL if working else v1.SEVERITY_STOPPED
        since = min(now.heard_at.get(name, 0) for name in silent)
        yield _problem("GATEWAY_SILENT", severity, "GATEWAY_SILENT", f"{subject} not report. {others}", since)


def _of_clusters(now: RouteNow) -> Iterator[v1.Problem]:
    for side, reasons in now.unusable.items():
        if names := sorted(reasons.keys() - set(now.silent)):
            severity, effect = (
                (v1.SEVERITY_STOPPED, "Their clients cannot work")
                if side is now.route.active
                else (v1.SEVERITY_DOUBTFUL, "A switchover is refused")
            )
            reason = f"These gateways cannot use the {side} cluster: {some_of(names)}. {effect}, because {reasons[names[0]]}."
            yield _problem("GATEWAY_CANNOT_CONNECT", severity, "GATEWAY_CANNOT_CONNECT", reason)


def _of_switchover(now: RouteNow) -> Iterator[v1.Problem]:
    route, switchover = now.route, now.route.switchover
    if switchover is None:
        return
    subject = f"switchover to the {switchover.to} cluster"
    waits = f": {switchover.message.rstrip('.')}." if switchover.message else "."
    if route.phase in HOLDING_WRITES:
        pause = switchovers.pause_ms(route, now.at)
        code, severity = (
            ("SWITCHOVER_STUCK", v1.SEVERITY_STOPPED) if pause > STUCK_MS else ("WRITES_HELD", v1.SEVERITY_DOUBTFUL)
        )
        held = "new transactions" if route.phase is RoutePhase.DRAINING else "the producers"
        reason = f"The {subject} has held {held} for {duration(pause / 1000)}{waits}"
        yield _problem(code, severity, route.phase, reason, switchover.held_at)
    elif route.is_switching:
        began = (
            switchover.held_at + switchover.pause_ms if route.phase is RoutePhase.SETTLING else switchover.started_at
        )
        if now.at - began > _WAITING_MS:
            reason = f"Clients work on the {route.active} cluster, but the {subject} does not end{waits}"
            yield _problem("SWITCHOVER_WAITING", v1.SEVERITY_DOUBTFUL, route.phase, reason, began)
    elif switchover.warnings and now.at - switchover.ended_at < _WARNING_MINUTES * 60_000:
        more = len(switchover.warnings) - _MAX_WARNINGS
        reason = " ".join(switchover.warnings[:_MAX_WARNINGS]) + f" ({counted(more, 'more warning')})" * (more > 0)
        yield _problem("SWITCHOVER_WARNINGS", v1.SEVERITY_DOUBTFUL, "WARNING", reason, switchover.ended_at)
