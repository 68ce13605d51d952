"""Functions in separate processes.

So their CPU time can be measured, and they do not delay the caller.
"""

import multiprocessing
import os
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ProcessPoolExecutor
from contextlib import contextmanager
from typing import Any, ParamSpec, TypeVar

_spawning = multiprocessing.get_context("spawn")

P = ParamSpec("P")
T = TypeVar("T")

Submit = Callable[..., "Future[Any]"]


def call(function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Call a function of a module in a separate process, and return its result."""
    with ProcessPoolExecutor(1, _spawning, _end_with, (os.getpid(),)) as pool:
        return pool.submit(function, *args, **kwargs).result()


@contextmanager
def workers(count: int) -> Iterator[ProcessPoolExecutor]:
    """Provide running processes that can call functions of modules."""
    with ProcessPoolExecutor(count, _spawning, _end_with, (os.getpid(),)) as pool:
        for future in [pool.submit(time.sleep, 0.1) for _ in range(count)]:
            future.result()
        yield pool


@contextmanager
def running(function: Callable[..., None], *args: object) -> Iterator[int]:
    """Run an endless function in a separate process, yield its pid, and end it afterwards."""
    process = _spawning.Process(target=_run, args=(os.getpid(), function, args), daemon=True)
    process.start()
    assert process.pid is not None
    try:
        yield process.pid
        assert process.is_alive(), f"{function.__name__} ended with code {process.exitcode}"
    finally:
        process.kill()
        process.join()


def _run(parent: int, function: Callable[..., None], args: tuple[object, ...]) -> None:
    _end_with(parent)
    function(*args)


def _end_with(parent: int) -> None:
    """End this process soon after its parent has ended for any reason."""

    def look() -> None:
        while os.getppid() == parent:
            time.sleep(1)
        os._exit(1)

    threading.Thread(target=look, daemon=True).start()
