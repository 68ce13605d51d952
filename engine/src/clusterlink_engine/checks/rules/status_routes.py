"""What needs attention on a route. `clusterlink status`, `route describe` and the console show the same."""

from collections.abc import Iterator

from clusterlink_engine.base.errors import Side
from clusterlink_engine.base.printable import command_line, counted, duration, some_of
from clusterlink_engine.checks.facts.status import RouteNow
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.checks.rule import rule
from clusterlink_engine.model import switchovers
from clusterlink_engine.model.protection import ProtectionState
from clusterlink_engine.model.routes import HOLDING_WRITES, RoutePhase

STUCK_MS = 30_000
"""Longest hold that is not an emergency. Clients begin to reach their time limits then."""

# While clients work, a preparation and the wait for a consumer end by themselves within this time.
_WAITING_MS = switchovers.PREPARATION_MS + 5_000

# Time for which the warnings of a switchover are a problem. The route keeps them until its next switchover.
_WARNING_MINUTES = 30

_MAX_WARNINGS = 3


@rule(RouteNow, "WRITES_HELD", "SWITCHOVER_STUCK", "SWITCHOVER_WAITING", "SWITCHOVER_WARNINGS")
def switchover_ends(now: RouteNow) -> Iterator[Finding]:
    """Check that a switchover ends in time and without warnings."""
    route, switchover = now.route, now.route.switchover
    if switchover is None:
        return
    subject = f"{'failover' if route.is_failover else 'switchover'} to the {switchover.to} cluster"
    waits = f": {switchover.message.rstrip('.')}." if switchover.message else "."
    if route.phase in HOLDING_WRITES:
        pause = switchovers.pause_ms(route, now.at)
        code, severity = ("SWITCHOVER_STUCK", Severity.ERROR) if pause > STUCK_MS else ("WRITES_HELD", Severity.WARNING)
        held = "new transactions" if route.phase is RoutePhase.DRAINING else "the producers"
        reason = f"The {subject} has held {held} for {duration(pause / 1000)}{waits}"
        yield Finding(code, severity, reason, state=route.phase, since=switchover.held_at)
    elif route.is_switching:
        began = (
            switchover.held_at + switchover.pause_ms if route.phase is RoutePhase.SETTLING else switchover.started_at
        )
        if now.at - began > _WAITING_MS:
            reason = f"Clients work on the {route.active} cluster, but the {subject} does not end{waits}"
            yield Finding("SWITCHOVER_WAITING", Severity.WARNING, reason, state=route.phase, since=began)
    elif switchover.warnings and now.at - switchover.ended_at < _WARNING_MINUTES * 60_000:
        more = len(switchover.warnings) - _MAX_WARNINGS
        reason = " ".join(switchover.warnings[:_MAX_WARNINGS]) + (
            f" ({counted(more, 'more warning')})" if more > 0 else ""
        )
        yield Finding("SWITCHOVER_WARNINGS", Severity.WARNING, reason, state="WARNING", since=switchover.ended_at)


@rule(RouteNow, "ROUTE_LEFT_BEHIND")
def follows_its_topics(now: RouteNow) -> Iterator[Finding]:
    """Check that a route does not lead to topics that a failover has given up."""
    route = now.route
    if now.left_behind:
        remedy = "A route cannot fail over to the remote cluster, so give its clients that address."
        if route.active is Side.REMOTE:
            remedy = f"Complete the failover with `{command_line('route failover', [route.name])}`."
        effect = " The gateways pass no records to them." if route.abandoned_topics else ""
        reason = (
            f"These topics were failed over, but its clients still use the {route.active} cluster: "
            f"{some_of(now.left_behind)}.{effect} {remedy}"
        )
        if route.active is Side.LOCAL and route.abandoned_topics:
            reason = (
                f"These topics could not be failed over with it: {some_of(route.abandoned_topics)}.{effect} Fail them "
                "over, or delete their mirror topics."
            )
        yield Finding("ROUTE_LEFT_BEHIND", Severity.ERROR, reason, state="LEFT_BEHIND")


@rule(RouteNow, "NO_GATEWAY", "GATEWAY_SILENT")
def gateways_report(now: RouteNow) -> Iterator[Finding]:
    """Check that a route that had gateways still has some, and that all of them report."""
    route, silent = now.route, now.silent
    if route.was_served and not route.gateways:
        reason = f"Its last gateway has stopped, so clients cannot connect to {route.advertise}."
        yield Finding("NO_GATEWAY", Severity.ERROR, reason, state="NO_GATEWAY")
    if silent:
        working = len(route.gateways) - len(silent)
        subject = f"The gateway {silent[0]} does" if len(silent) == 1 else f"The gateways {some_of(silent)} do"
        others = (
            f"{counted(working, 'other gateway')} {'does' if working == 1 else 'do'}."
            if working
            else f"The route has no other one, so clients may be unable to connect to {route.advertise}."
        )
        severity = Severity.WARNING if working else Severity.ERROR
        since = min(now.heard_at.get(name, 0) for name in silent)
        yield Finding(
            "GATEWAY_SILENT", severity, f"{subject} not report. {others}", state="GATEWAY_SILENT", since=since
        )


@rule(RouteNow, "GATEWAY_CANNOT_CONNECT")
def gateways_connect(now: RouteNow) -> Iterator[Finding]:
    """Check that the gateways of a route can use both clusters."""
    for side, reasons in now.unusable.items():
        if names := sorted(reasons.keys() - set(now.silent)):
            severity, effect = (
                (Severity.ERROR, "Their clients cannot work")
                if side is now.route.active
                else (Severity.WARNING, "A switchover is refused")
            )
            reason = f"These gateways cannot use the {side} cluster: {some_of(names)}. {effect}, because {reasons[names[0]]}."
            yield Finding("GATEWAY_CANNOT_CONNECT", severity, reason, state="GATEWAY_CANNOT_CONNECT")


@rule(RouteNow, "ROUTE_WAITING", "ROUTE_DEGRADED")
def stays_in_sync(now: RouteNow) -> Iterator[Finding]:
    """Check that the clients of a synchronous route neither wait for the standby, nor go on without it."""
    state, reason, since, _ = now.protection
    if state is ProtectionState.WAITING:
        yield Finding("ROUTE_WAITING", Severity.ERROR, f"The {reason}.", state=state, since=since)
    elif state is ProtectionState.DEGRADED and not now.route.is_switching:
        text = f"A disaster may lose acknowledged records, because {reason}."
        yield Finding("ROUTE_DEGRADED", Severity.WARNING, text, state=state, since=since)
