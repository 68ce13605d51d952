"""The marker `whole_machine`: no other worker runs a test meanwhile.

Some tests keep two cores busy with a fixed load. Beside other tests their backlog only grows, and all of them time out.
"""

import fcntl
from collections.abc import Iterator
from pathlib import Path

import pytest


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item) -> Iterator[None]:
    """Run a test under a lock, which is exclusive if it has the marker."""
    if not hasattr(item.config, "workerinput"):
        return (yield)
    shared = Path(item.config.option.basetemp).parent  # xdist gives each worker a folder in that of the run.
    with (shared / "machine.lock").open("w") as machine:
        # A test that waits for the whole machine keeps the queue locked, so later tests cannot overtake it.
        with (shared / "queue.lock").open("w") as queue:
            fcntl.flock(queue, fcntl.LOCK_EX)
            fcntl.flock(machine, fcntl.LOCK_EX if item.get_closest_marker("whole_machine") else fcntl.LOCK_SH)
        return (yield)
