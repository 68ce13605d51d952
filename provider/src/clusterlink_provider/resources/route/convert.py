"""Conversion between the state of a route and the engine's message. No I/O."""

from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.framework.cty import SetValue, is_wholly_known
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.resources import durations
from clusterlink_provider.resources.enums import name_of

# The fields that an update can change, by attribute.
FIELDS: Final = {
    "topics": "topics",
    "max_pause": "max_pause_ms",
    "acknowledge": "acknowledge",
    "sync_timeout": "sync_timeout_ms",
    "allow_release": "allow_release",
}


def is_complete(planned: Object) -> bool:
    """Return whether all is known that `to_message` needs."""
    return all(is_wholly_known(planned[name]) for name in ("name", "link", "advertise", *FIELDS))


def to_message(state: Object) -> v1.Route:
    """Return the attributes that a user chooses. They must be known."""
    return v1.Route(
        name=state["name"],
        link=state["link"],
        advertise=state["advertise"],
        topics=sorted(state["topics"] or ()),
        max_pause_ms=durations.milliseconds(state["max_pause"]),
        acknowledge=v1.ACKNOWLEDGE_SYNC if state["acknowledge"] == "SYNC" else v1.ACKNOWLEDGE_UNSPECIFIED,
        sync_timeout_ms=durations.milliseconds(state["sync_timeout"]) if state["sync_timeout"] else 0,
        allow_release=state["allow_release"],
    )


def from_message(route: v1.Route, base: Object) -> Object:
    """Return the state of a route. `base` has what only Terraform knows, and the user's spelling of durations."""
    return {
        **base,
        "id": route.name,
        "name": route.name,
        "link": route.link,
        "advertise": route.advertise,
        "topics": SetValue(list(route.topics)) if route.topics else None,
        "max_pause": _spelled(route.max_pause_ms, base.get("max_pause")),
        "acknowledge": "SYNC" if route.acknowledge == v1.ACKNOWLEDGE_SYNC else "ASYNC",
        "sync_timeout": _spelled(route.sync_timeout_ms, base.get("sync_timeout")) if route.sync_timeout_ms else None,
        "allow_release": route.allow_release,
        "active": side(route.active),
        "broker_ports": {str(broker): port for broker, port in route.broker_ports.items()},
        "generation": route.generation,
    }


def _spelled(milliseconds: int, known: str | None) -> str:
    if known is not None and durations.milliseconds(known) == milliseconds:
        return known
    return f"{milliseconds}ms" if milliseconds % 1000 else f"{milliseconds // 1000}s"


def changed_fields(prior: Object, planned: Object) -> list[str]:
    """Return the mask of an update."""
    return [field for name, field in FIELDS.items() if prior[name] != planned[name]]


def side(value: int) -> str:
    """Return a cluster of the link as a configuration names it."""
    return name_of(v1.RouteSide, value, "ROUTE_SIDE_")


def phase(route: v1.Route) -> str:
    """Return the name of the phase of a route."""
    return name_of(v1.RoutePhase, route.phase, "ROUTE_PHASE_")


def is_switching(route: v1.Route) -> bool:
    """Return whether a switchover runs."""
    return route.switchover.result == v1.SWITCHOVER_RESULT_RUNNING
