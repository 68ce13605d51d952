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


class Record(NamedTuple):
    """Record as a consumer sees it. The timestamp is in milliseconds since 1970."""

    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, bytes | None]]


class _Fields:
    """Reads the fields of records one after another."""

    def __init__(self, data: bytes) -> None:
        self.position = 0
        self._data = data

    def number(self) -> int:
        value, self.position = read_signed_varint(self._data, self.position)
        return value

    def nullable(self) -> bytes | None:
        size = self.number()
        if size < 0:
            return None
        self.position += size
        if self.position > len(self._data):
            raise ValueError("a field ends after the batch")
        return self._data[self.position - size : self.position]


def records_of(batch: Batch) -> Iterator[Record]:
    """Yield the records of a batch.

    Raises:
        TornBatchError: The records are damaged, or there are more than MAX_RECORDS.
    """
    header = batch.header
    try:
        if header.records > MAX_RECORDS:
            raise ValueError(f"{header.records} records are too many")
        (base_timestamp,) = _BASE_TIMESTAMP.unpack_from(batch.view, _BASE_TIMESTAMP_AT)
        fields = _Fields(bytes(decompress(header.attributes & CODEC_BITS, batch.view[HEADER_BYTES:])))
        for _ in range(header.records):
            fields.number()  # The length.
            fields.position += 1  # The attributes.
            created, offset = int64(base_timestamp + fields.number()), header.base_offset + fields.number()
            key, value = fields.nullable(), fields.nullable()
            headers = [
                ((fields.nullable() or b"").decode(errors="replace"), fields.nullable()) for _ in range(fields.number())
            ]
            yield Record(
                offset, header.max_timestamp if header.attributes & TIMESTAMP_TYPE_BIT else created, key, value, headers
            )
    except (IndexError, ValueError) as error:
        raise TornBatchError(f"the batch at offset {header.base_offset} cannot be decoded: {error}") from error
