"""The mirror topics that the plan of a link has seen. Its destroy ends no others."""

from collections.abc import Iterable
from typing import Any, Final
from zlib import crc32

from clusterlink_proto import v1
from clusterlink_provider.framework.provider import ApplyContext
from clusterlink_provider.resources.mirror_topic.convert import has_moved
from clusterlink_provider.resources.session import Session

_TOPICS: Final = "known_topics"  # Key in the private data of a link.


def remember_topics(private: dict[str, Any], topics: Iterable[v1.MirrorTopic]) -> None:
    """Store which mirror topics the destroy of a link would end or forget."""
    private[_TOPICS] = sorted(_mark(topic) for topic in topics if _counts(topic))


def unplanned_topics(context: ApplyContext[Session], topics: Iterable[v1.MirrorTopic]) -> list[str]:
    """Return the mirror topics of a link that are new, have moved, or are protected since its refresh."""
    if _TOPICS not in context.private:
        return []
    known = set(context.private[_TOPICS])
    return [f"its mirror topic {topic.name}" for topic in topics if _counts(topic) and _mark(topic) not in known]


def _counts(topic: v1.MirrorTopic) -> bool:
    """Return whether a plan has to know a mirror topic. It expects further automatic ones."""
    return not topic.automatic or has_moved(topic) or topic.deletion_protection


def _mark(topic: v1.MirrorTopic) -> int:
    return crc32(f"{topic.name} {has_moved(topic)} {topic.deletion_protection}".encode())
