"""Find out permissions without side effects, by requests that are authorized but cannot do anything.

A broker checks the permissions of its client before it checks the request. So each request refers to
something that cannot exist: a partition number that no topic has, a group member, or a transaction.
Other requests are only validated (`validate_only`). The error code shows whether the permission was
missing. The resources need not exist, and nothing is created, changed or fenced.

Any broker can be used. Requests for a leader or a coordinator are authorized before they are rejected.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Any, TypeVar

from kafka.protocol.admin import (
    CreatePartitionsRequest,
    CreatePartitionsResponse,
    CreateTopicsRequest,
    CreateTopicsResponse,
    DeleteRecordsRequest,
    DeleteRecordsResponse,
    DescribeClusterRequest,
    DescribeClusterResponse,
    DescribeConfigsRequest,
    DescribeConfigsResponse,
    DescribeGroupsRequest,
    DescribeGroupsResponse,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from kafka.protocol.admin.transactions import DescribeTransactionsRequest, DescribeTransactionsResponse
from kafka.protocol.consumer import HeartbeatRequest, HeartbeatResponse
from kafka.protocol.metadata.metadata import MetadataRequest, MetadataResponse
from kafka.protocol.producer import EndTxnRequest, EndTxnResponse

from clusterlink_engine.model.acls import AclOperation, AclResourceType
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import choose_version
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.metadata import NO_TOPIC_ID
from clusterlink_engine.wire.protocol import fetch, produce

Response = TypeVar("Response")

# A partition number that no topic can have.
_NOWHERE = 2**31 - 1
_UNKNOWN_MEMBER = "clusterlink-check"
_TIMEOUT_MS = 10_000
_TOPIC = 2  # Resource type of DescribeConfigs.

# Highest version in which Fetch and Produce use topic names. Later ones use ids, which a missing topic does not have.
_BY_NAME = 12

_CREATE_TOPICS = (5, 7)  # API key 19
_DELETE_RECORDS = (1, 2)  # API key 21
_END_TXN = (1, 3)  # API key 26
_HEARTBEAT = (2, 4)  # API key 12
_DESCRIBE_CONFIGS = (1, 4)  # API key 32
_CREATE_PARTITIONS = (1, 3)  # API key 37
_INCREMENTAL_ALTER_CONFIGS = (0, 1)  # API key 44, KIP-339
_DESCRIBE_GROUPS = (3, 5)  # API key 15; later versions reject a group that does not exist
_DESCRIBE_TRANSACTIONS = (0, 0)  # API key 65, KIP-664
_DESCRIBE_CLUSTER = (0, 1)  # API key 60, KIP-700
_METADATA = (8, 10)  # API key 3; these versions have the permitted operations on the cluster (KIP-430)

_FORBIDDEN = frozenset(
    {
        Code.TOPIC_AUTHORIZATION_FAILED,
        Code.GROUP_AUTHORIZATION_FAILED,
        Code.CLUSTER_AUTHORIZATION_FAILED,
        Code.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    }
)

# Error codes that a broker returns only after the permission check has succeeded.
_ALLOWED = frozenset(
    {
        Code.NONE,
        Code.UNKNOWN_TOPIC_OR_PARTITION,
        Code.TOPIC_ALREADY_EXISTS,
        Code.INVALID_PARTITIONS,
        Code.UNKNOWN_MEMBER_ID,
        Code.ILLEGAL_GENERATION,
        Code.INVALID_PRODUCER_ID_MAPPING,
        Code.TRANSACTIONAL_ID_NOT_FOUND,
        Code.COORDINATOR_NOT_AVAILABLE,
        Code.COORDINATOR_LOAD_IN_PROGRESS,
        Code.NOT_COORDINATOR,
        # CreateTopics with `validate_only`: the brokers that are available at the moment are not
        # sufficient.
        Code.INVALID_REPLICATION_FACTOR,
        Code.POLICY_VIOLATION,
    }
)


def verdict(code: int) -> bool | None:
    """Return whether an error code proves that a permission exists or is missing. None if it proves neither."""
    if code in _FORBIDDEN:
        return False
    return True if code in _ALLOWED else None


async def attempt(
    cluster: Cluster, resource_type: AclResourceType, operation: AclOperation, names: Collection[str]
) -> dict[str, int]:
    """Send a request that needs a permission on each resource, and return the error codes for `verdict`.

    Args:
        cluster: Cluster to test, through any broker.
        resource_type: TOPIC, GROUP or TRANSACTIONAL_ID. For the cluster, use `cluster_operations`.
        operation: Operation that a link needs on such a resource.
        names: Names of the resources, which need not exist.

    Raises:
        KafkaError: No broker could be reached, or it does not support the request.
    """
    return await _ATTEMPTS[resource_type, operation](cluster, sorted(names))


async def cluster_operations(cluster: Cluster) -> frozenset[AclOperation] | None:
    """Return the permitted operations on the cluster itself, or None without the DESCRIBE permission.

    Raises:
        KafkaError: The request failed.
    """
    if await cluster.offers(-1, DescribeClusterRequest.API_KEY):
        request = DescribeClusterRequest(include_cluster_authorized_operations=True)
        response = await cluster.call(-1, request, DescribeClusterResponse, _DESCRIBE_CLUSTER)
        if response.error_code:
            raise broker_error(response.error_code, "DescribeCluster", cluster.side)
    else:
        older = MetadataRequest(topics=[], allow_auto_topic_creation=False, include_cluster_authorized_operations=True)
        response = await cluster.call(-1, older, MetadataResponse, _METADATA)
    allowed = {int(bit) for bit in response.authorized_operations or ()}
    found = frozenset(operation for operation in AclOperation if int(operation) in allowed)
    return found or None


async def _describe(cluster: Cluster, topics: list[str]) -> dict[str, int]:
    return {name: topic.error for name, topic in (await cluster.topics(topics)).items()}


async def _read(cluster: Cluster, topics: list[str]) -> dict[str, int]:
    wanted = [fetch.FetchPartition(topic, NO_TOPIC_ID, _NOWHERE, 0, 1) for topic in topics]

    def encode(version: int) -> list[Any]:
        return [
            fetch.encode(version, wanted, max_wait_ms=0, min_bytes=0, max_bytes=1, isolation=fetch.READ_UNCOMMITTED)
        ]

    def decode(version: int, body: memoryview) -> fetch.FetchResponse:
        return fetch.decode(version, body, len(wanted))

    response = await _send(cluster, fetch.API_KEY, fetch.LOWEST, encode, decode)
    if response.error:
        raise broker_error(response.error, "Fetch", cluster.side)
    return {entry.topic: entry.error for entry in response.partitions}


async def _write(cluster: Cluster, topics: list[str]) -> dict[str, int]:
    wanted = [produce.ProducePartition(topic, NO_TOPIC_ID, _NOWHERE, memoryview(b"")) for topic in topics]

    def encode(version: int) -> list[Any]:
        return list(produce.encode(version, wanted, timeout_ms=_TIMEOUT_MS))

    def decode(version: int, body: memoryview) -> produce.ProduceResponse:
        return produce.decode(version, body, len(wanted))

    response = await _send(cluster, produce.API_KEY, produce.LOWEST, encode, decode)
    return {entry.topic: entry.error for entry in response.partitions}


async def _send(
    cluster: Cluster,
    api_key: int,
    lowest: int,
    encode: Callable[[int], list[Any]],
    decode: Callable[[int, memoryview], Response],
) -> Response:
    """Send a request with the engine's own encoding over a new connection, and return the decoded response."""
    connection = await cluster.open_any()
    try:
        version = choose_version(connection, api_key, lowest, _BY_NAME)
        await connection.drain()
        body = await connection.send(
            api_key, version, encode(version), flexible=api_key != fetch.API_KEY or version >= fetch.FLEXIBLE
        )
        try:
            return decode(version, body)
        except Exception as error:
            raise connection.violated(f"sent an undecodable response to a permission test ({error})") from error
    finally:
        connection.close()


async def _create(cluster: Cluster, topics: list[str]) -> dict[str, int]:
    wanted = [
        CreateTopicsRequest.CreatableTopic(
            name=topic, num_partitions=1, replication_factor=-1, assignments=[], configs=[]
        )
        for topic in topics
    ]
    request = CreateTopicsRequest(topics=wanted, timeout_ms=_TIMEOUT_MS, validate_only=True)
    response = await cluster.call_controller(
        request, CreateTopicsResponse, _CREATE_TOPICS, lambda reply: (topic.error_code for topic in reply.topics)
    )
    return {result.name: result.error_code for result in response.topics}


async def _delete(cluster: Cluster, topics: list[str]) -> dict[str, int]:
    kind = DeleteRecordsRequest.DeleteRecordsTopic
    wanted = [
        kind(name=topic, partitions=[kind.DeleteRecordsPartition(partition_index=_NOWHERE, offset=0)])
        for topic in topics
    ]
    request = DeleteRecordsRequest(topics=wanted, timeout_ms=_TIMEOUT_MS)
    response = await cluster.call(-1, request, DeleteRecordsResponse, _DELETE_RECORDS)
    return {topic.name: entry.error_code for topic in response.topics for entry in topic.partitions}


async def _alter(cluster: Cluster, topics: list[str]) -> dict[str, int]:
    kind = CreatePartitionsRequest.CreatePartitionsTopic
    wanted = [kind(name=topic, count=1, assignments=None) for topic in topics]
    request = CreatePartitionsRequest(topics=wanted, timeout_ms=_TIMEOUT_MS, validate_only=True)
    response = await cluster.call_controller(
        request,
        CreatePartitionsResponse,
        _CREATE_PARTITIONS,
        lambda reply: (result.error_code for result in reply.results),
    )
    return {result.name: result.error_code for result in response.results}


async def _alter_configs(cluster: Cluster, topics: list[str]) -> dict[str, int]:
    kind = IncrementalAlterConfigsRequest.AlterConfigsResource
    wanted = [kind(resource_type=_TOPIC, resource_name=topic, configs=[]) for topic in topics]
    request = IncrementalAlterConfigsRequest(resources=wanted, validate_only=True)
    response = await cluster.call(-1, request, IncrementalAlterConfigsResponse, _INCREMENTAL_ALTER_CONFIGS)
    return {result.resource_name: result.error_code for result in response.responses}


async def _describe_configs(cluster: Cluster, topics: list[str]) -> dict[str, int]:
    kind = DescribeConfigsRequest.DescribeConfigsResource
    wanted = [
        kind(resource_type=_TOPIC, resource_name=topic, configuration_keys=["cleanup.policy"]) for topic in topics
    ]
    request = DescribeConfigsRequest(resources=wanted, include_synonyms=False, include_documentation=False)
    response = await cluster.call(-1, request, DescribeConfigsResponse, _DESCRIBE_CONFIGS)
    return {result.resource_name: result.error_code for result in response.results}


async def _describe_groups(cluster: Cluster, groups: list[str]) -> dict[str, int]:
    request = DescribeGroupsRequest(groups=groups, include_authorized_operations=False)
    response = await cluster.call(-1, request, DescribeGroupsResponse, _DESCRIBE_GROUPS)
    return {group.group_id: group.error_code for group in response.groups}


async def _read_groups(cluster: Cluster, groups: list[str]) -> dict[str, int]:
    found = {}
    for group in groups:
        request = HeartbeatRequest(group_id=group, generation_id=0, member_id=_UNKNOWN_MEMBER, group_instance_id=None)
        found[group] = (await cluster.call(-1, request, HeartbeatResponse, _HEARTBEAT)).error_code
    return found


async def _write_transactions(cluster: Cluster, names: list[str]) -> dict[str, int]:
    found = {}
    for name in names:
        # No broker assigns this producer id, so it never belongs to the owner of the transactional
        # id.
        request = EndTxnRequest(transactional_id=name, producer_id=2**63 - 1, producer_epoch=0, committed=False)
        found[name] = (await cluster.call(-1, request, EndTxnResponse, _END_TXN)).error_code
    return found


async def _describe_transactions(cluster: Cluster, names: list[str]) -> dict[str, int]:
    request = DescribeTransactionsRequest(transactional_ids=names)
    response = await cluster.call(-1, request, DescribeTransactionsResponse, _DESCRIBE_TRANSACTIONS)
    return {state.transactional_id: state.error_code for state in response.transaction_states}


_ATTEMPTS: Mapping[tuple[AclResourceType, AclOperation], Callable[[Cluster, list[str]], Awaitable[dict[str, int]]]] = {
    (AclResourceType.TOPIC, AclOperation.DESCRIBE): _describe,
    (AclResourceType.TOPIC, AclOperation.READ): _read,
    (AclResourceType.TOPIC, AclOperation.WRITE): _write,
    (AclResourceType.TOPIC, AclOperation.CREATE): _create,
    (AclResourceType.TOPIC, AclOperation.DELETE): _delete,
    (AclResourceType.TOPIC, AclOperation.ALTER): _alter,
    (AclResourceType.TOPIC, AclOperation.ALTER_CONFIGS): _alter_configs,
    (AclResourceType.TOPIC, AclOperation.DESCRIBE_CONFIGS): _describe_configs,
    (AclResourceType.GROUP, AclOperation.DESCRIBE): _describe_groups,
    (AclResourceType.GROUP, AclOperation.READ): _read_groups,
    (AclResourceType.TRANSACTIONAL_ID, AclOperation.DESCRIBE): _describe_transactions,
    (AclResourceType.TRANSACTIONAL_ID, AclOperation.WRITE): _write_transactions,
}

# Supported permission tests.
ATTEMPTED = tuple(_ATTEMPTS)
