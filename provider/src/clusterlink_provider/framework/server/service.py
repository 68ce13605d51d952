"""The gRPC service of the protocol, assembled from the modules for each group of calls."""

import functools
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

import grpc

from clusterlink_proto import rpc
from clusterlink_proto.generated import tfplugin6_pb2 as pb
from clusterlink_provider.framework.provider import Provider
from clusterlink_provider.framework.server import (
    action,
    provider_calls,
    queries,
    read_resource,
    resource_change,
    resource_identity,
    validate_config,
)
from clusterlink_provider.framework.server.core import Core, guard, guard_stream

_CALLS: Final[Mapping[str, Callable[..., Any]]] = {
    "GetMetadata": provider_calls.get_metadata,
    "GetProviderSchema": provider_calls.get_provider_schema,
    "GetResourceIdentitySchemas": resource_identity.get_identity_schemas,
    "GetFunctions": provider_calls.get_functions,
    "ValidateProviderConfig": validate_config.provider,
    "ValidateResourceConfig": validate_config.resource,
    "ValidateDataResourceConfig": validate_config.data_source,
    "ConfigureProvider": provider_calls.configure,
    "UpgradeResourceState": read_resource.upgrade,
    "UpgradeResourceIdentity": resource_identity.upgrade_identity,
    "ReadResource": read_resource.read,
    "PlanResourceChange": resource_change.plan,
    "ApplyResourceChange": resource_change.apply,
    "ImportResourceState": read_resource.import_state,
    "MoveResourceState": read_resource.move,
    "ReadDataSource": queries.read_data_source,
    "GenerateResourceConfig": read_resource.generate,
    "ValidateListResourceConfig": validate_config.search,
    "ValidateActionConfig": validate_config.action,
    "PlanAction": action.plan,
}
# Function of each call that returns a stream, and the function that builds the event of a failure.
_STREAMS: Final[Mapping[str, tuple[Callable[..., Any], Callable[..., Any]]]] = {
    "ListResource": (queries.find, queries.failed),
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
            name: guard(core, getattr(pb, name).Response, functools.partial(function, core))
            for name, function in _CALLS.items()
        }
        for name, (function, failed) in _STREAMS.items():
            methods[name] = guard_stream(core, functools.partial(function, core), failed)
        # This is the only response that cannot contain messages.
        stop: Any = lambda request, _context: provider_calls.stop(core, request)  # noqa: E731
        # With a high -parallelism, the calls that it must interrupt occupy all threads of the server.
        stop.experimental_thread_pool = ThreadPoolExecutor(1, thread_name_prefix="stop")
        methods["StopProvider"] = stop
        return rpc.handlers(pb.DESCRIPTOR.services_by_name["Provider"], methods)
