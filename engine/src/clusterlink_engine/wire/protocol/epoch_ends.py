"""OffsetForLeaderEpoch (API key 23, KIP-320), versions 3 and 4.

The messages are encoded by hand, because they follow each request for markers, and are sent for all idle partitions.
"""

import struct
from collections.abc import Mapping
from typing import NamedTuple

from clusterlink_engine.wire.protocol.primitives import array_length, string
from clusterlink_engine.wire.protocol.reader import Reader
from clusterlink_engine.wire.protocol.types import TopicPartition, by_topic

API_KEY = 23
LOWEST = 3
HIGHEST = 4
FLEXIBLE = 4  # Versions from this one on have tagged fields.

_CONSUMER = struct.pack(">i", -1)  # Replica id.
_ASKED = struct.Struct(">iii")  # Index, epoch that the leader must have, epoch whose end is wanted.
_PARTITION_RESPONSE = struct.Struct(">hiiq")  # Error code, index, leader epoch, end offset.
_THROTTLE_BYTES = 4


class EpochEnd(NamedTuple):
    """Offset at which a leader epoch ends, or -1 if the log does not record that epoch, or Kafka's error code."""

    topic: str
    partition: int
    offset: int
    error: int


def encode(version: int, epochs: Mapping[TopicPartition, int]) -> bytes:
    """Encode the body of a request for the end of each partition's current epoch. Brokers refuse any other epoch."""
    flexible = version >= FLEXIBLE
    tags = b"\0" if flexible else b""
    topics = by_topic(epochs)
    parts = [_CONSUMER, array_length(len(topics), flexible)]
    for topic, indexes in topics.items():
        parts += string(topic, flexible), array_length(len(indexes), flexible)
        for index in indexes:
            epoch = epochs[topic, index]
            parts.append(_ASKED.pack(index, epoch, epoch) + tags)
        parts.append(tags)
    parts.append(tags)
    return b"".join(parts)


def decode(version: int, body: memoryview, asked: int) -> list[EpochEnd]:
    """Decode the body of a response. See `list_offsets.decode`.

    Raises:
        ValueError, IndexError, struct.error: The response is malformed.
    """
    reader = Reader(body, asked)
    flexible = version >= FLEXIBLE
    read_text = reader.text if flexible else reader.old_text
    read_array = reader.array if flexible else reader.old_array
    if flexible:
        reader.tags()
    reader.skip(_THROTTLE_BYTES)
    found: list[EpochEnd] = []
    for _ in range(read_array(asked)):
        topic = read_text()
        for _ in range(read_array(asked - len(found))):
            error, index, _, offset = reader.fixed(_PARTITION_RESPONSE)
            found.append(EpochEnd(topic, index, offset, error))
            if flexible:
                reader.tags()
        if flexible:
            reader.tags()
    return found
