"""The calls for the provider as a whole: what it offers, and the start and the early end of a session."""

from collections.abc import Mapping
from typing import Any

from clusterlink_proto.generated import tfplugin6_pb2 as pb
from clusterlink_provider.framework import convert
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.server.core import Core


def _capabilities() -> pb.ServerCapabilities:
    # The provider plans a destroy in order to warn the user. Its schema never changes, so Terraform
    # may read it once for each command. It rejects moves with a message of its own.
    return pb.ServerCapabilities(
        plan_destroy=True, get_provider_schema_optional=True, move_resource_state=True, generate_resource_config=True
    )


def get_metadata(core: Core[Any], _request: pb.GetMetadata.Request) -> pb.GetMetadata.Response:
    """Return the names of all types."""
    return pb.GetMetadata.Response(
        server_capabilities=_capabilities(),
        resources=[pb.GetMetadata.ResourceMetadata(type_name=name) for name in core.resources],
        data_sources=[pb.GetMetadata.DataSourceMetadata(type_name=name) for name in core.data_sources],
        list_resources=[pb.GetMetadata.ListResourceMetadata(type_name=name) for name in core.list_resources],
        actions=[pb.GetMetadata.ActionMetadata(type_name=name) for name in core.actions],
    )


def get_provider_schema(core: Core[Any], _request: pb.GetProviderSchema.Request) -> pb.GetProviderSchema.Response:
    """Return all schemas."""
    provider = core.provider
    return pb.GetProviderSchema.Response(
        provider=convert.schema_to_pb(provider.schema),
        resource_schemas=_schemas(provider.resources),
        data_source_schemas=_schemas(provider.data_sources),
        list_resource_schemas=_schemas(provider.list_resources),
        action_schemas={name: pb.ActionSchema(schema=schema) for name, schema in _schemas(provider.actions).items()},
        server_capabilities=_capabilities(),
    )


def _schemas(types: Mapping[str, Any]) -> dict[str, pb.Schema]:
    return {name: convert.schema_to_pb(item.schema) for name, item in types.items()}


def get_functions(_core: Core[Any], _request: pb.GetFunctions.Request) -> pb.GetFunctions.Response:
    """Return no functions."""
    return pb.GetFunctions.Response()


def configure(core: Core[Any], request: pb.ConfigureProvider.Request) -> pb.ConfigureProvider.Response:
    """Start a new session. In reattach mode, one process is configured many times."""
    schema = core.provider.schema
    diagnostics = Diagnostics()
    core.session, core.is_stopping = None, False
    core.session = core.provider.configure(convert.config_from_pb(schema, request.config), diagnostics)
    return pb.ConfigureProvider.Response(diagnostics=core.messages(request, diagnostics))


def stop(core: Core[Any], _request: pb.StopProvider.Request) -> pb.StopProvider.Response:
    """Ask the calls in progress to finish. They still return a response."""
    core.is_stopping = True
    session = core.session
    if session is not None:
        core.provider.stop(session)
    return pb.StopProvider.Response()
