"""How long the event loop of a test works without a break."""

import asyncio
import gc
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest


class Longest:
    """The longest step of the event loop, in seconds of CPU time, which other processes do not change much."""

    seconds = 0.0


@contextmanager
def longest_step() -> Iterator[Longest]:
    """Measure each step that the event loop of this thread takes meanwhile, without the garbage of the other tests."""
    longest, run, own = Longest(), asyncio.Handle._run, threading.get_ident()

    def measured(handle: Any) -> None:
        began = time.thread_time()
        run(handle)
        if threading.get_ident() == own:
            longest.seconds = max(longest.seconds, time.thread_time() - began)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(asyncio.Handle, "_run", measured)
        gc.disable()
        try:
            yield longest
        finally:
            gc.enable()
