"""The apply of `status = "PROMOTED"` or `"FAILED_OVER"`, and of changes in `promote` afterwards."""

import time
from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.engine_errors import EngineError
from clusterlink_provider.framework.diagnostics import DiagnosticError, sentence
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import ApplyContext
from clusterlink_provider.resources import cutover_texts, durations, operators, stop_options
from clusterlink_provider.resources.failover import wait_until_stopped, waits_for
from clusterlink_provider.resources.mirror_topic import convert, last_applied, stop_history
from clusterlink_provider.resources.mirror_topic.convert import FINAL
from clusterlink_provider.resources.mirror_topic.schema import PROMOTE_TIMEOUT
from clusterlink_provider.resources.session import Session

RESTORE_ADVICE: Final = (
    "Terraform cannot turn it back into a mirror topic. On a BIDIRECTIONAL link, `clusterlink mirror truncate-and-restore` "
    "makes the other topic a mirror of it."
)

_LOOK_SECONDS: Final = 0.5
_STOPS: Final = {status: stop for stop, status in convert.STOPS.items()}
_STOPPED: Final = v1.MIRROR_TOPIC_STATE_STOPPED
# The engine's error code if a promote has passed its point of no return.
_TOO_LATE: Final = "NOT_PROMOTING"


def time_limit(planned: Object) -> float:
    """Return the seconds for which apply waits until the mirror topic is STOPPED."""
    if planned["status"] != "PROMOTED" or (planned.get("timeouts") or {}).get("update"):
        return durations.timeout(planned, "update")
    return durations.seconds(PROMOTE_TIMEOUT) + stop_options.to_message(planned["promote"]).quiet_for_ms / 1000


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
    if planned["status"] == "PROMOTED":
        topic = _when_seeded(session, topic, seconds)
        context.state = convert.from_message(topic, base)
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
        topic = _begin(session, topic, planned, removed)
        if not ("block_producers" in removed and topic.stop_options.block_producers):
            base = planned
        context.state = {**convert.from_message(topic, base), "status": prior.get("status")}
        topic = wait_until_stopped(session, topic, deadline)
        if topic.state != _STOPPED:
            context.state = {**convert.from_message(topic, base), "status": prior.get("status")}
            when = (
                f"within {seconds:g} s (timeouts.update)"
                if time.monotonic() >= deadline
                else "before apply was interrupted"
            )
            raise DiagnosticError.of("Mirror topic is not stopped yet", _why_not(topic, planned, when), ("status",))
    if not was_sent or last_applied.is_unfinished(context.private):
        cutover_texts.report_warnings(context.diagnostics, [topic])
    last_applied.store_unfinished(context.private, False)
    stop_history.store_stop(context.private, topic)
    if "block_producers" in removed and topic.producers_blocked:
        context.state = convert.from_message(topic, {**planned, "promote": prior.get("promote")})
        topic = session.client.unblock_producers(topic.name, topic.link, seconds=durations.timeout(planned, "update"))
    context.state = convert.from_message(topic, planned)


def _when_seeded(session: Session, topic: v1.MirrorTopic, seconds: float) -> v1.MirrorTopic:
    """Wait for the end of the first copy. The engine refuses a promote until then, and create does not wait for it.

    Raises:
        DiagnosticError: The time is over, the user has asked to stop, or another client has deleted the mirror topic.
    """
    name, deadline = f"{topic.link}/{topic.name}", time.monotonic() + seconds
    while topic.state in convert.STARTING:
        is_interrupted = session.client.wait(_LOOK_SECONDS)
        if is_interrupted or time.monotonic() >= deadline:
            when = "when apply was interrupted" if is_interrupted else f"after {seconds:g} s (timeouts.update)"
            raise DiagnosticError.of(
                "Mirror topic is not seeded yet",
                f"{name} was still {convert.state_of(topic)} {when}, so it was not promoted. Apply again to wait longer.",
                ("status",),
            )
        found = session.client.get_mirror_topic(topic.name, topic.link)
        if found is None:
            raise DiagnosticError.of(
                "Mirror topic was deleted",
                f"Another client deleted {name} after the plan was made. Plan again to re-create it.",
            )
        topic = found
    return topic


def permanent_stop(prior: Object, found: str, wanted: str) -> str:
    """Return why a stopped mirror topic cannot get another status, and what to write."""
    removal = ", or remove the resource (the topic is kept)" if prior["on_destroy"] == "KEEP_TOPIC" else ""
    undo = f"After a drill, run `clusterlink failover {prior['link']} --undo`. " if found == "FAILED_OVER" else ""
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


def _begin(session: Session, topic: v1.MirrorTopic, planned: Object, removed: set[str]) -> v1.MirrorTopic:
    """Start the operation, or give one that waits the planned options. `removed` are those that it must lose."""
    client, kind, seconds = session.client, _STOPS[planned["status"]], durations.timeout(planned, "update")
    options = stop_options.to_message(planned["promote"] if kind == v1.MIRROR_TOPIC_STOP_PROMOTE else None)
    if topic.stop == kind == v1.MIRROR_TOPIC_STOP_PROMOTE and removed & stop_options.names_of(topic.stop_options):
        # The engine only adds options to a promote, so it has to start again.
        try:
            topic = client.cancel_promote(topic.name, topic.link, seconds=seconds)
        except EngineError as error:
            if error.reason != _TOO_LATE:
                raise
    if topic.stop == kind and stop_options.are_included(options, topic.stop_options):
        return topic
    return client.stop_mirror_topic(topic.name, topic.link, kind, seconds=seconds, options=options)


def _why_not(topic: v1.MirrorTopic, planned: Object, when: str) -> str:
    """Return why a mirror topic is not STOPPED, and what to do."""
    name, wanted = f"{topic.link}/{topic.name}", planned["status"]
    if topic.stop:
        change = ", also with other options in `promote`" if wanted == "PROMOTED" else ""
        return (
            f"{name} did not become {wanted} {when}. Still waiting: {waits_for(topic)} The engine continues. Apply again to "
            f"wait longer{change}."
        )
    if topic.state == v1.MIRROR_TOPIC_STATE_FAILED:
        return (
            f"{name} failed before it had all records of its source: {sentence(topic.error_message)} To make it a normal topic "
            'with the records that it has, set status = "FAILED_OVER".'
        )
    return (
        f"Another client has cancelled the promote of {name}, so it is still a mirror topic. Apply again to promote it."
    )
