"""Convert messages of the formats 0 and 1 (before KIP-98) to record batches with the same offsets.

A message has an offset, a length, a CRC-32, its format ("magic"), attributes, in format 1 a timestamp, a key and a
value. The value of a compressed message contains other messages, and its offset is that of the last one. Their offsets
are absolute in format 0, and relative in format 1 (KIP-31). Format 0 has no timestamps, which becomes -1.
"""

import struct
from collections.abc import Iterator
from typing import NamedTuple
from zlib import crc32

from clusterlink_engine.core.batch_header import TIMESTAMP_TYPE_BIT
from clusterlink_engine.wire.protocol.primitives import signed_varint
from clusterlink_engine.wire.records.batch import CODEC_BITS, LAST_OFFSET, TornBatchError, is_old
from clusterlink_engine.wire.records.compression import LZ4, decompress
from clusterlink_engine.wire.records.layout import MAGIC_AT, PREFIX_BYTES
from clusterlink_engine.wire.records.record import MAX_RECORDS, Run

_HEAD = struct.Struct(">qiIbb")  # Offset, length, CRC-32, magic, attributes.
_INT32, _INT64 = struct.Struct(">i"), struct.Struct(">q")
_NO_TIMESTAMP = -1

# Uncompressed messages are collected into batches of about this size, as producers do by default.
_BATCH_BYTES = 16 * 1024

# One call stops after this number of uncompressed bytes or of messages, because a small response can expand to
# gigabytes. The rest is fetched again.
_ENOUGH_BYTES, _ENOUGH_MESSAGES = 16 * 1024 * 1024, 200_000

# Primes of the hash function XXH32.
_PRIME_1, _PRIME_2, _PRIME_3, _PRIME_5 = 2654435761, 2246822519, 3266489917, 374761393
_MASK = 2**32 - 1
_LZ4_FLAGS_AT, _LZ4_CHECKSUM_AT = 4, 6


class _Message(NamedTuple):
    offset: int
    magic: int
    attributes: int
    timestamp: int
    key: memoryview | None
    value: memoryview | None


def converted(records: memoryview) -> memoryview:
    """Return the whole messages at the start of fetched records as batches, in a new writable buffer.

    The result ends before the first record batch. Compressed messages keep their codec. Append times become the
    timestamps of the records.

    Raises:
        TornBatchError: A message is damaged.
    """
    runs: list[tuple[Run, int]] = []
    total = count = in_run = 0
    try:
        for outer in _messages(records):
            codec = outer.attributes & CODEC_BITS
            is_first = bool(codec) or in_run >= _BATCH_BYTES or not runs or bool(runs[-1][1])
            for message in _unpacked(outer) if codec else [outer]:
                if not (runs[-1][0].end if runs else 0) <= message.offset <= LAST_OFFSET:
                    raise ValueError(f"the offset {message.offset} is out of order")
                if is_first or runs[-1][0].end != message.offset:
                    runs.append((Run(message.offset), codec))
                    is_first, in_run = False, 0
                rest = _field(message.key) + _field(message.value) + b"\0"  # No headers.
                runs[-1][0].add(b"\0", message.timestamp, rest)
                total, count, in_run = total + len(rest), count + 1, in_run + len(rest)
            if total >= _ENOUGH_BYTES or count >= _ENOUGH_MESSAGES:
                break
    except (ValueError, struct.error) as error:
        raise TornBatchError(f"a message of format 0 or 1 cannot be decoded: {error}") from error
    result = bytearray()
    for run, codec in runs:
        batch = run.batch(codec)
        _INT64.pack_into(batch.view, 0, run.first)
        result += batch.view
    return memoryview(result)


def _messages(data: memoryview) -> Iterator[_Message]:
    """Yield the whole messages before the first record batch, after checking their checksums."""
    position = 0
    while len(data) - position >= _HEAD.size and is_old(data[position:]):
        offset, length, crc, magic, attributes = _HEAD.unpack_from(data, position)
        end = position + PREFIX_BYTES + length
        if end > len(data):
            return
        if end < position + _HEAD.size or crc32(data[position + MAGIC_AT : end]) != crc:
            raise ValueError(f"the message at offset {offset} has a wrong length or checksum")
        rest, timestamp = data[position + _HEAD.size : end], _NO_TIMESTAMP
        if magic:
            (timestamp,), rest = _INT64.unpack_from(rest), rest[_INT64.size :]
        key, rest = _split_field(rest)
        value, rest = _split_field(rest)
        if rest:
            raise ValueError(f"the message at offset {offset} has data after its value")
        yield _Message(offset, magic, attributes, timestamp, key, value)
        position = end


def _unpacked(outer: _Message) -> list[_Message]:
    """Return the messages in a compressed one, with their offsets and timestamps as consumers see them."""
    codec, packed = outer.attributes & CODEC_BITS, outer.value or memoryview(b"")
    data = memoryview(decompress(codec, _repaired_lz4(packed) if codec == LZ4 and not outer.magic else packed))
    found: list[_Message] = []
    size = 0
    for message in _messages(data):
        if message.attributes & CODEC_BITS or message.magic != outer.magic or len(found) == MAX_RECORDS:
            raise ValueError(f"the message at offset {outer.offset} contains impossible ones")
        found.append(message)
        size += _HEAD.size + _INT64.size * message.magic + 2 * _INT32.size
        size += len(message.key or b"") + len(message.value or b"")
    if not found or size != len(data):
        raise ValueError(f"the messages in the one at offset {outer.offset} are incomplete")
    if not outer.magic:
        return found
    # Some producers leave the outer offset 0, and old brokers keep that at the start of a log.
    base = outer.offset - found[-1].offset if outer.offset else 0
    is_append_time = outer.attributes & TIMESTAMP_TYPE_BIT
    return [
        message._replace(
            offset=base + message.offset, timestamp=outer.timestamp if is_append_time else message.timestamp
        )
        for message in found
    ]


def _repaired_lz4(frame: memoryview) -> memoryview:
    """Return an LZ4 frame with the correct checksum of its header. Format 0 prescribes a wrong one (KIP-57)."""
    flags = frame[_LZ4_FLAGS_AT:_LZ4_CHECKSUM_AT]
    digest = _PRIME_5 + len(flags)
    for byte in flags:
        digest = (digest + byte * _PRIME_5) & _MASK
        digest = ((digest << 11 | digest >> 21) * _PRIME_1) & _MASK
    digest = ((digest ^ digest >> 15) * _PRIME_2) & _MASK
    digest = ((digest ^ digest >> 13) * _PRIME_3) & _MASK
    checksum = bytes([(digest ^ digest >> 16) >> 8 & 0xFF])
    return memoryview(b"".join([frame[:_LZ4_CHECKSUM_AT], checksum, frame[_LZ4_CHECKSUM_AT + 1 :]]))


def _split_field(data: memoryview) -> tuple[memoryview | None, memoryview]:
    """Return the key or value at the start of the data, and the rest."""
    (size,) = _INT32.unpack_from(data)
    end = _INT32.size + max(size, 0)
    if end > len(data):
        raise ValueError("a field ends after its message")
    return data[_INT32.size : end] if size >= 0 else None, data[end:]


def _field(data: memoryview | None) -> bytes:
    return signed_varint(-1) if data is None else signed_varint(len(data)) + data
