"""How much is asked for: more where the way is long and responses are full, and not for ever."""

import pytest

from clusterlink_engine.replication.fetch_sizes import FetchLimits, FetchSizes

_MAX = 16_000_000
_FREE = FetchLimits(
    partition_bytes=5_000_000,
    response_bytes=10_000_000,
    min_bytes=1,
    max_wait_ms=500,
    max_partition_bytes=_MAX,
    max_response_bytes=_MAX,
)
_SET = FetchLimits(partition_bytes=5_000_000, response_bytes=10_000_000, min_bytes=1, max_wait_ms=500)


def asked(sizes: FetchSizes) -> tuple[int, int]:
    return sizes.partition_bytes, sizes.response_bytes


def test_full_responses_that_are_long_in_coming_become_larger_up_to_a_bound() -> None:
    sizes = FetchSizes(_FREE)
    seen = []
    for _ in range(4):
        sizes.responded([sizes.partition_bytes], sizes.response_bytes, 0.05, 0.02)
        seen.append(asked(sizes))
    assert seen == [(10_000_000, _MAX), (_MAX, _MAX), (_MAX, _MAX), (_MAX, _MAX)]


def test_responses_full_of_many_partitions_count_as_full() -> None:
    sizes = FetchSizes(_FREE)
    sizes.responded([1_000_000] * 9, sizes.response_bytes, 0.05, 0.02)
    assert asked(sizes) == (10_000_000, _MAX)


@pytest.mark.parametrize(
    ("found", "delay", "transfer"),
    [
        pytest.param([5_000_000], 0.005, 0.001, id="a short round trip"),
        pytest.param([5_000_000], 0.05, 0.2, id="little bandwidth"),
        pytest.param([2_000_000], 0.05, 0.001, id="no more records"),
        pytest.param([], 0.5, 0.001, id="no records"),
    ],
)
def test_they_do_not_where_that_would_not_help(found: list[int], delay: float, transfer: float) -> None:
    sizes = FetchSizes(_FREE)
    sizes.responded(found, 10_000_000, delay, transfer)
    assert asked(sizes) == (5_000_000, 10_000_000)


def test_single_late_responses_do_not_make_a_broker_distant() -> None:
    """The sizes only grew while there was a backlog, so each pause of a busy machine doubled them for good."""
    sizes = FetchSizes(_FREE)
    for delay in (0.05, 0.001, 0.05, 0.001, 0.05, 0.05):
        sizes.responded([sizes.partition_bytes], sizes.response_bytes, delay, 0.005)
    assert asked(sizes) == (5_000_000, 10_000_000)
    for _ in range(8):  # The route has changed.
        sizes.responded([sizes.partition_bytes], sizes.response_bytes, 0.05, 0.005)
    assert asked(sizes) == (_MAX, _MAX)


def test_a_size_that_a_user_has_set_is_requested() -> None:
    sizes = FetchSizes(_SET)
    sizes.responded([5_000_000], 10_000_000, 0.05, 0.001)
    assert asked(sizes) == (5_000_000, 10_000_000)
    one = FetchSizes(
        FetchLimits(
            partition_bytes=1000,
            response_bytes=10_000_000,
            min_bytes=1,
            max_wait_ms=500,
            max_partition_bytes=0,
            max_response_bytes=_MAX,
        )
    )
    for _ in range(9):
        one.responded([1000], 10_000_000, 0.05, 0.001)
    assert asked(one) == (1000, _MAX)


def test_small_responses_make_them_small_again() -> None:
    sizes = FetchSizes(_FREE)
    for _ in range(4):
        sizes.responded([sizes.partition_bytes], sizes.response_bytes, 0.05, 0.02)
    sizes.responded([], sizes.response_bytes, 0.5, 0.001)  # nothing says nothing
    assert asked(sizes) == (_MAX, _MAX)
    for _ in range(4):
        sizes.responded([1000], sizes.response_bytes, 0.05, 0.001)
    assert asked(sizes) == (5_000_000, 10_000_000)


def test_a_response_is_shared_by_those_that_have_more_but_not_in_crumbs() -> None:
    sizes = FetchSizes(_FREE)
    seen = []
    for behind in (0, 1, 2, 4, 8, 10_000):
        sizes.share(behind)
        seen.append(sizes.partition_bytes)
    assert seen == [5_000_000, 5_000_000, 5_000_000, 2_500_000, 1_250_000, 1 << 20]
    sizes.share(4)
    for _ in range(2):  # a long way, and each as full as it may be: all become larger
        sizes.responded([sizes.partition_bytes] * 2, sizes.response_bytes, 0.05, 0.02)
    assert asked(sizes) == (4_000_000, _MAX)
    small = FetchSizes(FetchLimits(partition_bytes=1000, response_bytes=10_000_000, min_bytes=1, max_wait_ms=500))
    small.share(100_000)
    assert asked(small) == (1000, 10_000_000)


def test_timeouts_reduce_the_size_until_responses_arrive_quickly_again() -> None:
    sizes = FetchSizes(_SET, timeout=30.0)
    seen = []
    for _ in range(5):
        sizes.shrink()
        seen.append(sizes.response_bytes)
    assert seen == [2_500_000, 625_000, 156_250, 65_536, 65_536]
    sizes.responded([65_536], 65_536, 0.05, 20.0)
    sizes.responded([100], 65_536, 0.05, 0.0)  # This one says nothing about the network.
    assert sizes.response_bytes == 65_536
    for _ in range(12):
        sizes.responded([sizes.response_bytes], sizes.response_bytes, 0.05, 1.0)
    assert asked(sizes) == (5_000_000, 10_000_000)
