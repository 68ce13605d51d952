"""Back-off, tasks that do not end unseen, and callers that take turns."""

import asyncio
import logging
from contextvars import ContextVar
from itertools import pairwise

import pytest

from clusterlink_engine.base.aio import CallerTurns, Tasks, Turns, all_of, run_all
from clusterlink_engine.base.retries import Backoff


def test_delays_double_up_to_the_longest_with_a_quarter_of_jitter() -> None:
    for _ in range(50):
        backoff = Backoff(0.1, 1.0)
        for full in (0.1, 0.2, 0.4, 0.8, 1.0, 1.0, 1.0):
            assert 0.75 * full <= backoff.next() <= full
        backoff.reset()
        assert 0.075 <= backoff.next() <= 0.1


def test_jitter_is_there() -> None:
    assert len({Backoff(1.0, 1.0).next() for _ in range(20)}) > 1


async def test_a_task_that_fails_is_logged_with_its_name(caplog: pytest.LogCaptureFixture) -> None:
    errors: list[BaseException] = []
    tasks = Tasks(errors.append)

    async def fails() -> None:
        raise ZeroDivisionError

    with caplog.at_level(logging.ERROR):
        await asyncio.gather(tasks.start("the divider", fails()), return_exceptions=True)
        await asyncio.sleep(0)
    assert [type(error) for error in errors] == [ZeroDivisionError]
    assert "the divider" in caplog.text


async def test_a_cancelled_or_ended_task_is_no_failure() -> None:
    errors: list[BaseException] = []
    tasks = Tasks(errors.append)

    async def ends() -> None:
        pass

    async def stays() -> None:
        await asyncio.Event().wait()

    await tasks.start("ends", ends())
    staying = tasks.start("stays", stays())
    await asyncio.sleep(0)
    await tasks.cancel()
    assert staying.cancelled()
    assert errors == []


async def test_tasks_share_one_turn_in_each_iteration_and_none_is_passed_over() -> None:
    """Each item takes longer than a turn, by a clock that the work moves."""
    loop, turns, worked = asyncio.get_running_loop(), Turns(), list[int]()
    real = loop.time

    async def work(number: int) -> None:
        for _ in range(5):
            await turns.share()
            worked.append(number)

    loop.time = lambda: real() + 0.02 * len(worked)  # type: ignore[method-assign]
    tasks = [asyncio.create_task(work(number)) for number in range(4)]
    await asyncio.sleep(0)
    tasks.pop().cancel()
    seen = [0, len(worked)]
    while not all(task.done() for task in tasks):
        await asyncio.sleep(0)
        seen.append(len(worked))
    assert max(later - earlier for earlier, later in pairwise(seen)) == 1
    assert sorted(worked) == [0] * 5 + [1] * 5 + [2] * 5
    assert all(set(worked[begin : begin + 4]) == {0, 1, 2} for begin in range(len(worked) - 4))


async def test_callers_leave_half_of_the_event_loop_to_others() -> None:
    """Each of them works for 20 ms at a time, by a clock that the work moves."""
    loop, turns, worked = asyncio.get_running_loop(), CallerTurns(), 0.0
    real = loop.time

    async def work() -> None:
        nonlocal worked
        async with turns:
            for _ in range(3):
                await turns.share()
                worked += 0.02

    loop.time = lambda: real() + worked  # type: ignore[method-assign]
    began = loop.time()
    cancelled = asyncio.create_task(work())
    callers = [asyncio.create_task(work()) for _ in range(4)]
    await asyncio.sleep(0)
    cancelled.cancel()
    await asyncio.gather(*callers)
    assert round(worked / 0.02) == 4 * 3
    assert loop.time() - began >= 2 * worked - 0.03  # The event loop also rests after the last turn.


async def test_a_caller_waits_for_one_call_of_each_other_caller_only() -> None:
    """A viewer who asked for 50 long lists kept an operator from looking before a failover for minutes."""
    caller, order = ContextVar[str]("caller"), list[str]()
    turns = CallerTurns(caller.get)

    async def call(name: str) -> None:
        caller.set(name)
        async with turns:
            order.append(name)
            await asyncio.sleep(0)

    calls = [asyncio.ensure_future(call(name)) for name in ("viewer",) * 5 + ("operator", "console")]
    await asyncio.sleep(0)
    calls[1].cancel()
    await asyncio.gather(*calls, return_exceptions=True)
    assert order == ["viewer", "operator", "console", "viewer", "viewer", "viewer"]


async def test_a_task_that_ends_by_the_cancellation_of_something_else_is_a_failure() -> None:
    errors: list[BaseException] = []
    call = asyncio.get_running_loop().create_future()
    call.cancel()

    async def waits() -> None:
        await call

    await asyncio.wait([Tasks(errors.append).start("progress", waits())])
    assert ["progress" in str(error) for error in errors] == [True]


@pytest.mark.parametrize("error", [ZeroDivisionError, asyncio.CancelledError])
async def test_run_all_ends_the_other_coroutines_before_it_raises(error: type[BaseException]) -> None:
    ended = asyncio.Event()

    async def waits() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            ended.set()

    async def fails() -> None:
        raise error

    with pytest.raises(error):
        await run_all([waits(), fails()])
    assert ended.is_set()


def test_an_error_that_is_returned_is_a_result() -> None:
    error = OSError("refused")
    assert asyncio.run(all_of([asyncio.sleep(0, error), asyncio.sleep(0)])) == [error, None]
