"""Records inside batches (magic 2): encode them again if a batch cannot be copied, and create fillers.

A record consists of its length, an attributes byte, the deltas of timestamp and offset, the key, the
value and the headers. Lengths and deltas are signed varints (zigzag). Everything after the deltas is
copied unchanged.
"""

import struct
from collections.abc import Iterator, Sequence
from functools import lru_cache

from clusterlink_engine.core.batch_header import DELETE_HORIZON_BIT, TIMESTAMP_TYPE_BIT, TRANSACTIONAL_BIT, BatchHeader
from clusterlink_engine.wire.protocol.primitives import int64, read_signed_varint, signed_varint
from clusterlink_engine.wire.records.batch import CODEC_BITS, Batch, TornBatchError, crc32c
from clusterlink_engine.wire.records.compression import ZSTD, CompressionError, compress, decompress
from clusterlink_engine.wire.records.layout import ATTRIBUTES_AT, CRC, CRC_AT, HEADER_BYTES, PREFIX_BYTES

_HEADER = struct.Struct(">qiibIhiqqqhii")  # All fields from the base offset to the record count.

# Maximum number of records in a batch that is encoded again. Each one takes about 200 bytes of
# memory and 10 microseconds, and a small compressed batch can contain very many.
MAX_RECORDS = 1_000_000

# Bytes of a record besides its key and value: at most 10 for each of the varints.
_MAX_OVERHEAD = 64

_NO_VALUE_NO_HEADERS = signed_varint(-1) + signed_varint(0)

_BITS_TO_DROP = TIMESTAMP_TYPE_BIT | TRANSACTIONAL_BIT | DELETE_HORIZON_BIT


def recode(batch: Batch, first: int) -> list[Batch]:
    """Encode the records of a fetched batch again, starting at the offset `first`, with the same codec.

    A broker rejects a batch with gaps (INVALID_RECORD). A batch with LogAppendTime would get the
    original timestamps of the producers when it is copied. So each run of records without a gap
    becomes a batch, and the append time becomes the timestamp of each record. No new batch is
    larger than the fetched one, because `max.message.bytes` of the mirror allows that size. Larger
    runs are divided.

    Args:
        batch: Result of `batch.split`, with a verified checksum.
        first: Offset of the first record to keep.

    Returns:
        Batches like those of `batch.split`, with base offset 0 and without a producer, to be
        patched. Empty if no record remains.

    Raises:
        TornBatchError: The records are damaged, or there are more than MAX_RECORDS.
    """
    header = batch.header
    (base_timestamp,) = struct.unpack_from(">q", batch.view, 27)
    append_time = header.max_timestamp if header.attributes & TIMESTAMP_TYPE_BIT else None
    runs: list[Run] = []
    if header.records > MAX_RECORDS:
        raise TornBatchError(f"the batch at offset {header.base_offset} has {header.records} records: too many")
    try:
        data = bytes(decompress(header.attributes & CODEC_BITS, batch.view[HEADER_BYTES:]))
        position = 0
        last = header.base_offset - 1
        for _ in range(header.records):
            length, position = read_signed_varint(data, position)
            end = position + length
            timestamp_delta, rest = read_signed_varint(data, position + 1)
            offset_delta, rest = read_signed_varint(data, rest)
            offset = header.base_offset + offset_delta
            if length < 0 or end > len(data) or rest > end or not last < offset <= header.last_offset:
                raise ValueError(f"the record at position {position} is malformed")
            last = offset
            if offset >= first:
                if not runs or runs[-1].end != offset:
                    runs.append(Run(offset))
                timestamp = append_time if append_time is not None else int64(base_timestamp + timestamp_delta)
                runs[-1].add(data[position : position + 1], timestamp, data[rest:end])
            position = end
        if position != len(data):
            raise ValueError("there is data after the last record")
    except (IndexError, ValueError) as error:
        raise TornBatchError(f"the batch at offset {header.base_offset} cannot be decoded: {error}") from error
    attributes = header.attributes & ~_BITS_TO_DROP
    return [encoded for run in runs for encoded in run.encode(attributes, header.size)]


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
    """Records without a gap in between: attributes byte, timestamp, and everything after the deltas of each."""

    def __init__(self, first: int, records: Sequence[tuple[bytes, int, bytes]] = ()) -> None:
        self.first = first
        self._records = list(records)

    @property
    def end(self) -> int:
        """Offset after the last record."""
        return self.first + len(self._records)

    def add(self, attributes: bytes, timestamp: int, rest: bytes) -> None:
        """Add the record at the offset `end`."""
        self._records.append((attributes, timestamp, rest))

    def encode(self, attributes: int, largest: int) -> list[Batch]:
        """Return the records as batches of at most `largest` bytes, unless a single record is larger."""
        base = self._records[0][1]
        newest = max(timestamp for _, timestamp, _ in self._records)
        data = bytearray()
        for delta, (flags, timestamp, rest) in enumerate(self._records):
            deltas = signed_varint(int64(timestamp - base)) + signed_varint(delta)
            data += signed_varint(1 + len(deltas) + len(rest))
            data += flags
            data += deltas
            data += rest
        batch = _batch(self.first, len(self._records), attributes, base, newest, data)
        half = len(self._records) // 2
        if batch.header.size <= largest or not half:
            return [batch]
        parts = Run(self.first, self._records[:half]), Run(self.first + half, self._records[half:])
        return [encoded for part in parts for encoded in part.encode(attributes, largest)]


def tombstones(first: int, count: int, key: bytes, timestamp: int) -> Batch:
    """Create a batch of records that have only a key.

    Args:
        first: Offset of the first record.
        count: Number of records. The result is cached by this number.
        key: Key of each record.
        timestamp: Timestamp of each record in milliseconds.
    """
    return _batch(first, count, ZSTD, timestamp, timestamp, _tombstones(count, key), compressed=True)


def deletions(first: int, keys: Sequence[bytes], timestamp: int) -> Batch:
    """Create a batch of tombstones.

    Args:
        first: Offset of the first record.
        keys: Key of each record, at least one.
        timestamp: Timestamp of each record in milliseconds.
    """
    data = bytearray()
    for delta, key in enumerate(keys):
        head = b"\0" + signed_varint(0) + signed_varint(delta) + signed_varint(len(key))
        data += signed_varint(len(head) + len(key) + 2) + head + key + _NO_VALUE_NO_HEADERS
    return _batch(first, len(keys), 0, timestamp, timestamp, data)


def messages(records: Sequence[tuple[int, bytes]]) -> Batch:
    """Create a batch of records without keys.

    Args:
        records: Timestamp in milliseconds and value of each record, at least one.
    """
    run = Run(0, [(b"\0", at, signed_varint(-1) + signed_varint(len(value)) + value + b"\0") for at, value in records])
    size = sum(len(value) for _, value in records)
    (batch,) = run.encode(0, HEADER_BYTES + size + _MAX_OVERHEAD * len(records))
    return batch


@lru_cache(maxsize=16)
def _tombstones(count: int, key: bytes) -> bytes:
    rest = signed_varint(len(key)) + key + signed_varint(-1) + signed_varint(0)  # Key, no value, no headers.
    data = bytearray()
    for delta in range(count):
        deltas = signed_varint(0) + signed_varint(delta)
        data += signed_varint(1 + len(deltas) + len(rest)) + b"\0" + deltas + rest
    return compress(ZSTD, data)


def _batch(
    first: int,
    count: int,
    attributes: int,
    base_timestamp: int,
    newest: int,
    data: bytes | bytearray,
    *,
    compressed: bool = False,
) -> Batch:
    packed = data if compressed else compress(attributes & CODEC_BITS, data)
    size = HEADER_BYTES + len(packed)
    view = memoryview(bytearray(size))
    view[HEADER_BYTES:] = packed
    write_header(view, count, attributes, base_timestamp, newest)
    header = BatchHeader(
        base_offset=first,
        last_offset=first + count - 1,
        records=count,
        attributes=attributes,
        magic=2,
        size=size,
        producer_id=-1,
        producer_epoch=-1,
        base_sequence=-1,
        max_timestamp=newest,
    )
    return Batch(header, view)


def write_header(view: memoryview, count: int, attributes: int, base_timestamp: int, newest: int) -> None:
    """Write the header of a new batch, with base offset 0 and without a producer, to be patched later.

    Args:
        view: Whole batch that already contains its records.
        count: Number of records, which have no gaps.
        attributes: Attributes of the batch.
        base_timestamp: Timestamp in milliseconds to which the timestamps of the records are
            relative.
        newest: Largest timestamp of the records.
    """
    length = len(view) - PREFIX_BYTES
    _HEADER.pack_into(view, 0, 0, length, -1, 2, 0, attributes, count - 1, base_timestamp, newest, -1, -1, -1, count)
    CRC.pack_into(view, CRC_AT, crc32c(view[ATTRIBUTES_AT:]))
