"""Groups of the consumer protocol (KIP-848).

The gateway takes the partitions from the migrating members, which commit and confirm. When all have, they are
fenced and join the new cluster. No member joins before, because the group must stay empty for their commits.
"""

from typing import Any

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import WAIT, Exchange, Held, Request, Send
from clusterlink_engine.gateway.messages import ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse
from clusterlink_engine.gateway.patching import head_of, patch_request, rewriter
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.gateway.rules.acceptance import coordinator_error, may_join
from clusterlink_engine.wire.error_codes import Code

_SHORT_INTERVAL_MS = 300
_USUAL_INTERVAL_MS = 5000

_JOINING = 0  # The epoch of a member that joins. One that leaves has a negative epoch.


def heartbeat(request: Request, route: RouteView, client: Client) -> Exchange:
    """Translate ConsumerGroupHeartbeat, or respond to a migrating member."""
    head = head_of(request, ConsumerGroupHeartbeatRequest)
    group = head.group_id
    if head.member_epoch < _JOINING and route.notes_leaving and (yield from may_join(client, group)):
        route.leaves(group, head.member_id)
    yield from route.holds.wait(Held.GROUP_CHANGES)
    if route.is_handing_over(group):
        error = yield from coordinator_error(group)
        if error == Code.GROUP_AUTHORIZATION_FAILED:
            return request.response(ConsumerGroupHeartbeatResponse(error_code=error))
        if route.is_handing_over(group) and (response := _hand_over(request, route, client, error)) is not None:
            return request.response(response)
    while route.is_handing_over(group):
        yield WAIT
    return (yield from _forward(request, route, client, head))


def _hand_over(request: Request, route: RouteView, client: Client, error: int) -> Any:
    """Note an arrival, and return the response for a migrating member. None if the member has to wait for the others."""
    message = request.decode(ConsumerGroupHeartbeatRequest)
    is_joining = message.member_epoch == _JOINING
    if is_joining and (migrating_id := route.restarted_member(message.group_id, message.instance_id)):
        route.arrived_members.add(migrating_id)
    if route.handover_of(message.group_id, message.member_id) is None:
        return None
    if message.member_epoch <= _JOINING or message.topic_partitions == []:  # None means that nothing has changed.
        route.arrived_members.add(message.member_id)
    if is_joining:
        return None
    client.has_partitions = message.member_id not in route.arrived_members
    if client.has_partitions and error:
        return ConsumerGroupHeartbeatResponse(error_code=error)
    return _without_partitions(message, client)


def _forward(request: Request, route: RouteView, client: Client, message: Any) -> Exchange:
    patch_request(request, ConsumerGroupHeartbeatRequest, {"topic_id": route.active_topic_id})
    rewrite = rewriter(ConsumerGroupHeartbeatResponse, request.version, {"topic_id": route.virtual_topic_id})
    frame = yield Send(request.frame, Held.GROUP_CHANGES, rewrite=rewrite)
    response = request.decode_response(ConsumerGroupHeartbeatResponse, frame)
    # A member may be from the other cluster also if it is not a migrating member, because its session had ended.
    if message.member_epoch > _JOINING and response.error_code in (Code.GROUP_ID_NOT_FOUND, Code.UNKNOWN_MEMBER_ID):
        response.error_code = Code.FENCED_MEMBER_EPOCH  # The first of these errors is fatal for a client.
    if not response.error_code:
        group, member_id = message.group_id, response.member_id or message.member_id
        client.uses_group(group, member_id)
        if message.member_epoch < _JOINING:
            route.witness.left(group, member_id)
        else:
            route.witness.accepted(
                group, member_id, message.instance_id or "", route.clock(), uses_consumer_protocol=True
            )
        if response.assignment is not None:
            client.has_partitions = any(topic.partitions for topic in response.assignment.topic_partitions)
        if _tolerates_short_interval(client):
            _set_interval(route, response)
    return request.response(response)


def _tolerates_short_interval(client: Client) -> bool:
    """Return whether a short interval is safe for a client.

    librdkafka takes the interval as the time limit of a heartbeat, and closes the connection when it passes. Behind a slow
    broker it would then never get its commit through, and would lose its partitions.
    """
    return not (client.has_partitions and client.may_be_librdkafka)


def _without_partitions(message: Any, client: Client) -> Any:
    kind = ConsumerGroupHeartbeatResponse
    return kind(
        member_id=message.member_id,
        member_epoch=message.member_epoch,
        heartbeat_interval_ms=_SHORT_INTERVAL_MS if _tolerates_short_interval(client) else _USUAL_INTERVAL_MS,
        assignment=kind.Assignment(topic_partitions=[]) if message.member_epoch > _JOINING else None,
    )


def _set_interval(route: RouteView, response: Any) -> None:
    """Shorten the interval around a switchover, because all members of a group wait for the slowest."""
    if route.has_short_heartbeats:
        response.heartbeat_interval_ms = min(response.heartbeat_interval_ms, _SHORT_INTERVAL_MS)
    else:
        due = route.clock() + response.heartbeat_interval_ms / 1000
        route.slow_heartbeats_until = max(route.slow_heartbeats_until, due)
