"""PlanAction and InvokeAction: operations that are not part of any object's state."""

from collections.abc import Iterator
from typing import Any

from clusterlink_proto.generated import tfplugin6_pb2 as pb
from clusterlink_provider.framework import convert
from clusterlink_provider.framework.provider import ActionContext, Context
from clusterlink_provider.framework.server.core import Core, report, run_and_report


def plan(core: Core[Any], request: pb.PlanAction.Request) -> pb.PlanAction.Response:
    """Report what an action would do."""
    action = core.actions[request.action_type]
    config = convert.config_from_pb(action.schema, request.config)
    context = Context(core.session)
    run_and_report(context.diagnostics, lambda: action.plan(context, config))
    return pb.PlanAction.Response(diagnostics=core.messages(request, context.diagnostics))


def invoke(core: Core[Any], request: pb.InvokeAction.Request, call: Any) -> Iterator[pb.InvokeAction.Event]:
    """Perform an action, and yield its progress."""
    action = core.actions[request.action_type]
    config = convert.config_from_pb(action.schema, request.config)
    context = ActionContext(core.session)
    if not call.add_callback(context.cancelled.set):
        return  # The client has cancelled the call already.
    try:
        for message in action.invoke(context, config):
            # Terraform 1.14 and 1.15 crash if they receive progress after an interrupt.
            if not core.is_stopping:
                yield pb.InvokeAction.Event(progress=pb.InvokeAction.Event.Progress(message=message))
    except Exception as error:  # the messages before the exception count, too
        report(context.diagnostics, error)
    yield completed(core.messages(request, context.diagnostics))


def completed(diagnostics: list[pb.Diagnostic]) -> pb.InvokeAction.Event:
    """Return the last event of an action."""
    return pb.InvokeAction.Event(completed=pb.InvokeAction.Event.Completed(diagnostics=diagnostics))
