"""Work moves only for a lasting difference in what processes reach, and does not move to and fro."""

from clusterlink_engine.model.reach import (
    ALL_BROKERS,
    BrokerReach,
    Reach,
    better_leader,
    differences,
    is_undecided,
    misses,
)

_ALL, _NONE = BrokerReach((1, 2), (), 30), BrokerReach((), (1, 2), 30)


def _cut_off(reach, now=0, **sights):
    return {member for member, _ in reach.cut_off({name: {"l": sight} for name, sight in sights.items()}, sights, now)}


def test_only_a_process_that_reaches_less_than_another_is_cut_off():
    assert _cut_off(Reach(), a=_ALL, b=_NONE, c=BrokerReach((1,), (2,), 30), d=BrokerReach((), (ALL_BROKERS,), 30)) == {
        *"bcd"
    }
    assert not _cut_off(Reach(), a=_NONE, b=_NONE)
    assert not _cut_off(Reach(), a=BrokerReach((1,), (2,), 30), b=BrokerReach((2,), (1,), 30))
    assert not _cut_off(Reach(), a=_ALL, b=BrokerReach((1,), (), 30)), "it does not know of a new broker yet"


def test_processes_notice_an_outage_and_its_end_a_moment_apart():
    assert not _cut_off(Reach(), a=_ALL, b=_NONE._replace(seconds=5))
    assert not _cut_off(Reach(), a=_ALL._replace(seconds=5), b=_NONE)


def test_work_returns_after_a_minute_or_when_no_other_process_is_left():
    reach = Reach()
    assert _cut_off(reach, 0, a=_ALL, b=_NONE) == _cut_off(reach, 59, a=_ALL, b=_ALL) == {"b"}
    assert not _cut_off(reach, 61, a=_ALL, b=_ALL)
    assert _cut_off(reach, 70, a=_ALL, b=_NONE) == {"b"}
    assert _cut_off(reach, 90, a=_NONE, b=_ALL) == {"a"}


def test_the_lead_moves_only_to_a_process_that_is_nowhere_worse():
    own = {"l": _NONE, "m": _ALL}
    assert not better_leader(own, {"b": {"l": _ALL, "m": _NONE}})
    assert better_leader(own, {"b": {"l": _ALL, "m": _NONE}, "c": {"l": _ALL, "m": _ALL}}) == "c"


def test_a_new_process_gets_no_work_that_it_would_lose_at_once():
    others = {"a": {"l": _ALL}}
    assert is_undecided({}, ["l"], others)
    assert is_undecided({"l": _NONE._replace(seconds=1)}, ["l"], others)
    assert not is_undecided({"l": _NONE}, ["l"], others)
    assert not is_undecided({"l": _ALL._replace(seconds=1)}, ["l"], others)


def test_a_cluster_counts_as_up_only_if_a_process_reaches_all_of_it():
    def shown(**sights):
        found = differences({name: {"l": sight} for name, sight in sights.items()}, {name: name for name in sights})
        return [(each.host, each.reached_from, each.is_up) for each in found]

    assert shown(a=_NONE, b=_ALL) == [("a", "b", True)]
    assert shown(a=_NONE, b=BrokerReach((1,), (2,), 30)) == [("a", "b", False)]
    assert not shown(a=_NONE._replace(seconds=1), b=_ALL)


def test_a_process_that_has_just_given_up_the_lead_is_not_chosen_again():
    assert (
        misses({}, has_looked=False)
        > misses({"l": BrokerReach((), (ALL_BROKERS,))}, has_looked=True)
        > misses({"l": _NONE}, has_looked=True)
    )
