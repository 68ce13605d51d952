"""Table of the steps: when each one is due, and which mirror topics it handles together."""

from collections.abc import Awaitable, Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass

from clusterlink_engine.lifecycle.parts import Parts
from clusterlink_engine.lifecycle.status.destroyed import DestructionHistory
from clusterlink_engine.lifecycle.steps.creation import Creation
from clusterlink_engine.lifecycle.steps.group_restore import GroupRestore
from clusterlink_engine.lifecycle.steps.late_seals import LateSeals
from clusterlink_engine.lifecycle.steps.producer_blocks import ProducerBlocks
from clusterlink_engine.lifecycle.steps.promotion import Promotion
from clusterlink_engine.lifecycle.steps.removal import Removal
from clusterlink_engine.lifecycle.steps.reversal import Reversal
from clusterlink_engine.lifecycle.steps.sealing import Sealing
from clusterlink_engine.lifecycle.write_guard import WriteGuard
from clusterlink_engine.model.mirrors import MirrorTopic, Phase

Waits = Mapping[str, str | Exception]
"""Sentence or error about what a mirror topic waits for, by its name. It is empty or missing if the step is complete."""

Condition = Phase | Callable[[MirrorTopic], object]


@dataclass(frozen=True, slots=True, eq=False)
class Step:
    """Work that the reconciler repeats while it is due.

    Attributes:
        when: Phase in which it is due. For a side step, which is independent of the phases, a function of the record.
        run: Makes one attempt, with the stored records.
        unit: Returns the same value for the mirror topics that one attempt handles together.
        is_cancellable: Whether an attempt may be cancelled at any point. It can wait for a cluster that is gone.
    """

    when: Condition
    run: Callable[[Sequence[MirrorTopic]], Awaitable[Waits]]
    unit: Callable[[MirrorTopic], Hashable]
    is_cancellable: bool = False

    def is_due(self, mirror: MirrorTopic) -> bool:
        """Return whether a mirror topic needs this step."""
        return mirror.phase is self.when if isinstance(self.when, Phase) else bool(self.when(mirror))


def alone(when: Condition, run: Callable[[MirrorTopic], Awaitable[str]]) -> Step:
    """Return a step that each mirror topic takes by itself."""

    async def run_one(mirrors: Sequence[MirrorTopic]) -> Waits:
        return {mirrors[0].name: await run(mirrors[0])}

    return Step(when, run_one, lambda mirror: mirror.name)


def _by_joint_stop(
    when: Phase, run: Callable[[Sequence[MirrorTopic]], Awaitable[str]], *, is_cancellable: bool = False
) -> Step:
    async def run_all(mirrors: Sequence[MirrorTopic]) -> Waits:
        return dict.fromkeys((mirror.name for mirror in mirrors), await run(mirrors))

    # A failover that replaces a reverse must not wait for an attempt that still needs the source.
    return Step(
        when, run_all, lambda mirror: (mirror.joint_stop or mirror.name, mirror.is_being_reversed), is_cancellable
    )


def all_steps(parts: Parts, guard: WriteGuard, creation: Creation, history: DestructionHistory) -> tuple[Step, ...]:
    """Return the steps of all phases that are not stable, and the side steps."""
    blocks, removal, reversal = ProducerBlocks(parts), Removal(parts, history), Reversal(parts)
    sealing = Sealing(parts, guard, reversal)
    return (
        alone(Phase.CLEARING, creation.clear),
        alone(Phase.CREATING, creation.create),
        alone(Phase.SEEDING, creation.seed),
        Step(
            Phase.PROMOTING,
            Promotion(parts, blocks).catch_up,
            lambda one: (one.link, one.direction),
            is_cancellable=True,
        ),
        _by_joint_stop(Phase.SEALING, sealing.seal),
        _by_joint_stop(Phase.RELEASING, sealing.release, is_cancellable=True),
        _by_joint_stop(Phase.REVERSING, reversal.prepare_mirrors, is_cancellable=True),
        alone(Phase.DETACHING, removal.detach),
        alone(Phase.DELETING, removal.delete),
        alone(lambda mirror: mirror.producer_block and not mirror.needs_block, blocks.release),
        alone(lambda mirror: mirror.stopping.unsealed, LateSeals(parts).write),
        alone(
            lambda mirror: mirror.is_restoring and mirror.phase in (Phase.ACTIVE, Phase.STOPPED),
            GroupRestore(parts).restore_offsets,
        ),
    )
