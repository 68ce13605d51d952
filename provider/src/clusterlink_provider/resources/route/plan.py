"""The checks of routes during plan.

What the engine would refuse is mostly a warning, because the same run may change the link or its mirror topics.
"""

from typing import Final

import grpc

from clusterlink_proto import v1
from clusterlink_provider.engine_client import READ_SECONDS
from clusterlink_provider.engine_errors import EngineError, try_read
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.diagnostics import DiagnosticError, sentence
from clusterlink_provider.framework.planning import Object, is_known
from clusterlink_provider.framework.provider import PlanContext
from clusterlink_provider.resources import drift, recovery
from clusterlink_provider.resources.recreation import SET_ASIDE_ADVICE, warn_if_recreated
from clusterlink_provider.resources.route import convert, switchover
from clusterlink_provider.resources.route.schema import SCHEMA
from clusterlink_provider.resources.session import Session

CANNOT_SWITCH: Final = "New route cannot switch over"


def plan(context: PlanContext[Session]) -> None:
    """Check a planned create, update or destroy."""
    if context.prior is not None:
        drift.keep(context, SCHEMA, context.prior["link"], lambda path: path == "active")
    if not drift.check(context, SCHEMA, "route", lambda path: _is_protected(context, path)):
        return
    session, prior, planned = context.session, context.prior, context.planned
    if prior is not None and planned is not None and planned["active"] != prior["active"]:
        planned["generation"] = cty.UNKNOWN
    if session is None or context.is_applied:
        return
    warn_if_recreated(context, session.planned_routes, "route")
    if prior is not None and (planned is None or context.replace):
        _check_destroy(context, session, prior)
    elif prior is not None and planned is not None:
        _check_update(context, session, prior, planned)
    elif planned is not None:
        _check_create(context, session, planned)


def _is_protected(context: PlanContext[Session], path: str) -> bool:
    """Return whether the clients of a route depend on the current value of an attribute."""
    session, prior = context.session, context.prior
    if (
        path in ("active", "max_pause", "acknowledge", "sync_timeout", "allow_release")
        or session is None
        or prior is None
    ):
        return path == "active"
    return any(route.gateways for route in session.routes_of(prior["link"]) if route.name == prior["name"])


def target(prior: Object, planned: Object) -> str | None:
    """Return the side to which a plan moves the clients. None if they stay, or if that is not known yet."""
    to = planned["active"]
    return to if isinstance(to, str) and to != prior["active"] else None


def why_not_at(wanted: Object, start: str) -> str | None:
    """Return why a new route that starts at a side cannot be as wanted. None if it can."""
    if not is_known(wanted["active"]) or wanted["active"] == start:
        return None
    return (
        f"The topics of the route {wanted['name']} are written on the {start} cluster, and a switchover needs gateways. "
        f'Create the route with active = "{start}", start its gateways, and then change `active`.'
    )


def _check_destroy(context: PlanContext[Session], session: Session, prior: Object) -> None:
    """Check a destroy, or the first half of a replacement. Terraform then plans the second half as a create."""
    route = try_read(lambda: session.client.get_route(prior["name"]))  # Apply reports an error of the engine.
    if route is not None:
        recovery.refuse_destroy_of_route(context, route)
    planned = context.planned
    has_same_topics = planned is not None and all(planned[name] == prior[name] for name in ("link", "topics"))
    if has_same_topics and (why := why_not_at(context.config, prior["active"])):
        context.diagnostics.error(CANNOT_SWITCH, why, ("active",))


def _check_create(context: PlanContext[Session], session: Session, planned: Object) -> None:
    existing = {route.name: route for route in session.client.list_routes()}
    name = planned["name"]
    if is_known(name) and name in existing:
        if not session.route_names.contains(name):
            context.diagnostics.error(
                "Route already exists",
                f"The engine already has a route {name}. To manage it here, import it (`terraform import ADDRESS {name}`, or "
                f"an import block with this id). Otherwise choose another name. {SET_ASIDE_ADVICE}",
                ("name",),
            )
        else:
            recovery.refuse_destroy_of_route(
                context, existing[name], f"{recovery.UNTAINT_ADVICE} {recovery.TRIGGER_ADVICE}"
            )
        return
    if not convert.is_complete(planned) or not session.links.is_unchanged(planned["link"]):
        return
    message = convert.to_message(planned)
    try:
        route = session.client.create_route(message, seconds=READ_SECONDS, validate_only=True)
    except EngineError as error:
        _report(context, session, message, error)
        return
    if why := why_not_at(planned, convert.side(route.active)):
        # Terraform also plans the configuration before a destroy, and must not refuse one that is repeated.
        context.diagnostics.warning(CANNOT_SWITCH, f"{why} Otherwise apply will fail.", ("active",))


def _check_update(context: PlanContext[Session], session: Session, prior: Object, planned: Object) -> None:
    if (prior["acknowledge"], planned["acknowledge"]) == ("SYNC", "ASYNC"):
        context.diagnostics.warning(
            "Route loses its protection",
            f"The clients of the route {prior['name']} will no longer wait for the standby, so a disaster can lose "
            'acknowledged records. To keep the protection, set acknowledge = "SYNC".',
            ("acknowledge",),
        )
    if convert.is_complete(planned) and (mask := convert.changed_fields(prior, planned)):
        message = convert.to_message(planned)
        try:
            session.client.update_route(message, mask, seconds=READ_SECONDS, validate_only=True)
        except EngineError as error:
            _report(context, session, message, error)
    if to := target(prior, planned):
        switchover.preview(session.client, switchover.request(prior["name"], to, planned), context.diagnostics)


def _report(context: PlanContext[Session], session: Session, wanted: v1.Route, error: EngineError) -> None:
    """Report that the engine has refused a route, unless this plan is known to remove the reason."""
    if error.code not in (grpc.StatusCode.FAILED_PRECONDITION, grpc.StatusCode.RESOURCE_EXHAUSTED):
        raise DiagnosticError(error.diagnostics) from error
    if error.reason != "NOT_A_MIRROR_TOPIC" or not session.planned_mirrors.creates_any(wanted.topics):
        context.diagnostics.warning(
            "Route would be refused", f"{sentence(error.message)} Apply will fail, unless it solves this first."
        )
