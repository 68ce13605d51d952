"""ListOffsets (API key 2, KIP-79), versions 4 to 7.

The messages are encoded by hand, because they are sent for all idle partitions all the time.
"""

import struct
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from clusterlink_engine.wire.protocol.primitives import array_length, string
from clusterlink_engine.wire.protocol.reader import Reader

API_KEY = 2
LOWEST = 4
HIGHEST = 7
FLEXIBLE = 6  # Versions from this one on have tagged fields.

_CONSUMER = -1  # Since Kafka 4.5, any other replica id needs CLUSTER_ACTION.
_HEAD = struct.Struct(">ib")  # Replica id, isolation level.
_ASKED = struct.Struct(">iiq")  # Index, leader epoch, timestamp.
_PARTITION_RESPONSE = struct.Struct(">ihqqi")  # Index, error code, timestamp, offset, leader epoch.
_INT32 = struct.Struct(">i")


class ListedOffset(NamedTuple):
    """Offset of a partition, or -1 if there is none, or Kafka's error code."""

    topic: str
    partition: int
    offset: int
    error: int


def encode(version: int, topics: Mapping[str, Sequence[int]], *, timestamp: int, isolation: int) -> bytes:
    """Encode the body of a request for the first offset at a time, or for the start or end of the log.

    Args:
        version: Version of the request.
        topics: Partition indexes by topic.
        timestamp: Time in milliseconds, or -1 for the end that consumers see, or -2 for its start.
        isolation: Isolation level, as in Fetch.
    """
    flexible = version >= FLEXIBLE
    tags = b"\0" if flexible else b""
    rest = _ASKED.pack(0, -1, timestamp)[_INT32.size :] + tags
    parts = [_HEAD.pack(_CONSUMER, isolation), array_length(len(topics), flexible)]
    for topic, partitions in topics.items():
        parts.append(string(topic, flexible))
        parts.append(array_length(len(partitions), flexible))
        parts.extend(_INT32.pack(partition) + rest for partition in partitions)
        parts.append(tags)
    parts.append(tags)
    return b"".join(parts)


def decode(version: int, body: memoryview, asked: int) -> list[ListedOffset]:
    """Decode the body of a response.

    Args:
        version: Version of the request.
        body: Response after the correlation id, including the tagged fields of the header if there
            are any.
        asked: Number of requested partitions.

    Raises:
        ValueError, IndexError, struct.error: The response is malformed.
    """
    reader = Reader(body, asked)
    flexible = version >= FLEXIBLE
    read_text = reader.text if flexible else reader.old_text
    read_array = reader.array if flexible else reader.old_array
    if flexible:
        reader.tags()
    reader.skip(_INT32.size)  # Throttle time.
    found: list[ListedOffset] = []
    for _ in range(read_array(asked)):
        topic = read_text()
        for _ in range(read_array(asked - len(found))):
            index, error, _, offset, _ = reader.fixed(_PARTITION_RESPONSE)
            found.append(ListedOffset(topic, index, offset, error))
            if flexible:
                reader.tags()
        if flexible:
            reader.tags()
    return found
