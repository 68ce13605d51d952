"""Wait for an operation of the engine: poll it, bear its absence for a while, and show the progress."""

import argparse
import math
import shutil
import sys
import time
from collections.abc import Callable
from typing import Self, TypeVar

import grpc

from clusterlink_engine.printable import printable

EXIT_WAITING = 3

_FIRST_LOOK_SECONDS, _LOOK_SECONDS = 0.05, 0.5
_LINE_SECONDS = 2.0  # Shortest time between two lines about the progress, if they are not shown on a terminal.

# Time for which the engine may be unavailable while a command waits. Another process takes over meanwhile.
_ABSENT_SECONDS = 60.0

_Response = TypeVar("_Response")


def add_options(parser: argparse.ArgumentParser, *, started: str) -> None:
    """Add the options that say how long a command waits. `started` completes "return as soon as"."""
    parser.add_argument("--no-wait", dest="wait", action="store_false", help=f"return as soon as {started}")
    parser.add_argument(
        "--timeout",
        type=int,
        metavar="SECONDS",
        help=f"longest time to wait; then the exit code is {EXIT_WAITING}, and the engine continues",
    )


class Wait:
    """One wait of a command. Its progress is one line that changes on a terminal, otherwise a new line for news.

    Args:
        timeout: Longest time to wait, in seconds. None for no limit.
    """

    def __init__(self, timeout: float | None) -> None:
        self._heard_at = time.monotonic()
        self._end = math.inf if timeout is None else self._heard_at + timeout
        self._pause = _FIRST_LOOK_SECONDS
        self._is_terminal = sys.stderr.isatty()
        self._last = ""
        self._printed_at = 0.0

    def __enter__(self) -> Self:
        """Begin to wait."""
        return self

    def __exit__(self, *_: object) -> None:
        """End the line, so that other output can follow."""
        if self._is_terminal and self._last:
            print("\r\x1b[K", end="", file=sys.stderr, flush=True)

    def ask(self, call: Callable[[], _Response]) -> _Response | None:
        """Return the response to a call, or None if the engine is unavailable and may still come back."""
        try:
            response = call()
        except grpc.RpcError as error:
            is_absent = error.code() is grpc.StatusCode.UNAVAILABLE
            if not is_absent or time.monotonic() - self._heard_at > _ABSENT_SECONDS:
                raise
            self.show("waiting for the engine, which does not respond")
            return None
        self._heard_at = time.monotonic()
        return response

    def pause(self, at_least: float = 0.0) -> bool:
        """Sleep until the next call is due. Return False at once if the time limit has passed."""
        left = self._end - time.monotonic()
        if left <= 0:
            return False
        time.sleep(min(left, max(self._pause, at_least)))
        self._pause = min(self._pause * 1.5, _LOOK_SECONDS)
        return True

    def show(self, text: str) -> None:
        """Show what the command waits for."""
        text = printable(text)
        if text == self._last:
            return
        if self._is_terminal:
            width = shutil.get_terminal_size().columns
            print(f"\r\x1b[K{text[: width - 1]}", end="", file=sys.stderr, flush=True)
        elif self._last and time.monotonic() - self._printed_at < _LINE_SECONDS:
            return
        else:
            print(text, file=sys.stderr, flush=True)
        self._last, self._printed_at = text, time.monotonic()
