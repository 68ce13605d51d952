"""Gather what applications have done since a failover: which topics they have created, and how often they write."""

from collections.abc import Collection, Mapping, Sequence

from clusterlink_engine.admin.write_pauses import write_times
from clusterlink_engine.base.aio import all_of, both, now_ms
from clusterlink_engine.model import active_side
from clusterlink_engine.model.link_scope import FailbackScope
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.silence import HISTORY_MS, Rhythm
from clusterlink_engine.model.topic_settings import is_mirror
from clusterlink_engine.operations.facts import NewTopics
from clusterlink_engine.operations.services import LeaderServices
from clusterlink_engine.runtime.flow import ClusterHandle

# Applications are stopped while the last batches are read, so all partitions share a limit.
_TOTAL_BYTES = 64 * 1024 * 1024
_MIN_BYTES, _MAX_BYTES = 4 * 1024, 1024 * 1024


class Applications:
    """Source of these facts for one failback. All methods raise KafkaError if a cluster does not respond."""

    def __init__(self, services: LeaderServices, quiet_ms: int) -> None:
        self._services = services
        self._quiet_ms = quiet_ms
        self._local_worker = services.previews.context.local_worker
        self._rhythms: dict[str, tuple[Mapping[int, int], Rhythm]] = {}  # By topic id, with the log ends.

    async def new_topics(self, scope: FailbackScope) -> NewTopics:
        """Return the topics that were created on the local cluster since the failover, and have no mirror topic."""
        state = self._services.state
        older = state.older_topics(scope.link)
        if older is None or not active_side.left_at(scope.mirrors):
            return NewTopics()
        flow = self._local_worker[scope.link.name].inbound
        local, remote = flow.destination, flow.source
        known = {*state.managed_topics(), self._services.last_copies.sets.topic.name}
        unknown = [name for name in await local.cluster.topic_names() if name not in known]
        # A topic that was just deleted has no settings.
        settings, _ = await local.admin.own_settings_of_each(active_side.created_since(older, scope.link, unknown))
        names = sorted(name for name, own in settings.items() if not is_mirror(own))
        are_taken = dict(zip(names, await all_of(_has_records(remote, name) for name in names), strict=True))
        return NewTopics([name for name in names if not are_taken[name]], [name for name in names if are_taken[name]])

    async def slowest(self, mirrors: Collection[MirrorTopic]) -> Rhythm:
        """Return the source, or former source, whose producers are the last to count as stopped."""
        partitions = sum(mirror.partition_count for mirror in mirrors)
        max_bytes = min(max(_TOTAL_BYTES // max(partitions, 1), _MIN_BYTES), _MAX_BYTES)
        rhythms: Sequence[Rhythm] = await all_of(self._rhythm(mirror, max_bytes) for mirror in mirrors)
        return max(rhythms, key=lambda rhythm: rhythm.stopped_at, default=Rhythm())

    async def _rhythm(self, mirror: MirrorTopic, max_bytes: int) -> Rhythm:
        site = self._local_worker.flow(mirror).source
        topic = await site.topics.find(mirror.source_topic)
        if topic is None:
            return Rhythm()
        starts, ends = await both(site.topics.log_starts(topic), site.topics.log_ends(topic))
        known_ends, rhythm = self._rhythms.get(topic.topic_id, ({}, Rhythm()))
        if ends != known_ends:
            now = now_ms()
            # The outage itself is not a pause of a producer.
            since = max(mirror.failed_over_at or mirror.origin.left_at, now - max(HISTORY_MS, self._quiet_ms))
            offsets = {index: range(starts[index], end) for index, end in ends.items()}
            times = await write_times(site.cluster, topic, offsets, since, max_bytes)
            rhythm = Rhythm.of(mirror.name, times, since, now)._replace(quiet_ms=self._quiet_ms)
            self._rhythms[topic.topic_id] = ends, rhythm
        return rhythm


async def _has_records(site: ClusterHandle, name: str) -> bool:
    topic = await site.topics.find(name)
    return topic is not None and any((await site.topics.log_ends(topic)).values())
