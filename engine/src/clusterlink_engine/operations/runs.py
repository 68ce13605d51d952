"""An operation, and what the engine leader knows about it beyond the stored state."""

import asyncio
from dataclasses import dataclass, field, replace
from math import inf
from time import monotonic
from typing import NamedTuple

from clusterlink_engine.model.operations import Operation
from clusterlink_engine.operations.findings import AwaitingSilence, CopyingBack, Delayed, Found, Notice
from clusterlink_engine.operations.plan import OperationPlan, OperationStage, OperationState
from clusterlink_engine.operations.planners.planner import Planner

LOOK_SECONDS = 1.0
"""Longest time between two looks at an operation that runs."""

# The same while it waits for its user.
_WAITING_SECONDS = 10.0

# A look takes longer with many mirror topics, so the pause after it does too.
_SECONDS_PER_TOPIC = 0.0005

# A client counts as watching for this time after a call.
_WATCHED_SECONDS = 5.0

# A shorter time says little about the speed of a stage.
_MEASURED_SECONDS = 3.0

# An operation of which nothing has changed for this time stands still.
_STANDSTILL_SECONDS = 10.0


class _StageStart(NamedTuple):
    """First look at a stage: its time, and the number of the topics that were done then."""

    stage: OperationStage | None
    at: float
    done: int


@dataclass(slots=True, eq=False)
class OperationRun:
    """Operation in memory.

    Attributes:
        plan: Result of the last look.
        warnings: Those of all plans so far.
        watched_at: Time of the last call of a client that watches.
        looked_at: Time at which the last look ended.
        skips_pause: Whether the next look is due at once.
        looked: Set when a look has ended that has a result for clients.
        lock: Held during a look and its steps.
    """

    operation: Operation
    planner: Planner
    plan: OperationPlan = field(default_factory=lambda: OperationPlan(status=Notice.STARTING))
    warnings: dict[Found, None] = field(default_factory=dict)
    watched_at: float = -inf
    looked_at: float = -inf
    skips_pause: bool = False
    looked: asyncio.Event = field(default_factory=asyncio.Event)
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    _stage_start: _StageStart | None = None
    _progress: object = None
    _moved_at: float = field(default_factory=lambda: monotonic())  # noqa: PLW0108 - tests replace the clock

    @property
    def name(self) -> str:
        """Id of the operation."""
        return self.operation.name

    @property
    def phase(self) -> OperationState:
        """State of the operation."""
        return self.plan.state

    @property
    def is_watched(self) -> bool:
        """Whether a client watches."""
        return monotonic() - self.watched_at < _WATCHED_SECONDS

    @property
    def can_cancel(self) -> bool:
        """Whether it can be cancelled now."""
        if self.phase.is_final:
            return False
        return self.phase is OperationState.WAITING or self.planner.undo() is not None

    @property
    def is_look_due(self) -> bool:
        """Whether it goes on, and the pause after its last look has ended."""
        if self.phase.is_final:
            return False
        pause = self.plan.total * _SECONDS_PER_TOPIC
        if not self.is_watched:
            pause = max(pause, _WAITING_SECONDS if self.phase is OperationState.WAITING else LOOK_SECONDS / 2)
        return self.skips_pause or monotonic() - self.looked_at >= pause

    @property
    def stands_still(self) -> bool:
        """Whether it has met an error, or has made no progress for some time."""
        status = self.plan.status
        if isinstance(status, AwaitingSilence):  # The time that passes is its progress.
            return False
        has_error = isinstance(status, Delayed) or status is Notice.UNEXPECTED_ERROR
        return has_error or monotonic() - self._moved_at > _STANDSTILL_SECONDS

    def note_progress(self, plan: OperationPlan, position: int) -> None:
        """Compare a new plan with the last one. `position` is the sum of the log ends of the mirrors that it waits for."""
        # The lag also changes while nothing is copied.
        status = replace(plan.status, records=0) if isinstance(plan.status, CopyingBack) else plan.status
        progress = plan.stage, plan.done, status, position
        if progress != self._progress:
            self._progress, self._moved_at = progress, monotonic()

    def seconds_left(self, plan: OperationPlan) -> float | None:
        """Return how long the stage of a new plan takes at its speed so far. None until that speed is known."""
        start = self._stage_start
        if start is None or plan.stage is not start.stage:
            start = self._stage_start = _StageStart(plan.stage, monotonic(), plan.done)
        seconds = monotonic() - start.at
        if seconds <= _MEASURED_SECONDS or not start.done < plan.done < plan.total:
            return None
        return seconds * (plan.total - plan.done) / (plan.done - start.done)
