"""Read what the consumer groups at a source mean for a promote or reverse. `model.group_waits` has the rules."""

import asyncio
import time
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from clusterlink_engine.admin.topic_groups import committed_offsets
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.status.group_activity import Backlogs, Positions, working_groups
from clusterlink_engine.model.group_waits import GroupVerdict, GroupWatch, left_behind
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MIRRORED, MirrorTopic
from clusterlink_engine.replication.status import silence_of
from clusterlink_engine.wire.cluster import Cluster

# What is known of groups is forgotten after this time without a promote.
_FORGET_SECONDS = 60.0

SILENCE_SECONDS = 1.0
"""Time without new records after which the producers of a topic count as stopped."""


@dataclass(slots=True)
class _Groups:
    """What is known of the groups at one source, and the time at which they were last judged."""

    backlogs: Backlogs
    watch: GroupWatch = field(default_factory=GroupWatch)
    judged_at: float = 0.0


class CutoverGroups:
    """Consumer groups at the sources of mirror topics that are being promoted or reversed."""

    def __init__(self, context: LeaderContext) -> None:
        self._state, self._local_worker, self._processes = context
        self._groups: dict[tuple[str, Direction], _Groups] = {}

    async def judge(self, mirrors: Sequence[MirrorTopic], ends: Positions, written: Collection[str]) -> GroupVerdict:
        """Judge the copied groups that have members.

        Args:
            mirrors: All mirror topics of one link and direction that are being promoted or reversed.
            ends: Log ends of their sources, by mirror topic.
            written: Source topics that the caller knows to have new records.

        Raises:
            KafkaError: A request failed, so some groups are unknown.
        """
        link, flow = self._state.links[mirrors[0].link], self._local_worker.flow(mirrors[0])
        if not link.consumer_offset_sync.enable:
            return GroupVerdict()
        followed = {
            mirror.source_topic: mirror.name
            for mirror in self._state.mirrors_of(link.name)
            if mirror.direction is flow.direction and mirror.phase in MIRRORED
        }
        positions = await working_groups(flow.source.cluster, link.consumer_offset_sync.selection, followed)
        if not positions:
            return GroupVerdict()
        now, groups = asyncio.get_running_loop().time, self._groups.get((link.link_id, flow.direction))
        if (
            groups is None
            or now() - groups.judged_at > _FORGET_SECONDS
            or groups.backlogs.topics is not flow.source.topics
        ):
            groups = self._groups[link.link_id, flow.direction] = _Groups(Backlogs(flow.source.topics))
        inputs: set[str] = set().union(*positions.values())
        exact = {mirror.source_topic: ends[mirror.name] for mirror in mirrors if mirror.name in ends}
        others = list(inputs - exact.keys())
        rough = dict(zip(others, await all_of(self._rough_ends(followed[topic]) for topic in others), strict=True))
        activities, groups.judged_at = await groups.backlogs.of(positions, exact, rough), now()
        live = {topic for topic in inputs if topic in written or self.write_age(followed[topic]) < SILENCE_SECONDS}
        return groups.watch.judge(activities, self.silent_seconds(mirrors), live=live, now=now())

    async def _rough_ends(self, name: str) -> Mapping[int, int]:
        """Return recent log ends of the source of a mirror topic that is not being promoted."""
        mirror, statuses = self._state.mirrors.get(name), self._processes.statuses(name)
        known = {index: status.source_high_watermark for index, status in statuses.items() if status.is_copying}
        if mirror is not None and len(known) < mirror.partition_count:  # It is paused, or has failed.
            topics = self._local_worker.flow(mirror).source.topics
            with suppress(KafkaError):
                if (topic := await topics.find(mirror.source_topic)) is not None:
                    return await topics.log_ends(topic)
        return known

    def silent_seconds(self, mirrors: Sequence[MirrorTopic]) -> dict[str, float]:
        """Return for how long the engine has watched each source topic without seeing a write."""
        return {
            mirror.source_topic: time.time() - silence_of(self._processes.statuses(mirror.name).values()).since / 1000
            for mirror in mirrors
        }

    def write_age(self, name: str) -> float:
        """Return the seconds since the last write that the engine has seen at the source of a mirror topic."""
        return time.time() - silence_of(self._processes.statuses(name).values()).last_write / 1000

    async def not_copied(self, mirror: MirrorTopic) -> str | None:
        """Return which groups would lose their offsets on a mirror topic, because its link does not copy them.

        Raises:
            KafkaError: A cluster does not respond.
        """
        flow, sync = self._local_worker.flow(mirror), self._state.links[mirror.link].consumer_offset_sync
        committed = await _offsets(flow.source.cluster, mirror.source_topic)
        at_source = {name: committed[name] for name in sync.overlooked(committed)}
        if not at_source:
            return None
        return left_behind(mirror.link, at_source, await _offsets(flow.destination.cluster, mirror.name))


async def _offsets(cluster: Cluster, topic: str) -> dict[str, dict[int, int]]:
    committed = await committed_offsets(cluster, topic, with_undecided=False)
    return {name: {index: value.offset for index, value in offsets.items()} for name, offsets in committed.items()}
