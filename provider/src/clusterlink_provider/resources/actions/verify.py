"""The action `clusterlink_verify`."""

import uuid
from collections.abc import Iterator
from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.engine_errors import EngineError, try_read
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.cty import Value
from clusterlink_provider.framework.diagnostics import DiagnosticError, Diagnostics, sentence
from clusterlink_provider.framework.paths import Path
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import ActionContext, Context
from clusterlink_provider.framework.schema import Schema, optional
from clusterlink_provider.resources.actions.running import (
    LINK,
    ActionRun,
    WithoutRules,
    names_in,
    timeout_attribute,
    topics_attribute,
)
from clusterlink_provider.resources.session import Session
from clusterlink_provider.resources.texts import counted, some_of

_DEFAULT_TIMEOUT: Final = "1h"
_LONGEST_MS: Final = 7 * 86_400_000  # Limit of the engine.
_MAX_DIFFERENCES: Final = 10
_RUNNING: Final = (v1.VERIFICATION_STATE_WAITING, v1.VERIFICATION_STATE_RUNNING)
_AGAIN: Final = "Nothing was changed. Invoke the action again to compare from the start."


def _percentage(value: Value, path: Path, diagnostics: Diagnostics) -> None:
    if not 0 < value <= 100:
        diagnostics.error("Invalid percentage", f"Expected a number above 0 and up to 100, got {value}.", path)


class VerifyAction(WithoutRules):
    """Verification of mirror topics against their source topics."""

    type_name = "clusterlink_verify"
    schema = Schema(
        description="Interrupts and changes nothing, but reads the topics from both clusters. Compares mirror topics with "
        "their source topics, record by record. Fails if there is a difference, or if something could not be compared.",
        attributes={
            "link": LINK,
            "mirror_topics": topics_attribute(
                "Names of mirror topics of the link. Default: all mirror topics of the link."
            ),
            "sample_percent": optional(
                "Percentage of the offsets to compare, in random ranges. Default `100`.", cty.NUMBER, _percentage
            ),
            "at_rest": optional(
                "Whether records that have not arrived yet are a difference. Only use this while nothing is "
                "written to the source topics. Default `false`.",
                cty.BOOL,
            ),
            "timeout": timeout_attribute(_DEFAULT_TIMEOUT, "Time limit of the verification. Then the engine ends it."),
        },
    )

    def plan(self, context: Context[Session], config: Object) -> None:
        """Say how much would be compared, or why this is not possible yet."""
        if context.session is None or not cty.is_wholly_known(config):
            return
        link = config["link"]
        try:
            found = context.session.client.verify_mirror_topics(_request(config, validate_only=True))
        except EngineError as error:
            context.diagnostics.warning(
                "Verification not checked",
                f"The mirror topics of the link {link} cannot be compared at the moment: {sentence(error.message)} The action "
                "will fail unless this run changes that before.",
            )
            return
        topics = counted(found.mirror_topic_count, "mirror topic")
        context.diagnostics.warning(
            f"Verification of {topics} of the link {link}",
            f"The engine reads up to {counted(found.offset_count, 'record')} from each cluster. Nothing is changed.",
        )

    def invoke(self, context: ActionContext[Session], config: Object) -> Iterator[str]:
        """Compare the mirror topics, and report the differences.

        Raises:
            DiagnosticError: There is a difference, or the verification is not complete.
        """
        run = ActionRun(context, config, _DEFAULT_TIMEOUT)
        client, request = run.session.client, _new_request(config, run)
        found: v1.Verification | None = None
        try:
            while found is None or found.state in _RUNNING:
                if why := run.why_ended():
                    raise DiagnosticError.of(
                        "Verification is not complete", f"It did not end {why}. {_count(found)} {_AGAIN}"
                    )
                try:
                    if found is not None:
                        found = client.get_verification(request.id)
                        if found is None:
                            yield "The engine process that compared has ended. The verification starts again."
                            request = _new_request(config, run)
                    if found is None:
                        found = client.verify_mirror_topics(request)
                except EngineError as error:
                    yield from run.missed(error, f"{_count(found)} {_AGAIN}")
                    continue
                run.heard()
                if found.state in _RUNNING:
                    yield from run.progress(_count(found))
                    run.pause()
        finally:
            if found is not None and found.state in _RUNNING:
                # If this fails, the engine ends the verification by itself after a minute.
                try_read(lambda: client.cancel_verification(request.id))
        _refuse_differences(found)
        yield f"{_count(found)} No difference was found."


def _request(config: Object, *, validate_only: bool = False) -> v1.VerifyMirrorTopicsRequest:
    return v1.VerifyMirrorTopicsRequest(
        link=config["link"],
        names=names_in(config, "mirror_topics"),
        sample_percent=float(config.get("sample_percent") or 0),
        at_rest=bool(config.get("at_rest")),
        validate_only=validate_only,
    )


def _new_request(config: Object, run: ActionRun) -> v1.VerifyMirrorTopicsRequest:
    """Return a request that can be repeated if its response is lost."""
    request = _request(config)
    request.id = str(uuid.uuid4())
    request.timeout_ms = min(max(round(run.seconds_left * 1000), 1), _LONGEST_MS)
    return request


def _count(found: v1.Verification | None) -> str:
    """Return how much was compared, as a sentence."""
    if found is None:
        return "Nothing was compared."
    if found.state == v1.VERIFICATION_STATE_WAITING:
        return "Waiting for another verification."
    topics = f"{found.compared_count:,} of {counted(found.mirror_topic_count, 'mirror topic')}"
    return f"{topics} compared, with {counted(found.records_compared, 'record')}."


def _refuse_differences(found: v1.Verification) -> None:
    """Raise DiagnosticError unless everything was compared and is equal."""
    uncompared = [f"{topic.mirror_topic} ({topic.reason.rstrip('.')})" for topic in found.not_compared]
    rest = f" Not compared: {some_of(uncompared)}." if uncompared else ""
    rest += f" {sentence(found.detail)}" if found.detail else ""
    if found.state == v1.VERIFICATION_STATE_DIFFERENT:
        lines = [
            f"* {difference.mirror_topic}, partition {difference.partition}, offset {difference.offset}: "
            f"{difference.kind} (source: {difference.source}; mirror: {difference.mirror})"
            for difference in found.differences[:_MAX_DIFFERENCES]
        ]
        raise DiagnosticError.of(
            f"{counted(found.difference_count, 'difference')} found",
            f"Mirror topics of the link {found.link} are not equal to their sources.{rest} Find out which side is right "
            "before you delete anything.\n\n" + "\n".join(lines),
        )
    if found.state != v1.VERIFICATION_STATE_EQUAL:
        raise DiagnosticError.of(
            "Verification is not complete", f"No difference was found. {_count(found)}{rest} Invoke the action again."
        )
