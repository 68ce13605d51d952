"""Classic groups. For a migrating member, the handover is one ordinary rebalance.

The engine has joined the group on the new cluster: the placeholder. It does not join again, so the coordinator
assigns nothing until all migrating members have joined and the placeholder has left. After a failover there is no
placeholder, so the gateways hold the joins instead. The group stays empty meanwhile, and takes the commits.
"""

from typing import Any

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

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import WAIT, Exchange, Forward, Frame, Held, Reply, Request, Send
from clusterlink_engine.gateway.patching import head_of
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.gateway.rules.acceptance import coordinator_error, may_join
from clusterlink_engine.wire.error_codes import Code

_MEMBER_ID_REQUIRED_SINCE = 4  # KIP-394.
_SEVERAL_LEAVE_SINCE = 3


def heartbeat(request: Request, route: RouteView, client: Client) -> Exchange:
    """Tell a migrating member to join again. The coordinator would not know it, so it would drop its partitions."""
    message = head_of(request, HeartbeatRequest)
    if route.handover_of(message.group_id, message.member_id) is not None:
        error = (yield from coordinator_error(message.group_id)) or Code.REBALANCE_IN_PROGRESS
        # A coordinator that loads its groups accepts every heartbeat, and Java knows no other response to that.
        is_loading = error == Code.COORDINATOR_LOAD_IN_PROGRESS
        return request.response(HeartbeatResponse(error_code=Code.NONE if is_loading else error))
    frame = yield Forward(request.frame)
    if request.decode_response(HeartbeatResponse, frame).error_code in (Code.NONE, Code.REBALANCE_IN_PROGRESS):
        _accepted(route, client, message, message.member_id)
    return frame


def _accepted(route: RouteView, client: Client, message: Any, member_id: str) -> None:
    client.uses_group(message.group_id, member_id)
    instance_id = message.group_instance_id or ""
    route.witness.accepted(message.group_id, member_id, instance_id, route.clock(), uses_consumer_protocol=False)


def sync(request: Request, route: RouteView, _: Client) -> Exchange:
    """Tell a migrating member to join again, if the switchover has interrupted a rebalance."""
    message = head_of(request, SyncGroupRequest)
    if route.handover_of(message.group_id, message.member_id) is not None:
        error = yield from coordinator_error(message.group_id)
        if error != Code.GROUP_AUTHORIZATION_FAILED:
            error = Code.REBALANCE_IN_PROGRESS
        return request.response(SyncGroupResponse(error_code=error, assignment=b""))
    yield Send(request.frame, reply=Reply.RELAY)
    return None


def join(request: Request, route: RouteView, client: Client) -> Exchange:
    """Let a migrating member join as a new member."""
    message = head_of(request, JoinGroupRequest)
    yield from route.holds.wait(Held.GROUP_CHANGES)
    known_id = message.member_id
    migrating_id = known_id or route.restarted_member(message.group_id, message.group_instance_id)
    if route.holds_joins(message.group_id):
        if error := (yield from coordinator_error(message.group_id)):
            return request.response(JoinGroupResponse(error_code=error, protocol_name="", member_id=known_id))
        while route.holds_joins(message.group_id):
            # Kafka Streams drops its id when its transaction is lost, and other clients do after a long outage.
            arrived = migrating_id or route.former_member(message.group_id, request.client_id)
            if route.handover_of(message.group_id, arrived) is not None:
                route.arrived_members.add(arrived)
            yield WAIT
    joining: Frame = request.frame
    if route.handover_of(message.group_id, migrating_id) is not None:
        gets_id_first = request.version >= _MEMBER_ID_REQUIRED_SINCE and not message.group_instance_id
        # Other joins get no response before the placeholder leaves. So they must not count as arrived if they cannot succeed.
        if not gets_id_first and (error := (yield from coordinator_error(message.group_id))):
            return request.response(JoinGroupResponse(error_code=error, protocol_name="", member_id=known_id))
        message = request.decode(JoinGroupRequest)
        message.member_id = ""
        if gets_id_first:
            # The gateway gets the id, because librdkafka drops its partitions when it sees MEMBER_ID_REQUIRED.
            frame = yield Send(request.with_body(message))
            response = request.decode_response(JoinGroupResponse, frame)
            if response.error_code != Code.MEMBER_ID_REQUIRED:
                return frame
            message.member_id = response.member_id
        joining = request.with_body(message)
        route.arrived_members.add(migrating_id)
    # A join waits for the other members, which may be held. So it does not count as in flight.
    frame = yield Send(joining)
    response = request.decode_response(JoinGroupResponse, frame)
    if client.has_gone and message.member_id not in ("", migrating_id):
        # The client has not learned this id, and joins with another. The group would wait a session timeout for this one.
        yield Send(
            Request.of(LeaveGroupRequest(version=1, group_id=message.group_id, member_id=message.member_id)).frame
        )
    elif response.error_code in (Code.NONE, Code.MEMBER_ID_REQUIRED):
        _accepted(route, client, message, response.member_id)
    return frame


def leave(request: Request, route: RouteView, client: Client) -> Exchange:
    """Let a migrating member leave, so that the others do not wait for it."""
    group = head_of(request, LeaveGroupRequest).group_id
    counts = (route.notes_leaving or group in route.handovers) and (yield from may_join(client, group))
    route.witness.left(group, client.members.get(group, ""))
    client.leaves_group(group)
    if counts:
        message = request.decode(LeaveGroupRequest)
        members = message.members if request.version >= _SEVERAL_LEAVE_SINCE else [message]
        for member in members:
            route.leaves(group, member.member_id)
        if members and all(route.handover_of(group, member.member_id) is not None for member in members):
            kind = LeaveGroupResponse.MemberResponse
            left = [
                kind(member_id=member.member_id, group_instance_id=member.group_instance_id)
                for member in message.members or ()
            ]
            return request.response(LeaveGroupResponse(members=left))
    yield Send(request.frame, reply=Reply.RELAY)
    # Again, because a commit or a heartbeat may have been in flight.
    route.witness.left(group, client.members.get(group, ""))
    client.leaves_group(group)
    return None
