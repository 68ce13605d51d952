"""The marker `whole_machine`: no other worker runs a test meanwhile.

Some tests keep two cores busy with a fixed load. Beside other tests their backlog only grows, and all of them time out.
"""

import fcntl
from collections.abc import Iterator
from pathlib import Path
from typing import IO

import pytest

_HELD = pytest.StashKey[IO[str]]()


def _needs_it(item: pytest.Item | None) -> bool:
    return item is not None and item.get_closest_marker("whole_machine") is not None


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> Iterator[None]:
    """Run a test under a lock, which is exclusive if it has the marker."""
    if not hasattr(item.config, "workerinput"):
        return (yield)
    stash = item.config.stash
    if _HELD not in stash:
        shared = Path(item.config.option.basetemp).parent  # xdist gives each worker a folder in that of the run.
        stash[_HELD] = (shared / "machine.lock").open("w")
        # A test that waits for the whole machine keeps the queue locked, so later tests cannot overtake it.
        with (shared / "queue.lock").open("w") as queue:
            fcntl.flock(queue, fcntl.LOCK_EX)
            fcntl.flock(stash[_HELD], fcntl.LOCK_EX if _needs_it(item) else fcntl.LOCK_SH)
    try:
        return (yield)
    finally:
        # Such tests in a row keep the lock, because their shared fixtures can be at work between them.
        if not (_needs_it(item) and _needs_it(nextitem)) or item.session.shouldfail or item.session.shouldstop:
            stash[_HELD].close()
            del stash[_HELD]
