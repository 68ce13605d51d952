"""Safe decoding of responses with kafka-python: the bytes are checked before the library reads them.

The library trusts the broker. An unexpected null causes an error much later, a count or length
determines how much time and memory the decoding takes, and each section of tagged fields copies the
rest of the response. So this module first walks through the bytes, with the same description of the
message that the library uses, without creating any objects.
"""

import struct
import time
from collections.abc import Callable, Iterable
from functools import cache
from typing import Any

from clusterlink_engine.wire.protocol.reader import MAX_TEXT_BYTES, Reader

# Maximum memory of a decoded response, as estimated here. Metadata of about 200,000 partitions
# reach it.
MAX_MEMORY = 128 * 1024 * 1024

# Maximum memory of a response that is decoded on the event loop, which takes about 15 ms.
MAX_MEMORY_AT_ONCE = 1024 * 1024

# Bytes that CPython needs for an object with slots, for each slot, for a list entry with its
# number, and for a string.
_OBJECT, _SLOT, _NUMBER, _TEXT = 80, 40, 40, 64

FIXED_SIZES = {
    "int8": 1,
    "bool": 1,
    "int16": 2,
    "uint16": 2,
    "int32": 4,
    "bitfield": 4,
    "int64": 8,
    "float64": 8,
    "uuid": 16,
}
_INT16, _INT32 = struct.Struct(">h"), struct.Struct(">i")
_API_VERSIONS = 18


class TooLargeError(ValueError):
    """A message would use more memory than allowed."""


def decode(response: Any, body: memoryview, version: int, max_memory: int = MAX_MEMORY) -> Any:
    """Decode the body of a response.

    Args:
        response: Class of kafka-python.
        body: Response without its header.
        version: Version of the request.
        max_memory: Maximum memory of the decoded message in bytes.

    Raises:
        TooLargeError: The message would use more memory.
        ValueError, IndexError, struct.error: The response is malformed.
    """
    if response.API_KEY == _API_VERSIONS and _INT16.unpack_from(body)[0]:
        version = 0  # A broker that does not support the requested version responds in the oldest one (KIP-511).
    _walk_of(response, version)(_Cursor(body, max_memory))
    return response.decode(body, version=version)


class _Cursor(Reader):
    """Position in a message, and the memory that the decoded message would use so far."""

    __slots__ = ("_max_memory", "_memory", "_yield_at")

    def __init__(self, view: memoryview, max_memory: int) -> None:
        # The number of elements is limited by their memory instead.
        super().__init__(view, 0)
        self._memory = 0
        self._max_memory = max_memory
        self._yield_at = MAX_MEMORY_AT_ONCE

    def spend(self, amount: int) -> None:
        """Count memory.

        Raises:
            TooLargeError: The limit is exceeded.
        """
        self._memory += amount
        if self._memory > self._max_memory:
            raise TooLargeError(f"the message would use more than {self._max_memory} bytes of memory")
        if self._memory > self._yield_at:
            self._yield_at = self._memory + MAX_MEMORY_AT_ONCE
            time.sleep(0)  # Let the event loop run. Compiled code does not release the interpreter lock by itself.


# Function that moves the position past a part of a message.
_Walk = Callable[[_Cursor], None]


@cache
def _walk_of(response: Any, version: int) -> _Walk:
    flexible = response.flexible_version_q(version)
    return _struct(response._struct, version, compact=flexible, tags=flexible)  # noqa: SLF001 - there is no public access


def _struct(described: Any, version: int, *, compact: bool, tags: bool | None) -> _Walk:
    """Create the walk through a struct. With `tags` None, the library expects an empty section of tagged fields."""
    steps: list[_Walk] = []
    fixed = 0
    for field in described.untagged_fields(version):
        size = FIXED_SIZES.get(field.type_str)
        if size is not None:
            fixed += size
            continue
        steps += [_skip(fixed)] if fixed else []
        steps.append(_field(field, version, compact=compact, tags=tags))
        fixed = 0
    steps += [_skip(fixed)] if fixed else []
    if tags:
        steps.append(_tags(described.fields.values(), version))
    elif tags is None:
        steps.append(_no_tags)
    memory = _OBJECT + _SLOT * len(described.fields)

    def walk(cursor: _Cursor) -> None:
        cursor.spend(memory)
        for step in steps:
            step(cursor)

    return walk


def _field(field: Any, version: int, *, compact: bool, tags: bool | None) -> _Walk:
    nullable = field.nullable_for_version_q(version)
    if field.is_array():
        return _array(field, version, compact=compact, tags=tags)
    if field.is_struct():
        inner = _struct(field, version, compact=compact, tags=tags)
        return _nullable(inner) if nullable else inner
    size = FIXED_SIZES.get(field.type_str)
    if size is not None:
        return _skip(size)
    is_text = field.type_str == "string"
    read = _read_size if compact else _read_int16 if is_text else _read_int32

    def walk(cursor: _Cursor) -> None:
        length = read(cursor, nullable)
        if is_text and length > MAX_TEXT_BYTES:
            raise ValueError(f"a string of {length} bytes")
        cursor.spend(_TEXT + length)
        cursor.skip(length)

    return walk


def _array(field: Any, version: int, *, compact: bool, tags: bool | None) -> _Walk:
    nullable = field.nullable_for_version_q(version)
    element = field.array_of
    size = FIXED_SIZES.get(element.type_str)
    inner = (
        _struct(element, version, compact=compact, tags=tags)
        if element.is_struct()
        else _field(element, version, compact=compact, tags=tags)
    )
    read = _read_size if compact else _read_int32

    def walk(cursor: _Cursor) -> None:
        count = read(cursor, nullable)
        if size is not None:
            cursor.spend(count * _NUMBER)
            cursor.skip(count * size)
            return
        cursor.expect(count)  # Each element has at least one byte.
        for _ in range(count):
            inner(cursor)

    return walk


def _tags(fields: Iterable[Any], version: int) -> _Walk:
    """Create the walk through a section of tagged fields. The content of known fields is checked."""
    known = {
        field.tag: _field(field, version, compact=True, tags=None)
        for field in fields
        if field.for_version_q(version) and field.tagged_field_q(version)
    }

    def walk(cursor: _Cursor) -> None:
        count = cursor.varint()
        if not count:
            return
        cursor.spend(cursor.end - cursor.position)  # The library copies the rest of the message.
        for _ in range(count):
            tag, size = cursor.varint(), cursor.varint()
            cursor.expect(size)
            end = cursor.position + size
            cursor.spend(_TEXT + size)
            if tag in known:
                known[tag](cursor)
                if cursor.position != end:
                    raise ValueError(f"the size of the tagged field {tag} is wrong")
            cursor.position = end

    return walk


def _no_tags(cursor: _Cursor) -> None:
    if cursor.varint():
        raise ValueError("unexpected tagged fields")


def _skip(size: int) -> _Walk:
    def walk(cursor: _Cursor) -> None:
        cursor.skip(size)

    return walk


def _nullable(inner: _Walk) -> _Walk:
    """Create the walk through a struct after a byte that shows whether it is null (KIP-893)."""

    def walk(cursor: _Cursor) -> None:
        is_null = cursor.view[cursor.position] == 0xFF
        cursor.skip(1)
        if not is_null:
            inner(cursor)

    return walk


def _read_size(cursor: _Cursor, nullable: bool) -> int:
    return _known(cursor.varint() - 1, nullable)


def _read_int16(cursor: _Cursor, nullable: bool) -> int:
    return _known(cursor.fixed(_INT16)[0], nullable)


def _read_int32(cursor: _Cursor, nullable: bool) -> int:
    return _known(cursor.fixed(_INT32)[0], nullable)


def _known(size: int, nullable: bool) -> int:
    """Return a length or count. Null is returned as 0.

    Raises:
        ValueError: It is negative, or null where the protocol does not allow null.
    """
    if size < -1 or (size == -1 and not nullable):
        raise ValueError("an unexpected null or a negative length")
    return max(size, 0)
