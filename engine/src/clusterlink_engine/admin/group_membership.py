"""Membership in a consumer group with Kafka's classic protocol (KIP-62).

The client libraries report neither the time of the last successful heartbeat nor the generation of
the group. A write lease needs both.
"""

from collections.abc import Collection, Mapping
from functools import partial
from typing import NamedTuple

from kafka.protocol.consumer.group import (
    HeartbeatRequest,
    HeartbeatResponse,
    JoinGroupRequest,
    JoinGroupResponse,
    LeaveGroupRequest,
    LeaveGroupResponse,
    SyncGroupRequest,
    SyncGroupResponse,
)
from kafka.protocol.metadata.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse

from clusterlink_engine.admin.consumer_groups import chunks, describe_listed
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.wire import rpc
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection, choose_version
from clusterlink_engine.wire.error_codes import Code, broker_error

GROUP, TRANSACTION = 0, 1

_FIND_COORDINATOR = (3, 3)  # API key 10
_FIND_COORDINATORS = (4, 4)  # API key 10; many keys in one request (KIP-699)
_JOIN_GROUP = (7, 7)  # API key 11
_JOIN_AT_ONCE = (3, 3)  # API key 11; the last version with which a new member needs one request (KIP-394)
_SYNC_GROUP = (5, 5)  # API key 14
_HEARTBEAT = (4, 4)  # API key 12
LEAVE_GROUP = (4, 4)  # API key 13; since version 3, any client may remove a member (KIP-345)

# The broker responds to JoinGroup only after all members have joined, or after their time limit.
# This is additional time for the response.
_RESPONSE_SECONDS = 5.0


class Joined(NamedTuple):
    """Result of joining a group.

    Attributes:
        generation: Generation of the group. It grows with each rebalance while the group exists.
        member_id: Id of this member.
        leader: Id of the member that assigns the work.
        protocol: Name of the protocol that the coordinator chose, because all members support it.
        members: Metadata of each member, by member id. Only the leader receives it.
    """

    generation: int
    member_id: str
    leader: str
    protocol: str
    members: Mapping[str, bytes]


async def find_coordinator(cluster: Cluster, key: str, kind: int) -> int:
    """Return the node id of the broker that coordinates a group or a transactional id.

    Raises:
        KafkaError: The request failed, for example with COORDINATOR_NOT_AVAILABLE soon after the
            cluster has started.
    """
    request = FindCoordinatorRequest(key=key, key_type=kind)
    response = await cluster.call(-1, request, FindCoordinatorResponse, _FIND_COORDINATOR)
    if response.error_code:
        raise broker_error(response.error_code, f'FindCoordinator of "{key}"', cluster.side, response.error_message)
    return int(response.node_id)


async def find_coordinators(
    cluster: Cluster, keys: Collection[str], kind: int
) -> tuple[dict[str, int], dict[str, int]]:
    """Find the brokers that coordinate groups or transactional ids.

    Returns:
        Node ids by key, and Kafka's error code for each rejected key.

    Raises:
        KafkaError: The request failed.
    """
    if (await cluster.capabilities()).versions.get(FindCoordinatorRequest.API_KEY, (0, 0))[1] < _FIND_COORDINATORS[0]:
        return await _find_each(cluster, keys, kind)
    request = FindCoordinatorRequest(key_type=kind, coordinator_keys=sorted(keys))
    response = await cluster.call(-1, request, FindCoordinatorResponse, _FIND_COORDINATORS)
    asked = [found for found in response.coordinators if found.key in keys]
    nodes = {found.key: int(found.node_id) for found in asked if not found.error_code}
    return nodes, {found.key: int(found.error_code) for found in asked if found.error_code}


async def _find_each(cluster: Cluster, keys: Collection[str], kind: int) -> tuple[dict[str, int], dict[str, int]]:
    """Do the same as `find_coordinators` with one request for each key, as brokers before Kafka 3.0 require."""
    nodes: dict[str, int] = {}
    errors: dict[str, int] = {}
    for some in chunks(keys):
        requests = (FindCoordinatorRequest(key=key, key_type=kind) for key in some)
        found = await all_of(
            cluster.call(-1, request, FindCoordinatorResponse, _FIND_COORDINATOR) for request in requests
        )
        for key, response in zip(some, found, strict=True):
            if response.error_code:
                errors[key] = int(response.error_code)
            else:
                nodes[key] = int(response.node_id)
    return nodes, errors


class GroupConnection:
    """Connection of one member to the coordinator of its group."""

    def __init__(self, connection: Connection, group: str, protocol_type: str) -> None:
        """Use an open connection for a member.

        Args:
            connection: Connection to the coordinator.
            group: Id of the group.
            protocol_type: Kind of the group. All members must use the same one.
        """
        self._connection = connection
        self._group = group
        self._protocol_type = protocol_type

    def close(self) -> None:
        """Close the connection. The member stays in the group until its session expires."""
        self._connection.close()

    async def join(
        self,
        member_id: str,
        protocols: Mapping[str, bytes],
        *,
        session_seconds: float,
        rebalance_seconds: float,
        at_once: bool = False,
    ) -> Joined:
        """Join the group, or join it again. The response arrives after all other members have joined.

        Args:
            member_id: Id of the member, or an empty text for a new one.
            protocols: Supported protocols in order of preference, each with the metadata of this
                member for the leader. The coordinator chooses one that all members support.
            session_seconds: Session timeout. A member that sends no heartbeat for this time is
                removed. The minimum of a broker is 6 s by default.
            rebalance_seconds: Time that the coordinator waits for the other members.
            at_once: Whether a new member joins with one request. Otherwise, if the process ends between the two, the
                group waits for a member that no client can see or remove, until its session ends.

        Raises:
            BrokerRefusedError: For example with UNKNOWN_MEMBER_ID.
            KafkaError: The request failed.
        """
        protocol_class = JoinGroupRequest.JoinGroupRequestProtocol
        offered = [protocol_class(name=name, metadata=about) for name, about in protocols.items()]
        for _ in range(2):  # A new member first receives its id, and joins with it in a second request (KIP-394).
            request = JoinGroupRequest(
                group_id=self._group,
                session_timeout_ms=int(session_seconds * 1000),
                rebalance_timeout_ms=int(rebalance_seconds * 1000),
                member_id=member_id,
                group_instance_id=None,
                protocol_type=self._protocol_type,
                protocols=offered,
            )
            response = await rpc.call(
                self._connection,
                request,
                JoinGroupResponse,
                choose_version(self._connection, request.API_KEY, *(_JOIN_AT_ONCE if at_once else _JOIN_GROUP)),
                timeout=rebalance_seconds + session_seconds + _RESPONSE_SECONDS,
            )
            if response.error_code != Code.MEMBER_ID_REQUIRED:
                break
            member_id = response.member_id
        self._check(response.error_code, "JoinGroup")
        members = {member.member_id: bytes(member.metadata) for member in response.members}
        return Joined(
            int(response.generation_id), response.member_id, response.leader, response.protocol_name or "", members
        )

    async def sync(self, joined: Joined, assignments: Mapping[str, bytes]) -> bytes:
        """Return the assignment of this member. The leader provides all assignments.

        Raises:
            BrokerRefusedError: For example with REBALANCE_IN_PROGRESS, ILLEGAL_GENERATION or
                UNKNOWN_MEMBER_ID.
            KafkaError: The request failed.
        """
        assignment_class = SyncGroupRequest.SyncGroupRequestAssignment
        request = SyncGroupRequest(
            group_id=self._group,
            generation_id=joined.generation,
            member_id=joined.member_id,
            group_instance_id=None,
            protocol_type=self._protocol_type,
            protocol_name=joined.protocol,
            assignments=[
                assignment_class(member_id=member, assignment=assignment) for member, assignment in assignments.items()
            ],
        )
        version = choose_version(self._connection, request.API_KEY, *_SYNC_GROUP)
        response = await rpc.call(self._connection, request, SyncGroupResponse, version)
        self._check(response.error_code, "SyncGroup")
        return bytes(response.assignment)

    async def heartbeat(self, joined: Joined) -> int:
        """Send a heartbeat and return Kafka's error code, for example REBALANCE_IN_PROGRESS.

        Raises:
            KafkaError: The request failed.
        """
        request = HeartbeatRequest(
            group_id=self._group,
            generation_id=joined.generation,
            member_id=joined.member_id,
            group_instance_id=None,
        )
        version = choose_version(self._connection, request.API_KEY, *_HEARTBEAT)
        response = await rpc.call(self._connection, request, HeartbeatResponse, version)
        return int(response.error_code)

    async def leave(self, member_id: str) -> None:
        """Remove a member from the group: this one, or another one that has certainly ended.

        Raises:
            KafkaError: The request failed.
        """
        identity = LeaveGroupRequest.MemberIdentity(member_id=member_id, group_instance_id=None)
        request = LeaveGroupRequest(group_id=self._group, members=[identity])
        version = choose_version(self._connection, request.API_KEY, *LEAVE_GROUP)
        await rpc.call(self._connection, request, LeaveGroupResponse, version)

    def _check(self, code: int, what: str) -> None:
        if code:
            raise broker_error(code, f'{what} of the group "{self._group}"', self._connection.side)


async def by_coordinator(cluster: Cluster, groups: Collection[str]) -> tuple[dict[int, list[str]], dict[str, int]]:
    """Return groups by their coordinator, and Kafka's error code for those that have none.

    Raises:
        KafkaError: The cluster does not respond.
    """
    found, refusals = await cluster.hedged(partial(find_coordinators, cluster, groups, GROUP)) if groups else ({}, {})
    by_node: dict[int, list[str]] = {}
    for group, node in found.items():
        by_node.setdefault(node, []).append(group)
    return by_node, dict(refusals)


async def with_members(cluster: Cluster, groups: Collection[str]) -> set[str]:
    """Return those of some groups that have members.

    Raises:
        KafkaError: A request failed.
    """
    nodes, _ = await by_coordinator(cluster, groups)
    listed = await all_of(describe_listed(cluster, node) for node in nodes)
    return {group.group_id for some in listed for group in some if group.has_members}.intersection(groups)
