"""Transaction markers that a client writes itself: WriteTxnMarkers (API key 27, KIP-98).

A marker is a control batch with one record. It occupies one offset of a log, and no consumer sees
it. The broker checks the producer epoch and the coordinator epoch, for which callers send the
generation of their write grant. It checks neither sequence numbers nor whether a transaction is
open. So it does not remove duplicates, and a request with an unknown result must not be repeated
before the log end was read.

The engine needs the ALTER or CLUSTER_ACTION permission on the cluster.
"""

import struct
from collections.abc import Collection, Sequence
from typing import NamedTuple

from clusterlink_engine.wire.protocol.primitives import compact_string, varint
from clusterlink_engine.wire.protocol.reader import Reader
from clusterlink_engine.wire.protocol.types import TopicPartition, by_topic

API_KEY = 27
# All brokers from 2.8 to 4.3 support version 1. Version 2 (KIP-1228) adds the version of the
# transaction, which a marker without a transaction does not have.
LOWEST = HIGHEST = 1

_PRODUCER = struct.Struct(">qh?")  # Producer id, epoch, whether the transaction is committed.
_INT32 = struct.Struct(">i")
_CODE = struct.Struct(">ih")  # Index, error code.
_INT64_BYTES = 8


class Marker(NamedTuple):
    """Marker for one or more partitions.

    Attributes:
        producer_id: Producer id whose transaction the marker would end.
        epoch: Producer epoch, 0 to 32767. A partition rejects a lower epoch than it has stored
            (INVALID_PRODUCER_EPOCH, 47), and afterwards data with a lower epoch than the marker.
        generation: Sent as the coordinator epoch, 0 to 2^31 - 1. A partition rejects a lower one
            than it has stored for the producer id (TRANSACTION_COORDINATOR_FENCED, 52).
        partitions: Partitions whose leader receives the request. Each may occur only once, because
            a broker never responds to a request with duplicates.
    """

    producer_id: int
    epoch: int
    generation: int
    partitions: tuple[TopicPartition, ...]


def encode(markers: Sequence[Marker]) -> bytes:
    """Encode the body of a request. The leader of the partitions appends the markers in order.

    Raises:
        ValueError: A marker contains a partition twice.
    """
    parts = [varint(len(markers) + 1)]
    for marker in markers:
        if len(set(marker.partitions)) != len(marker.partitions):
            raise ValueError(f"a marker contains a partition twice: {marker}")
        topics = by_topic(marker.partitions)
        parts.append(_PRODUCER.pack(marker.producer_id, marker.epoch, False) + varint(len(topics) + 1))
        for name, indexes in topics.items():
            parts.append(compact_string(name) + varint(len(indexes) + 1))
            parts.extend(map(_INT32.pack, indexes))
            parts.append(b"\0")
        parts.append(_INT32.pack(marker.generation) + b"\0")
    parts.append(b"\0")
    return b"".join(parts)


def decode(body: memoryview, asked: Collection[TopicPartition], markers: int = 0) -> dict[TopicPartition, int]:
    """Decode the body of a response, and return Kafka's error code by partition.

    Apache Kafka merges the results for the same producer id and partition. So 0 does not prove that
    all of several markers were written. Other brokers return one result for each marker.

    Args:
        body: Response after the correlation id, including the tagged fields of the header.
        asked: All partitions of the request.
        markers: Number of markers for all partitions together, if a partition has several.

    Raises:
        ValueError, IndexError, struct.error: The response is malformed, or does not contain all
        partitions.
    """
    codes: dict[TopicPartition, int] = {}
    results = max(markers, len(asked))
    reader = Reader(body, results)
    reader.tags()
    for _ in range(reader.array(results)):
        reader.skip(_INT64_BYTES)  # Producer id.
        for _ in range(reader.array(len(asked))):
            name = reader.text()
            for _ in range(reader.array(len(asked))):
                index, code = reader.fixed(_CODE)
                codes[name, index] = codes.get((name, index), 0) or code
                reader.tags()
            reader.tags()
        reader.tags()
    if missing := [f"{name}-{index}" for name, index in asked if (name, index) not in codes]:
        raise ValueError(f"no result for {', '.join(missing)}")
    return codes
