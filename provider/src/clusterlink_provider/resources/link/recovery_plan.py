"""What a routine apply must not do to a link, because a failback or a route needs it."""

from collections.abc import Callable
from typing import Final

from clusterlink_provider.framework.provider import PlanContext
from clusterlink_provider.resources import drift, operators, recovery
from clusterlink_provider.resources.link.schema import SCHEMA
from clusterlink_provider.resources.mirror_topic import retention
from clusterlink_provider.resources.mirror_topic.convert import has_moved
from clusterlink_provider.resources.session import Planned, Session

_CLUSTER_ID: Final = "remote_cluster.cluster_id"
# These decide where the link connects, and what it copies besides records.
_STEERING: Final = (
    "paused",
    "remote_cluster",
    "consumer_offset_sync",
    "acl_sync",
    "auto_create_mirror_topics",
    "schema_sync",
)


def check_drift(context: PlanContext[Session], session: Session, name: str) -> bool:
    """Report an error if the plan undoes a step of a disaster recovery, and return whether it does not."""

    def is_protected(path: str, is_away: Callable[[], bool]) -> bool:
        group = path.partition(".")[0]
        if group == "retention_ms":
            return retention.was_lengthened(context.private, context.prior or {})
        if group == "mode" or SCHEMA.attributes[group].replace:
            return bool(session.mirror_topics_of(name) or session.routes_of(name))
        if group == "remote_cluster" and _CLUSTER_ID in drift.paths(context.private):
            return True  # The cluster was built again, and the old connection leads to a cluster that is gone.
        return group in _STEERING and not path.endswith(".interval_ms") and is_away()

    drift.keep(context, SCHEMA, name, lambda path: is_protected(path, lambda: operators.have_moved(context)))
    return drift.check(
        context, SCHEMA, "link", lambda path: is_protected(path, lambda: has_moved_topics(session, name))
    )


def has_moved_topics(session: Session, name: str) -> bool:
    """Return whether a mirror topic of a link was stopped, restored or reversed."""
    return any(map(has_moved, session.mirror_topics_of(name)))


def check_forced_replacement(context: PlanContext[Session], session: Session, name: str) -> None:
    """Check the create of a link that the state has. Terraform shows only errors of this call, unless it is tainted."""
    first = session.link_names.planned(name)
    # During apply, the old link is gone by now.
    if first is Planned.REPLACEMENT or not session.link_names.contains(name) or session.client.get_link(name) is None:
        return
    session.link_names.record_plan(name, Planned.FORCED_REPLACEMENT)
    for route in session.routes_of(name):
        recovery.refuse_destroy_of_route(context, route, recovery.UNTAINT_ADVICE)
    recovery.refuse_destroy_if_protected(context, "link", session.link_names.state_of(name) or {})
    if first is None and has_moved_topics(session, name):
        recovery.refuse_unasked_replacement(context, f"the link {name}", recovery.UNTAINT_ADVICE)
