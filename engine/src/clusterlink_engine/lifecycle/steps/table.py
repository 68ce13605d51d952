"""Table of the steps: when each one is due, and which mirror topics it handles together."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace

from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.last_copies import LastCopies
from clusterlink_engine.lifecycle.status.continuations import Continuations
from clusterlink_engine.lifecycle.status.destroyed import DestructionHistory
from clusterlink_engine.lifecycle.step import Step, Waits, alone
from clusterlink_engine.lifecycle.steps.adoption import Adoption
from clusterlink_engine.lifecycle.steps.clearing import Clearing
from clusterlink_engine.lifecycle.steps.continuing import Continuing
from clusterlink_engine.lifecycle.steps.creation import Creation
from clusterlink_engine.lifecycle.steps.finishing import Finishing
from clusterlink_engine.lifecycle.steps.group_restore import GroupRestore
from clusterlink_engine.lifecycle.steps.leaderless_partitions import LeaderlessPartitions
from clusterlink_engine.lifecycle.steps.own_settings import OwnSettings
from clusterlink_engine.lifecycle.steps.producer_blocks import ProducerBlocks
from clusterlink_engine.lifecycle.steps.promotion import Promotion
from clusterlink_engine.lifecycle.steps.removal import Removal
from clusterlink_engine.lifecycle.steps.reversal import Reversal
from clusterlink_engine.lifecycle.steps.source_drills import SourceDrills
from clusterlink_engine.lifecycle.steps.undo_ending import UndoEnding
from clusterlink_engine.lifecycle.write_guard import WriteGuard
from clusterlink_engine.model.mirrors import MirrorTopic, Phase

# Time after which an attempt is cancelled that may be waiting for a cluster that is gone.
_CANCEL_SECONDS = 0.1

# Partitions of thousands of stopped topics may have no leader for days, so they are looked at less often.
_LEADERLESS_SECONDS = 5.0

# Each look of these steps asks the source.
_ASKING_SECONDS = 2.0

# Longest time for which a new record of the source in a diverged range has only one copy.
_RANGE_SECONDS = 1.0


def _has_unsecured_ranges(mirror: MirrorTopic) -> bool:
    is_copying = mirror.phase in (Phase.ACTIVE, Phase.PROMOTING) and not mirror.paused
    return is_copying and bool(mirror.unsecured(mirror.topic_id) or mirror.unsecured(mirror.source_topic_id))


def _jointly(
    when: Phase, run: Callable[[Sequence[MirrorTopic]], Awaitable[str | None]], cancel_seconds: float | None = None
) -> Step[MirrorTopic]:
    """Return a step that the mirror topics of a joint stop take together."""

    async def run_all(mirrors: Sequence[MirrorTopic]) -> Waits:
        return dict.fromkeys((mirror.name for mirror in mirrors), await run(mirrors))

    # A failover that replaces a reverse must not wait for an attempt that still needs the source.
    return Step(
        when, run_all, lambda mirror: (mirror.joint_stop or mirror.name, mirror.is_being_reversed), cancel_seconds
    )


def all_steps(
    context: LeaderContext,
    guard: WriteGuard,
    creation: Creation,
    adoption: Adoption,
    history: DestructionHistory,
    continuations: Continuations,
    last_copies: LastCopies,
) -> tuple[Step[MirrorTopic], ...]:
    """Return the steps of all phases that are not stable, and the side steps."""
    clearing = Clearing(context, continuations, last_copies, history)
    blocks, removal, reversal = ProducerBlocks(context), Removal(context, clearing), Reversal(context)
    finishing, promotion = Finishing(context, guard, reversal), Promotion(context, blocks)
    groups, settings = GroupRestore(context), OwnSettings(context, history)
    restore_offsets, undo_ending = groups.restore_offsets, UndoEnding(context)
    source_drills = SourceDrills(context, continuations)
    return (
        alone(Phase.CLEARING, clearing.clear),
        alone(Phase.CREATING, creation.create),
        Step(Phase.COMPARING, adoption.compare, lambda mirror: mirror.link),
        alone(
            Phase.CONTINUING,
            Continuing(context, groups, continuations, last_copies).prepare,
            cancel_seconds=_CANCEL_SECONDS,
        ),
        alone(Phase.SEEDING, creation.seed),
        Step(Phase.PROMOTING, promotion.catch_up, lambda mirror: (mirror.link, mirror.direction), _CANCEL_SECONDS),
        _jointly(Phase.FINISHING, finishing.finish),
        _jointly(Phase.RELEASING, finishing.release, _CANCEL_SECONDS),
        _jointly(Phase.REVERSING, reversal.prepare_mirrors, _CANCEL_SECONDS),
        alone(Phase.DETACHING, removal.detach),
        # After a detach has replaced it, an attempt must not delete the topic when its cluster returns.
        alone(Phase.DELETING, removal.delete, cancel_seconds=_CANCEL_SECONDS),
        alone(lambda mirror: mirror.producer_block and not mirror.needs_block, blocks.release),
        replace(
            alone(_has_unsecured_ranges, last_copies.secure_ranges, _RANGE_SECONDS, _CANCEL_SECONDS),
            activity="setting its diverged records aside",
        ),
        replace(
            alone(settings.lacks_link_retention, settings.inherit_retention, cancel_seconds=_CANCEL_SECONDS),
            activity="giving it the retention of its link",
        ),
        alone(lambda mirror: mirror.stopping.leaderless, LeaderlessPartitions(context).finish, _LEADERLESS_SECONDS),
        replace(
            alone(source_drills.is_due, source_drills.follow, _ASKING_SECONDS, _CANCEL_SECONDS),
            activity="waiting for the drill of its source",
        ),
        alone(
            lambda mirror: mirror.is_restoring and mirror.phase is Phase.ACTIVE and not undo_ending.is_due(mirror),
            restore_offsets,
        ),
        Step(
            undo_ending.is_due,
            undo_ending.end,
            lambda mirror: (mirror.link, mirror.direction),
            _CANCEL_SECONDS,
            _ASKING_SECONDS,
        ),
        alone(
            lambda mirror: mirror.is_restoring and mirror.phase is Phase.STOPPED, restore_offsets, _LEADERLESS_SECONDS
        ),
    )
