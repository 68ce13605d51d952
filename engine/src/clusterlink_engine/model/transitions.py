"""State machine of a mirror topic. No I/O.

`TABLE` says what each command of a user, and each result of a step, does in each phase. The functions below it return
the next record, and are the only place where a phase is written. Callers apply them to the stored record inside a
transaction of the state, so a command and a step never overwrite each other.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple, Unpack

from clusterlink_engine.errors import FailedPreconditionError
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import (
    JointStop,
    MirrorTopic,
    MirrorTopicChanges,
    Origin,
    PartitionProgress,
    Phase,
    Replacement,
    Seed,
    SourceAtFailover,
    Stop,
    StopOptions,
    Stopping,
    TopicDisposal,
)
from clusterlink_engine.model.setting_limits import TIERING
from clusterlink_engine.model.states import MirrorWarning
from clusterlink_engine.model.topic_settings import RETENTION


class Command(Enum):
    """What a user asks for."""

    UPDATE = auto()
    PAUSE = auto()
    RESUME = auto()
    REBUILD = auto()
    PROMOTE = auto()
    REVERSE_AND_START = auto()
    REVERSE_AND_PAUSE = auto()
    CANCEL = auto()
    FAILOVER = auto()
    UNBLOCK = auto()
    ACKNOWLEDGE = auto()
    RESTORE = auto()
    KEEP_TOPIC = auto()
    DELETE_TOPIC = auto()
    DELETE_TOPIC_WITH_DATA = auto()


class Result(Enum):
    """What a step of the reconciler has done or found."""

    CLEARED = auto()
    SOURCE_REPLACED = auto()
    CREATED = auto()
    CREATED_WITH_FILLERS = auto()
    ATTACHED = auto()
    SEEDED = auto()
    ABANDONED = auto()
    CAUGHT_UP = auto()
    SEALED = auto()
    RELEASED = auto()
    TURNED = auto()
    PREPARED = auto()
    REFUSED = auto()


class Unchanged(NamedTuple):
    """Success of a command that has nothing to do. `note` says why."""

    note: str


class Refusal(NamedTuple):
    """Error of a command. `text` can name fields of the record, as in `{m.name}`."""

    reason: str
    text: str


@dataclass(frozen=True, slots=True)
class If:
    """Cell of the table that depends on more than the phase."""

    condition: Callable[[MirrorTopic], object]
    then: "Cell"
    otherwise: "Cell"


class Special(Enum):
    """Cells that name no phase of their own."""

    SAME = auto()
    """The record changes, but not its phase."""
    BEFORE = auto()
    """The phase is that of `MirrorTopic.before`."""
    AS_BEFORE = auto()
    """The command does what it would have done with `MirrorTopic.before`."""


Cell = Phase | Unchanged | Refusal | If | Special

CLEARING, CREATING, SEEDING, ACTIVE = Phase.CLEARING, Phase.CREATING, Phase.SEEDING, Phase.ACTIVE
PROMOTING, SEALING, RELEASING, STOPPED = Phase.PROMOTING, Phase.SEALING, Phase.RELEASING, Phase.STOPPED
REVERSING, DETACHING, DELETING = Phase.REVERSING, Phase.DETACHING, Phase.DELETING

VALID_IN: Mapping[str, frozenset[Phase]] = {
    "seed": frozenset({SEEDING, SEALING, DETACHING, DELETING}),
    "stopping": frozenset({PROMOTING, SEALING, RELEASING, STOPPED, DETACHING, DELETING}),
    "joint_stop": frozenset({PROMOTING, SEALING, RELEASING, REVERSING}),
    "seals": frozenset({RELEASING, STOPPED, REVERSING, ACTIVE, DETACHING, DELETING}),
    "before": frozenset({CLEARING, DETACHING, DELETING}),
}
"""Phases in which fields of `MirrorTopic` can have a value. In all others they are empty."""

_IN_PROGRESS = Unchanged("this is in progress already")
_NOT_COPIED = Refusal(
    "MIRROR_TOPIC_NOT_READY",
    'The first copy of the mirror topic "{m.name}" is not complete; wait until it is ACTIVE, or fail over.',
)
_NOTHING_COPIED = Refusal(
    "MIRROR_TOPIC_NOT_READY",
    'No record of "{m.source_topic}" has been copied yet, so a failover is not possible. Delete the mirror topic '
    '"{m.name}" instead.',
)
_FAILED = Refusal(
    "MIRROR_TOPIC_FAILED",
    'The mirror topic "{m.name}" has FAILED, so it will never have all records of its source; fail over instead.',
)
_LEAVING = Refusal("MIRROR_TOPIC_NOT_READY", 'The mirror topic "{m.name}" is being deleted or detached.')
_TURNING = Refusal("MIRROR_TOPIC_NOT_READY", 'The mirror topic "{m.name}" is being reversed; wait until it is ACTIVE.')
_OTHER_STOP = Refusal(
    "STOPPING", 'The operation {m.stop} of the mirror topic "{m.name}" is already in progress; cancel it first.'
)
_STOPPING = Refusal(
    "STOPPING", 'The mirror topic "{m.name}" is being stopped or reversed; wait until that is complete.'
)
_BLOCKED = Refusal(
    "STOPPING",
    'Producers at the source of the mirror topic "{m.name}" are blocked; cancel its promote or reverse first.',
)
_STOPPED = Refusal(
    "MIRROR_TOPIC_STOPPED", 'The mirroring of the topic "{m.name}" by the link "{m.link}" is already stopped.'
)
_WAS_STOPPED = Refusal("MIRROR_TOPIC_STOPPED", 'The mirror topic "{m.name}" was stopped, so it cannot be changed.')
_IS_STOPPED = Refusal("MIRROR_TOPIC_STOPPED", 'The mirror topic "{m.name}" is being stopped, so it cannot be changed.')
_NOT_STOPPED = Refusal(
    "MIRROR_TOPIC_NOT_STOPPED",
    'The mirror topic "{m.name}" is not STOPPED, so its source is still in use; promote it or fail over first.',
)
_TOO_LATE = Refusal(
    "NOT_PROMOTING", 'The mirroring of "{m.name}" is already being stopped, so this cannot be cancelled any more.'
)
_NOT_PROMOTING = Refusal(
    "NOT_PROMOTING", 'The mirror topic "{m.name}" is not being promoted or reversed, so there is nothing to cancel.'
)
_HAS_OTHER_DATA = Refusal(
    "MIRROR_TOPIC_STOPPED",
    'The topic "{m.name}" is a normal topic now, and other clients may have written to it, so the engine does not '
    "delete it. Use KEEP_TOPIC to remove only the mirror topic, or DELETE_TOPIC_WITH_DATA to delete both.",
)
_RENAMED = Refusal(
    "MIRROR_TOPIC_RENAMED",
    'The mirror topic "{m.name}" has another name than its source "{m.source_topic}", so its direction cannot change. '
    "To copy it back, promote it or fail over, and mirror it with a link of the other cluster.",
)


def _is_remote(mirror: MirrorTopic) -> bool:
    return mirror.direction is Direction.LOCAL_TO_REMOTE


def _has_fillers(mirror: MirrorTopic) -> bool:
    """Return whether the topic is not a copy of its source yet, so that consumers must not see it."""
    former = mirror.before if mirror.phase is DELETING and mirror.before is not None else mirror
    return former.phase in (CREATING, SEEDING)


def is_incomplete(mirror: MirrorTopic) -> bool:
    """Return whether KEEP_TOPIC leaves no topic. A rebuild that is CLEARING may have deleted it already."""
    return not _is_remote(mirror) and (mirror.phase is CLEARING or _has_fillers(mirror))


def _can_take_back(mirror: MirrorTopic) -> bool:
    """Return whether a detach can be taken back. A rebuild may have deleted the topic."""
    return not _is_remote(mirror) and mirror.before is not None and mirror.before.topic_id == mirror.topic_id


def _row(otherwise: Cell, cells: Mapping[Phase | tuple[Phase, ...], Cell]) -> dict[Phase, Cell]:
    """Return the cells of all phases. A key of `cells` is one phase or several."""
    named = {phase: cell for key, cell in cells.items() for phase in (key if isinstance(key, tuple) else (key,))}
    return {phase: named.get(phase, otherwise) for phase in Phase}


def _while_mirrored(cell: Cell, cells: Mapping[Phase | tuple[Phase, ...], Cell] | None = None) -> dict[Phase, Cell]:
    """Return the row of a command that is refused as soon as the mirroring is being stopped."""
    unless_stopped = If(lambda mirror: mirror.stop, _IS_STOPPED, cell)
    return _row(unless_stopped, {(PROMOTING, SEALING, RELEASING): _IS_STOPPED, STOPPED: _WAS_STOPPED, **(cells or {})})


def _failback(row: Mapping[Phase, Cell]) -> dict[Phase, Cell]:
    """Return the row of a command that changes the direction. Afterwards, one name stands for both topics."""

    def has_other_name(mirror: MirrorTopic) -> bool:
        return mirror.renamed and mirror.name != mirror.source_topic  # For a prefix, the mode of the link refuses.

    return {phase: If(has_other_name, _RENAMED, cell) for phase, cell in row.items()}


def _orderly_stop(stop: Stop) -> dict[Phase, Cell]:
    """Return the row of a promote or reverse."""

    def is_same(mirror: MirrorTopic) -> bool:
        return mirror.stop is stop

    return _row(
        _NOT_COPIED,
        {
            ACTIVE: If(lambda mirror: mirror.is_restoring, _NOT_COPIED, PROMOTING),
            PROMOTING: If(is_same, PROMOTING, _OTHER_STOP),
            (SEALING, RELEASING): If(is_same, _IN_PROGRESS, _STOPPING),
            STOPPED: If(is_same, Unchanged("it was a normal topic already"), _STOPPED),
            REVERSING: _IN_PROGRESS if stop.is_reverse else _TURNING,
            (DETACHING, DELETING): _LEAVING,
        },
    )


def _removal(cell: Cell, *, stopped: Cell, stopping: Cell = _STOPPING) -> dict[Phase, Cell]:
    """Return the row of a deletion. It would lose the settings that unblock the producers of the source."""

    def unless_blocked(then: Cell) -> Cell:
        return If(lambda mirror: mirror.producer_block, _BLOCKED, then)

    return _row(
        unless_blocked(cell),
        {
            (SEALING, RELEASING): unless_blocked(stopping),
            REVERSING: stopping,
            STOPPED: stopped,
            (DETACHING, DELETING): cell,
        },
    )


TABLE: Mapping[Command | Result, Mapping[Phase, Cell]] = {
    Command.UPDATE: _while_mirrored(Special.SAME),
    Command.PAUSE: _while_mirrored(If(lambda mirror: mirror.paused, Unchanged("it was paused already"), Special.SAME)),
    Command.RESUME: _while_mirrored(If(lambda mirror: mirror.paused, Special.SAME, Unchanged("it was not paused"))),
    Command.REBUILD: _while_mirrored(
        Unchanged("it is not being mirrored"), {(SEEDING, ACTIVE): CLEARING, (CLEARING, CREATING): _IN_PROGRESS}
    ),
    Command.PROMOTE: _orderly_stop(Stop.PROMOTE),
    Command.REVERSE_AND_START: _failback(_orderly_stop(Stop.REVERSE_AND_START)),
    Command.REVERSE_AND_PAUSE: _failback(_orderly_stop(Stop.REVERSE_AND_PAUSE)),
    Command.CANCEL: _row(
        _NOT_PROMOTING,
        {
            PROMOTING: ACTIVE,
            ACTIVE: Unchanged("it was not being promoted or reversed"),
            (SEALING, RELEASING): _TOO_LATE,
        },
    ),
    Command.FAILOVER: _row(
        SEALING,
        {
            (CLEARING, CREATING): _NOTHING_COPIED,
            (SEALING, RELEASING): If(lambda mirror: mirror.is_being_reversed, Special.SAME, _IN_PROGRESS),
            STOPPED: If(
                lambda mirror: mirror.stop is Stop.FAILOVER, Unchanged("it was a normal topic already"), _STOPPED
            ),
            DETACHING: If(_can_take_back, Special.AS_BEFORE, _LEAVING),
            DELETING: _LEAVING,
        },
    ),
    Command.ACKNOWLEDGE: _row(_NOT_STOPPED, {STOPPED: Special.SAME}),
    Command.UNBLOCK: _row(
        Unchanged("its producers were not blocked"),
        {
            (PROMOTING, SEALING, RELEASING, REVERSING): _STOPPING,
            STOPPED: If(
                lambda mirror: mirror.producer_block, Special.SAME, Unchanged("its producers were not blocked")
            ),
        },
    ),
    Command.RESTORE: _failback(
        _row(
            _NOT_STOPPED,
            {
                STOPPED: CLEARING,
                (CLEARING, CREATING, SEEDING): If(lambda mirror: mirror.is_restoring, _IN_PROGRESS, _NOT_STOPPED),
                # A mirror topic has a start of its own if it was created for a failback.
                ACTIVE: If(
                    lambda mirror: mirror.is_restoring,
                    _IN_PROGRESS,
                    If(lambda mirror: mirror.origin.start, Unchanged("it was restored already"), _NOT_STOPPED),
                ),
            },
        )
    ),
    # A mirror on the remote cluster can always be kept, because that cluster may be gone permanently.
    Command.KEEP_TOPIC: _removal(
        If(_is_remote, DETACHING, If(_has_fillers, DELETING, DETACHING)),
        stopped=DETACHING,
        stopping=If(_is_remote, DETACHING, _STOPPING),
    ),
    Command.DELETE_TOPIC: _removal(DELETING, stopped=_HAS_OTHER_DATA),
    Command.DELETE_TOPIC_WITH_DATA: _removal(DELETING, stopped=DELETING),
    Result.CLEARED: {CLEARING: CREATING},
    Result.SOURCE_REPLACED: {CREATING: CLEARING},
    Result.CREATED: {CREATING: ACTIVE},
    Result.CREATED_WITH_FILLERS: {CREATING: SEEDING},
    Result.ATTACHED: {CREATING: ACTIVE},
    Result.SEEDED: {SEEDING: ACTIVE},
    Result.ABANDONED: {PROMOTING: ACTIVE},
    Result.CAUGHT_UP: {PROMOTING: SEALING},  # The point of no return.
    Result.SEALED: {SEALING: RELEASING},
    Result.RELEASED: {RELEASING: STOPPED},
    Result.TURNED: {RELEASING: REVERSING},
    Result.PREPARED: {REVERSING: ACTIVE},
    Result.REFUSED: dict.fromkeys((CLEARING, DETACHING, DELETING), Special.BEFORE),
}
"""The next phase. Commands have a cell for every phase. A step is stored only in the phase in which it ran."""


def outcome(mirror: MirrorTopic, trigger: Command | Result) -> Phase | Unchanged:
    """Return the phase in which a mirror topic is after a command or a step, or why a command has nothing to do.

    Raises:
        FailedPreconditionError: The command is not possible now.
    """
    match cell := _cell(mirror, trigger):
        case Refusal():
            raise _error(mirror, cell)
        case Special.SAME:
            return mirror.phase
        case Special.BEFORE:
            return mirror.before.phase if mirror.before is not None else ACTIVE
        case Special.AS_BEFORE:
            return outcome(mirror.before or mirror, trigger)
    return cell


def changes(mirror: MirrorTopic, command: Command) -> bool:
    """Return whether a command is possible now, and has something to do."""
    return not isinstance(_cell(mirror, command), (Refusal, Unchanged))


def _cell(mirror: MirrorTopic, trigger: Command | Result) -> Phase | Unchanged | Refusal | Special:
    cell = TABLE[trigger][mirror.phase]
    while isinstance(cell, If):
        cell = cell.then if cell.condition(mirror) else cell.otherwise
    return cell


def _error(mirror: MirrorTopic, refusal: Refusal) -> FailedPreconditionError:
    return FailedPreconditionError(refusal.text.format(m=mirror), field="name", reason=refusal.reason)


class _Changes(MirrorTopicChanges, total=False):
    """Fields that a transition can change."""

    source_topic_id: str
    topic_id: str
    direction: Direction
    paused: bool
    origin: Origin
    knows_groups: bool
    seals: tuple[int, ...]
    joint_stop: JointStop | None
    before: MirrorTopic | None


def _next(mirror: MirrorTopic, trigger: Command | Result, **changes: Unpack[_Changes]) -> MirrorTopic | Unchanged:
    """Return the record after a command or a step, without the fields that are not valid in its phase."""
    phase = outcome(mirror, trigger)
    if isinstance(phase, Unchanged):
        return phase
    fields = MirrorTopic.model_fields
    emptied = {name: fields[name].default for name, phases in VALID_IN.items() if phase not in phases}
    return mirror.model_copy(update={**changes, **emptied, "phase": phase})


def _after(mirror: MirrorTopic, result: Result, **changes: Unpack[_Changes]) -> MirrorTopic:
    found = _next(mirror, result, **changes)
    return mirror if isinstance(found, Unchanged) else found


def _without_records(mirror: MirrorTopic) -> MirrorTopic:
    """Return the record without what it knows about the records of its topic."""
    forgotten = ("failures", "desired", "producer_block", "end_offsets", "warnings")
    origin = mirror.origin.recreated({})
    return mirror.model_copy(update={**{name: {} for name in forgotten}, "origin": origin, "knows_groups": True})


def _kept_settings(mirror: MirrorTopic, source_config: Mapping[str, str]) -> dict[str, str]:
    """Return `Origin.kept_settings` for the source, which has these settings that the link does not synchronize."""
    if not _is_remote(mirror):
        return {}
    return _without(source_config, [*mirror.config, *TIERING])  # Tiering follows the source.


def _without(settings: Mapping[str, str], names: Collection[str]) -> dict[str, str]:
    return {name: value for name, value in settings.items() if name not in names}


# Commands. Each one raises FailedPreconditionError if it is not possible now.


def update(mirror: MirrorTopic, config: Mapping[str, str], retention_ms: int = 0) -> MirrorTopic | Unchanged:
    """Change the settings that the link does not synchronize, and the own retention."""
    kept = _without(mirror.origin.kept_settings, config)
    origin = mirror.origin.model_copy(update={"kept_settings": kept})
    if retention_ms != mirror.retention_ms and not _is_remote(mirror):
        origin = origin.model_copy(update={"kept_retention": {}, "kept_settings": _without(kept, RETENTION)})
    found = _next(mirror, Command.UPDATE, config=dict(sorted(config.items())), retention_ms=retention_ms, origin=origin)
    return Unchanged("it had these settings already") if found == mirror else found


def pause(mirror: MirrorTopic) -> MirrorTopic | Unchanged:
    """Pause the copying."""
    return _next(mirror, Command.PAUSE, paused=True)


def resume(mirror: MirrorTopic) -> MirrorTopic | Unchanged:
    """Continue the copying."""
    return _next(mirror, Command.RESUME, paused=False)


def rebuild(mirror: MirrorTopic, source_topic_id: str) -> MirrorTopic | Unchanged:
    """Delete the topic, and mirror the source topic with this id from the start."""
    # The saved offsets of consumer groups are still valid if the source topic is the same.
    restoring = mirror.is_restoring and source_topic_id == mirror.source_topic_id
    return _next(
        _without_records(mirror),
        Command.REBUILD,
        topic_id="",
        replacement=Replacement(replaces=mirror.topic_id, restoring=restoring),
        end_offsets=mirror.end_offsets if restoring else {},
        producer_block=mirror.producer_block,
        before=mirror,
    )


def stop_when_equal(
    mirror: MirrorTopic,
    stop: Stop,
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
        to: Direction after a reverse. It makes the command repeatable after its end. None to reverse in any case.
    """
    if to is mirror.direction and mirror.stop is None:
        return _IN_PROGRESS if mirror.phase is REVERSING else Unchanged("it had this direction already")
    if to is mirror.direction and mirror.is_being_reversed:
        raise _error(mirror, _OTHER_STOP)
    if to is not None and mirror.phase is REVERSING:
        raise _error(mirror, _TURNING)
    earlier = mirror.stopping if mirror.phase is PROMOTING else Stopping(stop=stop, was_paused=mirror.paused)
    stopping = earlier.model_copy(update={"options": earlier.options.plus(options)})
    found = _next(
        mirror, Command[stop.name], stopping=stopping, paused=False, joint_stop=mirror.joint_stop or joint_stop
    )
    return _IN_PROGRESS if found == mirror else found


def require_complete(mirror: MirrorTopic, *, is_seeding: bool, has_failed: bool) -> None:
    """Refuse a promote or reverse for what the partitions of a mirror topic show, although its record allows it."""
    if is_seeding or has_failed:
        raise _error(mirror, _NOT_COPIED if is_seeding else _FAILED)


def cancel(mirror: MirrorTopic) -> MirrorTopic | Unchanged:
    """Cancel a promote or reverse. The mirror topic continues as before, or is paused again."""
    return _next(mirror, Command.CANCEL, paused=mirror.stopping.was_paused)


def fail_over(
    mirror: MirrorTopic, source: SourceAtFailover, options: StopOptions | None = None
) -> MirrorTopic | Unchanged:
    """Stop now. This replaces a promote, a reverse that is not complete, and a detach that waits."""
    if mirror.phase is DETACHING and _can_take_back(mirror):
        mirror = mirror.before or mirror
    options = mirror.stopping.options.plus(options or StopOptions())
    return _next(
        mirror,
        Command.FAILOVER,
        stopping=mirror.stopping.model_copy(
            update={"stop": Stop.FAILOVER, "source_at_failover": source, "options": options}
        ),
        joint_stop=None,
        end_offsets=mirror.end_offsets if mirror.phase in (SEALING, RELEASING) else {},
        # After the turn, the topic that blocks producers is the mirror itself, and gets its own settings anyway.
        producer_block={} if mirror.phase is REVERSING else mirror.producer_block,
    )


def unblock(mirror: MirrorTopic) -> MirrorTopic | Unchanged:
    """Let producers write to the former source again."""
    options = mirror.stopping.options.model_copy(update={"blocks_producers": False})
    found = _next(mirror, Command.UNBLOCK, stopping=mirror.stopping.model_copy(update={"options": options}))
    return _IN_PROGRESS if found == mirror else found


def acknowledge(mirror: MirrorTopic, ends: Mapping[int, int]) -> MirrorTopic | Unchanged:
    """Remember the log ends of the former source up to which a user knows of its records."""
    known = {**mirror.stopping.acknowledged_ends, **ends}
    found = _next(mirror, Command.ACKNOWLEDGE, stopping=mirror.stopping.model_copy(update={"acknowledged_ends": known}))
    return Unchanged("the engine has seen no unacknowledged records at its former source") if found == mirror else found


def restore(
    mirror: MirrorTopic,
    *,
    start: str,
    replaces: str,
    partition_count: int,
    replication_factor: int,
    source_config: dict[str, str],
    saved_ends: Mapping[int, int] | None = None,
    kept_retention: Mapping[str, str] | None = None,
) -> MirrorTopic | Unchanged:
    """Delete the former source, whose id is `replaces`, and re-create it as the mirror."""
    return _next(
        _without_records(mirror),
        Command.RESTORE,
        direction=mirror.direction.reversed,
        source_topic_id=mirror.topic_id,
        topic_id="",
        paused=False,
        partition_count=partition_count,
        replication_factor=replication_factor,
        remote_config=mirror.remote_config if _is_remote(mirror) else source_config,
        origin=Origin(
            start=start,
            kept_retention=dict(kept_retention or {}),
            kept_settings=_kept_settings(mirror, source_config),
            is_restored=True,
        ),
        replacement=Replacement(replaces=replaces, restoring=True, saved_ends=dict(saved_ends or {})),
        end_offsets=mirror.end_offsets,
        before=mirror,
    )


def remove(mirror: MirrorTopic, disposal: TopicDisposal) -> MirrorTopic | Unchanged:
    """Begin to detach or delete the topic. Until that is complete, one can replace the other."""
    found = _next(mirror, Command[disposal.name], before=mirror.before or mirror)
    return _IN_PROGRESS if found == mirror else found


# Results of steps.


def cleared(mirror: MirrorTopic, source_topic_id: str, partition_count: int) -> MirrorTopic:
    """Note that the replaced topic is gone, and which source topic the new one will follow."""
    return _after(mirror, Result.CLEARED, source_topic_id=source_topic_id, partition_count=partition_count)


def source_replaced(mirror: MirrorTopic) -> MirrorTopic:
    """Look again for the source of a rebuilt mirror topic."""
    return _after(mirror, Result.SOURCE_REPLACED)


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
        Result.CREATED if seed is None else Result.CREATED_WITH_FILLERS,
        topic_id=topic_id,
        replication_factor=replication_factor,
        origin=mirror.origin.recreated(first_offsets),
        desired=desired,
        seed=seed or Seed(),
        replacement=mirror.replacement if mirror.is_restoring else Replacement(),
    )


def attached(
    mirror: MirrorTopic,
    *,
    topic_id: str,
    partition_count: int,
    replication_factor: int,
    log_ends: dict[int, int],
    desired: dict[str, str],
    progress: Sequence[PartitionProgress] = (),
) -> MirrorTopic:
    """Note that a new mirror topic continues a detached topic, which ends at these offsets.

    `progress` has the record of each partition. Fillers from offset 0 on were its head. Without that knowledge, the
    topic would look as if its source had overtaken it, and would be SEEDING for a minute.
    """
    heads = {index: each.fillers[1] for index, each in enumerate(progress) if each.fillers[1] and not each.fillers[0]}
    return _after(
        mirror,
        Result.ATTACHED,
        topic_id=topic_id,
        partition_count=partition_count,
        replication_factor=replication_factor,
        origin=Origin(first_offsets=heads, start_offsets=log_ends),
        desired=desired,
        knows_groups=False,
    )


def seeded(mirror: MirrorTopic) -> MirrorTopic:
    """Note that the fillers are gone."""
    return _after(mirror, Result.SEEDED)


def fillers_stayed(mirror: MirrorTopic) -> MirrorTopic:
    """Give up a first copy whose fillers the brokers do not remove, and begin it again."""
    found = rebuild(mirror, mirror.source_topic_id)
    return mirror if isinstance(found, Unchanged) else found


def abandoned(mirror: MirrorTopic) -> MirrorTopic:
    """Cancel a promote or reverse that can never be completed."""
    return _after(mirror, Result.ABANDONED, paused=mirror.stopping.was_paused)


def caught_up(mirror: MirrorTopic, ends: dict[int, int], warnings: Mapping[MirrorWarning, str]) -> MirrorTopic:
    """Note that the mirror has all records of its source, which ends at these offsets."""
    return _after(mirror, Result.CAUGHT_UP, end_offsets=ends, warnings={**mirror.warnings, **warnings})


def sealed(
    mirror: MirrorTopic,
    ends: dict[int, int],
    unsealed: tuple[int, ...],
    warnings: Mapping[MirrorWarning, str],
    seals: Collection[int] = (),
) -> MirrorTopic:
    """Note that the topic has its own settings. The partitions `seals` have a seal, and `unsealed` will get one."""
    stopping = mirror.stopping.model_copy(update={"unsealed": unsealed})
    return _after(
        mirror,
        Result.SEALED,
        end_offsets=ends,
        stopping=stopping,
        seals=tuple(sorted({*seals, *unsealed})),
        warnings={**mirror.warnings, **warnings},
    )


def released(mirror: MirrorTopic, warnings: Mapping[MirrorWarning, str] | None = None) -> MirrorTopic:
    """Note that other clients can write to the topic."""
    return _after(mirror, Result.RELEASED, warnings={**mirror.warnings, **(warnings or {})})


def turned(
    mirror: MirrorTopic,
    *,
    replication_factor: int,
    source_config: dict[str, str],
    desired: dict[str, str],
    warnings: dict[MirrorWarning, str],
    kept_retention: Mapping[str, str] | None = None,
) -> MirrorTopic:
    """Make the source the mirror. Nothing is written to it yet, and its producers are still blocked."""
    ends = mirror.end_offsets
    return _after(
        _without_records(mirror),
        Result.TURNED,
        direction=mirror.direction.reversed,
        source_topic_id=mirror.topic_id,
        topic_id=mirror.source_topic_id,
        paused=mirror.stop is Stop.REVERSE_AND_PAUSE,
        replication_factor=replication_factor,
        remote_config=mirror.remote_config if _is_remote(mirror) else source_config,
        origin=Origin(
            start_offsets=ends,
            own_until=ends,
            kept_retention=dict(kept_retention or {}),
            kept_settings=_kept_settings(mirror, source_config),
        ),
        producer_block=mirror.producer_block,
        desired=desired,
        warnings=warnings,
    )


def prepared(mirror: MirrorTopic, desired: dict[str, str]) -> MirrorTopic:
    """Note that the new mirror has the settings of a mirror topic, which end the block."""
    return _after(mirror, Result.PREPARED, desired=desired, producer_block={})


def refused(mirror: MirrorTopic) -> MirrorTopic:
    """Return to the earlier record, because the cluster refuses to delete or detach the topic."""
    return _after(mirror, Result.REFUSED) if mirror.before is None else mirror.before
