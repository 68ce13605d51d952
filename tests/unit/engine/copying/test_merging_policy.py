"""Which batches are worth merging, and what a refusal changes."""

import pytest

from clusterlink_engine.core.batch_header import BatchHeader
from clusterlink_engine.replication.merging import MAX_BYTES, RETRY_SECONDS, Merging
from clusterlink_engine.wire.records.compression import GZIP, LZ4, NONE, ZSTD


def test_refusals_reduce_the_size_and_then_pause_the_merging_for_a_while() -> None:
    merging = Merging(is_wanted=True)
    merging.reduce(500_000, 100)
    assert merging.max_bytes(100) == 64 * 1024
    merging.reduce(70_000, 101)  # A single record can be larger than the limit.
    assert merging.max_bytes(100 + RETRY_SECONDS) == 0
    assert merging.max_bytes(101 + RETRY_SECONDS) == MAX_BYTES


def test_a_refusal_does_not_turn_merging_on() -> None:
    merging = Merging(is_wanted=False)
    merging.reduce(500_000, 100)
    assert merging.max_bytes(100) == 0


@pytest.mark.parametrize(
    ("codec", "size", "one_replica", "three_replicas"),
    [
        (LZ4, 8000, True, True),
        (GZIP, 8000, False, True),
        (NONE, 100_000, False, True),
        (ZSTD, 50_000, False, False),
        (NONE, 600_000, False, False),
        (NONE | 0x80, 100, False, False),
    ],
)
def test_larger_batches_are_merged_only_if_more_replicas_are_spared(
    codec: int, size: int, one_replica: bool, three_replicas: bool
) -> None:
    batch = BatchHeader(0, 49, 50, codec, 2, size, -1, -1, -1)
    merging = Merging(is_wanted=True)
    assert merging.is_worthwhile(batch, 0) == one_replica
    merging.replicas = 3
    assert merging.is_worthwhile(batch, 0) == three_replicas
    assert not Merging(is_wanted=False).is_worthwhile(batch, 0)
