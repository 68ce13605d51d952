"""Waiting for the other calls of a run.

Terraform plans and applies each resource in a call of its own, and does not say which calls are still to come. So a call
that depends on them waits until the provider has been idle for a moment. It takes one of Terraform's parallel slots meanwhile.
"""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from enum import Enum
from typing import Final

_LOOK_SECONDS: Final = 0.05


class Waited(Enum):
    """Why a wait has ended. `CUT_SHORT`: the user has asked to stop, or too many calls wait already."""

    DONE = 1
    IDLE = 2
    CUT_SHORT = 3


class Activity:
    """The calls for mirror topics and routes that are running."""

    def __init__(self, sleep: Callable[[float], bool]) -> None:
        self._sleep = sleep
        self._lock = threading.Lock()
        self._running = self._waiting = 0
        self._last_end = 0.0

    @contextmanager
    def running(self) -> Iterator[None]:
        """Count a call as running."""
        with self._lock:
            self._running += 1
        try:
            yield
        finally:
            with self._lock:
                self._running -= 1
                self._last_end = time.monotonic()

    def wait(self, idle_seconds: float, *, max_waiting: int, is_done: Callable[[], bool] = lambda: False) -> Waited:
        """Wait until a condition holds, or until no call has run for `idle_seconds`."""
        began = time.monotonic()
        with self._lock:
            self._waiting += 1
            may_wait = self._waiting <= max_waiting
        try:
            while not is_done():
                if not may_wait or self._sleep(_LOOK_SECONDS):
                    return Waited.CUT_SHORT
                with self._lock:
                    if not self._running and time.monotonic() - max(began, self._last_end) >= idle_seconds:
                        return Waited.IDLE
            return Waited.DONE
        finally:
            with self._lock:
                self._waiting -= 1
