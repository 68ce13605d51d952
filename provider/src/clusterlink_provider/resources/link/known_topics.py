"""The mirror topics that the plan of a link has seen. Its destroy ends no others."""

from collections.abc import Iterable
from typing import Any, Final
from zlib import crc32

from clusterlink_proto import v1
from clusterlink_provider.framework.cty import Value
from clusterlink_provider.framework.provider import ApplyContext, PlanContext
from clusterlink_provider.resources.mirror_topic.convert import has_moved
from clusterlink_provider.resources.session import Session

# Key in the private data of a plan. A state must not have it, because each new mirror topic would make it outdated.
_TOPICS: Final = "planned_topics"


def remember_topics(context: PlanContext[Session]) -> None:
    """Store which mirror topics the destroy of a link would end or forget.

    Any plan can become a replacement, by `-replace`. And the replacement of a tainted link looks like a creation.
    """
    session, link = context.session, context.prior or context.planned
    if session is None or link is None or context.is_applied:
        return
    if context.prior is None and (_TOPICS in context.private or not _exists(session, link["name"])):
        return
    topics = session.mirror_topics_of(link["name"])
    context.private[_TOPICS] = sorted(_mark(topic) for topic in topics if _counts(topic))


def _exists(session: Session, name: Value) -> bool:
    return isinstance(name, str) and session.links.get(name) is not None


def forget_topics(private: dict[str, Any]) -> None:
    """Remove the planned topics, so that they do not reach the state."""
    private.pop(_TOPICS, None)


def unplanned_topics(context: ApplyContext[Session], topics: Iterable[v1.MirrorTopic]) -> list[str]:
    """Return the mirror topics of a link that are new, have moved, or are protected since its plan, and forget the plan."""
    if _TOPICS not in context.private:
        return []
    known = set(context.private.pop(_TOPICS))
    return [f"its mirror topic {topic.name}" for topic in topics if _counts(topic) and _mark(topic) not in known]


def _counts(topic: v1.MirrorTopic) -> bool:
    """Return whether a plan has to know a mirror topic. It expects further automatic ones."""
    return not topic.automatic or has_moved(topic) or topic.deletion_protection


def _mark(topic: v1.MirrorTopic) -> int:
    return crc32(f"{topic.name} {has_moved(topic)} {topic.deletion_protection}".encode())
