"""Producer ids and transactions. See `model.producer_ids`.

Transactions end before a switchover: at first only the request that begins one is held. Afterwards a client keeps its
producer id and epoch. The gateway replaces exactly this pair with the one that the engine got from the new cluster. A
zombie has another pair, so it stays fenced. `lost_transactions` has the rules after a failover.
"""

import struct
from collections.abc import Iterable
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

from clusterlink_engine.gateway.awaited import Transaction
from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import Exchange, Frame, Held, Request, Send
from clusterlink_engine.gateway.patching import head_of, patch_request
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.gateway.rules.acceptance import send_partitions
from clusterlink_engine.gateway.rules.commits import NO_EPOCHS
from clusterlink_engine.gateway.rules.lost_transactions import (
    drop_offsets,
    error_if_lost,
    is_lost,
    is_zombie,
    refuse,
    refuse_last,
)
from clusterlink_engine.model.producer_ids import issued_id, virtual_id
from clusterlink_engine.wire.error_codes import Code

_ID, _EPOCH = struct.Struct(">q"), struct.Struct(">h")

# The commit of a transaction with more protected partitions waits for all of the route.
_MAX_PARTITIONS = 1000

# Older versions of InitProducerId do not know PRODUCER_FENCED (KIP-588).
_FENCED_IN_INIT_SINCE = 4

# From this version on, franz-go gets a new producer id after TRANSACTION_ABORTABLE. Java and librdkafka do not.
_FRANZ_GO_ABORTS_SINCE = 1, 22, 4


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
    head = head_of(request, InitProducerIdRequest)
    if head.transactional_id and is_lost(route, head.producer_id):
        if is_zombie(route, head.transactional_id, head.producer_id, head.producer_epoch):
            error = Code.PRODUCER_FENCED if request.version >= _FENCED_IN_INIT_SINCE else Code.INVALID_PRODUCER_EPOCH
            return request.response(InitProducerIdResponse(error_code=error, producer_id=-1, producer_epoch=-1))
        patch_request(request, InitProducerIdRequest, {"producer_id": _ID.pack(-1), "producer_epoch": _EPOCH.pack(-1)})
    message = _translated(request, route, InitProducerIdRequest)
    yield from route.holds.wait(Held.WRITES)
    response = request.decode_response(InitProducerIdResponse, (yield Send(request.frame, Held.WRITES)))
    _note_errors(client, [response.error_code])
    if not response.error_code:
        response.producer_id = virtual_id(response.producer_id, route.generation)
        if message.transactional_id:
            client.uses_transactional_id(message.transactional_id)
            _close_transaction(route, client, message.transactional_id)
    return request.response(response)


def _close_transaction(route: RouteView, client: Client, name: str) -> None:
    route.open_transactions.discard(name)
    client.transaction = Transaction(name, route.standby.revision) if route.standby.topics else None


def _transaction(route: RouteView, client: Client, name: str) -> Transaction | None:
    """Return the open transaction of a client, if this connection knows all its protected partitions."""
    known = client.transaction
    return known if known is not None and (known.name, known.revision) == (name, route.standby.revision) else None


def _note_errors(client: Client, errors: Iterable[int]) -> None:
    """Forget the transaction of a connection after an error, because the client may go on at another coordinator."""
    if not {Code.NONE, Code.CONCURRENT_TRANSACTIONS}.issuperset(errors):
        client.transaction = None


def _note_partitions(request: Request, frame: Frame, route: RouteView, client: Client, name: str) -> None:
    """Add the partitions of an AddPartitionsToTxn with this response."""
    if client.transaction is not None:
        results = request.decode_response(AddPartitionsToTxnResponse, frame).results_by_topic_v3_and_below
        _note_errors(client, (part.partition_error_code for topic in results for part in topic.results_by_partition))
    if (known := _transaction(route, client, name)) is not None:
        topics = request.decode(AddPartitionsToTxnRequest).v3_and_below_topics
        added = {
            (topic.name, index) for topic in topics if topic.name in route.standby.topics for index in topic.partitions
        }
        partitions = frozenset(added.union(known.partitions or ()))
        client.transaction = known._replace(partitions=partitions) if len(partitions) <= _MAX_PARTITIONS else None


def _hold_of(route: RouteView, name: str) -> Held:
    """Return the kind of a request that adds something to a transaction, and so may begin it."""
    return Held.WRITES if name in route.open_transactions else Held.NEW_TRANSACTIONS


def _open_transaction(route: RouteView, client: Client, name: str) -> None:
    route.open_transactions.add(name)
    client.uses_transactional_id(name)


def add_partitions(request: Request, route: RouteView, client: Client) -> Exchange:
    """Translate AddPartitionsToTxn."""
    if error := error_if_lost(request, route, client, AddPartitionsToTxnRequest, "v3_and_below_"):
        if error == Code.UNKNOWN_PRODUCER_ID and client.is_java:
            return (yield from refuse_last(request, client, error))
        return (yield from refuse(request, AddPartitionsToTxnResponse, error))
    name = _translated(request, route, AddPartitionsToTxnRequest, "v3_and_below_").v3_and_below_transactional_id
    kind = _hold_of(route, name)
    yield from route.holds.wait(kind)
    frame, is_accepted = yield from send_partitions(request.frame, kind, AddPartitionsToTxnResponse, request.version)
    _note_partitions(request, frame, route, client, name)
    if is_accepted:
        _open_transaction(route, client, name)
    return frame


def add_offsets(request: Request, route: RouteView, client: Client) -> Exchange:
    """Translate AddOffsetsToTxn.

    When librdkafka has lost all its connections, in a switchover or with a gateway, it may wait for a group coordinator
    that it has given up (its issue 5511). It looks for the new one only when a connection changes, at least a second later.
    """
    if error := error_if_lost(request, route, client, AddOffsetsToTxnRequest):
        # A session of franz-go ends at this error here. It aborts when `commit_offsets` refuses the offsets.
        is_deferred = error == Code.UNKNOWN_PRODUCER_ID and client.may_be_franz_go
        return (yield from refuse(request, AddOffsetsToTxnResponse, Code.NONE if is_deferred else error))
    message = _translated(request, route, AddOffsetsToTxnRequest)
    kind = _hold_of(route, message.transactional_id)
    yield from route.holds.wait(kind)
    frame = yield Send(request.frame, kind)
    error = request.decode_response(AddOffsetsToTxnResponse, frame).error_code
    _note_errors(client, [error])
    if not error:
        _open_transaction(route, client, message.transactional_id)
        if client.may_be_librdkafka and not client.has_added_offsets:
            client.has_added_offsets = client.may_be_stuck = True
    return frame


def commit_offsets(request: Request, route: RouteView, client: Client) -> Exchange:
    """Translate TxnOffsetCommit. A coordinator accepts it without a member, so a migrating member sends it that way."""
    if error := error_if_lost(request, route, client, TxnOffsetCommitRequest):
        # ILLEGAL_GENERATION lets a client abort, as after a rebalance. But Java can still have an AddPartitionsToTxn
        # to send, and never recovers if that is refused during an abort. So it gets its error there, or at EndTxn.
        is_deferred = error == Code.UNKNOWN_PRODUCER_ID and client.is_java
        return drop_offsets(request, Code.NONE if is_deferred else Code.ILLEGAL_GENERATION)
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
    if error := error_if_lost(request, route, client, EndTxnRequest):
        if error == Code.UNKNOWN_PRODUCER_ID and client.is_franz_go_since(_FRANZ_GO_ABORTS_SINCE):
            error = Code.TRANSACTION_ABORTABLE  # Its session would end at the other error.
        is_commit = head_of(request, EndTxnRequest).committed
        return (yield from refuse(request, EndTxnResponse, error if is_commit else Code.NONE))
    message = _translated(request, route, EndTxnRequest)
    yield from route.holds.wait(Held.WRITES)
    known = _transaction(route, client, message.transactional_id)
    ends = route.standby.source_ends(known.partitions if known else None) if message.committed else None
    response = request.decode_response(EndTxnResponse, (yield Send(request.frame, Held.WRITES)))
    moved = route.moved_ids.get(message.transactional_id)
    ended = message.producer_id, message.producer_epoch, message.committed
    was_ended = moved is not None and ended == (moved.active_id, moved.active_epoch, moved.has_committed)
    if was_ended and response.error_code == Code.INVALID_TXN_STATE:
        response.error_code = Code.NONE  # The old cluster has ended it this way, but its response was lost.
    _note_errors(client, [response.error_code])
    if not response.error_code:
        _close_transaction(route, client, message.transactional_id)
        client.awaited += [ends] if ends is not None else []
    return request.response(response)
