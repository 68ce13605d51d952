"""What the plan says if a mirror topic is destroyed or replaced."""

from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.engine_client import try_read
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import PlanContext
from clusterlink_provider.resources.mirror_topic import convert
from clusterlink_provider.resources.mirror_topic.convert import FINAL, REVERSED
from clusterlink_provider.resources.session import Session

BLOCK_ADVICE: Final = (
    "The block stays after the destroy, and the engine cannot lift it then. To lift it first, apply block_producers = false, "
    "or run `clusterlink mirror unblock-producers`."
)


def check(context: PlanContext[Session], prior: Object) -> None:
    """Report a destroy that deletes data, that leaves something behind, or that the engine would refuse."""
    if prior.get("producers_blocked") and prior.get("status") in FINAL:
        context.diagnostics.warning(
            "Producers stay blocked", f"The source of {prior['id']} rejects producers. {BLOCK_ADVICE}"
        )
    disposal = prior.get("on_destroy")
    is_reversed, is_final = prior.get("direction") == REVERSED, prior.get("status") in FINAL
    topic = f"the topic {prior['source_topic']} on the remote cluster" if is_reversed else f"the topic {prior['name']}"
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
            f"{prior['id']} was reversed, so its mirror is {topic} of the link {prior['link']}. Destroy deletes that topic "
            f'with its data (on_destroy = "{disposal}"). The topic {prior["name"]} on the local cluster is kept.',
        )


def _check_kept_topic(context: PlanContext[Session], prior: Object, topic: str) -> None:
    """Warn of what a destroy leaves. Ask the engine, because the stored state may be older than a temporary one."""
    session = context.session
    # Apply reports an error of the engine.
    found = None if session is None else try_read(lambda: session.read_mirror_topic(prior["name"], prior["link"]))
    if found is None or found.state == v1.MIRROR_TOPIC_STATE_STOPPED:
        return
    if convert.is_incomplete(found):
        context.diagnostics.warning(
            "Unfinished topic will be deleted",
            f"{prior['id']} is {convert.state_of(found)}, and its topic is not yet a copy of its source. Destroy deletes such "
            'a topic, although on_destroy = "KEEP_TOPIC". To keep it, wait until it is ACTIVE.',
        )
    elif not found.retention_ms:
        context.diagnostics.warning(
            "Topic keeps unlimited retention",
            f"Destroy ends the mirroring of {prior['id']}, and keeps {topic} with its data and with the settings of a mirror, "
            "so Kafka deletes no old records. Unless it is mirrored again, set its retention.ms and retention.bytes. If you "
            'apply status = "PROMOTED" first, the topic gets the retention of its source.',
        )
