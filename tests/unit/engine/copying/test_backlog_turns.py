"""Turns of many backlogs at the minimum rate. A record has one byte."""

from collections import Counter

from clusterlink_engine.core.backlog_rate import MIN_RATE
from clusterlink_engine.core.backlog_turns import TURN_BYTES, BacklogTurns


def _tick(turns, lags, now):
    """Let each partition fetch what it may, and return the sizes. A partition without a lag leaves."""
    sizes = Counter()
    for name, lag in list(lags.items()):
        sizes[name] = size = min(turns.allowance(name, lag, TURN_BYTES, MIN_RATE, now), lag)
        lags[name] -= size
        turns.fetched(name, size, size, lags[name])
        if not lags[name]:
            turns.forget(name)
            del lags[name]
    return sizes


def test_a_live_partition_that_was_delayed_does_not_wait_behind_a_first_copy():
    turns, lags = BacklogTurns(), dict.fromkeys(range(200), 1 << 40)
    _tick(turns, lags, 1.0)
    lags["live"] = 10 * TURN_BYTES
    for tick in range(60):
        _tick(turns, lags, 1.1 + tick / 10)
    assert "live" not in lags


def test_small_backlogs_that_come_and_go_do_not_stop_a_large_one():
    turns, lags, copied = BacklogTurns(), {"large": 1 << 40}, 0
    for tick in range(600):
        if tick % 2:
            lags[tick] = TURN_BYTES
        copied += _tick(turns, lags, 1 + tick / 10)["large"]
    assert copied >= 5 * TURN_BYTES


def test_a_partition_that_cannot_fetch_does_not_count_as_waiting_for_a_turn():
    turns = BacklogTurns()
    _tick(turns, {"stuck": 1 << 40, "other": 1 << 40}, 1.0)
    _tick(turns, {"other": 1 << 40}, 9.0)
    assert (turns.has_asked("stuck", 7.0), turns.has_asked("other", 7.0)) == (False, True)
