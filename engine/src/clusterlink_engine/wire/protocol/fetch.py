"""Fetch (API key 1), versions 11 and 12 with topic names, and version 13 with topic ids (KIP-516).

The messages are encoded by hand, because they are on the data path. `fetch_session` decides which
partitions a request of a fetch session (KIP-227) contains.
"""

import struct
from collections.abc import Callable, Iterable, Sequence
from itertools import groupby
from typing import NamedTuple

from clusterlink_engine.wire.protocol.primitives import compact_string, varint
from clusterlink_engine.wire.protocol.reader import Reader, Rows

API_KEY = 1
LOWEST = 11
HIGHEST = 13
FLEXIBLE = 12  # Versions from this one on have tagged fields, and report a diverging epoch (KIP-595).
BY_ID = 13

READ_UNCOMMITTED = 0  # Reads up to the high watermark.
READ_COMMITTED = 1  # Reads up to the last stable offset, so nothing of an open transaction.
# A broker returns at least one batch of any size. With the default limit for requests
# (socket.request.max.bytes, 100 MiB), no larger batch can be produced. The second value is for
# everything except batches.
_LARGEST_BATCH = 128 * 1024 * 1024
_BESIDE_BATCHES = 16 * 1024 * 1024

# A response lists each aborted transaction that has records in the returned range. A transaction
# inside the range has at least a marker and a batch there. Other transactions overlap the ends of
# the range, one for each producer.
_MIN_ABORTED_BYTES = 78 + 68
_MAX_OPEN = 50_000

_CONSUMER = -1
UP_TO_LOG_END = -3
"""Replica id with which a broker reads beyond the high watermark, and waits there too."""

# Replica id, max wait, min bytes, max bytes, isolation level, session id, session epoch.
_HEAD = struct.Struct(">iiiibii")
_PARTITION = struct.Struct(">iiqiqi")  # Index, leader epoch, fetch offset, last fetched epoch, log start, max bytes.
_RESPONSE = struct.Struct(">ihi")  # Throttle time, error code, session id.
_FETCHED = struct.Struct(">ihqqq")  # Index, error code, high watermark, last stable offset, log start.
_ABORTED = struct.Struct(">qqx")  # Producer id, first offset, no tagged fields.
_DIVERGING = struct.Struct(">iq")  # Epoch, end offset.
_OLD_PARTITION = struct.Struct(">iiqqi")  # Same as _PARTITION, without the last fetched epoch.
_OLD_ABORTED = struct.Struct(">qq")
_INT16, _INT32 = struct.Struct(">h"), struct.Struct(">i")
_REPLICA_BYTES = 4  # Preferred read replica.
_DIVERGING_TAG = 0  # Tagged field of a partition (KIP-595).


class Session(NamedTuple):
    """Fetch session of a request: its id, or 0 for none, and the number of the request in the session.

    Epoch 0 requests a new session that replaces the one with this id. Epoch -1 requests none.
    """

    id: int
    epoch: int


NO_SESSION = Session(0, -1)


class FetchPartition(NamedTuple):
    """Requested partition.

    `topic_id` is a UUID in hexadecimal digits. `max_bytes` limits the response. `last_epoch` is the
    leader epoch of the record before `offset`, or -1 if unknown. The broker uses it to report where
    its log has diverged (KIP-595).
    """

    topic: str
    topic_id: str
    partition: int
    offset: int
    max_bytes: int
    last_epoch: int = -1

    def key(self, version: int) -> tuple[str, int]:
        """Return the key of the partition in requests and responses of a version: topic name or id, and index."""
        return self.topic_id if version >= BY_ID else self.topic, self.partition


class FetchedPartition(NamedTuple):
    """Fetched partition.

    `topic` is the name (before version 13) or the id in hexadecimal digits (version 13). `aborted`
    contains the producer id and the first offset of each aborted transaction with records here.
    `diverging` is None if the log has not diverged. Otherwise it contains the largest epoch up to
    the requested one, and its end offset in the broker's log. Records that were fetched beyond that
    offset no longer exist. `records` is a writable view into the response with whole batches,
    except for the last one.
    """

    topic: str
    partition: int
    error: int
    high_watermark: int
    last_stable_offset: int
    log_start_offset: int
    records: "memoryview"  # mypyc does not accept this type without quotes
    aborted: Rows | Sequence[tuple[int, int]] = ()
    diverging: tuple[int, int] | None = None


class FetchResponse(NamedTuple):
    """Fetch response: throttle time in milliseconds, error code, session id (0 for none), and the partitions."""

    throttle_ms: int
    error: int
    session_id: int
    partitions: list[FetchedPartition]


def encode(
    version: int,
    partitions: Iterable[FetchPartition],
    *,
    max_wait_ms: int,
    min_bytes: int,
    max_bytes: int,
    isolation: int = READ_COMMITTED,
    session: Session = NO_SESSION,
    forgotten: Iterable[FetchPartition] = (),
    replica_id: int = _CONSUMER,
    rack: str = "",
) -> bytes:
    """Encode the body of a request. Adjacent partitions of a topic share an entry.

    Args:
        version: Version of the request.
        partitions: Partitions to fetch. In a session, only new and changed ones.
        max_wait_ms: Maximum time that the broker waits for `min_bytes`.
        min_bytes: See `max_wait_ms`.
        max_bytes: Maximum size of all records. The broker returns at least one batch.
        isolation: READ_COMMITTED or READ_UNCOMMITTED.
        session: Fetch session of the request.
        forgotten: Partitions to remove from the session.
        replica_id: That of a consumer, or UP_TO_LOG_END.
        rack: Rack of the reader (KIP-392). It is sent from version 12 on.
    """
    parts = [_HEAD.pack(replica_id, max_wait_ms, min_bytes, max_bytes, isolation, *session)]
    if version < FLEXIBLE:
        parts += _old_topics(partitions, _old_partition)
        parts += _old_topics(forgotten, lambda entry: _INT32.pack(entry.partition))
        return b"".join([*parts, _INT16.pack(0)])  # Empty rack id.
    topics = _by_topic(version, partitions)
    parts.append(varint(len(topics) + 1))
    for topic, group in topics:
        parts.append(topic)
        parts.append(varint(len(group) + 1))
        parts.extend(
            _PARTITION.pack(entry.partition, -1, entry.offset, entry.last_epoch, -1, entry.max_bytes) + b"\0"
            for entry in group
        )
        parts.append(b"\0")
    topics = _by_topic(version, forgotten)
    parts.append(varint(len(topics) + 1))
    for topic, group in topics:
        parts.append(topic)
        parts.append(varint(len(group) + 1))
        parts.append(struct.pack(f">{len(group)}i", *(entry.partition for entry in group)) + b"\0")
    parts += compact_string(rack), b"\0"  # No tagged fields.
    return b"".join(parts)


def _by_topic(version: int, partitions: Iterable[FetchPartition]) -> list[tuple[bytes, list[FetchPartition]]]:
    """Group adjacent partitions by topic, encoded for a request of this version."""
    topics = groupby(partitions, key=lambda entry: (entry.topic, entry.topic_id))
    return [
        (bytes.fromhex(topic_id) if version >= BY_ID else compact_string(topic), list(group))
        for (topic, topic_id), group in topics
    ]


def _old_topics(partitions: Iterable[FetchPartition], pack: Callable[[FetchPartition], bytes]) -> list[bytes]:
    """Encode an array of topics with their partitions, for version 11."""
    topics = [(topic.encode(), list(group)) for topic, group in groupby(partitions, key=lambda entry: entry.topic)]
    parts = [_INT32.pack(len(topics))]
    for name, group in topics:
        parts.append(_INT16.pack(len(name)) + name + _INT32.pack(len(group)))
        parts.extend(pack(entry) for entry in group)
    return parts


def _old_partition(entry: FetchPartition) -> bytes:
    return _OLD_PARTITION.pack(entry.partition, -1, entry.offset, -1, entry.max_bytes)


def largest_response(max_bytes: int) -> int:
    """Return the maximum size of the response to a request for `max_bytes`."""
    return max(max_bytes, _LARGEST_BATCH) + _BESIDE_BATCHES


def decode(version: int, body: memoryview, asked: int, max_bytes: int = 0) -> FetchResponse:
    """Decode the body of a response without copying records.

    Args:
        version: Version of the request.
        body: Response after the correlation id, including the tagged fields of the header if there
            are any.
        asked: Number of requested partitions, including earlier requests of the session.
        max_bytes: Requested bytes of committed records. They limit the possible number of aborted
            transactions.

    Raises:
        ValueError, IndexError, struct.error: The response is malformed.
    """
    reader = Reader(body, asked)
    if version >= FLEXIBLE:
        reader.tags()
    throttle, error, session_id = reader.fixed(_RESPONSE)
    if session_id < 0 and not error:
        # Session ids start at 1 (KIP-227), and brokers (Kafka 4.1.2) fail if a request contains a negative
        # one. Every new connection names the session that has ended, so one damaged response would stop
        # the source permanently.
        raise ValueError(f"session {session_id}")
    read_topic = reader.uuid if version >= BY_ID else reader.text
    max_aborted = _MAX_OPEN + max_bytes // _MIN_ABORTED_BYTES
    if version < FLEXIBLE:
        return FetchResponse(throttle, error, session_id, _decode_old_topics(reader, asked, max_aborted))
    fetched: list[FetchedPartition] = []
    for _ in range(reader.array(asked)):
        topic = read_topic()
        for _ in range(reader.array(asked - len(fetched))):
            entry = _decode_partition(topic, reader, max_aborted)
            max_aborted -= len(entry.aborted)
            fetched.append(entry)
        reader.tags()
    return FetchResponse(throttle, error, session_id, fetched)


def _decode_old_topics(reader: Reader, asked: int, max_aborted: int) -> list[FetchedPartition]:
    """Decode the partitions of a response of version 11."""
    fetched: list[FetchedPartition] = []
    for _ in range(reader.old_array(asked)):
        topic = reader.old_text()
        for _ in range(reader.old_array(asked - len(fetched))):
            index, error, high_watermark, last_stable, log_start = reader.fixed(_FETCHED)
            aborted = Rows(reader.old_data(_OLD_ABORTED.size), _OLD_ABORTED)
            if len(aborted) > max_aborted:
                raise ValueError(f"{len(aborted)} rows, but at most {max_aborted} are possible")
            max_aborted -= len(aborted)
            reader.skip(_REPLICA_BYTES)
            records = reader.old_data()
            fetched.append(
                FetchedPartition(topic, index, error, high_watermark, last_stable, log_start, records, aborted or ())
            )
    return fetched


def _decode_partition(topic: str, reader: Reader, max_aborted: int) -> FetchedPartition:
    index, error, high_watermark, last_stable, log_start = reader.fixed(_FETCHED)
    aborted = reader.rows(_ABORTED, max_aborted)
    reader.skip(_REPLICA_BYTES)
    records = reader.data()
    diverging = None
    for tag, content in reader.tags():
        if tag == _DIVERGING_TAG:
            diverging = _DIVERGING.unpack_from(content)
    return FetchedPartition(topic, index, error, high_watermark, last_stable, log_start, records, aborted, diverging)
