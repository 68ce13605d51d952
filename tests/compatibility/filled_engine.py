"""An engine that responds to every call with a message in which every field is set, so that all of a shape shows."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import grpc
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message_factory import GetMessageClass

from clusterlink_engine import __version__
from clusterlink_proto import rpc, v1

_SAMPLES = {
    FieldDescriptor.CPPTYPE_STRING: "x",
    FieldDescriptor.CPPTYPE_BOOL: True,
    FieldDescriptor.CPPTYPE_DOUBLE: 0.5,
}

# Values that let a command succeed, by message and field.
_SUCCESS = {
    "Confirmation.cannot_set_aside": False,
    "Consequence.severe": False,
    "Engine.version": __version__,
    "MirrorTopic.state": v1.MIRROR_TOPIC_STATE_ACTIVE,
    "MirrorTopic.error": "",
    "MirrorTopic.note": "",
    "MirrorTopicResult.reason": "",
    "MirrorTopicResult.message": "",
    "Verification.state": 3,
}


def filled(kind, values=None):
    """Return a message with all fields. `values` replaces samples, by message and field."""
    message = GetMessageClass(kind)()
    _fill(message, {**_SUCCESS, **(values or {})})
    return message


def _progress(request):
    """Return values with which a promote, reverse or failover of mirror topics stays in progress, and other operations end."""
    is_start = isinstance(request, v1.StartOperationRequest)
    is_stop = is_start and request.change.action not in (0, v1.MIRROR_TOPIC_ACTION_TRUNCATE_AND_RESTORE)
    if is_start and request.validate_only:
        return {}
    is_running = is_stop or isinstance(request, v1.GetOperationRequest)
    return {"MirrorTopicResult.reason": "UNFINISHED"} if is_running else {"Operation.state": v1.OPERATION_STATE_DONE}


def _fill(message, values):
    for field in message.DESCRIPTOR.fields:
        sample = values.get(f"{message.DESCRIPTOR.name}.{field.name}", _SAMPLES.get(field.cpp_type, 1))
        sample = sample.encode() if field.type == field.TYPE_BYTES else sample
        target = getattr(message, field.name)
        if field.message_type is None:
            target.append(sample) if field.is_repeated else setattr(message, field.name, sample)
        elif field.message_type.GetOptions().map_entry:
            key, value = field.message_type.fields
            target["x" if key.type == key.TYPE_STRING else 1] = _SAMPLES.get(value.cpp_type, 1)
        else:
            _fill(target.add() if field.is_repeated else target, values)


@contextmanager
def serving(values=None, refusal=None):
    """Provide the address of an engine that responds with filled messages, or refuses all calls with a status code."""

    def handler(method):
        def call(request, context):
            if refusal is not None:
                context.abort(refusal, "Refused.")
            return filled(method.output_type, {**_progress(request), **(values or {})})

        return call

    with ThreadPoolExecutor(2) as threads:
        server = grpc.server(threads)
        for service in v1.DESCRIPTOR.services_by_name.values():
            server.add_generic_rpc_handlers(
                [rpc.handlers(service, {one.name: handler(one) for one in service.methods})]
            )
        health = {"Check": grpc.unary_unary_rpc_method_handler(lambda *_: b"\x08\x01")}  # SERVING
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("grpc.health.v1.Health", health)])
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        try:
            yield f"127.0.0.1:{port}"
        finally:
            server.stop(0).wait()
