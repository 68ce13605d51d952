"""What the plan says about a promote or failover, and about changes of its options."""

from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.engine_errors import EngineError, try_read
from clusterlink_provider.framework import cty, planning
from clusterlink_provider.framework.diagnostics import sentence
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import PlanContext
from clusterlink_provider.resources import cutover_texts, recovery, stop_options
from clusterlink_provider.resources.mirror_topic import last_applied, stopping
from clusterlink_provider.resources.mirror_topic.convert import REVERSED
from clusterlink_provider.resources.mirror_topic.schema import SCHEMA
from clusterlink_provider.resources.session import Session

PENDING: Final = "PENDING_STOPPED"

# Mirror topics of a link that get a preview of their own. One more preview is for the whole link, so that a plan of
# hundreds of topics stays quick and readable.
_MAX_PREVIEWS: Final = 5
# The engine waits up to five seconds for the source.
_PREVIEW_SECONDS: Final = 8.0

_MEANINGS: Final = {
    "PROMOTED": "as soon as it has all records of its source, and the consumer groups there have processed them. First stop "
    "the producers of the source.",
    "FAILED_OVER": "immediately, with the records that it has. Missing records stay at the source.",
}


def check_new_stop(context: PlanContext[Session], prior: Object, planned: Object) -> None:
    """Say what a promote or failover means for the topic, for its applications, and for a failback."""
    wanted, session, mirror = planned["status"], context.session, prior["id"]
    if prior.get("direction") == REVERSED:
        mirror = f"{mirror} was reversed: the topic {prior['source_topic']} on the remote cluster"
    failback = ""
    if session is not None and not context.is_applied and (preview := _preview(context, session, prior, planned)):
        failback = cutover_texts.failback(preview, try_read(lambda: session.links.with_known_mode(prior["link"])))
    context.diagnostics.warning(
        "Terraform cannot undo this",
        f"{mirror} becomes a normal topic {_MEANINGS[wanted]} {failback or stopping.RESTORE_ADVICE}",
        ("status",),
    )
    if wanted == "PROMOTED":
        _check_time_limit(context, planned)
    if wanted == "PROMOTED" and session is not None:
        request = v1.ChangeMirrorTopicsRequest(
            action=v1.MIRROR_TOPIC_ACTION_PROMOTE, link=prior["link"], names=[prior["name"]]
        )
        recovery.refuse_end_of_mirroring(context, session, request)


def check_running_stop(context: PlanContext[Session], prior: Object, planned: Object) -> None:
    """Plan a mirror topic that is stopped, or is about to be."""
    is_pending = prior.get("observed_status") == PENDING
    if planned["status"] != prior["status"]:
        check_new_stop(context, prior, planned)
    elif is_pending and last_applied.is_unfinished(context.private):
        # Without a change, the next apply would report success while the topic is still a mirror.
        context.planned = planning.reset_computed(SCHEMA, prior, planned, context.config)
        context.diagnostics.warning(
            "Mirror topic is still being stopped",
            f"The last apply ended before {prior['id']} was {prior['status']}. Apply waits for that again.",
            ("status",),
        )
    if not cty.is_wholly_known(planned["promote"]):
        return
    before, after = (stop_options.to_message(state.get("promote")).block_producers for state in (prior, planned))
    if before and not after and prior.get("producers_blocked"):
        context.diagnostics.warning(
            "Producers will be unblocked",
            f"Producers can write to the source of {prior['id']} again. Their records are not mirrored after the promote.",
            ("promote",),
        )
    elif after and not (before or is_pending or prior.get("producers_blocked")):
        context.diagnostics.warning(
            "Producers cannot be blocked any more",
            f"{prior['id']} is {prior['status']} already, so block_producers has no effect. To keep producers away from the "
            "former source, remove their permission to write.",
            ("promote",),
        )


def _check_time_limit(context: PlanContext[Session], planned: Object) -> None:
    if not cty.is_wholly_known(planned.get("timeouts")):
        return
    seconds, quiet = stopping.time_limit(planned), stop_options.to_message(planned["promote"]).quiet_for_ms / 1000
    if seconds <= quiet:
        context.diagnostics.warning(
            "Apply will end before the promote",
            f"The source has to be quiet for {quiet:g} s, but apply waits only {seconds:g} s. Raise timeouts.update, "
            "or set it to null.",
            ("timeouts",),
        )


def _preview(
    context: PlanContext[Session], session: Session, prior: Object, planned: Object
) -> v1.ChangeMirrorTopicsResponse | None:
    """Ask the engine for a preview, warn of what it finds, and return it. None if there is no preview."""
    link, is_promote = prior["link"], planned["status"] == "PROMOTED"
    number = session.planned_stops.add((link, planned["status"]))
    if number > _MAX_PREVIEWS + 1:
        return None
    is_for_link = number > _MAX_PREVIEWS
    subject = f"the mirror topics of the link {link}" if is_for_link else prior["id"]
    request = v1.ChangeMirrorTopicsRequest(
        action=v1.MIRROR_TOPIC_ACTION_PROMOTE if is_promote else v1.MIRROR_TOPIC_ACTION_FAILOVER,
        link=link,
        names=() if is_for_link else [prior["name"]],
        all=is_for_link,
        options=stop_options.to_message(planned["promote"]) if is_promote else None,
        validate_only=True,
    )
    try:
        preview = session.client.change_mirror_topics(request, seconds=_PREVIEW_SECONDS, retry=False)
    except EngineError as error:
        context.diagnostics.warning(
            "Consumer groups not checked",
            f"The engine could not say which consumer groups use {subject}: {sentence(error.message or error.code.name)}",
            ("status",),
        )
        return None
    # Terraform prints only the first warning with the same title, so the titles have the subject.
    if preview.source_text:
        context.diagnostics.warning(f"The source of the link {link} still responds", preview.source_text, ("status",))
    codes, text = {said.code for said in preview.applications}, cutover_texts.applications(preview)
    if is_promote and codes - {"LAST_WRITE"}:
        # The texts of two topics differ in their numbers, but only a new cause or group is worth another warning.
        causes = {*codes - {"LAST_WRITE"}, *(("group", group.name) for group in preview.groups)}
        if [cause for cause in causes if session.cutover_warnings.add((link, cause)) == 1]:
            text += f"\n\nThis may also concern other mirror topics of the link {link}."
            context.diagnostics.warning(f"Applications may still use the source of {subject}", text, ("status",))
    elif text and (preview.groups_error or any(group.records or group.may_skip_records for group in preview.groups)):
        verb = "skip" if any(group.may_skip_records for group in preview.groups) else "repeat"
        context.diagnostics.warning(f"Consumer groups may {verb} records of {subject}", text, ("status",))
    if text := cutover_texts.not_ready(preview):
        noun = "promote" if is_promote else "failover"
        context.diagnostics.warning(f"Not ready for a {noun} of {subject}", text, ("status",))
    if text := cutover_texts.markers(preview):
        context.diagnostics.warning(f"Consumers may skip records before the markers of {subject}", text, ("status",))
    return preview
