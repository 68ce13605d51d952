"""Decide what an operation may do while no client watches it, and how it ends without completing."""

from dataclasses import replace

from clusterlink_engine.base.errors import ClusterlinkError, is_retriable
from clusterlink_engine.operations.findings import Delayed, Found, Notice, Quoted
from clusterlink_engine.operations.plan import UNATTENDED, OperationPlan, OperationState, TopicResult
from clusterlink_engine.operations.steps import moves_applications


def without_user(plan: OperationPlan, before: OperationPlan) -> OperationPlan:
    """Delay the steps of a plan if they move applications. `before` is the plan of the last look."""
    if any(map(moves_applications, plan.steps)):
        plan = replace(OperationPlan.unattended(plan.stage), results=plan.results, done=plan.done, total=plan.total)
    was_waiting = before.state is OperationState.WAITING and before.stage is plan.stage
    if plan.reason == UNATTENDED and was_waiting:
        return before  # The user still has to know what it was waiting for.
    return plan


def abandoned(plan: OperationPlan) -> OperationPlan:
    """Give up an operation whose user has not come back."""
    return replace(plan, state=OperationState.CANCELLED, status=Notice.ABANDONED)


def cancelled(plan: OperationPlan, status: Found) -> OperationPlan:
    """End an operation for a reason outside of it."""
    result = TopicResult("CANCELLED", "the operation was cancelled")
    results = {name: result if before.is_unfinished else before for name, before in plan.results.items()}
    return replace(
        plan, state=OperationState.CANCELLED, reason="CANCELLED", status=status, results=results, discards={}
    )


def after_error(plan: OperationPlan, error: Exception) -> OperationPlan:
    """Return the last plan of an operation whose look has failed. It goes on, unless the error is a refusal."""
    running = replace(plan, state=OperationState.RUNNING, reason="", steps=())
    if not isinstance(error, ClusterlinkError):
        return replace(running, status=Notice.UNEXPECTED_ERROR)
    if is_retriable(error):
        return replace(running, status=Delayed(str(error)))
    return replace(running, state=OperationState.FAILED, reason=error.reason, status=Quoted(str(error)))
