"""PlanResourceChange: the planned state, before anything changes."""

from typing import Any

from clusterlink_proto.generated import tfplugin6_pb2 as pb
from clusterlink_provider.framework import convert, planning
from clusterlink_provider.framework.provider import PlanContext
from clusterlink_provider.framework.server.core import Core, run_and_report
from clusterlink_provider.framework.server.resource_identity import identify


def plan(core: Core[Any], request: pb.PlanResourceChange.Request) -> pb.PlanResourceChange.Response:
    """Plan a create, an update or a destroy."""
    resource = core.resource(request.type_name)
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
