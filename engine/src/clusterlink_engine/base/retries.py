"""The one place where the engine retries. Whatever keeps failing here becomes a problem in `status`.

A loop that waits with a `Backoff` needs no further code for that. The task in which it runs says what is affected, and
the exception that is being handled says why.
"""

import asyncio
import random
import sys
import threading
import time
from contextvars import ContextVar
from typing import NamedTuple
from weakref import WeakSet

from clusterlink_engine.base.errors import ClusterTimeoutError

STALL_SECONDS = 20.0
"""Time for which something may fail without being a problem. Leader elections and restarts of brokers take less."""

RETRYING = "RETRYING"
"""Code of a trouble for which there is no special advice."""

CONNECTOR_FAILING = "CONNECTOR_FAILING"
"""Code of the trouble of one connector of an inbound link."""

# A trouble is over if it has not recurred for this time after it was expected to. Nothing may be left to retry.
_SLACK_SECONDS = 10.0

# Further stalls of a process are not reported.
_MAX_STALLS = 1000


class Work(NamedTuple):
    """What a task does, and for which link. The link is empty for work of the whole engine."""

    activity: str = "work of the engine"
    link: str = ""


WORK: ContextVar[Work] = ContextVar("work", default=Work())  # noqa: B039 - immutable
"""Work of the running task. `aio.Tasks` sets it."""


class Stall(NamedTuple):
    """Trouble that has lasted for longer than `STALL_SECONDS`.

    Attributes:
        since: Time at which it began, in milliseconds since 1970.
        code: Kind of trouble.
        link: Affected link, if it is known.
        topic: Affected mirror topic. Empty if it affects all of the link, or the whole engine.
        activity: What does not continue.
        cause: Last error, as a sentence.
    """

    since: int
    code: str
    link: str
    topic: str
    activity: str
    cause: str


class Trouble:
    """Something that can go wrong again and again, such as a change that another client keeps undoing.

    Attributes:
        has_failed: Whether there was a failure since the last `reset`. Compiled code reads it much faster than it
            calls `reset`.
    """

    __slots__ = (
        "__weakref__",
        "_activity",
        "_began",
        "_code",
        "_failed_at",
        "_interval",
        "_over_at",
        "_stall",
        "_topic",
        "has_failed",
    )

    def __init__(self, interval: float, *, topic: str = "", activity: str = "", code: str = RETRYING) -> None:
        """Start without a failure.

        Args:
            interval: Longest time in seconds between two failures while the trouble lasts.
            topic: See `Stall`.
            activity: See `Stall`. By default that of the task.
            code: See `Stall`.
        """
        self._interval = interval
        self._topic, self._activity, self._code = topic, activity, code
        self._stall: Stall | None = None
        self._began = self._failed_at = self._over_at = 0.0
        self.has_failed = False

    def failed(self, cause: BaseException | str) -> None:
        """Register a failure. An empty cause keeps the last one.

        The wait before a timeout counts, also if the cause is a sentence about the exception that is being handled.
        """
        now, work, before = time.monotonic(), WORK.get(), self._stall
        error = sys.exception() if isinstance(cause, str) else cause
        waited = error.waited if isinstance(error, ClusterTimeoutError) else 0.0
        if before is None or now - waited > self._over_at:
            before, self._began = None, now - waited
        since = before.since if before else round((time.time() - waited) * 1000)
        text = str(cause) or (type(cause).__name__ if cause else before.cause if before else "The cause is unknown.")
        self._stall = Stall(since, self._code, work.link, self._topic, self._activity or work.activity, text)
        self._failed_at, self.has_failed = now, True
        # The next attempt may wait as long for its response.
        self._over_at = max(now + self._interval + waited + _SLACK_SECONDS, self._over_at if before else 0.0)
        if before is None:
            with _LOCK:
                _TROUBLES.add(self)

    def reset(self) -> None:
        """Register that it works again."""
        self._stall, self.has_failed = None, False

    def stall(self, now: float) -> Stall | None:
        """Return the trouble if it has lasted too long and is not over. `now` is on the monotonic clock."""
        return self._stall if now < self._over_at and self._failed_at - self._began >= STALL_SECONDS else None


# Tokens are fetched in threads.
_LOCK = threading.Lock()
_TROUBLES: WeakSet[Trouble] = WeakSet()


def stalls() -> list[Stall]:
    """Return what has been failing in this process for too long: the oldest for each kind and object."""
    now = time.monotonic()
    with _LOCK:
        found = [stall for trouble in _TROUBLES if (stall := trouble.stall(now)) is not None]
    oldest = {(stall.code, stall.link, stall.topic, stall.activity): stall for stall in sorted(found, reverse=True)}
    return sorted(oldest.values())[:_MAX_STALLS]


class Delays:
    """Delays that double from `first` to `longest` seconds, each reduced by up to a quarter of jitter.

    Use them only to poll within a time limit, or where the caller reports the wait. Otherwise use `Backoff`.
    """

    __slots__ = ("_first", "_longest", "_next")

    def __init__(self, first: float = 0.05, longest: float = 5.0) -> None:
        self._first = first
        self._longest = longest
        self._next = first

    def reset(self) -> None:
        """Restart with the first delay."""
        self._next = self._first

    def next(self) -> float:
        """Return the next delay in seconds."""
        delay, self._next = self._next, min(self._next * 2, self._longest)
        return delay * random.uniform(0.75, 1.0)

    async def wait(self) -> None:
        """Wait for the next delay."""
        await asyncio.sleep(self.next())


class Backoff(Trouble):
    """Growing delays between attempts. Each delay counts as a failure, until `reset`."""

    __slots__ = ("_delays",)

    def __init__(self, first: float = 0.05, longest: float = 5.0, *, topic: str = "", activity: str = "") -> None:
        super().__init__(longest, topic=topic, activity=activity)
        self._delays = Delays(first, longest)

    def reset(self) -> None:
        """Register a successful attempt, and restart with the first delay."""
        super().reset()
        self._delays.reset()

    def next(self) -> float:
        """Return the seconds to wait before the next attempt. Outside an `except` block, call `failed` before."""
        self.failed(sys.exception() or "")
        return self._delays.next()

    async def wait(self) -> None:
        """Wait before the next attempt. See `next`."""
        await asyncio.sleep(self.next())
