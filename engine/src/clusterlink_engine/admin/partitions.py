"""Read the offsets of partitions from their leaders.

ListOffsets shows a consumer nothing above the high watermark. So the log end is read as the end of the current leader
epoch, with OffsetForLeaderEpoch. Only the leader responds to it, and DESCRIBE on the topic is enough. The request also
names that epoch as the one that the leader must have. Otherwise a stale epoch would return the end of an earlier one.
"""

import asyncio
from collections.abc import Collection
from typing import NamedTuple, TypeVar

from clusterlink_engine.admin.single_batches import LogOffset, fetch_jointly
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import ProtocolViolationError, Side
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection, choose_version
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.metadata import NO_TOPIC_ID
from clusterlink_engine.wire.protocol import epoch_ends, fetch, list_offsets
from clusterlink_engine.wire.protocol.types import TopicPartition, by_topic

LOG_END_REQUEST = "OffsetForLeaderEpoch"
"""Name of the request that reads log ends, for messages."""

_FIRST_EPOCH = 0
_OTHER_EPOCH = frozenset({Code.FENCED_LEADER_EPOCH, Code.UNKNOWN_LEADER_EPOCH})
_LATEST, _EARLIEST = -1, -2


Response = TypeVar("Response")


class LogEnd(NamedTuple):
    """Offset of a partition's log, or Kafka's error code."""

    offset: int
    error: int


async def log_ends(cluster: Cluster, node: int, partitions: Collection[TopicPartition]) -> dict[TopicPartition, LogEnd]:
    """Return the log end offsets from the leader, including records that are not replicated yet."""
    if not await cluster.offers(node, epoch_ends.API_KEY):
        return await _ends_without_epochs(cluster, node, partitions)
    ends = await _epoch_ends(cluster, node, partitions)
    if stale := [key for key in partitions if ends[key].error in _OTHER_EPOCH]:
        await _learn_epochs(cluster, node, stale)
        ends |= await _epoch_ends(cluster, node, stale)
    if unrecorded := [key for key in partitions if ends[key].error == Code.OFFSET_NOT_AVAILABLE]:
        ends |= await _ends_without_epochs(cluster, node, unrecorded)
    return ends


def ask_log_ends(
    cluster: Cluster, connection: Connection, partitions: Collection[TopicPartition], timeout: float | None = None
) -> asyncio.Future[memoryview]:
    """Request log ends over an open connection to the leader, behind its earlier requests. See `Connection.send`.

    A partition whose leader epoch has changed since the last call of `log_ends` gets an error.
    """
    version = _version_for_ends(connection)
    body = epoch_ends.encode(version, {key: cluster.leader_epochs.get(key, _FIRST_EPOCH) for key in partitions})
    flexible = version >= epoch_ends.FLEXIBLE
    return connection.send(epoch_ends.API_KEY, version, [body], flexible=flexible, timeout=timeout)


def read_log_ends(
    connection: Connection, response: memoryview, partitions: Collection[TopicPartition]
) -> dict[TopicPartition, LogEnd]:
    """Decode the response to `ask_log_ends`. A log that does not record its epoch gets OFFSET_NOT_AVAILABLE.

    Raises:
        ProtocolViolationError: The response is malformed, or does not contain all partitions.
    """
    version = _version_for_ends(connection)
    try:
        found = epoch_ends.decode(version, response, len(partitions))
    except Exception as error:
        raise connection.violated(f"sent an undecodable {LOG_END_REQUEST} response ({error})") from error
    ends: dict[TopicPartition, LogEnd] = {}
    for topic, index, offset, code in found:
        is_unrecorded = not code and offset < 0
        ends[topic, index] = LogEnd(offset, Code.OFFSET_NOT_AVAILABLE if is_unrecorded else code)
    return complete(connection.side, LOG_END_REQUEST, partitions, ends)


def _version_for_ends(connection: Connection) -> int:
    return choose_version(connection, epoch_ends.API_KEY, epoch_ends.LOWEST, epoch_ends.HIGHEST)


async def _epoch_ends(
    cluster: Cluster, node: int, partitions: Collection[TopicPartition]
) -> dict[TopicPartition, LogEnd]:
    connection = await cluster.controlled(node, epoch_ends.API_KEY)
    await connection.drain()
    return read_log_ends(connection, await ask_log_ends(cluster, connection, partitions), partitions)


async def _learn_epochs(cluster: Cluster, node: int, partitions: Collection[TopicPartition]) -> None:
    """Take the epochs from the leader itself, because the metadata of other brokers can be stale."""
    topics = (await cluster.metadata_at(node, {name for name, _ in partitions})).topics
    for name, index in partitions:
        partition = topics[name].partitions.get(index) if name in topics else None
        if partition is not None and partition.leader == node:
            cluster.leader_epochs[name, index] = partition.leader_epoch


async def _ends_without_epochs(
    cluster: Cluster, node: int, partitions: Collection[TopicPartition]
) -> dict[TopicPartition, LogEnd]:
    """Return the ends of logs that have no leader epochs, such as those in the message formats 0 and 1.

    No request shows such an end to a consumer. But a Fetch behind the high watermark shows whether the log is longer. The
    result is then one offset more, so that no caller takes a mirror for complete that lacks unreplicated records.
    """

    async def end_of(key: TopicPartition, high_watermark: LogEnd) -> LogEnd:
        if high_watermark.error:
            return high_watermark
        beyond = LogOffset(key[0], NO_TOPIC_ID, key[1], high_watermark.offset + 1)
        code, _ = await fetch_jointly(cluster, node, beyond, 1)
        return high_watermark if code == Code.OFFSET_OUT_OF_RANGE else LogEnd(beyond.offset, code)

    watermarks = await high_watermarks(cluster, node, partitions)
    return dict(zip(partitions, await all_of(end_of(key, watermarks[key]) for key in partitions), strict=True))


async def high_watermarks(
    cluster: Cluster, node: int, partitions: Collection[TopicPartition]
) -> dict[TopicPartition, LogEnd]:
    """Return the high watermarks from the leader, below which all records are committed."""
    return await _list_offsets(cluster, node, partitions, _LATEST)


async def log_starts(
    cluster: Cluster, node: int, partitions: Collection[TopicPartition]
) -> dict[TopicPartition, LogEnd]:
    """Return the log start offsets from the leader."""
    return await _list_offsets(cluster, node, partitions, _EARLIEST)


async def last_stable_offsets(
    cluster: Cluster, node: int, partitions: Collection[TopicPartition]
) -> dict[TopicPartition, LogEnd]:
    """Return the last stable offsets from the leader, below which all transactions are finished."""
    return await _list_offsets(cluster, node, partitions, _LATEST, fetch.READ_COMMITTED)


async def offsets_at(
    cluster: Cluster, node: int, partitions: Collection[TopicPartition], timestamp: int
) -> dict[TopicPartition, LogEnd]:
    """Return the offset of the first record at or after a time in milliseconds, or -1 if there is none."""
    return await _list_offsets(cluster, node, partitions, timestamp)


async def _list_offsets(
    cluster: Cluster,
    node: int,
    partitions: Collection[TopicPartition],
    timestamp: int,
    isolation: int = fetch.READ_UNCOMMITTED,
) -> dict[TopicPartition, LogEnd]:
    connection = await cluster.controlled(node, list_offsets.API_KEY)
    await connection.drain()
    version = choose_version(connection, list_offsets.API_KEY, list_offsets.LOWEST, list_offsets.HIGHEST)
    body = list_offsets.encode(version, by_topic(partitions), timestamp=timestamp, isolation=isolation)
    response = await connection.send(list_offsets.API_KEY, version, [body], flexible=version >= list_offsets.FLEXIBLE)
    try:
        found = list_offsets.decode(version, response, len(partitions))
    except Exception as error:
        raise connection.violated(f"sent an undecodable ListOffsets response ({error})") from error
    offsets = {(entry.topic, entry.partition): LogEnd(entry.offset, entry.error) for entry in found}
    return complete(connection.side, "ListOffsets", partitions, offsets)


def complete(
    side: Side, what: str, asked: Collection[TopicPartition], responses: dict[TopicPartition, Response]
) -> dict[TopicPartition, Response]:
    """Return the results after checking that there is one for each requested partition.

    Raises:
        ProtocolViolationError: A partition is missing.
    """
    for name, index in asked:
        if (name, index) not in responses:
            raise ProtocolViolationError(
                f"A broker of the {side} cluster did not include {name}-{index} in its {what} response.", side=side
            )
    return responses
