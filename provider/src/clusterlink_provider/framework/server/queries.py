"""ReadDataSource and ListResource: data about objects that Terraform need not manage."""

from collections.abc import Iterator
from typing import Any

from clusterlink_proto.generated import tfplugin6_pb2 as pb
from clusterlink_provider.framework import convert, empty_values
from clusterlink_provider.framework.provider import Context
from clusterlink_provider.framework.server.core import Core, run_and_report
from clusterlink_provider.framework.server.resource_identity import identify


def read_data_source(core: Core[Any], request: pb.ReadDataSource.Request) -> pb.ReadDataSource.Response:
    """Return the data of a data source."""
    source = core.data_sources[request.type_name]
    schema = source.schema
    written = convert.value_from_pb(schema.type, request.config)
    context = Context(core.session)
    response = pb.ReadDataSource.Response()

    def work() -> None:
        data = source.read(context, empty_values.in_config(schema.attributes, written))
        response.state.CopyFrom(
            convert.value_to_pb(schema.type, empty_values.as_written(schema.attributes, data, written))
        )

    run_and_report(context.diagnostics, work)
    response.diagnostics.extend(core.messages(request, context.diagnostics))
    return response


def find(core: Core[Any], request: pb.ListResource.Request, _call: Any) -> Iterator[pb.ListResource.Event]:
    """Yield the objects that match the configuration of a search."""
    searched = core.list_resources[request.type_name]
    resource = core.resources[request.type_name]
    context = Context(core.session)
    config = convert.config_from_pb(searched.schema, request.config) or dict.fromkeys(searched.schema.attributes)
    found = searched.find(context, config)
    if 0 < request.limit < len(found):
        # Terraform does not say that it stops at the limit.
        context.diagnostics.warning(
            "Not all objects are listed",
            f"{len(found)} objects match, but only {request.limit} are listed. Set `limit = {len(found)}` or more in the list "
            "block, beside `config`. Without it, the limit is 100.",
        )
    if len(context.diagnostics):
        # Terraform reads no message after the last object that it wants.
        yield failed(core.messages(request, context.diagnostics))
    for listed in found[: request.limit or None]:
        event = pb.ListResource.Event(
            display_name=listed.display_name, identity=identify(resource, core.session, listed.state)
        )
        if request.include_resource_object:
            event.resource_object.CopyFrom(convert.state_to_pb(resource.schema, listed.state))
        yield event


def failed(diagnostics: list[pb.Diagnostic]) -> pb.ListResource.Event:
    """Return the event for messages that belong to no object."""
    return pb.ListResource.Event(diagnostic=diagnostics)
