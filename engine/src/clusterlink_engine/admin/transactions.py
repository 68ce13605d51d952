"""Transactions without data (KIP-98): every partition of a transaction gets a marker when it ends.

The engine needs the WRITE permission on the transactional id and on the topic. The coordinator
responds to the end of a transaction *before* the marker is in the log. Until the transaction is
complete, the marker can be written again: by the next coordinator, or after a leader change of the
partition.
"""

from collections.abc import Collection
from typing import NamedTuple

from kafka.protocol.producer.transaction import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
    EndTxnRequest,
    EndTxnResponse,
    InitProducerIdRequest,
    InitProducerIdResponse,
)

from clusterlink_engine.admin.group_membership import TRANSACTION, find_coordinator
from clusterlink_engine.admin.loading import when_loaded
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import broker_error
from clusterlink_engine.wire.protocol.types import TopicPartition, by_topic

_INIT_PRODUCER_ID = (3, 4)  # API key 22
_ADD_PARTITIONS = (3, 3)  # API key 24; later versions are only for brokers
_END_TRANSACTION = (3, 4)  # API key 26; since version 5, each end increases the producer epoch (KIP-890)

# Transaction timeout. An unfinished transaction of a process that died blocks consumers for this
# time.
_TIMEOUT_MS = 10_000
_TIMEOUT_SECONDS = 30.0


class TransactionalProducer(NamedTuple):
    """Transactional producer. Kafka fences an earlier producer with the same transactional id.

    Attributes:
        transactional_id: Id that the engine chose.
        producer_id: Id that Kafka assigned.
        epoch: Epoch that Kafka assigned. It grows with each `init_producer`.
        coordinator: Node id of the broker that coordinates the transactions.
    """

    transactional_id: str
    producer_id: int
    epoch: int
    coordinator: int


async def init_producer(cluster: Cluster, transactional_id: str) -> TransactionalProducer:
    """Start to use a transactional id, after its unfinished transactions have ended and their markers are written.

    The function waits for that, and for a cluster that has just started.

    Raises:
        KafkaError: The request failed.
    """
    return await when_loaded(lambda: _claim(cluster, transactional_id), _TIMEOUT_SECONDS)


async def _claim(cluster: Cluster, transactional_id: str) -> TransactionalProducer:
    coordinator = await find_coordinator(cluster, transactional_id, TRANSACTION)
    await cluster.metadata([])  # The address of the coordinator may have changed.
    return await claim_at(cluster, coordinator, transactional_id, _TIMEOUT_MS)


async def claim_at(cluster: Cluster, coordinator: int, transactional_id: str, timeout_ms: int) -> TransactionalProducer:
    """Ask a coordinator once for the next epoch of a transactional id, with a timeout for its transactions.

    Raises:
        KafkaError: The request failed.
    """
    request = InitProducerIdRequest(
        transactional_id=transactional_id, transaction_timeout_ms=timeout_ms, producer_id=-1, producer_epoch=-1
    )
    response = await cluster.call(coordinator, request, InitProducerIdResponse, _INIT_PRODUCER_ID)
    if response.error_code:
        raise broker_error(response.error_code, f'InitProducerId of "{transactional_id}"', cluster.side)
    return TransactionalProducer(transactional_id, int(response.producer_id), int(response.producer_epoch), coordinator)


async def add_partitions(
    cluster: Cluster, producer: TransactionalProducer, partitions: Collection[TopicPartition]
) -> dict[TopicPartition, int]:
    """Add partitions to the producer's transaction, either all of them or none. The first call starts it.

    Returns:
        Kafka's error code by partition.

    Raises:
        KafkaError: The request failed.
    """
    topic_class = AddPartitionsToTxnRequest.AddPartitionsToTxnTopic
    request = AddPartitionsToTxnRequest(
        v3_and_below_transactional_id=producer.transactional_id,
        v3_and_below_producer_id=producer.producer_id,
        v3_and_below_producer_epoch=producer.epoch,
        v3_and_below_topics=[
            topic_class(name=name, partitions=indexes) for name, indexes in by_topic(partitions).items()
        ],
    )
    response = await cluster.call(producer.coordinator, request, AddPartitionsToTxnResponse, _ADD_PARTITIONS)
    return {
        (topic.name, partition.partition_index): int(partition.partition_error_code)
        for topic in response.results_by_topic_v3_and_below
        for partition in topic.results_by_partition
    }


async def end_transaction(cluster: Cluster, producer: TransactionalProducer) -> None:
    """Abort the producer's transaction. Each of its partitions gets a marker soon afterwards.

    Raises:
        KafkaError: The request failed. The markers may still have been written.
    """
    request = EndTxnRequest(
        transactional_id=producer.transactional_id,
        producer_id=producer.producer_id,
        producer_epoch=producer.epoch,
        committed=False,
    )
    response = await cluster.call(producer.coordinator, request, EndTxnResponse, _END_TRANSACTION)
    if response.error_code:
        raise broker_error(response.error_code, f'EndTxn of "{producer.transactional_id}"', cluster.side)
