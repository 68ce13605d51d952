"""The gateway's own responses to batches that must not reach the active cluster. `gateway.sequences` selects them.

The broker first makes its checks that come before those of sequence numbers. So only a client that may write to the
partition gets such a response, or can make the engine read a log.
"""

import secrets
import struct
from collections.abc import Generator, Mapping
from typing import Any, Final

from kafka.protocol.consumer.offsets import ListOffsetsRequest, ListOffsetsResponse
from kafka.protocol.producer.produce import ProduceRequest, ProduceResponse

from clusterlink_engine.gateway.exchange import WAIT, Frame, Request, Send
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.gateway.sequences import MovedBatch, Verdict
from clusterlink_engine.model.doubts import WrittenBatch
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.protocol.types import TopicPartition, by_topic
from clusterlink_engine.wire.records.layout import HEADER_BYTES, LENGTH_AT, PREFIX_BYTES
from clusterlink_proto import v1

# Longest wait for the engine. Five requests behind each other stay below the usual timeout of a request.
_DOUBT_SECONDS: Final = 3.0

# In other phases the engine reads no logs, and a request must not delay the end of a transaction behind it.
_LOOKUP_PHASES: Final = (v1.ROUTE_PHASE_SETTLING, v1.ROUTE_PHASE_READY, v1.ROUTE_PHASE_PREPARING)

_INVALID_ACKS: Final = 2
_NO_RECORDS: Final = struct.pack(">i", HEADER_BYTES - PREFIX_BYTES)
_LIST_OFFSETS_VERSION: Final = 4
_EARLIEST: Final = -2

# After UNKNOWN_PRODUCER_ID, Java keeps trying if the log start is -1, or above its last acknowledged offset, which can be -1.
_BELOW_ANY_START: Final = -2

_ERRORS: Final = {
    Verdict.OUT_OF_ORDER: Code.OUT_OF_ORDER_SEQUENCE_NUMBER,
    Verdict.OLD_EPOCH: Code.INVALID_PRODUCER_EPOCH,
    # A client repeats the batch after this error, and does not conclude that it was not written.
    Verdict.IN_DOUBT: Code.REQUEST_TIMED_OUT,
    Verdict.AGAIN: Code.REQUEST_TIMED_OUT,
}

_Steps = Generator[Send | None, Frame, dict[TopicPartition, Any]]


def own_responses(
    version: int, name: str, route: RouteView, moved: Mapping[TopicPartition, tuple[MovedBatch, memoryview]]
) -> _Steps:
    """Return the part of the response for each batch that is not sent.

    Args:
        version: Version of the Produce request.
        name: Its transactional id, or the empty string.
        route: State of the route.
        moved: Batches, with their bytes for the active cluster.
    """
    ids = {partition: 1 + secrets.randbits(62) for partition in moved}
    kept = {
        partition: content
        for partition, (batch, content) in moved.items()
        if route.sequences.judge(batch, ids[partition], may_write=False) is not Verdict.SEND
    }
    if not kept:
        return {}
    responses = yield from _refusals(version, name, kept)
    allowed = [partition for partition in kept if partition not in responses]
    starts = yield from _log_starts(allowed)
    responses.update({key: _response(key, Code.NOT_LEADER_OR_FOLLOWER) for key in allowed if key not in starts})
    verdicts = yield from _verdicts(route, {ids[key]: moved[key][0] for key in allowed if key in starts})
    for partition, verdict in verdicts.items():
        if isinstance(verdict, WrittenBatch):
            # A broker gives the newest timestamp of a repeated batch as its append time, whatever the topic's setting.
            responses[partition] = _response(partition, Code.NONE, starts[partition], verdict.offset, verdict.timestamp)
        elif verdict is not Verdict.SEND:
            responses[partition] = _response(partition, _ERRORS[verdict], starts[partition])
    return responses


def own_errors(errors: Mapping[TopicPartition, int]) -> dict[TopicPartition, Any]:
    """Return the part of the response for batches that get an error."""
    return {partition: _response(partition, error, _BELOW_ANY_START) for partition, error in errors.items()}


def _response(partition: TopicPartition, error: int, log_start: int = -1, offset: int = -1, time: int = -1) -> Any:
    return ProduceResponse.TopicProduceResponse.PartitionProduceResponse(
        index=partition[1], error_code=error, base_offset=offset, log_append_time_ms=time, log_start_offset=log_start
    )


def _refusals(version: int, name: str, batches: Mapping[TopicPartition, memoryview]) -> _Steps:
    """Return the broker's responses for the batches that it would refuse, whatever their sequence numbers.

    It checks the ACLs, the topic and the transaction before `acks`, so an invalid value makes a trial that it neither
    writes nor logs. The trial has no records either.
    """
    kind, topics = ProduceRequest.TopicProduceData, []
    for topic, indexes in by_topic(batches).items():
        parts = [kind.PartitionProduceData(index=index, records=_header(batches[topic, index])) for index in indexes]
        topics.append(kind(name=topic, partition_data=parts))
    trial = Request.of(
        ProduceRequest(version=version, transactional_id=name or None, acks=_INVALID_ACKS, topic_data=topics)
    )
    response = trial.decode_response(ProduceResponse, (yield Send(trial.frame)))
    found = {(topic.name, part.index): part for topic in response.responses for part in topic.partition_responses}
    return {
        partition: _response(partition, Code.NOT_LEADER_OR_FOLLOWER) if part is None or not part.error_code else part
        for partition in batches
        if (part := found.get(partition)) is None or part.error_code != Code.INVALID_REQUIRED_ACKS
    }


def _header(batch: memoryview) -> bytes:
    return bytes(batch[:LENGTH_AT]) + _NO_RECORDS + bytes(batch[PREFIX_BYTES:HEADER_BYTES])


def _log_starts(partitions: list[TopicPartition]) -> _Steps:
    """Return the log start offsets of the partitions that the broker leads."""
    if not partitions:
        return {}
    kind, topics = ListOffsetsRequest.ListOffsetsTopic, []
    for topic, indexes in by_topic(partitions).items():
        parts = [kind.ListOffsetsPartition(partition_index=index, timestamp=_EARLIEST) for index in indexes]
        topics.append(kind(name=topic, partitions=parts))
    asked = Request.of(ListOffsetsRequest(version=_LIST_OFFSETS_VERSION, replica_id=-1, topics=topics))
    response = asked.decode_response(ListOffsetsResponse, (yield Send(asked.frame)))
    return {
        (topic.name, part.partition_index): part.offset
        for topic in response.topics
        for part in topic.partitions
        if not part.error_code
    }


def _verdicts(route: RouteView, batches: Mapping[int, MovedBatch]) -> _Steps:
    """Return the verdicts for batches, which are given by the ids of their doubts. Wait a while for the engine."""
    sequences, until = route.sequences, route.clock() + _DOUBT_SECONDS
    verdicts: dict[TopicPartition, Any] = {}
    while True:
        may_wait, waiting = route.clock() < until and route.desired.phase in _LOOKUP_PHASES, {}
        for doubt_id, batch in batches.items():
            verdict = sequences.judge(batch, doubt_id)
            if verdict is Verdict.IN_DOUBT and may_wait:
                sequences.ask(doubt_id, batch, until)
                waiting[doubt_id] = batch
            else:
                sequences.withdraw(doubt_id)
                verdicts[batch.key[0], batch.key[1]] = verdict
        if not waiting:
            return verdicts
        batches = waiting
        yield WAIT
