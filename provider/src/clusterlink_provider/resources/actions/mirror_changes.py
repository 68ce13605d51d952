"""Actions that start an operation of the engine for mirror topics, and watch it.

An action can be repeated after any interruption: the engine continues what is in progress, and leaves alone what is done.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.engine_errors import EngineError
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.diagnostics import DiagnosticError, Diagnostics, sentence
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import ActionContext, Context
from clusterlink_provider.framework.schema import Schema, optional, required
from clusterlink_provider.resources import cutover_texts, validators
from clusterlink_provider.resources.actions.running import ActionRun, WithoutRules, names_in
from clusterlink_provider.resources.actions.saving import saving
from clusterlink_provider.resources.mirror_topic.convert import FORWARD, REVERSED
from clusterlink_provider.resources.session import Session
from clusterlink_provider.resources.texts import counted, some_of

_UNFINISHED: Final = "UNFINISHED"
_AGAIN: Final = "Invoke the action again to continue: it does not repeat what is done."

TOGETHER: Final = optional(
    "Whether all mirror topics change at one moment, or none does. They must have the same direction. Default "
    "`false`: each one changes as soon as it can.",
    cty.BOOL,
)
DIRECTION: Final = required(
    f"Direction of mirroring after the action: `{REVERSED}` (the topic on the remote cluster is the mirror) or "
    f"`{FORWARD}` (the topic on the local cluster is the mirror). Mirror topics that have this direction already are not "
    "changed, so it is safe to invoke the action again.",
    cty.STRING,
    validators.one_of(FORWARD, REVERSED),
)
KEEP_DIVERGED: Final = optional(
    "Whether a topic keeps records that its source lacks, and continues behind them. The clusters then differ at these "
    "offsets until retention deletes them. A compacted topic cannot keep them. Default `false`.",
    cty.BOOL,
)
DISCARD: Final = optional(
    "Whether records that the other cluster lacks are deleted for good, instead of being set aside. This needs the role "
    "`admin`. Default `false`.",
    cty.BOOL,
)
SAVE_TO: Final = optional(
    "Folder on the machine that runs Terraform, in which the records that the topics lose are saved too: one file of JSON "
    "lines for each topic. This needs the role `admin`. Default: they are only set aside.",
    cty.STRING,
    validators.not_blank,
)
IGNORE_TRANSACTIONS: Final = optional(
    "Whether to go on although the link may not describe all transactional ids, so that the engine cannot wait for "
    "open transactions. If such a transaction ends later, the new mirror fails. Default `false`.",
    cty.BOOL,
)


def later_records(preview: v1.Operation, config: Object) -> str:
    """Return what a plan has to add to the engine's preview of a restore or undo, because the apply comes later."""
    fate = "deleted for good" if config.get("discard") else "set aside"
    if preview.confirmation.cannot_set_aside:
        if not config.get("save_to"):
            return "So the apply fails, and deletes nothing. Correct that, or set `save_to` or `discard`."
        fate = "only saved"
    if config.get("keep_diverged") or config.get("trim"):
        return f"Records that arrive before the apply count too, and those that a topic loses are {fate}."
    return f"If records arrive before the apply, their topic is deleted and copied again, and they are {fate}."


class MirrorTopicAction(WithoutRules, ABC):
    """An action that changes mirror topics of one link.

    Attributes:
        noun: Name of the operation at the start of a sentence.
        done: Past participle of the operation.
        effect: What the operation does, for the plan.
        advice: How to end an operation that still waits.
        default_timeout: Time limit if the configuration has none, in addition to `quiet_for`.
        shows_warnings: Whether the operation can leave warnings on a mirror topic, which the action then shows.
    """

    type_name: str
    schema: Schema
    noun: str
    done: str
    effect: str
    advice: str = ""
    default_timeout: str
    shows_warnings: bool = True

    @abstractmethod
    def request(self, config: Object) -> v1.StartOperationRequest:
        """Return the request for the preview."""

    def caution(self, session: Session, preview: v1.Operation, config: Object) -> str:  # noqa: ARG002 - for subclasses
        """Return what else to consider before the operation, as sentences."""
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
        running = [result.name for result in changes.results if result.reason == _UNFINISHED]
        refused = _failed(preview)
        notes = "\n".join(preview.preview)
        if notes and not (names and self.noun in preview.title):
            diagnostics.warning(preview.title, notes)
            notes = ""
        if names:
            failback = cutover_texts.failback(changes, session.links.with_known_mode(link))
            texts = (changes.source_text, self.effect, notes, self.caution(session, preview, config), failback)
            diagnostics.warning(
                f"{self.noun} of {counted(len(names), 'mirror topic')} of the link {link}",
                f"{some_of(names)}: {' '.join(filter(None, texts))}\n\n{cutover_texts.applications(changes)}".strip(),
            )
            if findings := cutover_texts.not_ready(changes):
                diagnostics.warning(f"Not ready for a {self.noun.lower()} on the link {link}", findings)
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

    def invoke(self, context: ActionContext[Session], config: Object) -> Iterator[str]:
        """Start the operation, and wait until the engine has finished."""
        self.validate(config, context.diagnostics)  # Terraform may have validated unknown values only.
        if context.diagnostics.has_errors:
            return
        run, request = ActionRun(context, config, self.default_timeout), self.request(config)
        request.use_latest_preview = True
        preview = run.session.client.preview_operation(request)
        if missing := [result for result in preview.changes.results if result.reason == "MIRROR_TOPIC_NOT_FOUND"]:
            raise DiagnosticError.of(
                "Mirror topics not found", f"{_reasons(missing)} Nothing was changed.", ("mirror_topics",)
            )
        with saving(run, config) as saver:
            follower = run.follower(request, preview, saver)
            yield from run.follow(
                follower, lambda: self._known(follower.operation), lambda: self._count(follower.operation)
            )
        found = follower.operation
        done = [result.mirror_topic for result in found.changes.results if not result.reason and self.shows_warnings]
        cutover_texts.report_warnings(context.diagnostics, done)
        if sealed := [topic for topic in done if topic.sealed_partitions]:
            yield cutover_texts.seals(sealed)
        self._require_done(run, found)
        yield f"{self._count(found)} {self.outcome(preview, found)}".strip()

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
        if found.id and (running := [result for result in found.changes.results if result.reason == _UNFINISHED]):
            headline = "Started, and continued by the engine" if found.has_started else "Not complete, or not started"
            texts.append(f"{headline}: {_reasons(running)} {self.advice}".strip())
        if failed := _failed(found):
            texts.append(f"Not possible: {_reasons(failed)}")
        return " ".join([*texts, _AGAIN])


def change(
    config: Object, request: v1.ChangeMirrorTopicsRequest, *, wait_for_copy: bool = False
) -> v1.StartOperationRequest:
    """Return the request for the preview of a change of the mirror topics that a configuration selects."""
    request.names.extend(names_in(config, "mirror_topics"))
    request.link, request.all = config["link"], not request.names
    if config.get("direction"):
        request.direction = v1.MirrorDirection.Value(f"MIRROR_DIRECTION_{config['direction']}")
    return v1.StartOperationRequest(change=request, wait_for_copy=wait_for_copy, validate_only=True)


def possible(preview: v1.Operation) -> list[str]:
    """Return the names of the mirror topics whose change would begin."""
    return [result.name for result in preview.changes.results if not (result.reason or result.mirror_topic.note)]


def caution_of_stop(session: Session, names: Sequence[str], status: str) -> str:
    """Name the resources whose next plan would want to undo a promote or failover. Empty if there are none."""
    if managed := [name for name in names if session.mirror_names.contains(name)]:
        return (
            f"Terraform manages {some_of(managed)}: set `status` of these resources to {status} instead, or their next plan "
            "wants to make them mirror topics again."
        )
    return ""


def _failed(found: v1.Operation) -> list[v1.MirrorTopicResult]:
    return [result for result in found.changes.results if result.reason not in ("", _UNFINISHED)]


def _reasons(results: Iterable[v1.MirrorTopicResult]) -> str:
    return sentence(
        some_of(
            [f"{result.name} ({result.message.rstrip('.')})" if result.message else result.name for result in results]
        )
    )
