"""A source and a destination that respond with prepared responses, so that they are faster than any copier."""

import os
import socket
import struct
import threading
from collections import Counter
from contextlib import suppress

from clusterlink_engine.wire.protocol import fetch, produce
from clusterlink_engine.wire.protocol.primitives import varint
from clusterlink_engine.wire.protocol.reader import Reader
from clusterlink_engine.wire.records.batch import crc32c
from clusterlink_engine.wire.records.layout import ATTRIBUTES_AT, CRC, CRC_AT, HEADER_BYTES, PREFIX_BYTES

_RECORDS = 16  # In a batch.
_LOG_END = 1 << 60
_MAX_BYTES = 32 << 20  # Of a request, and of the records of a partition in a response.
_MAX_PARTITIONS = 10_000
_BY_ID = 13

_REQUEST = struct.Struct(">hhih")  # API key, version, correlation id, length of the client id.
_BATCH = struct.Struct(">qiibIhiqqqhii")
_OFFSET, _INDEX = struct.Struct(">q"), struct.Struct(">i")
_FETCH = struct.Struct(">12xi9x")  # Maximum bytes of the response.
_WANTED = struct.Struct(">i4xq12xix")  # Index, fetch offset, maximum bytes.
_FETCHED = struct.Struct(">ihqqqbi")  # Index, error, high watermark, last stable, log start, no aborted, replica.
_APPENDED = struct.Struct(">ihqqq")  # Index, error, base offset, log append time, log start.
_RECORD_COUNT_AT = 57


class Destination:
    """Acknowledges batches without storing them.

    Attributes:
        records: Number of acknowledged records.
    """

    def __init__(self) -> None:
        self.records = 0
        self._ends: Counter[tuple[bytes, int]] = Counter()

    def respond(self, request: memoryview) -> bytes | None:
        """Return the response to Produce (versions 9 to 13). Return None for transactions and other requests."""
        reader = Reader(request, _MAX_PARTITIONS)
        key, version, correlation, client = reader.fixed(_REQUEST)
        if key != produce.API_KEY:
            return None
        reader.skip(client + 1)
        if reader.text():
            return None
        reader.skip(2 + 4)  # Acks and timeout.
        topics = reader.array(_MAX_PARTITIONS)
        parts = [_INDEX.pack(correlation), b"\0", varint(topics + 1)]
        for _ in range(topics):
            begin = reader.position
            reader.skip(16 if version >= _BY_ID else reader.varint() - 1)
            topic = bytes(request[begin : reader.position])
            partitions = reader.array(_MAX_PARTITIONS)
            parts += [topic, varint(partitions + 1)]
            for _ in range(partitions):
                (index,) = reader.fixed(_INDEX)
                (count,) = _INDEX.unpack_from(reader.data(), _RECORD_COUNT_AT)
                parts.append(_APPENDED.pack(index, 0, self._ends[topic, index], -1, 0) + b"\1\0\0")
                self._ends[topic, index] += count
                self.records += count
                reader.tags()
            parts.append(b"\0")
            reader.tags()
        return b"".join([*parts, bytes(4), b"\0"])


class _Source:
    """Has one endless topic, in which all batches are the same. It keeps no fetch sessions."""

    def __init__(self, batch_bytes: int) -> None:
        self._size = batch_bytes
        self._batches = memoryview(_batch(batch_bytes) * (_MAX_BYTES // batch_bytes))

    def respond(self, request: memoryview, connection: socket.socket) -> None:
        """Send the response to Fetch (version 13)."""
        reader = Reader(request, _MAX_PARTITIONS)
        _, _, correlation, client = reader.fixed(_REQUEST)
        reader.skip(client + 1)
        (left,) = reader.fixed(_FETCH)
        reader.array(1)
        topic = bytes.fromhex(reader.uuid())
        partitions = []
        for _ in range(reader.array(_MAX_PARTITIONS)):
            index, offset, most = reader.fixed(_WANTED)
            size = min(most, left) // self._size * self._size
            left -= size
            partitions.append((_FETCHED.pack(index, 0, _LOG_END, _LOG_END, 0, 0, -1) + varint(size + 1), offset, size))
        pending = _INDEX.pack(correlation) + bytes(1 + 4 + 2 + 4) + varint(2) + topic + varint(len(partitions) + 1)
        pending = _INDEX.pack(len(pending) + sum(len(head) + size + 1 for head, _, size in partitions) + 2) + pending
        for head, offset, size in partitions:
            for number in range(size // self._size):
                _OFFSET.pack_into(self._batches, number * self._size, offset + number * _RECORDS)
            connection.sendall(pending + head)
            connection.sendall(self._batches[:size])
            pending = b"\0"
        connection.sendall(pending + b"\0\0")


def serve(port: int, batch_bytes: int) -> None:
    """Respond to Fetch and Produce requests on a port of the loopback interface, until the process ends."""
    source, destination = _Source(batch_bytes), Destination()
    with socket.create_server(("127.0.0.1", port)) as server:
        while True:
            threading.Thread(target=_respond, args=(server.accept()[0], source, destination), daemon=True).start()


def _respond(connection: socket.socket, source: _Source, destination: Destination) -> None:
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    buffer = memoryview(bytearray(_MAX_BYTES))
    with connection, suppress(OSError):
        while size := int.from_bytes(connection.recv(4, socket.MSG_WAITALL)):
            if connection.recv_into(buffer, size, socket.MSG_WAITALL) < size:
                return
            if int.from_bytes(buffer[:2]) == fetch.API_KEY:
                source.respond(buffer[:size], connection)
            elif response := destination.respond(buffer[:size]):
                connection.sendall(_INDEX.pack(len(response)) + response)


def _batch(size: int) -> bytearray:
    """Return a batch whose compressed records are random, because the engine does not read them."""
    lz4, timestamp = 3, 1_700_000_000_000
    batch = bytearray(size)
    length = size - PREFIX_BYTES
    _BATCH.pack_into(batch, 0, 0, length, 0, 2, 0, lz4, _RECORDS - 1, timestamp, timestamp, -1, -1, -1, _RECORDS)
    batch[HEADER_BYTES:] = os.urandom(size - HEADER_BYTES)
    CRC.pack_into(batch, CRC_AT, crc32c(memoryview(batch)[ATTRIBUTES_AT:]))
    return batch
