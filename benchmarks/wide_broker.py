"""A prepared front for a real broker, behind which topics with one partition seem to have many.

The front keeps these partitions in memory, and responds to Fetch, Produce, ListOffsets and DescribeProducers for them.
It forwards all other requests. So the settings of these topics, all other topics, groups and transactions are real.
"""

import asyncio
import re
import struct
from collections.abc import Callable, Iterator, MutableSequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache
from typing import NamedTuple

from kafka.record.default_records import DefaultRecordBatchBuilder

from clusterlink_engine.wire.protocol.primitives import compact_string, varint
from clusterlink_engine.wire.protocol.reader import Reader

PREFIX = "wide-"
"""Beginning of the names of the topics that get many partitions. The number of the topic follows."""

_PRODUCE, _FETCH, _LIST_OFFSETS, _METADATA, _CREATE_TOPICS, _DESCRIBE_PRODUCERS = 0, 1, 2, 3, 19, 61
_FETCH_VERSION, _BY_ID = 13, 13
_EARLIEST = -2
_MAX_ELEMENTS = 1_000_000
_LOOK_SECONDS = 0.1  # Interval at which a waiting fetch looks for new records.

_NAME_AND_PARTITIONS = re.compile(rb"(%b\d+)\0..." % PREFIX.encode(), re.DOTALL)  # In CreateTopics.
_REQUEST = struct.Struct(">hhih")  # API key, version, correlation id, length of the client id.
_INT, _LONG = struct.Struct(">i"), struct.Struct(">q")
_FETCH_HEAD = struct.Struct(">4xi13xi")  # Maximum wait, session epoch.
_WANTED = struct.Struct(">i4xq17x")  # Index, fetch offset.
_FETCHED = struct.Struct(">ihqqqbi")  # Index, error, high watermark, last stable, log start, no aborted, replica.
_BATCH = struct.Struct(">43xqhii")  # Producer id, epoch, first sequence number, number of records.
_APPENDED = struct.Struct(">ihqqq")  # Index, error, base offset, log append time, log start.
_ASKED = struct.Struct(">i4xqx")  # Index, timestamp.
_LISTED = struct.Struct(">ihqqix")  # Index, error, timestamp, offset, leader epoch.
_PRODUCER = struct.Struct(">qiiqiqx")  # Id, epoch, last sequence, timestamp, coordinator epoch, open transaction.


class _Log(NamedTuple):
    """End of a written partition, and its last producer."""

    end: int = 0
    producer_id: int = -1
    epoch: int = -1
    last_sequence: int = -1


@dataclass
class _Session:
    """Fetch session of a connection.

    Attributes:
        offsets: Fetch offsets by topic id and partition.
        ends: Log end of each topic when it was last reported.
        due: Partitions of each topic that the next response contains.
    """

    offsets: dict[bytes, dict[int, int]] = field(default_factory=dict)
    ends: dict[bytes, int] = field(default_factory=dict)
    due: dict[bytes, set[int]] = field(default_factory=dict)


class WideBroker:
    """Front of one broker."""

    def __init__(self, broker_port: int, partitions: int, records: MutableSequence[int], *, is_source: bool) -> None:
        """Configure the front.

        Args:
            broker_port: Port of the real broker, which advertises the port of the front.
            partitions: Number of partitions that each wide topic seems to have.
            records: Shared memory with a count for each topic. A source reads from it how many records each partition
                has. A destination counts in it how many all partitions have got together.
            is_source: Whether the topics are fetched. Otherwise they are written.
        """
        self._broker_port = broker_port
        self._partitions = partitions
        self._records = records
        self._is_source = is_source
        self._numbers: dict[bytes, int] = {}  # Of the wide topics, by their ids and their names as in messages.
        self._tasks: set[object] = set()  # asyncio drops the task of a client that has left, even while it waits.
        self._logs: dict[tuple[int, int], _Log] = {}
        builder = DefaultRecordBatchBuilder(2, 0, 0, -1, -1, -1, 1 << 20)
        builder.append(0, timestamp=1_700_000_000_000, key=None, value=bytes(100), headers=[])
        self._after_offset = bytes(builder.build())[_LONG.size :]
        self._widened = lru_cache(maxsize=32)(self._widen)

    def serve(self, port: int) -> None:
        """Listen on a port of the loopback interface until the process ends."""

        async def listen() -> None:
            await (await asyncio.start_server(self._connected, "127.0.0.1", port, limit=1 << 24)).serve_forever()

        asyncio.run(listen())

    async def _connected(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._tasks.add(asyncio.current_task())
        from_broker, to_broker = await asyncio.open_connection("127.0.0.1", self._broker_port, limit=1 << 24)
        session = _Session()
        with suppress(asyncio.IncompleteReadError, OSError):
            while True:
                request = await _receive(reader)
                key, _, correlation, _ = _REQUEST.unpack_from(request)
                is_wide = PREFIX.encode() in request
                if (body := await self._prepared(request, session, is_wide=is_wide)) is not None:
                    _send(writer, _INT.pack(correlation) + b"\0" + body)
                    continue
                _send(to_broker, _narrowed(request) if is_wide and key == _CREATE_TOPICS else request)
                response = await _receive(from_broker)
                if is_wide and key == _METADATA:
                    response = response[: _INT.size] + self._widened(response[_INT.size :])
                _send(writer, response)
        writer.close()
        to_broker.close()

    async def _prepared(self, request: bytes, session: _Session, *, is_wide: bool) -> bytes | None:
        """Return the body of the response to a request for the partitions of wide topics, or None for any other."""
        reader = Reader(memoryview(request), _MAX_ELEMENTS)
        key, version, _, client = reader.fixed(_REQUEST)
        reader.position += client + 1
        if key == _FETCH and version == _FETCH_VERSION and self._is_source:
            return await self._fetch(reader, session)
        if key == _PRODUCE and version >= _BY_ID and not reader.text():
            reader.skip(2 + 4)  # Acks and timeout.
            first = reader.position + (1 if request[reader.position] < 0x80 else 2)
            if request[first : first + 16] in self._numbers:
                return self._for_each(reader, _topic_id, self._append) + bytes(4 + 1)
        if key == _LIST_OFFSETS and is_wide:
            reader.skip(4 + 1)  # Replica id and isolation level.
            return bytes(4) + self._for_each(reader, _topic_name, self._offset) + b"\0"
        if key == _DESCRIBE_PRODUCERS and is_wide:
            return bytes(4) + self._for_each(reader, _topic_name, self._producer) + b"\0"
        return None

    def _for_each(
        self, reader: Reader, read: Callable[[Reader], bytes], respond: Callable[[Reader, int], bytes]
    ) -> bytes:
        """Read an array of topics, and return the same array with the response for each partition."""
        topics = []
        for topic, count in _topics(reader, read):
            number = self._numbers[topic]
            topics.append(topic + _array([respond(reader, number) for _ in range(count)]) + b"\0")
        return _array(topics)

    def _append(self, reader: Reader, number: int) -> bytes:
        (index,) = reader.fixed(_INT)
        producer_id, epoch, sequence, count = _BATCH.unpack_from(reader.data())
        reader.tags()
        end = self._logs.get((number, index), _Log()).end
        self._logs[number, index] = _Log(end + count, producer_id, epoch, sequence + count - 1)
        self._records[number] += count
        return _APPENDED.pack(index, 0, end, -1, 0) + b"\1\0\0"

    def _offset(self, reader: Reader, number: int) -> bytes:
        index, timestamp = reader.fixed(_ASKED)
        end = self._records[number] if self._is_source else self._logs.get((number, index), _Log()).end
        return _LISTED.pack(index, 0, -1, 0 if timestamp == _EARLIEST else end, 0)

    def _producer(self, reader: Reader, number: int) -> bytes:
        (index,) = reader.fixed(_INT)
        log = self._logs.get((number, index))
        producers = [_PRODUCER.pack(log.producer_id, log.epoch, log.last_sequence, 0, -1, -1)] if log else []
        return _INT.pack(index) + bytes(2 + 1) + _array(producers) + b"\0"

    async def _fetch(self, reader: Reader, session: _Session) -> bytes:
        wait_ms, epoch = reader.fixed(_FETCH_HEAD)
        if epoch <= 0:
            session.offsets, session.due = {}, {}
        for topic, count in _topics(reader, _topic_id):
            offsets, end = session.offsets.setdefault(topic, {}), self._records[self._numbers[topic]]
            for index, offset in (reader.fixed(_WANTED) for _ in range(count)):
                if index not in offsets or offset < end:
                    session.due.setdefault(topic, set()).add(index)
                offsets[index] = offset
        for topic, count in _topics(reader, _topic_id):
            for (index,) in (reader.fixed(_INT) for _ in range(count)):
                session.offsets[topic].pop(index, None)
        clock = asyncio.get_running_loop().time
        until = clock() + wait_ms / 1000
        while not self._has_news(session) and clock() < until:  # noqa: ASYNC110 - another process writes them
            await asyncio.sleep(min(_LOOK_SECONDS, until - clock()))
        due, session.due = session.due, {}
        topics = [
            topic
            + _array([self._fetched(session, topic, index) for index in indexes & session.offsets[topic].keys()])
            + b"\0"
            for topic, indexes in due.items()
        ]
        return bytes(4 + 2) + _INT.pack(1) + _array(topics) + b"\0"

    def _has_news(self, session: _Session) -> bool:
        ends = self._records[:]
        for topic, offsets in session.offsets.items():
            if session.ends.get(topic) != (end := ends[self._numbers[topic]]):
                session.ends[topic], session.due[topic] = end, set(offsets)
        return bool(session.due)

    def _fetched(self, session: _Session, topic: bytes, index: int) -> bytes:
        end = session.ends[topic]
        batches = b"".join(_LONG.pack(at) + self._after_offset for at in range(session.offsets[topic][index], end))
        return _FETCHED.pack(index, 0, end, end, 0, 0, -1) + varint(len(batches) + 1) + batches + b"\0"

    def _widen(self, response: bytes) -> bytes:
        """Repeat the only partition of each wide topic in a response to Metadata (version 12)."""
        reader = Reader(memoryview(response), _MAX_ELEMENTS)
        reader.skip(1 + 4)  # Tagged fields and throttle time.
        for _ in range(reader.array(_MAX_ELEMENTS)):
            for _ in ("id and host", "port and rack"):
                reader.skip(4)
                reader.text()
            reader.tags()
        reader.text()  # Cluster id.
        reader.skip(4)  # Controller.
        parts, copied = [], 0
        for _ in range(reader.array(_MAX_ELEMENTS)):
            reader.skip(2)
            name, topic_id = reader.text(), _topic_id(reader)
            reader.skip(1)
            array_at, count = reader.position, reader.array(_MAX_ELEMENTS)
            for _ in range(count):
                reader.skip(2 + 4 + 4 + 4)  # Error, index, leader, leader epoch.
                for _ in ("replicas", "in sync", "offline"):
                    reader.skip(4 * reader.array(_MAX_ELEMENTS))
                reader.tags()
            if count and name.startswith(PREFIX):
                self._numbers[topic_id] = self._numbers[compact_string(name)] = int(name.removeprefix(PREFIX))
                error, rest = response[array_at + 1 : array_at + 3], response[array_at + 7 : reader.position]
                parts += [
                    response[copied:array_at],
                    _array([error + _INT.pack(n) + rest for n in range(self._partitions)]),
                ]
                copied = reader.position
            reader.skip(4)  # Authorized operations.
            reader.tags()
        return b"".join([*parts, response[copied:]])


def _narrowed(request: bytes) -> bytes:
    """Return a request of CreateTopics with one partition for each topic."""
    return _NAME_AND_PARTITIONS.sub(lambda found: found[1] + _INT.pack(1), request)


def _topics(reader: Reader, read: Callable[[Reader], bytes]) -> Iterator[tuple[bytes, int]]:
    """Yield each topic of an array with its number of partitions. The caller reads these partitions."""
    for _ in range(reader.array(_MAX_ELEMENTS)):
        yield read(reader), reader.array(_MAX_ELEMENTS)
        reader.tags()


def _topic_id(reader: Reader) -> bytes:
    return bytes.fromhex(reader.uuid())


def _topic_name(reader: Reader) -> bytes:
    return compact_string(reader.text())


def _array(elements: list[bytes]) -> bytes:
    return varint(len(elements) + 1) + b"".join(elements)


async def _receive(reader: asyncio.StreamReader) -> bytes:
    return await reader.readexactly(int.from_bytes(await reader.readexactly(_INT.size)))


def _send(writer: asyncio.StreamWriter, message: bytes) -> None:
    writer.write(_INT.pack(len(message)) + message)
