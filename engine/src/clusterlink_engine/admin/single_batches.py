"""Fetch and search single batches of a partition, independently of the data path."""

import asyncio
from collections.abc import Mapping, Sequence
from typing import NamedTuple
from weakref import WeakKeyDictionary

from clusterlink_engine.admin.joint_requests import jointly
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import Side
from clusterlink_engine.core.batch_header import BatchHeader
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection, choose_version
from clusterlink_engine.wire.error_codes import UNKNOWN_SERVER_ERROR, broker_error
from clusterlink_engine.wire.metadata import NO_TOPIC_ID
from clusterlink_engine.wire.protocol import fetch
from clusterlink_engine.wire.protocol.types import TopicPartition
from clusterlink_engine.wire.records import batch, record

_SCAN_BYTES = 1024 * 1024

# Bytes of a partition in a joint request, and the same if only one batch is wanted. A larger batch takes its own request.
_JOINT_BYTES, _HEADER_BYTES = 128 * 1024, 16 * 1024

# Such requests to a broker at the same time.
_ALONE = 32
_alone: WeakKeyDictionary[Cluster, dict[int, asyncio.Semaphore]] = WeakKeyDictionary()

# Offset and length, with which each batch begins in every format.
_LOG_OVERHEAD = 12

# Quotas are measured over eleven seconds, and callers of the API wait for a minute.
_THROTTLED_RETRIES, _MAX_PAUSE_SECONDS = 4, 11.0


class LogOffset(NamedTuple):
    """Offset in a partition. `topic_id` is a UUID in hexadecimal digits."""

    topic: str
    topic_id: str
    partition: int
    offset: int


async def batches_at(
    cluster: Cluster, node: int, offsets: Sequence[LogOffset]
) -> dict[TopicPartition, BatchHeader | int | None]:
    """Read the headers of the batches at certain offsets, one for each partition.

    If compaction has removed the batch at an offset, the next batch is returned.

    Returns:
        Header by partition. None if there is no batch, or Kafka's error code.

    Raises:
        KafkaError: The request failed.
    """

    async def header(at: LogOffset) -> tuple[TopicPartition, BatchHeader | int | None]:
        code, entry = await fetch_jointly(cluster, node, at, _HEADER_BYTES)
        return (at.topic, at.partition), code or (batch.peek(entry.records) if entry is not None else None)

    return dict(await all_of(map(header, offsets)))


async def fetch_jointly(
    cluster: Cluster, node: int, at: LogOffset, size: int, isolation: int = fetch.READ_UNCOMMITTED
) -> tuple[int, fetch.FetchedPartition | None]:
    """Fetch one partition together with those of other callers, and return the error code too. See `fetch_one`.

    Raises:
        KafkaError: The request failed.
    """
    requests = jointly(_fetch_all, cluster, node, isolation, at.topic_id != NO_TOPIC_ID)
    if (entry := await requests.ask(f"{at.topic}/{at.partition}", (at, min(size, _JOINT_BYTES)))) is not None:
        return entry.error, entry
    # Only the first batch of a response may exceed the size limit.
    async with _alone.setdefault(cluster, {}).setdefault(node, asyncio.Semaphore(_ALONE)):
        return await _fetch_at(await cluster.controlled(node, fetch.API_KEY), at, size, isolation)


async def _fetch_all(
    cluster: Cluster,
    node: int,
    isolation: int,
    by_id: bool,
    wanted: Mapping[str, tuple[LogOffset, int]],
) -> dict[str, fetch.FetchedPartition | None]:
    """Return the partitions by the names of `wanted`. None for one that may have a batch which the response lacks."""
    connection = await cluster.controlled(node, fetch.API_KEY)
    asked = {name: fetch.FetchPartition(*at, size) for name, (at, size) in sorted(wanted.items())}
    response, version = (
        await _fetch(connection, list(asked.values()), isolation),
        fetch_version(connection, by_id=by_id),
    )
    entries = {(entry.topic, entry.partition): entry for entry in response.partitions if not response.error}

    def complete(partition: fetch.FetchPartition) -> fetch.FetchedPartition | None:
        entry = entries.get(partition.key(version))
        has_batch = entry is not None and _LOG_OVERHEAD + int.from_bytes(entry.records[8:_LOG_OVERHEAD]) <= len(
            entry.records
        )
        return entry if entry is not None and (entry.error or has_batch) else None

    return {name: complete(partition) for name, partition in asked.items()}


async def fetch_one(
    connection: Connection, at: LogOffset, size: int = 1, isolation: int = fetch.READ_UNCOMMITTED
) -> fetch.FetchResponse:
    """Fetch one partition without waiting. The result has at least one complete batch, if any exists.

    Raises:
        KafkaError: The request failed.
    """
    return await _fetch(connection, [fetch.FetchPartition(*at, size)], isolation)


async def _fetch(connection: Connection, wanted: Sequence[fetch.FetchPartition], isolation: int) -> fetch.FetchResponse:
    version, size = (
        fetch_version(connection, by_id=wanted[0].topic_id != NO_TOPIC_ID),
        sum(each.max_bytes for each in wanted),
    )
    body = fetch.encode(version, wanted, max_wait_ms=0, min_bytes=0, max_bytes=size, isolation=isolation)
    await connection.drain()
    most = fetch.largest_response(size)
    frame = await connection.send(fetch.API_KEY, version, [body], flexible=version >= fetch.FLEXIBLE, most=most)
    try:
        return fetch.decode(version, frame, len(wanted))
    except Exception as error:
        raise connection.violated(f"sent an undecodable Fetch response ({error})") from error


def fetch_version(connection: Connection, *, by_id: bool) -> int:
    """Return the version for Fetch requests. A broker may offer topic ids although its topics have none yet.

    Raises:
        UnsupportedClusterError: The broker offers no suitable version.
    """
    return choose_version(connection, fetch.API_KEY, fetch.LOWEST, fetch.HIGHEST if by_id else fetch.BY_ID - 1)


async def _fetch_at(
    connection: Connection, at: LogOffset, size: int, isolation: int = fetch.READ_UNCOMMITTED
) -> tuple[int, fetch.FetchedPartition | None]:
    """Fetch one partition, and return the error code too."""
    response = await fetch_one(connection, at, size, isolation)
    for _ in range(_THROTTLED_RETRIES):
        if response.partitions or response.throttle_ms <= 0:
            break
        # A broker leaves out all partitions if a quota is exceeded.
        await asyncio.sleep(min(response.throttle_ms / 1000, _MAX_PAUSE_SECONDS))
        response = await fetch_one(connection, at, size, isolation)
    entry = next(iter(response.partitions), None)
    return response.error or (entry.error if entry is not None else UNKNOWN_SERVER_ERROR), entry


async def records_at(
    connection: Connection, at: LogOffset, size: int, isolation: int = fetch.READ_UNCOMMITTED
) -> fetch.FetchedPartition:
    """Fetch one partition, and raise BrokerRefusedError for an error code."""
    return _accepted(connection.side, at, *await _fetch_at(connection, at, size, isolation))


async def records_jointly(
    cluster: Cluster, node: int, at: LogOffset, size: int, isolation: int = fetch.READ_UNCOMMITTED
) -> fetch.FetchedPartition:
    """Do the same as `records_at` with `fetch_jointly`."""
    return _accepted(cluster.side, at, *await fetch_jointly(cluster, node, at, size, isolation))


def _accepted(side: Side, at: LogOffset, code: int, entry: fetch.FetchedPartition | None) -> fetch.FetchedPartition:
    if code or entry is None:
        raise broker_error(code, f"Fetch of {at.topic}-{at.partition} at offset {at.offset}", side)
    return entry


async def find_key(cluster: Cluster, node: int, at: LogOffset, end: int, key: bytes) -> BatchHeader | None:
    """Return the first batch of a replica that has a record with a key in a range of offsets. None if there is none.

    Args:
        cluster: Cluster to read from.
        node: Node id of any broker with a replica. Followers respond too (KIP-392).
        at: First offset.
        end: Offset to stop before.
        key: Key that is long and random enough to be searched in the raw bytes of the records.

    Raises:
        KafkaError: The request failed.
        TornBatchError: A batch is damaged.
    """
    connection = await cluster.open(node)
    try:
        while at.offset < end:
            found = await records_at(connection, at, _SCAN_BYTES)
            batches = batch.split(found.records)
            for fetched in batches:
                if fetched.header.base_offset < end and fetched.header.records and record.has_bytes(fetched, key):
                    return fetched.header
            if not batches:
                return None  # The log has no more batches.
            if batches[-1].header.last_offset < at.offset:
                raise connection.violated(f"returned batches below the requested offset {at.offset}")
            at = at._replace(offset=batches[-1].header.last_offset + 1)
    finally:
        connection.close()
    return None
