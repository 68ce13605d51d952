"""What keeps failing is reported without any code at the place where it fails."""

import asyncio

import pytest

from clusterlink_engine.base import retries
from clusterlink_engine.base.aio import Tasks
from clusterlink_engine.base.errors import ClusterTimeoutError, Side
from clusterlink_engine.base.retries import Backoff


@pytest.fixture
def clock(monkeypatch):
    class Clock:
        now = 1000.0

        def monotonic(self):
            return self.now

        time = monotonic

    monkeypatch.setattr(retries, "_TROUBLES", retries.WeakSet())
    monkeypatch.setattr(retries, "time", Clock())
    return retries.time


def _fail_for(backoff, clock, seconds):
    for _ in range(seconds):
        clock.now += 1
        try:
            int("refused")
        except ValueError:
            backoff.next()


async def test_a_loop_that_backs_off_is_reported_with_its_task_and_its_error(clock):
    backoff, found = Backoff(), []

    async def loop():
        for _ in range(2):
            _fail_for(backoff, clock, 15)
            found.append(retries.stalls())

    await asyncio.wait({Tasks(pytest.fail, "dr").start("counting", loop())})
    assert found[0] == []
    assert [(one.since, one.link, one.activity, "refused" in one.cause) for one in found[1]] == [
        (1_001_000, "dr", "counting", True)
    ]
    backoff.reset()
    assert retries.stalls() == []


def test_it_ends_when_nothing_is_retried_any_more(clock):
    backoff = Backoff()
    _fail_for(backoff, clock, 30)
    clock.now += 16
    assert retries.stalls() == []
    _fail_for(backoff, clock, 5)
    assert retries.stalls() == [], "a later failure begins again"


def test_the_wait_for_a_response_counts(clock):
    backoff = Backoff()
    for _ in range(2):
        backoff.failed(ClusterTimeoutError("No response.", side=Side.LOCAL, waited=30))
        backoff.next()
        clock.now += 35
        assert [(one.since, one.cause) for one in retries.stalls()] == [(970_000, "No response.")]


def test_the_wait_also_counts_if_the_cause_is_a_sentence_about_the_timeout(clock):
    def delete():
        raise ClusterTimeoutError("No response.", side=Side.LOCAL, waited=30)

    trouble = retries.Trouble(5)
    try:
        delete()
    except ClusterTimeoutError as error:
        trouble.failed(f"Cannot delete: {error}")
    clock.now += 35
    assert [(one.since, one.cause) for one in retries.stalls()] == [(970_000, "Cannot delete: No response.")]


def test_a_short_timeout_is_not_enough(clock):
    backoff = Backoff()
    backoff.failed(ClusterTimeoutError("No response.", side=Side.LOCAL, waited=10))
    clock.now += 20
    assert retries.stalls() == []
