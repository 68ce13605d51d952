"""Stubs and handlers for gRPC services, created from the service descriptors.

The generated `*_pb2_grpc.py` files would require a grpcio that is at least as new as the generator.
The descriptors have no such limit, and give server and client the same list of methods.
"""

from collections.abc import Callable, Mapping
from typing import Any

import grpc
from google.protobuf.descriptor import Descriptor, FileDescriptor, MethodDescriptor, ServiceDescriptor
from google.protobuf.message_factory import GetMessageClass

DETAILS_KEY = "grpc-status-details-bin"
"""Trailing metadata with a google.rpc.Status. The engine adds it to its errors, but gRPC not to those of a connection."""


def _codec(method: MethodDescriptor) -> tuple[Any, Any]:
    return GetMessageClass(method.input_type), GetMessageClass(method.output_type)


def handlers(
    service: ServiceDescriptor, methods: Mapping[str, Callable[..., Any]]
) -> "grpc.GenericRpcHandler[Any, Any]":
    """Return the handler of a service. A method that is left out returns UNIMPLEMENTED.

    Server-streaming methods are generator functions. The handler works for `grpc` and `grpc.aio`
    servers.

    Args:
        service: Descriptor of the service.
        methods: Functions by method name.

    Raises:
        ValueError: A name is not a method of the service.
    """
    table: dict[str, grpc.RpcMethodHandler[Any, Any]] = {}
    for name, function in methods.items():
        method = service.methods_by_name.get(name)
        if method is None:
            raise ValueError(f"{service.full_name} has no method {name}")
        request, _ = _codec(method)
        kind = {
            (False, False): grpc.unary_unary_rpc_method_handler,
            (False, True): grpc.unary_stream_rpc_method_handler,
            (True, False): grpc.stream_unary_rpc_method_handler,
            (True, True): grpc.stream_stream_rpc_method_handler,
        }[(bool(method.client_streaming), bool(method.server_streaming))]
        table[name] = kind(function, request_deserializer=request.FromString, response_serializer=_serialize)
    return grpc.method_handlers_generic_handler(service.full_name, table)


def method_for(request: Descriptor) -> MethodDescriptor:
    """Return the method that takes a type of request. Each method has a type of its own."""
    services = request.file.services_by_name.values()
    return next(method for service in services for method in service.methods if method.input_type == request)


def _serialize(message: Any) -> bytes:
    return bytes(message.SerializeToString())


class Stub:
    """The unary methods of a service on a channel (`grpc` or `grpc.aio`), as callables with their own names."""

    def __init__(self, channel: Any, file: FileDescriptor, service: str) -> None:
        """Create a callable for each unary method of `service`, a short name from `file`."""
        descriptor = file.services_by_name[service]
        for method in descriptor.methods:
            if not (method.client_streaming or method.server_streaming):
                _, response = _codec(method)
                call = channel.unary_unary(
                    f"/{descriptor.full_name}/{method.name}",
                    request_serializer=_serialize,
                    response_deserializer=response.FromString,
                )
                setattr(self, method.name, call)

    def __getattr__(self, name: str) -> Callable[..., Any]:
        """Declare the type of the methods. Python calls this only for names that do not exist."""
        raise AttributeError(name)
