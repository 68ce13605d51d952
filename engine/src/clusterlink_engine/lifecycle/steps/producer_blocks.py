"""Block the producers of a source topic, and release them.

Kafka has no setting that makes a topic read-only, but a topic can reject batches by their size.
"""

import asyncio
import logging
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial

from clusterlink_engine.base.errors import NotLeadingError
from clusterlink_engine.base.retries import Delays
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.steps.storing import store_steps
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.topic_settings import BLOCK
from clusterlink_engine.runtime.flow import ClusterHandle

log = logging.getLogger(__name__)

# Time for which a step waits until all brokers apply a changed limit. They usually need milliseconds.
_APPLY_SECONDS = 0.5


class ProducerBlocks:
    """Blocks of the producers at the sources of mirror topics."""

    def __init__(self, context: LeaderContext) -> None:
        self._state, self._local_worker = context.state, context.local_worker

    async def present(self, mirror: MirrorTopic) -> Mapping[str, str]:
        """Return the values that the settings of the block have at the source now.

        Raises:
            KafkaError: The source does not respond, or rejects a request.
        """
        settings = await self._local_worker.flow(mirror).source.admin.settings([mirror.source_topic])
        return {name: settings[mirror.source_topic][name] for name in BLOCK}

    async def announce(self, mirrors: Sequence[MirrorTopic], present: Mapping[str, Mapping[str, str]]) -> set[str]:
        """Store the original settings of sources, and return the mirror topics whose sources may be blocked now.

        Raises:
            StateError: Nothing was stored.
        """

        def remember(stored: MirrorTopic, settings: Mapping[str, str]) -> MirrorTopic:
            return stored.changed(producer_block=stored.producer_block or dict(settings))

        new = [
            (mirror, partial(remember, settings=present[mirror.name]))
            for mirror in mirrors
            if not mirror.producer_block
        ]
        stored = await store_steps(self._state, new) if new else set()
        return stored | {mirror.name for mirror in mirrors if mirror.producer_block}

    async def block(self, mirror: MirrorTopic, present: Mapping[str, str]) -> bool:
        """Block the producers after `announce`, and return whether all partition leaders reject their batches.

        Raises:
            KafkaError: The source does not respond, or rejects a request.
        """
        source = self._local_worker.flow(mirror).source
        if present != BLOCK:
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
            # Settings that had their default have no explicit value again.
            await source.admin.alter(topic, dict.fromkeys(mirror.producer_block))
            present, own = await source.admin.settings_and_own(topic)
            # A broker that still shows an own value has not learned of the reset, and maybe not of the block.
            changes = {
                name: value for name, value in mirror.producer_block.items() if name in own or present[name] != value
            }
            await source.admin.alter(topic, changes)
        await self._state.change_mirror(mirror.name, producer_block={})
        return None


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


def log_kept_block(mirror: MirrorTopic) -> None:
    """Log the settings that end the block of a former source, because the record that has them is deleted."""
    if mirror.phase is Phase.STOPPED and mirror.producer_block:
        text = "the source of %s still blocks producers; to end that, restore these settings of the topic: %s"
        log.warning(text, mirror.name, mirror.producer_block)
