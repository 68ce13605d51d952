"""What the plan says if a mirror topic is destroyed or replaced."""

from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.engine_errors import try_read
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import PlanContext
from clusterlink_provider.resources import recovery
from clusterlink_provider.resources.mirror_topic import convert
from clusterlink_provider.resources.mirror_topic.convert import FINAL, REVERSED
from clusterlink_provider.resources.session import Session

BLOCK_ADVICE: Final = (
    "The block is the topic config max.message.bytes=78. It stays after the destroy, and you must then reset that config "
    "yourself. To lift it first, apply block_producers = false, or run `clusterlink mirror unblock-producers`."
)


def mirror_of(session: Session | None, state: Object) -> str:
    """Return the topic that is or was the mirror, with its cluster, for a message."""
    is_remote = state.get("direction") == REVERSED
    if session is None:
        return f"the topic {state['name']} on the {'remote' if is_remote else 'local'} cluster"
    return f"the topic {state['name']} on {session.cluster(state['link'], is_remote=is_remote)}"


def plan_deleted_topic(prior: Object | None, planned: Object) -> None:
    """Plan `deleted_on_destroy` as known, unless the plan gives the mirror topic an `on_destroy` that deletes."""
    if prior is not None and prior["on_destroy"] == planned["on_destroy"]:
        planned["deleted_on_destroy"] = prior["deleted_on_destroy"]
    elif planned["on_destroy"] == "KEEP_TOPIC":
        planned["deleted_on_destroy"] = None


def refuse_if_in_use(context: PlanContext[Session], prior: Object) -> None:
    """Report an error if the engine would refuse the destroy because of a route."""
    if context.session is not None:
        request = v1.ChangeMirrorTopicsRequest(
            action=v1.MIRROR_TOPIC_ACTION_DELETE,
            link=prior["link"],
            names=[prior["name"]],
            topic_disposal=v1.TOPIC_DISPOSAL_KEEP_TOPIC,
        )
        recovery.refuse_end_of_mirroring(context, context.session, request)


def check(context: PlanContext[Session], prior: Object) -> None:
    """Report a destroy that deletes data, that leaves something behind, or that the engine would refuse."""
    recovery.refuse_destroy_if_protected(context, "mirror topic", prior)
    if prior.get("producers_blocked") and prior.get("status") in FINAL:
        context.diagnostics.warning(
            "Producers stay blocked", f"The source of {prior['id']} rejects producers. {BLOCK_ADVICE}"
        )
    disposal = prior.get("on_destroy")
    is_reversed, is_final = prior.get("direction") == REVERSED, prior.get("status") in FINAL
    topic = mirror_of(context.session, prior)
    refuse_if_in_use(context, prior)
    if disposal == "KEEP_TOPIC":
        _check_kept_topic(context, prior, topic)
    elif is_final and disposal == "DELETE_TOPIC":
        context.diagnostics.error(
            "Topic is no longer a mirror",
            f'{prior["id"]} is {prior["status"]}. Other clients may have written to {topic}, so on_destroy = "DELETE_TOPIC" '
            "does not delete it. Change on_destroy and apply before you destroy the resource: KEEP_TOPIC keeps the topic, "
            "DELETE_TOPIC_WITH_DATA deletes it with all its data.",
        )
    elif is_final:
        context.diagnostics.warning(
            "Topic will be deleted with its data",
            f"{prior['id']} is {prior['status']}, so it is a normal topic. Destroy deletes {topic} with all its data, "
            'including the records of other clients (on_destroy = "DELETE_TOPIC_WITH_DATA").',
        )
    elif is_reversed:
        context.diagnostics.warning(
            "Topic on the remote cluster will be deleted",
            f"{prior['id']} has the direction {REVERSED}, so its mirror is {topic}. Destroy deletes that topic "
            f'with its data (on_destroy = "{disposal}"). The topic {prior["name"]} on the local cluster is kept.',
        )
    else:
        # Terraform prints only the first warning with the same title, so the title has the subject.
        context.diagnostics.warning(
            f"Topic {prior['name']} will be deleted",
            f'The plan destroys or replaces {prior["id"]}, which deletes {topic} with its data (on_destroy = "{disposal}"). '
            'To keep the topic, first apply on_destroy = "KEEP_TOPIC" in a run of its own.',
        )


def _check_kept_topic(context: PlanContext[Session], prior: Object, topic: str) -> None:
    """Warn of what a destroy leaves. Ask the engine, because the stored state may be older than a temporary one."""
    session = context.session
    # Apply reports an error of the engine.
    found = None if session is None else try_read(lambda: session.read_mirror_topic(prior["name"], prior["link"]))
    if found is None or found.state == v1.MIRROR_TOPIC_STATE_STOPPED:
        return
    if found.incomplete:
        context.diagnostics.warning(
            "Unfinished topic will be deleted",
            f"{prior['id']} is {convert.state_of(found)}, and not yet a copy of its source. Destroy deletes {topic}, "
            'although on_destroy = "KEEP_TOPIC". To keep it, wait until it is ACTIVE.',
        )
    elif not (found.retention_ms or found.link_retention_ms):
        context.diagnostics.warning(
            "Topic keeps unlimited retention",
            f"Destroy ends the mirroring of {prior['id']}, and keeps {topic} with its data and with the settings of a mirror, "
            "so Kafka deletes no old records. Unless it is mirrored again, set its retention.ms and retention.bytes. If you "
            'apply status = "PROMOTED" first, the topic gets the retention of its source.',
        )
