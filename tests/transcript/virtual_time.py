"""An event loop whose clocks jump to its next timer, so that minutes pass at once, and always in the same way."""

import asyncio
import datetime
import random
import selectors
import sys
import time
from contextlib import ExitStack, contextmanager
from unittest.mock import patch

_EPOCH_SECONDS = 1_800_000_000


class _Jumping(selectors.SelectSelector):
    now = 1000.0

    def select(self, timeout=None):
        assert timeout is not None, "every task waits for ever"
        self.now += timeout
        return []


class _VirtualDatetime(datetime.datetime):
    @classmethod
    def now(cls, tz=None):
        return datetime.datetime.fromtimestamp(time.time(), tz)


@contextmanager
def replaced(replacements):
    """Replace functions and classes in all loaded modules of the product, wherever they were imported by name."""
    by_identity = {id(original): replacement for original, replacement in replacements.items()}
    loaded = _loaded_modules()
    with ExitStack() as stack:
        for module in map(sys.modules.get, loaded):
            for name, value in list(vars(module).items()):
                if id(value) in by_identity:
                    stack.enter_context(patch.object(module, name, by_identity[id(value)]))
        yield
    assert not _loaded_modules() - loaded, f"import {_loaded_modules() - loaded} earlier, or they keep the replacements"


def _loaded_modules():
    return {name for name in sys.modules if name.startswith("clusterlink_")}


@contextmanager
def loop():
    """Provide the runner of an event loop with virtual clocks."""
    selector = _Jumping()
    clocks = {
        "monotonic": lambda: selector.now,
        "time": lambda: _EPOCH_SECONDS + selector.now,
        "time_ns": lambda: _EPOCH_SECONDS * 10**9 + round(selector.now * 1e9),
    }
    imported = {getattr(time, name): clock for name, clock in clocks.items()}
    without_jitter = {"random": lambda: 0.5, "uniform": lambda low, high: (low + high) / 2}
    with (
        replaced(imported | {datetime.datetime: _VirtualDatetime}),
        patch.multiple(time, **clocks),
        patch.multiple(random, **without_jitter),
        asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(selector)) as runner,
    ):
        yield runner


def run(main):
    """Run a coroutine, and return its result."""
    with loop() as runner:
        return runner.run(main)
