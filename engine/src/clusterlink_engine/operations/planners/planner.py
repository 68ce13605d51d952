"""What the runner needs from a planner."""

from collections.abc import Sequence
from typing import Protocol

from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.operations.plan import OperationPlan
from clusterlink_engine.operations.steps import Step


class Planner(Protocol):
    """Rules of one kind of operation. An error of a method ends the operation, unless it is retriable."""

    async def preview(self) -> OperationPlan:
        """Return what the operation would do, with the confirmation for that."""

    async def next(self, *, is_attended: bool) -> OperationPlan:
        """Return what is left of what the user has confirmed."""

    def took(self, outcomes: Sequence[Outcome]) -> None:
        """Learn what a step has done with mirror topics."""

    def undo(self) -> Sequence[Step] | None:
        """Return the steps that cancel the operation, or None if that is impossible."""
