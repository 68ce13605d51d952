"""Find out whether other clients still write to a topic that is to become a mirror, or is to be deleted.

Kafka does not know whether a producer is running, so the log ends have to stand still for a moment. Background reads
count, so a command rarely has to wait. No record depends on this check: those of a slower producer are set aside.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from math import inf
from time import monotonic
from typing import NamedTuple

from clusterlink_engine.admin.log_tails import written_between
from clusterlink_engine.base.errors import FailedPreconditionError
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.metadata import TopicInfo

STILL_WRITTEN = "TOPIC_STILL_WRITTEN"

_QUIET_SECONDS = 3.0
_LOOK_SECONDS = 0.5
_MAX_TOPICS = 100_000

Ends = Mapping[int, int]


class _Silence(NamedTuple):
    """Log ends of a topic, and the time at which they were first seen."""

    ends: Ends
    since: float


class Writers:
    """Recent log ends of topics, in the partitions that the engine does not write."""

    def __init__(self) -> None:
        self._topics: dict[tuple[str, str], _Silence] = {}

    def seen(self, name: str, topic_id: str, ends: Ends) -> float:
        """Register log ends of a topic, and return for how many more seconds they must stay unchanged."""
        now = monotonic()
        last = self._topics.pop((name, topic_id), _Silence({}, -inf))
        # A new partition counts as growth, because a round-robin producer makes one partition fail after the other.
        since = now if any(end > last.ends.get(index, -1) for index, end in ends.items()) else last.since
        self._topics[name, topic_id] = _Silence({**last.ends, **ends}, since)
        if len(self._topics) > _MAX_TOPICS:
            del self._topics[next(iter(self._topics))]
        return since + _QUIET_SECONDS - now

    async def require_stopped(
        self, cluster: Cluster, topic: TopicInfo, read: Callable[[TopicInfo], Awaitable[Ends]], accepted: Ends
    ) -> Ends:
        """Wait until the writers of a topic count as stopped, and return its log ends.

        Args:
            cluster: Cluster of the topic.
            topic: The topic.
            read: Returns the log ends that must stand still.
            accepted: Log ends in the preview that a user has accepted. Empty if there was none.

        Raises:
            FailedPreconditionError: It has received records since the preview, or during the wait.
            KafkaError: The cluster does not respond.
        """
        ends = await read(topic)
        until = monotonic() + self.seen(topic.name, topic.topic_id, ends)
        await require_unwritten(cluster, topic, accepted, ends)
        while (seconds := until - monotonic()) > 0:
            await asyncio.sleep(min(seconds, _LOOK_SECONDS))
            before, ends = ends, await read(topic)
            if await written_between(cluster, topic, before, ends):
                self.seen(topic.name, topic.topic_id, ends)
                raise FailedPreconditionError(
                    f'The topic "{topic.name}" of the {cluster.side} cluster was not deleted or changed, because '
                    "another client still "
                    "writes to it. Stop its producers, and try again. If they are meant to stay there, keep this topic.",
                    field="name",
                    reason=STILL_WRITTEN,
                )
        return ends


async def require_unwritten(cluster: Cluster, topic: TopicInfo, accepted: Ends | None, ends: Ends) -> None:
    """Raise FailedPreconditionError if a topic has received records since the preview that a user has accepted, if any."""
    if accepted and await written_between(cluster, topic, accepted, ends):
        raise FailedPreconditionError(
            f'The topic "{topic.name}" of the {cluster.side} cluster was not deleted or changed, because it has received '
            "records since the preview. Stop its producers, and repeat the command to see what it does now.",
            field="name",
            reason=STILL_WRITTEN,
        )
