"""Read, create and delete ACLs (KIP-140), and find out their effect.

Any broker responds, with the ACLs that it applies itself. With KRaft, changes go to the controller,
and each broker learns of them a moment later.
"""

import asyncio
from collections.abc import Sequence
from typing import Any, TypeVar

from kafka.protocol.admin import (
    CreateAclsRequest,
    CreateAclsResponse,
    DeleteAclsRequest,
    DeleteAclsResponse,
    DescribeAclsRequest,
    DescribeAclsResponse,
)
from kafka.protocol.metadata.metadata import MetadataRequest, MetadataResponse

from clusterlink_engine.admin.brokers import broker_settings
from clusterlink_engine.model.acls import Acl, AclFilter, AclOperation, AclPatternType, AclPermission, AclResourceType
from clusterlink_engine.wire.cluster import Cluster, as_many
from clusterlink_engine.wire.error_codes import Code, broker_error

_DESCRIBE_ACLS = (1, 3)  # API key 29; version 1 added patterns (KIP-290)
_CREATE_ACLS = (1, 3)  # API key 30
_DELETE_ACLS = (1, 3)  # API key 31
_METADATA = (10, 12)  # API key 3

# A broker reports that this setting exists, but not its value, because it belongs to the
# authorizer.
_OPEN = "allow.everyone.if.no.acl.found"

# Maximum number of ACLs in a request, so that a slow controller can respond in time.
_AT_ONCE = 200

_EVERY = AclFilter()

Item = TypeVar("Item")


def chunks(items: Sequence[Item]) -> list[Sequence[Item]]:
    """Divide ACLs into groups that fit into one request."""
    return [items[start : start + _AT_ONCE] for start in range(0, len(items), _AT_ONCE)]


async def describe_acls(cluster: Cluster, wanted: AclFilter = _EVERY, node: int = -1) -> frozenset[Acl]:
    """Return the ACLs of a cluster. ACLs with types that this engine does not know are omitted.

    Args:
        cluster: Cluster to read from.
        wanted: Filter for the ACLs.
        node: Node id of the broker, or -1 for any broker.

    Raises:
        BrokerRefusedError: SECURITY_DISABLED if the cluster has no authorizer,
            CLUSTER_AUTHORIZATION_FAILED without the DESCRIBE permission.
        KafkaError: The cluster could not be reached.
    """
    request = DescribeAclsRequest(
        resource_type_filter=AclResourceType[wanted.resource_type],
        resource_name_filter=wanted.resource_name or None,
        pattern_type_filter=AclPatternType[wanted.pattern_type],
        principal_filter=wanted.principal or None,
        host_filter=wanted.host or None,
        operation=AclOperation[wanted.operation],
        permission_type=AclPermission[wanted.permission_type],
    )
    response = await cluster.call(node, request, DescribeAclsResponse, _DESCRIBE_ACLS)
    if response.error_code:
        # The error text of the broker is different each time, so it is left out.
        raise broker_error(response.error_code, "Reading the ACLs", cluster.side)
    # Converting 20,000 ACLs takes 0.4 s, and other links need the event loop in the meantime.
    return await asyncio.to_thread(_acls_of, response)


def _acls_of(response: Any) -> frozenset[Acl]:
    found = set()
    for resource in response.resources:
        for entry in resource.acls:
            try:
                found.add(
                    Acl(
                        resource_type=AclResourceType(resource.resource_type).name,
                        resource_name=resource.resource_name,
                        pattern_type=AclPatternType(resource.pattern_type).name,
                        principal=entry.principal,
                        host=entry.host,
                        operation=AclOperation(entry.operation).name,
                        permission_type=AclPermission(entry.permission_type).name,
                    )
                )
            except ValueError:
                continue
    return frozenset(found)


async def create_acls(cluster: Cluster, acls: Sequence[Acl]) -> list[tuple[int, str]]:
    """Create ACLs and return Kafka's error code and text for each. Existing ACLs cause no error.

    Raises:
        KafkaError: The request failed. The ACLs may have been created.
    """
    creations = [
        CreateAclsRequest.AclCreation(
            resource_type=AclResourceType[acl.resource_type],
            resource_name=acl.resource_name,
            resource_pattern_type=AclPatternType[acl.pattern_type],
            principal=acl.principal,
            host=acl.host,
            operation=AclOperation[acl.operation],
            permission_type=AclPermission[acl.permission_type],
        )
        for acl in acls
    ]
    response = await cluster.call(-1, CreateAclsRequest(creations=creations), CreateAclsResponse, _CREATE_ACLS)
    results = as_many(cluster, "CreateAcls", response.results, len(acls))
    return [(int(result.error_code), result.error_message or "") for result in results]


async def delete_acls(cluster: Cluster, acls: Sequence[Acl]) -> list[tuple[int, str]]:
    """Delete exactly these ACLs and return Kafka's error code and text for each. Missing ACLs cause no error.

    Raises:
        KafkaError: The request failed. The ACLs may have been deleted.
    """
    filters = [
        DeleteAclsRequest.DeleteAclsFilter(
            resource_type_filter=AclResourceType[acl.resource_type],
            resource_name_filter=acl.resource_name,
            pattern_type_filter=AclPatternType[acl.pattern_type],
            principal_filter=acl.principal,
            host_filter=acl.host,
            operation=AclOperation[acl.operation],
            permission_type=AclPermission[acl.permission_type],
        )
        for acl in acls
    ]
    response = await cluster.call(-1, DeleteAclsRequest(filters=filters), DeleteAclsResponse, _DELETE_ACLS)
    results = []
    for result in as_many(cluster, "DeleteAcls", response.filter_results, len(acls)):
        inner = next(((acl.error_code, acl.error_message) for acl in result.matching_acls if acl.error_code), None)
        code, text = inner if inner is not None and not result.error_code else (result.error_code, result.error_message)
        results.append((int(code or Code.NONE), text or ""))
    return results


async def may_describe(cluster: Cluster, node: int, topic: str) -> bool:
    """Return whether a broker lets the engine describe a topic, which need not exist.

    Raises:
        KafkaError: The broker could not be reached.
    """
    request = MetadataRequest(
        topics=[MetadataRequest.MetadataRequestTopic(name=topic)],
        allow_auto_topic_creation=False,
        include_topic_authorized_operations=False,
    )
    response = await cluster.call(node, request, MetadataResponse, _METADATA)
    return all(found.error_code in (Code.NONE, Code.UNKNOWN_TOPIC_OR_PARTITION) for found in response.topics)


async def may_be_open(cluster: Cluster, node: int) -> bool:
    """Return whether a broker may allow access to resources without ACLs.

    On such a cluster, the first ACL for a resource locks out all other clients.

    Raises:
        KafkaError: The broker could not be reached.
    """
    found = await broker_settings(cluster, node, [_OPEN])
    return found is None or bool(found)
