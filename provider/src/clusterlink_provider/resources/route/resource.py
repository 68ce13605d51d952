"""The resource `clusterlink_route`."""

import logging

from clusterlink_provider.engine_client import EngineError, try_read
from clusterlink_provider.framework import cty, planning
from clusterlink_provider.framework.diagnostics import DiagnosticError
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import ActionContext, ApplyContext, PlanContext, StateContext
from clusterlink_provider.resources import identities
from clusterlink_provider.resources.actions.running import Run, WithoutRules
from clusterlink_provider.resources.durations import timeout
from clusterlink_provider.resources.route import convert, switchover
from clusterlink_provider.resources.route.schema import SCHEMA
from clusterlink_provider.resources.session import Session, require

_log = logging.getLogger(__name__)


class RouteResource(WithoutRules, identities.Importable):
    """Reading, planning and changing routes."""

    type_name = "clusterlink_route"
    schema = SCHEMA
    identity = identities.ROUTE
    expected_id = "the name of a route"

    def record_existing(self, session: Session, state: Object) -> None:
        """Record nothing, because no plan depends on the other routes."""

    def read(self, context: StateContext[Session]) -> None:
        """Update the state from the engine."""
        if context.state is not None:
            route = require(context).client.get_route(context.state["name"])
            context.state = route and convert.from_message(route, planning.fill_defaults(SCHEMA, context.state))

    def plan(self, context: PlanContext[Session]) -> None:
        """Report an engine without routes, and show the checks of a switchover."""
        session, prior, planned = context.session, context.prior, context.planned
        if session is None or planned is None or context.is_applied or context.replace:
            return
        if prior is None:
            # An old engine must fail the plan, before the apply has created the link.
            session.client.require_routes()
        elif to := _target(prior, planned):
            switchover.preview(session.client, switchover.request(prior["name"], to, planned), context.diagnostics)

    def create(self, context: ApplyContext[Session]) -> None:
        """Create the route. If the response was lost, keep the route in the state, because it may exist."""
        client, planned = require(context).client, context.planned
        message, seconds = convert.to_message(planned), timeout(planned, "create")
        # This call waits for an engine that is away. It also proves that the name was free.
        start = convert.side(client.create_route(message, seconds=seconds, validate_only=True).active)
        if planning.is_known(planned["active"]) and planned["active"] != start:
            raise DiagnosticError.of(
                "New route cannot switch over",
                f"The topics of the route {message.name} are written on the {start} cluster, and a switchover needs "
                f'gateways. Create the route with active = "{start}", start its gateways, and then change `active`.',
                ("active",),
            )
        try:
            route = client.create_route(message, seconds=seconds)
        except EngineError as error:
            if not error.changed_nothing:
                found = try_read(lambda: client.get_route(message.name), message)
                context.state = found and convert.from_message(found, cty.without_unknown(planned))
            raise
        context.state = convert.from_message(route, planned)

    def update(self, context: ApplyContext[Session]) -> None:
        """Update the changed fields, and then switch over. After an error, read the state from the engine."""
        client, planned, prior = require(context).client, context.planned, context.prior or {}
        name = planned["name"]
        try:
            if mask := convert.changed_fields(prior, planned):
                client.update_route(convert.to_message(planned), mask, seconds=timeout(planned, "update"))
            if to := _target(prior, planned):
                limit = {"timeout": (planned["timeouts"] or {}).get("update")}
                run = Run(ActionContext(context.session), limit, switchover.DEFAULT_TIMEOUT)
                for progress in switchover.perform(run, switchover.request(name, to, planned), context.diagnostics):
                    _log.info("%s", progress)
        except DiagnosticError:
            if (found := try_read(lambda: client.get_route(name))) is not None:
                context.state = convert.from_message(found, prior)
            raise
        route = client.get_route(name)
        context.state = route and convert.from_message(route, planned)
        if route is None:
            raise DiagnosticError.of(
                "Route was deleted",
                f"Another client deleted the route {name} during apply. Plan again to re-create it.",
            )

    def delete(self, context: ApplyContext[Session]) -> None:
        """Delete the route. The engine refuses while it has gateways."""
        prior = context.prior or {}
        require(context).client.delete_route(prior["name"], seconds=timeout(prior, "delete"))
        context.state = None


def _target(prior: Object, planned: Object) -> str:
    """Return the side to which a plan moves the clients. Empty if they stay, or if that is not known yet."""
    to = planned["active"]
    return to if isinstance(to, str) and to != prior["active"] else ""
