"""Offsets of groups. A migrating member commits under an identity that the new coordinator accepts.

So it stores its true position before it gives up a partition, and the next owner reads nothing twice.
"""

from collections.abc import Generator
from typing import Any

from kafka.protocol.consumer.group import (
    OffsetCommitRequest,
    OffsetCommitResponse,
    OffsetFetchRequest,
    OffsetFetchResponse,
)

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import Exchange, Frame, Held, Reply, Request, Send
from clusterlink_engine.gateway.patching import NO_EPOCH, patch_request, rewriter
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.wire.error_codes import Code

NO_EPOCHS = {"committed_leader_epoch": NO_EPOCH}

_GROUP_ERRORS_SINCE, _MEMBERS_IN_FETCH_SINCE = 2, 9
_NO_COORDINATOR = (Code.NOT_COORDINATOR, Code.COORDINATOR_NOT_AVAILABLE, Code.COORDINATOR_LOAD_IN_PROGRESS)


def has_accepted(response: Any) -> bool:
    """Return whether a coordinator has stored any offset of a commit."""
    return any(not partition.error_code for topic in response.topics for partition in topic.partitions)


def coordinator_error(group: str) -> Generator[Send, Frame, int]:
    """Return why the broker of a connection cannot store offsets of a group now, or 0 if it can.

    A migrating member is told to give up its partitions only if it can. Otherwise its last commit would be lost.
    """
    request = Request.of(OffsetFetchRequest(version=_GROUP_ERRORS_SINCE, group_id=group, topics=[]))
    error: int = request.decode_response(OffsetFetchResponse, (yield Send(request.frame))).error_code
    return error if error in _NO_COORDINATOR else Code.NONE


def commit(request: Request, route: RouteView, client: Client) -> Exchange:
    """Translate OffsetCommit."""
    patch_request(request, OffsetCommitRequest, NO_EPOCHS)
    message = request.decode(OffsetCommitRequest)
    yield from route.holds.wait(Held.GROUP_CHANGES)
    handover = route.handover_of(message.group_id, message.member_id)
    is_classic_migration = handover is not None and not handover.uses_consumer_protocol
    is_handed_over = handover is not None and not handover.is_complete
    if handover is not None and is_handed_over:
        _keep_higher_offsets(client, message)
        # A group without members takes commits without a member. A classic group has the placeholder.
        message.member_id, message.group_instance_id = handover.placeholder_member_id, None
        message.generation_id_or_member_epoch = (
            handover.placeholder_generation if handover.placeholder_member_id else -1
        )
    frame = yield Send(request.with_body(message), Held.GROUP_CHANGES)
    response = request.decode_response(OffsetCommitResponse, frame)
    if has_accepted(response):
        client.uses_group(message.group_id, "")
        if is_handed_over:
            _note_offsets(client, message, response)
    if not is_classic_migration:
        return frame
    for topic in response.topics:
        for partition in topic.partitions:
            # The placeholder has left. After these errors, a client would drop the partitions that it is about to keep.
            if partition.error_code in (Code.UNKNOWN_MEMBER_ID, Code.ILLEGAL_GENERATION):
                partition.error_code = Code.REBALANCE_IN_PROGRESS
    return request.response(response)


def _keep_higher_offsets(client: Client, message: Any) -> None:
    """Keep a migrating member from lowering an offset that it has committed on this connection.

    librdkafka repeats a commit whose connection was closed, but only after a backoff. By then it may have given up its
    partitions, with a newer commit.
    """
    for topic in message.topics:
        for partition in topic.partitions:
            last = client.migrating_offsets.get((message.group_id, topic.name, partition.partition_index))
            if last is not None and last[0] > partition.committed_offset:
                partition.committed_offset, partition.committed_metadata = last


def _note_offsets(client: Client, message: Any, response: Any) -> None:
    stored = {
        (topic.name, partition.partition_index)
        for topic in response.topics
        for partition in topic.partitions
        if not partition.error_code
    }
    for topic in message.topics:
        for partition in topic.partitions:
            if (topic.name, partition.partition_index) in stored:
                key = message.group_id, topic.name, partition.partition_index
                client.migrating_offsets[key] = partition.committed_offset, partition.committed_metadata


def fetch_offsets(request: Request, route: RouteView, _: Client) -> Exchange:
    """Translate OffsetFetch. A migrating member asks without its member id, which the coordinator does not know.

    An offset has an epoch if it was not committed through a gateway. franz-go would rank it above all later positions.
    """
    frame = bytes(request.frame)
    if request.version >= _MEMBERS_IN_FETCH_SINCE and route.handovers:
        message = request.decode(OffsetFetchRequest)
        for group in message.groups:
            if route.handover_of(group.group_id, group.member_id) is not None:
                group.member_id, group.member_epoch = None, -1
        frame = request.with_body(message)
    yield Send(frame, reply=Reply.RELAY, rewrite=rewriter(OffsetFetchResponse, request.version, NO_EPOCHS))
    return None
