"""What the plan says if a link is destroyed or replaced.

A refusal is only a warning, because the plan of a link cannot see which mirror topics and routes the same run destroys.
A route with gateways is an error, because no run can destroy it.
"""

from collections.abc import Sequence

from clusterlink_proto import v1
from clusterlink_provider.engine_errors import try_read
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import PlanContext
from clusterlink_provider.resources import failover, recovery
from clusterlink_provider.resources.mirror_topic import convert
from clusterlink_provider.resources.mirror_topic.destroy_plan import BLOCK_ADVICE, mirror_of
from clusterlink_provider.resources.session import Session
from clusterlink_provider.resources.texts import counted, some_of


def check(context: PlanContext[Session], session: Session, prior: Object) -> None:
    """Warn of what happens to the mirror topics of a link, and of its routes."""
    # Destroy follows the applied value, not the current configuration.
    name, disposal = prior["name"], prior.get("on_destroy") or "REFUSE"
    found = try_read(lambda: session.routes_of(name)) or []  # Apply reports an error of the engine.
    for route in found:
        recovery.refuse_destroy_of_route(context, route)
    if routes := [route.name for route in found if not route.gateways]:
        context.diagnostics.warning(
            "Link has routes",
            f"The link {name} has routes ({some_of(routes)}), so apply will fail to delete it, unless it destroys them first. "
            "A route is replaced with its link if the name of the link changes, or with `replace_triggered_by`.",
        )
    topics = session.mirror_topics_of(name)
    live = [topic for topic in topics if topic.state != v1.MIRROR_TOPIC_STATE_STOPPED]
    automatic = [topic for topic in live if topic.automatic]
    if blocked := [topic.name for topic in topics if topic.producers_blocked]:
        context.diagnostics.warning(
            "Link has topics with blocked producers",
            f"The sources of {some_of(blocked)} reject producers. {BLOCK_ADVICE}",
        )
    if live and disposal == "FAILOVER":
        context.diagnostics.warning(
            "Mirror topics will be failed over",
            f"The link {name} has live mirror topics ({len(live)}). Those that are not destroyed in the same run are failed "
            'over: they become normal topics with the records that they have then (on_destroy = "FAILOVER"). Terraform cannot '
            "undo this.",
        )
        if empty := [
            mirror_of(session, convert.from_message(topic, {})) for topic in live if topic.state in failover.EMPTY
        ]:
            context.diagnostics.warning(
                "Empty topics may be deleted",
                f"Nothing was copied to {', '.join(empty)} yet. If that cannot begin, destroy deletes such a topic.",
            )
        return
    if automatic and disposal == "DETACH":
        _warn_of_detach(context, session, name, automatic)
    elif automatic:
        context.diagnostics.warning(
            "Link with automatic mirror topics cannot be deleted",
            f"The link {name} has created {_named(automatic)} automatically, so apply will fail to delete it (on_destroy = "
            '"REFUSE"), unless it destroys them as resources. To end their mirroring and keep their data, first apply '
            'on_destroy = "DETACH" in a run of its own, with -target for the link.',
        )
    # Terraform destroys its own mirror topics before their link, but does not always replace them with it.
    is_destroy = context.planned is None
    if others := [
        topic for topic in live if not topic.automatic and not (is_destroy and topic.is_managed_by_terraform)
    ]:
        _warn_of_others(context, name, len(others), disposal)


def _warn_of_detach(
    context: PlanContext[Session], session: Session, link: str, topics: Sequence[v1.MirrorTopic]
) -> None:
    unfinished = [
        mirror_of(session, convert.from_message(topic, {})) for topic in topics if convert.is_incomplete(topic)
    ]
    deleted = (
        f" Topics whose first copy is incomplete are deleted instead: {', '.join(unfinished)}." if unfinished else ""
    )
    context.diagnostics.warning(
        "Automatic mirror topics will be detached",
        f'The link {link} has created {_named(topics)} automatically. Their mirroring ends (on_destroy = "DETACH"). The topics '
        "keep their data, and unlimited retention, so Kafka deletes no old records. Set retention.ms and retention.bytes "
        f"before you use them as normal topics.{deleted}",
    )


def _warn_of_others(context: PlanContext[Session], link: str, count: int, disposal: str) -> None:
    live = f"The link {link} has live mirror topics ({count})"
    if context.planned is None:
        context.diagnostics.warning(
            "Link has live mirror topics",
            f"{live}. The engine refuses to delete the link unless they are destroyed in the same run "
            f'(on_destroy = "{disposal}").',
        )
    else:
        context.diagnostics.warning(
            "Replaced link has live mirror topics",
            f"{live}, and the engine refuses to delete a link while it has any. Mirror topics of this configuration that refer "
            "to the link are replaced with it if its name changes, or its prefix if they have no `name`. For all others, put "
            "the `link_id` of the link into `replace_triggered_by` in their lifecycle block, or remove them first.",
            min(context.replace, key=str, default=()),
        )


def _named(topics: Sequence[v1.MirrorTopic]) -> str:
    return f"{counted(len(topics), 'mirror topic')} ({some_of([topic.name for topic in topics])})"
