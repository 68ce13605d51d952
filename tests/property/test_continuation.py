"""The rules of continuing in place, against logs that were cut, have grown again, or have lost the end of a transaction."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from clusterlink_engine.model import common_end, diverged
from clusterlink_engine.model.common_end import Common
from clusterlink_engine.model.continuation import Continuation, LogPair, Truncation, offsets_of
from clusterlink_engine.model.diverged import MAX_RANGES, Diverged
from clusterlink_engine.model.treatment import Differences, Treatment

HIGH = 2**32 + 7


def searched(own, source, offsets, *, page=50, aborted=(), **options):
    """Return the result of the search, and the number of looks. `aborted` has the first and last offset of transactions."""
    search, looks = common_end.search(*offsets), 0
    try:
        window = next(search)
        while True:
            assert offsets[0] <= window.start < window.stop <= offsets[2]
            part, looks = window[:page], looks + 1
            look = common_end.compare(own(part), source(part), part, **options)
            open_here = [first for first, last in aborted if first < part.start <= last]
            window = search.send(look._replace(aborted_from=min([part.start, *open_here])))
    except StopIteration as ended:
        return ended.value, looks


def reader(records):
    return lambda window: {offset: records[offset] for offset in window if offset in records}


def runs(draw, label, start):
    """Return records with runs of gaps between them, and their end."""
    records, offset = {}, start
    for length, has_records in draw(st.lists(st.tuples(st.integers(1, 400), st.booleans()), max_size=6)):
        records |= dict.fromkeys(range(offset, offset + length) if has_records else (), label)
        offset += length
    return records, offset


@st.composite
def histories(draw):
    """Return two logs that share a beginning and have each grown alone, and an offset that the state may have stored."""
    start = draw(st.sampled_from((0, HIGH)))
    shared, parted = runs(draw, "both", start)
    (own, end), (source, source_end) = runs(draw, "own", parted), runs(draw, "source", parted)
    low = draw(st.integers(start, parted))
    return shared | own, shared | source, (low, draw(st.integers(start, max(end, source_end))), min(end, source_end))


@given(histories(), st.integers(1, 300))
def test_the_search_finds_the_first_difference_whatever_the_state_says(history, page):
    own, source, (low, _, high) = history
    found, _ = searched(reader(own), reader(source), history[2], page=page)
    first = next((offset for offset in range(low, high) if own.get(offset) != source.get(offset)), None)
    equal = [offset for offset in range(low, high if first is None else first) if offset in own]
    assert found == Common(high if first is None else first, max(equal, default=None), first is not None)


def test_the_looks_do_not_grow_with_the_history():
    def log(parts_at, label):
        return lambda window: {offset: offset if offset < parts_at else label for offset in window}

    end = 10**12
    assert searched(log(end, "a"), log(end, "b"), (0, end, end), page=1000) == (Common(end, end - 1, False), 1)
    found, looks = searched(log(HIGH, "a"), log(HIGH, "b"), (0, end, end), page=1000)
    assert (found, looks < 70) == (Common(HIGH, HIGH - 1, True), True)


def test_a_transaction_that_has_lost_its_commit_differs_from_its_first_record():
    source = dict.fromkeys(range(1000), "both")
    own = {offset: label for offset, label in source.items() if offset not in (200, 300)}
    found, _ = searched(reader(own), reader(source), (0, 1000, 1000), aborted=[(200, 1000)])
    assert (found.end, found.differs) == (200, True)


def test_equal_records_of_a_later_leader_epoch_prove_nothing():
    both = reader(dict.fromkeys(range(1000), "same"))
    assert searched(both, both, (0, 1000, 1000), rewritten=range(400, 1000))[0] == Common(400, 399, True)


def test_an_earlier_range_is_left_out_and_compaction_is_no_difference():
    own, source = dict.fromkeys(range(100), "both"), dict.fromkeys(range(100), "both")
    own |= dict.fromkeys(range(60, 100), "own")
    assert searched(reader(own), reader(source), (0, 100, 100), known=[Diverged(60, 100, 60)])[0] == Common(
        100, 59, False
    )
    thinned = reader(dict.fromkeys(range(0, 100, 7), "both"))
    assert searched(thinned, reader(source), (0, 100, 100), is_compacted=True)[0] == Common(100, 98, False)


def partition(end, common, *, last_equal=0, differs=True, start=0, source=(0, 500), expected=100):
    return LogPair(
        start=start,
        end=end,
        source_start=source[0],
        source_end=source[1],
        expected=expected,
        common=Common(common, last_equal, differs and common < end),
    )


def test_only_a_topic_without_a_tail_continues_unless_the_user_chooses_otherwise():
    exact, tail = Continuation({0: partition(100, 100)}), Continuation({0: partition(100, 100), 1: partition(130, 100)})
    assert [
        (Treatment(each, Differences.RECOPY).obstacle == "", Treatment(each, Differences.RECOPY).is_copied_again)
        for each in (exact, tail)
    ] == [
        (True, False),
        (False, True),
    ]
    assert (
        Treatment(tail, Differences.RECOPY).losses
        == Treatment(tail, Differences.TRIM).losses
        == [Truncation(0, 100, 0), Truncation(1, 100, 30)]
    )
    assert (Treatment(tail, Differences.KEEP).obstacle, Treatment(tail, Differences.KEEP).losses) == (
        "",
        [Truncation(0, 100, 0), Truncation(1, 130, 0)],
    )
    assert tail.trimmed() == {1: 130}
    assert Treatment(tail._replace(is_compacted=True), Differences.KEEP).is_copied_again
    assert not Treatment(exact._replace(is_compacted=True), Differences.RECOPY).is_copied_again


def test_without_an_equal_record_only_a_new_copy_is_exact():
    other = Continuation({0: partition(100, 0, last_equal=None)})
    assert "no record in common" in Treatment(other, Differences.KEEP).obstacle
    assert (
        Treatment(other, Differences.RECOPY).is_copied_again,
        Treatment(other, Differences.KEEP).is_copied_again,
    ) == (True, False)
    expired = Continuation({0: partition(100, 100, last_equal=None, source=(100, 500))})
    assert (Treatment(expired, Differences.RECOPY).is_copied_again, Treatment(expired, Differences.KEEP).obstacle) == (
        True,
        "",
    )
    assert Treatment(expired, Differences.RECOPY).losses[0] == Truncation(0, 0, 100, is_before_log_start=True)


def test_groups_of_a_shorter_log_keep_only_what_the_source_has_too():
    assert (partition(60, 60).read_until, partition(130, 60).read_until) == (100, 60)


def test_ranges_survive_are_cut_with_their_log_and_are_bounded():
    earlier = {0: (Diverged(10, 20, 10), Diverged(90, 120, 88))}
    assert Continuation({0: partition(100, 100)}).kept(earlier, 0) == {0: (Diverged(10, 20, 10), Diverged(90, 100, 88))}
    longer = Continuation({0: partition(150, 120, last_equal=87)}, retention_ms=5)
    assert longer.kept(earlier, 1000) == {0: (Diverged(10, 20, 10), Diverged(90, 150, 88, 1005))}
    assert [diverged.outside(earlier, 0, offset) for offset in (9, 10, 19, 20, 88, 119, 121)] == [
        9,
        10,
        10,
        20,
        88,
        90,
        121,
    ]
    assert diverged.above(earlier, {0: 20}) == {0: earlier[0][1:]}
    full = Continuation(
        {0: partition(150, 120)}, {0: tuple(Diverged(at, at + 1, at) for at in range(0, 2 * MAX_RANGES, 2))}
    )
    assert (
        "ranges already" in Treatment(full, Differences.KEEP).obstacle,
        Treatment(full, Differences.TRIM).obstacle,
    ) == (True, "")
    assert sum(cut.size for cut in Treatment(full, Differences.TRIM).losses) == 30 + MAX_RANGES


@st.composite
def standings(draw):
    """Return a log beside its source. Either may have lost any part of its beginning."""
    parted = draw(st.integers(0, 12))
    end, source_end = (parted + draw(st.integers(0, 6)) for _ in range(2))
    start, source_start = draw(st.integers(0, end)), draw(st.integers(0, source_end))
    common = Common(
        parted, parted - 1 if max(start, source_start) < parted else None, differs=parted < min(end, source_end)
    )
    return LogPair(
        start=start, end=end, source_start=source_start, source_end=source_end, expected=parted, common=common
    )


@given(standings(), st.sampled_from(Differences), st.booleans())
def test_a_preview_counts_each_deleted_record_that_the_source_lacks(log, tails, begins_to_follow):
    found = Continuation({0: log}, begins_to_follow=begins_to_follow)
    on_source = set(range(log.source_start, min(log.common.end, log.source_end)))
    deleted = set(range(log.start, min(Treatment(found, tails).removed.get(0, 0), log.end)))
    counted = [
        offset for first, end in offsets_of(Treatment(found, tails).losses).get(0, ()) for offset in range(first, end)
    ]
    assert counted == sorted(deleted - on_source)


@given(standings(), st.sampled_from(Differences), st.booleans())
def test_a_topic_continues_or_is_copied_again_or_is_refused(log, choice, is_compacted):
    treatment = Treatment(Continuation({0: log}, is_compacted=is_compacted), choice)
    assert treatment.continues + treatment.is_copied_again + treatment.is_refused == 1
    if choice is Differences.REFUSE and log.end:
        assert not treatment.is_copied_again


def test_offsets_in_a_wrong_order_decide_nothing():
    with pytest.raises(AssertionError):
        LogPair.alone(start=11, end=10)
