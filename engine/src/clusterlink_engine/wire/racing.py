"""Overlapping attempts: one that hangs delays the others only briefly, not for its whole time limit (RFC 8305)."""

import asyncio
from collections import deque
from collections.abc import Callable, Coroutine, Iterable
from typing import Any, Protocol, TypeVar, runtime_checkable


@runtime_checkable
class _Closable(Protocol):
    def close(self) -> object: ...


Result = TypeVar("Result")
Attempt = Callable[[], Coroutine[Any, Any, Result]]


async def first_of(attempts: Iterable[Attempt[Result]], head_start: float) -> Result:
    """Return the result of the first attempt that succeeds, and cancel the others.

    Args:
        attempts: At least one attempt. A cancelled attempt must close everything that it has opened.
        head_start: Seconds until the next attempt starts in parallel. If an attempt fails, the next
            one starts immediately.

    Raises:
        Exception: All attempts failed. This is the error of the first one that failed.
    """
    outcome = await _race(deque(attempts), head_start)
    if not isinstance(outcome, Exception):
        return outcome
    try:
        raise outcome
    finally:
        del outcome  # The traceback refers to this frame, and the cycle would keep the received data in memory.


async def _race(waiting: deque[Attempt[Result]], head_start: float) -> Result | Exception:
    """Return the first result, or the first error if all attempts fail."""
    running: set[asyncio.Task[Result]] = set()
    first_error: Exception | None = None
    try:
        while waiting or running:
            if waiting:
                running.add(asyncio.create_task(waiting.popleft()()))
            timeout = head_start if waiting else None
            done, _ = await asyncio.wait(running, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
            for attempt in done:
                running.discard(attempt)
                error = attempt.exception()
                if not isinstance(error, Exception):
                    return attempt.result()
                first_error = first_error or error
    finally:
        for attempt in running:
            attempt.cancel()
            attempt.add_done_callback(_discard)
    return first_error or ValueError("no attempts")


def _discard(attempt: asyncio.Task[Result]) -> None:
    """Close the result of an attempt that finished before it could be cancelled."""
    if not attempt.cancelled() and attempt.exception() is None and isinstance(result := attempt.result(), _Closable):
        result.close()
