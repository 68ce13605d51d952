"""Information from brokers: settings, and the controller's clock."""

from collections.abc import Callable, Collection, Sequence
from typing import Any

from kafka.protocol.admin import (
    DescribeConfigsRequest,
    DescribeConfigsResponse,
    DescribeQuorumRequest,
    DescribeQuorumResponse,
)
from kafka.protocol.metadata.api_versions import ApiVersionsRequest, ApiVersionsResponse

from clusterlink_engine.base.errors import ProtocolViolationError
from clusterlink_engine.wire import rpc
from clusterlink_engine.wire.cluster import Cluster, as_many
from clusterlink_engine.wire.connection import Connection
from clusterlink_engine.wire.error_codes import broker_error
from clusterlink_engine.wire.last_result import LastResult

_DESCRIBE_CONFIGS = (1, 4)  # API key 32
_DESCRIBE_QUORUM = (1, 2)  # API key 55; version 1 added the timestamps of replicas (KIP-836)
TOPIC, _BROKER = 2, 4  # Resource types of DescribeConfigs.
_METADATA_LOG = "__cluster_metadata"


async def broker_settings(cluster: Cluster, node: int, names: Collection[str]) -> dict[str, str | None] | None:
    """Return settings of a broker, without unknown ones. None means that DESCRIBE_CONFIGS is not permitted.

    A value is None if the broker does not return it, because it is a secret or of unknown type.

    Raises:
        KafkaError: The broker could not be reached.
    """
    return (await _allowed(cluster, node, _BROKER, [str(node)], names)).get(str(node))


async def topic_settings(
    cluster: Cluster, topics: Collection[str], names: Collection[str], node: int = -1
) -> dict[str, dict[str, str]]:
    """Return settings of topics as a broker knows them. Topics that are missing or not permitted are omitted.

    Raises:
        KafkaError: The broker `node` (-1: any broker) could not be reached.
    """
    found = await _allowed(cluster, node, TOPIC, topics, names)
    return {
        topic: {name: value for name, value in settings.items() if value is not None}
        for topic, settings in found.items()
    }


async def described(
    cluster: Cluster,
    node: int,
    kind: int,
    resources: Collection[str],
    names: Collection[str] | None = None,
    use: Callable[[Any], Any] = lambda response: response.results,
    last: LastResult[Any] | None = None,
    *,
    with_synonyms: bool = False,
) -> Any:
    """Return the results of DescribeConfigs for resources of one type. Without names, return all settings.

    A different `use` can convert the response, and `last` is for repeated requests. See `Cluster.call`.

    Raises:
        KafkaError: The broker could not be reached.
    """
    resource_class = DescribeConfigsRequest.DescribeConfigsResource
    keys = sorted(names) if names is not None else None
    asked = [
        resource_class(resource_type=kind, resource_name=name, configuration_keys=keys)
        for name in sorted(set(resources))
    ]
    request = DescribeConfigsRequest(resources=asked, include_synonyms=with_synonyms, include_documentation=False)
    return await cluster.call(node, request, DescribeConfigsResponse, _DESCRIBE_CONFIGS, use=use, last=last)


async def _allowed(
    cluster: Cluster, node: int, kind: int, resources: Collection[str], names: Collection[str]
) -> dict[str, dict[str, str | None]]:
    found: dict[str, dict[str, str | None]] = await described(cluster, node, kind, resources, names, _values_of)
    return found


def _values_of(response: Any) -> dict[str, dict[str, str | None]]:
    return {
        result.resource_name: {entry.name: entry.value for entry in result.configs}
        for result in response.results
        if not result.error_code
    }


async def controller_time(cluster: Cluster) -> int:
    """Return the current time of the controller in milliseconds since 1970.

    The controller reports when it was last caught up with itself, which is always its current time.

    Raises:
        BrokerRefusedError: CLUSTER_AUTHORIZATION_FAILED without the DESCRIBE permission on the
            cluster.
        ProtocolViolationError: The cluster is too old, or does not use KRaft.
        KafkaError: No broker could be reached.
    """
    topic = DescribeQuorumRequest.TopicData
    asked = topic(topic_name=_METADATA_LOG, partitions=[topic.PartitionData(partition_index=0)])
    response = await cluster.call(-1, DescribeQuorumRequest(topics=[asked]), DescribeQuorumResponse, _DESCRIBE_QUORUM)
    if response.error_code:
        raise broker_error(response.error_code, "DescribeQuorum", cluster.side)
    for found in response.topics:
        for partition in found.partitions:
            for voter in partition.current_voters:
                if voter.replica_id == partition.leader_id and voter.last_caught_up_timestamp > 0:
                    return int(voter.last_caught_up_timestamp)
    raise ProtocolViolationError(
        f"The {cluster.side} cluster does not report the time of its controller.", side=cluster.side
    )


def by_name(cluster: Cluster, what: str, results: Sequence[Any], names: Collection[str]) -> dict[str, Any]:
    """Return the results for resources by name, after checking that each name occurs exactly once.

    Raises:
        ProtocolViolationError: A result is missing or unexpected.
    """
    found = {result.resource_name: result for result in as_many(cluster, what, results, len(names))}
    as_many(cluster, what, list(set(names) & found.keys()), len(names))
    return {name: found[name] for name in names}


async def ping(connection: Connection) -> None:
    """Send the cheapest request that a broker responds to.

    Raises:
        KafkaError: It does not respond.
    """
    await rpc.call(connection, ApiVersionsRequest(), ApiVersionsResponse, 0)
