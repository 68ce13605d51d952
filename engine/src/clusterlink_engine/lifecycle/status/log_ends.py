"""Read offsets of both topics of a mirror for its lag. Whatever a cluster does not return in time is missing.

The state of the link shows why a cluster does not respond, and the lag shows its age.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from math import inf

from clusterlink_engine.admin import partitions as logs
from clusterlink_engine.admin.joint_requests import jointly
from clusterlink_engine.admin.log_tails import own_end
from clusterlink_engine.admin.single_batches import LogOffset
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.core.batch_header import BatchHeader
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.replication.metadata import MetadataWatch
from clusterlink_engine.state.view import View
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_engine.wire.protocol.types import TopicPartition

Offsets = dict[str, dict[int, int]]
"""Offsets by topic and partition."""

_Reader = Callable[[Cluster, int, Collection[TopicPartition]], Awaitable[Mapping[TopicPartition, logs.LogEnd]]]


async def read_offsets(watch: MetadataWatch, topic_ids: Mapping[str, str], read: _Reader, seconds: float) -> Offsets:
    """Return offsets of the topics with these ids, also of partitions that were added a moment ago."""
    if watch.error is not None or not topic_ids:
        return {}
    deadline = asyncio.get_running_loop().time() + seconds
    topics = watch.latest.topics if watch.latest is not None else {}
    with suppress(KafkaError, TimeoutError):
        topics = await asyncio.wait_for(watch.cluster.topics(topic_ids.keys()), seconds / 2)
    by_leader: dict[int, list[TopicPartition]] = {}
    for name, topic_id in topic_ids.items():
        topic = topics.get(name)
        if topic is not None and not topic.error and topic.topic_id == topic_id:
            for index, partition in topic.partitions.items():
                by_leader.setdefault(partition.leader, []).append((name, index))
    offsets: Offsets = {}

    async def ask(leader: int) -> None:
        with suppress(KafkaError, TimeoutError):
            async with asyncio.timeout_at(deadline):
                for (name, index), found in (await read(watch.cluster, leader, by_leader[leader])).items():
                    if not found.error:
                        offsets.setdefault(name, {})[index] = found.offset

    await asyncio.gather(*(ask(leader) for leader in by_leader if leader >= 0))
    return offsets


async def copied_ends(
    view: View, cluster: Cluster, log_ends: Offsets, seconds: float, mirrors: Mapping[str, MirrorTopic] | None = None
) -> Offsets:
    """Return where the engine's batches end in partitions of mirror topics that it does not write at the moment.

    `mirrors` replaces the stored records.
    """
    topics: Mapping[str, TopicInfo] = {}
    if names := [name for name, ends in log_ends.items() if ends]:
        with suppress(KafkaError, TimeoutError):
            described = all_of(jointly(_described, cluster, most=inf).ask(name, None) for name in names)
            topics = {topic.name: topic for topic in await asyncio.wait_for(described, seconds) if topic}
    by_leader: dict[int, list[tuple[MirrorTopic, int]]] = {}
    for mirror in filter(None, map((mirrors or view.mirrors).get, topics)):
        for index, partition in topics[mirror.name].partitions.items():
            if index in log_ends[mirror.name]:
                by_leader.setdefault(partition.leader, []).append((mirror, index))
    found, own = (
        Offsets(),
        {each for some in by_leader.values() for mirror, _ in some for each in view.writers_of(mirror)},
    )

    def is_own(batch: BatchHeader) -> bool:
        return batch.producer_id in own

    async def ask(leader: int, mirror: MirrorTopic, index: int) -> None:
        at = LogOffset(mirror.name, mirror.topic_id, index, mirror.origin.start_offsets.get(index, 0))
        with suppress(KafkaError, TimeoutError):
            end = await asyncio.wait_for(own_end(cluster, leader, at, log_ends[mirror.name][index], is_own), seconds)
            found.setdefault(mirror.name, {})[index] = end

    await asyncio.gather(*(ask(leader, *each) for leader, some in by_leader.items() if leader >= 0 for each in some))
    return found


async def _described(cluster: Cluster, names: Collection[str]) -> dict[str, TopicInfo | None]:
    found = await cluster.topics(names)
    return {name: found.get(name) for name in names}
