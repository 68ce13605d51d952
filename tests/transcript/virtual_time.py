"""An event loop whose clocks jump to its next timer, so that minutes pass at once, and always in the same way."""

import asyncio
import random
import selectors
import time
from unittest.mock import patch

_EPOCH_SECONDS = 1_800_000_000


class _Jumping(selectors.SelectSelector):
    now = 1000.0

    def select(self, timeout=None):
        assert timeout is not None, "every task waits for ever"
        self.now += timeout
        return []


def run(main):
    """Run a coroutine, and return its result."""
    selector = _Jumping()
    clocks = {
        "monotonic": lambda: selector.now,
        "time": lambda: _EPOCH_SECONDS + selector.now,
        "time_ns": lambda: _EPOCH_SECONDS * 10**9 + round(selector.now * 1e9),
    }
    with (
        patch.multiple(time, **clocks),
        patch.multiple(
            random, random=lambda: 0.5, uniform=lambda low, high: (low + high) / 2
        ),  # The jitter of retries.
        asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(selector)) as runner,
    ):
        return runner.run(main)
