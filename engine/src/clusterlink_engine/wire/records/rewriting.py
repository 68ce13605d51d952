"""Divide the records of source batches into runs, each of which becomes a batch. See `encoding`.

This is the reference for `_encoding.c`, and runs if that is missing or meets anything unusual.
"""

import struct
from collections.abc import Iterator
from typing import NamedTuple

from clusterlink_engine.core.batch_header import TIMESTAMP_TYPE_BIT, has_records
from clusterlink_engine.wire.protocol.primitives import int64, read_signed_varint
from clusterlink_engine.wire.records.batch import CODEC_BITS, Batch, TornBatchError, split
from clusterlink_engine.wire.records.compression import CompressionError, decompress_into
from clusterlink_engine.wire.records.fillers import is_worth_repeating
from clusterlink_engine.wire.records.layout import BASE_TIMESTAMP_AT, HEADER_BYTES
from clusterlink_engine.wire.records.record import MAX_RECORDS, NO_CONTENT, Run

RECORD_OVERHEAD = 21
"""Most bytes before the key of a record: its length, its attributes and its deltas."""

# Memory of the objects that describe a batch.
_RUN_BYTES = 1024


class Rules(NamedTuple):
    """What to encode, and how.

    Attributes:
        first: Offset of the first record to keep.
        end: Offset after the last one.
        max_bytes: Size of a batch. A source batch begins a new run if it might not fit without compression.
        max_output: No further run begins after so many bytes, because fillers can multiply the size.
        max_gap: Longest gap before a record that gets fillers. They have the key and the timestamp of this
            record, and share its batch. So the mirror never has them without the record that replaces them.
        divides: Whether a full run ends inside a source batch. Otherwise only one with fillers does, so that a mirror has
            all or nothing of a producer's batch. The failover of a route relies on that.
        max_records: A source batch begins a new run if the run would have more records with it, apart from fillers.
        max_span_ms: It also does if its newest timestamp is further from the first one of the run. -1 means no limit.
    """

    first: int
    end: int
    max_bytes: int
    max_output: int
    max_gap: int = 0
    divides: bool = False
    max_records: int = 2**62
    max_span_ms: int = -1


class Rewritten(NamedTuple):
    """Runs of records. See `encoding.Encoded` for the other fields."""

    runs: list[Run]
    end: int
    expansion: float


def rewrite_in_python(data: bytes, rules: Rules, plain: memoryview) -> Rewritten:
    """Return the runs of as many batches as can be decompressed into the buffer `plain`. See `encoding.encode`."""
    writer, end, packed, used = _Writer(rules), rules.end, 0, 0
    for batch in split(memoryview(data)):
        header, records = batch.header, batch.view[HEADER_BYTES:]
        if not has_records(header) or header.last_offset < rules.first:
            continue
        if header.records > MAX_RECORDS:
            raise TornBatchError(f"the batch at offset {header.base_offset} has {header.records} records: too many")
        if codec := header.attributes & CODEC_BITS:
            try:
                size = decompress_into(codec, records, plain[used:])
            except CompressionError:
                if not used:
                    raise
                end = min(header.base_offset, end)
                break
            packed, used, records = packed + len(records), used + size, plain[used : used + size]
        if not writer.add_batch(batch, bytes(records)):
            end = writer.offset
            break
    return Rewritten(writer.runs, end, used / packed if packed else 1.0)


class _Writer:
    """Runs that are being written. `offset` is that of the next record. The methods return False if the output is full."""

    def __init__(self, rules: Rules) -> None:
        self.runs: list[Run] = []
        self.offset = rules.first
        self._rules = rules
        self._open: Run | None = None
        self._output = 0
        # A codec can make records slightly larger.
        self._room = rules.max_bytes - rules.max_bytes // 64 - 2 * HEADER_BYTES

    def add_batch(self, batch: Batch, records: bytes) -> bool:
        """Add the uncompressed records of a source batch."""
        rules, run = self._rules, self._open
        if run is not None and (
            run.count - run.fillers + batch.header.records > rules.max_records
            or 0 <= rules.max_span_ms < abs(batch.header.max_timestamp - run.base_timestamp)
        ):
            self._open = None
        self._make_room(len(records) + RECORD_OVERHEAD * batch.header.records)
        for offset, attributes, timestamp, rest in _read(batch, records):
            if not rules.first <= offset < rules.end:
                continue
            if offset > self.offset:
                if not self._fill(offset, timestamp, rest):
                    return False
            elif self._open is not None and (self._open.fillers or rules.divides):
                self._make_room(len(rest) + RECORD_OVERHEAD)
            if not self._add(attributes, timestamp, rest):
                return False
        return True

    def _fill(self, offset: int, timestamp: int, rest: bytes) -> bool:
        """Fill the gap before a record, or leave it a hole."""
        key_bytes, key_end = _key_in(rest, offset)
        filler = rest[:key_end] + NO_CONTENT
        gap = offset - self.offset
        size = gap * (len(filler) + RECORD_OVERHEAD) + len(rest) + RECORD_OVERHEAD
        if gap > self._rules.max_gap or size > self._room or not is_worth_repeating(key_bytes, gap):
            self._open, self.offset = None, offset
            return True
        self._make_room(size)
        return all(self._add(b"\0", timestamp, filler, is_filler=True) for _ in range(gap))

    def _make_room(self, size: int) -> None:
        if self._open is not None and len(self._open.records) + size > self._room:
            self._open = None

    def _add(self, attributes: bytes, timestamp: int, rest: bytes, *, is_filler: bool = False) -> bool:
        if self._open is None:
            if self.runs:
                self._output += len(self.runs[-1].records) + _RUN_BYTES
                if self._output >= self._rules.max_output:
                    return False
            self._open = Run(self.offset)
            self.runs.append(self._open)
        self._open.add(attributes, timestamp, rest)
        self._open.fillers += is_filler
        self.offset += 1
        return True


def _key_in(rest: bytes, offset: int) -> tuple[int, int]:
    """Return the size of a record's key, and the position behind it. `rest` is everything after the record's deltas."""
    try:
        size, start = read_signed_varint(rest, 0)
    except (IndexError, ValueError) as error:
        raise TornBatchError(f"the record at offset {offset} has no key field") from error
    if not -1 <= size <= len(rest) - start:
        raise TornBatchError(f"the key of the record at offset {offset} has an impossible size")
    return max(size, 0), start + max(size, 0)


def _read(batch: Batch, data: bytes) -> Iterator[tuple[int, bytes, int, bytes]]:
    """Yield the offset, the attributes, the visible timestamp and the rest of each of a batch's uncompressed records."""
    header = batch.header
    (base_timestamp,) = struct.unpack_from(">q", batch.view, BASE_TIMESTAMP_AT)
    position, last = 0, header.base_offset - 1
    try:
        for _ in range(header.records):
            length, start = read_signed_varint(data, position)
            delay, rest = read_signed_varint(data, start + 1)
            delta, rest = read_signed_varint(data, rest)
            position, offset = start + length, header.base_offset + delta
            if not rest <= position <= len(data) or not last < offset <= header.last_offset:
                raise ValueError(f"the record at position {start} is malformed")
            last = offset
            at = header.max_timestamp if header.attributes & TIMESTAMP_TYPE_BIT else int64(base_timestamp + delay)
            yield offset, data[start : start + 1], at, data[rest:position]
        if position != len(data):
            raise ValueError("there is data after the last record")
    except (IndexError, ValueError) as error:
        raise TornBatchError(f"the batch at offset {header.base_offset} cannot be decoded: {error}") from error
