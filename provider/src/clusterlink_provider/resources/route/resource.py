"""The resource `clusterlink_route`."""

import logging

from clusterlink_proto import v1
from clusterlink_provider.engine_errors import EngineError, try_read
from clusterlink_provider.framework import planning
from clusterlink_provider.framework.diagnostics import DiagnosticError, Diagnostics
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import ActionContext, ApplyContext, PlanContext, StateContext
from clusterlink_provider.resources import drift, identities, operators, saved_plans
from clusterlink_provider.resources.actions.running import ActionRun
from clusterlink_provider.resources.durations import timeout
from clusterlink_provider.resources.route import convert, plan, switchover
from clusterlink_provider.resources.route.schema import SCHEMA
from clusterlink_provider.resources.session import Session, require, running

_log = logging.getLogger(__name__)


class RouteResource(identities.Importable):
    """Reading, planning and changing routes."""

    type_name = "clusterlink_route"
    schema = SCHEMA
    identity = identities.ROUTE
    expected_id = "the name of a route"

    def validate(self, config: Object, diagnostics: Diagnostics) -> None:
        """Refuse the options of a synchronous route on an asynchronous one."""
        for name in ("sync_timeout", "allow_release"):
            if config["acknowledge"] in (None, "ASYNC") and planning.is_known(config[name]) and config[name]:
                diagnostics.error(
                    f"Invalid {name}",
                    f'`{name}` is only for a synchronous route. Set it to null, or set acknowledge = "SYNC".',
                    (name,),
                )

    def record_existing(self, session: Session, state: Object) -> None:
        """Record that Terraform's state contains the route."""
        session.route_names.add(state)

    def read(self, context: StateContext[Session]) -> None:
        """Update the state from the engine, and warn if it is about to change."""
        if context.state is None:
            return
        before = context.state
        route = require(context).client.get_route(before["name"])
        context.state = route and convert.from_message(route, planning.fill_defaults(SCHEMA, before))
        drift.record(context, SCHEMA, before)
        if route is not None and convert.is_switching(route):
            context.diagnostics.warning(
                "Switchover is running",
                f"A switchover of the route {route.name} to the {convert.side(route.switchover.to)} cluster is in the phase "
                f"{convert.phase(route)}. `active` and the mirror topics may still change, so plan again after its end.",
            )

    def plan(self, context: PlanContext[Session]) -> None:
        """Check the plan."""
        with running(context):
            plan.plan(context)

    def create(self, context: ApplyContext[Session]) -> None:
        """Create the route. If the response was lost, keep the route in the state, because it may exist."""
        client, planned = require(context).client, context.planned
        message, seconds = convert.to_message(planned), timeout(planned, "create")
        # This call waits for an engine that is away. It also proves that the name was free.
        expected = client.create_route(message, seconds=seconds, validate_only=True)
        if why := plan.why_not_at(planned, convert.side(expected.active)):
            raise DiagnosticError.of(plan.CANNOT_SWITCH, why, ("active",))
        try:
            route = client.create_route(message, seconds=seconds)
        except EngineError as error:
            if not error.changed_nothing:
                found = try_read(lambda: client.get_route(message.name), expected)
                context.state = found and convert.from_message(found, planned)
            raise
        _store_result(context, route)

    def update(self, context: ApplyContext[Session]) -> None:
        """Update the changed fields, and then switch over. After an error, the state has what the engine said last."""
        client, planned, prior = require(context).client, context.planned, context.prior or {}
        name = planned["name"]

        def seen(route: v1.Route) -> None:
            context.state = convert.from_message(route, planned)

        if (found := client.get_route(name)) is not None:
            present = convert.from_message(found, prior)
            changes = saved_plans.overwritten(context, present, ((each,) for each in convert.FIELDS))
            saved_plans.refuse_if(context, [*saved_plans.differing(context, present, ["link"]), *changes])
        try:
            if mask := convert.changed_fields(prior, planned):
                seen(client.update_route(convert.to_message(planned), mask, seconds=timeout(planned, "update")))
            if to := plan.target(prior, planned):
                # If this switchover ends after the apply, the next plan must not take it for that of a command.
                drift.clear(context.private)
                drift.expect(context.private, "active", to)
                limit = {"timeout": (planned["timeouts"] or {}).get("update")}
                run = ActionRun(ActionContext(context.session), limit, switchover.DEFAULT_TIMEOUT)
                for progress in switchover.perform(
                    run, switchover.request(name, to, planned), context.diagnostics, seen
                ):
                    _log.info("%s", progress)
        except EngineError:
            if (found := try_read(lambda: client.get_route(name))) is not None:
                seen(found)
            raise
        route = client.get_route(name)
        if route is None:
            context.state = None
            raise DiagnosticError.of(
                "Route was deleted",
                f"Another client deleted the route {name} during apply. Plan again to re-create it.",
            )
        _store_result(context, route)
        if operators.are_in_charge(context.session):
            drift.hide_later_changes(context, SCHEMA)

    def delete(self, context: ApplyContext[Session]) -> None:
        """Delete the route. The engine refuses while it has gateways."""
        prior = context.prior or {}
        with running(context):
            if (found := require(context).client.get_route(prior["name"])) is not None:
                present = convert.from_message(found, prior)
                saved_plans.refuse_if(context, saved_plans.differing(context, present, ["link", "active"]))
            require(context).client.delete_route(prior["name"], seconds=timeout(prior, "delete"))
        context.state = None


def _store_result(context: ApplyContext[Session], route: v1.Route) -> None:
    context.state = convert.from_message(route, context.planned)
    drift.clear(context.private)
