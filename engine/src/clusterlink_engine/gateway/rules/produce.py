"""Produce: the producer ids of the active cluster, and the batches around a switchover.

The old cluster may have a batch whose acknowledgement was lost. The new one would take it again, so the gateway responds
with success, as a broker does. The new cluster also takes any sequence as the first one of a producer. So no batch may overtake
the first, or a client would take the refusal of the first for a success.
"""

import struct
from collections.abc import Iterator, Mapping

from kafka.protocol.producer.produce import ProduceRequest, ProduceResponse

from clusterlink_engine.gateway.clients import MAX_NAME_LENGTH, Client
from clusterlink_engine.gateway.exchange import Exchange, Forward, Held, Reply, Request, Send
from clusterlink_engine.gateway.route import RouteView, SequenceKey
from clusterlink_engine.gateway.rules.reads import MAX_PARTITIONS
from clusterlink_engine.gateway.rules.transactions import active_producer
from clusterlink_engine.model.producer_ids import written_id
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.protocol.reader import Reader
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

_FLEXIBLE_SINCE = 9
_ACKS = struct.Struct(">h4x")
_INT32 = struct.Struct(">i")
_PRODUCER = struct.Struct(">qhi")
_SEQUENCES = 1 << 31

# Sequence numbers wrap around. A client has far fewer records in flight than this.
_MAX_IN_DOUBT = 1 << 24

_Partition = tuple[str, int]


def produce(request: Request, route: RouteView, client: Client) -> Exchange:
    """Change the batches in place. Only a request with a batch of a moved producer needs more."""
    yield from route.holds.wait(Held.WRITES)
    is_flexible = request.version >= _FLEXIBLE_SINCE
    reader = request.begin_body(is_flexible=is_flexible)
    name = reader.text() if is_flexible else reader.old_text()
    (acks,) = reader.fixed(_ACKS)
    topics, lacks_idempotence = set(), False
    refused: dict[_Partition, int] = {}
    firsts: dict[_Partition, SequenceKey] = {}
    for topic, index, batch in _batches(reader, is_flexible=is_flexible):
        topics.add(topic)
        producer_id, epoch, sequence = _PRODUCER.unpack_from(batch, PRODUCER_AT)
        if producer_id < 0:
            lacks_idempotence = True
            continue
        key = topic, index, producer_id, epoch
        last = route.last_sequences.get(key)
        if last is not None:
            has_continued = key in route.continued
            if (error := _refusal(batch, last, has_continued=has_continued, is_transactional=bool(name))) is not None:
                refused[topic, index] = error
                continue
            if not has_continued:
                firsts[topic, index] = key
        if name:
            # The active pair has a new epoch, in which a broker expects the sequences to begin at 0.
            lowered = sequence if last is None else (sequence - last - 1) % _SEQUENCES
            _set_producer(batch, *active_producer(route, name, producer_id, epoch), lowered)
        else:
            _set_producer(batch, written_id(producer_id, route.generation), epoch, sequence)
    response = None
    if acks and (refused or firsts):
        response = yield from _with_care(request, route, refused, firsts)
    else:
        yield Forward(request.frame, Held.WRITES, Reply.RELAY if acks else Reply.NONE)
    client.written_topics |= topics
    client.uses_acks_zero |= not acks
    client.lacks_idempotence |= lacks_idempotence
    return response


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


def _refusal(batch: memoryview, last: int, *, has_continued: bool, is_transactional: bool) -> int | None:
    """Return the error code for a batch of a producer that the old cluster knew, or None if the batch is sent."""
    sequence, (last_delta,) = _PRODUCER.unpack_from(batch, PRODUCER_AT)[2], _INT32.unpack_from(batch, LAST_DELTA_AT)
    # The entry of a transactional producer can last until its sequences wrap around. It has no batch in doubt then.
    if (behind := (last - sequence) % _SEQUENCES) < _MAX_IN_DOUBT and not (is_transactional and has_continued):
        # sarama can repeat a batch with more records. A success would lose them, so it gets the error of a broker.
        return Code.NONE if last_delta <= behind else Code.OUT_OF_ORDER_SEQUENCE_NUMBER
    return None if has_continued or sequence == (last + 1) % _SEQUENCES else Code.NOT_LEADER_OR_FOLLOWER


def _set_producer(batch: memoryview, producer_id: int, epoch: int, sequence: int) -> None:
    """Change the producer of a batch. A wrong checksum stays wrong, so that the broker refuses a damaged batch."""
    checked = batch[ATTRIBUTES_AT:]
    damage = CRC.unpack_from(batch, CRC_AT)[0] ^ crc32c(checked)
    _PRODUCER.pack_into(batch, PRODUCER_AT, producer_id, epoch, sequence)
    CRC.pack_into(batch, CRC_AT, crc32c(checked) ^ damage)


def _with_care(
    request: Request, route: RouteView, refused: Mapping[_Partition, int], firsts: Mapping[_Partition, SequenceKey]
) -> Exchange:
    """Send the batches that are not refused, note which first ones are written, and return the whole response."""
    message = request.decode(ProduceRequest)
    for topic in message.topic_data:
        topic.partition_data = [part for part in topic.partition_data if (topic.name, part.index) not in refused]
    message.topic_data = [topic for topic in message.topic_data if topic.partition_data]
    response = ProduceResponse(version=request.version, responses=[])
    if message.topic_data:
        response = request.decode_response(ProduceResponse, (yield Send(request.with_body(message), Held.WRITES)))
    for topic in response.responses:
        for part in topic.partition_responses:
            if not part.error_code and (topic.name, part.index) in firsts:
                route.continued.add(firsts[topic.name, part.index])
    kind = ProduceResponse.TopicProduceResponse
    topics = {topic.name: topic for topic in response.responses}
    for (name, index), error in refused.items():
        part = kind.PartitionProduceResponse(index=index, error_code=error, base_offset=-1)
        topics.setdefault(name, kind(name=name, partition_responses=[])).partition_responses.append(part)
    response.responses = list(topics.values())
    return request.response(response)
