"""The calls that bring an existing object into the state: upgrade, read, import with its configuration, and move."""

from typing import Any

from clusterlink_proto.generated import tfplugin6_pb2 as pb
from clusterlink_provider.framework import convert, cty, empty_values, planning
from clusterlink_provider.framework.diagnostics import DiagnosticError, Diagnostics
from clusterlink_provider.framework.provider import StateContext
from clusterlink_provider.framework.server.core import Core, run_and_report
from clusterlink_provider.framework.server.resource_identity import (
    identify,
    knows_place,
    remember_place,
    require_same_identity,
)
from clusterlink_provider.framework.server.upgrade_resource_state import upgrade_stored


def upgrade(core: Core[Any], request: pb.UpgradeResourceState.Request) -> pb.UpgradeResourceState.Response:
    """Convert a stored state to the current schema."""
    resource = core.resources[request.type_name]
    schema = resource.schema
    state = upgrade_stored(
        "state", request.type_name, request.version, request.raw_state, schema.type, schema.upgraders
    )
    if state is not None:
        # An attribute that is new, but came without a new schema version, had its default before.
        state = cty.without_unknown(planning.fill_defaults(schema, state))
        if core.session is not None:
            resource.record_existing(core.session, state)
    return pb.UpgradeResourceState.Response(upgraded_state=convert.state_to_pb(schema, state))


def read(core: Core[Any], request: pb.ReadResource.Request) -> pb.ReadResource.Response:
    """Update a state from the real object. After an error, return the state unchanged."""
    resource = core.resources[request.type_name]
    schema = resource.schema
    stored = convert.value_from_pb(schema.type, request.current_state)
    response = pb.ReadResource.Response(
        new_state=request.current_state,
        private=request.private,
        new_identity=request.current_identity if request.HasField("current_identity") else None,
    )
    session = core.session
    if stored is None or session is None:
        return response
    private = convert.private_from_pb(request.private)
    prior = empty_values.in_state(schema.attributes, stored, private)
    resource.record_existing(session, prior)
    context = StateContext(session, state=dict(prior), private=private)
    context.knows_place = knows_place(context.private) or request.HasField("current_identity")

    def work() -> None:
        require_same_identity(resource, session, prior, context.private, request.current_identity)
        resource.read(context)
        remember_place(resource, session, context.private)

    run_and_report(context.diagnostics, work)
    response.diagnostics.extend(core.messages(request, context.diagnostics))
    if not context.diagnostics.has_errors:
        shown = empty_values.to_store(schema.attributes, context.state, stored, private)
        response.new_state.CopyFrom(convert.refreshed_to_pb(schema, shown))
        response.private = convert.private_to_pb(context.private)
        if (found := identify(resource, session, context.state)) is not None:
            response.new_identity.CopyFrom(found)
    return response


def import_state(core: Core[Any], request: pb.ImportResourceState.Request) -> pb.ImportResourceState.Response:
    """Return the initial state of an imported object. Terraform then calls ReadResource."""
    resource = core.resources[request.type_name]
    diagnostics = Diagnostics()
    identity = convert.identity_from_pb(resource.identity, request.identity)
    if request.id or identity is None:
        state = resource.import_state(request.id, diagnostics)
    elif core.session is not None:
        state = resource.import_identity(core.session, identity, diagnostics)
    else:
        raise DiagnosticError.of(
            "Provider not configured",
            "An import by identity needs the provider's configuration, which is not known yet. Import by id instead.",
        )
    response = pb.ImportResourceState.Response(diagnostics=core.messages(request, diagnostics))
    if not diagnostics.has_errors:
        response.imported_resources.add(
            type_name=request.type_name,
            state=convert.value_to_pb(resource.schema.type, state),
            identity=identify(resource, core.session, state),
        )
    return response


def generate(core: Core[Any], request: pb.GenerateResourceConfig.Request) -> pb.GenerateResourceConfig.Response:
    """Return the shortest configuration for a state."""
    resource = core.resources[request.type_name]
    schema = resource.schema
    state = convert.value_from_pb(schema.type, request.state)
    config = state and {**planning.shortest_config(schema.attributes, state), **resource.chosen(core.session, state)}
    return pb.GenerateResourceConfig.Response(config=convert.value_to_pb(schema.type, config))


def move(core: Core[Any], request: pb.MoveResourceState.Request) -> pb.MoveResourceState.Response:
    """Reject the state of another resource type."""
    source, target = request.source_type_name, request.target_type_name
    if source in core.resources:
        advice = f"Remove it from the state with `terraform state rm`, then import the object as a {target}."
    else:  # The engine does not know the objects of another provider, so an import would find nothing.
        advice = (
            f"Remove the `moved` block, so that Terraform creates a new {target}. Keep the old resource until the new one "
            "works, because removing it destroys its object. For links and mirror topics of Confluent's provider, "
            "`terraform show -json | clusterlink convert -` prints the new resources."
        )
    raise DiagnosticError.of(
        "Cannot move between types",
        f"A {source} of {request.source_provider_address} cannot become a {target}. {advice}",
    )
