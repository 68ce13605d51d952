"""Merges small batches of a fetched partition in place, because the cost per batch exceeds that of its records.

Consumers see no difference. A record consists of its length, an attributes byte, the deltas of
timestamp and offset, the key, the value and the headers. Only the length and the deltas are
rewritten, exactly as if a producer had put the records into one batch. Only simple batches are
merged: uncompressed, with the timestamps of the producers, without gaps, from one leader epoch, and
either without a transaction or with a committed one. All other batches are copied unchanged.
"""

import struct
from collections.abc import Collection, Iterable, Iterator
from functools import lru_cache

from clusterlink_engine.core.batch_header import TRANSACTIONAL_BIT, BatchHeader
from clusterlink_engine.wire.protocol.primitives import int64, read_signed_varint, signed_varint
from clusterlink_engine.wire.records.batch import Batch
from clusterlink_engine.wire.records.layout import BASE_TIMESTAMP_AT, HEADER_BYTES
from clusterlink_engine.wire.records.record import write_header

# With more records, merging a batch costs more than sending it.
MAX_RECORDS = 16

# Maximum size of the records in a merged batch. This is four times the default batch size of a
# producer, and far below the buffer of a broker's log cleaner, which is 256 KB per thread by
# default.
MAX_BYTES = 64 * 1024

_BASE_TIMESTAMP = struct.Struct(">q")

# Attributes, timestamp delta and offset delta of the only record in a batch.
_SINGLE = bytes(3)
_FLAGS = bytes(1)


def merge(records: memoryview, batches: Iterable[Batch], aborting: Collection[int]) -> list[Batch]:
    """Merge the small batches of a fetched partition where possible.

    Args:
        records: Bytes of the batches, one directly after another. They are changed: a merged batch
            replaces the first of its batches, and the others must not be used afterwards.
        batches: Result of `batch.split`, with verified checksums. They contain nothing of an open
            transaction.
        aborting: Ids of all producers with an aborted transaction here. Their transactional batches
            are not merged.

    Returns:
        Batches like those of `batch.split`, in the same order and with the same offsets. Merged
        batches have no producer and belong to no transaction.
    """
    merged: list[Batch] = []
    position = 0
    for run in _runs(batches, aborting):
        end = position + sum(batch.header.size for batch in run)
        combined = _merged(records[position:end], run) if len(run) > 1 else None
        merged += [combined] if combined is not None else run
        position = end
    return merged


def _runs(batches: Iterable[Batch], aborting: Collection[int]) -> Iterator[list[Batch]]:
    """Group adjacent batches that can be merged. A batch that cannot be merged is its own group."""
    run: list[Batch] = []
    room, following, epoch = 0, -1, -1
    for batch in batches:
        base, last, count, attributes, magic, size, producer_id, _, _, leader_epoch, _ = batch.header
        need = size - HEADER_BYTES
        # Without any other attribute: no codec, append time, control records or delete horizon.
        is_committed = attributes == TRANSACTIONAL_BIT and producer_id not in aborting
        is_dense = last - base < MAX_RECORDS and last - base + 1 == count
        is_plain = (not attributes or is_committed) and magic == 2 and is_dense
        if run and is_plain and base == following and leader_epoch == epoch and need <= room:
            run.append(batch)
        else:
            if run:
                yield run
            run, epoch = [batch], leader_epoch
            room = MAX_BYTES if is_plain else 0
        room -= need
        following = last + 1
    if run:
        yield run


def _merged(view: memoryview, run: list[Batch]) -> Batch | None:
    """Merge batches in place. Return None if the result would be larger, or if a record is malformed."""
    data = bytes(view)
    parts: list[bytes] = []
    (base,) = _BASE_TIMESTAMP.unpack_from(data, BASE_TIMESTAMP_AT)
    newest = -(2**63)
    try:
        for number, (timestamp, flags, rest) in enumerate(_records(data, run)):
            if not number:
                base = timestamp
            if timestamp > newest:
                newest = timestamp
            time, place = signed_varint(int64(timestamp - base)), signed_varint(number)
            parts += (signed_varint(1 + len(time) + len(place) + len(rest)), flags, time, place, rest)
    except (IndexError, ValueError):
        return None  # Copy malformed records unchanged, and let the broker decide.
    body = b"".join(parts)
    size = HEADER_BYTES + len(body)
    if size > len(view):
        return None
    first, last = run[0].header, run[-1].header
    count = last.last_offset - first.base_offset + 1
    view = view[:size]
    view[HEADER_BYTES:] = body
    write_header(view, count, 0, base, newest)
    return Batch(
        BatchHeader(first.base_offset, last.last_offset, count, 0, 2, size, -1, -1, -1, first.leader_epoch, newest),
        view,
    )


def _records(data: bytes, run: list[Batch]) -> Iterator[tuple[int, bytes, bytes]]:
    """Yield the timestamp, the attributes byte and everything after the deltas of each record.

    Raises:
        ValueError, IndexError: The records are damaged, or their offsets are not in order.
    """
    position = 0
    for batch in run:
        body, end = position + HEADER_BYTES, position + batch.header.size
        (base,) = _BASE_TIMESTAMP.unpack_from(data, position + BASE_TIMESTAMP_AT)
        head = _head_of_single(end - body)
        if batch.header.records == 1 and data.startswith(head, body, end):
            yield base, _FLAGS, data[body + len(head) : end]
        else:
            yield from _records_of(data, body, end, base, batch.header.records)
        position = end


def _records_of(data: bytes, position: int, end: int, base: int, count: int) -> Iterator[tuple[int, bytes, bytes]]:
    for number in range(count):
        length, flags = read_signed_varint(data, position)
        time, rest = read_signed_varint(data, flags + 1)
        place, rest = read_signed_varint(data, rest)
        position = flags + length
        if place != number or not rest <= position <= end:
            raise ValueError(f"record {number} of the batch is malformed")
        yield int64(base + time), data[flags : flags + 1], data[rest:position]
    if position != end:
        raise ValueError("there is data after the last record")


@lru_cache(maxsize=MAX_BYTES)
def _head_of_single(size: int) -> bytes:
    """Return the first bytes of a record of this size without attributes and with zero deltas.

    Most batches with a single record have such a record, so this comparison is a fast path.
    """
    for length in range(size - 1, max(size - 6, 0), -1):
        prefix = signed_varint(length)
        if len(prefix) + length == size:
            return prefix + _SINGLE
    return bytes(size + 1)  # No record has this size, so nothing matches.
