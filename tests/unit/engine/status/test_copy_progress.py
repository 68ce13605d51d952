"""Progress of a running copy, from readings of its mirror topics."""

from typing import Any

import pytest

from clusterlink_engine.model.copy_cost import Limit
from clusterlink_engine.model.copy_progress import CopyMeter, CopyProgress, CopyTotals
from clusterlink_engine.model.copy_text import progress_text

_BEGIN = CopyTotals(0, copied=0, lag=1000, cpu_seconds={"one": 50}, limited_seconds={"one": 50})
_LATER = _BEGIN._replace(at=10, copied=250, lag=750, records=250, size=250_000)


def _after(*looks: dict[str, CopyTotals]) -> CopyProgress:
    meter = CopyMeter()
    *_, found = map(meter.look, looks)
    assert found is not None
    return found


@pytest.mark.parametrize(
    ("changes", "limit"),
    [
        ({}, Limit.DESTINATION),
        ({"markers": 50}, Limit.GAPS),
        ({"markers": 50, "limited_seconds": {"one": 59}}, Limit.BANDWIDTH_LIMIT),
        ({"cpu_seconds": {"one": 59}}, Limit.CPU),
        ({"cpu_seconds": {"another": 59}}, Limit.DESTINATION),
        ({"is_slowed": True}, Limit.CLIENTS_FIRST),
        ({"is_seeding": True, "records": 1}, Limit.FILLERS),
    ],
)
def test_limits(changes: dict[str, Any], limit: Limit) -> None:
    found = _after({"a": _BEGIN}, {"a": _LATER._replace(**changes)})
    assert (found.limit, found.seconds_left) == (limit, 30)


def test_a_new_leader_knows_the_share_but_not_the_time() -> None:
    assert progress_text(_after({"a": _LATER})) == "1 mirror topic: 25 % of 1,000 offsets copied."


def test_a_partition_that_moves_is_not_progress() -> None:
    assert _after({"a": _BEGIN._replace(partitions=2)}, {"a": _LATER}).seconds_left is None


def test_fillers_come_first() -> None:
    begin = _BEGIN._replace(fillers_left=900, has_head=True)
    found = _after({"a": begin}, {"a": begin._replace(at=10, fillers_written=90, fillers_left=810)})
    assert "10 % of 900 fillers written, about 90 s left; also 1,000 offsets to copy." in progress_text(found)
    assert _after({"a": begin._replace(fillers_left=0)}).limit is Limit.CLEANUP


def test_a_fast_topic_does_not_hide_slow_transactions() -> None:
    slow = _LATER._replace(copied=10, lag=990, markers=5)
    assert _after({"a": _BEGIN, "b": _BEGIN}, {"a": _LATER, "b": slow}).seconds_left == 990


def test_a_growing_lag_has_no_end() -> None:
    found = _after({"a": _BEGIN}, {"a": _LATER._replace(at=30, lag=2000)})
    assert (found.is_falling_behind, found.seconds_left) == (True, None)


def test_the_copy_ends_with_its_last_backlog() -> None:
    done = _LATER._replace(copied=1000, lag=0, is_behind=False)
    assert _after({"a": done, "b": _LATER})[:3] == (1, 1250, 750)
    assert CopyMeter().look({"a": done}) is None


def test_the_tail_of_a_compacted_topic_has_a_speed_of_its_own() -> None:
    tail = _LATER._replace(is_seeding=True, is_at_tail=True)
    found = _after({"a": _BEGIN}, {"a": tail})
    assert (found.limit, found.seconds_left) == (Limit.CLEANUP, None)
    assert _after({"a": _BEGIN}, {"a": tail}, {"a": _LATER._replace(at=20, lag=740)}).seconds_left == 740


def test_fillers_do_not_hide_a_topic_that_falls_behind() -> None:
    old = _BEGIN._replace(fillers_left=900, has_head=True)
    later = {"old": old._replace(at=30, fillers_left=600), "busy": _LATER._replace(at=30, lag=2000)}
    assert progress_text(_after({"old": old, "busy": _BEGIN}, later)).endswith(" The lag of busy grows.")
