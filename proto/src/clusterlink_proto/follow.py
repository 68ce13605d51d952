"""Start an operation of the engine and watch it. The command line and the provider share this."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from math import inf
from time import monotonic
from typing import Any, NamedTuple

import grpc

from clusterlink_proto import v1

LINE_SECONDS = 30.0
"""Time between two lines about the same stage."""

ABSENT_SECONDS = 60.0
"""Time for which the engine may be unavailable. Another process takes over meanwhile."""

_FIRST_LOOK_SECONDS, _LOOK_SECONDS = 0.05, 0.5


class Line(NamedTuple):
    """Progress for the user."""

    text: str
    stage: str


class Pace:
    """Limits progress that cannot be overwritten to a line for each stage, and one in each interval."""

    def __init__(self, seconds: float = LINE_SECONDS) -> None:
        self._seconds, self._stage, self._shown_at = seconds, "", -inf

    def is_due(self, stage: str) -> bool:
        """Return whether to print a line now."""
        if stage == self._stage and monotonic() - self._shown_at < self._seconds:
            return False
        self._stage, self._shown_at = stage, monotonic()
        return True


def progress(operation: v1.Operation) -> str:
    """Return what an operation does, with the time left."""
    if not operation.HasField("seconds_left"):
        return operation.text
    minutes = round(operation.seconds_left / 60)
    left = (
        f"{minutes / 60:,.1f} h"
        if minutes > 90
        else f"{minutes} min"
        if minutes > 1
        else f"{operation.seconds_left:.0f} s"
    )
    return f"{operation.text} (about {left} left)"


class Follower:
    """Client of one operation.

    Attributes:
        operation: Last response, with the last known results. It is the preview until the engine has responded.
    """

    def __init__(
        self,
        request: v1.StartOperationRequest,
        preview: v1.Operation,
        call: Callable[[Any], v1.Operation],
        code_of: Callable[[Exception], grpc.StatusCode | None],
    ) -> None:
        """Prepare the start.

        Args:
            request: Request for the preview.
            preview: Its response, which the user has accepted.
            call: Sends a request to the engine once, and returns the response.
            code_of: Returns the status code of an error of `call`, with UNAVAILABLE if the engine may come back.
        """
        self.operation = preview
        self._start = v1.StartOperationRequest()
        self._start.CopyFrom(request)
        self._start.confirmation.CopyFrom(preview.confirmation)
        self._start.validate_only = False
        self._watch = v1.WatchOperationRequest()
        self._call = call
        self._code_of = code_of

    def follow(
        self, pause: Callable[[float], bool], *, until_started: bool = False, absent_seconds: float = ABSENT_SECONDS
    ) -> Iterator[Line]:
        """Yield the progress until the operation has ended, needs its user, or `pause` returns False.

        Args:
            pause: Sleeps for some seconds, and returns whether to go on.
            until_started: Whether to end as soon as its changes need no client.
            absent_seconds: Time after which the error of an unavailable engine is raised.
        """
        heard_at, seconds = monotonic(), _FIRST_LOOK_SECONDS
        while self.operation.state != v1.OPERATION_STATE_DONE:  # A preview is done if there is nothing to do.
            try:
                self._look()
                if not self._is_running() or (until_started and self.operation.has_started):
                    break
                yield Line(progress(self.operation), self.operation.stage)
                heard_at = monotonic()
            except Exception as error:
                if self._code_of(error) is not grpc.StatusCode.UNAVAILABLE or monotonic() - heard_at > absent_seconds:
                    raise
                yield Line("waiting for the engine, which does not respond", "ABSENT")
                if not (self.operation.id or pause(seconds)):  # A preview must not be taken for a result.
                    raise
            if self.operation.id and not pause(seconds):
                break
            seconds = min(seconds * 1.5, _LOOK_SECONDS)
        if self._watch.id and self.operation.state == v1.OPERATION_STATE_RUNNING:
            with suppress(Exception):  # Then the earlier results count.
                self.operation = self._call(v1.GetOperationRequest(id=self._watch.id))

    def _is_running(self) -> bool:
        found = self.operation
        goes_on = found.reason == "UNATTENDED"
        return found.state == v1.OPERATION_STATE_RUNNING or (found.state == v1.OPERATION_STATE_WAITING and goes_on)

    def _look(self) -> None:
        try:
            found = self._call(self._watch if self._watch.id else self._start)
        except Exception as error:
            if not self._watch.id or self._code_of(error) is not grpc.StatusCode.NOT_FOUND:
                raise
            # The engine has a new leader. Only a change that has waited for a first copy still has to start.
            self._watch.id, self._start.resume = "", self.operation.has_started or not self._start.wait_for_copy
            found = self._call(self._start)
        if self._watch.id and not found.HasField("changes"):
            found.changes.CopyFrom(self.operation.changes)
        self.operation, self._watch = found, v1.WatchOperationRequest(id=found.id)
