"""Primitive types of flexible versions of the Kafka protocol (KIP-482), for messages that are encoded by hand."""

from typing import Final

_BYTES: Final = [bytes((value,)) for value in range(256)]


def varint(value: int) -> bytes:
    """Encode an unsigned varint (0 to 2^64 - 1)."""
    if value < 0:
        raise ValueError(f"an unsigned varint cannot be {value}")
    encoded = b""
    while value >= 0x80:
        encoded += _BYTES[value & 0x7F | 0x80]
        value >>= 7
    return encoded + _BYTES[value]


def read_varint(view: memoryview, position: int) -> tuple[int, int]:
    """Read an unsigned varint, and return it with the position after it.

    Raises:
        ValueError: It has more than five bytes.
        IndexError: The data ends inside it.
    """
    result = view[position]
    if result < 0x80:
        return result, position + 1
    result &= 0x7F
    for shift in (7, 14, 21, 28):
        position += 1
        byte = view[position]
        result |= (byte & 0x7F) << shift
        if byte < 0x80:
            return result, position + 1
    raise ValueError("a varint of more than five bytes")


def signed_varint(value: int) -> bytes:
    """Encode a signed varint (zigzag) of up to 64 bits."""
    return _SIGNED[value] if 0 <= value < _SMALL else varint(value << 1 ^ value >> 63)


# Precomputed, because lengths and deltas of offsets and timestamps are usually small.
_SMALL = 8192
_SIGNED = [varint(value << 1) for value in range(_SMALL)]


def read_signed_varint(data: bytes, position: int) -> tuple[int, int]:
    """Read a signed varint of up to ten bytes, and return it with the position after it.

    Raises:
        ValueError: It has more than ten bytes.
        IndexError: The data ends inside it.
    """
    value = data[position]
    if value & 0x80:
        value &= 0x7F
        for shift in range(7, 70, 7):
            position += 1
            byte = data[position]
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                break
        else:
            raise ValueError("a varint of more than ten bytes")
    return value >> 1 ^ -(value & 1), position + 1


def int64(value: int) -> int:
    """Wrap a sum or difference around at 64 bits, as Java does. All clients treat timestamps this way."""
    return (value + 2**63) % 2**64 - 2**63


def compact_string(value: str) -> bytes:
    """Encode a string, preceded by its length + 1."""
    data = value.encode()
    return varint(len(data) + 1) + data


def string(text: str, flexible: bool) -> bytes:
    """Encode a string in the compact format if a version is flexible, and otherwise in the one before KIP-482."""
    if flexible:
        return compact_string(text)
    data = text.encode()
    return len(data).to_bytes(2) + data


def array_length(count: int, flexible: bool) -> bytes:
    """Encode the length of an array. See `string`."""
    return varint(count + 1) if flexible else count.to_bytes(4)
