"""Plan restores, undos and repairs, so that they change only what the user has confirmed."""

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import suppress

from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.lifecycle.commands.outcomes import Outcome, unsaved
from clusterlink_engine.lifecycle.steps.clearing import MAX_NEW_COPIES
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.operations import Accepted, Confirmation, Operation, checksum, loss_of
from clusterlink_engine.operations.plan import SAVE_RECORDS, OperationPlan, OperationStage, Saved, listed
from clusterlink_engine.operations.services import LeaderServices

AT_ONCE = 250
"""Restores in one plan. They share their requests, and until their plan the user can still cancel the others."""


def confirming(confirmation: Confirmation, operation: Operation, outcomes: Iterable[Outcome]) -> Confirmation:
    """Add the log ends in a preview, and the topics that it deletes, to its confirmation."""
    losses: dict[int, tuple[int, ...]] = {}
    deleted = set()
    for outcome in outcomes:
        if outcome.pair is not None and (mirror := outcome.mirror) is not None:
            found = outcome.pair.found
            losses |= loss_of(mirror, found.trimmed() | found.ends)
            if found.is_copied_again(operation.differences):
                deleted.add(checksum(mirror.name, mirror.direction))
    return confirmation.model_copy(update={"losses": losses, "deleted": frozenset(deleted)})


async def require_unused(
    services: LeaderServices, operation: Operation, confirmed: Confirmation | None, mirrors: Iterable[MirrorTopic]
) -> None:
    """Check all topics before the first becomes a mirror. If applications use one, their quiet topics stay too.

    Raises:
        FailedPreconditionError: One has received records since the preview, or still receives them.
    """
    with suppress(KafkaError):  # Each restore checks its own topic again.
        await all_of(
            services.changes.restores.require_stopped(
                mirror, operation.topic_verb, confirmed.accepted_ends(mirror) if confirmed else {}
            )
            for mirror in mirrors
        )


async def plan_restores(
    services: LeaderServices,
    operation: Operation,
    mirrors: Sequence[MirrorTopic],
    saved: Saved,
    *,
    is_confirmed: bool = True,
) -> tuple[OperationPlan, list[Outcome]]:
    """Return the plan for those of some mirror topics whose turn it is, and the outcomes of those that are refused now.

    Without `is_confirmed`, the confirmation does not say which topics are deleted, so all may be.
    """
    confirmed = operation.confirmation
    # The engine would let the others wait anyway. Until they have started, the user can still cancel them.
    turns = MAX_NEW_COPIES - sum(mirror.is_copied_again for mirror in services.state.mirrors_of(mirrors[0].link))
    kept, deleted = ([mirror for mirror in mirrors if confirmed.deletes(mirror) is kind] for kind in (False, True))
    accepted = {
        mirror.name: Accepted(confirmed.accepted_ends(mirror), confirmed.deletes(mirror) or not is_confirmed)
        for mirror in [*kept[:AT_ONCE], *deleted[: max(turns, 0)]]
    }

    def step(name: str, known: Accepted) -> Operation:
        return operation.step(operation.topic_verb, [name], accepted=known)

    checks = (services.changes.run(step(*entry), validate_only=True) for entry in accepted.items())
    outcomes = [outcome for (outcome,) in await asyncio.gather(*checks)]
    refused = [outcome for outcome in outcomes if outcome.error]
    discards = {outcome.name: tuple(outcome.truncations or ()) for outcome in outcomes if not outcome.error}
    missing = {name: cuts for name, cuts in discards.items() if unsaved(cuts, saved.get(name, ()))}
    if operation.saves_records and missing:
        text = f"Waiting for the client to save the records of {listed([*missing])} (--save-to)."
        plan = OperationPlan.waiting(OperationStage.RESTORING, SAVE_RECORDS, text)
        plan.discards = missing
        return plan, refused
    due = [
        step(name, accepted[name]._replace(last_copies=cuts, saved=cuts if operation.saves_records else ()))
        for name, cuts in discards.items()
    ]
    return OperationPlan(stage=OperationStage.RESTORING, steps=due), refused
