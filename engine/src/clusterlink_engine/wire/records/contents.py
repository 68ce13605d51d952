"""Decode the records of a batch (magic 2) completely, as a consumer does. Copying never needs this."""

import struct
from collections.abc import Iterator
from typing import NamedTuple

from clusterlink_engine.core.batch_header import TIMESTAMP_TYPE_BIT
from clusterlink_engine.wire.protocol.primitives import int64, read_signed_varint
from clusterlink_engine.wire.records.batch import CODEC_BITS, Batch, TornBatchError
from clusterlink_engine.wire.records.compression import decompress
from clusterlink_engine.wire.records.layout import ATTRIBUTES_AT, HEADER_BYTES
from clusterlink_engine.wire.records.record import MAX_RECORDS

_BASE_TIMESTAMP = struct.Struct(">q")
_BASE_TIMESTAMP_AT = ATTRIBUTES_AT + 6  # After the attributes and the last offset delta.

_EACH_BYTES = 32  # What a field takes besides its contents.


class Record(NamedTuple):
    """Record as a consumer sees it. The timestamp is in milliseconds since 1970."""

    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, bytes | None]]


class Page:
    """Records of one response of the API. It ends after the record with which it reaches a megabyte."""

    def __init__(self) -> None:
        self.records: list[Record] = []
        self._room = 1024 * 1024

    def add(self, record: Record) -> bool:
        """Add a record, and return whether the page is full."""
        self.records.append(record)
        parts = (record.key, record.value, *(part for header in record.headers for part in header))
        self._room -= sum(_EACH_BYTES + len(part or b"") for part in parts)
        return self._room <= 0


class _Fields:
    """Reads the fields of records one after another."""

    def __init__(self, data: bytes) -> None:
        self.position = 0
        self._data = data

    def number(self) -> int:
        value, self.position = read_signed_varint(self._data, self.position)
        return value

    def skip(self) -> None:
        size = self.number()
        self.position += max(size, 0)

    def nullable(self) -> bytes | None:
        size = self.number()
        if size < 0:
            return None
        self.position += size
        if self.position > len(self._data):
            raise ValueError("a field ends after the batch")
        return self._data[self.position - size : self.position]


class Body(NamedTuple):
    """Record whose contents are still encoded.

    Attributes:
        payload: Key and value, with their lengths.
        header_count: Number of its headers.
        headers: The headers.
    """

    offset: int
    timestamp: int
    payload: bytes
    header_count: int
    headers: bytes


def bodies_of(batch: Batch) -> Iterator[Body]:
    """Yield the records of a batch, so that they can be written again byte for byte.

    Raises:
        TornBatchError: The records are damaged, or there are more than MAX_RECORDS.
    """
    header = batch.header
    try:
        if header.records > MAX_RECORDS:
            raise ValueError(f"{header.records} records are too many")
        (base_timestamp,) = _BASE_TIMESTAMP.unpack_from(batch.view, _BASE_TIMESTAMP_AT)
        data = bytes(decompress(header.attributes & CODEC_BITS, batch.view[HEADER_BYTES:]))
        fields = _Fields(data)
        for _ in range(header.records):
            end = fields.number() + fields.position
            fields.position += 1  # The attributes.
            created, offset = int64(base_timestamp + fields.number()), header.base_offset + fields.number()
            first = fields.position
            fields.skip()
            fields.skip()
            payload, count = data[first : fields.position], fields.number()
            if not fields.position <= end <= len(data):
                raise ValueError("a record ends after the batch")
            timestamp = header.max_timestamp if header.attributes & TIMESTAMP_TYPE_BIT else created
            yield Body(offset, timestamp, payload, count, data[fields.position : end])
            fields.position = end
    except (IndexError, ValueError) as error:
        raise _torn(batch, error) from error


def records_of(batch: Batch) -> Iterator[Record]:
    """Yield the records of a batch.

    Raises:
        TornBatchError: The records are damaged, or there are more than MAX_RECORDS.
    """
    for body in bodies_of(batch):
        payload, fields = _Fields(body.payload), _Fields(body.headers)
        try:
            headers = [
                ((fields.nullable() or b"").decode(errors="replace"), fields.nullable())
                for _ in range(body.header_count)
            ]
        except (IndexError, ValueError) as error:
            raise _torn(batch, error) from error
        yield Record(body.offset, body.timestamp, payload.nullable(), payload.nullable(), headers)


def _torn(batch: Batch, error: Exception) -> TornBatchError:
    return TornBatchError(f"the batch at offset {batch.header.base_offset} cannot be decoded: {error}")
