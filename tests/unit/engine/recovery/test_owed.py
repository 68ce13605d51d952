"""Which records applications are owed. The mirror has the id "m", its source "s", and both are equal below offset 10."""

from dataclasses import replace

import pytest

from clusterlink_engine.base.errors import Side
from clusterlink_engine.model import owed
from clusterlink_engine.model.common_end import Common
from clusterlink_engine.model.continuation import Continuation, LateRecords, LogPair
from clusterlink_engine.model.diverged import Diverged
from clusterlink_engine.model.mirrors import Phase, SourceAtFailover, StopOptions
from clusterlink_engine.model.record_sets import Cause, Census, Landing, LostRecords, RecordSet
from clusterlink_proto.operations.table import Verb
from tests.support.stored import mirror_topic, with_fields

_FAILED_OVER_AT = 1000
_ACTIVE = mirror_topic(phase=Phase.ACTIVE)
_FAILED_OVER = mirror_topic(
    phase=Phase.STOPPED,
    stop=Verb.FAILOVER,
    end_offsets={0: 10},
    source_at_failover=SourceAtFailover(failed_over_at=_FAILED_OVER_AT),
)
_DRILL = with_fields(_FAILED_OVER, options=StopOptions(is_drill=True))


def _span(first, end):
    return {0: ((first, end),)}


def _tail(first, end=15, source_id="s", **fields):
    log = LogPair(start=0, end=end, source_start=0, source_end=20, expected=10, common=Common.assumed(first), **fields)
    return Continuation({0: log}, source_id=source_id)


def _set(cause, topic_id, at=_FAILED_OVER_AT, **progress):
    """Return a set of the lost offsets 10 to 14."""
    return RecordSet(
        name="set",
        link="l",
        mirror_topic="t",
        source_topic="t",
        topic="t",
        topic_id=topic_id,
        side=Side.LOCAL if topic_id == "m" else Side.REMOTE,
        cause=cause,
        spans=_span(10, 15),
        loss=LostRecords(offsets=_span(10, 15), at=at, **progress),
    )


def test_a_former_source_owes_its_tail_without_the_records_of_late_batches():
    late = LateRecords(originals=((10, 12),), copies=((20, 22),))
    assert owed.in_tails(_FAILED_OVER, Cause.RESTORE, _tail(10, late=late), []) == (_span(12, 15), {})


def test_a_set_gives_up_the_records_of_a_late_batch_wherever_it_has_landed():
    record_set = _set(Cause.RESTORE, "s", census=Census(records=5))
    behind = _tail(10, late=LateRecords(originals=((10, 12),), copies=((20, 22),)))
    at_the_cut = Continuation({0: replace(_tail(12).partitions[0], common=Common(12, 11, differs=True))})
    for found, copies in ((behind, _span(20, 22)), (at_the_cut, _span(10, 12))):
        after = owed.without_late(record_set, "s", found)
        assert (after.to_replay, after.loss.census.late_copies) == (_span(12, 15), copies)
        assert owed.without_late(record_set, "another", found) is record_set
    assert owed.without_late(record_set, "s", _tail(12)) is record_set, "what is only assumed to be equal stays owed"


def test_an_undo_owes_the_copies_that_the_source_has_lost_in_its_outage():
    assert owed.in_tails(_FAILED_OVER, Cause.UNDO, _tail(7), []) == (_span(7, 15), _span(10, 15))


@pytest.mark.parametrize(
    ("truncated", "source_id", "copied"),
    [([], "s", _span(10, 15)), ([0], "s", {}), ([0], "", _span(10, 15))],
    ids=["another client has written", "the source was truncated", "the source was deleted"],
)
def test_the_copies_in_a_failed_mirror_are_owed_only_after_an_accident_of_the_source(truncated, source_id, copied):
    found = _tail(10, source_id=source_id)
    assert owed.in_tails(_ACTIVE, Cause.FAILURE, found, truncated) == (_span(10, 15), copied)


def test_a_rebuild_owes_a_diverged_range_but_not_what_the_topic_had_as_a_source():
    mirror = with_fields(_ACTIVE, start_offsets={0: 10}, diverged={0: (Diverged(3, 5, 5),)})
    assert owed.in_tails(mirror, Cause.REBUILD, _tail(0), [])[0] == {0: ((3, 5), (10, 15))}


def test_only_the_mirror_of_a_drill_has_test_records():
    offsets = _span(5, 15)
    assert owed.test_records(_DRILL, "m", offsets) == _span(10, 15)
    assert owed.test_records(_DRILL, "s", offsets) == owed.test_records(_FAILED_OVER, "m", offsets) == {}
    assert owed.test_records(owed.with_test_records(_ACTIVE, _span(10, 12)), "m", offsets) == _span(10, 12)


@pytest.mark.parametrize("cause", [Cause.FAILURE, Cause.DIVERGED])
def test_the_records_of_the_active_topic_are_not_owed(cause):
    of_mirror, of_source = _set(cause, "m"), _set(cause, "s", in_place=_span(10, 15))
    for mirror in (_ACTIVE, _DRILL):
        assert [owed.placed(each, mirror) for each in (of_mirror, of_source)] == [of_mirror, of_source]
    moved = [owed.placed(each, _FAILED_OVER) for each in (of_mirror, of_source)]
    assert [each.to_replay for each in moved] == [{}, _span(10, 15)]
    assert all(owed.placed(each, _FAILED_OVER) is each for each in moved), "the watch would never come to rest"
    assert [owed.after_undo(each, _FAILED_OVER, "s", {0: 0}) for each in moved] == [of_mirror, of_source]


def test_records_of_a_topic_that_was_deleted_are_owed_on_both_clusters():
    for record_set in (_set(Cause.FAILURE, "deleted"), _set(Cause.REBUILD, "m")):
        assert owed.placed(record_set, _FAILED_OVER) is record_set


def test_an_undo_withdraws_the_set_of_the_former_source_and_remembers_its_replayed_copies():
    done = _span(10, 12)
    landing = Landing(topic_id="m", offsets={0: (30, 32)}, done=done, records=2, skips_transactions=False, at=1)
    after = owed.after_undo(_set(Cause.RESTORE, "s", replayed=done, landings=(landing,)), _FAILED_OVER, "s", {0: 0})
    assert (after.is_dropped, after.is_of_former_source, after.to_replay) == (True, False, {})
    assert after.loss.copies_in("m") == done


def test_an_undo_keeps_what_the_former_source_has_deleted_meanwhile():
    after = owed.after_undo(_set(Cause.RESTORE, "s"), _FAILED_OVER, "s", {0: 12})
    assert (after.is_of_former_source, after.to_replay) == (False, _span(10, 12))


def test_an_undo_keeps_the_losses_of_other_failovers():
    earlier = _set(Cause.RESTORE, "s", at=_FAILED_OVER_AT - 1)
    assert owed.after_undo(earlier, _FAILED_OVER, "s", {0: 0}) == earlier
    for record_set, mirror in ((_set(Cause.RESTORE, "deleted"), _FAILED_OVER), (_set(Cause.RESTORE, "s"), _DRILL)):
        assert owed.after_undo(record_set, mirror, "s", {0: 0}) == record_set


@pytest.mark.parametrize(
    ("record_set", "mirror", "is_remembered"),
    [
        (_set(Cause.RESTORE, "s"), _FAILED_OVER, True),
        (_set(Cause.RESTORE, "s"), with_fields(_ACTIVE, phase=Phase.CLEARING), False),
        (_set(Cause.RESTORE, "s"), _ACTIVE, False),
        (_set(Cause.RESTORE, "s"), None, False),
        (_set(Cause.FAILURE, "m"), _ACTIVE, True),
        (_set(Cause.FAILURE, "deleted"), _ACTIVE, False),
    ],
    ids=["former source", "during its deletion", "restored", "no mirror topic", "failed mirror", "rebuilt"],
)
def test_dropped_records_are_not_set_aside_again_unless_a_deletion_relies_on_them(record_set, mirror, is_remembered):
    after = owed.dropped(record_set, mirror)
    assert (after.is_dropped, after.to_replay, bool(after.spans)) == (True, {}, is_remembered)
