"""Run commands in the process of the test, with or without a terminal."""

import io
import sys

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
