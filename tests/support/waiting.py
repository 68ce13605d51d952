"""Waiting for a condition with a deadline, instead of sleeping."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import TypeVar

# A deadline ends a test that hangs, and says nothing about speed. On a machine with other work everything can take many times
# as long as usual, so no test gives up earlier than after this time, in seconds.
MAX_WAIT = 120.0

_PAUSE_SECONDS = 0.05

T = TypeVar("T")


def wait_until(
    condition: Callable[[], T], what: str, *, pause: float = _PAUSE_SECONDS, deadline: float = MAX_WAIT
) -> T:
    """Call `condition` until its response is true, and return the response.

    Args:
        condition: What is asked; an exception counts as no, and is shown if it stays.
        what: What is waited for, for the message.
        pause: Seconds between two calls; longer where a response costs much.
        deadline: Seconds from now, for work that takes minutes.
    """
    end = time.monotonic() + deadline
    while True:
        response, trouble = None, None
        try:
            response = condition()
            if response:
                return response
        except Exception as error:
            trouble = error
        if time.monotonic() > end:
            raise AssertionError(_message(what, deadline, response, trouble)) from trouble
        time.sleep(pause)


async def wait_until_async(condition: Callable[[], Awaitable[T]], what: str, *, deadline: float = MAX_WAIT) -> T:
    """Wait like `wait_until`, for a condition that is awaited."""
    end = time.monotonic() + deadline
    while True:
        response, trouble = None, None
        try:
            response = await condition()
            if response:
                return response
        except Exception as error:
            trouble = error
        if time.monotonic() > end:
            raise AssertionError(_message(what, deadline, response, trouble)) from trouble
        await asyncio.sleep(_PAUSE_SECONDS)


async def until(condition: Callable[[], object], what: str) -> None:
    """Let other tasks work until a condition of this process is true."""

    async def asked() -> object:
        return condition()

    await wait_until_async(asked, what)


def _message(what: str, deadline: float, response: object, trouble: Exception | None) -> str:
    last = f"error {trouble!r}" if trouble is not None else f"response {response!r}"
    return f"waited {deadline:g} s for {what}; the last {last}"


async def let_others_run() -> None:
    """Let the other tasks of the event loop run until they wait for something. A timer would depend on the machine's speed."""
    for _ in range(100):
        await asyncio.sleep(0)
