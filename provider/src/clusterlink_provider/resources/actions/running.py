"""Parts that all actions share: their attributes, and the time for which they may run."""

import time
from collections.abc import Callable, Iterator
from typing import Final

from clusterlink_proto import follow, v1
from clusterlink_provider.engine_errors import EngineError
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.diagnostics import DiagnosticError, Diagnostics, sentence
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import ActionContext
from clusterlink_provider.framework.schema import Attribute, optional, required
from clusterlink_provider.resources import durations, stop_options, validators
from clusterlink_provider.resources.following import code_of
from clusterlink_provider.resources.session import Session, require

_LOOK_SECONDS: Final = 0.5

LINK: Final = required("Name of the link.", cty.STRING, validators.legal_name)


def topics_attribute(description: str) -> Attribute:
    """Return an attribute for names of topics."""
    return optional(description, cty.set_of(cty.STRING), if_empty=validators.ALL_OR_NONE)


def timeout_attribute(default: str, description: str, *, has_quiet_time: bool = False) -> Attribute:
    """Return the attribute `timeout`. Read it with `ActionRun`."""
    return optional(
        f"{description} Default `{default}`{' plus `quiet_for`' if has_quiet_time else ''}.",
        cty.STRING,
        durations.valid_duration,
    )


def names_in(config: Object, attribute: str) -> list[str]:
    """Return the sorted names in an optional set."""
    return sorted(config.get(attribute) or ())


class WithoutRules:
    """Part of an action whose attributes have no rules between them."""

    def validate(self, config: Object, diagnostics: Diagnostics) -> None:
        """Accept every configuration."""


class ActionRun:
    """The run of an action: its session, its time limit and its end on request."""

    def __init__(self, context: ActionContext[Session], config: Object, default_timeout: str) -> None:
        """Start the time.

        Raises:
            DiagnosticError: The provider is not configured.
        """
        self.session = require(context)
        self.seconds = durations.seconds(config.get("timeout") or default_timeout)
        if not config.get("timeout"):
            self.seconds += stop_options.to_message(config).quiet_for_ms / 1000
        self._cancelled = context.cancelled
        now = time.monotonic()
        self._end, self._heard = now + self.seconds, now
        self._pace = follow.Pace(follow.LINE_SECONDS)  # Terraform prints a line for each message.

    @property
    def seconds_left(self) -> float:
        """Seconds until the time limit. 0 after it."""
        return max(self._end - time.monotonic(), 0.0)

    @property
    def is_interrupted(self) -> bool:
        """Whether the user, or Terraform, does not want to wait any more."""
        return self._cancelled.is_set() or self.session.client.wait(0)

    def why_ended(self) -> str | None:
        """Return why the action must end before it is complete, as a part of a sentence. None if it may go on."""
        if self.is_interrupted:
            return "before it was interrupted"
        return None if self.seconds_left else f"within {self.seconds:g} s (timeout)"

    def pause(self) -> None:
        """Wait until the next look at the engine."""
        self.session.client.wait(min(_LOOK_SECONDS, self.seconds_left))

    def progress(self, text: str, stage: str = "") -> Iterator[str]:
        """Yield a message for each stage, and one now and then."""
        if self._pace.is_due(stage):
            yield text

    def follower(self, request: v1.StartOperationRequest, preview: v1.Operation) -> follow.Follower:
        """Return the client of an operation that has not started yet."""
        return follow.Follower(request, preview, self.session.client.call_operation, code_of)

    def follow(
        self, follower: follow.Follower, known: Callable[[], str], count: Callable[[], str] = str
    ) -> Iterator[str]:
        """Start an operation, and yield its progress, after `count`, until it or the run ends. For `known`, see `missed`."""

        def pause(seconds: float) -> bool:
            self.session.client.wait(min(seconds, self.seconds_left))
            return not self.why_ended()

        try:
            for text, stage in follower.follow(pause, absent_seconds=follow.ABSENT_SECONDS):
                if stage != "ABSENT":
                    self.heard()
                yield from self.progress(f"{count()} {sentence(text[:1].upper() + text[1:])}".lstrip(), stage)
        except EngineError as error:
            if error.is_engine_away:
                raise self._lost(error, known()) from error
            raise
        if text := follower.operation.record_sets_text:
            yield text

    def heard(self) -> None:
        """Record that the engine has responded."""
        self._heard = time.monotonic()

    def missed(self, error: EngineError, known: str) -> Iterator[str]:
        """Tolerate an engine that does not respond for a while.

        Args:
            error: Error of the last call.
            known: What is known about the state, and what to do next, as sentences.

        Raises:
            DiagnosticError: It was away for too long, or the error has another cause.
        """
        if not error.is_engine_away:
            raise error
        if time.monotonic() - self._heard > follow.ABSENT_SECONDS or self.why_ended():
            raise self._lost(error, known) from error
        yield from self.progress("The engine does not respond. Waiting for it.", "ABSENT")
        self.pause()

    def _lost(self, error: EngineError, known: str) -> DiagnosticError:
        endpoint, away = self.session.client.endpoint, time.monotonic() - self._heard
        return DiagnosticError.of(
            "Lost the connection to the engine",
            f"The engine at {endpoint} has not responded for {away:.0f} s: {sentence(error.message)} {known}",
        )
