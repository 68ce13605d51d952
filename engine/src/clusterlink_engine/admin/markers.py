"""Read and write transaction markers, independently of the data path: WriteTxnMarkers (API key 27, KIP-98)."""

from collections.abc import Mapping
from contextlib import closing

from kafka.protocol.producer.transaction import WriteTxnMarkersRequest, WriteTxnMarkersResponse

from clusterlink_engine.admin.single_batches import LogOffset, fetch_one
from clusterlink_engine.base.aio import run_all
from clusterlink_engine.core.batch_header import CONTROL_BIT
from clusterlink_engine.core.events import NO_MARKER
from clusterlink_engine.wire.cluster import Cluster, as_many
from clusterlink_engine.wire.connection import Connection
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.protocol.types import TopicPartition
from clusterlink_engine.wire.protocol.write_txn_markers import HIGHEST, LOWEST, Marker
from clusterlink_engine.wire.records import batch

# Size of a fetch. It has room for about 800 markers.
_FETCH_BYTES = 64 * 1024

# Searches at the same time. Each takes some round trips, and no partition is copied before all have ended.
_SEARCHES = 16


async def marker_ids(cluster: Cluster, node: int, at: LogOffset, end: int) -> frozenset[int] | int | None:
    """Read who wrote the markers from an offset to `end` (exclusive).

    Returns:
        Their producer ids, and NO_MARKER if an offset has no marker. Kafka's error code if it refused. None if
        the broker did not return all offsets, for example because of a quota.

    Raises:
        KafkaError: The request failed.
    """
    with closing(await cluster.open(node)) as connection:
        return await _marker_ids(connection, at, end)


async def run_starts(cluster: Cluster, node: int, lowest: Mapping[LogOffset, int]) -> dict[TopicPartition, int | None]:
    """Find the first of the consecutive markers that end with a given one.

    Args:
        cluster: Cluster to read from.
        node: Node id of the partitions' leader.
        lowest: For one marker of each partition, the offset at which the search ends.

    Returns:
        Offset by partition. None if the broker did not return the batches.

    Raises:
        KafkaError: The request failed.
    """
    found: dict[TopicPartition, int | None] = {}
    wanted = iter(lowest.items())

    async def search() -> None:
        with closing(await cluster.open(node)) as connection:
            for at, first in wanted:
                found[at.topic, at.partition] = await _run_start(connection, at, first)

    await run_all([search() for _ in range(min(len(lowest), _SEARCHES))])
    return found


async def _run_start(connection: Connection, at: LogOffset, lowest: int) -> int | None:
    step = 1  # A log cannot be read backwards, and most runs are short. So this is an exponential search.
    while step and at.offset > lowest:
        before = at._replace(offset=max(at.offset - step, lowest))
        ids = await _marker_ids(connection, before, at.offset)
        if not isinstance(ids, frozenset):
            return None
        at, step = (at, step // 2) if NO_MARKER in ids else (before, step * 2)
    return at.offset


async def _marker_ids(connection: Connection, at: LogOffset, end: int) -> frozenset[int] | int | None:
    found: set[int] = set()
    while at.offset < end:
        response = await fetch_one(connection, at, _FETCH_BYTES)
        entry = next(iter(response.partitions), None)
        if entry is None or response.error or entry.error:
            return response.error or (entry.error if entry is not None else None)
        try:
            headers = [fetched.header for fetched in batch.split(entry.records)][: end - at.offset]
        except batch.TornBatchError as error:
            raise connection.violated(f"sent a damaged batch of {at.topic}-{at.partition} ({error})") from error
        if not headers:
            return None
        for offset, header in enumerate(headers, at.offset):
            if not header.attributes & CONTROL_BIT or not header.base_offset == header.last_offset == offset:
                return frozenset({*found, NO_MARKER})
            found.add(header.producer_id)
        at = at._replace(offset=at.offset + len(headers))
    return frozenset(found)


async def write_marker(cluster: Cluster, node: int, marker: Marker, times: int = 1) -> None:
    """Write a marker to one partition, once or several times in one request.

    Raises:
        BrokerRefusedError: The marker was not written.
        KafkaError: The request failed. The marker may have been written.
    """
    ((name, index),) = marker.partitions
    marker_class = WriteTxnMarkersRequest.WritableTxnMarker
    entry = marker_class(
        producer_id=marker.producer_id,
        producer_epoch=marker.epoch,
        transaction_result=False,
        topics=[marker_class.WritableTxnMarkerTopic(name=name, partition_indexes=[index])],
        coordinator_epoch=marker.generation,
    )
    response = await cluster.call(
        node, WriteTxnMarkersRequest(markers=[entry] * times), WriteTxnMarkersResponse, (LOWEST, HIGHEST)
    )
    codes = [
        partition.error_code for result in response.markers for topic in result.topics for partition in topic.partitions
    ]
    # Apache Kafka merges the results of equal markers, and other brokers do not.
    if code := max(codes if len(codes) == times else as_many(cluster, "WriteTxnMarkers", codes, 1), key=abs):
        raise broker_error(code, f"Writing a marker to {name}-{index}", cluster.side)


async def offers_markers(cluster: Cluster, node: int = -1) -> bool:
    """Return whether a broker offers WriteTxnMarkers to clients at all. The node id -1 means any broker.

    Raises:
        KafkaError: The broker could not be reached.
    """
    return await cluster.offers(node, WriteTxnMarkersRequest.API_KEY)


async def may_write_markers(cluster: Cluster, topic: str) -> bool:
    """Return whether a cluster offers markers and allows the engine to write them, without writing one.

    Args:
        cluster: Cluster to test, through any broker.
        topic: Name of any topic. The marker is for partition 2^31 - 1, which cannot exist.

    Raises:
        KafkaError: No broker could be reached.
    """
    if not await offers_markers(cluster):
        return False
    marker_class = WriteTxnMarkersRequest.WritableTxnMarker
    nowhere = marker_class.WritableTxnMarkerTopic(name=topic, partition_indexes=[2**31 - 1])
    marker = marker_class(
        producer_id=0, producer_epoch=0, transaction_result=False, topics=[nowhere], coordinator_epoch=0
    )
    response = await cluster.call(
        -1, WriteTxnMarkersRequest(markers=[marker]), WriteTxnMarkersResponse, (LOWEST, HIGHEST)
    )
    return all(
        partition.error_code != Code.CLUSTER_AUTHORIZATION_FAILED
        for result in response.markers
        for found in result.topics
        for partition in found.partitions
    )
