"""The next record of a mirror topic after a command or a step, as `transition_table` allows it. No I/O.

These functions are the only place where a phase is written. Callers apply them to the stored record inside a
transaction of the state, so a command and a step never overwrite each other.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Unpack

from clusterlink_engine.base.errors import FailedPreconditionError
from clusterlink_engine.model import diverged, spans
from clusterlink_engine.model.continuation import Continuation
from clusterlink_engine.model.diverged import Ranges
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import (
    JointStop,
    MirrorTopic,
    MirrorTopicChanges,
    Origin,
    PartitionFailure,
    PartitionProgress,
    Phase,
    Replacement,
    SourceAtFailover,
    StopOptions,
    Stopping,
    TopicDisposal,
)
from clusterlink_engine.model.owner_settings import FormerSettings, SourceSettings
from clusterlink_engine.model.seeds import Seed
from clusterlink_engine.model.setting_limits import TIERING
from clusterlink_engine.model.spans import NO_END, Spans
from clusterlink_engine.model.states import MirrorWarning
from clusterlink_engine.model.topic_settings import RETENTION
from clusterlink_engine.model.transition_table import (
    HAS_FAILED,
    IN_PROGRESS,
    MAY_LACK_RECORDS,
    NOT_COPIED,
    OTHER_STOP,
    TURNING,
    VALID_IN,
    Edit,
    StepResult,
    Trigger,
    Unchanged,
    can_take_back,
    error_of,
    is_remote,
    outcome,
)
from clusterlink_engine.model.treatment import Treatment
from clusterlink_proto.operations.table import Verb


class _Changes(MirrorTopicChanges, total=False):
    """Fields that a transition can change."""

    source_topic_id: str
    topic_id: str
    direction: Direction
    paused: bool
    origin: Origin
    knows_groups: bool
    restored_at: int
    failures: dict[int, PartitionFailure]
    joint_stop: JointStop | None
    with_link: bool
    before: MirrorTopic | None


def _next(mirror: MirrorTopic, trigger: Trigger, **changes: Unpack[_Changes]) -> MirrorTopic | Unchanged:
    """Return the record after a command or a step, without the fields that are not valid in its phase."""
    phase = outcome(mirror, trigger)
    if isinstance(phase, Unchanged):
        return phase
    fields = MirrorTopic.model_fields
    emptied = {name: fields[name].default for name, phases in VALID_IN.items() if phase not in phases}
    changed = mirror.model_copy(update={**changes, **emptied, "phase": phase})
    return changed if changed.producer_block else changed.changed(blocks_explicit_limit=False)


def _after(mirror: MirrorTopic, result: StepResult, **changes: Unpack[_Changes]) -> MirrorTopic:
    found = _next(mirror, result, **changes)
    return mirror if isinstance(found, Unchanged) else found


def _without_records(mirror: MirrorTopic) -> MirrorTopic:
    """Return the record without what it knows about the records of its topic."""
    forgotten = ("failures", "desired", "producer_block", "end_offsets", "warnings", "diverged", "secured")
    origin = mirror.origin.recreated({})
    return mirror.model_copy(update={**{name: {} for name in forgotten}, "origin": origin, "knows_groups": True})


def _kept_settings(mirror: MirrorTopic, source_config: Mapping[str, str]) -> dict[str, str]:
    """Return `Origin.kept_settings` for the source, which has these settings that the link does not synchronize."""
    if not is_remote(mirror):
        return {}
    return _without(source_config, [*mirror.config, *TIERING])  # Tiering follows the source.


def _without(settings: Mapping[str, str], names: Collection[str]) -> dict[str, str]:
    return {name: value for name, value in settings.items() if name not in names}


def everything(mirror: MirrorTopic) -> dict[int, tuple[spans.Span, ...]]:
    """Return all offsets that the topic of a mirror has or will have."""
    return spans.below(dict.fromkeys(range(mirror.partition_count), NO_END))


# Commands. Each one raises FailedPreconditionError if it is not possible now.


def update(
    mirror: MirrorTopic,
    config: Mapping[str, str],
    chosen_ms: int = 0,
    link_ms: int = 0,
    *,
    repairs_itself: bool = False,
) -> MirrorTopic | Unchanged:
    """Change the settings that the link does not synchronize, the own retention, and what happens after a failure.

    The retention is `chosen_ms`, or else that of the link.
    """
    retention_ms = chosen_ms or link_ms
    kept = _without(mirror.origin.kept_settings, config)
    origin = mirror.origin.model_copy(update={"kept_settings": kept})
    if retention_ms != mirror.retention_ms and not is_remote(mirror):
        origin = origin.model_copy(update={"kept_retention": {}, "kept_settings": _without(kept, RETENTION)})
    found = _next(
        mirror,
        Edit.UPDATE,
        config=dict(sorted(config.items())),
        retention_ms=retention_ms,
        inherits_retention=retention_ms != chosen_ms,
        repairs_itself=repairs_itself,
        origin=origin,
    )
    return Unchanged("it had these settings already") if found == mirror else found


def pause(mirror: MirrorTopic) -> MirrorTopic | Unchanged:
    """Pause the copying."""
    return _next(mirror, Verb.PAUSE, paused=True)


def resume(mirror: MirrorTopic) -> MirrorTopic | Unchanged:
    """Continue the copying."""
    return _next(mirror, Verb.RESUME, paused=False)


def rebuild(mirror: MirrorTopic, source_topic_id: str, given_up: Spans | None = None) -> MirrorTopic | Unchanged:
    """Delete the topic, and mirror the source topic with this id from the start."""
    # The saved offsets of consumer groups are still valid if the source topic is the same.
    restoring = mirror.is_restoring and source_topic_id == mirror.source_topic_id
    return _next(
        _without_records(mirror),
        Verb.REBUILD,
        topic_id="",
        replacement=Replacement(replaces=mirror.topic_id, restoring=restoring, given_up=spans.union(given_up or {})),
        end_offsets=mirror.end_offsets if restoring else {},
        producer_block=mirror.producer_block,
        before=mirror,
    )


def stop_when_equal(
    mirror: MirrorTopic,
    stop: Verb,
    options: StopOptions,
    *,
    joint_stop: JointStop | None = None,
    to: Direction | None = None,
) -> MirrorTopic | Unchanged:
    """Begin a promote or reverse. If it is waiting already, add the options to it.

    Args:
        mirror: Stored record.
        stop: The operation.
        options: What the user has chosen.
        joint_stop: Mirror topics with which this one stops, unless it belongs to a joint stop already.
        to: Direction after a reverse. It makes the command repeatable after its end. None for a switchover.
    """
    if to is mirror.direction and mirror.stop is None:
        note = f"it has the direction {to} already; to swap it back, give the direction {to.reversed}"
        return IN_PROGRESS if mirror.phase is Phase.REVERSING else Unchanged(note)
    if to is mirror.direction and mirror.is_being_reversed:
        raise error_of(mirror, OTHER_STOP)
    if to is not None and mirror.phase is Phase.REVERSING:
        raise error_of(mirror, TURNING)
    earlier = mirror.stopping if mirror.phase is Phase.PROMOTING else Stopping(stop=stop, was_paused=mirror.paused)
    stopping = earlier.model_copy(update={"options": earlier.options.plus(options)})
    found = _next(mirror, stop, stopping=stopping, paused=False, joint_stop=mirror.joint_stop or joint_stop)
    return IN_PROGRESS if found == mirror else found


def require_complete(
    mirror: MirrorTopic, warnings: Collection[MirrorWarning] = (), *, is_seeding: bool, has_failed: bool
) -> None:
    """Refuse a promote or reverse for what the partitions of a mirror topic show, although its record allows it."""
    if is_seeding or has_failed:
        raise error_of(mirror, NOT_COPIED if is_seeding else HAS_FAILED)
    if MirrorWarning.RECORDS_MAY_BE_MISSING in warnings:
        raise error_of(mirror, MAY_LACK_RECORDS)


def cancel(mirror: MirrorTopic) -> MirrorTopic | Unchanged:
    """Cancel a promote or reverse. The mirror topic continues as before, or is paused again."""
    return _next(mirror, Verb.CANCEL, paused=mirror.stopping.was_paused)


def fail_over(
    mirror: MirrorTopic,
    source: SourceAtFailover,
    options: StopOptions | None = None,
    cuts: Mapping[int, int] | None = None,
) -> MirrorTopic | Unchanged:
    """Stop now. This replaces a promote, a reverse that is not complete, a detach that waits, and a drill.

    `cuts` has the ends of the copied records in partitions that have foreign ones behind them.
    """
    if mirror.phase is Phase.DETACHING and can_take_back(mirror):
        mirror = mirror.before or mirror
    if mirror.phase is Phase.CONTINUING:
        mirror = mirror.model_copy(update={"origin": _untrimmed(mirror)})
    options = options or StopOptions()
    if mirror.is_in_drill and not options.is_drill:
        return _made_real(mirror, source, options)
    options = mirror.stopping.options.plus(options)
    return _next(
        mirror,
        Verb.FAILOVER,
        stopping=mirror.stopping.model_copy(
            update={"stop": Verb.FAILOVER, "source_at_failover": source, "options": options}
        ),
        joint_stop=None,
        end_offsets=mirror.end_offsets if mirror.phase in (Phase.FINISHING, Phase.RELEASING) else dict(cuts or {}),
        # After the turn, the topic that blocks producers is the mirror itself, and gets its own settings anyway.
        producer_block={} if mirror.phase is Phase.REVERSING else mirror.producer_block,
    )


def _made_real(mirror: MirrorTopic, source: SourceAtFailover, options: StopOptions) -> MirrorTopic:
    """End a drill with a real failover. The topic is writable already, but its groups may have test offsets."""
    if options.skip_offsets:
        raise FailedPreconditionError(
            f'The topic "{mirror.name}" cannot skip offsets any more, because a drill has made it writable. Fail over without '
            "that option.",
            field="skip_offsets",
            reason="DRILL",
        )
    options = mirror.stopping.options.plus(options).model_copy(update={"is_drill": False})
    changes = {"source_at_failover": source, "options": options, "ends_drill": mirror.phase is not Phase.FINISHING}
    # Groups get their copied offsets back in RELEASING, before the topic counts as failed over.
    phase = Phase.RELEASING if mirror.phase is Phase.STOPPED else mirror.phase
    return mirror.model_copy(update={"phase": phase, "stopping": mirror.stopping.model_copy(update=changes)})


def unblock(mirror: MirrorTopic) -> MirrorTopic | Unchanged:
    """Let producers write to the former source again."""
    options = mirror.stopping.options.model_copy(update={"blocks_producers": False})
    found = _next(mirror, Verb.UNBLOCK, stopping=mirror.stopping.model_copy(update={"options": options}))
    return IN_PROGRESS if found == mirror else found


def acknowledge(mirror: MirrorTopic, ends: Mapping[int, int], successor_id: str = "") -> MirrorTopic | Unchanged:
    """Remember the log ends of the former source, or of its successor, up to which a user knows of its records."""
    known = {**mirror.stopping.acknowledged(successor_id), **ends}
    changes = {"acknowledged_ends": known, "acknowledged_successor": successor_id} if ends else {}
    found = _next(mirror, Verb.ACKNOWLEDGE, stopping=mirror.stopping.model_copy(update=changes))
    return Unchanged("the engine has seen no unacknowledged records at its former source") if found == mirror else found


def require_turn_to(mirror: MirrorTopic, direction: Direction | None) -> None:
    """Raise FailedPreconditionError if the restore of a STOPPED mirror topic would not lead to a direction, if one is given."""
    if mirror.direction is direction:
        text = f"its direction is {direction}, and a restore would reverse it"
        raise FailedPreconditionError(text, field="direction", reason="WRONG_DIRECTION")


def restore(
    mirror: MirrorTopic,
    *,
    start: str,
    replaces: str,
    partition_count: int,
    replication_factor: int,
    source_config: dict[str, str],
    kept_retention: Mapping[str, str] | None = None,
    former_settings: FormerSettings | None = None,
) -> MirrorTopic | Unchanged:
    """Delete the former source, whose id is `replaces`, and re-create it as the mirror."""
    return _next(
        _without_records(mirror),
        Verb.RESTORE,
        direction=mirror.direction.reversed,
        source_topic_id=mirror.topic_id,
        topic_id="",
        paused=False,
        partition_count=partition_count,
        replication_factor=replication_factor,
        remote_config=mirror.remote_config if is_remote(mirror) else source_config,
        origin=Origin(
            start=start,
            kept_retention=dict(kept_retention or {}),
            kept_settings=_kept_settings(mirror, source_config),
            former_settings=former_settings or FormerSettings(),
            is_restored=True,
        ),
        replacement=Replacement(replaces=replaces, restoring=True),
        end_offsets=mirror.end_offsets,
        before=mirror,
    )


def undo(mirror: MirrorTopic, *, replaces: str, partition_count: int) -> MirrorTopic | Unchanged:
    """Delete the topic of a stopped mirror topic, whose id is `replaces`, and re-create it as the mirror."""
    return _next(
        _without_records(mirror),
        Verb.UNDO,
        topic_id="",
        paused=False,
        partition_count=partition_count,
        replacement=Replacement(replaces=replaces, restoring=True),
        producer_block=mirror.producer_block,
        before=mirror,
    )


def restoring(mirror: MirrorTopic, found: Continuation, given_up: Spans, now: int) -> MirrorTopic:
    """Complete the result of `restore` or `undo` with what the comparison of both topics has shown."""
    changes = {
        "end_offsets": {index: log.read_until for index, log in found.partitions.items()},
        "restored_at": now if mirror.is_managed_by_terraform else 0,
        # Applications have got the late records, so later steps must not set them aside for a replay.
        "replacement": mirror.replacement.model_copy(update={"given_up": spans.union(given_up, found.late)}),
    }
    return mirror.model_copy(update=changes)


def in_place(
    mirror: MirrorTopic,
    treatment: Treatment,
    now: int,
    *,
    desired: dict[str, str],
    warnings: dict[MirrorWarning, str],
) -> MirrorTopic:
    """Change the result of `restoring` so that the topic continues at its end, instead of being deleted."""
    found = treatment.logs
    before = mirror.before or mirror
    is_undo = before.direction is mirror.direction
    origin = before.origin if is_undo else mirror.origin.model_copy(update={"own_until": found.ends})
    kept = _after(
        mirror,
        StepResult.KEPT,
        topic_id=mirror.replacement.replaces,
        partition_count=len(found.partitions),
        origin=origin.model_copy(update={"has_stale_groups": True}),
        replacement=Replacement(restoring=True, fills_source=not is_undo, given_up=mirror.replacement.given_up),
        secured=before.secured,
        end_offsets={index: log.source_end for index, log in found.partitions.items()},
        desired=desired,
        warnings=warnings,
    )
    continued = _at_ends(kept, treatment, before.diverged if is_undo else before.visible_ranges, now)
    return continued.with_secured({kept.topic_id: kept.replacement.given_up})


def repair(
    mirror: MirrorTopic,
    treatment: Treatment,
    now: int,
    warnings: Mapping[MirrorWarning, str],
    given_up: Spans | None = None,
) -> MirrorTopic | Unchanged:
    """Continue the compared partitions, which have failed. A trim also ends the ranges of the others.

    The records at the offsets `given_up` are not set aside.
    """
    found = treatment.logs
    after = _at_ends(mirror, treatment, mirror.diverged, now).with_secured({mirror.topic_id: given_up or {}})
    firsts = after.origin.first_offsets.items() - mirror.origin.first_offsets.items()
    counts = {index: mirror.origin.repairs.get(index, 0) + 1 for index in {*found.partitions, *dict(firsts)}}
    return _next(
        after,
        Verb.REPAIR,
        origin=after.origin.model_copy(update={"repairs": mirror.origin.repairs | counts}),
        failures={index: why for index, why in mirror.failures.items() if index not in found.partitions},
        warnings={**mirror.warnings, **warnings},
    )


def _at_ends(mirror: MirrorTopic, treatment: Treatment, ranges: Ranges, now: int) -> MirrorTopic:
    """Return the record of a mirror whose partitions continue at their log ends."""
    found = treatment.logs
    firsts = mirror.origin.first_offsets | treatment.new_first_offsets
    offsets = {"start_offsets": mirror.origin.start_offsets | found.ends, "first_offsets": firsts}
    # A log that was cut can have new records at offsets that were secured before.
    secured = {topic_id: spans.without(some, found.tails) for topic_id, some in mirror.secured.items()}
    origin = mirror.origin.model_copy(update=offsets)
    return mirror.model_copy(update={"origin": origin, "diverged": found.kept(ranges, now), "secured": secured})


def _untrimmed(mirror: MirrorTopic) -> Origin:
    """Return the origin of a topic that is CONTINUING, without its trim. That has deleted nothing yet, so its ranges stay."""
    firsts = mirror.origin.first_offsets.items() - {(index, some[-1].end) for index, some in mirror.diverged.items()}
    return mirror.origin.model_copy(update={"first_offsets": dict(firsts)})


def remove(mirror: MirrorTopic, disposal: TopicDisposal, *, with_link: bool = False) -> MirrorTopic | Unchanged:
    """Begin to detach or delete the topic. Until that is complete, one can replace the other."""
    with_link = mirror.with_link if mirror.phase is Phase.DETACHING else with_link
    before, replacement = mirror.before or mirror, mirror.replacement
    if before.phase is Phase.SEEDING:  # KEEP_TOPIC deletes such a topic too, but gives up no record.
        given_up = {} if disposal is TopicDisposal.KEEP_TOPIC else everything(mirror)
        replacement = replacement.model_copy(update={"given_up": given_up})
    found = _next(mirror, disposal, before=before, with_link=with_link, replacement=replacement)
    return IN_PROGRESS if found == mirror else found


# Results of steps.


def cleared(mirror: MirrorTopic, source_topic_id: str, partition_count: int) -> MirrorTopic:
    """Note that the replaced topic is gone, and which source topic the new one will follow."""
    replacement = Replacement(replaces=mirror.replacement.replaces, restoring=mirror.is_restoring)
    return _after(
        mirror,
        StepResult.CLEARED,
        source_topic_id=source_topic_id,
        partition_count=partition_count,
        replacement=replacement,
    )


def source_replaced(mirror: MirrorTopic) -> MirrorTopic:
    """Look again for the source of a rebuilt mirror topic."""
    return _after(mirror, StepResult.SOURCE_REPLACED)


def created(
    mirror: MirrorTopic,
    *,
    topic_id: str,
    replication_factor: int,
    first_offsets: dict[int, int],
    desired: dict[str, str],
    seed: Seed | None,
) -> MirrorTopic:
    """Note that the topic exists. Without `seed`, it needs no fillers."""
    return _after(
        mirror,
        StepResult.CREATED if seed is None else StepResult.CREATED_WITH_FILLERS,
        topic_id=topic_id,
        replication_factor=replication_factor,
        origin=mirror.origin.recreated(first_offsets),
        desired=desired,
        seed=seed or Seed(),
        replacement=mirror.replacement if mirror.is_restoring else Replacement(),
    )


def attached(
    mirror: MirrorTopic,
    found: Continuation,
    *,
    topic_id: str,
    replication_factor: int,
    desired: dict[str, str],
    progress: Sequence[PartitionProgress] = (),
    has_older_records: bool = False,
) -> MirrorTopic:
    """Note that a new mirror topic continues a detached topic. If it `has_older_records`, these are set aside first.

    `progress` has the record of each partition. Fillers from offset 0 on were its head. Without that knowledge, the
    topic would look as if its source had overtaken it, and would be SEEDING for a minute.
    """
    heads = {index: each.fillers[1] for index, each in enumerate(progress) if each.fillers[1] and not each.fillers[0]}
    continued = _after(
        mirror,
        StepResult.ATTACHED_WITH_OLDER_RECORDS if has_older_records else StepResult.ATTACHED,
        topic_id=topic_id,
        partition_count=len(found.partitions),
        replication_factor=replication_factor,
        origin=Origin(first_offsets=heads),
        desired=desired,
        knows_groups=False,
    )
    return _at_ends(continued, Treatment.keeping(found), found.ranges, 0)


def adopting(
    mirror: MirrorTopic,
    found: Continuation,
    *,
    topic_id: str,
    replication_factor: int,
    desired: dict[str, str],
    kept_retention: Mapping[str, str],
) -> MirrorTopic:
    """Note that a new mirror topic continues an existing topic, if a comparison of all records finds no difference."""
    late = {index: each.start for index, each in found.partitions.items() if each.start > each.source_start}
    origin = {"first_offsets": late, "own_until": found.ends, "kept_retention": dict(kept_retention)}
    continued = _after(
        mirror,
        StepResult.FOUND,
        topic_id=topic_id,
        partition_count=len(found.partitions),
        replication_factor=replication_factor,
        origin=mirror.origin.model_copy(update=origin),
        desired=desired,
        knows_groups=False,
    )
    return _at_ends(continued, Treatment.keeping(found), found.ranges, 0)


def compared(mirror: MirrorTopic) -> MirrorTopic:
    """Note that the adopted topic has the records of its source."""
    return _after(mirror, StepResult.COMPARED)


def retained(mirror: MirrorTopic, retention: Mapping[str, str]) -> MirrorTopic:
    """Let a topic that is CONTINUING keep all its records, because they cannot be set aside: no trim, and this retention."""
    kept = mirror.origin.kept_retention if mirror.own_retention else dict(retention)
    return mirror.model_copy(update={"origin": _untrimmed(mirror).model_copy(update={"kept_retention": kept})})


def seeded(mirror: MirrorTopic) -> MirrorTopic:
    """Note that the fillers are gone."""
    return _after(mirror, StepResult.SEEDED)


def fillers_stayed(mirror: MirrorTopic) -> MirrorTopic:
    """Give up a first copy whose fillers the brokers do not remove, and begin it again."""
    found = rebuild(mirror, mirror.source_topic_id)
    return mirror if isinstance(found, Unchanged) else found


def abandoned(mirror: MirrorTopic) -> MirrorTopic:
    """Cancel a promote or reverse that can never be completed."""
    return _after(mirror, StepResult.ABANDONED, paused=mirror.stopping.was_paused)


def caught_up(
    mirror: MirrorTopic,
    ends: dict[int, int],
    warnings: Mapping[MirrorWarning, str],
    source_settings: SourceSettings | None = None,
) -> MirrorTopic:
    """Note that the mirror has all records of its source, which ends at these offsets."""
    stopping = mirror.stopping.model_copy(update={"source_settings": source_settings})
    all_warnings = {**mirror.warnings, **warnings}
    return _after(mirror, StepResult.CAUGHT_UP, end_offsets=ends, warnings=all_warnings, stopping=stopping)


def finished(
    mirror: MirrorTopic,
    ends: dict[int, int],
    leaderless: tuple[int, ...],
    warnings: Mapping[MirrorWarning, str],
) -> MirrorTopic:
    """Note that the topic has its own settings. The partitions `leaderless` are finished later."""
    stopping = mirror.stopping.model_copy(update={"leaderless": leaderless, "source_settings": None})
    return _after(
        mirror,
        StepResult.FINISHED,
        end_offsets=ends,
        stopping=stopping,
        warnings={**mirror.warnings, **warnings},
    )


def released(mirror: MirrorTopic, warnings: Mapping[MirrorWarning, str] | None = None) -> MirrorTopic:
    """Note that other clients can write to the topic."""
    return _after(mirror, StepResult.RELEASED, warnings={**mirror.warnings, **(warnings or {})})


def turned(
    mirror: MirrorTopic,
    *,
    replication_factor: int,
    source_config: dict[str, str],
    desired: dict[str, str],
    warnings: dict[MirrorWarning, str],
    kept_retention: Mapping[str, str] | None = None,
    former_settings: FormerSettings | None = None,
) -> MirrorTopic:
    """Make the source the mirror. Nothing is written to it yet, and its producers are still blocked."""
    ends = mirror.end_offsets
    return _after(
        _without_records(mirror),
        StepResult.TURNED,
        direction=mirror.direction.reversed,
        source_topic_id=mirror.topic_id,
        topic_id=mirror.source_topic_id,
        paused=mirror.stop is Verb.REVERSE_AND_PAUSE,
        replication_factor=replication_factor,
        remote_config=mirror.remote_config if is_remote(mirror) else source_config,
        origin=Origin(
            start_offsets=ends,
            own_until=ends,
            kept_retention=dict(kept_retention or {}),
            kept_settings=_kept_settings(mirror, source_config),
            former_settings=former_settings or FormerSettings(),
        ),
        producer_block=mirror.producer_block,
        diverged=diverged.below(mirror.visible_ranges, ends),
        secured=mirror.secured,
        desired=desired,
        warnings=warnings,
    )


def prepared(mirror: MirrorTopic, desired: dict[str, str]) -> MirrorTopic:
    """Note that the new mirror has the settings of a mirror topic, which end the block."""
    replacement = mirror.replacement.model_copy(update={"given_up": {}})
    return _after(mirror, StepResult.PREPARED, desired=desired, producer_block={}, replacement=replacement)


def refused(mirror: MirrorTopic) -> MirrorTopic:
    """Return to the earlier record, because the cluster refuses to delete or detach the topic."""
    return _after(mirror, StepResult.REFUSED) if mirror.before is None else mirror.before
