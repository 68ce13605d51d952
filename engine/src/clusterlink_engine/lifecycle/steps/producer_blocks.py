"""Block the producers of a source topic, and release them.

Kafka has no setting that makes a topic read-only, but a topic can reject batches by their size.
"""

import asyncio
import logging
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial

from clusterlink_engine.admin.brokers import topic_settings
from clusterlink_engine.admin.joint_requests import jointly
from clusterlink_engine.admin.topic_admin import TopicAdmin, TopicSettings
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import NotLeadingError
from clusterlink_engine.base.retries import Delays
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.steps.storing import store_steps
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.topic_settings import BLOCK, differing
from clusterlink_engine.runtime.flow import ClusterHandle
from clusterlink_engine.wire.cluster import Cluster

log = logging.getLogger(__name__)

# Time for which a step waits until all brokers apply a changed limit. They usually need milliseconds.
_APPLY_SECONDS = 0.5


class ProducerBlocks:
    """Blocks of the producers at the sources of mirror topics."""

    def __init__(self, context: LeaderContext) -> None:
        self._state, self._local_worker = context.state, context.local_worker

    async def present(self, mirror: MirrorTopic) -> TopicSettings:
        """Return the settings that the source has now.

        Raises:
            KafkaError: The source does not respond, or rejects a request.
        """
        return await self._local_worker.flow(mirror).source.admin.settings_and_own(mirror.source_topic)

    async def announce(self, mirrors: Sequence[MirrorTopic], present: Mapping[str, TopicSettings]) -> set[str]:
        """Store the original settings of sources, and return the mirror topics whose sources may be blocked now.

        Raises:
            StateError: Nothing was stored.
        """

        def remember(stored: MirrorTopic, settings: TopicSettings) -> MirrorTopic:
            if stored.producer_block:
                return stored
            earlier = {name: settings.effective[name] for name in BLOCK}
            return stored.changed(producer_block=earlier, blocks_explicit_limit=BLOCK.keys() <= settings.own.keys())

        new = [
            (mirror, partial(remember, settings=present[mirror.name]))
            for mirror in mirrors
            if not mirror.producer_block
        ]
        stored = await store_steps(self._state, new) if new else set()
        return stored | {mirror.name for mirror in mirrors if mirror.producer_block}

    async def block(self, mirror: MirrorTopic, present: TopicSettings) -> bool:
        """Block the producers after `announce`, and return whether all partition leaders reject their batches.

        Raises:
            KafkaError: The source does not respond, or rejects a request.
        """
        source = self._local_worker.flow(mirror).source
        if differing(BLOCK, present.effective):
            await source.admin.alter(mirror.source_topic, BLOCK)
        return await is_applied(source, mirror.source_topic, blocked=True)

    async def release(self, mirror: MirrorTopic) -> str | None:
        """Let producers write to the source again.

        Raises:
            KafkaError: The source does not respond, or rejects a request. Producers are still
                blocked.
            StateError: Producers were released, but that could not be stored.
        """
        source, topic = self._local_worker.flow(mirror).source, mirror.source_topic
        found = await source.topics.find(topic)
        if found is not None and found.topic_id == mirror.source_topic_id:
            if mirror.blocks_explicit_limit:
                await source.admin.alter(topic, mirror.producer_block)
            else:
                await _reset(source.admin, topic, mirror.producer_block)
        await self._state.change_mirror(mirror.name, producer_block={}, blocks_explicit_limit=False)
        return None


async def _reset(admin: TopicAdmin, topic: str, earlier: Mapping[str, str]) -> None:
    """Give settings their defaults, unless producers would then have other values than before the block."""
    await admin.alter(topic, dict.fromkeys(earlier))
    present, own = await admin.settings_and_own(topic)
    # A broker that still shows an own value has not learned of the reset, and maybe not of the block.
    await admin.alter(topic, {name: value for name, value in earlier.items() if name in own or present[name] != value})


async def is_applied(site: ClusterHandle, topic: str, *, blocked: bool, only_led: bool = False) -> bool:
    """Wait a moment until all partition leaders of a topic block producers, or none does, and return whether they do.

    With `only_led`, partitions without a leader do not count, and neither does a deleted topic. A later leader gets the
    current settings.

    Raises:
        KafkaError: The cluster does not respond, or rejects a request.
    """
    found = await site.topics.find(topic)
    if found is None and only_led:
        return True
    if found is None:
        raise NotLeadingError(f'The topic "{topic}" does not exist any more.')
    if only_led:
        found = replace(found, partitions={index: info for index, info in found.partitions.items() if info.leader >= 0})
        if not found.partitions:
            return True
    loop, backoff = asyncio.get_running_loop(), Delays(0.01, _APPLY_SECONDS)
    until = loop.time() + _APPLY_SECONDS
    while set((await site.topics.refuses_size(found, int(BLOCK["max.message.bytes"]) + 1)).values()) != {blocked}:
        if loop.time() > until:
            return False
        await backoff.wait()
    return True


async def leaders_have(site: ClusterHandle, topic: str, wanted: Mapping[str, str]) -> bool:
    """Return whether all partition leaders of a topic have some settings. Each broker learns of a change by itself.

    Raises:
        KafkaError: The cluster does not respond, or rejects a request.
    """
    leaders = {partition.leader for partition in (await site.topics.visible(topic)).partitions.values()}
    names = tuple(sorted(wanted))
    found = await all_of(jointly(_settings_at, site.cluster, leader, names).ask(topic, None) for leader in leaders)
    return not any(differing(wanted, settings) for settings in found)


async def _settings_at(
    cluster: Cluster, node: int, names: Sequence[str], topics: Collection[str]
) -> dict[str, Mapping[str, str]]:
    found = await topic_settings(cluster, topics, names, node)
    return {topic: found.get(topic, {}) for topic in topics}


def log_kept_block(mirror: MirrorTopic) -> None:
    """Log the settings that end the block of a former source, because the record that has them is deleted."""
    if mirror.phase is Phase.STOPPED and mirror.producer_block:
        text = "the source of %s still blocks producers; to end that, restore these settings of the topic: %s"
        log.warning(text, mirror.name, mirror.producer_block)
