"""Wait for an operation of the engine: poll it, bear its absence for a while, and show the progress."""

import argparse
import math
import shutil
import sys
import time
from collections.abc import Callable, Iterable
from functools import partial
from typing import Self, TypeVar

import grpc

from clusterlink_engine.base.printable import printable
from clusterlink_engine.cli.shared import brief
from clusterlink_engine.cli.shared.common import ask, seconds
from clusterlink_engine.cli.shared.output import print_prose
from clusterlink_proto import v1
from clusterlink_proto.follow import ABSENT_SECONDS, Follower, Pace

EXIT_WAITING = 3

_FIRST_LOOK_SECONDS, _LOOK_SECONDS = 0.05, 0.5

_Response = TypeVar("_Response")


def add_options(parser: argparse.ArgumentParser, *, started: str) -> None:
    """Add the options that say how long a command waits. `started` completes "return as soon as"."""
    parser.add_argument("--no-wait", dest="wait", action="store_false", help=f"return as soon as {started}")
    add_timeout(parser)


def add_timeout(parser: argparse.ArgumentParser) -> None:
    """Add the option that limits the wait of a command."""
    parser.add_argument(
        "--timeout",
        type=seconds,
        metavar="DURATION",
        help=f"longest time to wait, such as 90s or 1h30m; then the exit code is {EXIT_WAITING}, and the engine continues",
    )


class Wait:
    """One wait of a command. Its progress is one line that changes on a terminal, otherwise a line now and then.

    Args:
        timeout: Longest time to wait, in seconds. None for no limit.
        is_brief: Whether lines come only at intervals, and not for each stage.
    """

    def __init__(self, timeout: float | None, *, is_brief: bool = False) -> None:
        self._heard_at = time.monotonic()
        self._end = math.inf if timeout is None else self._heard_at + timeout
        self._pause = _FIRST_LOOK_SECONDS
        self._is_terminal = sys.stderr.isatty()
        self._last = ""
        self._pace, self._is_brief = Pace(), is_brief
        if is_brief:
            self._pace.is_due("")

    def __enter__(self) -> Self:
        """Begin to wait."""
        return self

    def __exit__(self, *_: object) -> None:
        """End the line."""
        self.clear()

    def clear(self) -> None:
        """End the line, so that other output can follow."""
        if self._is_terminal and self._last:
            print("\r\x1b[K", end="", file=sys.stderr, flush=True)
        self._last = ""

    def ask(self, call: Callable[[], _Response]) -> _Response | None:
        """Return the response to a call, or None if the engine is unavailable and may still come back."""
        try:
            response = call()
        except grpc.RpcError as error:
            is_absent = error.code() is grpc.StatusCode.UNAVAILABLE
            if not is_absent or time.monotonic() - self._heard_at > ABSENT_SECONDS:
                raise
            self.show("waiting for the engine, which does not respond", "ABSENT")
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

    def show(self, text: str, stage: str) -> None:
        """Show what the command waits for."""
        text = printable(text)
        if not self._is_terminal and self._pace.is_due("" if self._is_brief else stage):
            print(*(brief.paragraph(text) if self._is_brief else [text]), sep="\n", file=sys.stderr, flush=True)
        elif self._is_terminal and text != self._last:
            width = shutil.get_terminal_size().columns
            print(f"\r\x1b[K{text[: width - 1]}", end="", file=sys.stderr, flush=True)
        self._last = text


def carry_out(
    channel: grpc.Channel,
    options: argparse.Namespace,
    request: v1.StartOperationRequest,
    preview: v1.Operation,
    *,
    is_brief: bool = False,
) -> v1.Operation:
    """Start the operation of a preview, wait for as long as the options say, and return it.

    If it `is_brief` and the operation has a screen, that says what becomes of the records that were set aside.
    """
    follower = Follower(request, preview, partial(ask, channel), _code_of)
    with Wait(options.timeout, is_brief=is_brief) as wait:
        for text, stage in follower.follow(wait.pause, until_started=not options.wait):
            wait.show(text, stage)
    found = follower.operation
    if found.record_sets_text and not (is_brief and found.digest.HasField("screen")):
        print_prose("\n".join(map(printable, found.record_sets_text.splitlines())))
    return found


def _code_of(error: Exception) -> grpc.StatusCode | None:
    return error.code() if isinstance(error, grpc.RpcError) else None


def results_of(operation: v1.Operation, names: Iterable[str]) -> list[v1.MirrorTopicResult]:
    """Return the result for each of some mirror topics. If the engine has none, that of the operation counts."""
    found = {result.name: result for result in operation.changes.results}
    reason = (
        operation.reason
        if operation.state in (v1.OPERATION_STATE_FAILED, v1.OPERATION_STATE_CANCELLED)
        else "UNFINISHED"
    )
    return [found.get(name) or v1.MirrorTopicResult(name=name, reason=reason, message=operation.text) for name in names]
