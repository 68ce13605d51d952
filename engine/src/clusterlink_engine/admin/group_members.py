"""Members of many consumer groups, of both protocols: read them, and remove them."""

from collections.abc import Collection, Mapping
from typing import Any, NamedTuple

from kafka.protocol.admin import DescribeGroupsRequest, DescribeGroupsResponse
from kafka.protocol.consumer.group import LeaveGroupRequest, LeaveGroupResponse

from clusterlink_engine.admin.consumer_groups import (
    CONSUMER_GROUP_DESCRIBE,
    DESCRIBE_GROUPS,
    GONE,
    PROTOCOL_TYPE,
    topics_of_assignment,
)
from clusterlink_engine.admin.coordinators import KeyedResults, at_coordinators, for_each
from clusterlink_engine.admin.group_membership import GROUP, LEAVE_GROUP
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.protocol.messages import ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse

_LEFT_EPOCH = -2  # Epoch of a static member that has left, and whose partitions are kept for its return (KIP-848).
_CLASSIC_MEMBER = 0

# A broker before Kafka 4.0 can offer ConsumerGroupDescribe without having such groups.
_NO_SUCH_GROUP = (Code.GROUP_ID_NOT_FOUND, Code.UNSUPPORTED_VERSION)


class Member(NamedTuple):
    """Member of a group.

    Attributes:
        instance_id: Id of a static member, otherwise None.
        topics: Topics of which it has partitions. Empty while a classic group rebalances.
        metadata: Subscription of a classic member. Empty while the group rebalances.
        is_classic: Whether it uses the classic protocol. A group of KIP-848 can have such members too.
        is_idle: Whether it certainly has no partitions. Only known with KIP-848.
        has_left: Whether it is a static member of KIP-848 whose consumer was closed.
    """

    member_id: str
    client_id: str = ""
    host: str = ""
    instance_id: str | None = None
    topics: frozenset[str] = frozenset()
    metadata: bytes = b""
    is_classic: bool = True
    is_idle: bool = False
    has_left: bool = False


class Group(NamedTuple):
    """Group with members.

    Attributes:
        uses_consumer_protocol: Whether it is a group of KIP-848.
        protocol: Name of the assignor of a classic group. Empty while the group rebalances.
    """

    members: tuple[Member, ...]
    uses_consumer_protocol: bool = False
    protocol_type: str = PROTOCOL_TYPE
    protocol: str = ""

    @property
    def is_rebalancing(self) -> bool:
        """Whether it is a classic group between two generations."""
        return not (self.uses_consumer_protocol or self.protocol)


async def describe_members(cluster: Cluster, groups: Collection[str]) -> KeyedResults[str, Group]:
    """Return the groups that have members. Share groups and streams groups are omitted."""

    async def ask(node: int, some: list[str]) -> tuple[dict[str, Group], dict[str, int]]:
        request = DescribeGroupsRequest(groups=some, include_authorized_operations=False)
        response = await cluster.call(node, request, DescribeGroupsResponse, DESCRIBE_GROUPS)
        asked = [group for group in response.groups if group.group_id in some]
        found = {group.group_id: _classic(group) for group in asked if group.members}
        codes = {group.group_id: group.error_code for group in asked if group.error_code}
        others = [group.group_id for group in asked if group.group_state == GONE and not group.error_code]
        if others and await cluster.offers(node, ConsumerGroupDescribeRequest.API_KEY):
            newer = ConsumerGroupDescribeRequest(group_ids=others, include_authorized_operations=False)
            response = await cluster.call(node, newer, ConsumerGroupDescribeResponse, CONSUMER_GROUP_DESCRIBE)
            asked = [
                described
                for described in response.groups
                if described.group_id in others and described.error_code not in _NO_SUCH_GROUP
            ]
            found |= {group.group_id: _consumer(group) for group in asked if group.members}
            codes |= {group.group_id: group.error_code for group in asked if group.error_code}
        return found, codes

    return await at_coordinators(cluster, GROUP, groups, ask, "Reading the members of the group")


async def has_consumer_protocol(cluster: Cluster, node: int, group: str) -> bool:
    """Return whether a broker accepts groups of KIP-848. It lists their requests also if they are switched off.

    Raises:
        KafkaError: The request failed.
    """
    if not await cluster.offers(node, ConsumerGroupDescribeRequest.API_KEY):
        return False
    # A broker checks its settings before it checks permissions, or whether it is the coordinator.
    request = ConsumerGroupDescribeRequest(group_ids=[group], include_authorized_operations=False)
    response = await cluster.call(node, request, ConsumerGroupDescribeResponse, CONSUMER_GROUP_DESCRIBE)
    return all(described.error_code != Code.UNSUPPORTED_VERSION for described in response.groups)


def _classic(group: Any) -> Group:
    is_consumer = group.protocol_type == PROTOCOL_TYPE
    members = tuple(
        Member(
            member.member_id,
            member.client_id,
            member.client_host.lstrip("/"),
            member.group_instance_id,
            frozenset(topics_of_assignment(bytes(member.member_assignment or b"")) if is_consumer else ()),
            bytes(member.member_metadata or b""),
        )
        for member in group.members
    )
    return Group(members, protocol_type=group.protocol_type, protocol=group.protocol_data or "")


def _consumer(group: Any) -> Group:
    def member_of(member: Any) -> Member:
        assigned = [*member.assignment.topic_partitions, *member.target_assignment.topic_partitions]
        topics = frozenset(topic.topic_name for topic in assigned if topic.partitions)
        # A member knows nothing of its target before a heartbeat, and so would never report that it has given that up.
        has_partitions = any(topic.partitions for topic in member.assignment.topic_partitions)
        return Member(
            member.member_id,
            member.client_id,
            member.client_host.lstrip("/"),
            member.instance_id,
            topics,
            is_classic=member.member_type == _CLASSIC_MEMBER,
            # Partitions that a member still has to give up are not listed, but its epoch is behind until it has.
            # The exception is a member that has just unsubscribed from all their topics.
            is_idle=not has_partitions and member.member_epoch == group.assignment_epoch,
            has_left=member.member_epoch == _LEFT_EPOCH,
        )

    return Group(tuple(map(member_of, group.members)), uses_consumer_protocol=True)


async def remove_members(cluster: Cluster, members: Mapping[str, Collection[Member]]) -> KeyedResults[str, None]:
    """Remove members from their groups, also static ones and those of KIP-848. A missing member is not an error."""

    async def remove(node: int, group: str) -> None:
        identities = [
            LeaveGroupRequest.MemberIdentity(member_id=member.member_id, group_instance_id=member.instance_id)
            for member in members[group]
        ]
        request = LeaveGroupRequest(group_id=group, members=identities)
        response = await cluster.call(node, request, LeaveGroupResponse, LEAVE_GROUP)
        for code in (response.error_code, *(member.error_code for member in response.members)):
            if code not in (Code.NONE, Code.UNKNOWN_MEMBER_ID, Code.GROUP_ID_NOT_FOUND):
                raise broker_error(code, "LeaveGroup", cluster.side)

    groups = [group for group, some in members.items() if some]
    return await at_coordinators(cluster, GROUP, groups, for_each(remove), "Removing members from the group")
