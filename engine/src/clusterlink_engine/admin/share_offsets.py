"""Start offsets of share groups (KIP-932): read them, and set them for groups without members.

All records below the start offset are processed. Some above it may be, too, but no request of a client shows which. So a
group that continues at a copied start offset gets these records again.

A broker stores an acknowledgement with the start offset from before it. So the start offset that it reports stays below
the last acknowledged records, even if the group has finished. Only the lag shows that (KIP-1226).
"""

import asyncio
from collections.abc import Collection, Container, Iterator
from contextlib import suppress
from functools import partial
from typing import Any

from clusterlink_engine.admin.consumer_groups import chunks
from clusterlink_engine.admin.group_offsets import UNDECIDED, Committed, Offsets, by_topic
from clusterlink_engine.admin.partitions import high_watermarks
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.wire import rpc
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection, choose_version
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.protocol.messages import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
)
from clusterlink_engine.wire.protocol.types import TopicPartition

_DESCRIBE_SHARE_GROUP_OFFSETS = (0, 1)  # API key 90; version 1 has the lag
_ALTER_SHARE_GROUP_OFFSETS = (0, 0)  # API key 91

# Time limit for the log ends of one leader, so that a dead one does not delay all groups.
_LEADER_SECONDS = 2.0

NOT_STARTED = Committed(0, "not started")
"""Start offset of a partition that the group has, but from which no member has fetched yet."""


async def has_share_groups(cluster: Cluster, node: int) -> bool:
    """Return whether a broker offers the requests for start offsets, as Kafka does from version 4.1 on.

    Raises:
        KafkaError: The broker is unreachable.
    """
    return await cluster.offers(node, AlterShareGroupOffsetsRequest.API_KEY)


async def fetch_start_offsets(
    cluster: Cluster, node: int, groups: Collection[str], topics: Container[str] | None = None
) -> tuple[dict[str, Offsets], dict[str, int]]:
    """Read the start offsets of share groups on some topics from their coordinator.

    Returns:
        Offsets by group and partition, and Kafka's error code for each rejected group. An offset is UNDECIDED if the
        share coordinator did not return it.

    Raises:
        KafkaError: The request failed.
    """
    found, errors, _ = await _fetch(cluster, node, groups, topics)
    return found, errors


async def fetch_positions(
    cluster: Cluster, node: int, groups: Collection[str], topics: Container[str] | None = None
) -> tuple[dict[str, Offsets], dict[str, int]]:
    """Read start offsets like `fetch_start_offsets`, but return the log end where a group has processed everything.

    Raises:
        KafkaError: The request failed.
    """
    found, errors, finished = await _fetch(cluster, node, groups, topics)
    if not finished:
        return found, errors
    # A lag of 0 proves nothing about later records, so it has to be read after the log ends.
    ends = await _log_ends(cluster, {key for _, key in finished})
    found, errors, finished = await _fetch(cluster, node, groups, topics)
    for group, key in finished:
        if ends.get(key, 0) > found[group][key].offset:
            found[group][key] = Committed(ends[key], "")
    return found, errors


async def _fetch(
    cluster: Cluster, node: int, groups: Collection[str], topics: Container[str] | None
) -> tuple[dict[str, Offsets], dict[str, int], set[tuple[str, TopicPartition]]]:
    """Return start offsets and error codes by group, and each group and partition without lag."""
    found: dict[str, Offsets] = {}
    errors: dict[str, int] = {}
    finished: set[tuple[str, TopicPartition]] = set()
    for some in chunks(groups):
        response = await cluster.call(
            node, _describe(some), DescribeShareGroupOffsetsResponse, _DESCRIBE_SHARE_GROUP_OFFSETS
        )
        for name, group in {group.group_id: group for group in response.groups if group.group_id in some}.items():
            if group.error_code:
                errors[name] = group.error_code
            else:
                found[name] = _offsets_of(group, topics)
                finished.update((name, key) for key in _without_lag(group) if key in found[name])
    return found, errors, finished


def _without_lag(group: Any) -> Iterator[TopicPartition]:
    for topic in group.topics:
        for partition in topic.partitions:
            if not partition.error_code and partition.start_offset >= 0 and partition.lag == 0:
                yield topic.topic_name, partition.partition_index


async def _log_ends(cluster: Cluster, partitions: Collection[TopicPartition]) -> dict[TopicPartition, int]:
    """Return high watermarks. Those whose leader does not respond in time are missing."""
    by_leader: dict[int, list[TopicPartition]] = {}
    for name, topic in (await cluster.hedged(partial(cluster.topics, {name for name, _ in partitions}))).items():
        for index, partition in topic.partitions.items():
            if (name, index) in partitions and partition.leader >= 0:
                by_leader.setdefault(partition.leader, []).append((name, index))

    async def ask(leader: int) -> dict[TopicPartition, int]:
        with suppress(KafkaError, TimeoutError):
            ends = await asyncio.wait_for(high_watermarks(cluster, leader, by_leader[leader]), _LEADER_SECONDS)
            return {key: end.offset for key, end in ends.items() if not end.error}
        return {}

    return {key: end for ends in await all_of(list(map(ask, by_leader))) for key, end in ends.items()}


async def read_start_offsets(connection: Connection, group: str) -> Offsets | None:
    """Read all start offsets of one share group over an existing connection. None if the coordinator rejected that.

    Raises:
        KafkaError: The request failed.
    """
    request = _describe([group])
    version = choose_version(connection, request.API_KEY, *_DESCRIBE_SHARE_GROUP_OFFSETS)
    response = await rpc.call(connection, request, DescribeShareGroupOffsetsResponse, version)
    return next(
        (_offsets_of(result) for result in response.groups if result.group_id == group and not result.error_code), None
    )


def started(offsets: Offsets) -> Offsets:
    """Return the start offsets without the partitions from which no member has fetched."""
    return {key: value for key, value in offsets.items() if value != NOT_STARTED}


def _describe(groups: Collection[str]) -> Any:
    wanted = [DescribeShareGroupOffsetsRequest.Group(group_id=group, topics=None) for group in groups]
    return DescribeShareGroupOffsetsRequest(groups=wanted)


def _offsets_of(group: Any, topics: Container[str] | None = None) -> Offsets:
    return {
        (topic.topic_name, partition.partition_index): (
            UNDECIDED
            if partition.error_code
            else NOT_STARTED
            if partition.start_offset < 0
            else Committed(partition.start_offset, "")
        )
        for topic in group.topics
        if topics is None or topic.topic_name in topics
        for partition in topic.partitions
    }


async def alter_start_offsets(connection: Connection, group: str, offsets: Offsets) -> dict[TopicPartition, int]:
    """Set start offsets of a share group, and return Kafka's error code for each partition.

    The group is created if necessary. The error is NON_EMPTY_GROUP if it has members.

    Raises:
        KafkaError: The request failed. The offsets may have been set.
    """
    topic_class = AlterShareGroupOffsetsRequest.Topic
    topics = [
        topic_class(
            topic_name=topic,
            partitions=[
                topic_class.Partition(partition_index=index, start_offset=start.offset)
                for index, start in partitions.items()
            ],
        )
        for topic, partitions in by_topic(offsets).items()
    ]
    request = AlterShareGroupOffsetsRequest(group_id=group, topics=topics)
    version = choose_version(connection, request.API_KEY, *_ALTER_SHARE_GROUP_OFFSETS)
    response = await rpc.call(connection, request, AlterShareGroupOffsetsResponse, version)
    codes = {
        (topic.topic_name, partition.partition_index): partition.error_code
        for topic in response.responses
        for partition in topic.partitions
    }
    # Kafka 4.1 ignores the topics of the request, and responds without any partition or error.
    return {key: response.error_code or codes.get(key, Code.UNSUPPORTED_VERSION) for key in offsets}
