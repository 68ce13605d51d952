"""When the log of a mirror is read, and when a refused batch is refused for good."""

import pytest

from clusterlink_engine.base.retries import Backoff
from clusterlink_engine.core.events import Probe
from clusterlink_engine.replication.probe_schedule import JointRetry, ProbeSchedule
from clusterlink_engine.replication.write_refusal import ALLOWED_SECONDS, WriteRefusal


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


def schedules(count: int) -> list[ProbeSchedule]:
    return [ProbeSchedule(Probe(), Backoff()) for _ in range(count)]


def refuse_for_long(retry: JointRetry, refused: list[ProbeSchedule]) -> float:
    """Let the broker refuse the same partitions until their delay is longest, and return the time of the last refusal."""
    now = 0.0
    for _ in range(10):
        now = refused[0].due_at
        retry.responded(refused, refused, now)
    return now


def test_partitions_that_a_broker_does_not_lead_are_retried_together_and_ever_more_rarely() -> None:
    refused = schedules(100)
    now = refuse_for_long(JointRetry(), refused)
    (due_at,) = {schedule.due_at for schedule in refused}
    assert 0.4 < due_at - now < 0.7


def test_the_others_are_retried_soon_when_the_broker_has_begun_to_lead_one() -> None:
    retry, (led, *others) = JointRetry(), schedules(3)
    refuse_for_long(retry, [led, *others])
    now = led.due_at
    retry.responded([led, *others], others, now)
    assert led.due_at == now
    assert all(now < schedule.due_at < now + 0.1 for schedule in others)


def test_a_new_partition_does_not_inherit_a_long_delay_and_postpones_no_other() -> None:
    retry, (old, new, newer) = JointRetry(), schedules(3)
    now = refuse_for_long(retry, [old])
    retry.responded([new], [new], now)
    due_at = new.due_at
    assert old.due_at == due_at < now + 0.1
    retry.responded([newer], [newer], due_at - 0.001)
    assert old.due_at == new.due_at == newer.due_at == due_at


def test_a_joint_retry_shortens_no_grace_period_and_does_not_delay_a_partition_that_has_moved() -> None:
    retry, (settling, removed, other) = JointRetry(), schedules(3)
    retry.responded([settling, removed], [settling, removed], 0)
    settling.settled_at = 130.0
    retry.remove(removed)
    retry.responded([other], [other], 100)
    assert (settling.due_at, removed.due_at) == (130, 0)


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
