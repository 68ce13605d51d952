"""The apply of `status = "PROMOTED"` or `"FAILED_OVER"`, and of changes in `promote` afterwards."""

import time
from typing import Final

from clusterlink_proto import v1
from clusterlink_proto.operations import messages
from clusterlink_proto.operations.table import OPERATIONS, Verb
from clusterlink_provider.engine_errors import EngineError
from clusterlink_provider.framework.diagnostics import DiagnosticError, sentence
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import ApplyContext
from clusterlink_provider.resources import cutover_texts, durations, operators, stop_options
from clusterlink_provider.resources.following import UNFINISHED, carry_out, waits_for
from clusterlink_provider.resources.mirror_topic import convert, last_applied, stop_history
from clusterlink_provider.resources.mirror_topic.convert import FINAL
from clusterlink_provider.resources.session import Session

RESTORE_ADVICE: Final = (
    "Terraform cannot turn it back into a mirror topic. On a BIDIRECTIONAL link, `clusterlink mirror truncate-and-restore` "
    "makes the other topic a mirror of it."
)

_STOPPED: Final = v1.MIRROR_TOPIC_STATE_STOPPED
# The engine's error code if a promote has passed its point of no return.
_TOO_LATE: Final = "NOT_PROMOTING"


def time_limit(planned: Object) -> float:
    """Return the seconds for which apply waits until the mirror topic is STOPPED."""
    if planned["status"] != "PROMOTED" or (planned.get("timeouts") or {}).get("update"):
        return durations.timeout(planned, "update")
    return (
        durations.seconds(OPERATIONS[Verb.PROMOTE].timeout)
        + stop_options.to_message(planned["promote"]).quiet_for_ms / 1000
    )


def stop(context: ApplyContext[Session], session: Session, topic: v1.MirrorTopic) -> None:
    """Promote or fail over a mirror topic, wait until it is STOPPED, and lift a block that is no longer wanted.

    Raises:
        DiagnosticError: This is not possible, or was not complete in time.
    """
    planned, prior = context.planned, context.prior or {}
    # The state keeps the old options until the engine has the new ones, so that the next plan repeats a change that failed.
    base = {**planned, "promote": prior.get("promote")}
    context.state = convert.from_message(topic, base)
    seconds = time_limit(planned)
    deadline = time.monotonic() + seconds
    _require_possible(context, topic)
    # Only options that Terraform has sent are taken back. Those of an operator stay.
    was_sent = prior.get("status") in FINAL or last_applied.is_unfinished(context.private)
    sent, wanted = (
        stop_options.to_message(prior.get("promote") if was_sent else None),
        stop_options.to_message(planned["promote"]),
    )
    removed = stop_options.names_of(sent) - stop_options.names_of(wanted)
    if topic.state != _STOPPED:
        last_applied.store_unfinished(context.private, True)
        topic = _without_options(session, topic, planned, removed)
        result = _carry_out(session, topic, planned, wanted, deadline)
        if not result.HasField("mirror_topic"):
            raise DiagnosticError.of(
                "Mirror topic was deleted",
                f"Another client deleted {topic.link}/{topic.name} after the plan was made. Plan again to re-create it.",
            )
        topic = result.mirror_topic
        if result.reason or topic.state != _STOPPED:
            context.state = convert.from_message(topic, base)
            _require_possible(context, topic)
            options = topic.stop_options
            has_planned_options = topic.stop and stop_options.are_included(wanted, options)
            if has_planned_options and not ("block_producers" in removed and options.block_producers):
                base = planned
            context.state = {**convert.from_message(topic, base), "status": prior.get("status")}
            is_late = time.monotonic() >= deadline
            when = f"within {seconds:g} s (timeouts.update)" if is_late else "before apply was interrupted"
            raise DiagnosticError.of(*_why_not(result, planned["status"], when), ("status",))
    if not was_sent or last_applied.is_unfinished(context.private):
        cutover_texts.report_warnings(context.diagnostics, [topic])
    last_applied.store_unfinished(context.private, False)
    stop_history.store_stop(context.private, topic)
    if "block_producers" in removed and (topic.producers_blocked or topic.stop_options.block_producers):
        context.state = convert.from_message(topic, {**planned, "promote": prior.get("promote")})
        topic = session.client.unblock_producers(topic.name, topic.link, seconds=durations.timeout(planned, "update"))
    context.state = convert.from_message(topic, planned)


def permanent_stop(prior: Object, found: str, wanted: str) -> str:
    """Return why a stopped mirror topic cannot get another status, and what to write."""
    removal = ", or remove the resource (the topic is kept)" if prior["on_destroy"] == "KEEP_TOPIC" else ""
    undo = f"To end a drill, run `clusterlink failover {prior['link']} --undo`. " if found == "FAILED_OVER" else ""
    return (
        f'{prior["id"]} is {found}. It is a normal topic now and cannot become {wanted}. Set status = "{found}"{removal}. '
        f"To return to the remote cluster after a failover, run `clusterlink failback {prior['link']}`. {undo}"
        f"{RESTORE_ADVICE} {operators.ADVICE}"
    )


def _require_possible(context: ApplyContext[Session], topic: v1.MirrorTopic) -> None:
    prior = context.prior or {}
    wanted, found = context.planned["status"], convert.status(topic)
    is_pending = topic.state == v1.MIRROR_TOPIC_STATE_PENDING_STOPPED
    if found in FINAL and wanted != found and not (is_pending and wanted == "FAILED_OVER"):
        raise DiagnosticError.of(
            "Mirror topic is permanently stopped", permanent_stop(prior, found, wanted), ("status",)
        )
    if stop_history.repeats_old_stop(context.private, found, wanted):
        state = convert.from_message(topic, prior)
        raise DiagnosticError.of(stop_history.TITLE, stop_history.refusal(context.private, state), ("status",))


def _without_options(session: Session, topic: v1.MirrorTopic, planned: Object, removed: set[str]) -> v1.MirrorTopic:
    """Cancel a promote that has options which are no longer wanted, because the engine only adds options to one."""
    is_promoted = topic.stop == v1.MIRROR_TOPIC_STOP_PROMOTE and planned["status"] == "PROMOTED"
    if is_promoted and removed & stop_options.names_of(topic.stop_options):
        try:
            return session.client.cancel_promote(topic.name, topic.link, seconds=durations.timeout(planned, "update"))
        except EngineError as error:
            if error.reason != _TOO_LATE:
                raise
    return topic


def _carry_out(
    session: Session, topic: v1.MirrorTopic, planned: Object, wanted: v1.StopOptions, deadline: float
) -> v1.MirrorTopicResult:
    verb, options = Verb.FAILOVER, {}
    if planned["status"] == "PROMOTED":  # Create does not wait for the first copy.
        verb, options = Verb.PROMOTE, {**messages.options_in(wanted), "wait_for_copy": True}
    results = carry_out(session, verb, topic.link, [topic.name], options, deadline)
    return results[0] if results else v1.MirrorTopicResult(mirror_topic=topic, reason=UNFINISHED)


def _why_not(result: v1.MirrorTopicResult, wanted: str, when: str) -> tuple[str, str]:
    """Return the title and the text of the error for a mirror topic that is not STOPPED."""
    topic = result.mirror_topic
    name, title = f"{topic.link}/{topic.name}", "Mirror topic is not stopped yet"
    if result.reason == UNFINISHED and not topic.stop and topic.state in convert.STARTING:
        return (
            "Mirror topic is not seeded yet",
            f"The first copy of {name} was not complete {when}, so it was not promoted. Apply again to wait longer.",
        )
    if result.reason == UNFINISHED:
        change = ", also with other options in `promote`" if wanted == "PROMOTED" else ""
        return title, (
            f"{name} did not become {wanted} {when}. Still waiting: {waits_for(result)} The engine continues. Apply again to "
            f"wait longer{change}."
        )
    if topic.state == v1.MIRROR_TOPIC_STATE_FAILED:
        return title, (
            f"{name} failed before it had all records of its source: {sentence(topic.error_message)} To make it a normal topic "
            'with the records that it has, set status = "FAILED_OVER".'
        )
    if result.reason == "CANCELLED" and not topic.stop:
        return title, (
            f"Another client has cancelled the promote of {name}, so it is still a mirror topic. Apply again to promote it."
        )
    return f"Mirror topic did not become {wanted}", f"{name}: {sentence(result.message)}"
