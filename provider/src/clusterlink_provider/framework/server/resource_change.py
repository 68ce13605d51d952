"""PlanResourceChange and ApplyResourceChange: the planned state, and the create, update or delete that follows."""

from typing import Any

from clusterlink_proto.generated import tfplugin6_pb2 as pb
from clusterlink_provider.framework import convert, cty, planning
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
    prior = convert.value_from_pb(schema.type, request.prior_state)
    proposed = convert.value_from_pb(schema.type, request.proposed_new_state)
    config = convert.value_from_pb(schema.type, request.config)
    # Only set while a plan is applied (Terraform 1.16). A new object has no other private data.
    earlier = request.planned_private
    context = PlanContext(
        core.session,
        prior=prior,
        config=config or {},
        is_applied=bool(earlier),
        is_destroying=core.is_destroying(),
        private=convert.private_from_pb(earlier if earlier and prior is None else request.prior_private),
    )
    if proposed is not None:
        planned = planning.plan(schema, prior, proposed, config or {})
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
    return pb.PlanResourceChange.Response(
        planned_state=convert.state_to_pb(schema, context.planned),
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
    prior = convert.value_from_pb(schema.type, request.prior_state)
    planned = convert.value_from_pb(schema.type, request.planned_state)
    context = ApplyContext(
        core.session,
        prior=prior,
        planned=planned or {},
        config=convert.value_from_pb(schema.type, request.config) or {},
        state=prior,
        private=convert.private_from_pb(request.planned_private),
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
    return pb.ApplyResourceChange.Response(
        new_state=convert.state_to_pb(schema, state),
        private=convert.private_to_pb(context.private),
        new_identity=identify(resource, core.session, state),
        diagnostics=core.messages(request, context.diagnostics),
    )
