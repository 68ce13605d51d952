"""The five calls that check a configuration, without an engine."""

from collections.abc import Callable
from typing import Any

from clusterlink_proto import stray_secrets
from clusterlink_proto.generated import tfplugin6_pb2 as pb
from clusterlink_provider.framework import convert, empty_values
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.schema import Schema
from clusterlink_provider.framework.server.core import Core


def provider(core: Core[Any], request: pb.ValidateProviderConfig.Request) -> pb.ValidateProviderConfig.Response:
    """Check the provider's configuration."""
    return pb.ValidateProviderConfig.Response(diagnostics=_check(core, request, core.provider.schema))


def data_source(
    core: Core[Any], request: pb.ValidateDataResourceConfig.Request
) -> pb.ValidateDataResourceConfig.Response:
    """Check the configuration of a data source."""
    schema = core.data_sources[request.type_name].schema
    return pb.ValidateDataResourceConfig.Response(diagnostics=_check(core, request, schema))


def search(core: Core[Any], request: pb.ValidateListResourceConfig.Request) -> pb.ValidateListResourceConfig.Response:
    """Check the configuration of a search."""
    schema = core.list_resources[request.type_name].schema
    return pb.ValidateListResourceConfig.Response(diagnostics=_check(core, request, schema))


def action(core: Core[Any], request: pb.ValidateActionConfig.Request) -> pb.ValidateActionConfig.Response:
    """Check the configuration of an action."""
    found = core.actions[request.type_name]
    return pb.ValidateActionConfig.Response(diagnostics=_check(core, request, found.schema, found.validate))


def resource(core: Core[Any], request: pb.ValidateResourceConfig.Request) -> pb.ValidateResourceConfig.Response:
    """Check the configuration of a resource."""
    found = core.resources[request.type_name]
    stores_all = not request.client_capabilities.write_only_attributes_allowed
    return pb.ValidateResourceConfig.Response(
        diagnostics=_check(core, request, found.schema, found.validate, stores_all=stores_all)
    )


def _check(
    core: Core[Any],
    request: Any,
    schema: Schema,
    *rules: Callable[[Object, Diagnostics], None],
    stores_all: bool = False,
) -> list[pb.Diagnostic]:
    """Check each attribute on its own, and then the rules. A Terraform that `stores_all` must get no write-only value."""
    config = convert.value_from_pb(schema.type, request.config) or {}
    diagnostics = Diagnostics()
    for at, _ in stray_secrets.find(config):
        # With a path, Terraform would print the line of the configuration.
        diagnostics.error("Secret in another value", f"`{at}` {stray_secrets.PROBLEM}.")
    if not diagnostics.has_errors:
        if stores_all:
            schema.refuse_write_only(config, diagnostics)
        for check in (schema.validate, *rules):
            check(empty_values.in_config(schema.attributes, config), diagnostics)
    return core.messages(request, diagnostics)
