"""Plan the restores of an operation, so that they discard only what the user has confirmed, and saved if that is wanted."""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress

from clusterlink_engine.aio import all_of
from clusterlink_engine.errors import KafkaError
from clusterlink_engine.lifecycle.commands.outcomes import Outcome, Truncation, ends_of, unsaved
from clusterlink_engine.lifecycle.status.writers import Ends
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.operations import Confirmation, Operation, loss_of
from clusterlink_engine.operations.means import Means
from clusterlink_engine.operations.plan import SAVE_RECORDS, Plan, Saved, Stage, listed
from clusterlink_engine.operations.steps import Restore, restore
from clusterlink_engine.printable import some_of

AT_ONCE = 20
"""Restores in one plan. Each is checked on both clusters, and a plan should be quick."""


def latest_shown(means: Means, mirrors: Iterable[MirrorTopic]) -> dict[str, Ends]:
    """Return the log ends of former sources in the latest previews, by mirror topic."""
    return {mirror.name: ends for mirror in mirrors if (ends := means.restores.take_shown(mirror))}


def losses(
    discards: Iterable[tuple[MirrorTopic, Sequence[Truncation]]], shown: Mapping[str, Ends]
) -> dict[int, tuple[int, ...]]:
    """Return `Confirmation.losses` for a preview. What an earlier preview has `shown` takes precedence."""
    found: dict[int, tuple[int, ...]] = {}
    for mirror, cuts in discards:
        found |= loss_of(mirror, shown.get(mirror.name) or ends_of(cuts))
    return found


def growing(means: Means, mirrors: Iterable[MirrorTopic]) -> list[str]:
    """Return the warning of a preview about former sources that still receive records, if there are any."""
    names = [mirror.name for mirror in mirrors if (found := means.former_sources.of(mirror)) and found.is_growing]
    text = (
        f"The former source was written to in the last minute: {some_of(names)}. Stop the producers there first, because "
        "these topics are deleted. The engine cannot notice a producer that pauses for long."
    )
    return [text] if names else []


async def require_unused(means: Means, confirmed: Confirmation | None, mirrors: Iterable[MirrorTopic]) -> None:
    """Check all former sources before the first is deleted. If applications have never left, their quiet topics stay too.

    Raises:
        FailedPreconditionError: One has received records since the preview, or still receives them.
    """
    with suppress(KafkaError):  # Each restore checks its own topic again.
        await all_of(
            means.restores.require_stopped(mirror, confirmed.accepted_ends(mirror) if confirmed else {})
            for mirror in mirrors
        )


async def plan_restores(
    means: Means, operation: Operation, mirrors: Sequence[MirrorTopic], saved: Saved
) -> tuple[Plan, list[Outcome]]:
    """Return the plan for the first of some STOPPED mirror topics, and the outcomes of those that are refused now."""
    start, ignores, accepted = operation.start, operation.ignores_transactions, operation.confirmation.accepted_ends
    wanted = {
        mirror.name: Restore(mirror.name, mirror.link, start, ignores, accepted(mirror)) for mirror in mirrors[:AT_ONCE]
    }
    outcomes = await asyncio.gather(*(restore(means, step, validate_only=True) for step in wanted.values()))
    refused = [outcome for outcome in outcomes if outcome.error]
    discards = {outcome.name: outcome.truncations or () for outcome in outcomes if not outcome.error}
    missing = {name: cuts for name, cuts in discards.items() if unsaved(cuts, saved.get(name, ()))}
    if operation.saves_records and missing:
        text = f"The records that only the former sources of {listed([*missing])} have must be saved first (--save-to)."
        plan = Plan.waiting(Stage.RESTORING, SAVE_RECORDS, text)
        plan.discards = missing
        return plan, refused
    steps = [
        wanted[name]._replace(discards=cuts, saved=cuts if operation.saves_records else ())
        for name, cuts in discards.items()
    ]
    return Plan(stage=Stage.RESTORING, steps=steps), refused
