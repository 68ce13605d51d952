"""What the plan says if a link is destroyed or replaced.

`terraform destroy` plans all its destroys at once, so the link waits for those of its mirror topics and routes. If one is
missing, the plan fails, and nothing is deleted. In other runs the plan of a link cannot see them, so a refusal is only a
warning. A route with gateways is always an error, because no run can destroy it.
"""

from collections.abc import Callable, Sequence
from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.engine_errors import try_read
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import PlanContext
from clusterlink_provider.resources import failover, recovery
from clusterlink_provider.resources.activity import Waited
from clusterlink_provider.resources.mirror_topic import convert
from clusterlink_provider.resources.mirror_topic.destroy_plan import BLOCK_ADVICE, mirror_of
from clusterlink_provider.resources.session import Session
from clusterlink_provider.resources.texts import counted, some_of

_IDLE_SECONDS: Final = 5.0
# One of Terraform's ten slots must stay free for the calls for which the links wait.
_MAX_WAITING: Final = 9

# Statuses of records in a set for which nothing is left to do.
_SETTLED: Final = ("SAVED", "SPARE", "GONE")


def obstacles(topics: Sequence[v1.MirrorTopic], disposal: str) -> list[str]:
    """Return the mirror topics that must be gone before a link with this `on_destroy` can be deleted."""
    live = [topic for topic in topics if topic.state != v1.MIRROR_TOPIC_STATE_STOPPED and disposal != "FAILOVER"]
    return [topic.name for topic in live if not (disposal == "DETACH" and topic.automatic)]


def wait_for_dependents(session: Session, is_done: Callable[[], bool]) -> Waited:
    """Wait for the calls of mirror topics and routes. If they name their link as text, Terraform keeps no order."""
    return session.activity.wait(_IDLE_SECONDS, max_waiting=_MAX_WAITING, is_done=is_done)


def _check_whole_destroy(context: PlanContext[Session], session: Session, name: str, disposal: str) -> None:
    """Report an error if the engine would refuse to delete the link after Terraform has destroyed everything else."""
    routes = try_read(lambda: session.routes_of(name)) or []
    topics = obstacles(
        [topic for topic in session.mirror_topics_of(name) if not topic.is_managed_by_terraform], disposal
    )

    def remaining() -> list[str]:
        return [f"the route {route.name}" for route in routes if not session.planned_routes.destroys(route.name)] + [
            f"the mirror topic {topic}" for topic in topics if not session.planned_mirrors.destroys(topic)
        ]

    if wait_for_dependents(session, lambda: not remaining()) is Waited.IDLE:
        context.diagnostics.error(
            "Link cannot be destroyed",
            f"The engine would refuse to delete the link {name}, because this run does not destroy {some_of(remaining())}. "
            "So nothing was destroyed. Delete them first (`clusterlink mirror delete`, `clusterlink route delete`), or import "
            'them. For automatic mirror topics, first apply on_destroy = "DETACH" in the link. If this configuration has them, '
            "destroy them first with -target.",
        )


def _warn_of_other_states(context: PlanContext[Session], session: Session, name: str, disposal: str) -> None:
    """Name the live mirror topics that Terraform has created, and that this run does not have.

    It is no error, because they may belong to another configuration of the provider, which has its own process.
    """
    managed = [topic for topic in session.mirror_topics_of(name) if topic.is_managed_by_terraform]

    def others() -> list[str]:
        return [topic for topic in obstacles(managed, "REFUSE") if not session.mirror_names.contains(topic)]

    if wait_for_dependents(session, lambda: not others()) is not Waited.DONE and others():
        effect = (
            "fails them over"
            if disposal == "FAILOVER"
            else "destroys the other objects, and then fails to delete the link"
        )
        context.diagnostics.warning(
            "Link has mirror topics of another state",
            f"The link {name} has live mirror topics that Terraform has created, but not with this state or this configuration "
            f"of the provider: {some_of(others())}. Unless they are destroyed first, apply {effect}.",
        )


def _check_obstacles(context: PlanContext[Session], session: Session, prior: Object, disposal: str) -> None:
    """Report what keeps the engine from deleting a link."""
    name = prior["name"]
    found = try_read(lambda: session.routes_of(name)) or []  # Apply reports an error of the engine.
    for route in found:
        recovery.refuse_destroy_of_route(context, route)
    recovery.refuse_destroy_if_protected(context, "link", prior)
    if protected := next((topic for topic in session.mirror_topics_of(name) if topic.deletion_protection), None):
        recovery.refuse_destroy_if_protected(context, "mirror topic", convert.from_message(protected, {}))
    if context.is_destroying and context.planned is None and not context.diagnostics.has_errors:
        _check_whole_destroy(context, session, name, disposal)
    if context.diagnostics.has_errors:
        return
    if context.planned is None:
        _warn_of_other_states(context, session, name, disposal)
    if routes := [route.name for route in found if not (route.gateways or session.planned_routes.destroys(route.name))]:
        context.diagnostics.warning(
            "Link has routes",
            f"The link {name} has routes ({some_of(routes)}), so apply will fail to delete it, unless it destroys them first. "
            "A route is replaced with its link if the name of the link changes, or with `replace_triggered_by`.",
        )


def check(context: PlanContext[Session], session: Session, prior: Object) -> None:
    """Warn of what happens to the mirror topics of a link, and of its routes."""
    # Destroy follows the applied value, not the current configuration.
    name, disposal = prior["name"], prior.get("on_destroy") or "REFUSE"
    _check_obstacles(context, session, prior, disposal)
    if context.diagnostics.has_errors:
        return
    _warn_of_sets(context, session, name)
    topics = session.mirror_topics_of(name)
    live = [topic for topic in topics if topic.state != v1.MIRROR_TOPIC_STATE_STOPPED]
    if context.is_destroying and disposal == "REFUSE":
        live = [topic for topic in live if not session.planned_mirrors.destroys(topic.name)]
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


def _warn_of_sets(context: PlanContext[Session], session: Session, link: str) -> None:
    """Name the sets of a link whose records still wait, because no replay is possible without the link."""
    status = try_read(session.status)
    waiting = [
        f"{each.id} of {each.mirror_topic} ({counted(each.records, 'record')})"
        for each in (status.record_sets if status else ())
        if each.link == link and any(part.status not in _SETTLED for part in each.parts)
    ]
    if waiting:
        context.diagnostics.warning(
            "Link has records that are set aside",
            f"These sets of the link {link} stay until they are dropped, but cannot be replayed without it: "
            f"{some_of(waiting)}. `clusterlink status` shows what to do with them first.",
        )


def _warn_of_detach(
    context: PlanContext[Session], session: Session, link: str, topics: Sequence[v1.MirrorTopic]
) -> None:
    unfinished = [mirror_of(session, convert.from_message(topic, {})) for topic in topics if topic.incomplete]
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
