"""Produce (API key 0), versions 9 to 12 with topic names and version 13 with topic ids (KIP-516).

The messages are encoded by hand, because they are on the data path. A request contains exactly one
batch for each partition, because a broker rejects more, and waits for all in-sync replicas.
"""

import struct
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from clusterlink_engine.wire.protocol.primitives import compact_string, varint
from clusterlink_engine.wire.protocol.reader import Reader, TooManyElementsError

API_KEY = 0
LOWEST = 9
HIGHEST = 13
_BY_ID = 13
_ALL_REPLICAS = -1

# Maximum number of record errors to read from a response, which takes about 20 ms.
_MAX_RECORD_ERRORS = 20_000

_INDEX = struct.Struct(">i")
_THROTTLE = struct.Struct(">i")
_ACK = struct.Struct(">ihqqq")  # Index, error code, base offset, log append time, log start offset.


class ProducePartition:
    """Batch for one partition. `topic_id` is a UUID in hexadecimal digits."""

    __slots__ = ("batch", "partition", "topic", "topic_id")

    def __init__(self, topic: str, topic_id: str, partition: int, batch: memoryview) -> None:
        self.topic = topic
        self.topic_id = topic_id
        self.partition = partition
        self.batch = batch


class ProduceResponse(NamedTuple):
    """Produce response: throttle time in milliseconds, and the partitions."""

    throttle_ms: int
    partitions: "list[Acknowledgement]"


@dataclass(init=False, slots=True)  # mypyc does not compile a generated constructor.
class Acknowledgement:
    """Result for one partition. `topic` is the name, or in version 13 the id in hexadecimal digits."""

    topic: str
    partition: int
    error: int
    base_offset: int
    message: str

    def __init__(self, topic: str, partition: int, error: int, base_offset: int, message: str) -> None:
        self.topic = topic
        self.partition = partition
        self.error = error
        self.base_offset = base_offset
        self.message = message


def encode(
    version: int, partitions: Sequence[ProducePartition], *, timeout_ms: int, acks: int = _ALL_REPLICAS
) -> list[bytes | memoryview]:
    """Encode the body of a request as a list of buffers. The batches are not copied."""
    topics: list[list[ProducePartition]] = []
    for entry in partitions:
        if topics and topics[-1][0].topic == entry.topic and topics[-1][0].topic_id == entry.topic_id:
            topics[-1].append(entry)
        else:
            topics.append([entry])
    buffers: list[bytes | memoryview] = []
    head = b"\0" + struct.pack(">hi", acks, timeout_ms) + varint(len(topics) + 1)  # No transactional id.
    for group in topics:
        head += bytes.fromhex(group[0].topic_id) if version >= _BY_ID else compact_string(group[0].topic)
        head += varint(len(group) + 1)
        for entry in group:
            buffers.append(head + _INDEX.pack(entry.partition) + varint(len(entry.batch) + 1))
            buffers.append(entry.batch)
            head = b"\0"
        head += b"\0"
    buffers.append(head + b"\0")
    return buffers


def decode(version: int, body: memoryview, asked: int) -> ProduceResponse:
    """Decode the body of a response.

    A broker that rejects a batch may list an error for each record. Reading stops after a maximum
    number of them, so the partitions after that are missing in the result.

    Args:
        version: Version of the request.
        body: Response after the correlation id, including the tagged fields of the header.
        asked: Number of partitions in the request.

    Raises:
        ValueError, IndexError, struct.error: The response is malformed.
    """
    reader = Reader(body, asked, _MAX_RECORD_ERRORS)
    reader.tags()
    responses: list[Acknowledgement] = []
    for _ in range(reader.array(asked)):
        topic = reader.uuid() if version >= _BY_ID else reader.text()
        for _ in range(reader.array(asked - len(responses))):
            index, error, base_offset, _, _ = reader.fixed(_ACK)
            try:
                message = _read_reasons(reader)
            except TooManyElementsError:
                responses.append(Acknowledgement(topic, index, error, base_offset, ""))
                return ProduceResponse(0, responses)
            responses.append(Acknowledgement(topic, index, error, base_offset, message))
        reader.tags()
    (throttle,) = reader.fixed(_THROTTLE)
    return ProduceResponse(throttle, responses)


def _read_reasons(reader: Reader) -> str:
    """Read the rest of a partition, and return the error message of the batch. Errors of single records are skipped."""
    for _ in range(reader.array(_MAX_RECORD_ERRORS)):
        reader.skip(_INDEX.size)
        reader.data()
        reader.tags()
    message = reader.text()
    reader.tags()
    return message
