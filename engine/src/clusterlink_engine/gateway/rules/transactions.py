"""Producer ids and transactions. See `model.producer_ids`.

Transactions end before a switchover: at first only the request that begins one is held. Afterwards a client keeps its
producer id and epoch. The gateway replaces exactly this pair with the one that the engine got from the new cluster. A
zombie has another pair, so it stays fenced.
"""

import struct
from typing import Any

from kafka.protocol.producer.transaction import (
    AddOffsetsToTxnRequest,
    AddOffsetsToTxnResponse,
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
    EndTxnRequest,
    EndTxnResponse,
    InitProducerIdRequest,
    InitProducerIdResponse,
    TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
)

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import Exchange, Frame, Held, Request, Send
from clusterlink_engine.gateway.patching import head_of, patch_request
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.gateway.rules.acceptance import send_partitions
from clusterlink_engine.gateway.rules.commits import NO_EPOCHS
from clusterlink_engine.model.producer_ids import issued_id, virtual_id
from clusterlink_engine.wire.error_codes import Code

_ID, _EPOCH = struct.Struct(">q"), struct.Struct(">h")


def active_producer(route: RouteView, name: str, producer_id: int, epoch: int) -> tuple[int, int]:
    """Return the producer id and epoch on the active cluster for those of a transactional client."""
    moved = route.moved_ids.get(name)
    if moved is not None and (moved.shown_id, moved.shown_epoch) == (producer_id, epoch):
        return moved.active_id, moved.active_epoch
    issued = issued_id(producer_id, route.generation)
    return producer_id if issued is None else issued, epoch


def _translated(request: Request, route: RouteView, kind: Any, prefix: str = "") -> Any:
    """Put the active pair into a request, remove its leader epochs, and return its first fields with this pair.

    `prefix` is what the names of these fields begin with.
    """
    head = head_of(request, kind)
    name, id_field, epoch_field = (prefix + field for field in ("transactional_id", "producer_id", "producer_epoch"))
    producer_id, epoch = active_producer(route, *(getattr(head, field) for field in (name, id_field, epoch_field)))
    setattr(head, id_field, producer_id)
    setattr(head, epoch_field, epoch)
    patch_request(request, kind, {id_field: _ID.pack(producer_id), epoch_field: _EPOCH.pack(epoch), **NO_EPOCHS})
    return head


def init_producer_id(request: Request, route: RouteView, client: Client) -> Exchange:
    """Translate InitProducerId, which also ends an open transaction."""
    message = _translated(request, route, InitProducerIdRequest)
    yield from route.holds.wait(Held.WRITES)
    response = request.decode_response(InitProducerIdResponse, (yield Send(request.frame, Held.WRITES)))
    if not response.error_code:
        response.producer_id = virtual_id(response.producer_id, route.generation)
        if message.transactional_id:
            client.uses_transactional_id(message.transactional_id)
            route.open_transactions.discard(message.transactional_id)
    return request.response(response)


def _hold_of(route: RouteView, name: str) -> Held:
    """Return the kind of a request that adds something to a transaction, and so may begin it."""
    return Held.WRITES if name in route.open_transactions else Held.NEW_TRANSACTIONS


def _open_transaction(route: RouteView, client: Client, name: str) -> None:
    route.open_transactions.add(name)
    client.uses_transactional_id(name)


def add_partitions(request: Request, route: RouteView, client: Client) -> Exchange:
    """Translate AddPartitionsToTxn."""
    name = _translated(request, route, AddPartitionsToTxnRequest, "v3_and_below_").v3_and_below_transactional_id
    kind = _hold_of(route, name)
    yield from route.holds.wait(kind)
    frame, is_accepted = yield from send_partitions(request.frame, kind, AddPartitionsToTxnResponse, request.version)
    if is_accepted:
        _open_transaction(route, client, name)
    return frame


def add_offsets(request: Request, route: RouteView, client: Client) -> Exchange:
    """Translate AddOffsetsToTxn.

    When librdkafka has lost all its connections, in a switchover or with a gateway, it may wait for a group coordinator
    that it has given up (its issue 5511). It looks for the new one only when a connection changes, at least a second later.
    """
    message = _translated(request, route, AddOffsetsToTxnRequest)
    kind = _hold_of(route, message.transactional_id)
    yield from route.holds.wait(kind)
    frame = yield Send(request.frame, kind)
    if not request.decode_response(AddOffsetsToTxnResponse, frame).error_code:
        _open_transaction(route, client, message.transactional_id)
        if client.may_be_librdkafka and not client.has_added_offsets:
            client.has_added_offsets = client.may_be_stuck = True
    return frame


def commit_offsets(request: Request, route: RouteView, client: Client) -> Exchange:
    """Translate TxnOffsetCommit. A coordinator accepts it without a member, so a migrating member sends it that way."""
    head = _translated(request, route, TxnOffsetCommitRequest)
    yield from route.holds.wait(Held.WRITES)
    frame: Frame = request.frame
    handover = route.handover_of(head.group_id, head.member_id)
    if handover is not None and not handover.is_complete:
        message = request.decode(TxnOffsetCommitRequest)
        message.generation_id, message.member_id, message.group_instance_id = -1, "", None
        frame = request.with_body(message)
    frame, is_accepted = yield from send_partitions(frame, Held.WRITES, TxnOffsetCommitResponse, request.version)
    if is_accepted:
        client.uses_group(head.group_id, "")
    return frame


def end_transaction(request: Request, route: RouteView, client: Client) -> Exchange:
    """Translate EndTxn."""
    client.may_be_stuck = False
    message = _translated(request, route, EndTxnRequest)
    yield from route.holds.wait(Held.WRITES)
    response = request.decode_response(EndTxnResponse, (yield Send(request.frame, Held.WRITES)))
    moved = route.moved_ids.get(message.transactional_id)
    ended = message.producer_id, message.producer_epoch, message.committed
    was_ended = moved is not None and ended == (moved.active_id, moved.active_epoch, moved.has_committed)
    if was_ended and response.error_code == Code.INVALID_TXN_STATE:
        response.error_code = Code.NONE  # The old cluster has ended it this way, but its response was lost.
    if not response.error_code:
        route.open_transactions.discard(message.transactional_id)
    return request.response(response)
