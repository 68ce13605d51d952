"""PlanResourceChange and ApplyResourceChange: the planned state, and the create, update or delete that follows."""

from typing import Any

from clusterlink_proto.generated import tfplugin6_pb2 as pb
from clusterlink_provider.framework import convert, cty, empty_values, planning
from clusterlink_provider.framework.paths import show
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import ApplyContext, PlanContext, Resource, StateContext
from clusterlink_provider.framework.server.core import Core, run_and_report
from clusterlink_provider.framework.server.resource_identity import identify, remember_place, require_same_identity

_REFRESHED = "refreshed"  # Key in the private data of a destroy.


def plan(core: Core[Any], request: pb.PlanResourceChange.Request) -> pb.PlanResourceChange.Response:
    """Plan a create, an update or a destroy."""
    resource = core.resources[request.type_name]
    schema = resource.schema
    stored = convert.value_from_pb(schema.type, request.prior_state)
    proposed = convert.value_from_pb(schema.type, request.proposed_new_state)
    config = convert.config_from_pb(schema, request.config)
    # Only set while a plan is applied (Terraform 1.16). A new object has no other private data.
    earlier = request.planned_private
    private = convert.private_from_pb(earlier if earlier and stored is None else request.prior_private)
    prior = stored and empty_values.in_state(schema.attributes, stored, private)
    context = PlanContext(
        core.session,
        prior=prior,
        config=config,
        is_applied=bool(earlier),
        is_destroying=core.is_destroying(),
        private=private,
    )
    if proposed is not None:
        planned = planning.plan(schema, prior, empty_values.in_plan(schema.attributes, proposed, prior), config)
        context.planned, context.replace = planned.state, set(planned.replace)
    if prior is not None:
        require_same_identity(resource, core.session, prior, context.private)
    if prior is not None and proposed is None and not earlier:
        _refresh(resource, context, prior)
    run_and_report(context.diagnostics, lambda: resource.plan(context))
    if context.is_destroying and proposed is not None:
        # Terraform plans the configuration only to refresh the state, and makes none of these changes.
        context.diagnostics.items.clear()
    is_kept = request.HasField("prior_identity") and not context.replace
    written = convert.value_from_pb(schema.type, request.config) or {}
    shown = context.planned and empty_values.as_written(schema.attributes, context.planned, written, stored)
    return pb.PlanResourceChange.Response(
        planned_state=convert.state_to_pb(schema, shown),
        requires_replace=[convert.path_to_pb(path) for path in sorted(context.replace, key=str)],
        planned_private=convert.planned_private_to_pb(context.private),
        planned_identity=request.prior_identity if is_kept else identify(resource, core.session, context.planned),
        diagnostics=core.messages(request, context.diagnostics),
    )


def _refresh(resource: Resource[Any], context: PlanContext[Any], prior: Object) -> None:
    """Read an object for its destroy. For one that has left the configuration, Terraform sends the state before its refresh."""
    if context.session is not None:
        read = StateContext(context.session, state=dict(prior), private=context.private, knows_place=True)
        run_and_report(read.diagnostics, lambda: resource.read(read))
        found = {name: value for name, value in (read.state or {}).items() if isinstance(value, str | int | None)}
        if changed := {name: value for name, value in found.items() if value != prior[name]}:
            context.private[_REFRESHED], context.prior = changed, prior | changed


def apply(core: Core[Any], request: pb.ApplyResourceChange.Request) -> pb.ApplyResourceChange.Response:
    """Create, update or delete an object as planned. After an error, return the state that is true then."""
    resource = core.resources[request.type_name]
    schema = resource.schema
    stored = convert.value_from_pb(schema.type, request.prior_state)
    written = convert.value_from_pb(schema.type, request.planned_state)
    private = convert.private_from_pb(request.planned_private)
    prior = stored and empty_values.in_state(schema.attributes, stored, private)
    planned = written and empty_values.in_plan(schema.attributes, written, prior)
    context = ApplyContext(
        core.session,
        prior=prior,
        planned=planned or {},
        config=convert.config_from_pb(schema, request.config),
        state=prior,
        private=private,
    )
    if (refreshed := context.private.pop(_REFRESHED, None)) and prior is not None:
        context.prior = prior | refreshed
    step = resource.delete if planned is None else resource.create if prior is None else resource.update
    if prior is not None:
        require_same_identity(resource, core.session, prior, context.private)
    run_and_report(context.diagnostics, lambda: step(context))
    if prior is None:
        remember_place(resource, core.session, context.private)
    state = context.state
    if not cty.is_wholly_known(state):
        # Terraform rejects a state with unknown values, and would lose all of it.
        state = cty.without_unknown(state)
        if not context.diagnostics.has_errors:
            context.diagnostics.error(
                "Incomplete result",
                "A value is still unknown after apply. This is a bug in the provider: please report it.",
            )
    if planned is not None and state is not None and not context.diagnostics.has_errors:
        state = planning.keep_unset(schema.attributes, planned, state, context.config)
        for path in planning.unplanned_changes(schema.attributes, schema.without_write_only(planned), state):
            context.diagnostics.error(
                "Result differs from the plan",
                f"After apply, `{show(path)}` differs from the plan. Another client may have changed it during apply, or the "
                "engine did not make the change. The state holds the current value. Plan again.",
                path,
            )
    shown = empty_values.to_store(schema.attributes, state, written or stored or {}, context.private)
    return pb.ApplyResourceChange.Response(
        new_state=convert.state_to_pb(schema, shown),
        private=convert.private_to_pb(context.private),
        new_identity=identify(resource, core.session, state),
        diagnostics=core.messages(request, context.diagnostics),
    )
