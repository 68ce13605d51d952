"""New mirror topics that cannot be created during a disaster that operators handle, or before an inbound link has connected.

Such a resource is in the state, but not in the engine. A refresh removes it as soon as the mirror topic can be created, or
the disaster is over. Then the plan creates it as usual.
"""

from typing import Final

import grpc

from clusterlink_proto import v1
from clusterlink_provider.engine_errors import EngineError
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.diagnostics import Diagnostics, sentence
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import PlanContext
from clusterlink_provider.resources.mirror_topic import convert
from clusterlink_provider.resources.session import Session

POSTPONED: Final = "POSTPONED"

_CHECK_SECONDS: Final = 3.0
_TOPIC_EXISTS: Final = "TOPIC_EXISTS"
_NOT_CONNECTED: Final = "`clusterlink connect` has not connected yet."


def is_postponed(state: Object | None) -> bool:
    """Return whether a resource stands for a mirror topic that was not created yet."""
    return state is not None and state.get("observed_status") == POSTPONED


def reason(session: Session, wanted: Object, *, may_be_new: bool = False) -> str | None:
    """Return why a mirror topic has to wait. None if it can be created, or if a disaster is not the obstacle."""
    link = session.links.existing().get(wanted["link"])
    if link is None and may_be_new and isinstance(wanted["link"], str):
        link = session.client.get_link(wanted["link"])
    if link is not None and link.connection_mode == "INBOUND" and not link.remote_cluster.cluster_id:
        return _NOT_CONNECTED
    if not session.has_operators or link is None or not isinstance(wanted["name"], str):
        return None
    topics = session.mirror_topics_of(link.name)
    if any(topic.source_topic == wanted["source_topic"] for topic in topics):
        return None  # It has to be imported, or this run replaces it.
    if link.state == v1.LINK_STATE_UNAVAILABLE:
        return "The remote cluster is unavailable."
    moved = [topic for topic in topics if convert.has_moved(topic) and topic.stop != v1.MIRROR_TOPIC_STOP_PROMOTE]
    # A topic can be mirrored to the remote cluster for good, so that alone does not show the start of a disaster.
    if not any(topic.stop or topic.HasField("restored_at") or is_postponed(wanted) for topic in moved):
        return None
    message, adopt = convert.to_message(wanted), bool(wanted.get("adopt"))
    try:
        session.client.create_mirror_topic(message, token="", seconds=_CHECK_SECONDS, validate_only=True, adopt=adopt)
    except EngineError as error:
        is_obstacle = error.code is grpc.StatusCode.FAILED_PRECONDITION or error.reason == _TOPIC_EXISTS
        if error.code is grpc.StatusCode.DEADLINE_EXCEEDED:
            return (
                f"The source topic could not be checked within {_CHECK_SECONDS:g} s, so the remote cluster may be down."
            )
        if is_obstacle or error.is_unreachable:
            return sentence(error.message or error.code.name)
    return None


def plan(context: PlanContext[Session], prior: Object) -> None:
    """Plan a postponed mirror topic. The engine does not have it, so there is nothing to check or to lose."""
    if context.planned is None or context.replace:
        return
    if context.planned["status"] in ("ACTIVE", "PAUSED"):
        warn(context.diagnostics, prior, prior["error"])
    else:
        context.replace.add(("status",))  # The check of the create says why that is impossible.


def state_of(planned: Object, why: str | None) -> Object:
    """Return the state of a postponed mirror topic."""
    known: Object = cty.without_unknown(planned)
    return known | {"observed_status": POSTPONED, "error": why}


def warn(diagnostics: Diagnostics, wanted: Object, why: str) -> None:
    """Say that a topic has no mirror, and when it will have one."""
    link, topic = wanted["link"], wanted["source_topic"]
    advice = (
        f" If the topic was created on the local cluster, copy it back with `clusterlink mirror create {topic} --link {link} "
        "--direction LOCAL_TO_REMOTE`, and reverse it to REMOTE_TO_LOCAL when its applications have moved."
    )
    if why == _NOT_CONNECTED:
        advice = ""
    diagnostics.warning(
        f"New mirror topics of the link {link} are postponed",
        f"{why} So {topic} has no mirror yet. The first apply that can create one does so.{advice}",
        ("source_topic",),
    )
