"""The action `clusterlink_failback`."""

from collections.abc import Iterator
from typing import Final

from clusterlink_proto import v1
from clusterlink_proto.operations.table import OPERATIONS, Verb
from clusterlink_provider.engine_errors import EngineError
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.diagnostics import DiagnosticError, sentence
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import ActionContext, Context
from clusterlink_provider.resources.actions.attributes import preview_request, schema_of
from clusterlink_provider.resources.actions.mirror_changes import later_records
from clusterlink_provider.resources.actions.running import ActionRun, WithoutRules
from clusterlink_provider.resources.session import Session

_ROW: Final = OPERATIONS[Verb.FAILBACK]
_REPEAT: Final = "Invoke the action again to go on."


class FailbackAction(WithoutRules):
    """Return of all routes and mirror topics of a link to the remote cluster."""

    type_name = _ROW.action
    schema = schema_of(_ROW, "The action then fails; invoke it again when they are stopped.")

    def plan(self, context: Context[Session], config: Object) -> None:
        """Show what is left to do. A refusal is only a warning, because its cause may be gone at the apply."""
        if context.session is None or not cty.is_wholly_known(config):
            return
        try:
            preview = context.session.client.preview_operation(preview_request(_ROW, config))
        except EngineError as error:
            context.diagnostics.warning("Failback would fail", sentence(error.message))
            return
        plan = preview.plan
        notes = [later_records(preview, config)] if plan.discards else []
        texts = [*plan.preview, *notes, *plan.warnings] or [plan.text]
        context.diagnostics.warning(f"Failback of the link {config['link']}", "\n".join(texts))

    def invoke(self, context: ActionContext[Session], config: Object) -> Iterator[str]:
        """Start the failback, and wait until it has ended or needs help."""
        run, request = ActionRun(context, config, _ROW.timeout), preview_request(_ROW, config)
        request.use_latest_preview = True
        preview = run.session.client.preview_operation(request)
        del preview.confirmation.risk_codes[:]  # Only `accept_risks` accepts risks: the user has seen an earlier plan.
        follower = run.follower(request, preview)
        yield from run.follow(follower, lambda: _REPEAT)
        found = follower.operation
        if found.state == v1.OPERATION_STATE_RUNNING:
            raise DiagnosticError.of(
                "Failback is not complete", f"It did not end {run.why_ended()}: {found.text}. {_REPEAT}"
            )
        if found.state != v1.OPERATION_STATE_DONE:
            title = "Failback needs your help" if found.state == v1.OPERATION_STATE_WAITING else "Failback has failed"
            raise DiagnosticError.of(title, f"{found.text}\n\n{_REPEAT}")
        if found.warnings:
            context.diagnostics.warning(
                "Failback has completed with warnings", "\n".join(f"- {text}" for text in found.warnings)
            )
        yield from found.text.splitlines()
