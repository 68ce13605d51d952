"""Read log offsets, producer states and batches of partitions, and create topics.

None of this is on the data path, so most requests use the messages of kafka-python.
"""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple, TypeVar

from kafka.protocol.admin.topics import (
    CreateTopicsRequest,
    CreateTopicsResponse,
)
from kafka.protocol.admin.transactions import DescribeProducersRequest, DescribeProducersResponse
from kafka.protocol.producer.transaction import InitProducerIdRequest, InitProducerIdResponse

from clusterlink_engine.admin.loading import when_loaded
from clusterlink_engine.core.batch_header import BatchHeader
from clusterlink_engine.core.log_ownership import LAST_EPOCH
from clusterlink_engine.errors import BrokerRefusedError, ProtocolViolationError, Side
from clusterlink_engine.wire.cluster import Cluster, as_many
from clusterlink_engine.wire.connection import Connection, choose_version
from clusterlink_engine.wire.error_codes import broker_error
from clusterlink_engine.wire.metadata import NO_TOPIC_ID, topic_id_of
from clusterlink_engine.wire.protocol import fetch, list_offsets
from clusterlink_engine.wire.protocol.types import TopicPartition, by_topic
from clusterlink_engine.wire.records import batch, record

# Replica ids in ListOffsets: with -1, the result is limited to the high watermark. Below -2, only
# the leader responds, and does not stop at the high watermark. With -2, followers respond too, with a
# wrong log end.
_AS_CONSUMER, _AS_LEADER_ONLY = -1, -3
_LATEST, _EARLIEST = -1, -2

DESCRIBE_PRODUCERS = (0, 0)  # API key 61, KIP-664
_INIT_PRODUCER_ID = (1, 4)  # API key 22, KIP-98
_CREATE_TOPICS = (7, 7)  # API key 19; version 7 returns the topic id (KIP-516)
TOPIC_TIMEOUT_MS = 30_000

# Used if the response does not contain a requested partition.
_UNKNOWN_SERVER_ERROR = -1

_PRODUCER_ID_SECONDS = 15.0
_SCAN_BYTES = 1024 * 1024

Response = TypeVar("Response")


class LogEnd(NamedTuple):
    """Offset of a partition's log, or Kafka's error code."""

    offset: int
    error: int


class LogOffset(NamedTuple):
    """Offset in a partition. `topic_id` is a UUID in hexadecimal digits."""

    topic: str
    topic_id: str
    partition: int
    offset: int


class NewTopic(NamedTuple):
    """Topic to create.

    Attributes:
        partitions: Number of partitions, at least 1.
        replication_factor: Number of replicas, or -1 for the default of the cluster.
        settings: Topic settings by name. The cluster must support all of them.
    """

    partitions: int
    replication_factor: int
    settings: Mapping[str, str]


class ProducerState(NamedTuple):
    """Producer state that a partition has stored for a producer id.

    Attributes:
        epoch: Newest epoch of the producer.
        last_sequence: Last sequence number in this epoch, or -1 if there is none.
        coordinator_epoch: Coordinator epoch of the last marker, or -1 if there is none.
    """

    epoch: int
    last_sequence: int
    coordinator_epoch: int = -1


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
    return _complete(connection.side, "ListOffsets", partitions, ends)


async def producer_states(
    cluster: Cluster, node: int, partitions: Mapping[TopicPartition, int]
) -> dict[TopicPartition, ProducerState | int | None]:
    """Return the state of a producer id in each partition, from the leader.

    Args:
        cluster: Cluster to read from.
        node: Node id of the leader.
        partitions: Producer id by partition.

    Returns:
        State by partition. None if the broker does not know the producer id (any more), or Kafka's
        error code.
    """
    topic_class = DescribeProducersRequest.TopicRequest
    request = DescribeProducersRequest(
        topics=[topic_class(name=name, partition_indexes=indexes) for name, indexes in by_topic(partitions).items()]
    )
    states: dict[TopicPartition, ProducerState | int | None] = await cluster.call(
        node, request, DescribeProducersResponse, DESCRIBE_PRODUCERS, use=partial(_states_of, partitions)
    )
    return _complete(cluster.side, "DescribeProducers", partitions, states)


def _states_of(
    partitions: Mapping[TopicPartition, int], response: Any
) -> dict[TopicPartition, ProducerState | int | None]:
    """Return the states in a response to DescribeProducers. See `producer_states`.

    Raises:
        ValueError: An epoch is out of range. It has 32 bits in the response, but only 16 in a batch.
    """
    states: dict[TopicPartition, ProducerState | int | None] = {}
    for topic in response.topics:
        for partition in topic.partitions:
            key = (topic.name, partition.partition_index)
            if key not in partitions:
                continue
            if partition.error_code:
                states[key] = int(partition.error_code)
                continue
            wanted = (producer for producer in partition.active_producers if producer.producer_id == partitions[key])
            found = next(wanted, None)
            if found is None:
                states[key] = None
            elif 0 <= found.producer_epoch <= LAST_EPOCH:
                states[key] = ProducerState(found.producer_epoch, found.last_sequence, found.coordinator_epoch)
            else:
                raise ValueError(f"the producer epoch {found.producer_epoch}")
    return states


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
    if not offsets:
        return {}
    connection = await cluster.open(node)
    try:
        found: dict[TopicPartition, BatchHeader | int | None] = {}
        for at in offsets:
            # Only the first partition of a request may exceed the size limit, so each request
            # contains one partition.
            code, entry = await _fetch_at(connection, at, 1)
            found[at.topic, at.partition] = code or (batch.peek(entry.records) if entry is not None else None)
    finally:
        connection.close()
    return found


async def fetch_one(connection: Connection, at: LogOffset, size: int = 1) -> fetch.FetchResponse:
    """Fetch one partition without waiting. The result has at least one complete batch, if any exists.

    Raises:
        KafkaError: The request failed.
    """
    version = fetch_version(connection, by_id=at.topic_id != NO_TOPIC_ID)
    wanted = fetch.FetchPartition(at.topic, at.topic_id, at.partition, at.offset, size)
    body = fetch.encode(version, [wanted], max_wait_ms=0, min_bytes=0, max_bytes=size, isolation=fetch.READ_UNCOMMITTED)
    await connection.drain()
    most = fetch.largest_response(size)
    frame = await connection.send(fetch.API_KEY, version, [body], flexible=version >= fetch.FLEXIBLE, most=most)
    try:
        return fetch.decode(version, frame, 1)
    except Exception as error:
        raise connection.violated(f"sent an undecodable Fetch response ({error})") from error


def fetch_version(connection: Connection, *, by_id: bool) -> int:
    """Return the version for Fetch requests. A broker may offer topic ids although its topics have none yet.

    Raises:
        UnsupportedClusterError: The broker offers no suitable version.
    """
    return choose_version(connection, fetch.API_KEY, fetch.LOWEST, fetch.HIGHEST if by_id else fetch.BY_ID - 1)


async def _fetch_at(connection: Connection, at: LogOffset, size: int) -> tuple[int, fetch.FetchedPartition | None]:
    """Fetch one partition, and return the error code too."""
    response = await fetch_one(connection, at, size)
    entry = next(iter(response.partitions), None)
    return response.error or (entry.error if entry is not None else _UNKNOWN_SERVER_ERROR), entry


async def _records_at(connection: Connection, at: LogOffset, size: int) -> fetch.FetchedPartition:
    """Fetch one partition, and raise BrokerRefusedError for an error code."""
    code, entry = await _fetch_at(connection, at, size)
    if code or entry is None:
        raise broker_error(code, f"Fetch of {at.topic}-{at.partition} at offset {at.offset}", connection.side)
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
            found = await _records_at(connection, at, _SCAN_BYTES)
            batches = batch.split(found.records)
            for one in batches:
                if one.header.base_offset < end and one.header.records and record.has_bytes(one, key):
                    return one.header
            if not batches:
                return None  # The log has no more batches.
            if batches[-1].header.last_offset < at.offset:
                raise connection.violated(f"returned batches below the requested offset {at.offset}")
            at = at._replace(offset=batches[-1].header.last_offset + 1)
    finally:
        connection.close()
    return None


async def init_producer_id(cluster: Cluster) -> int:
    """Return a new unique producer id without a transactional id.

    A cluster that has just started returns COORDINATOR_LOAD_IN_PROGRESS, so the request is repeated
    for a while.

    Raises:
        KafkaError: The request failed.
    """
    request = InitProducerIdRequest(
        transactional_id=None, transaction_timeout_ms=2**31 - 1, producer_id=-1, producer_epoch=-1
    )

    async def ask() -> int:
        response = await cluster.call(-1, request, InitProducerIdResponse, _INIT_PRODUCER_ID)
        if response.error_code:
            raise broker_error(response.error_code, "InitProducerId", cluster.side)
        return int(response.producer_id)

    return await when_loaded(ask, _PRODUCER_ID_SECONDS)


async def create_topics(
    cluster: Cluster, topics: Mapping[str, NewTopic], *, validate_only: bool = False
) -> dict[str, str | BrokerRefusedError]:
    """Create topics, and return the id of each one in hexadecimal digits, or its error.

    Args:
        cluster: Cluster for the new topics.
        topics: New topics by name. The controller rejects all of them if they have more than 10,000
            partitions together.
        validate_only: Whether to only check that the cluster would create the topics. The returned
            ids have no meaning then.

    Returns:
        The errors are, for example, TOPIC_ALREADY_EXISTS, INVALID_REPLICATION_FACTOR or
        POLICY_VIOLATION.

    Raises:
        ProtocolViolationError: The response is not about these topics.
        KafkaError: The request failed. The topics may have been created.
    """
    results = await _create_topics(cluster, topics, validate_only=validate_only)
    return {
        name: result if isinstance(result, BrokerRefusedError) else topic_id_of(result.topic_id)
        for name, result in results.items()
    }


async def settings_of_new(cluster: Cluster, name: str, topic: NewTopic) -> dict[str, str]:
    """Return all settings that a new topic would have, without creating it. Empty without DESCRIBE_CONFIGS (KIP-525).

    Raises:
        BrokerRefusedError: The cluster would not create the topic.
        KafkaError: The request failed.
    """
    result = (await _create_topics(cluster, {name: topic}, validate_only=True))[name]
    if isinstance(result, BrokerRefusedError):
        raise result
    return {entry.name: entry.value for entry in result.configs or () if entry.value is not None}


async def _create_topics(cluster: Cluster, topics: Mapping[str, NewTopic], *, validate_only: bool) -> dict[str, Any]:
    """Return the result of CreateTopics for each topic, or its error."""
    topic_class = CreateTopicsRequest.CreatableTopic
    config_class = topic_class.CreatableTopicConfig
    wanted = [
        topic_class(
            name=name,
            num_partitions=topic.partitions,
            replication_factor=topic.replication_factor,
            assignments=[],
            configs=[config_class(name=key, value=value) for key, value in topic.settings.items()],
        )
        for name, topic in topics.items()
    ]
    request = CreateTopicsRequest(topics=wanted, timeout_ms=TOPIC_TIMEOUT_MS, validate_only=validate_only)
    response = await cluster.call_controller(
        request, CreateTopicsResponse, _CREATE_TOPICS, lambda reply: (one.error_code for one in reply.topics)
    )
    results = {result.name: result for result in response.topics if result.name in topics}
    as_many(cluster, "CreateTopics", list(results), len(topics))
    return {
        name: broker_error(result.error_code, f'Creating the topic "{name}"', cluster.side, result.error_message)
        if result.error_code
        else result
        for name, result in results.items()
    }


async def default_replication_factor(cluster: Cluster, name: str) -> int:
    """Return the replicas that a new topic would get by default, or 0 if the cluster would not create it so.

    Raises:
        KafkaError: The request failed.
    """
    topic = CreateTopicsRequest.CreatableTopic(
        name=name, num_partitions=1, replication_factor=-1, assignments=[], configs=[]
    )
    request = CreateTopicsRequest(topics=[topic], timeout_ms=TOPIC_TIMEOUT_MS, validate_only=True)
    response = await cluster.call_controller(
        request, CreateTopicsResponse, _CREATE_TOPICS, lambda reply: (one.error_code for one in reply.topics)
    )
    return max((int(result.replication_factor) for result in response.topics if not result.error_code), default=0)


def _complete(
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
