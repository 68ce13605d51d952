"""Seed a new mirror topic with fillers, so that its offsets match those of the source.

Fillers are records that the source does not have, so the engine removes them before the mirror topic is
ACTIVE. There are two kinds. Those in the gaps of a compacted topic are in `gap_seeding`.

The others are the **head**. If the log of the source does not start at offset 0, fillers take the offsets before its start.
Deleting records only moves the log start, which brokers write to disk once a minute. After a crash, the
fillers would be back. So the engine copies nothing before that time has passed, or the files of the head are
deleted. Deleting the files is faster, if the cluster allows the settings for it: fillers have the
timestamp 0, and the topic has a retention that is longer than the age of any record. Brokers then delete
the segments of the head as a whole. They check compacted topics every 15 seconds
(`log.cleaner.backoff.ms`), but others only every 5 minutes. So the cleanup policy is `compact,delete`.
"""

import asyncio
import logging
from collections.abc import Collection, Mapping

from clusterlink_engine.admin.destruction import FirstCopy
from clusterlink_engine.admin.log_dirs import log_sizes, log_start_interval
from clusterlink_engine.admin.topic_admin import TopicAdmin
from clusterlink_engine.base.errors import BrokerRefusedError, KafkaError, is_retriable
from clusterlink_engine.base.retries import Delays
from clusterlink_engine.lifecycle.steps.gap_seeding import GapSeeding
from clusterlink_engine.lifecycle.steps.seeded_topic import POLL_SECONDS, SeededTopic, are_past_heads
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.seeding_settings import (
    HEAD_SETTINGS,
    NEEDED_FOR_GAPS,
    NO_RETENTION,
    TEMPORARY,
    filling_settings,
    trimmable,
)
from clusterlink_engine.model.seeds import GapStage
from clusterlink_engine.model.topic_settings import differing
from clusterlink_engine.wire.metadata import PartitionInfo

log = logging.getLogger(__name__)

# A broker writes log starts to disk for the first time 30 seconds after its start, however short the interval is.
_FIRST_CHECKPOINT_SECONDS = 32.0


async def hasten_deletion(admin: TopicAdmin, mirror: MirrorTopic, present: Mapping[str, str]) -> None:
    """Give a new topic the settings with which brokers delete the files of its head, as far as the cluster allows.

    Raises:
        KafkaError: The cluster does not respond.
    """
    try:
        await admin.alter_what_is_allowed(mirror.name, differing(HEAD_SETTINGS, present), FirstCopy(mirror))
    except BrokerRefusedError as error:
        if is_retriable(error):
            raise
        log.warning("seeding of %s: %s", mirror.name, error)


class Seeding:
    """Seeding of one mirror topic."""

    def __init__(self, topic: SeededTopic, gaps: GapSeeding) -> None:
        self.topic = topic
        self.gaps = gaps
        self._leaders: Mapping[int, PartitionInfo] = {}  # Of the partitions with a head, when they were last seen.
        self._on_disk_at = 0.0  # Time at which their log starts are on disk, on the clock of the event loop.

    async def run(self) -> None:
        """Return when all fillers are removed permanently. Errors are retried."""
        if self.topic.mirror.seed.has_head:
            await self._remove_heads()
        await self.gaps.run()

    async def end(self, settings: Mapping[str, str]) -> None:
        """Apply the settings of a mirror topic, and wait until all its brokers use them.

        Raises:
            KafkaError: The cluster rejects the request, or does not respond.
        """
        topic = self.topic
        wanted = {**dict.fromkeys(TEMPORARY - settings.keys()), **settings}
        # Topic config sync reports the settings that the cluster rejects or ignores.
        refused = await topic.admin.alter_what_is_allowed(topic.name, wanted, FirstCopy(topic.mirror))
        changed = HEAD_SETTINGS.keys() | NEEDED_FOR_GAPS.keys()
        restored = {name: settings[name] for name in changed & settings.keys() - refused.keys()}
        await topic.wait_until_known(restored, may_be_ignored=True)

    async def _remove_heads(self) -> None:
        """Wait until a crash of a broker cannot restore the fillers of any head, then start copying."""
        while not self._has_heads():  # noqa: ASYNC110 - the condition depends on partitions of several processes
            await asyncio.sleep(POLL_SECONDS)
        backoff = Delays(0.5, 4.0)
        while not await self._are_heads_gone():
            await backoff.wait()
        seed = self.topic.mirror.seed
        if seed.stage is GapStage.FILLING:
            await self.topic.apply(filling_settings(seed.seeded_settings))
        else:
            await self.topic.apply({**NO_RETENTION, **trimmable(seed.seeded_settings)})
        await self.topic.store(has_head=False)

    def _has_heads(self) -> bool:
        """Return whether the head of each partition is written, except for failed partitions."""
        statuses = self.topic.working()
        return statuses is not None and are_past_heads(statuses)

    async def _are_heads_gone(self) -> bool:
        """Return whether no replica has files of a head any more, or all have written the new log start to disk."""
        name, heads = self.topic.name, self.topic.mirror.origin.first_offsets.keys()
        try:
            metadata = await self.topic.cluster.metadata([name])
            leaders = {index: metadata.topics[name].partitions[index] for index in heads}
            # A broker that is down gets the new log start when it comes back, before it can become a leader.
            replicas = {replica for each in leaders.values() for replica in each.replicas} & metadata.brokers.keys()
            if not await self._have_files(replicas):
                return True
            return await self._is_start_on_disk(leaders, replicas)
        except (KafkaError, KeyError) as error:
            self.topic.failed(error)
            self._leaders = {}  # A broker may have crashed.
            return False

    async def _have_files(self, replicas: Collection[int]) -> bool:
        """Return whether a replica may have files of a head. The engine may have no permission to find that out."""
        for replica in replicas:
            sizes = await log_sizes(
                self.topic.cluster, replica, self.topic.name, self.topic.mirror.origin.first_offsets.keys()
            )
            if sizes is None or any(sizes.values()):
                return True
        return False

    async def _is_start_on_disk(self, leaders: Mapping[int, PartitionInfo], replicas: Collection[int]) -> bool:
        """Return whether the heads have been deleted for so long that each replica has stored its log start."""
        clock = asyncio.get_running_loop().time
        # A leader that comes back after a crash has a new epoch, and may have the fillers again.
        if leaders != self._leaders or not self._has_heads():
            intervals = [await log_start_interval(self.topic.cluster, replica) for replica in replicas]
            self._leaders, self._on_disk_at = leaders, clock() + max(_FIRST_CHECKPOINT_SECONDS, *intervals)
        return clock() > self._on_disk_at
