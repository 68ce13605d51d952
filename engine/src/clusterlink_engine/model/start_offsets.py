"""Which partitions the start offset `latest` of a link applies to. Pure.

It is meant to leave out the past of a cluster, so a topic or partition that is younger than the link is copied whole.
Kafka does not know when one was created, and producers choose the timestamps. So the link stores which ones exist
at its creation.
"""

from collections.abc import Iterable

from clusterlink_engine.model.active_side import OlderTopics
from clusterlink_engine.model.links import Link


def record_name(link: str) -> str:
    """Return the name of the record with the older source topics of a link."""
    return f"{link}/remote"


def older_sources(link: Link, topics: Iterable[tuple[str, str, int]]) -> OlderTopics:
    """Return the record for topics, each with its name, its id and its number of partitions."""
    return OlderTopics.of(link, (_entry(*topic) for topic in topics)).model_copy(
        update={"name": record_name(link.name)}
    )


def older_partitions(older: OlderTopics | None, name: str, topic_id: str, count: int) -> int:
    """Return how many of the partitions of a topic are older than the link. Without a record, all are."""
    if older is None:
        return count
    return next((then for then in range(count, 0, -1) if older.has(_entry(name, topic_id, then))), 0)


def _entry(name: str, topic_id: str, count: int) -> str:
    return f"{name}/{topic_id}/{count}"
