"""Read segment files, and write those of a source directly, so that logs with years of history take seconds.

Nothing of the engine encodes these logs. The broker rebuilds their indexes and producer state when it starts.
"""

import random
import struct
import time
import zlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import cramjam
from fastcrc import crc32

from clusterlink_engine.devkit.kafka import KafkaCluster
from tests.support import raw

_APPEND_TIME, _TRANSACTIONAL, _CONTROL = 8, 16, 32
_PRODUCER = 900_000

# Records repeat after this number, unless their keys must be unique. No codec looks back that far.
_DISTINCT = 20_000


def _lz4(data: bytes) -> Any:
    stream = cramjam.lz4.Compressor(level=1, content_checksum=False, block_linked=False)
    stream.compress(data)
    return stream.finish()


CODECS: Mapping[str, Callable[[bytes], Any]] = {
    "none": bytes,
    "gzip": lambda data: zlib.compress(data, wbits=31),
    "snappy": cramjam.snappy.compress_raw,
    "lz4": _lz4,
    "zstd": cramjam.zstd.compress,
}
"""Compression by the name of the codec, in the order of Kafka's numbers."""


@dataclass(frozen=True, kw_only=True)
class Shape:
    """The logs of a topic. Each record has a key, a header and about 330 bytes.

    Attributes:
        records: Number of records in all partitions together.
        batch: Number of records in a batch.
        start: Offset at which each log starts.
        stride: Offsets from one record to the next. Above 1, compaction has removed the others.
        key_bytes: Size to which each key is padded.
        is_transactional: Whether each batch is a transaction.
        abort_every: Every so many transactions, one is aborted. 0 means never.
        pace_ms: Time from one batch of a partition to the next. The last one is new.
    """

    records: int
    partitions: int = 4
    batch: int = 50
    codec: str = "lz4"
    start: int = 0
    stride: int = 1
    key_bytes: int = 0
    has_append_time: bool = False
    is_transactional: bool = False
    abort_every: int = 0
    pace_ms: int = 100

    @property
    def config(self) -> dict[str, str]:
        """Settings of the topic."""
        return {
            "cleanup.policy": "compact" if self.stride > 1 else "delete",
            "message.timestamp.type": "LogAppendTime" if self.has_append_time else "CreateTime",
        }

    @property
    def batches(self) -> int:
        """Number of batches with records in each partition."""
        return self.records // self.partitions // self.batch

    @property
    def end(self) -> int:
        """Offset at which each log ends."""
        return self.start + self.batches * (self.batch * self.stride + self.is_transactional)


def plant(cluster: KafkaCluster, shapes: Mapping[str, Shape]) -> dict[str, int]:
    """Replace the logs of topics that were created with `Shape.config`, and return their sizes. This restarts the broker."""
    sizes = {}
    (node,) = cluster.nodes
    node.kill()
    for topic, shape in shapes.items():
        log = b"".join(batches(shape))
        for partition in range(shape.partitions):
            _replace(cluster.directory / f"node-{node.node_id}/data/{topic}-{partition}", shape.start, log)
        sizes[topic] = len(log) * shape.partitions
    node.start()
    return sizes


def control_batches(cluster: KafkaCluster, topic: str) -> list[int]:
    """Return the offsets of the control batches in the files of all replicas of a topic, also of empty ones."""
    files = [
        file for file in cluster.directory.glob("node-*/data/*/*.log") if file.parent.name.rpartition("-")[0] == topic
    ]
    assert files, f"{topic} has no segment files"
    batches = (batch for file in sorted(files) for batch in raw.split(file.read_bytes()))
    return [offset for offset, batch in batches if raw.attributes(batch) & _CONTROL]


def _replace(folder: Path, start: int, log: bytes) -> None:
    for old in folder.iterdir():
        if old.name != "partition.metadata":
            old.unlink()
    (folder / f"{start:020}.log").write_bytes(log)


def batches(shape: Shape) -> Iterator[bytes]:
    """Yield the batches of one partition."""

    @cache
    def body(first: int) -> bytes:
        records = (
            _record(
                (n + 1) * shape.stride - 1,
                n % 3,
                (b"key-%d" % (first + n)).rjust(shape.key_bytes),
                _value((first + n) % _DISTINCT),
            )
            for n in range(shape.batch)
        )
        return bytes(CODECS[shape.codec](b"".join(records)))

    flags = list(CODECS).index(shape.codec) | _APPEND_TIME * shape.has_append_time
    flags |= _TRANSACTIONAL * shape.is_transactional
    offset, span, now = shape.start, shape.batch * shape.stride, time.time_ns() // 1_000_000
    for number in range(shape.batches):
        first, at = number * shape.batch, now - (shape.batches - number) * shape.pace_ms
        newest = at + (5 if shape.has_append_time else min(shape.batch - 1, 2))
        producer = (_PRODUCER, 0, number * span) if shape.is_transactional else (-1, -1, -1)
        records = body(first if shape.stride > 1 else first % _DISTINCT)
        yield _batch(offset, (flags, span - 1, at, newest, *producer, shape.batch), records)
        offset += span
        if shape.is_transactional:
            commits = not shape.abort_every or number % shape.abort_every > 0
            marker = _record(0, 0, struct.pack(">hh", 0, commits), bytes(6), b"\0")
            yield _batch(offset, (_TRANSACTIONAL | _CONTROL, 0, newest, newest, _PRODUCER, 0, -1, 1), marker)
            offset += 1


@cache
def _value(number: int) -> bytes:
    """Return 300 bytes, of which lz4 leaves about half."""
    token = random.Random(number).randbytes(60).hex().encode()
    return (b'{"order":%d,"token":"%s","items":[' % (number, token) + b'{"state":"shipped","count":1},' * 6)[:300]


def _record(delta: int, delay: int, key: bytes, value: bytes, headers: bytes = b"\x02\x06app\x08shop") -> bytes:
    rest = b"\0" + _varint(delay) + _varint(delta) + _varint(len(key)) + key + _varint(len(value)) + value + headers
    return _varint(len(rest)) + rest


def _batch(offset: int, fields: tuple[int, ...], records: bytes) -> bytes:
    rest = struct.pack(">hiqqqhii", *fields) + records
    return struct.pack(">qiibI", offset, len(rest) + 9, 0, 2, crc32.iscsi(rest)) + rest


@cache
def _varint(number: int) -> bytes:
    bits, found = number << 1, bytearray()
    while bits > 127:
        found.append(bits & 127 | 128)
        bits >>= 7
    return bytes([*found, bits])
