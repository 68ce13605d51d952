"""When the log of a mirror is read, and when a refused batch is refused for good."""

import pytest

from clusterlink_engine.core.events import Probe
from clusterlink_engine.replication.probe_schedule import ProbeSchedule
from clusterlink_engine.replication.write_refusal import ALLOWED_SECONDS, WriteRefusal
from clusterlink_engine.retries import Backoff


def test_a_probe_runs_at_once_unless_the_core_wants_to_back_off() -> None:
    schedule = ProbeSchedule(Probe(), Backoff())
    assert schedule.due_at == 0
    schedule.request(Probe(), 100)
    assert schedule.due_at == 100
    schedule.request(Probe(later=True), 100)
    assert schedule.due_at > 100


def test_a_probe_in_doubt_waits_for_the_grace_period_and_its_repetition_again() -> None:
    schedule = ProbeSchedule(Probe(settle=True), Backoff())
    schedule.settled_at = 130.0
    assert schedule.due_at == 130
    schedule.repeat(140)
    assert schedule.wanted == Probe(settle=True, later=True)
    assert schedule.settled_at is None


def test_a_moving_log_end_is_tolerated_for_a_few_probes_in_a_row() -> None:
    schedule = ProbeSchedule(Probe(), Backoff())
    tolerated = 0
    while schedule.moved():
        tolerated += 1
    assert tolerated > 1
    schedule.finish()
    assert schedule.moved()


@pytest.mark.parametrize("late", [0.0, -0.1])
def test_a_refusal_is_permanent_when_the_settings_allowed_the_batch_long_enough(late: float) -> None:
    refusal = WriteRefusal()
    refusal.note(10, 100)
    assert not refusal.judge(100, is_allowed=False)
    assert not refusal.judge(101, is_allowed=True)
    refusal.note(10, 101 + ALLOWED_SECONDS + late)
    assert refusal.judge(110, is_allowed=True) is (late == 0)


def test_settings_that_changed_in_between_begin_a_new_wait() -> None:
    refusal = WriteRefusal()
    assert not refusal.judge(100, is_allowed=True)
    assert not refusal.judge(110, is_allowed=False)
    refusal.note(10, 120)
    assert not refusal.judge(120, is_allowed=True)
