"""Find out whether other clients still write to a topic that a restore or rebuild would delete.

Kafka does not know whether a producer is running. So the log ends have to stand still for a while, and for longer if
the last writes were far apart. Background reads count, so a command rarely has to wait.

Terraform, Kafka REST and earlier command lines cannot name the preview that their user has accepted. For them, the latest
preview of the topic counts.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from math import inf
from time import monotonic
from typing import NamedTuple

from clusterlink_engine.admin.destruction import STILL_WRITTEN, written_since_preview
from clusterlink_engine.admin.log_tails import written_between
from clusterlink_engine.errors import FailedPreconditionError
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.metadata import TopicInfo

# The silence must last for this multiple of the time between the last two writes. Callers wait for at most a minute.
_QUIET_FACTOR, _MIN_QUIET_SECONDS, _MAX_QUIET_SECONDS = 1.2, 3.0, 25.0

_LOOK_SECONDS = 0.5
_MAX_TOPICS = 100_000

# Time for which a preview counts.
_SHOWN_SECONDS = 24 * 3600

Ends = Mapping[int, int]


class _Silence(NamedTuple):
    """Log ends of a topic at the time `seen_at`.

    They last grew after the time `moved_after`. The producers count as stopped from the time `quiet_at` on.
    """

    ends: Ends
    seen_at: float
    moved_after: float
    quiet_at: float


class Writers:
    """Recent log ends of topics, in the partitions that the engine does not write."""

    def __init__(self) -> None:
        self._topics: dict[tuple[str, str], _Silence] = {}
        self._shown: dict[tuple[str, str], tuple[Ends, float]] = {}

    def show(self, topic: TopicInfo, ends: Ends) -> None:
        """Register the log ends in a preview."""
        now = monotonic()
        self._shown.pop((topic.name, topic.topic_id), None)
        self._shown[topic.name, topic.topic_id] = ends, now
        while now - self._shown[oldest := next(iter(self._shown))][1] > _SHOWN_SECONDS:
            del self._shown[oldest]

    def take_shown(self, name: str, topic_id: str) -> Ends | None:
        """Return the log ends in the latest preview, and forget them. So a refused command can be repeated."""
        ends, at = self._shown.pop((name, topic_id), (None, -inf))
        return ends if monotonic() - at < _SHOWN_SECONDS else None

    def seen(self, name: str, topic_id: str, ends: Ends) -> float:
        """Register log ends of a topic, and return for how many more seconds they must stay unchanged."""
        now = monotonic()
        last = self._topics.pop((name, topic_id), _Silence({}, now, now, 0.0))
        # A new partition counts as growth, because a round-robin producer makes one partition fail after the other.
        if last.ends and any(end > last.ends.get(index, -1) for index, end in ends.items()):
            pause = now - last.moved_after
            seconds = min(_QUIET_FACTOR * pause, _MAX_QUIET_SECONDS) if pause < 2 * _MAX_QUIET_SECONDS else 0.0
            last = last._replace(moved_after=last.seen_at, quiet_at=now + max(seconds, _MIN_QUIET_SECONDS))
        elif not last.ends:
            last = last._replace(moved_after=now, quiet_at=now + _MIN_QUIET_SECONDS * bool(ends))
        self._topics[name, topic_id] = last._replace(ends={**last.ends, **ends}, seen_at=now)
        if len(self._topics) > _MAX_TOPICS:
            del self._topics[next(iter(self._topics))]
        return last.quiet_at - now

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
                    "writes to it. Stop its producers, and try again. If they are meant to stay there, as after a drill, "
                    "keep this topic.",
                    field="name",
                    reason=STILL_WRITTEN,
                )
        return ends


async def require_unwritten(cluster: Cluster, topic: TopicInfo, accepted: Ends | None, ends: Ends) -> None:
    """Raise FailedPreconditionError if a topic has received records since the preview that a user has accepted, if any."""
    if accepted and await written_between(cluster, topic, accepted, ends):
        raise written_since_preview(topic.name, cluster)
