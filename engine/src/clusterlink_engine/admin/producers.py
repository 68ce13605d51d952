"""All producers of partitions, and the states of transactional ids (KIP-664)."""

from collections.abc import Collection
from typing import Any

from kafka.protocol.admin.transactions import (
    DescribeProducersRequest,
    DescribeProducersResponse,
    DescribeTransactionsRequest,
    DescribeTransactionsResponse,
    ListTransactionsRequest,
    ListTransactionsResponse,
)

from clusterlink_engine.admin.coordinators import at_all_brokers, at_coordinators, at_leaders
from clusterlink_engine.admin.group_membership import TRANSACTION
from clusterlink_engine.admin.open_transactions import DESCRIBE_TRANSACTIONS, LIST_TRANSACTIONS, UNFINISHED
from clusterlink_engine.admin.own_producer import DESCRIBE_PRODUCERS
from clusterlink_engine.admin.partitions import log_ends
from clusterlink_engine.model.route_tables import PartitionProducer, TransactionState
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.protocol.types import TopicPartition, by_topic


async def partitions_of(cluster: Cluster, topics: Collection[str]) -> list[TopicPartition]:
    """Return the partitions of topics.

    Raises:
        KafkaError: The request failed, or a topic is missing.
    """
    found = await cluster.topics(topics)
    for name in topics:
        if name not in found or not found[name].partitions:
            code = (found[name].error if name in found else 0) or Code.UNKNOWN_TOPIC_OR_PARTITION
            raise broker_error(code, f'Reading the partitions of "{name}"', cluster.side)
    return [(name, index) for name in topics for index in found[name].partitions]


async def describe_producers(cluster: Cluster, partitions: Collection[TopicPartition]) -> list[PartitionProducer]:
    """Return the producers that the leaders of partitions remember.

    Raises:
        KafkaError: A request failed.
    """

    async def ask(
        node: int, some: list[TopicPartition]
    ) -> tuple[dict[TopicPartition, list[PartitionProducer]], dict[TopicPartition, int]]:
        topic_class = DescribeProducersRequest.TopicRequest
        request = DescribeProducersRequest(
            topics=[topic_class(name=name, partition_indexes=indexes) for name, indexes in by_topic(some).items()]
        )
        found = await cluster.call(node, request, DescribeProducersResponse, DESCRIBE_PRODUCERS, use=_producers)
        # A follower responds too, and it can be behind. Only the leader tells its log end.
        ends = await log_ends(cluster, node, some)
        results = {key: ends[key].error or found.get(key, int(Code.UNKNOWN_TOPIC_OR_PARTITION)) for key in some}
        return (
            {key: result for key, result in results.items() if isinstance(result, list)},
            {key: result for key, result in results.items() if isinstance(result, int)},
        )

    outcome = await at_leaders(cluster, partitions, ask, "Reading the producers of")
    return [producer for producers in outcome.complete().values() for producer in producers]


def _producers(response: Any) -> dict[TopicPartition, list[PartitionProducer] | int]:
    """Return the producers of each partition in a response, or its error code."""
    return {
        (topic.name, partition.partition_index): int(partition.error_code)
        or [
            PartitionProducer(
                topic.name,
                partition.partition_index,
                producer.producer_id,
                producer.producer_epoch,
                producer.last_sequence,
                producer.last_timestamp,
            )
            for producer in partition.active_producers
        ]
        for topic in response.topics
        for partition in topic.partitions
    }


async def transactional_ids_of(cluster: Cluster, producer_ids: Collection[int]) -> dict[int, str]:
    """Return the transactional ids that have these producer ids, as far as the engine may describe them.

    Raises:
        KafkaError: A request failed.
    """
    # An empty filter would select all.
    return await _listed(cluster, [], producer_ids) if producer_ids else {}


async def ongoing_producers(cluster: Cluster) -> Collection[int]:
    """Return the producer ids whose transactions are neither committed nor aborted, as far as the engine may describe them.

    Raises:
        KafkaError: A request failed.
    """
    return (await _listed(cluster, ["Ongoing"], ())).keys()


async def _listed(cluster: Cluster, states: list[str], producer_ids: Collection[int]) -> dict[int, str]:
    async def ask(node: int) -> dict[int, str]:
        request = ListTransactionsRequest(state_filters=states, producer_id_filters=sorted(producer_ids))
        response = await cluster.call(node, request, ListTransactionsResponse, LIST_TRANSACTIONS)
        if response.error_code:
            raise broker_error(response.error_code, f"ListTransactions of broker {node}", cluster.side)
        return {state.producer_id: state.transactional_id for state in response.transaction_states}

    listed = await at_all_brokers(cluster, ask)
    return {producer_id: name for some in listed for producer_id, name in some.items()}


async def describe_transactions(cluster: Cluster, names: Collection[str]) -> dict[str, TransactionState]:
    """Return the states of those transactional ids that the cluster knows.

    Raises:
        KafkaError: A request failed.
    """

    async def ask(node: int, some: list[str]) -> tuple[dict[str, TransactionState], dict[str, int]]:
        request = DescribeTransactionsRequest(transactional_ids=some)
        response = await cluster.call(node, request, DescribeTransactionsResponse, DESCRIBE_TRANSACTIONS)
        known = [
            state
            for state in response.transaction_states
            if state.transactional_id in some and state.error_code != Code.TRANSACTIONAL_ID_NOT_FOUND
        ]
        return (
            {state.transactional_id: _state(state) for state in known if not state.error_code},
            {state.transactional_id: state.error_code for state in known if state.error_code},
        )

    return (await at_coordinators(cluster, TRANSACTION, names, ask, "Reading the transactional id")).complete()


def _state(state: Any) -> TransactionState:
    return TransactionState(
        state.producer_id,
        state.producer_epoch,
        state.transaction_timeout_ms,
        is_open=state.transaction_state in UNFINISHED,
        has_committed={"CompleteCommit": True, "CompleteAbort": False}.get(state.transaction_state),
        started_at=state.transaction_start_time_ms,
        topics=frozenset(entry.topic for entry in state.topics),
    )
