"""Transactional producers from before a failover. The active cluster knows nothing of them.

Their transaction fails with an error after which every client aborts it, asks for a new producer id, and goes on.
"""

import struct
from functools import partial
from typing import Any

from kafka.protocol.producer.transaction import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
    TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
)

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import Exchange, Frame, Reply, Request, Send
from clusterlink_engine.gateway.patching import head_of, rewriter
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.model.producer_ids import generation_of, is_from_before
from clusterlink_engine.wire.error_codes import Code

_OF_STREAMS = "-StreamThread-"

_ERROR = struct.Struct(">h")

# Older versions of the requests of a transaction do not know PRODUCER_FENCED (KIP-588).
_FENCED_SINCE = 2


def is_lost(route: RouteView, producer_id: int) -> bool:
    """Return whether a client has got its producer id before the last failover."""
    return is_from_before(producer_id, route.desired.failover_generation, route.generation)


def is_zombie(route: RouteView, name: str, producer_id: int, epoch: int) -> bool:
    """Return whether another producer had taken over the transactional id of a lost one. It must stay fenced."""
    last = route.lost_ids.get(name)
    if last is None or last.shown_id == producer_id:
        return last is not None and epoch < last.shown_epoch
    return generation_of(producer_id, route.generation) < generation_of(last.shown_id, route.generation)


def lost_error(route: RouteView, client: Client, name: str, producer_id: int, epoch: int) -> int:
    """Return the error for a request of a transactional producer, or 0 if that producer is not lost."""
    if not is_lost(route, producer_id):
        return Code.NONE
    # Kafka Streams ends at any other error of a commit. After this one, it creates a new producer.
    is_fenced = _OF_STREAMS in client.client_id or is_zombie(route, name, producer_id, epoch)
    return Code.PRODUCER_FENCED if is_fenced else Code.UNKNOWN_PRODUCER_ID


def error_if_lost(request: Request, route: RouteView, client: Client, kind: Any, prefix: str = "") -> int:
    """Return the error for a request of a producer from before a failover, or 0. Call it before translating it."""
    if not route.desired.failover_generation:
        return Code.NONE
    head = head_of(request, kind)
    producer = (getattr(head, prefix + field) for field in ("transactional_id", "producer_id", "producer_epoch"))
    error = lost_error(route, client, *producer)
    return Code.INVALID_PRODUCER_EPOCH if error == Code.PRODUCER_FENCED and request.version < _FENCED_SINCE else error


def refuse(request: Request, response: Any, error: int) -> Exchange:
    """Let the coordinator refuse a lost producer after all its other checks, and replace that refusal."""

    def replaced(code: bytes) -> bytes:
        return _ERROR.pack(error) if _ERROR.unpack(code)[0] == Code.INVALID_PRODUCER_ID_MAPPING else code

    rewrite = rewriter(response, request.version, {"error_code": replaced, "partition_error_code": replaced})
    yield Send(request.frame, reply=Reply.RELAY, rewrite=rewrite)
    return None


def refuse_last(request: Request, client: Client, error: int) -> Exchange:
    """Refuse the AddPartitionsToTxn of a lost Java producer only when it comes twice in a row.

    At an error, Java keeps the offsets of a queued TxnOffsetCommit, and commits them with its next transaction. A retry
    lets that request go first. Any other AddPartitionsToTxn succeeds, because two would take turns in front of it.
    """
    body = hash(bytes(request.frame[request.body_at(AddPartitionsToTxnRequest) :]))
    if client.expected_retry is None:
        client.expected_retry, busy = body, _ERROR.pack(Code.CONCURRENT_TRANSACTIONS)
        rewrite = rewriter(AddPartitionsToTxnResponse, request.version, {"partition_error_code": lambda _: busy})
        yield Send(request.frame, reply=Reply.RELAY, rewrite=rewrite)
        return None
    if client.expected_retry != body:
        client.expected_retry, error = None, Code.NONE
    return (yield from refuse(request, AddPartitionsToTxnResponse, error))


def drop_offsets(request: Request, error: int) -> Frame:
    """Respond to the TxnOffsetCommit of a lost producer, because not every coordinator would check its transaction."""
    kind = TxnOffsetCommitResponse.TxnOffsetCommitResponseTopic
    result = partial(kind.TxnOffsetCommitResponsePartition, error_code=error)
    topics = [
        kind(name=topic.name, partitions=[result(partition_index=part.partition_index) for part in topic.partitions])
        for topic in request.decode(TxnOffsetCommitRequest).topics
    ]
    return request.response(TxnOffsetCommitResponse(topics=topics))
