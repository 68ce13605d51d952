"""Read an offset of each partition of a topic from its leaders."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from functools import lru_cache, partial

from clusterlink_engine.admin import partitions as logs
from clusterlink_engine.admin.joint_requests import jointly
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import (
    BrokerRefusedError,
    KafkaError,
    is_retriable,
)
from clusterlink_engine.base.retries import Delays
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_engine.wire.protocol.types import TopicPartition

# Time for which a broker is asked again that does not know yet that it is the leader. Callers of
# the API wait for this.
_LEADER_SECONDS = 5.0

_Partitions = Collection[TopicPartition]
_LogEnds = dict[TopicPartition, logs.LogEnd]
OffsetReader = Callable[[Cluster, int, _Partitions], Awaitable[_LogEnds]]


async def read_offsets(cluster: Cluster, topic: TopicInfo, reader: OffsetReader) -> dict[int, int]:
    """Return an offset of each partition of a topic, read from the leaders by a function of `partitions`.

    If a leader has moved, or has just been elected and does not know it yet, the request is
    repeated for a while.

    Raises:
        KafkaError: A request failed.
    """
    backoff = Delays(longest=1.0)
    waiting_until = asyncio.get_running_loop().time() + _LEADER_SECONDS
    while True:
        try:
            return await _read_offsets_once(cluster, topic, reader)
        except BrokerRefusedError as error:
            if not is_retriable(error) or asyncio.get_running_loop().time() > waiting_until:
                raise
        await backoff.wait()
        found = (await cluster.metadata([topic.name])).topics.get(topic.name)
        if found is not None and not found.error and found.topic_id == topic.topic_id:
            topic = found


async def _read_offsets_once(cluster: Cluster, topic: TopicInfo, reader: OffsetReader) -> dict[int, int]:
    offsets: dict[int, int] = {}
    by_leader: dict[int, list[TopicPartition]] = {}
    for index, partition in topic.partitions.items():
        if partition.leader < 0:
            raise broker_error(Code.LEADER_NOT_AVAILABLE, f"Reading an offset of {topic.name}-{index}", cluster.side)
        by_leader.setdefault(partition.leader, []).append((topic.name, index))
    for response in await all_of(reader(cluster, leader, partitions) for leader, partitions in by_leader.items()):
        for (_, index), found in response.items():
            if found.error:
                raise broker_error(found.error, f"Reading an offset of {topic.name}-{index}", cluster.side)
            offsets[index] = found.offset
    return offsets


async def read_jointly(cluster: Cluster, topic: TopicInfo, reader: OffsetReader) -> dict[int, int]:
    """Return what `read_offsets` returns, but share the requests with callers that read other topics.

    Raises:
        KafkaError: A request failed.
    """

    async def ask(_: Cluster, node: int, partitions: _Partitions) -> _LogEnds:
        return await _ask_jointly(cluster, reader, node, topic.name, partitions)

    return await read_offsets(cluster, topic, ask)


async def log_ends_at(cluster: Cluster, node: int, topic: TopicInfo) -> dict[int, int]:
    """Return the log end offsets of the partitions that a broker leads, without those that it refuses.

    Raises:
        KafkaError: The request failed.
    """
    led = [(topic.name, index) for index, partition in topic.partitions.items() if partition.leader == node]
    found = await _ask_jointly(cluster, logs.log_ends, node, topic.name, led)
    return {index: end.offset for (_, index), end in found.items() if not end.error}


async def reachable_log_ends(cluster: Cluster, topic: TopicInfo) -> dict[int, int]:
    """Return the log end offset of each partition whose leader responds. Others are missing."""
    by_leader: dict[int, list[TopicPartition]] = {}
    for index, partition in topic.partitions.items():
        if partition.leader >= 0:
            by_leader.setdefault(partition.leader, []).append((topic.name, index))
    ends: dict[int, int] = {}
    for leader, partitions in by_leader.items():
        with suppress(KafkaError):
            found = await _ask_jointly(cluster, logs.log_ends, leader, topic.name, partitions)
            ends |= {index: end.offset for (_, index), end in found.items() if not end.error}
    return ends


@lru_cache(maxsize=64)
def at_time(timestamp: int) -> OffsetReader:
    """Return the same reader for the same time, so that its callers share their requests."""
    return partial(logs.offsets_at, timestamp=timestamp)


async def _ask_jointly(
    cluster: Cluster, reader: OffsetReader, node: int, topic: str, partitions: _Partitions
) -> _LogEnds:
    return await jointly(_read_at, cluster, reader, node).ask(topic, partitions)


async def _read_at(
    cluster: Cluster, reader: OffsetReader, node: int, topics: Mapping[str, _Partitions]
) -> dict[str, _LogEnds]:
    found = await reader(cluster, node, [key for partitions in topics.values() for key in partitions])
    return {name: {key: found[key] for key in partitions} for name, partitions in topics.items()}
