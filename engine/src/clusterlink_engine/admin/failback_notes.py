"""Notes that tell the engines of other standbys that a failback has brought a topic back.

A topic that has continued in place keeps its id and gets its own settings back, so nothing else shows that. A note is the
committed offset of a group without members. Kafka keeps it for a week, and deletes it with its topic.
"""

from collections.abc import Collection
from typing import NamedTuple

from clusterlink_engine.admin.group_offsets import Committed, commit_at_coordinators, fetch_by_name
from clusterlink_engine.admin.loading import when_loaded
from clusterlink_engine.admin.topic_groups import retriable_errors
from clusterlink_engine.model.names import NOTES_PREFIX, OFFSETS_TOPIC
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code

_GROUP = f"{NOTES_PREFIX}failbacks"

# Time to wait for the group coordinator of a cluster that has just returned.
_LOADING_SECONDS = 15.0


class FailbackNote(NamedTuple):
    """Link that has brought a topic back, and the time of that in milliseconds since 1970."""

    link_id: str
    at: int


async def leave_notes(cluster: Cluster, topics: Collection[str], note: FailbackNote) -> None:
    """Leave a note on some topics, unless the link has no permission for that.

    Raises:
        KafkaError: The cluster does not respond.
    """
    commits = {_GROUP: {(topic, 0): Committed(note.at, note.link_id) for topic in topics}}

    async def commit() -> None:
        refusals = await commit_at_coordinators(cluster, commits)
        for error in retriable_errors(refusals, "Noting the failback", cluster):
            raise error

    await when_loaded(commit, _LOADING_SECONDS)


async def read_notes(cluster: Cluster) -> dict[str, FailbackNote]:
    """Return the note of each topic that has one. Without the permission to read them, there are none.

    Raises:
        KafkaError: The cluster does not respond.
    """
    offsets_topic = (await cluster.topics([OFFSETS_TOPIC])).get(OFFSETS_TOPIC)
    if offsets_topic is not None and offsets_topic.error == Code.UNKNOWN_TOPIC_OR_PARTITION:
        return {}  # The search for a coordinator would create that topic.

    async def fetch() -> dict[str, FailbackNote]:
        found, refusals = await fetch_by_name(cluster, [_GROUP])
        for error in retriable_errors(refusals, "Reading the notes of failbacks", cluster):
            raise error
        return {topic: FailbackNote(each.metadata, each.offset) for (topic, _), each in found.get(_GROUP, {}).items()}

    return await when_loaded(fetch, _LOADING_SECONDS)
