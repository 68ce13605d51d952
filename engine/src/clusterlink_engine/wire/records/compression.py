"""Compression codecs of record batches, in Kafka's framing."""

import mmap
import struct
from typing import Any

import cramjam

NONE, GZIP, SNAPPY, LZ4, ZSTD = range(5)

# Maximum size of the uncompressed records of a batch. A few compressed bytes can expand to many
# gigabytes.
MAX_BYTES = 128 * 1024 * 1024

# The default levels take up to three times as long. A large batch at this level is usually smaller than its parts were.
_LEVEL = 1
HIGH_LEVEL = 9

# Codecs whose frames can follow each other in one stream.
_STREAMS: dict[int, Any] = {GZIP: cramjam.gzip, LZ4: cramjam.lz4, ZSTD: cramjam.zstd}

# Snappy in the frame format of xerial's SnappyOutputStream: a header, and blocks preceded by their
# lengths.
_XERIAL_MAGIC = b"\x82SNAPPY\0"
_XERIAL_HEADER = _XERIAL_MAGIC + struct.pack(">ii", 1, 1)
_XERIAL_BLOCK_BYTES = 32 * 1024
_XERIAL_LENGTH = struct.Struct(">i")

# LZ4 frame header that Kafka's Java client requires: version 1, independent blocks of at most 64
# KB, without checksums. The last byte is the checksum of the two bytes before it. Frames are written
# by hand, because Java refuses blocks that depend on each other.
_LZ4_HEADER = b"\x04\x22\x4d\x18\x60\x40\x82"
_LZ4_BLOCK_BYTES = 64 * 1024
_LZ4_LENGTH = struct.Struct("<I")
_LZ4_UNCOMPRESSED = 1 << 31
_LZ4_END = bytes(4)


class CompressionError(ValueError):
    """Compressed records are damaged or too large, or their codec is unknown."""


def decompress(codec: int, data: memoryview) -> bytes | memoryview:
    """Return the uncompressed records of a batch.

    Raises:
        CompressionError: The records are damaged or larger than MAX_BYTES, or the codec is unknown.
    """
    if codec == NONE:
        return data
    with mmap.mmap(-1, MAX_BYTES) as reserved:  # Only the pages that are written are really allocated.
        with memoryview(reserved) as view:
            size = decompress_into(codec, data, view)
        return reserved[:size]


def decompress_into(codec: int, data: bytes | memoryview, out: memoryview) -> int:
    """Decompress records into a buffer, and return their size.

    Raises:
        CompressionError: The records are damaged or larger than the buffer, or the codec is unknown.
    """
    if codec != SNAPPY and codec not in _STREAMS:
        raise CompressionError(f"the codec {codec} is unknown")
    try:
        return _from_snappy(data, out) if codec == SNAPPY else int(_STREAMS[codec].decompress_into(data, out))
    except (cramjam.DecompressionError, struct.error) as error:
        raise CompressionError(f"cannot decompress the records to at most {len(out)} bytes ({error})") from error


def compress(codec: int, data: bytes | bytearray | memoryview, level: int = 0) -> bytes:
    """Compress the records of a batch with a codec that `decompress` supports."""
    if codec == SNAPPY:
        return _xerial(data)
    if codec == LZ4:
        return _lz4_frame(data)
    return bytes(_STREAMS[codec].compress(data, level=level or _LEVEL) if codec else data)


def _xerial(data: bytes | bytearray | memoryview) -> bytes:
    parts = [_XERIAL_HEADER]
    view = memoryview(data)
    for start in range(0, len(data), _XERIAL_BLOCK_BYTES):
        block = bytes(cramjam.snappy.compress_raw(view[start : start + _XERIAL_BLOCK_BYTES]))
        parts += [_XERIAL_LENGTH.pack(len(block)), block]
    return b"".join(parts)


def _from_snappy(data: bytes | memoryview, out: memoryview) -> int:
    if data[: len(_XERIAL_MAGIC)] != _XERIAL_MAGIC:
        return int(cramjam.snappy.decompress_raw_into(data, out))  # Some producers omit the frame.
    size = 0
    position = len(_XERIAL_HEADER)
    while position < len(data):
        (length,) = _XERIAL_LENGTH.unpack_from(data, position)
        position += _XERIAL_LENGTH.size
        if not 0 <= length <= len(data) - position:
            raise CompressionError(f"a block has an impossible length of {length} bytes")
        with out[size:] as rest:
            size += cramjam.snappy.decompress_raw_into(data[position : position + length], rest)
        position += length
    return size


def _lz4_frame(data: bytes | bytearray | memoryview) -> bytes:
    parts: list[Any] = [_LZ4_HEADER]
    view = memoryview(data)
    for start in range(0, len(data), _LZ4_BLOCK_BYTES):
        plain = view[start : start + _LZ4_BLOCK_BYTES]
        block = cramjam.lz4.compress_block(plain, store_size=False)
        if len(block) < len(plain):
            parts += [_LZ4_LENGTH.pack(len(block)), block]
        else:
            parts += [_LZ4_LENGTH.pack(len(plain) | _LZ4_UNCOMPRESSED), plain]
    return b"".join([*parts, _LZ4_END])
