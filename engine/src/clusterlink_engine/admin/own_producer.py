"""Get a producer id for the engine, and read what partitions remember of it."""

from collections.abc import Mapping
from functools import partial
from typing import Any, NamedTuple

from kafka.protocol.admin.transactions import DescribeProducersRequest, DescribeProducersResponse
from kafka.protocol.producer.transaction import InitProducerIdRequest, InitProducerIdResponse

from clusterlink_engine.admin.loading import when_loaded
from clusterlink_engine.admin.partitions import complete
from clusterlink_engine.core.log_ownership import LAST_EPOCH
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import broker_error
from clusterlink_engine.wire.protocol.types import TopicPartition, by_topic

DESCRIBE_PRODUCERS = (0, 0)  # API key 61, KIP-664
_INIT_PRODUCER_ID = (1, 4)  # API key 22, KIP-98

_PRODUCER_ID_SECONDS = 15.0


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
    return complete(cluster.side, "DescribeProducers", partitions, states)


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
