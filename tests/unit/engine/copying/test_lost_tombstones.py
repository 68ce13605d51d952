"""When holes of a compacted source wait for lost tombstones; times are milliseconds."""

import pytest

from clusterlink_engine.core.batch_header import BatchHeader
from clusterlink_engine.core.copy_plan import Gap
from clusterlink_engine.core.events import ProbeResult, Producer
from clusterlink_engine.core.lost_tombstones import SOON_MS, LostTombstones
from clusterlink_engine.core.partition import Partition
from tests.support.fetches import response

HOUR = 3_600_000
DAY = 24 * HOUR
NOW = 100 * DAY


def hole(since: int, first: int = 10) -> Gap:
    """Return a hole behind a record of that time."""
    return Gap(first, first + 5, NOW, is_hole=True, since=since)


def known(complete_at: int, retention: int | None = DAY) -> LostTombstones:
    """Return a partition whose source's settings are known."""
    lost = LostTombstones(complete_at)
    lost.update_settings(NOW, retention)
    return lost


@pytest.mark.parametrize(
    ("complete_at", "since", "waits"),
    [
        (NOW - 20 * DAY, NOW - 2 * DAY, True),
        (NOW - 20 * DAY, -1, True),
        (NOW - 20 * DAY, NOW - HOUR, False),
        (NOW - 10 * HOUR, NOW - 2 * DAY, False),
        (0, NOW - 2 * DAY, True),
    ],
    ids=["away for long", "time not known", "away for an hour", "first copy", "copied by an older engine"],
)
def test_which_holes_wait(complete_at: int, since: int, *, waits: bool) -> None:
    lost = known(complete_at)
    lost.check(hole(since))
    assert lost.is_sought is waits


def test_gaps_that_compaction_did_not_leave_never_wait() -> None:
    """Markers of transactions, and aborted records."""
    lost = known(0)
    lost.check(Gap(10, 15, NOW, is_hole=False, since=-1))
    assert not lost.is_sought


def test_a_hole_waits_until_the_settings_are_known() -> None:
    lost = LostTombstones(NOW - 20 * DAY)
    lost.update_time(NOW, is_empty=False)
    lost.check(hole(NOW - HOUR))
    assert lost.is_sought
    assert not lost.update_settings(NOW, DAY)
    assert not lost.update_settings(NOW, None)
    assert lost.update_settings(NOW, HOUR)


def test_a_search_frees_holes_for_an_hour() -> None:
    """Tombstones that the source may remove later than that are not remembered by the search."""
    lost = known(NOW - 20 * DAY)
    lost.check(hole(NOW - 2 * DAY))
    lost.searched(NOW, 1000, is_complete=True)
    for later, waits in ((SOON_MS - 1000, False), (SOON_MS + 1000, True)):
        lost.update_settings(NOW + later, DAY)
        lost.check(hole(NOW - 2 * DAY, first=2000))
        assert lost.is_sought is waits


def test_an_unfinished_search_begins_again_behind_what_it_knows() -> None:
    lost = known(NOW - 20 * DAY)
    lost.searched(NOW, 1000, is_complete=False)
    lost.check(hole(NOW - 2 * DAY, first=995))
    assert not lost.is_sought
    lost.check(hole(NOW - 2 * DAY, first=996))
    assert lost.is_sought


@pytest.mark.parametrize("hours", [2, 12, 40])
def test_copying_gets_on_although_a_search_takes_long(hours: int) -> None:
    """The result of the first search is outdated when it ends; that of the next one is not."""
    lost, now = known(0), NOW
    for search in range(2):
        lost.check(hole(NOW - 2 * DAY))
        assert lost.is_sought, search
        lost.searched(now, 1000, is_complete=True, took=hours * HOUR)
        now += hours * HOUR
        lost.update_settings(now, DAY)
    lost.check(hole(NOW - 2 * DAY))
    assert not lost.is_sought


def test_the_next_owner_relies_on_no_search_before_copying_has_passed_it() -> None:
    lost = LostTombstones(5)
    lost.update_settings(NOW, DAY)
    lost.expect({500: b"key"})
    lost.searched(NOW, 1000, is_complete=True)
    assert lost.complete_at > lost.proven_at == 5
    lost.finish()
    assert lost.proven_at == lost.complete_at


@pytest.mark.parametrize("hours", [1, 48])
def test_a_new_owner_takes_the_time_of_the_mirrors_last_record(hours: int) -> None:
    """Otherwise each restart in the first copy of a compacted topic would have both logs searched."""
    partition = Partition("orders-0", 7)
    partition.lost_tombstones.update_settings(NOW, DAY)
    last = BatchHeader(0, 9, 10, 0, 2, 700, 7, 1, 0, 0, NOW - hours * HOUR)
    partition.probed(ProbeResult(10, 10, 0, Producer(1, 9), last, settled=True))
    partition.fetched(response(BatchHeader(50, 59, 10, 0, 2, 700, -1, -1, -1, 0, NOW), now=NOW))
    assert partition.lost_tombstones.is_sought is (hours == 48)
