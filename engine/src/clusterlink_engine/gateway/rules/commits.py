"""Offsets of groups. A migrating member commits under an identity that the new coordinator accepts.

So it stores its true position before it gives up a partition, and the next owner reads nothing twice.
"""

from typing import Any

from kafka.protocol.consumer.group import (
    OffsetCommitRequest,
    OffsetCommitResponse,
    OffsetFetchRequest,
    OffsetFetchResponse,
)

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import Exchange, Forward, Frame, Held, Reply, Request
from clusterlink_engine.gateway.patching import NO_EPOCH, head_of, patch_request, rewriter
from clusterlink_engine.gateway.route import Handover, MigratingOffsets, RouteView
from clusterlink_engine.gateway.rules.acceptance import send_partitions
from clusterlink_engine.wire.error_codes import Code

NO_EPOCHS = {"committed_leader_epoch": NO_EPOCH}

_MEMBERS_IN_FETCH_SINCE = 9


def commit(request: Request, route: RouteView, client: Client) -> Exchange:
    """Translate OffsetCommit."""
    head = head_of(request, OffsetCommitRequest)
    patch_request(request, OffsetCommitRequest, NO_EPOCHS)
    yield from route.holds.wait(Held.GROUP_CHANGES)
    if (handover := route.handover_of(head.group_id, head.member_id)) is not None:
        return (yield from _migrating_commit(request, route, client, handover))
    frame, is_accepted = yield from send_partitions(
        request.frame, Held.GROUP_CHANGES, OffsetCommitResponse, request.version, Forward
    )
    if is_accepted:
        client.uses_group(head.group_id, "")
    return frame


def _migrating_commit(request: Request, route: RouteView, client: Client, handover: Handover) -> Exchange:
    message = request.decode(OffsetCommitRequest)
    member_id = message.member_id
    if not handover.is_complete:
        _keep_higher_offsets(route.migrating_offsets, member_id, message)
        # A group without members takes commits without a member. A classic group has the placeholder.
        message.member_id, message.group_instance_id = handover.placeholder_member_id, None
        message.generation_id_or_member_epoch = (
            handover.placeholder_generation if handover.placeholder_member_id else -1
        )
    frame, is_accepted = yield from send_partitions(
        request.with_body(message), Held.GROUP_CHANGES, OffsetCommitResponse, request.version
    )
    response = request.decode_response(OffsetCommitResponse, frame)
    if is_accepted:
        client.uses_group(message.group_id, "")
        if not handover.is_complete:
            _note_offsets(route.migrating_offsets, member_id, message, response)
    if handover.uses_consumer_protocol:
        return frame
    for topic in response.topics:
        for partition in topic.partitions:
            # The placeholder has left. After these errors, a client would drop the partitions that it is about to keep.
            if partition.error_code in (Code.UNKNOWN_MEMBER_ID, Code.ILLEGAL_GENERATION):
                partition.error_code = Code.REBALANCE_IN_PROGRESS
    return request.response(response)


def _keep_higher_offsets(offsets: MigratingOffsets, member_id: str, message: Any) -> None:
    """Keep a migrating member from lowering an offset that it has committed through this gateway.

    librdkafka repeats a commit whose connection was closed, but only after a backoff. By then it may have given up its
    partitions, with a newer commit.
    """
    for topic in message.topics:
        for partition in topic.partitions:
            last = offsets.get((member_id, topic.name, partition.partition_index))
            if last is not None and last[0] > partition.committed_offset:
                partition.committed_offset, partition.committed_metadata = last


def _note_offsets(offsets: MigratingOffsets, member_id: str, message: Any, response: Any) -> None:
    stored = {
        (topic.name, partition.partition_index)
        for topic in response.topics
        for partition in topic.partitions
        if not partition.error_code
    }
    for topic in message.topics:
        for partition in topic.partitions:
            if (topic.name, partition.partition_index) in stored:
                key = member_id, topic.name, partition.partition_index
                offsets.note(key, partition.committed_offset, partition.committed_metadata)


def fetch_offsets(request: Request, route: RouteView, _: Client) -> Exchange:
    """Translate OffsetFetch. A migrating member asks without its member id, which the coordinator does not know.

    An offset has an epoch if it was not committed through a gateway. franz-go would rank it above all later positions.
    """
    frame: Frame = request.frame
    if request.version >= _MEMBERS_IN_FETCH_SINCE and route.handovers and _is_of_migrating_member(request, route):
        message = request.decode(OffsetFetchRequest)
        for group in message.groups:
            if route.handover_of(group.group_id, group.member_id) is not None:
                group.member_id, group.member_epoch = None, -1
        frame = request.with_body(message)
    yield Forward(frame, reply=Reply.RELAY, rewrite=rewriter(OffsetFetchResponse, request.version, NO_EPOCHS))
    return None


def _is_of_migrating_member(request: Request, route: RouteView) -> bool:
    """Return whether the first group of an OffsetFetch names a migrating member. A member asks only for its own group."""
    reader = request.begin_body(is_flexible=True)
    return reader.varint() > 1 and route.handover_of(reader.text(), reader.text()) is not None
