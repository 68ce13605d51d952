"""Run commands in the process of the test, with or without a terminal."""

import io
import sys
import threading
import time
from collections.abc import Callable

import pytest

from clusterlink_engine.cli import main


def run(*arguments: str) -> int:
    return main.main(arguments)


class Terminal(io.StringIO):
    """Provide a terminal with typed input."""

    def isatty(self) -> bool:
        return True


def no_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "stdin", io.StringIO("y\n"))


def terminal(monkeypatch: pytest.MonkeyPatch, response: str) -> None:
    monkeypatch.setattr(sys, "stdin", Terminal(response))


def on_sleep(monkeypatch: pytest.MonkeyPatch, act: Callable[[float], None]) -> None:
    """Call `act` in place of each sleep of the test's thread. Threads that other tests have left sleep as usual."""
    sleep, own = time.sleep, threading.current_thread()

    def instead(seconds: float) -> None:
        (act if threading.current_thread() is own else sleep)(seconds)

    monkeypatch.setattr(time, "sleep", instead)
