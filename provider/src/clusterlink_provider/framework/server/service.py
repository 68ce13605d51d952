"""The gRPC service of the protocol, assembled from the modules for each group of calls."""

import functools
from collections.abc import Callable, Mapping
from typing import Any, Final

import grpc

from clusterlink_proto import rpc
from clusterlink_proto.generated import tfplugin6_pb2 as pb
from clusterlink_provider.framework.provider import Provider
from clusterlink_provider.framework.server import (
    action,
    apply_resource_change,
    configure_provider,
    generate_resource_config,
    get_provider_schema,
    list_resource,
    plan_resource_change,
    read_data_source,
    read_resource,
    resource_identity,
    validate_config,
)
from clusterlink_provider.framework.server.core import Core, guard, guard_stream

# Function and response type of each call.
_CALLS: Final[Mapping[str, tuple[Callable[..., Any], Any]]] = {
    "GetMetadata": (get_provider_schema.get_metadata, pb.GetMetadata.Response),
    "GetProviderSchema": (get_provider_schema.get_provider_schema, pb.GetProviderSchema.Response),
    "GetResourceIdentitySchemas": (resource_identity.get_identity_schemas, pb.GetResourceIdentitySchemas.Response),
    "GetFunctions": (get_provider_schema.get_functions, pb.GetFunctions.Response),
    "ValidateProviderConfig": (validate_config.validate_provider, pb.ValidateProviderConfig.Response),
    "ValidateResourceConfig": (validate_config.validate_resource, pb.ValidateResourceConfig.Response),
    "ValidateDataResourceConfig": (validate_config.validate_data_source, pb.ValidateDataResourceConfig.Response),
    "ConfigureProvider": (configure_provider.configure, pb.ConfigureProvider.Response),
    "UpgradeResourceState": (read_resource.upgrade, pb.UpgradeResourceState.Response),
    "UpgradeResourceIdentity": (resource_identity.upgrade_identity, pb.UpgradeResourceIdentity.Response),
    "ReadResource": (read_resource.read, pb.ReadResource.Response),
    "PlanResourceChange": (plan_resource_change.plan, pb.PlanResourceChange.Response),
    "ApplyResourceChange": (apply_resource_change.apply, pb.ApplyResourceChange.Response),
    "ImportResourceState": (read_resource.import_state, pb.ImportResourceState.Response),
    "MoveResourceState": (read_resource.move, pb.MoveResourceState.Response),
    "ReadDataSource": (read_data_source.read_data_source, pb.ReadDataSource.Response),
    "GenerateResourceConfig": (generate_resource_config.generate, pb.GenerateResourceConfig.Response),
    "ValidateListResourceConfig": (list_resource.validate, pb.ValidateListResourceConfig.Response),
    "ValidateActionConfig": (action.validate, pb.ValidateActionConfig.Response),
    "PlanAction": (action.plan, pb.PlanAction.Response),
}
# Function of each call that returns a stream, and the function that builds the event of a failure.
_STREAMS: Final[Mapping[str, tuple[Callable[..., Any], Callable[..., Any]]]] = {
    "ListResource": (list_resource.find, list_resource.failed),
    "InvokeAction": (action.invoke, action.completed),
}


class Service:
    """The gRPC service of a provider."""

    def __init__(self, provider: Provider[Any], is_destroying: Callable[[], bool] = lambda: False) -> None:
        self._core: Core[Any] = Core(provider, is_destroying)

    def handler(self) -> "grpc.GenericRpcHandler[Any, Any]":
        """Return the handler for a gRPC server."""
        core = self._core
        methods: dict[str, Callable[..., Any]] = {
            name: guard(core, response_type, functools.partial(function, core))
            for name, (function, response_type) in _CALLS.items()
        }
        for name, (function, failed) in _STREAMS.items():
            methods[name] = guard_stream(core, functools.partial(function, core), failed)
        # This is the only response that cannot contain messages.
        methods["StopProvider"] = lambda request, _context: configure_provider.stop(core, request)
        return rpc.handlers(pb.DESCRIPTOR.services_by_name["Provider"], methods)
