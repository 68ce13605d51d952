"""Bounded reader for Kafka messages that are decoded by hand.

A message is read from front to back. Its sender may be hostile, so the reader trusts no count and no
length:

* All arrays and tagged fields of a message share a maximum number of elements, which depends on the
  request. So the request limits the time to decode the response.
* A length beyond the end of the message is rejected before any object is created.
"""

import struct
from collections.abc import Iterator, Sequence
from typing import Any

# Maximum number of tagged fields in one section. A message may also have this many in addition to those of its
# elements. Kafka brokers send only a few.
_MAX_BESIDE = 64

# Elements for each partition of a response: the partition, its topic, and two tagged fields.
_ELEMENTS_EACH = 4

# Maximum length of a string in bytes, also in flexible versions. Kafka's own code neither writes nor reads
# longer ones.
MAX_TEXT_BYTES = 0x7FFF

_INT16, _INT32 = struct.Struct(">h"), struct.Struct(">i")


class TooManyElementsError(ValueError):
    """A message has more elements than the request allows."""


class Rows:
    """Fixed-size rows of a message, unpacked lazily during iteration."""

    def __init__(self, view: memoryview, row: struct.Struct) -> None:
        self._view = view
        self._row = row

    def __len__(self) -> int:
        return len(self._view) // self._row.size

    def __iter__(self) -> Iterator[Any]:
        return self._row.iter_unpack(self._view)


class Reader:
    """Position in a message, and limits for the rest of it.

    All methods raise `ValueError`, `IndexError` or `struct.error` if the message is malformed.

    Attributes:
        view: The message.
        position: Offset of the next byte to read. It never decreases.
    """

    __slots__ = ("_allowance", "end", "position", "view")

    def __init__(self, view: memoryview, asked: int, beside: int = _MAX_BESIDE) -> None:
        """Start at the beginning of a message.

        Args:
            view: Message to read.
            asked: Number of requested items, which are partitions for most APIs.
            beside: Number of elements that the message can have in addition to those of the
                requested items.
        """
        self.view = view
        self.end = len(view)
        self.position = 0
        self._allowance = _ELEMENTS_EACH * asked + beside

    def varint(self) -> int:
        """Read an unsigned varint of at most five bytes (KIP-482)."""
        view, position = self.view, self.position
        value = view[position]
        if value >= 0x80:
            value &= 0x7F
            for shift in (7, 14, 21, 28):
                position += 1
                byte = view[position]
                value |= (byte & 0x7F) << shift
                if byte < 0x80:
                    break
            else:
                raise ValueError("a varint of more than five bytes")
        self.position = position + 1
        return value

    def fixed(self, layout: struct.Struct) -> tuple[int, ...]:
        """Read fields of a fixed size."""
        found = layout.unpack_from(self.view, self.position)
        self.position += layout.size
        return found

    def expect(self, size: int) -> None:
        """Check that the message has at least `size` more bytes."""
        if not 0 <= size <= self.end - self.position:
            raise ValueError("the message ends too early")

    def skip(self, size: int) -> None:
        """Skip `size` bytes."""
        if not 0 <= size <= self.end - self.position:  # Same check as in `expect`, without the cost of a call.
            raise ValueError("the message ends too early")
        self.position += size

    def data(self) -> memoryview:
        """Read compact bytes without a copy. Null is returned as empty."""
        size = self.varint() - 1
        if size <= 0:
            return self.view[:0]
        begin = self.position
        self.skip(size)
        return self.view[begin : self.position]

    def old_data(self, each: int = 1) -> memoryview:
        """Read bytes, or an array with `each` bytes per element, in the format before KIP-482, without a copy.

        Null is returned as empty.
        """
        (count,) = self.fixed(_INT32)
        begin = self.position
        self.skip(max(count, 0) * each)
        return self.view[begin : self.position]

    def text(self) -> str:
        """Read a compact string. Null is returned as empty."""
        size = self.varint() - 1
        if size <= 0:
            return ""
        begin = self.position
        self.skip(size)
        if size > MAX_TEXT_BYTES:
            raise ValueError(f"a string of {size} bytes")
        return str(self.view[begin : self.position], "utf-8")

    def old_text(self) -> str:
        """Read a string in the format before KIP-482. Null is returned as empty."""
        (size,) = self.fixed(_INT16)
        begin = self.position
        self.skip(max(size, 0))
        return str(self.view[begin : self.position], "utf-8")

    def uuid(self) -> str:
        """Read a UUID as hexadecimal digits."""
        begin = self.position
        self.skip(16)
        return self.view[begin : self.position].hex()

    def array(self, most: int) -> int:
        """Read the length of a compact array of at most `most` elements. Null is returned as 0."""
        return self._charged(self.varint() - 1, most)

    def old_array(self, most: int) -> int:
        """Read the length of an array in the format before KIP-482, of at most `most` elements.

        Null is returned as 0.
        """
        return self._charged(self.fixed(_INT32)[0], most)

    def rows(self, row: struct.Struct, most: int) -> Rows | tuple[()]:
        """Read a compact array of fixed-size rows without tagged fields, and without a copy.

        Args:
            row: Layout of a row, with a pad byte at its end for the empty section of tagged fields.
            most: Maximum number of rows. They do not count against the limit of the message.
        """
        count = self.varint() - 1
        if count <= 0:
            return ()
        if count > most:
            raise ValueError(f"{count} rows, but at most {most} are possible")
        begin = self.position
        self.skip(count * row.size)
        view = self.view[begin : self.position]
        if bytes(view[row.size - 1 :: row.size]).count(0) != count:
            raise ValueError("unexpected tagged fields")
        return Rows(view, row)

    def tags(self) -> Sequence[tuple[int, memoryview]]:
        """Read a section of tagged fields, and return the number and content of each."""
        view, position = self.view, self.position
        if not view[position]:  # Usually there are none.
            self.position = position + 1
            return ()
        return [(self.varint(), self._tag_content()) for _ in range(self._charged(self.varint(), _MAX_BESIDE))]

    def _tag_content(self) -> memoryview:
        size, begin = self.varint(), self.position
        self.skip(size)
        return self.view[begin : self.position]

    def _charged(self, count: int, most: int) -> int:
        if count <= 0:
            return 0
        self._allowance -= count
        if count > most or self._allowance < 0:
            raise TooManyElementsError("more elements than were requested")
        return count
