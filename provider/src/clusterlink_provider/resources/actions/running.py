"""Parts that all actions share: their attributes, and the time for which they may run."""

import time
from collections.abc import Iterator
from typing import Final

from clusterlink_provider.engine_errors import EngineError
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.diagnostics import DiagnosticError, Diagnostics, sentence
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import ActionContext
from clusterlink_provider.framework.schema import Attribute, optional, required
from clusterlink_provider.resources import durations, stop_options, validators
from clusterlink_provider.resources.session import Session, require

_LOOK_SECONDS: Final = 0.5
# Terraform prints a line for each message.
_LINE_SECONDS: Final = 5.0
# Time for which the engine may be unavailable. Another process takes over meanwhile.
_ABSENT_SECONDS: Final = 60.0

LINK: Final = required("Name of the link.", cty.STRING, validators.legal_name)


def topics_attribute(description: str) -> Attribute:
    """Return an attribute for names of topics."""
    return optional(description, cty.set_of(cty.STRING), validators.not_empty)


def timeout_attribute(default: str, description: str, *, has_quiet_time: bool = False) -> Attribute:
    """Return the attribute `timeout`. Read it with `Run`."""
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


class Run:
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
        self._end, self._heard, self._reported_at = now + self.seconds, now, -_LINE_SECONDS
        self._text = ""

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

    def progress(self, text: str) -> Iterator[str]:
        """Yield a message if it is new, but not too many of them."""
        now = time.monotonic()
        if text != self._text and now - self._reported_at >= _LINE_SECONDS:
            self._text, self._reported_at = text, now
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
        away = time.monotonic() - self._heard
        if away > _ABSENT_SECONDS or self.why_ended():
            endpoint = self.session.client.endpoint
            raise DiagnosticError.of(
                "Lost the connection to the engine",
                f"The engine at {endpoint} has not responded for {away:.0f} s: {sentence(error.message)} {known}",
            ) from error
        yield from self.progress("The engine does not respond. Waiting for it.")
        self.pause()
