"""Records inside batches (magic 2): read their keys, and create batches of them.

A record consists of its length, an attributes byte, the deltas of timestamp and offset, the key, the
value and the headers. Lengths and deltas are signed varints (zigzag). Everything after the deltas is
copied unchanged.
"""

import struct
from collections.abc import Iterator, Sequence
from functools import cache, lru_cache

from clusterlink_engine.core.batch_header import BatchHeader
from clusterlink_engine.wire.protocol.primitives import int64, read_signed_varint, signed_varint
from clusterlink_engine.wire.records.batch import CODEC_BITS, Batch, TornBatchError, crc32c
from clusterlink_engine.wire.records.compression import NONE, ZSTD, CompressionError, compress, decompress
from clusterlink_engine.wire.records.layout import ATTRIBUTES_AT, CRC, CRC_AT, HEADER_BYTES, PREFIX_BYTES

_HEADER = struct.Struct(">qiibIhiqqqhii")  # All fields from the base offset to the record count.

# Maximum number of records in a batch that is encoded again. Each one takes about 200 bytes of
# memory and 10 microseconds, and a small compressed batch can contain very many.
MAX_RECORDS = 1_000_000

NO_CONTENT = signed_varint(-1) + signed_varint(0)
"""End of a tombstone, behind its key: no value and no headers."""

MAX_TOMBSTONES = 100_000
"""Most records in a batch of equal tombstones. Larger batches need more time and memory in the broker."""

# Offset deltas that take one, two and three bytes.
_DELTA_RANGES = ((0, 64), (64, 8192), (8192, MAX_TOMBSTONES))

FILLER_KEY = bytes.fromhex("c1a5f0d2e37b4986a0c4d85e1f92b763")
"""Key of the fillers that cannot have the key of the next record. It was chosen at random, so that it differs from the
keys of all applications.
"""


def keys(batch: Batch) -> Iterator[tuple[int, bytes, bool]]:
    """Yield offset and key of each record in a batch, and whether it is a tombstone.

    Records without a key are omitted.

    Raises:
        TornBatchError: The records are damaged, or there are more than MAX_RECORDS.
    """
    return (
        (offset, key, value is None) for offset, key, value in _contents(batch, with_values=False) if key is not None
    )


def values(batch: Batch) -> Iterator[tuple[int, bytes]]:
    """Yield offset and value of each record in a batch. Records without a value are omitted.

    Raises:
        TornBatchError: The records are damaged, or there are more than MAX_RECORDS.
    """
    return ((offset, value) for offset, _, value in _contents(batch, with_values=True) if value is not None)


def _contents(batch: Batch, *, with_values: bool) -> Iterator[tuple[int, bytes | None, bytes | None]]:
    """Yield offset, key and value of each record in a batch. Without values, they are empty, and not copied."""
    header = batch.header
    if header.records > MAX_RECORDS:
        raise TornBatchError(f"the batch at offset {header.base_offset} has {header.records} records: too many")
    try:
        data = bytes(decompress(header.attributes & CODEC_BITS, batch.view[HEADER_BYTES:]))
        position = 0
        for _ in range(header.records):
            length, position = read_signed_varint(data, position)
            end = position + length
            _, place = read_signed_varint(data, position + 1)
            offset_delta, place = read_signed_varint(data, place)
            key_size, key_at = read_signed_varint(data, place)
            key_end = key_at + max(key_size, 0)
            value_size, value_at = read_signed_varint(data, key_end)
            value_end = value_at + max(value_size, 0)
            if length < 0 or not value_end <= end <= len(data):
                raise ValueError(f"the record at position {position} is malformed")
            key = data[key_at:key_end] if key_size >= 0 else None
            value = data[value_at:value_end] if with_values else b""
            yield header.base_offset + offset_delta, key, value if value_size >= 0 else None
            position = end
    except (IndexError, ValueError) as error:
        raise TornBatchError(f"the batch at offset {header.base_offset} cannot be decoded: {error}") from error


def has_bytes(batch: Batch, wanted: bytes) -> bool:
    """Return whether the uncompressed records of a batch contain a sequence of bytes.

    Raises:
        TornBatchError: The records are damaged.
    """
    try:
        return wanted in bytes(decompress(batch.header.attributes & CODEC_BITS, batch.view[HEADER_BYTES:]))
    except CompressionError as error:
        raise TornBatchError(f"the batch at offset {batch.header.base_offset} cannot be decoded: {error}") from error


class Run:
    """Records without a gap in between, which become one batch.

    Attributes:
        first: Offset of the first record.
        base_timestamp: Timestamp in milliseconds to which those of the records are relative.
        newest: Largest timestamp of the records.
        fillers: Number of records that are fillers.
    """

    def __init__(self, first: int, count: int = 0, base_timestamp: int = 0, newest: int = 0, fillers: int = 0) -> None:
        self.first, self.count = first, count
        self.base_timestamp, self.newest = base_timestamp, newest
        self.fillers = fillers
        self.records: bytearray | memoryview = bytearray()

    @property
    def end(self) -> int:
        """Offset after the last record."""
        return self.first + self.count

    def add(self, attributes: bytes, timestamp: int, rest: bytes) -> None:
        """Add the record at the offset `end`. `rest` is everything after its deltas."""
        assert isinstance(self.records, bytearray)  # noqa: S101 - the runs of the C code are complete
        if not self.count:
            self.base_timestamp = self.newest = timestamp
        deltas = signed_varint(int64(timestamp - self.base_timestamp)) + signed_varint(self.count)
        self.records += signed_varint(1 + len(deltas) + len(rest)) + attributes + deltas
        self.records += rest
        self.count += 1
        self.newest = max(self.newest, timestamp)

    def batch(self, codec: int = NONE, level: int = 0) -> Batch:
        """Return the records as a batch, with base offset 0 and without a producer, to be patched."""
        return _batch(self, codec, compress(codec, self.records, level) if codec else self.records)


def tombstone(key: bytes) -> bytes:
    """Return everything after the deltas of a record that has only a key."""
    return signed_varint(len(key)) + key + NO_CONTENT


def tombstones(first: int, count: int, key: bytes, timestamp: int) -> Batch:
    """Create a batch of records that have only a key.

    Args:
        first: Offset of the first record.
        count: Number of records, at most MAX_TOMBSTONES.
        key: Key of each record.
        timestamp: Timestamp of each record in milliseconds.
    """
    return _batch(Run(first, count, timestamp, timestamp), ZSTD, _packed_tombstones(count, key))


def deletions(first: int, keys: Sequence[bytes], timestamp: int) -> Batch:
    """Create a batch of tombstones.

    Args:
        first: Offset of the first record.
        keys: Key of each record, at least one.
        timestamp: Timestamp of each record in milliseconds.
    """
    run = Run(first)
    for key in keys:
        run.add(b"\0", timestamp, tombstone(key))
    return run.batch()


def messages(records: Sequence[tuple[int, bytes]]) -> Batch:
    """Create a batch of records without keys.

    Args:
        records: Timestamp in milliseconds and value of each record, at least one.
    """
    run = Run(0)
    for at, value in records:
        run.add(b"\0", at, signed_varint(-1) + signed_varint(len(value)) + value + b"\0")
    return run.batch()


@lru_cache(maxsize=16)
def _packed_tombstones(count: int, key: bytes) -> bytes:
    """Compress equal tombstones. Only their offset deltas differ, so joining those is 100 times faster than `Run.add`."""
    rest = tombstone(key)
    parts: list[bytes] = []
    for first, end in _DELTA_RANGES:
        if deltas := _offset_deltas()[first : min(end, count)]:
            head = signed_varint(2 + len(deltas[0]) + len(rest)) + b"\0\0"  # The attributes and the timestamp delta.
            parts += (head, (rest + head).join(deltas), rest)
    return compress(ZSTD, b"".join(parts), level=3)  # Less than half the size of level 1.


@cache
def _offset_deltas() -> list[bytes]:
    return [signed_varint(delta) for delta in range(MAX_TOMBSTONES)]


def _batch(run: Run, codec: int, packed: bytes | bytearray | memoryview) -> Batch:
    size, times = HEADER_BYTES + len(packed), (run.base_timestamp, run.newest)
    head = _HEADER.pack(0, size - PREFIX_BYTES, -1, 2, 0, codec, run.count - 1, *times, -1, -1, -1, run.count)
    view = memoryview(bytearray().join((head, packed)))
    CRC.pack_into(view, CRC_AT, crc32c(view[ATTRIBUTES_AT:]))
    return Batch(BatchHeader(run.first, run.end - 1, run.count, codec, 2, size, -1, -1, -1, -1, run.newest), view)
