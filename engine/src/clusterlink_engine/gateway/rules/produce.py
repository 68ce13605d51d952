"""Produce: the producer ids of the active cluster, and what a client has written.

Most requests are changed in place, and their responses are relayed. The gateway reads a response only if it has to know
the result: for the first use of something on a connection, for a batch that the active cluster cannot judge, and for the
offsets that a failover must not use again.
"""

import struct
from collections.abc import Generator, Iterator, Mapping
from typing import Any, Final

from kafka.protocol.producer.produce import ProduceRequest, ProduceResponse

from clusterlink_engine.gateway.clients import MAX_NAME_LENGTH, Client
from clusterlink_engine.gateway.exchange import Exchange, Forward, Frame, Held, RefusalError, Reply, Request, Send
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.gateway.rules.lost_transactions import lost_error
from clusterlink_engine.gateway.rules.moved_batches import own_errors, own_responses
from clusterlink_engine.gateway.rules.reads import MAX_PARTITIONS
from clusterlink_engine.gateway.rules.transactions import active_producer
from clusterlink_engine.gateway.sequences import MovedBatch
from clusterlink_engine.model.doubts import SEQUENCES
from clusterlink_engine.model.producer_ids import written_id
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.protocol.reader import Reader
from clusterlink_engine.wire.protocol.types import TopicPartition
from clusterlink_engine.wire.records.batch import crc32c
from clusterlink_engine.wire.records.layout import (
    ATTRIBUTES_AT,
    CRC,
    CRC_AT,
    HEADER_BYTES,
    LAST_DELTA_AT,
    MAGIC_AT,
    PRODUCER_AT,
)

_LOG_START_SINCE: Final = 5
_REASONS_SINCE: Final = 8
_FLEXIBLE_SINCE: Final = 9
_RESPONSE_HEADER_BYTES: Final = 8
_ACKS: Final = struct.Struct(">h4x")
_INT16: Final = struct.Struct(">h")
_INT32: Final = struct.Struct(">i")
_RESULT: Final = struct.Struct(">ihq8x")  # Partition, error code and offset, before the append time.
_PRODUCER: Final = struct.Struct(">qhi")
_PRODUCER_END: Final = PRODUCER_AT + _PRODUCER.size
_ALL_BITS: Final = 0xFFFFFFFF
_ZEROS: Final = memoryview(bytes(1 << 16))

# A broker sends these errors after it has appended the batch.
_ACCEPTED: Final = (Code.NONE, Code.REQUEST_TIMED_OUT, Code.NOT_ENOUGH_REPLICAS_AFTER_APPEND)

_Result = tuple[str, int, int, int]
"""Topic, partition, error code and offset."""


def produce(request: Request, route: RouteView, client: Client) -> Exchange:
    """Change the batches in place, and send those that the active cluster may get."""
    yield from route.holds.wait(Held.WRITES)
    is_flexible = request.version >= _FLEXIBLE_SINCE
    reader = request.begin_body(is_flexible=is_flexible)
    name = reader.text() if is_flexible else reader.old_text()
    acks_at = reader.position
    (acks,) = reader.fixed(_ACKS)
    is_new = not acks and not client.uses_acks_zero
    without_idempotence: set[TopicPartition] = set()
    moved: dict[TopicPartition, tuple[MovedBatch, memoryview]] = {}
    records: dict[TopicPartition, int] = {}  # Numbers of records for the topics that may fail over.
    refused: dict[TopicPartition, int] = {}
    for topic, index, batch in _batches(reader, is_flexible=is_flexible):
        is_new = is_new or topic not in client.written_topics
        producer_id, epoch, _ = _PRODUCER.unpack_from(batch, PRODUCER_AT)
        if topic in route.witness.ends:
            records[topic, index] = _INT32.unpack_from(batch, LAST_DELTA_AT)[0] + 1
        if error := _refusal(route, client, name, topic, producer_id, epoch):
            refused[topic, index] = error
        elif producer_id < 0:
            if not client.lacks_idempotence:
                without_idempotence.add((topic, index))
        elif (found := _translate(route, name, topic, index, batch)) is not None and -1 <= acks <= 1:
            moved[topic, index] = found._replace(is_pipelined=client.may_pipeline(request.version)), batch
    if acks == 1 and not name and any(topic in route.standby.topics for topic, _ in records):
        # After a change of the leader, another record could take the offset.
        _INT16.pack_into(request.frame, acks_at, -1)
    # The mirror gets a transaction only after its commit, which waits instead.
    asked_at = route.clock() if acks and not name else None
    if not (is_new or without_idempotence or moved or refused):
        frame = yield Forward(
            request.frame, Held.WRITES, (Reply.READ if records else Reply.RELAY) if acks else Reply.NONE
        )
        if frame:
            _note_offsets(route, client, records, _results(frame, request.version), asked_at)
        return frame or None

    if not acks:
        _INT16.pack_into(request.frame, acks_at, 1)  # Only a response shows that the broker has accepted the write.
    own = yield from own_responses(request.version, name, route, moved)
    own.update(own_errors(refused))
    frame = yield from _send_others(request, route, own)
    results = _results(frame, request.version)
    _note_offsets(route, client, records, results, asked_at)
    route.sequences.note_written(
        moved[topic, index][0].key
        for topic, index, error, _ in results
        if not error and (topic, index) in moved and (topic, index) not in own
    )
    _note_use(route, client, results, without_idempotence, has_acks=bool(acks))
    if not acks and any(error for _, _, error, _ in results):
        raise RefusalError("a write with acks=0 was refused, so a broker would close the connection too")
    return frame if acks else None


def _refusal(route: RouteView, client: Client, name: str, topic: str, producer_id: int, epoch: int) -> int:
    """Return the error for a batch that a failover keeps from the active cluster, or 0."""
    if topic in route.abandoned_topics:
        return Code.NOT_LEADER_OR_FOLLOWER  # The client tries again until the route has followed.
    error = lost_error(route, client, name, producer_id, epoch) if name else 0
    return Code.INVALID_PRODUCER_EPOCH if error == Code.PRODUCER_FENCED else error


def _note_use(
    route: RouteView,
    client: Client,
    results: list[_Result],
    without_idempotence: set[TopicPartition],
    *,
    has_acks: bool,
) -> None:
    for topic, index, error, _ in results:
        if error in _ACCEPTED:
            client.written_topics.add(topic)
            route.standby.note_write(topic)
            client.uses_acks_zero = client.uses_acks_zero or not has_acks
            client.lacks_idempotence = client.lacks_idempotence or (topic, index) in without_idempotence


def _note_offsets(
    route: RouteView,
    client: Client,
    records: Mapping[TopicPartition, int],
    results: list[_Result],
    asked_at: float | None,
) -> None:
    """Register the offsets in a response. `asked_at` is None if it does not promise that the records last."""
    for topic, index, error, offset in results:
        if error or (topic, index) not in records:
            continue
        if asked_at is not None:
            route.standby.check_log(client.awaited, topic, index, offset, asked_at)
        # The topic may have become protected after the request.
        if asked_at is not None or topic not in route.standby.topics:
            route.standby.show(client.awaited, topic, index, offset + records[topic, index])


def _batches(reader: Reader, *, is_flexible: bool) -> Iterator[tuple[str, int, memoryview]]:
    """Yield topic, partition and batch. What is not a batch of the current format is left to the broker to refuse."""
    array, text = (reader.array, reader.text) if is_flexible else (reader.old_array, reader.old_text)
    for _ in range(array(MAX_PARTITIONS)):
        topic = text()[:MAX_NAME_LENGTH]
        for _ in range(array(MAX_PARTITIONS)):
            (index,) = reader.fixed(_INT32)
            batch = reader.data() if is_flexible else reader.old_data()
            if len(batch) >= HEADER_BYTES and batch[MAGIC_AT] == 2:
                yield topic, index, batch
            if is_flexible:
                reader.tags()
        if is_flexible:
            reader.tags()


def _translate(route: RouteView, name: str, topic: str, index: int, batch: memoryview) -> MovedBatch | None:
    """Give a batch its producer on the active cluster. Return what it was if that cluster cannot judge it."""
    producer_id, epoch, sequence = _PRODUCER.unpack_from(batch, PRODUCER_AT)
    key = topic, index, producer_id
    entry = route.sequences.entries.get(key)
    if name:
        # The active pair has a new epoch, in which a broker expects the sequences to begin at 0.
        shift = entry.last_sequence + 1 if entry is not None and entry.epoch == epoch else 0
        active_id, active_epoch = active_producer(route, name, producer_id, epoch)
        _set_producer(batch, active_id, active_epoch, (sequence - shift) % SEQUENCES if shift else sequence)
    else:
        _set_producer(batch, written_id(producer_id, route.generation), epoch, sequence)
    if route.sequences.is_routine(key, epoch, sequence, is_transactional=bool(name)):
        return None
    if CRC.unpack_from(batch, CRC_AT)[0] != crc32c(batch[ATTRIBUTES_AT:]):
        return None  # The broker refuses it.
    return MovedBatch(key, epoch, sequence, _INT32.unpack_from(batch, LAST_DELTA_AT)[0] + 1, bool(name))


def _set_producer(batch: memoryview, producer_id: int, epoch: int, sequence: int) -> None:
    """Change the producer of a batch. A wrong checksum stays wrong, so that the broker refuses a damaged batch.

    A CRC is linear. So its change depends only on the changed bytes, and on the number of bytes after them.
    """
    field = batch[PRODUCER_AT:_PRODUCER_END]
    before = crc32c(field)
    _PRODUCER.pack_into(field, 0, producer_id, epoch, sequence)
    change = before ^ crc32c(field) ^ _ALL_BITS
    for left in range(len(batch) - _PRODUCER_END, 0, -len(_ZEROS)):
        change = crc32c(_ZEROS[:left], change)
    CRC.pack_into(batch, CRC_AT, CRC.unpack_from(batch, CRC_AT)[0] ^ change ^ _ALL_BITS)


def _send_others(
    request: Request, route: RouteView, own: Mapping[TopicPartition, Any]
) -> Generator[Send | None, Frame, Frame]:
    """Send the batches for which the gateway has no response of its own, and return the whole response."""
    yield from route.holds.wait(Held.WRITES)  # A switchover may have begun while the request was waiting.
    if not own:
        return (yield Send(request.frame, Held.WRITES))
    message = request.decode(ProduceRequest)
    order = [(topic.name, part.index) for topic in message.topic_data for part in topic.partition_data]
    for topic in message.topic_data:
        topic.partition_data = [part for part in topic.partition_data if (topic.name, part.index) not in own]
    message.topic_data = [topic for topic in message.topic_data if topic.partition_data]
    response = ProduceResponse(version=request.version, responses=[])
    if message.topic_data:
        response = request.decode_response(ProduceResponse, (yield Send(request.with_body(message), Held.WRITES)))
    parts = {(topic.name, part.index): part for topic in response.responses for part in topic.partition_responses}
    parts.update(own)
    topics: dict[str, list[Any]] = {}
    for partition in order:
        if partition in parts:
            topics.setdefault(partition[0], []).append(parts.pop(partition))
    kind = ProduceResponse.TopicProduceResponse
    response.responses = [kind(name=name, partition_responses=some) for name, some in topics.items()]
    return request.response(response)


def _results(frame: Frame, version: int) -> list[_Result]:
    """Return the results in a response."""
    results: list[_Result] = []
    is_flexible, reader = version >= _FLEXIBLE_SINCE, Reader(memoryview(frame), len(frame))
    array, text = (reader.array, reader.text) if is_flexible else (reader.old_array, reader.old_text)
    reader.skip(_RESPONSE_HEADER_BYTES)
    if is_flexible:
        reader.tags()
    for _ in range(array(MAX_PARTITIONS)):
        topic = text()[:MAX_NAME_LENGTH]
        for _ in range(array(MAX_PARTITIONS)):
            index, error, offset = reader.fixed(_RESULT)
            results.append((topic, index, error, offset))
            reader.skip(8 if version >= _LOG_START_SINCE else 0)
            if version >= _REASONS_SINCE:
                for _ in range(array(len(frame))):  # Errors of single records.
                    reader.skip(_INT32.size)
                    text()
                    if is_flexible:
                        reader.tags()
                text()
            if is_flexible:
                reader.tags()
        if is_flexible:
            reader.tags()
    return results
