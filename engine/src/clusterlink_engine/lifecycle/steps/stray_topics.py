"""Deal with a stray topic: one that a client has created under the name of a mirror, after the engine deleted the old one.

Brokers create a topic when a client asks for it (`auto.create.topics.enable`), and a running client does so again and again.
So an empty topic is taken over if that is possible, which ends the race. Any other is replaced.
"""

import logging
from collections.abc import Mapping

from clusterlink_engine.admin.destruction import FirstCopy, OtherCopies
from clusterlink_engine.base.errors import AlreadyExistsError
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.last_copies import LastCopies, progress_of
from clusterlink_engine.lifecycle.status.continuations import ClusterTopic, Continuations, has_equal_records
from clusterlink_engine.lifecycle.steps.final_block import block_for_deletion
from clusterlink_engine.lifecycle.steps.producer_blocks import leaders_have
from clusterlink_engine.model.admission import owned_by_other
from clusterlink_engine.model.link_scope import Owner
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.record_sets import Cause
from clusterlink_engine.wire.metadata import TopicInfo

log = logging.getLogger(__name__)

# With other values, a broker would change, refuse or delete the records of the mirror.
_DECISIVE = ("compression.type", "message.timestamp.type", "max.message.bytes", "retention.ms", "cleanup.policy")


class StrayTopics:
    """Part of the step of the phase CREATING. An earlier attempt of that step leaves such a topic too."""

    def __init__(self, context: LeaderContext, continuations: Continuations, last_copies: LastCopies) -> None:
        self._local_worker = context.local_worker
        self._continuations = continuations
        self._last_copies = last_copies

    async def make_way(self, mirror: MirrorTopic, settings: Mapping[str, str]) -> TopicInfo | str:
        """Return the empty topic of a mirror whose name is taken, or what that still waits for.

        Raises:
            FailedPreconditionError: The stray topic cannot be deleted.
            KafkaError: A cluster does not respond.
        """
        site = self._local_worker.flow(mirror).destination
        stray = ClusterTopic(site, await site.topics.visible(mirror.name))
        is_empty = not any((await site.topics.log_ends(stray.topic)).values())
        if is_empty and _fits(stray.topic, mirror):
            return await _take_over(mirror, stray, settings)
        evidence = await self._secure(mirror, stray)
        if isinstance(evidence, str):
            return evidence
        log.info("a client has created a topic %s, which is deleted for the mirror", mirror.name)
        try:
            return await site.topics.create_instead(stray.topic.topic_id, evidence, mirror, settings)
        except AlreadyExistsError:
            return f"a client of the {site.cluster.side} cluster creates the topic again and again; stop that client"

    async def _secure(self, mirror: MirrorTopic, stray: ClusterTopic) -> OtherCopies | str:
        """Block the producers of a stray topic, and set its records aside. Return the evidence, or what it waits for."""
        site, topic = stray
        source_site = self._local_worker.flow(mirror).source
        source = ClusterTopic(source_site, await source_site.topics.visible(mirror.source_topic))
        if has_equal_records(await self._continuations.of_stranger(mirror, stray, source)):
            raise owned_by_other(mirror, Owner.RECOVERY)
        if waits_for := await block_for_deletion(site, topic.name):
            return waits_for
        found = await self._continuations.of_stranger(mirror, stray, source)
        cause = Cause.RESTORE if mirror.has_left_remote else Cause.REBUILD
        evidence = await self._last_copies.secure(mirror, stray, cause, found, found.ends, {})
        if evidence.last_copies:
            return progress_of(evidence)
        if await site.topics.log_ends(await site.topics.visible(topic.name)) != found.ends:
            return "the topic still receives records"
        return evidence


def _fits(topic: TopicInfo, mirror: MirrorTopic) -> bool:
    """Return whether a topic can get the layout of a mirror. Kafka removes no partition, and the engine moves no replica."""
    has_replicas = mirror.replication_factor in (-1, topic.replication_factor)
    return has_replicas and len(topic.partitions) <= mirror.partition_count


async def _take_over(mirror: MirrorTopic, stray: ClusterTopic, settings: Mapping[str, str]) -> TopicInfo | str:
    site, topic = stray
    _, explicit = await site.admin.settings_and_own(topic.name)
    changes = {**dict.fromkeys(explicit), **settings}
    # The topic config sync reports what the cluster rejects.
    refused = await site.admin.alter_what_is_allowed(topic.name, changes, FirstCopy(mirror))
    grown = await site.topics.grow_to(topic, mirror.partition_count)
    wanted = {name: settings[name] for name in _DECISIVE if name in settings and name not in refused}
    if not await leaders_have(site, topic.name, wanted):
        return "the brokers are applying the settings of the mirror"
    return grown
