"""Make the source of a finished mirror topic the mirror: the end of RELEASING, and the step of the phase REVERSING."""

import logging
from collections.abc import Mapping, Sequence
from functools import partial

from clusterlink_engine.admin.destruction import OwnerChose
from clusterlink_engine.admin.failback_notes import FailbackNote, leave_notes
from clusterlink_engine.admin.topic_admin import TopicSettings
from clusterlink_engine.base.aio import all_of, now_ms
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.steps.continuing import settings_to_continue
from clusterlink_engine.lifecycle.steps.producer_blocks import is_applied
from clusterlink_engine.lifecycle.steps.storing import Change, store_step, store_steps
from clusterlink_engine.model import transitions
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.owner_settings import FormerSettings
from clusterlink_engine.model.retention import raised_to, synced_retention
from clusterlink_engine.model.topic_settings import desired_settings, kept_retention, own_config
from clusterlink_engine.runtime.flow import ClusterHandle

log = logging.getLogger(__name__)


class Reversal:
    """Steps that reverse one mirror topic, or a joint stop."""

    def __init__(self, context: LeaderContext) -> None:
        self._state, self._local_worker, self._processes = context

    async def switch_direction(self, mirrors: Sequence[MirrorTopic]) -> None:
        """Store that the sources of finished mirror topics are the mirrors from now on. No record is written to them yet.

        Raises:
            KafkaError: The source does not respond, or rejects a request.
        """
        await self._note_failback([mirror for mirror in mirrors if mirror.origin.is_restored])
        changes = await all_of(map(self._turn, mirrors))
        progress = [key for mirror in mirrors for key in self._state.partition_keys(mirror.name)]
        for name in await store_steps(
            self._state, list(zip(mirrors, changes, strict=True)), others=dict.fromkeys(progress)
        ):
            log.info("the direction of mirror topic %s is %s now", name, mirrors[0].direction.reversed)

    async def _note_failback(self, mirrors: Sequence[MirrorTopic]) -> None:
        """Protect restored topics from the failback of another standby. Until now, the settings of a mirror did that."""
        if mirrors:
            cluster = self._local_worker.flow(mirrors[0]).destination.cluster
            note = FailbackNote(self._state.links[mirrors[0].link].link_id, now_ms())
            await leave_notes(cluster, [mirror.name for mirror in mirrors], note)

    async def _turn(self, mirror: MirrorTopic) -> Change:
        source = self._local_worker.flow(mirror).source
        present, own = await source.admin.settings_and_own(mirror.source_topic)
        include = self._state.links[mirror.link].topic_config_sync.include
        other = await self._local_worker.flow(mirror).destination.admin.settings_and_own(mirror.name)
        last_markers = self._state.last_markers(mirror)  # The progress records are deleted.
        turned = partial(
            transitions.turned,
            replication_factor=await source.topics.replication_factor(mirror.source_topic),
            source_config=own_config({**own, **mirror.producer_block}, include=include),
            kept_retention=await self._kept_retention(mirror, present, other.effective),
            former_settings=former_settings(mirror, TopicSettings(present, own), other),
            # Settings that the topic gets if a failover ends the reversal at this point.
            desired=desired_settings({**present, **mirror.producer_block}, include=(), overrides={}),
            # No record is copied again, so warnings about records remain valid. The others were about the other topic.
            warnings=self._state.record_warnings(mirror),
        )
        return lambda stored: turned(stored.with_markers(last_markers))

    async def _kept_retention(
        self, mirror: MirrorTopic, own: Mapping[str, str], present: Mapping[str, str]
    ) -> dict[str, str]:
        """Return the retention that a source with the settings `own` keeps. Its finished mirror has `present`."""
        flow = self._local_worker.flow(mirror)
        starts, other_starts = await all_of(
            (_log_starts(flow.source, mirror.source_topic), _log_starts(flow.destination, mirror.name))
        )
        # A broker may not show yet the settings that the finished topic has just got.
        other = {**present, **mirror.desired, **mirror.overrides}
        is_older = any(start < other_starts.get(index, 0) for index, start in starts.items())
        if mirror.origin.is_restored and not mirror.retention_ms:  # The end of a failback.
            own = raised_to(own, synced_retention(other, self._state.links[mirror.link].topic_config_sync.include))
        return kept_retention(own, other, has_older_records=is_older, retention_ms=mirror.retention_ms_of_source)

    async def prepare_mirrors(self, mirrors: Sequence[MirrorTopic]) -> str | None:
        """Apply the settings of a mirror topic to the new mirrors, which also ends the block, and start mirroring.

        Raises:
            KafkaError: A cluster does not respond, or rejects a request.
        """
        for mirror in mirrors:
            await self._processes.wait_until_stopped(mirror.name)
        changes = await all_of(map(self._prepare, mirrors))
        ready = [(mirror, change) for mirror, change in zip(mirrors, changes, strict=True) if change is not None]
        if len(ready) < len(mirrors):
            return "the brokers are applying the settings of the new mirror"
        for name in await store_steps(self._state, ready):
            log.info("mirror topic %s is reversed, and mirrored %s", name, mirrors[0].direction)
        return None

    async def _prepare(self, mirror: MirrorTopic) -> Change | None:
        """Apply the settings of a mirror topic. Return None while some brokers do not use them."""
        flow, include = self._local_worker.flow(mirror), self._state.links[mirror.link].topic_config_sync.include
        source, settings = await settings_to_continue(flow, mirror, include)
        desired = mirror.desired_from(source, include)
        if not mirror.desired:  # A migrated record can lack them, and a failover needs them from now on.
            await store_step(self._state, mirror, lambda stored: stored.changed(desired=desired))
        await flow.destination.admin.alter(mirror.name, settings, OwnerChose(mirror, source))
        is_open = await is_applied(flow.destination, mirror.name, blocked=False)
        return partial(transitions.prepared, desired=desired) if is_open else None


def former_settings(mirror: MirrorTopic, source: TopicSettings, other: TopicSettings) -> FormerSettings:
    """Return what the source of a stopped mirror topic needs to know of its settings, when it becomes the mirror."""
    effective, explicit = {**source.effective, **mirror.producer_block}, mirror.without_block(source.own)
    # The state topic shows the local defaults, which a stored copy would outlast. So only names are needed there.
    names = other.own.keys() if mirror.direction is Direction.LOCAL_TO_REMOTE else other.effective.keys()
    return FormerSettings.of(
        effective, explicit, other=other.effective, other_replicas=mirror.replication_factor, names=names
    )


async def _log_starts(site: ClusterHandle, topic: str) -> dict[int, int]:
    return await site.topics.log_starts(await site.topics.visible(topic))
