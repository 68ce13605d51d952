"""Describe consecutive tiny batches as one span, because planning each of them would cost more than merging them.

A span looks like one batch without a producer, whose bytes are those of all its batches. Only `encoding` reads them.
It has one leader epoch, and nothing of a producer with an aborted transaction.
"""

from collections.abc import Sequence, Set
from typing import NamedTuple

from clusterlink_engine.core.batch_header import (
    CONTROL_BIT,
    KNOWN_BITS,
    TRANSACTIONAL_BIT,
    BatchHeader,
    has_holes,
    has_records,
)
from clusterlink_engine.wire.records.batch import CODEC_BITS, Batch

TINY_BYTES = 2048

# Spans stay small, because one that the encoder takes only in part is decompressed again.
MAX_BYTES = 64 * 1024
MAX_RECORDS = 1000

# Up to five compressed batches are not a backlog, so they stay as they are.
MIN_COMPRESSED = 6

# A compressed span continues across so many batches with other codecs. librdkafka leaves a batch uncompressed if its
# codec does not make it smaller, so the tiny batches of a single producer can alternate.
MAX_INTERRUPTION = 16


class Grouping(NamedTuple):
    """Limits of the spans of a fetched partition.

    Attributes:
        aborting: Ids of all producers with an aborted transaction in these batches.
        boundary: Offset that no span crosses.
        fills_until: Offset below which a span may have holes and markers, because fillers take their offsets.
    """

    aborting: Set[int] = frozenset()
    boundary: int = 0
    fills_until: int = 0


def group(records: memoryview, batches: Sequence[Batch], grouping: Grouping) -> list[Batch]:
    """Return the result of `batch.split(records)` with spans in place of their batches."""
    headers = [batch.header for batch in batches]
    grouped: list[Batch] = []
    number = position = 0
    while number < len(headers):
        header = _span_from(headers, number, grouping)
        grouped.append(Batch(header, records[position : position + header.size]))
        number, position = number + header.batches, position + header.size
    return grouped


def _span_from(headers: Sequence[BatchHeader], start: int, grouping: Grouping) -> BatchHeader:
    """Return the header of the span that begins with a batch, or that of the batch itself."""
    first = headers[start]
    if not _is_tiny(first, grouping) or not has_records(first):
        return first
    codec, size, records, others = first.attributes & CODEC_BITS, first.size, first.records, 0
    found = (1, size, records)
    for number in range(start + 1, len(headers)):
        header = headers[number]
        size += header.size
        records += header.records if has_records(header) else 0
        if size > MAX_BYTES or records > MAX_RECORDS or not _follows(first, headers[number - 1], header, grouping):
            break
        if has_records(header) and header.attributes & CODEC_BITS == codec:
            found, others = (number + 1 - start, size, records), 0
        elif (others := others + 1) > MAX_INTERRUPTION or (has_records(header) and not codec):
            break
    count, size, records = found
    if count < (MIN_COMPRESSED if codec else 2):
        return first
    last = headers[start + count - 1]
    offsets = first.base_offset, last.last_offset
    return BatchHeader(*offsets, records, codec, 2, size, -1, -1, -1, first.leader_epoch, last.max_timestamp, count)


def _is_tiny(header: BatchHeader, grouping: Grouping) -> bool:
    if header.size > TINY_BYTES or header.magic != 2 or header.attributes & ~KNOWN_BITS:
        return False
    if header.attributes & (TRANSACTIONAL_BIT | CONTROL_BIT) and header.producer_id in grouping.aborting:
        return False
    return (has_records(header) and not has_holes(header)) or header.last_offset < grouping.fills_until


def _follows(first: BatchHeader, previous: BatchHeader, header: BatchHeader, grouping: Grouping) -> bool:
    return (
        _is_tiny(header, grouping)
        and header.leader_epoch == first.leader_epoch
        and (header.base_offset == previous.last_offset + 1 or header.last_offset < grouping.fills_until)
        and not first.base_offset < grouping.boundary <= header.last_offset
    )
