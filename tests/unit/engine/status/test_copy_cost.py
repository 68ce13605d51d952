"""The estimate of a copy. The tests compare cases, so that the speeds of the model can be calibrated."""

from math import inf

import pytest

from clusterlink_engine.checks.facts.copy.density import density_of
from clusterlink_engine.core.send_window import MAX_IN_FLIGHT
from clusterlink_engine.model import copy_cost
from clusterlink_engine.model.copy_cost import CopyPath, Density, Limit, SourceLog, estimate
from clusterlink_engine.model.copy_text import estimate_text
from clusterlink_engine.model.filler_sizes import SEPARATE_FILLER_BYTES
from clusterlink_engine.replication import gap_writers, memory_budget, merging
from clusterlink_engine.wire.records import batch
from clusterlink_engine.wire.records.record import FILLER_KEY, MAX_TOMBSTONES, tombstones
from tests.support.segments import Shape, batches

_FAR = CopyPath(destination_round_trip=0.06)
_LARGE, _TINY = Density(300, 1 / 3000), Density(300, 1)
_TRANSACTIONS = Density(250, 1 / 6, missing=1 / 6, gaps=1 / 6)


def _sampled(shape: Shape, aborted_at: tuple[int, ...] = ()) -> Density:
    headers = [found.header for found in batch.split(memoryview(bytearray().join(batches(shape))))]
    return density_of(0, headers, [(headers[0].producer_id, offset) for offset in aborted_at])


def test_samples_show_gaps_and_codecs() -> None:
    plain = _sampled(Shape(records=400, codec="none"))
    assert plain == Density(plain.size, 1 / 50)
    assert _sampled(Shape(records=400, codec="gzip", has_append_time=True))[-2:] == (1, 1)
    thin = _sampled(Shape(records=400, stride=1000))
    assert (thin.missing, thin.gaps) == pytest.approx((0.999, 0.001))
    transactions = Shape(records=80, batch=5, is_transactional=True)
    assert _sampled(transactions)[1:4] == pytest.approx((4 / 24, 4 / 24, 4 / 24))
    # An aborted transaction and the markers on both its sides are one gap.
    assert _sampled(transactions, aborted_at=(6,))[1:4] == pytest.approx((3 / 24, 9 / 24, 3 / 24))


def test_the_size_of_a_log_is_better_than_its_sample() -> None:
    log = SourceLog("a", 1_000_000, _LARGE)
    assert estimate([log], _FAR).size == 300e6
    assert estimate([log._replace(size=3e6)], _FAR)[:2] == (3e6, 0)
    assert estimate([log._replace(size=3e6, bulk=1_000_000)], _FAR).fillers == pytest.approx(990_000)


def test_fillers_share_the_brokers() -> None:
    logs = [SourceLog("a", 0, _LARGE, head=5 * 10**9)] * 40
    found = estimate(logs, CopyPath())
    assert (found.size, found.fillers, found.limit, found.is_long) == (0, 200 * 10**9, Limit.FILLERS, True)
    assert estimate(logs, CopyPath(destination_brokers=2)).seconds == pytest.approx(found.seconds / 2, rel=0.05)
    assert estimate(logs, CopyPath(destination_brokers=100)).seconds == estimate(logs[:1], CopyPath()).seconds


def test_partitions_share_the_round_trips_of_transactions() -> None:
    log = SourceLog("a", 60_000, _TRANSACTIONS)
    found = estimate([log], _FAR)
    assert (found.limit, found.topic) == (Limit.GAPS, "a")
    assert found.seconds == pytest.approx(10_000 * 2 * 0.06, rel=0.1)
    assert estimate([log] * 100, _FAR).seconds == found.seconds
    assert estimate([log] * 5000, _FAR).seconds > 2 * found.seconds
    assert estimate([log], _FAR._replace(has_markers=False)).seconds > 2 * found.seconds
    compacted = estimate([log._replace(bulk=50_000)], _FAR)
    assert compacted.seconds - compacted.cleanup_seconds == pytest.approx(found.seconds / 6, rel=0.1)


def test_the_log_cleaner_takes_time_for_each_filler() -> None:
    """A broker took 134 s for this topic."""
    logs = [SourceLog("a", 20_000_000, _sampled(Shape(records=400, stride=1000)), bulk=19_990_000)] * 4
    found = estimate(logs, CopyPath(destination_round_trip=0.002))
    assert (found.limit, found.seconds) == (Limit.CLEANUP, pytest.approx(134, rel=0.3))


def test_too_many_commits_never_catch_up() -> None:
    logs = [SourceLog("large", 10**9, _LARGE), SourceLog("busy", 0, _LARGE, rate=6 * 20, new_density=_TRANSACTIONS)]
    assert not estimate(logs, CopyPath()).never_catches_up
    found = estimate(logs, _FAR)
    assert (found.never_catches_up, found.is_long, found.catch_up_seconds) == (True, True, inf)
    assert "can never catch up" in estimate_text(found, 2)
    assert 'The topic "busy" is limited by transactions' in estimate_text(found, 2)


def test_topics_and_producers_share_a_bandwidth_limit() -> None:
    log, path = SourceLog("a", 1_000_000, _LARGE, rate=250), CopyPath(bandwidth=300_000)
    found = estimate([log] * 2, path)
    assert (found.limit, found.topic, found.is_long) == (Limit.BANDWIDTH_LIMIT, "", True)
    assert estimate_text(found, 2).startswith(
        "The copy of 2 topics (600.0 MB) takes about 33 min, or about 67 min with"
    )
    assert estimate([log] * 4, path).never_catches_up


def test_merging_helps_only_small_batches() -> None:
    off, tiny, large = _FAR._replace(merges=False), [SourceLog("a", 10**7, _TINY)], [SourceLog("a", 10**7, _LARGE)]
    assert estimate(tiny, off).limit is Limit.ROUND_TRIPS
    assert estimate(tiny, off).seconds > 100 * estimate(tiny, _FAR).seconds
    assert estimate(large, off) == estimate(large, _FAR)


def test_processes_help_only_several_partitions() -> None:
    log = SourceLog("a", 10**9, _LARGE)
    assert estimate([log], CopyPath(processes=4)).seconds == estimate([log], CopyPath()).seconds
    assert estimate([log] * 4, CopyPath(processes=4)).seconds < estimate([log] * 4, CopyPath()).seconds / 3


def test_an_empty_topic_has_no_limit() -> None:
    assert (
        estimate_text(estimate([SourceLog("a", 0, _LARGE)], _FAR), 1)
        == "The copy of 1 topic (0 bytes) takes about 2 s."
    )


def test_the_topic_with_the_most_fillers_is_named() -> None:
    assert (
        estimate([SourceLog("old", 0, _LARGE, head=10**10), SourceLog("young", 10, _LARGE, head=3)], _FAR).topic
        == "old"
    )


def test_the_sizes_are_those_of_the_data_path() -> None:
    assert copy_cost._IN_FLIGHT == MAX_IN_FLIGHT
    assert copy_cost._MERGED_BYTES == merging.MAX_BYTES
    shares = memory_budget._PARTITION_SHARE, memory_budget._BROKER_SHARE  # Of what is still free.
    assert [share / (1 + share) for share in shares] == [copy_cost._PARTITION_BUFFER, copy_cost._BROKER_BUFFER]
    assert copy_cost._BATCH_FILLERS == MAX_TOMBSTONES
    assert copy_cost._ROUND_TRIP_MARKERS == gap_writers._PARTITION_MARKERS
    packed = len(tombstones(0, 100_000, FILLER_KEY, 0).view) / 100_000
    assert packed == pytest.approx(SEPARATE_FILLER_BYTES, rel=0.3)


@pytest.mark.parametrize(("codec", "stride", "size"), [("none", 1000, 26), ("lz4", 1000, 5), ("none", 10_000, 0.365)])
def test_fillers_between_records_have_the_codec_of_the_topic(codec: str, stride: int, size: float) -> None:
    found = estimate(
        [SourceLog("a", 10**9, _sampled(Shape(records=400, stride=stride, codec=codec)), bulk=10**9)], _FAR
    )
    assert found.filler_size / found.fillers == pytest.approx(size)
