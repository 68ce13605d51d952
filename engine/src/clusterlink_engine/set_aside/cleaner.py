"""Hold and release the cleaner of a compacted topic. Both functions raise KafkaError, and can be repeated."""

import asyncio

from clusterlink_engine.admin.brokers import topic_settings
from clusterlink_engine.admin.destruction import CleanerHeld
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import ClusterTimeoutError
from clusterlink_engine.model.cleaner_holds import LAGS, holding, releasing
from clusterlink_engine.runtime.flow import ClusterHandle
from clusterlink_engine.wire.metadata import TopicInfo

_LOOKS, _LOOK_SECONDS = 50, 0.05


async def hold_cleaner(site: ClusterHandle, topic: TopicInfo) -> None:
    """Return when no replica of a topic compacts new records."""
    wanted = holding(*await site.admin.settings_and_own(topic.name))
    # Each broker cleans its own replica. One that is out of sync gets the configs before it gets the records.
    brokers = {node for partition in topic.partitions.values() for node in partition.in_sync}

    async def is_applied() -> bool:
        found = await all_of(topic_settings(site.cluster, [topic.name], LAGS, node) for node in brokers)
        return all(wanted.items() <= each.get(topic.name, {}).items() for each in found)

    if await is_applied():
        return
    await site.admin.alter(topic.name, wanted, CleanerHeld())
    for _ in range(_LOOKS):
        if await is_applied():
            return
        await asyncio.sleep(_LOOK_SECONDS)
    text = f'Not all brokers have applied the {LAGS[0]} that protects "{topic.name}" during the replay.'
    raise ClusterTimeoutError(text, side=site.cluster.side)


async def release_cleaner(site: ClusterHandle, name: str) -> None:
    """Give a topic the configs of its owner back, if it exists and is held."""
    stored = await topic_settings(site.cluster, [name], LAGS)
    await site.admin.alter(name, releasing(stored.get(name, {})), CleanerHeld())
