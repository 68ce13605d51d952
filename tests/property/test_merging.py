"""Tiny batches that are merged: bytes as another encoder makes them of the same records, read by two decoders of others."""

import itertools
import struct

import pytest
from hypothesis import given, settings

from clusterlink_engine.wire.records.batch import Batch, patch, split
from clusterlink_engine.wire.records.spans import MAX_BYTES, MAX_INTERRUPTION, TINY_BYTES, Grouping
from clusterlink_engine.wire.records.splitting import splitter
from tests.support.logs import (
    ABORTING,
    Record,
    encoded,
    logs,
    recode,
    sealed,
    seen_by_kafka_python,
    seen_by_kio,
    singles,
)


def _spans(made: list[bytes], *grouping) -> list[Batch]:
    return splitter(compiled=True)(memoryview(b"".join(made)), Grouping(*grouping))


def may_join(before: Batch, after: Batch, aborting: frozenset[int]) -> bool:
    """Return whether the documentation allows to merge two batches of a log."""
    return (
        all(_is_plain(batch, aborting) for batch in (before, after))
        and after.header.base_offset == before.header.last_offset + 1
        and after.header.leader_epoch == before.header.leader_epoch
    )


def _is_plain(batch: Batch, aborting: frozenset[int]) -> bool:
    header = batch.header
    span = header.last_offset - header.base_offset + 1
    is_aborting = header.attributes & 0x10 and header.producer_id in aborting
    return not header.attributes & 0x27 and not is_aborting and header.records == span and header.size <= TINY_BYTES


@settings(max_examples=200)
@given(logs(), ABORTING)
def test_merged_batches_are_as_if_a_producer_had_made_them(made: list[bytes], aborting: frozenset[int]) -> None:
    made = [one for one in made if not one[22] & 7]  # These only claim to be compressed.
    spans = _spans(made, aborting)
    assert b"".join(span.view for span in spans) == b"".join(made)
    for span in spans:
        own = split(span.view)
        if len(own) == 1:
            assert span.header == own[0].header
            continue
        assert all(may_join(one, other, aborting) for one, other in itertools.pairwise(own))
        assert (span.header.batches, span.header.leader_epoch) == (len(own), own[0].header.leader_epoch)
        (batch,) = recode(span)
        assert batch.header[:4] == span.header[:4]
        records = [record for one in own for record in seen_by_kafka_python(one)]
        assert seen_by_kafka_python(batch) == records
        # kio knows no append time, and refuses to read earlier times, such as -1 for none.
        if all(record.timestamp >= 0 for record in records) and not any(one.header.attributes & 8 for one in own):
            assert seen_by_kio(batch) == [record for one in own for record in seen_by_kio(one)]
        expected = encoded(records, leader_epoch=-1)
        assert bytes(batch.view[21:43]) == expected[21:43]  # attributes, last delta, both timestamps
        assert bytes(batch.view[57:]) == expected[57:]
        assert batch.header.attributes == 0
        patch(batch.view, 4711, 3, 9)
        (sent,) = split(batch.view)
        header = batch.header
        assert sent.header == header._replace(
            base_offset=0,
            last_offset=header.records - 1,
            leader_epoch=-1,
            producer_id=4711,
            producer_epoch=3,
            base_sequence=9,
        )
    # And nothing is left apart that could be one.
    for one, other in itertools.pairwise(spans):
        assert not may_join(split(one.view)[-1], split(other.view)[0], aborting)


@pytest.mark.parametrize(
    "size", [1, 50, 51, 52, 53, 54, 55, 56, 57, 58, 59, 60, 61, 62, 63, 64, 150, 8183, 8184, 9000, 70_000]
)
def test_merged_batches_have_a_size(size: int) -> None:
    """Around each length at which a varint grows."""
    made = singles(max(4, 300_000 // size) if size > 1 else 20_000, size)
    before = [record for batch in split(memoryview(b"".join(made))) for record in seen_by_kafka_python(batch)]
    merged = [batch for span in _spans(made) for batch in recode(span)]
    assert [record for batch in merged for record in seen_by_kafka_python(batch)] == before
    if size > TINY_BYTES:
        assert len(merged) == len(made)
    else:
        assert len(merged) <= -(-sum(len(one) for one in made) // (MAX_BYTES - size - 100))


def test_times_wrap_around_as_in_java() -> None:
    made = [bytearray(one) for one in singles(3, 5)]
    times = [2**63 - 2, -(2**63), 2**63 - 1]
    for one, time in zip(made, times, strict=True):
        struct.pack_into(">qq", one, 27, time, time)
    (span,) = _spans([sealed(one) for one in made])
    (batch,) = recode(span)
    assert batch.header.max_timestamp == max(times)
    assert struct.unpack_from(">qq", batch.view, 27) == (times[0], max(times))
    assert [struct.unpack_from(">q", recode(batch, first)[0].view, 27)[0] for first in range(3)] == times


@pytest.mark.parametrize(
    ("codecs", "expected"),
    [
        ([3] * 5, [(3, 1)] * 5),
        ([3] * 6 + [4] * 6, [(3, 6), (4, 6)]),
        ([0, 0] + [3, 0] * 4, [(0, 2), (3, 7), (0, 1)]),
        ([3] + [4] * MAX_INTERRUPTION + [3], [(3, MAX_INTERRUPTION + 2)]),
        ([3] + [4] * (MAX_INTERRUPTION + 1) + [3], [(3, 1), (4, MAX_INTERRUPTION + 1), (3, 1)]),
    ],
)
def test_a_span_has_one_codec_apart_from_short_interruptions(
    codecs: list[int], expected: list[tuple[int, int]]
) -> None:
    made = [encoded([Record(offset, 0, None, b"", ())], attributes=codec) for offset, codec in enumerate(codecs)]
    assert [(span.header.attributes, span.header.batches) for span in _spans(made)] == expected
