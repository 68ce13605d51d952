"""Actions that start an operation of the engine for mirror topics, and watch it.

An action can be repeated after any interruption: the engine continues what is in progress, and leaves alone what is done.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from clusterlink_proto import v1
from clusterlink_proto.operations.options import QUIET_FOR
from clusterlink_proto.operations.table import OperationSpec, Verb
from clusterlink_provider.engine_errors import EngineError
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.diagnostics import DiagnosticError, Diagnostics, sentence
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import ActionContext, Context
from clusterlink_provider.framework.schema import Attribute
from clusterlink_provider.resources import cutover_texts
from clusterlink_provider.resources.actions.attributes import preview_request, schema_of
from clusterlink_provider.resources.actions.running import ActionRun, WithoutRules
from clusterlink_provider.resources.following import UNFINISHED
from clusterlink_provider.resources.session import Session
from clusterlink_provider.resources.texts import counted, some_of

_AGAIN: Final = "Invoke the action again to continue: it does not repeat what is done."

_ADVICE: Final = "To cancel what still waits, or to take an option back, use `clusterlink {command} --cancel`."
_STATUS: Final = {Verb.PROMOTE: "PROMOTED", Verb.FAILOVER: "FAILED_OVER"}


def later_records(preview: v1.Operation, config: Object) -> str:
    """Return what a plan has to add to the engine's preview of a restore or undo, because the apply comes later."""
    fate = "deleted for good" if config.get("discard") else "set aside"
    if preview.confirmation.cannot_set_aside:
        return "So the apply fails, and deletes nothing. Correct that, or set `discard`."
    if config.get("differences") == "refuse":
        return "If records arrive before the apply, it fails."
    if config.get("differences") in ("keep", "trim"):
        return f"Records that arrive before the apply count too, and those that a topic loses are {fate}."
    return f"If records arrive before the apply, their topic is deleted and copied again, and they are {fate}."


class MirrorTopicAction(WithoutRules):
    """Action for a row of the table of operations that changes mirror topics of one link."""

    def __init__(self, row: OperationSpec, **attributes: Attribute) -> None:
        """Make its schema. `attributes` are those that only Terraform has."""
        note = ""
        if row.verb in _STATUS:
            note = (
                f"For mirror topics that Terraform manages, also set `status` of `clusterlink_mirror_topic` to "
                f"`{_STATUS[row.verb]}`, unless operators own the failover. Otherwise their next plan wants to undo it."
            )
        self.row, self.type_name, self.schema = row, row.action, schema_of(row, note, **attributes)
        self.noun, self.done = row.noun, row.done

    def request(self, config: Object) -> v1.StartOperationRequest:
        """Return the request for the preview."""
        return preview_request(self.row, config)

    def caution(self, session: Session, preview: v1.Operation, config: Object) -> str:
        """Return what else to consider before the operation, as sentences."""
        if "recopy" in (self.row.differences, config.get("differences")):
            return later_records(preview, config)
        managed = [name for name in possible(preview) if session.mirror_names.contains(name)]
        if managed and self.row.verb in _STATUS:
            return (
                f"Terraform manages {some_of(managed)}: set `status` of these resources to {_STATUS[self.row.verb]} "
                "instead, or their next plan wants to make them mirror topics again."
            )
        return ""

    def outcome(self, preview: v1.Operation, found: v1.Operation) -> str:  # noqa: ARG002 - for subclasses
        """Return what else to say when the operation is complete, as sentences."""
        return ""

    def plan(self, context: Context[Session], config: Object) -> None:
        """Say what would happen. Nothing is an error, because the same run may change the mirror topics before."""
        if context.session is None or not cty.is_wholly_known(config):
            return
        try:
            preview = context.session.client.preview_operation(self.request(config))
            self._show(context.diagnostics, context.session, preview, config)
        except EngineError as error:
            context.diagnostics.warning(
                f"{self.noun} not checked",
                f"The engine could not check the mirror topics of the link {config['link']}: {sentence(error.message)}",
            )

    def _show(self, diagnostics: Diagnostics, session: Session, preview: v1.Operation, config: Object) -> None:
        link, changes, names = config["link"], preview.changes, possible(preview)
        running = [result.name for result in changes.results if result.reason == UNFINISHED]
        refused = _failed(preview)
        notes = "\n".join([*preview.preview, *self._left_out(preview)])
        if notes and not (names and self.noun in preview.title):
            diagnostics.warning(preview.title, notes)
            notes = ""
        if names:
            is_final = self.row.is_final and not (self.row.verb.is_reverse or config.get("drill"))
            final = "Terraform cannot undo this." if is_final else ""
            failback = cutover_texts.failback(changes, session.links.with_known_mode(link))
            texts = (
                changes.source_text,
                self.row.effect,
                final,
                notes,
                self.caution(session, preview, config),
                failback,
            )
            diagnostics.warning(
                f"{self.noun} of {counted(len(names), 'mirror topic')} of the link {link}",
                f"{some_of(names)}: {' '.join(filter(None, texts))}\n\n{cutover_texts.applications(changes)}".strip(),
            )
            if findings := cutover_texts.not_ready(changes):
                diagnostics.warning(f"Not ready for a {self.noun.lower()} on the link {link}", findings)
            if markers := cutover_texts.markers(changes):
                diagnostics.warning(f"Consumers may skip records on the link {link}", markers)
        elif running:
            diagnostics.warning(f"{self.noun} is in progress", f"The action waits for {some_of(running)}.")
        elif not (refused or preview.preview):
            diagnostics.warning(
                f"{self.noun} has nothing to do", f"No mirror topic of the link {link} has to be {self.done} now."
            )
        if refused:
            diagnostics.warning(
                f"{self.noun} is not possible yet",
                f"The action will fail for {counted(len(refused), 'mirror topic')} unless this run changes them before: "
                f"{_reasons(refused)}",
            )

    def _left_out(self, preview: v1.Operation) -> Iterable[str]:
        """Return the sentences about the records that a replay does not take."""
        return preview.warnings if self.row.verb is Verb.REPLAY else ()

    def invoke(self, context: ActionContext[Session], config: Object) -> Iterator[str]:
        """Start the operation, and wait until the engine has finished."""
        self.validate(config, context.diagnostics)  # Terraform may have validated unknown values only.
        if context.diagnostics.has_errors:
            return
        run, request = ActionRun(context, config, self.row.timeout), self.request(config)
        request.use_latest_preview = True
        preview = run.session.client.preview_operation(request)
        if missing := [result for result in preview.changes.results if result.reason == "MIRROR_TOPIC_NOT_FOUND"]:
            raise DiagnosticError.of(
                "Mirror topics not found", f"{_reasons(missing)} Nothing was changed.", ("mirror_topics",)
            )
        follower = run.follower(request, preview)
        yield from run.follow(
            follower, lambda: self._known(follower.operation), lambda: self._count(follower.operation)
        )
        found = follower.operation
        done = [
            result.mirror_topic
            for result in found.changes.results
            if not result.reason and self.row.verb not in (Verb.RESTORE, Verb.UNBLOCK)
        ]
        cutover_texts.report_warnings(context.diagnostics, done)
        self._require_done(run, found)
        yield " ".join(filter(None, [self._count(found), self.outcome(preview, found), *self._left_out(preview)]))

    def _require_done(self, run: ActionRun, found: v1.Operation) -> None:
        if found.state == v1.OPERATION_STATE_RUNNING:
            raise DiagnosticError.of(
                f"{self.noun} is not complete",
                f"Not all mirror topics of the link {found.link} were {self.done} {run.why_ended()}. {self._known(found)}",
            )
        if failed := _failed(found):
            raise DiagnosticError.of(
                f"{self.noun} failed",
                f"{counted(len(failed), 'mirror topic')} of the link {found.link} could not be {self.done}: "
                f"{_reasons(failed)} {self._count(found)}",
            )
        if found.state != v1.OPERATION_STATE_DONE:
            raise DiagnosticError.of(f"{self.noun} failed", f"{sentence(found.text)} {_AGAIN}")

    def _count(self, found: v1.Operation) -> str:
        if found.kind == "LINK_FAILOVER":  # Its text has the routes too.
            return ""
        return f"{found.done_count:,} of {counted(found.mirror_topic_count, 'mirror topic')} {self.done}."

    def _known(self, found: v1.Operation) -> str:
        """Return what is known about the state, and what to do next, as sentences."""
        texts = [self._count(found) or sentence(found.text)] if found.id else ["It may not have started."]
        if found.id and (running := [result for result in found.changes.results if result.reason == UNFINISHED]):
            headline = "Started, and continued by the engine" if found.has_started else "Not complete, or not started"
            advice = _ADVICE.format(command=self.row.command) if QUIET_FOR in self.row.options else ""
            texts.append(f"{headline}: {_reasons(running)} {advice}".strip())
        if failed := _failed(found):
            texts.append(f"Not possible: {_reasons(failed)}")
        return " ".join([*texts, _AGAIN])


def possible(preview: v1.Operation) -> list[str]:
    """Return the names of the mirror topics whose change would begin."""
    return [result.name for result in preview.changes.results if not (result.reason or result.mirror_topic.note)]


def _failed(found: v1.Operation) -> list[v1.MirrorTopicResult]:
    return [result for result in found.changes.results if result.reason not in ("", UNFINISHED)]


def _reasons(results: Iterable[v1.MirrorTopicResult]) -> str:
    return sentence(
        some_of(
            [f"{result.name} ({result.message.rstrip('.')})" if result.message else result.name for result in results]
        )
    )
