"""The data sources `clusterlink_route` and `clusterlink_routes`, for routes of any owner."""

from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.diagnostics import DiagnosticError
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import Context
from clusterlink_provider.framework.schema import Attribute, Schema, computed, computed_objects, required
from clusterlink_provider.resources.enums import name_of
from clusterlink_provider.resources.route import convert
from clusterlink_provider.resources.session import Session, require

# Attributes that both data sources contain.
_SUMMARY: Final = {
    "link": computed("Name of the link.", cty.STRING),
    "advertise": computed("Address (`host:port`) at which clients reach the gateways.", cty.STRING),
    "topics": computed("Mirror topics that move together; null for all of the link.", cty.set_of(cty.STRING)),
    "max_pause": computed(
        "Longest time for which a switchover holds writes before its point of no return.", cty.STRING
    ),
    "active": computed("Cluster of the link that the clients use: `REMOTE` or `LOCAL`.", cty.STRING),
    "phase": computed("`READY`, or the phase of the running switchover.", cty.STRING),
    "protection": computed("`ASYNC`, or for a synchronous route `IN_SYNC`, `WAITING` or `DEGRADED`.", cty.STRING),
    "generation": computed("1, plus the number of completed switchovers.", cty.NUMBER),
    "broker_ports": computed(
        "Advertised ports by broker id, for the brokers of both clusters.", cty.map_of(cty.NUMBER)
    ),
}
_GATEWAY: Final = {
    "name": computed("Name of the gateway.", cty.STRING),
    "is_silent": computed("Whether it has not reported to the engine for several seconds.", cty.BOOL),
    "connections": computed("Number of client connections.", cty.NUMBER),
}
_SWITCHOVER: Final = {
    "to": computed("Cluster to which it moves the clients: `REMOTE` or `LOCAL`.", cty.STRING),
    "result": computed("`RUNNING`, `COMPLETED` or `ROLLED_BACK`.", cty.STRING),
    "message": computed("What it waits for, or why it was aborted; null if there is nothing to say.", cty.STRING),
    "pause_ms": computed("Time in milliseconds for which writes were held.", cty.NUMBER),
    "warnings": computed("One sentence for each group that was not handed over cleanly.", cty.list_of(cty.STRING)),
}


class RouteDataSource:
    """A route with its gateways and its last switchover."""

    type_name = "clusterlink_route"
    schema = Schema(
        description="The current state of a route, with its gateways and its last switchover.",
        attributes={
            "name": required("Name of the route.", cty.STRING),
            **_SUMMARY,
            "gateways": computed_objects("Gateways that serve the route.", _GATEWAY),
            "switchover": Attribute(
                description="The running switchover, or the last one; null if there was none.",
                computed=True,
                nested=_SWITCHOVER,
            ),
        },
    )

    def read(self, context: Context[Session], config: Object) -> Object:
        """Return the route."""
        name = config["name"]
        route = require(context).client.get_route(name)
        if route is None:
            raise DiagnosticError.of("Route not found", f"The engine has no route {name}. Check the name.", ("name",))
        return {
            **_summary(route),
            "gateways": [{field: getattr(gateway, field) for field in _GATEWAY} for gateway in route.gateways],
            "switchover": _switchover(route.switchover) if route.switchover.attempt else None,
        }


class RoutesDataSource:
    """All routes of the engine."""

    type_name = "clusterlink_routes"
    schema = Schema(
        description="The current state of all routes of the engine.",
        attributes={
            "routes": computed_objects(
                "All routes, sorted by name.", {"name": computed("Name of the route.", cty.STRING), **_SUMMARY}
            )
        },
    )

    def read(self, context: Context[Session], config: Object) -> Object:  # noqa: ARG002 - it has no arguments
        """Return all routes."""
        return {"routes": [_summary(route) for route in require(context).client.list_routes()]}


def _summary(route: v1.Route) -> Object:
    state = {
        **convert.from_message(route, {}),
        "phase": convert.phase(route),
        "protection": route.protection.state or "ASYNC",
    }
    return {name: state[name] for name in ("name", *_SUMMARY)}


def _switchover(switchover: v1.Switchover) -> Object:
    return {
        "to": convert.side(switchover.to),
        "result": name_of(v1.SwitchoverResult, switchover.result, "SWITCHOVER_RESULT_"),
        "message": switchover.message or None,
        "pause_ms": switchover.pause_ms,
        "warnings": list(switchover.warnings),
    }
