"""Consumer groups as their coordinators report them: ids, states and members."""

import struct
from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import islice
from typing import Any, NamedTuple

from kafka.protocol.admin import DescribeGroupsRequest, DescribeGroupsResponse, ListGroupsRequest, ListGroupsResponse

from clusterlink_engine.admin.joint_requests import shared
from clusterlink_engine.base.printable import quoted_name
from clusterlink_engine.model.names import NOTES_PREFIX
from clusterlink_engine.wire.cluster import Cluster, as_many
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.protocol.messages import ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse
from clusterlink_engine.wire.protocol.reader import Reader

_LIST_GROUPS = (1, 5)  # API key 16; version 4 added states (KIP-518), version 5 added types (KIP-848)
DESCRIBE_GROUPS = (3, 5)  # API key 15; for groups of the classic protocol
CONSUMER_GROUP_DESCRIBE = (0, 1)  # API key 69; for groups of the new protocol (KIP-848)

# Maximum number of groups in a request. A group can have hundreds of members and offsets for
# thousands of partitions, and the response must not become too large.
_GROUPS_AT_ONCE = 100

# Types of groups. Older brokers report no type, and have only classic groups.
CONSUMER, SHARE, STREAMS = "consumer", "share", "streams"

PROTOCOL_TYPE = "consumer"  # Protocol type of classic groups whose members are consumers.
GONE = "Dead"  # The group was deleted, or uses the other protocol.
_AT_REST = ("Empty", GONE)
_REBALANCING = ("PreparingRebalance", "CompletingRebalance")

_FORBIDDEN = (Code.GROUP_AUTHORIZATION_FAILED, Code.TOPIC_AUTHORIZATION_FAILED)

_INT32 = struct.Struct(">i")
_VERSION_BYTES = 2

# Maximum number of topics in the assignment of one member.
_MAX_ASSIGNED_TOPICS = 10_000


class ListedGroup(NamedTuple):
    """Consumer group in the list of its coordinator.

    Attributes:
        group_id: Id of the group.
        state: State of the group, such as "Stable". Empty before Kafka 2.6.
        type: "classic", "consumer", "share" or "streams". Empty before Kafka 3.8.
        protocol_type: Empty for a group that never had a member, because other clients committed
            all of its offsets.
    """

    group_id: str
    state: str
    type: str
    protocol_type: str

    @property
    def has_members(self) -> bool:
        """Whether the group currently has members."""
        return self.state not in _AT_REST


async def list_groups(cluster: Cluster, node: int) -> list[str]:
    """Return the ids of the groups that a broker coordinates. Share groups are omitted, because they commit no offsets.

    Raises:
        KafkaError: The request failed.
    """
    return [group.group_id for group in await describe_listed(cluster, node) if group.type != SHARE]


async def describe_listed(cluster: Cluster, node: int) -> list[ListedGroup]:
    """Return the groups that a broker coordinates, without those in which engines keep their notes for another site.

    Raises:
        KafkaError: The request failed.
    """
    request = ListGroupsRequest(states_filter=[], types_filter=[])
    code, groups = await cluster.call(node, request, ListGroupsResponse, _LIST_GROUPS, use=_listed)
    if code:
        raise broker_error(code, "ListGroups", cluster.side)
    found: list[ListedGroup] = groups
    return found


def _listed(response: Any) -> tuple[int, list[ListedGroup]]:
    """Return the error code and the groups of a ListGroups response."""
    groups = [
        ListedGroup(
            group.group_id, group.group_state or "", (group.group_type or "").lower(), group.protocol_type or ""
        )
        for group in response.groups
        if not group.group_id.startswith(NOTES_PREFIX)
    ]
    return response.error_code, groups


Assigned = frozenset[str] | None
"""Topics of which the members of a group have partitions. None if that is unknown, for example during a rebalance."""


async def groups_with_members(cluster: Cluster, topic: str) -> dict[str, bool]:
    """Return the groups that have members and commit offsets, and whether a member certainly has partitions of a topic.

    Raises:
        KafkaError: See `assigned_topics`.
    """
    return {name: topic in (topics or ()) for name, topics in (await shared(_assignments, cluster)).items()}


async def _assignments(cluster: Cluster) -> dict[str, Assigned]:
    found: dict[str, Assigned] = {}
    for node in sorted((await cluster.metadata([])).brokers):
        groups = [group for group in await describe_listed(cluster, node) if group.type != SHARE]
        found |= await assigned_topics(cluster, node, groups)
    return found


async def assigned_topics(cluster: Cluster, node: int, groups: Collection[ListedGroup]) -> dict[str, Assigned]:
    """Return the topics that the members of some groups of a coordinator read. Groups without members are omitted.

    So are groups that the engine may not describe. With DESCRIBE on the cluster it sees their names, but they belong to other
    teams, and must not stop an operation that would work without that permission.

    Raises:
        BrokerRefusedError: For example GROUP_ID_NOT_FOUND for a group that has just changed its
            protocol.
        KafkaError: A request failed.
    """
    types = {group.group_id: group.type for group in groups if group.has_members}
    found: dict[str, Assigned] = {name: None for name, kind in types.items() if kind in (SHARE, STREAMS)}
    for some in chunks([name for name, kind in types.items() if kind == CONSUMER]):
        found |= await _described_consumers(cluster, node, some)
    for some in chunks([name for name, kind in types.items() if kind not in (CONSUMER, SHARE, STREAMS)]):
        found |= await _described(cluster, node, some)
    return found


async def _described(cluster: Cluster, node: int, groups: Sequence[str]) -> dict[str, Assigned]:
    request = DescribeGroupsRequest(groups=list(groups), include_authorized_operations=False)
    response = await cluster.call(node, request, DescribeGroupsResponse, DESCRIBE_GROUPS)
    for group in _each_once(cluster, groups, response.groups):
        if group.group_state == GONE:
            raise broker_error(Code.GROUP_ID_NOT_FOUND, _looking_at(group.group_id), cluster.side)
    return {group.group_id: _assigned_to_classic(group) for group in response.groups if group.members}


def _assigned_to_classic(group: Any) -> Assigned:
    if group.protocol_type != PROTOCOL_TYPE:
        return frozenset()  # For example the workers of Kafka Connect.
    if group.group_state in _REBALANCING:
        return None
    return frozenset().union(
        *(topics_of_assignment(bytes(member.member_assignment or b"")) for member in group.members)
    )


async def _described_consumers(cluster: Cluster, node: int, groups: Sequence[str]) -> dict[str, Assigned]:
    request = ConsumerGroupDescribeRequest(group_ids=list(groups), include_authorized_operations=False)
    response = await cluster.call(node, request, ConsumerGroupDescribeResponse, CONSUMER_GROUP_DESCRIBE)
    # If the engine may not describe one topic of a group, it learns nothing of the others, which may be mirrored.
    hidden = [group.group_id for group in response.groups if group.error_code == Code.TOPIC_AUTHORIZATION_FAILED]
    unknown: dict[str, Assigned] = dict.fromkeys(hidden)
    return unknown | {
        group.group_id: frozenset(
            partitions.topic_name
            for member in group.members
            for assignment in (member.assignment, member.target_assignment)
            for partitions in assignment.topic_partitions
        )
        for group in _each_once(cluster, groups, response.groups)
        if group.members
    }


def _each_once(cluster: Cluster, asked: Collection[str], groups: Sequence[Any]) -> Sequence[Any]:
    """Return the groups that the engine may describe, after checking that the response has the requested ones."""
    permitted = [group for group in groups if group.error_code not in _FORBIDDEN]
    for group in permitted:
        if group.error_code:
            raise broker_error(group.error_code, _looking_at(group.group_id), cluster.side)
    as_many(cluster, "the members of groups", sorted({group.group_id for group in groups} & set(asked)), len(asked))
    as_many(cluster, "the members of groups", groups, len(asked))
    return permitted


def _looking_at(group: str) -> str:
    return f"Reading the members of the group {quoted_name(group)}"


def topics_of_assignment(assignment: bytes) -> set[str]:
    """Return the topics of which a classic consumer has partitions, or nothing if the assignment is unreadable.

    The leader of the group, which can be any client, creates the assignment. It contains a version,
    the name and the partition numbers of each topic, and data of the assignor.
    """
    names: set[str] = set()
    reader = Reader(memoryview(assignment), 0, _MAX_ASSIGNED_TOPICS)
    try:
        reader.skip(_VERSION_BYTES)
        for _ in range(reader.old_array(_MAX_ASSIGNED_TOPICS)):
            topic = reader.old_text()
            (partitions,) = reader.fixed(_INT32)
            reader.skip(max(partitions, 0) * _INT32.size)
            if partitions > 0:
                names.add(topic)
    except (ValueError, struct.error):
        return set()
    return names


def chunks(groups: Iterable[str]) -> Iterator[list[str]]:
    """Divide groups into parts that fit into one request, and keep their order."""
    rest = iter(groups)
    while some := list(islice(rest, _GROUPS_AT_ONCE)):
        yield some
