"""Read the offsets of partitions from their leaders, with ListOffsets."""

import asyncio
from collections.abc import Collection
from typing import NamedTuple, TypeVar

from clusterlink_engine.base.errors import ProtocolViolationError, Side
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection, choose_version
from clusterlink_engine.wire.protocol import fetch, list_offsets
from clusterlink_engine.wire.protocol.types import TopicPartition, by_topic

# Replica ids in ListOffsets: with -1, the result is limited to the high watermark. Below -2, only
# the leader responds, and does not stop at the high watermark. With -2, followers respond too, with a
# wrong log end.
_AS_CONSUMER, _AS_LEADER_ONLY = -1, -3
_LATEST, _EARLIEST = -1, -2


Response = TypeVar("Response")


class LogEnd(NamedTuple):
    """Offset of a partition's log, or Kafka's error code."""

    offset: int
    error: int


async def log_ends(cluster: Cluster, node: int, partitions: Collection[TopicPartition]) -> dict[TopicPartition, LogEnd]:
    """Return the log end offsets from the leader, including uncommitted records."""
    return await _list_offsets(cluster, node, partitions, _LATEST, _AS_LEADER_ONLY)


async def high_watermarks(
    cluster: Cluster, node: int, partitions: Collection[TopicPartition]
) -> dict[TopicPartition, LogEnd]:
    """Return the high watermarks from the leader, below which all records are committed."""
    return await _list_offsets(cluster, node, partitions, _LATEST, _AS_CONSUMER)


async def log_starts(
    cluster: Cluster, node: int, partitions: Collection[TopicPartition]
) -> dict[TopicPartition, LogEnd]:
    """Return the log start offsets from the leader."""
    return await _list_offsets(cluster, node, partitions, _EARLIEST, _AS_CONSUMER)


async def last_stable_offsets(
    cluster: Cluster, node: int, partitions: Collection[TopicPartition]
) -> dict[TopicPartition, LogEnd]:
    """Return the last stable offsets from the leader, below which all transactions are finished."""
    return await _list_offsets(cluster, node, partitions, _LATEST, _AS_CONSUMER, isolation=fetch.READ_COMMITTED)


async def offsets_at(
    cluster: Cluster, node: int, partitions: Collection[TopicPartition], timestamp: int
) -> dict[TopicPartition, LogEnd]:
    """Return the offset of the first record at or after a time in milliseconds, or -1 if there is none."""
    return await _list_offsets(cluster, node, partitions, timestamp, _AS_CONSUMER)


async def _list_offsets(
    cluster: Cluster,
    node: int,
    partitions: Collection[TopicPartition],
    timestamp: int,
    replica_id: int,
    *,
    isolation: int = fetch.READ_UNCOMMITTED,
) -> dict[TopicPartition, LogEnd]:
    connection = await cluster.controlled(node, list_offsets.API_KEY)
    await connection.drain()
    view = await _ask_offsets(connection, partitions, timestamp, replica_id, isolation)
    return read_offsets(connection, view, partitions)


def ask_log_ends(
    connection: Connection, partitions: Collection[TopicPartition], *, timeout: float
) -> asyncio.Future[memoryview]:
    """Send the request of `log_ends` over an open connection to the leader. See `Connection.send`."""
    return _ask_offsets(connection, partitions, _LATEST, _AS_LEADER_ONLY, fetch.READ_UNCOMMITTED, timeout)


def _ask_offsets(
    connection: Connection,
    partitions: Collection[TopicPartition],
    timestamp: int,
    replica_id: int,
    isolation: int,
    timeout: float | None = None,
) -> asyncio.Future[memoryview]:
    version = choose_version(connection, list_offsets.API_KEY, list_offsets.LOWEST, list_offsets.HIGHEST)
    body = list_offsets.encode(
        version, by_topic(partitions), timestamp=timestamp, replica_id=replica_id, isolation=isolation
    )
    flexible = version >= list_offsets.FLEXIBLE
    return connection.send(list_offsets.API_KEY, version, [body], flexible=flexible, timeout=timeout)


def read_offsets(
    connection: Connection, response: memoryview, partitions: Collection[TopicPartition]
) -> dict[TopicPartition, LogEnd]:
    """Decode the response to `ask_log_ends`.

    Raises:
        ProtocolViolationError: The response is malformed, or does not contain all partitions.
    """
    version = choose_version(connection, list_offsets.API_KEY, list_offsets.LOWEST, list_offsets.HIGHEST)
    try:
        found = list_offsets.decode(version, response, len(partitions))
    except Exception as error:
        raise connection.violated(f"sent an undecodable ListOffsets response ({error})") from error
    ends = {(entry.topic, entry.partition): LogEnd(entry.offset, entry.error) for entry in found}
    return complete(connection.side, "ListOffsets", partitions, ends)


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
