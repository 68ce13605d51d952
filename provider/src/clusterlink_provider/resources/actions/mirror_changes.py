"""Actions that change mirror topics, and wait until the engine has finished.

An action looks at the mirror topics, starts what has not started yet, and looks again. So it can be
repeated after any interruption: it continues what is in progress, and leaves alone what is done.
"""

from abc import ABC, abstractmethod
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.engine_errors import EngineError
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.cty import Value
from clusterlink_provider.framework.diagnostics import DiagnosticError, sentence
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import ActionContext, Context
from clusterlink_provider.framework.schema import Schema, optional, required
from clusterlink_provider.resources import cutover_texts, validators
from clusterlink_provider.resources.actions.running import Run, WithoutRules, names_in
from clusterlink_provider.resources.mirror_topic.convert import FORWARD, REVERSED
from clusterlink_provider.resources.session import Session
from clusterlink_provider.resources.texts import counted, some_of

# By default the engine accepts requests of 512 KiB, and a name has up to 249 characters.
AT_ONCE: Final = 2_000

DIRECTION: Final = required(
    f"Direction of mirroring after the action: `{REVERSED}` (the topic on the remote cluster is the mirror) or "
    f"`{FORWARD}` (the topic on the local cluster is the mirror). Mirror topics that have this direction already are not "
    "changed, so it is safe to invoke the action again.",
    cty.STRING,
    validators.one_of(FORWARD, REVERSED),
)
IGNORE_TRANSACTIONS: Final = optional(
    "Whether to go on although the link may not describe all transactional ids, so that the engine cannot wait for "
    "open transactions. If such a transaction ends later, the new mirror fails. Default `false`.",
    cty.BOOL,
)


class Progress(Enum):
    """Progress of an operation for one mirror topic."""

    TO_DO = 1
    RUNNING = 2
    DONE = 3


@dataclass(frozen=True, slots=True)
class Start:
    """Result of the start of an operation for one mirror topic.

    Attributes:
        name: Name of the mirror topic.
        refusal: Why the operation is not possible. None if it is.
        lost: Records that it loses.
        report: What was done before the start, as a sentence for the user. Empty if nothing was.
    """

    name: str
    refusal: str | None = None
    lost: v1.MirrorLag = field(default_factory=v1.MirrorLag)
    report: str = ""


@dataclass(frozen=True, slots=True)
class Preview:
    """What an operation would do. `response` has the texts of the engine."""

    starts: Sequence[Start] = ()
    response: v1.ChangeMirrorTopicsResponse = field(default_factory=v1.ChangeMirrorTopicsResponse)


class MirrorTopicAction(WithoutRules, ABC):
    """An action that changes mirror topics of one link.

    Attributes:
        noun: Name of the operation at the start of a sentence.
        done: Past participle of the operation.
        effect: What the operation does, for the plan.
        advice: How to end an operation that still waits.
        default_timeout: Time limit if the configuration has none, in addition to `quiet_for`.
        shows_warnings: Whether the operation can leave warnings on a mirror topic, which the action then shows.
        shows_lag: Whether the operation leaves the records behind that the mirror topics lack, which the plan then shows.
    """

    type_name: str
    schema: Schema
    noun: str
    done: str
    effect: str
    advice: str = ""
    default_timeout: str
    shows_warnings: bool = True
    shows_lag: bool = False

    @abstractmethod
    def progress(self, topic: v1.MirrorTopic, config: Object) -> Progress:
        """Return how far the operation is for a mirror topic, even if another client has started it."""

    @abstractmethod
    def preview(self, session: Session, topics: Sequence[v1.MirrorTopic], config: Object) -> Preview:
        """Check whether the operation is possible for some mirror topics, or for the first ones of them."""

    @abstractmethod
    def start(self, run: Run, topics: Sequence[v1.MirrorTopic], config: Object) -> Sequence[Start]:
        """Start the operation for some mirror topics, or for the first ones of them."""

    def is_for(self, topic: v1.MirrorTopic) -> bool:
        """Return whether an action without names includes a mirror topic."""
        return topic.state != v1.MIRROR_TOPIC_STATE_STOPPED

    def ready(self, topics: Sequence[v1.MirrorTopic], config: Object) -> Sequence[v1.MirrorTopic]:  # noqa: ARG002
        """Return the mirror topics for which the operation can start now. It waits for the others."""
        return topics

    def lacks_options(self, topic: v1.MirrorTopic, config: Object) -> bool:  # noqa: ARG002 - for subclasses
        """Return whether an operation in progress has to be requested again, to give it the options of the action."""
        return False

    def loss(self, lost: Collection[v1.MirrorLag]) -> str:  # noqa: ARG002 - for subclasses
        """Return how many records the operation loses, as sentences."""
        return ""

    def outcome(self, session: Session, link: str, names: Sequence[str]) -> str:  # noqa: ARG002 - for subclasses
        """Return what else to say when the operation is complete for these mirror topics, as sentences."""
        return ""

    def plan(self, context: Context[Session], config: Object) -> None:
        """Say what would happen. Nothing is an error, because the same run may change the mirror topics before."""
        session = context.session
        if session is None or not cty.is_wholly_known(config):
            return
        link = config["link"]
        try:
            found, missing = _select(self, session, config)
            topics = [topic for topic in found if self.progress(topic, config) is Progress.TO_DO]
            preview = self.preview(session, topics, config) if topics else Preview()
            caution = self.caution(session, [start.name for start in preview.starts if not start.refusal], config)
            failback = cutover_texts.failback(preview.response, session.links.with_known_mode(link))
        except EngineError as error:
            context.diagnostics.warning(
                f"{self.noun} not checked",
                f"The engine could not check the mirror topics of the link {link}: {sentence(error.message)}",
            )
            return
        starts = preview.starts
        running = [topic.name for topic in found if self.progress(topic, config) is Progress.RUNNING]
        refused = {start.name: start.refusal for start in starts if start.refusal} | missing
        possible = [start for start in starts if not start.refusal]
        if possible:
            names = [start.name for start in possible]
            loss = preview.response.lag_text if self.shows_lag else self.loss([start.lost for start in possible])
            texts = (preview.response.source_text, self.effect, loss, failback, caution)
            context.diagnostics.warning(
                f"{self.noun} of {counted(len(topics) - len(starts) + len(possible), 'mirror topic')} of the link {link}",
                f"{some_of(names)}: {' '.join(filter(None, texts))}\n\n{cutover_texts.applications(preview.response)}".strip(),
            )
            if findings := cutover_texts.not_ready(preview.response):
                context.diagnostics.warning(f"Not ready for a {self.noun.lower()} on the link {link}", findings)
        elif running:
            context.diagnostics.warning(f"{self.noun} is in progress", f"The action waits for {some_of(running)}.")
        elif not refused:
            context.diagnostics.warning(
                f"{self.noun} has nothing to do", f"No mirror topic of the link {link} has to be {self.done} now."
            )
        if refused:
            context.diagnostics.warning(
                f"{self.noun} is not possible yet",
                f"The action will fail for {counted(len(refused), 'mirror topic')} unless this run changes them before: "
                f"{reasons(refused)}",
            )

    def caution(self, session: Session, names: Sequence[str], config: Object) -> str:  # noqa: ARG002 - for subclasses
        """Return what else to consider before the operation, as sentences."""
        return ""

    def invoke(self, context: ActionContext[Session], config: Object) -> Iterator[str]:
        """Change the mirror topics, and wait until the engine has finished."""
        self.validate(config, context.diagnostics)  # Terraform may have validated unknown values only.
        if not context.diagnostics.has_errors:
            yield from _Operation(self, context, config).run()


def _select(action: MirrorTopicAction, session: Session, config: Object) -> tuple[list[v1.MirrorTopic], dict[str, str]]:
    """Return the mirror topics that an action is for, and the reason for each that does not exist."""
    link, names = config["link"], names_in(config, "mirror_topics")
    if session.client.get_link(link) is None:
        return [], dict.fromkeys(names or ["all"], f"the link {link} does not exist")
    if not names:
        found = session.client.list_mirror_topics(link)
        return [topic for topic in found if action.is_for(topic)], {}
    topics = _read(session, link, names)
    return topics, dict.fromkeys(set(names) - {topic.name for topic in topics}, f"the link {link} does not have it")


def _read(session: Session, link: str, names: Sequence[str]) -> list[v1.MirrorTopic]:
    return [
        topic
        for start in range(0, len(names), AT_ONCE)
        for topic in session.client.list_mirror_topics(link, names[start : start + AT_ONCE])
    ]


def reasons(refused: Mapping[str, str]) -> str:
    """Return why some mirror topics were not changed, as a sentence."""
    return sentence(some_of([f"{name} ({reason.rstrip('.')})" for name, reason in sorted(refused.items())]))


class _Operation:
    """One run of an action."""

    def __init__(self, action: MirrorTopicAction, context: ActionContext[Session], config: Object) -> None:
        self._action = action
        self._config = config
        self._run = Run(context, config, action.default_timeout)
        self._link: Value = config["link"]
        # Names of all mirror topics. None until the engine has listed them.
        self._names: list[str] | None = None
        self._open: dict[str, str] = {}  # What each mirror topic waits for, until it is done or has failed.
        self._lost: dict[str, v1.MirrorLag] = {}  # By the name of each mirror topic that was started.
        self._failed: dict[str, str] = {}
        self._done = 0
        self._with_warnings: list[v1.MirrorTopic] = []
        self._sealed: list[v1.MirrorTopic] = []
        self._diagnostics = context.diagnostics

    def run(self) -> Iterator[str]:
        """Change the mirror topics, and yield the progress.

        Raises:
            DiagnosticError: Not all of them were changed.
        """
        try:
            yield from self._change_all()
        finally:
            cutover_texts.report_warnings(self._diagnostics, self._with_warnings)

    def _change_all(self) -> Iterator[str]:
        run, action = self._run, self._action
        while self._names is None or self._open:
            if why := run.why_ended():
                raise DiagnosticError.of(
                    f"{action.noun} is not complete",
                    f"Not all mirror topics of the link {self._link} were {action.done} {why}. {self._known()}",
                )
            try:
                yield from self._look()
            except EngineError as error:
                yield from run.missed(error, self._known())
                continue
            run.heard()
            if self._open:
                yield from run.progress(self._text())
                run.pause()
        if self._sealed:
            yield cutover_texts.seals(self._sealed)
        if self._failed:
            raise DiagnosticError.of(
                f"{action.noun} failed",
                f"{counted(len(self._failed), 'mirror topic')} of the link {self._link} could not be {action.done}: "
                f"{reasons(self._failed)} {self._count()}",
            )
        loss = action.loss(self._lost.values()) or action.outcome(run.session, self._link, self._names)
        yield f"{self._count()} {loss}".strip()

    def _look(self) -> Iterator[str]:
        """Look at the mirror topics that are not done, start what has not started, and yield the reports of that."""
        session, config = self._run.session, self._config
        if self._names is None:
            topics, missing = _select(self._action, session, config)
            if missing:
                raise DiagnosticError.of(
                    "Mirror topics not found",
                    f"{reasons(missing)} Nothing was changed.",
                    ("mirror_topics",) if names_in(config, "mirror_topics") else ("link",),
                )
            self._names = [topic.name for topic in topics]
            self._open = dict.fromkeys(self._names, "")
        else:
            topics = _read(session, self._link, list(self._open))
        to_do = []
        for name in self._open.keys() - {topic.name for topic in topics}:
            self._fail(name, "it was deleted in the meantime")
        for topic in topics:
            self._open[topic.name] = topic.state_detail
            progress = self._action.progress(topic, config)
            if progress is Progress.DONE:
                self._finish(topic)
            elif progress is Progress.TO_DO and topic.name in self._lost:
                self._fail(topic.name, topic.error_message or "another client has cancelled the operation")
            elif progress is Progress.TO_DO or (
                topic.name not in self._lost and self._action.lacks_options(topic, config)
            ):
                to_do.append(topic)
        if not (ready := self._action.ready(to_do, config)):
            return
        for start in self._action.start(self._run, ready, config):
            if start.report:
                yield start.report
            if start.refusal:
                self._fail(start.name, start.refusal)
            else:
                self._lost[start.name] = start.lost

    def _finish(self, topic: v1.MirrorTopic) -> None:
        del self._open[topic.name]
        self._done += 1
        if topic.warnings and self._action.shows_warnings:
            self._with_warnings.append(topic)
        if topic.sealed_partitions and self._action.shows_warnings:
            self._sealed.append(topic)

    def _fail(self, name: str, why: str) -> None:
        del self._open[name]
        self._failed[name] = why

    def _text(self) -> str:
        """Return the progress."""
        name = next((name for name, why in self._open.items() if why), "")
        return self._count() + (f" {name} waits: {self._open[name]}" if name else "")

    def _count(self) -> str:
        total = len(self._names or ())
        return f"{self._done:,} of {counted(total, 'mirror topic')} {self._action.done}."

    def _known(self) -> str:
        """Return what is known about the state, and what to do next, as sentences."""
        again = "Invoke the action again to continue: it does not repeat what is done."
        if self._names is None:
            return f"Nothing was changed. {again}"
        running_names = [
            f"{name} ({why.rstrip('.')})" if why else name for name, why in self._open.items() if name in self._lost
        ]
        unknown = [name for name in self._open if name not in self._lost]
        texts = [self._count()]
        if running_names:
            texts.append(
                f"Started, and continued by the engine: {some_of(running_names)}. {self._action.advice}".strip()
            )
        if unknown:
            texts.append(f"Not started, as far as is known: {some_of(unknown)}.")
        if self._failed:
            texts.append(f"Not possible: {reasons(self._failed)}")
        return " ".join([*texts, again])
