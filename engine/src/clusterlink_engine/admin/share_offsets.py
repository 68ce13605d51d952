"""Start offsets of share groups (KIP-932): read them, and set them for groups without members.

All records below the start offset are processed. Some above it may be, too, but no request shows which. So a group that
continues at a copied start offset gets these records again.
"""

from collections.abc import Collection, Container
from typing import Any

from clusterlink_engine.admin.consumer_groups import chunks
from clusterlink_engine.admin.group_offsets import UNDECIDED, Committed, Offsets, by_topic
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

_DESCRIBE_SHARE_GROUP_OFFSETS = (0, 0)  # API key 90
_ALTER_SHARE_GROUP_OFFSETS = (0, 0)  # API key 91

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
    found: dict[str, Offsets] = {}
    errors: dict[str, int] = {}
    for some in chunks(groups):
        response = await cluster.call(
            node, _describe(some), DescribeShareGroupOffsetsResponse, _DESCRIBE_SHARE_GROUP_OFFSETS
        )
        for group in response.groups:
            if group.group_id in some and group.error_code:
                errors[group.group_id] = group.error_code
            elif group.group_id in some:
                found[group.group_id] = _offsets_of(group, topics)
    return found, errors


async def read_start_offsets(connection: Connection, group: str) -> Offsets | None:
    """Read all start offsets of one share group over an existing connection. None if the coordinator rejected that.

    Raises:
        KafkaError: The request failed.
    """
    request = _describe([group])
    version = choose_version(connection, request.API_KEY, *_DESCRIBE_SHARE_GROUP_OFFSETS)
    response = await rpc.call(connection, request, DescribeShareGroupOffsetsResponse, version)
    return next((_offsets_of(one) for one in response.groups if one.group_id == group and not one.error_code), None)


def started(offsets: Offsets) -> Offsets:
    """Return the start offsets without the partitions from which no member has fetched."""
    return {key: value for key, value in offsets.items() if value != NOT_STARTED}


def _describe(groups: Collection[str]) -> Any:
    wanted = [DescribeShareGroupOffsetsRequest.Group(group_id=group, topics=None) for group in groups]
    return DescribeShareGroupOffsetsRequest(groups=wanted)


def _offsets_of(group: Any, topics: Container[str] | None = None) -> Offsets:
    return {
        (topic.topic_name, one.partition_index): (
            UNDECIDED if one.error_code else NOT_STARTED if one.start_offset < 0 else Committed(one.start_offset, "")
        )
        for topic in group.topics
        if topics is None or topic.topic_name in topics
        for one in topic.partitions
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
        (topic.topic_name, one.partition_index): one.error_code
        for topic in response.responses
        for one in topic.partitions
    }
    # Kafka 4.1 ignores the topics of the request, and responds without any partition or error.
    return {key: response.error_code or codes.get(key, Code.UNSUPPORTED_VERSION) for key in offsets}
