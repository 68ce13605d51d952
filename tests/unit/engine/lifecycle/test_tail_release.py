"""The last portions of an idle source are kept until the log cleaner needs another closed segment."""

from clusterlink_engine.lifecycle.steps.tail_release import LIVE_TAIL, TailRelease


def test_a_long_tail_is_copied_without_a_pause_while_it_closes_no_segment() -> None:
    release = TailRelease()
    assert all(
        release.is_due(has_horizon=False, behind=LIVE_TAIL - second, now=second, timestamp=7) for second in range(100)
    )


def test_two_portions_are_enough_for_a_cleaner_that_runs_every_15_seconds() -> None:
    """It gives the filler a horizon in its first run, and removes it in the second one."""
    release = TailRelease()
    due = [now for now in range(30) if release.is_due(has_horizon=now >= 14, behind=3, now=now, timestamp=7)]
    assert due == [0, 14]


def test_a_portion_that_closed_no_segment_is_followed_by_the_next_one() -> None:
    release = TailRelease()
    due = [now for now in range(50) if release.is_due(has_horizon=False, behind=3, now=now, timestamp=7)]
    assert due == [0, 20, 40]


def test_a_cleaner_that_takes_a_day_gets_few_segments() -> None:
    release, due = TailRelease(), [0]
    for now in range(1, 86_400):
        if release.is_due(has_horizon=now > 40_000, behind=LIVE_TAIL, now=now, timestamp=1000 * due[-1]):
            due.append(now)
    assert {1, 40_001} <= set(due)
    assert len(due) < 50
    assert release.waits(86_400)
    assert not release.waits(86_430), "a partition that offers no portion waits for its source"


def test_each_portion_without_timestamps_closes_a_segment() -> None:
    release = TailRelease()
    assert sum(release.is_due(has_horizon=False, behind=LIVE_TAIL, now=now, timestamp=-1) for now in range(3600)) < 20
