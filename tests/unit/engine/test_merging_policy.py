"""When tiny batches are merged, and what a refusal says."""

from clusterlink_engine.replication.merging import RETRY_SECONDS, Merging


def test_batches_are_not_merged_for_a_while_after_a_merged_one_was_refused() -> None:
    merging = Merging(is_wanted=True)
    merging.merged(9)
    assert merging.is_on(100)
    assert merging.pause_if_merged(0, 100)
    assert merging.pause_if_merged(0, 101)  # one that was on its way
    assert not merging.is_on(99 + RETRY_SECONDS)
    merging.responded(102)
    assert not merging.pause_if_merged(0, 103)  # the source's own batch
    assert merging.is_on(101 + RETRY_SECONDS)


def test_a_batch_behind_the_merged_ones_is_the_source_s_own() -> None:
    merging = Merging(is_wanted=True)
    merging.merged(9)
    merging.responded(100)  # batches may still wait to be written
    assert not merging.pause_if_merged(9, 100)
    assert merging.pause_if_merged(8, 100)


def test_nothing_is_merged_where_that_is_off() -> None:
    assert not Merging(is_wanted=False).is_on(1e9)
