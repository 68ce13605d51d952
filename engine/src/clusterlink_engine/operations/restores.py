"""Plan restores, undos and repairs, so that they change only what the user has confirmed."""

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import suppress

from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.lifecycle.commands.outcomes import Outcome, unsaved
from clusterlink_engine.lifecycle.commands.restore import Restore
from clusterlink_engine.lifecycle.last_copies import Consent
from clusterlink_engine.model.continuation import Use
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.operations import Confirmation, Operation, checksum, loss_of
from clusterlink_engine.operations.plan import SAVE_RECORDS, OperationPlan, OperationStage, Saved, listed
from clusterlink_engine.operations.services import LeaderServices
from clusterlink_engine.operations.steps import restore

AT_ONCE = 20
"""Restores in one plan. Each is checked on both clusters, and a plan should be quick."""

# Topics that are copied again at the same time. Until a copy is complete, its old records exist only once.
_SINGLE_COPIES = 5


def wanted(operation: Operation, mirror: MirrorTopic) -> Restore:
    """Return the command of an operation for a mirror topic, without its confirmation."""
    use = operation.kind.use or Use.RESTORE
    consent = Consent(operation.discards, operation.discards_shown or operation.saves_records)
    options = operation.tails, operation.start, operation.ignores_transactions
    return Restore(mirror.name, mirror.link, use, *options, consent)


def confirming(confirmation: Confirmation, operation: Operation, outcomes: Iterable[Outcome]) -> Confirmation:
    """Add the log ends in a preview, and the topics that it deletes, to its confirmation."""
    losses: dict[int, tuple[int, ...]] = {}
    deleted = set()
    for outcome in outcomes:
        if outcome.pair is not None and (mirror := outcome.mirror) is not None:
            found = outcome.pair.found
            losses |= loss_of(mirror, found.trimmed() | found.ends)
            if found.is_copied_again(operation.tails):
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
            services.restores.require_stopped(
                mirror, wanted(operation, mirror).use, confirmed.accepted_ends(mirror) if confirmed else {}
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
    copying = sum(
        mirror.is_restoring and bool(mirror.replacement.replaces)
        for mirror in services.state.mirrors_of(mirrors[0].link)
    )
    kept, deleted = ([mirror for mirror in mirrors if confirmed.deletes(mirror) is kind] for kind in (False, True))
    steps = {
        mirror.name: wanted(operation, mirror)._replace(
            accepted=confirmed.accepted_ends(mirror), may_delete=confirmed.deletes(mirror) or not is_confirmed
        )
        for mirror in [*kept[:AT_ONCE], *deleted[: max(_SINGLE_COPIES - copying, 0)]]
    }
    outcomes = await asyncio.gather(*(restore(services, step, validate_only=True) for step in steps.values()))
    refused = [outcome for outcome in outcomes if outcome.error]
    discards = {outcome.name: outcome.truncations or () for outcome in outcomes if not outcome.error}
    missing = {name: cuts for name, cuts in discards.items() if unsaved(cuts, saved.get(name, ()))}
    if operation.saves_records and missing:
        text = f"Waiting for the client to save the records of {listed([*missing])} (--save-to)."
        plan = OperationPlan.waiting(OperationStage.RESTORING, SAVE_RECORDS, text)
        plan.discards = missing
        return plan, refused
    due = [
        steps[name]._replace(discards=cuts, saved=cuts if operation.saves_records else ())
        for name, cuts in discards.items()
    ]
    return OperationPlan(stage=OperationStage.RESTORING, steps=due), refused
