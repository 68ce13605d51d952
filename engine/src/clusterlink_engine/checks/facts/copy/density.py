"""Derive the density of a log from the headers of some batches. No record is read. Pure."""

from collections.abc import Collection, Iterable, Sequence
from statistics import fmean

from clusterlink_engine.core.batch_header import CONTROL_BIT, TIMESTAMP_TYPE_BIT, BatchHeader
from clusterlink_engine.model.copy_cost import Density
from clusterlink_engine.wire.records.batch import CODEC_BITS
from clusterlink_engine.wire.records.compression import GZIP

# Assumed ratio of compression. A batch of one record has nearly none.
_EXPANSION = 3


def density_of(offset: int, headers: Sequence[BatchHeader], aborted: Iterable[tuple[int, int]] = ()) -> Density:
    """Return the density of the batches that a fetch has returned.

    Args:
        offset: Offset of the fetch.
        headers: At least one header.
        aborted: Producer id and first offset of each aborted transaction.
    """
    ahead, aborting = sorted(aborted, key=lambda entry: -entry[1]), set[int]()
    first = expected = min(offset, headers[0].base_offset)
    batches = records = gaps = plain = gzip = recoded = 0
    for header in headers:
        while ahead and ahead[-1][1] <= header.last_offset:
            aborting.add(ahead.pop()[0])
        if header.attributes & CONTROL_BIT:
            aborting.discard(header.producer_id)
        elif header.records and header.producer_id not in aborting:
            holes, codec = header.last_offset + 1 - header.base_offset - header.records, header.attributes & CODEC_BITS
            gaps += (header.base_offset > expected) + min(holes, header.records)
            batches, records, expected = batches + 1, records + header.records, header.last_offset + 1
            plain += header.size * (min(header.records, _EXPANSION) if codec else 1)
            gzip += header.size if codec == GZIP else 0
            recoded += header.size if holes or header.attributes & TIMESTAMP_TYPE_BIT else 0
    end, size = headers[-1].last_offset + 1, sum(header.size for header in headers)
    span, gaps = end - first, gaps + (expected < end)
    return Density(
        size / span, batches / span, 1 - records / span, gaps / span, plain / size, gzip / size, recoded / size
    )


def mean(densities: Collection[Density]) -> Density | None:
    """Return the average of densities, or None if there are none."""
    return Density(*map(fmean, zip(*densities, strict=True))) if densities else None
