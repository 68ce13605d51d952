"""Find the schema registries of a cluster. Each joins a group, in which they elect the one that writes."""

import json
from contextlib import suppress

from kafka.protocol.admin import DescribeGroupsRequest, DescribeGroupsResponse

from clusterlink_engine.admin.consumer_groups import DESCRIBE_GROUPS, describe_listed
from clusterlink_engine.admin.permission_probe import attempt, cluster_operations, verdict
from clusterlink_engine.base.errors import FailedPreconditionError
from clusterlink_engine.base.printable import shown_name
from clusterlink_engine.model.acls import AclOperation, AclResourceType
from clusterlink_engine.model.names import holds_schemas
from clusterlink_engine.wire.cluster import Cluster

_PROTOCOL_TYPE = "sr"


async def require_no_registry(cluster: Cluster, topic: str) -> None:
    """Check that no registry may write to a topic that is to become a mirror. It would delete schemas that it finds there.

    Raises:
        FailedPreconditionError: The topic has schemas, and such a registry is running.
        KafkaError: A request failed.
    """
    for node in (await cluster.metadata([])).brokers if holds_schemas(topic) else ():
        listed = await describe_listed(cluster, node)
        if groups := [each.group_id for each in listed if each.protocol_type == _PROTOCOL_TYPE and each.has_members]:
            request = DescribeGroupsRequest(groups=groups, include_authorized_operations=False)
            for group in (await cluster.call(node, request, DescribeGroupsResponse, DESCRIBE_GROUPS)).groups:
                if group.error_code or any(
                    _may_write(bytes(member.member_metadata or b"")) for member in group.members
                ):
                    raise FailedPreconditionError(
                        f'A schema registry that may write to "{topic}" runs on the {cluster.side} cluster, in the group '
                        f"{shown_name(group.group_id)}. It would destroy schemas in a mirror. Stop it, or restart it with "
                        "leader.eligibility=false, and try again.",
                        field="name",
                        reason="REGISTRY_RUNNING",
                    )


async def unseen_registry(cluster: Cluster, topic: str) -> str:
    """Return a warning if `require_no_registry` may have missed a registry. Otherwise return an empty text.

    Raises:
        KafkaError: A request failed.
    """
    if not holds_schemas(topic) or await _sees_all_groups(cluster):
        return ""
    return (
        f'It is unknown whether a schema registry may write to "{topic}" on the {cluster.side} cluster, because the engine '
        "may not see all groups there. Such a registry would destroy schemas in a mirror. Make sure that it is stopped, or "
        "grant DESCRIBE on the cluster."
    )


async def _sees_all_groups(cluster: Cluster) -> bool:
    """Return whether ListGroups is complete. Otherwise it silently leaves out the groups that the engine may not describe."""
    if await cluster_operations(cluster) is not None:
        return True
    codes = await attempt(cluster, AclResourceType.GROUP, AclOperation.DESCRIBE, ("*",))
    return all(verdict(code) for code in codes.values())


def _may_write(metadata: bytes) -> bool:
    """Return whether a member can be elected. During a rebalance, brokers do not tell."""
    with suppress(ValueError, AttributeError, RecursionError):
        return json.loads(metadata).get("master_eligibility") is not False
    return True
