"""A route as the engine leader sees it, without an engine."""

from clusterlink_engine.base.errors import Side
from clusterlink_engine.checks.facts.status import RouteNow
from clusterlink_engine.model import switchovers
from clusterlink_engine.model.routes import Route, RoutePhase, Switchover

NOW_MS = 1_800_000_000_000


def route_now(phase="READY", *, now=NOW_MS, seconds=1.0, gateways=("gateway-0", "gateway-1"), silent=(), **switchover):
    """Return the route `apps` of the link `dr`. Its switchover has held the writes, or has ended, `seconds` ago."""
    phase, then = RoutePhase(phase), now - round(seconds * 1000)
    has_moved = phase is RoutePhase.SETTLING or switchover.get("result") == "COMPLETED"
    times = {"started_at": then, "deadline": 0 if phase is RoutePhase.PREPARING else then + 5000}
    times |= {"pause_ms": 1800 * has_moved, "ended_at": then * (phase is RoutePhase.READY)}
    route = Route(
        name="apps",
        link="dr",
        advertise="kafka.example:9192",
        cluster_id="c",
        phase=phase,
        active=Side.LOCAL if has_moved else Side.REMOTE,
        broker_ports={1: 9193, 2: 9194},
        gateways=dict.fromkeys(gateways, "first"),
        switchover=Switchover(attempt=1, to=Side.LOCAL, max_pause_ms=5000, **times, **switchover)
        if switchover or phase is not RoutePhase.READY
        else None,
    )
    heard_at = {name: now - 70_000 * (name in silent) for name in gateways}
    return RouteNow(route, now, list(silent), heard_at, dict.fromkeys(gateways, 12), switchovers.can_abort(route, {}))
