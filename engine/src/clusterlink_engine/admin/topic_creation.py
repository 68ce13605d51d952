"""Create topics, or ask the cluster how it would create them."""

from collections.abc import Mapping
from typing import Any, NamedTuple

from kafka.protocol.admin.topics import (
    CreateTopicsRequest,
    CreateTopicsResponse,
)

from clusterlink_engine.base.errors import BrokerRefusedError
from clusterlink_engine.wire import rpc
from clusterlink_engine.wire.cluster import Cluster, as_many
from clusterlink_engine.wire.connection import Connection, choose_version
from clusterlink_engine.wire.error_codes import broker_error
from clusterlink_engine.wire.metadata import topic_id_of

_CREATE_TOPICS = (7, 7)  # API key 19; version 7 returns the topic id (KIP-516)
TOPIC_TIMEOUT_MS = 30_000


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


async def try_to_create(connection: Connection, name: str, topic: NewTopic) -> str:
    """Create a topic through a certain connection, and return its id. Empty if the cluster refuses.

    Raises:
        KafkaError: The request failed. The topic may have been created.
    """
    version = choose_version(connection, CreateTopicsRequest.API_KEY, *_CREATE_TOPICS)
    response = await rpc.call(connection, _request({name: topic}, validate_only=False), CreateTopicsResponse, version)
    return next(
        (topic_id_of(each.topic_id) for each in response.topics if each.name == name and not each.error_code), ""
    )


def _request(topics: Mapping[str, NewTopic], *, validate_only: bool) -> CreateTopicsRequest:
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
    return CreateTopicsRequest(topics=wanted, timeout_ms=TOPIC_TIMEOUT_MS, validate_only=validate_only)


async def _create_topics(cluster: Cluster, topics: Mapping[str, NewTopic], *, validate_only: bool) -> dict[str, Any]:
    """Return the result of CreateTopics for each topic, or its error."""
    request = _request(topics, validate_only=validate_only)
    response = await cluster.call_controller(
        request, CreateTopicsResponse, _CREATE_TOPICS, lambda reply: (topic.error_code for topic in reply.topics)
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
        request, CreateTopicsResponse, _CREATE_TOPICS, lambda reply: (topic.error_code for topic in reply.topics)
    )
    return max((int(result.replication_factor) for result in response.topics if not result.error_code), default=0)
