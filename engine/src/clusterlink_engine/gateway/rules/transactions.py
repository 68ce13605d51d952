"""Producer ids and transactions. See `model.producer_ids`.

Transactions end before a switchover: at first only the request that begins one is held. Afterwards a client keeps its
producer id and epoch. The gateway replaces exactly this pair with the one that the engine got from the new cluster. A
zombie has another pair, so it stays fenced.
"""

from collections.abc import Generator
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
from clusterlink_engine.gateway.patching import patch_request
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.gateway.rules.commits import NO_EPOCHS, has_accepted
from clusterlink_engine.model.producer_ids import issued_id, virtual_id
from clusterlink_engine.wire.error_codes import Code


def active_producer(route: RouteView, name: str, producer_id: int, epoch: int) -> tuple[int, int]:
    """Return the producer id and epoch on the active cluster for those of a transactional client."""
    moved = route.moved_ids.get(name)
    if moved is not None and (moved.shown_id, moved.shown_epoch) == (producer_id, epoch):
        return moved.active_id, moved.active_epoch
    issued = issued_id(producer_id, route.generation)
    return producer_id if issued is None else issued, epoch


def _translate(route: RouteView, message: Any) -> None:
    pair = active_producer(route, message.transactional_id or "", message.producer_id, message.producer_epoch)
    message.producer_id, message.producer_epoch = pair


def init_producer_id(request: Request, route: RouteView, client: Client) -> Exchange:
    """Translate InitProducerId, which also ends an open transaction."""
    message = request.decode(InitProducerIdRequest)
    _translate(route, message)
    yield from route.holds.wait(Held.WRITES)
    response = request.decode_response(InitProducerIdResponse, (yield Send(request.with_body(message), Held.WRITES)))
    if not response.error_code:
        response.producer_id = virtual_id(response.producer_id, route.generation)
        if message.transactional_id:
            client.transactional_ids.add(message.transactional_id)
            route.open_transactions.discard(message.transactional_id)
    return request.response(response)


def _add(route: RouteView, name: str, frame: Frame) -> Generator[Send | None, Frame, Frame]:
    """Send a request that adds something to a transaction, and so may begin it."""
    kind = Held.WRITES if name in route.open_transactions else Held.NEW_TRANSACTIONS
    yield from route.holds.wait(kind)
    return (yield Send(frame, kind))


def _open_transaction(route: RouteView, client: Client, name: str) -> None:
    route.open_transactions.add(name)
    client.transactional_ids.add(name)


def add_partitions(request: Request, route: RouteView, client: Client) -> Exchange:
    """Translate AddPartitionsToTxn."""
    message = request.decode(AddPartitionsToTxnRequest)
    name = message.v3_and_below_transactional_id
    pair = active_producer(route, name, message.v3_and_below_producer_id, message.v3_and_below_producer_epoch)
    message.v3_and_below_producer_id, message.v3_and_below_producer_epoch = pair
    frame = yield from _add(route, name, request.with_body(message))
    topics = request.decode_response(AddPartitionsToTxnResponse, frame).results_by_topic_v3_and_below
    if any(not result.partition_error_code for topic in topics for result in topic.results_by_partition):
        _open_transaction(route, client, name)
    return frame


def add_offsets(request: Request, route: RouteView, client: Client) -> Exchange:
    """Translate AddOffsetsToTxn.

    When librdkafka has lost all its connections, in a switchover or with a gateway, it may wait for a group coordinator
    that it has given up (its issue 5511). It looks for the new one only when a connection changes, at least a second later.
    """
    message = request.decode(AddOffsetsToTxnRequest)
    _translate(route, message)
    frame = yield from _add(route, message.transactional_id, request.with_body(message))
    if not request.decode_response(AddOffsetsToTxnResponse, frame).error_code:
        _open_transaction(route, client, message.transactional_id)
        if client.may_be_librdkafka and not client.has_added_offsets:
            client.has_added_offsets = client.may_be_stuck = True
    return frame


def commit_offsets(request: Request, route: RouteView, client: Client) -> Exchange:
    """Translate TxnOffsetCommit. A coordinator accepts it without a member, so a migrating member sends it that way."""
    patch_request(request, TxnOffsetCommitRequest, NO_EPOCHS)
    message = request.decode(TxnOffsetCommitRequest)
    _translate(route, message)
    yield from route.holds.wait(Held.WRITES)
    handover = route.handover_of(message.group_id, message.member_id)
    if handover is not None and not handover.is_complete:
        message.generation_id, message.member_id, message.group_instance_id = -1, "", None
    frame = yield Send(request.with_body(message), Held.WRITES)
    if has_accepted(request.decode_response(TxnOffsetCommitResponse, frame)):
        client.uses_group(message.group_id, "")
    return frame


def end_transaction(request: Request, route: RouteView, client: Client) -> Exchange:
    """Translate EndTxn."""
    client.may_be_stuck = False
    message = request.decode(EndTxnRequest)
    _translate(route, message)
    yield from route.holds.wait(Held.WRITES)
    response = request.decode_response(EndTxnResponse, (yield Send(request.with_body(message), Held.WRITES)))
    moved = route.moved_ids.get(message.transactional_id)
    ended = message.producer_id, message.producer_epoch, message.committed
    was_ended = moved is not None and ended == (moved.active_id, moved.active_epoch, moved.has_committed)
    if was_ended and response.error_code == Code.INVALID_TXN_STATE:
        response.error_code = Code.NONE  # The old cluster has ended it this way, but its response was lost.
    if not response.error_code:
        route.open_transactions.discard(message.transactional_id)
    return request.response(response)
