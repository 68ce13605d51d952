"""State machine of a mirror topic: what each command of a user, and each result of a step, does in each phase. No I/O."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

from clusterlink_engine.base.errors import FailedPreconditionError
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic, Phase, TopicDisposal
from clusterlink_proto.operations.table import Verb


class Edit(Enum):
    """Command of a user that is not an operation."""

    UPDATE = auto()


class StepResult(Enum):
    """What a step of the reconciler has done or found."""

    CLEARED = auto()
    SOURCE_REPLACED = auto()
    CREATED = auto()
    CREATED_WITH_FILLERS = auto()
    ATTACHED = auto()
    ATTACHED_WITH_OLDER_RECORDS = auto()
    FOUND = auto()
    COMPARED = auto()
    KEPT = auto()
    SEEDED = auto()
    ABANDONED = auto()
    CAUGHT_UP = auto()
    FINISHED = auto()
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
PROMOTING, FINISHING, RELEASING, STOPPED = Phase.PROMOTING, Phase.FINISHING, Phase.RELEASING, Phase.STOPPED
REVERSING, DETACHING, DELETING = Phase.REVERSING, Phase.DETACHING, Phase.DELETING
COMPARING, CONTINUING = Phase.COMPARING, Phase.CONTINUING

VALID_IN: Mapping[str, frozenset[Phase]] = {
    "seed": frozenset({SEEDING, FINISHING, DETACHING, DELETING}),
    "stopping": frozenset({PROMOTING, FINISHING, RELEASING, STOPPED, DETACHING, DELETING}),
    "joint_stop": frozenset({PROMOTING, FINISHING, RELEASING, REVERSING}),
    "with_link": frozenset({DETACHING}),
    "before": frozenset({CLEARING, DETACHING, DELETING}),
}
"""Phases in which fields of `MirrorTopic` can have a value. In all others they are empty."""

IN_PROGRESS = Unchanged("this is in progress already")
NOT_COPIED = Refusal(
    "MIRROR_TOPIC_NOT_READY",
    'The first copy of the mirror topic "{m.name}" is not complete; wait until it is ACTIVE, or fail over.',
)
_NOTHING_COPIED = Refusal(
    "MIRROR_TOPIC_NOT_READY",
    'No record of "{m.source_topic}" has been copied yet, so a failover is not possible. Delete the mirror topic '
    '"{m.name}" instead.',
)
_BEING_CLEARED = Refusal(
    "MIRROR_TOPIC_NOT_READY",
    'The topic "{m.name}" is being deleted for a new copy, so a failover is not possible. If its source is down and the '
    "topic still exists, the engine takes that back within a minute. Then fail over again.",
)
_NOT_ADOPTED = Refusal(
    "MIRROR_TOPIC_NOT_READY",
    'The topic "{m.name}" is still being compared with its source. Wait for that, or delete the mirror topic, which leaves '
    "the topic as it is.",
)
_NOT_REPAIRABLE = Refusal(
    "MIRROR_TOPIC_NOT_READY",
    'The mirror topic "{m.name}" is being created or stopped, so it cannot be repaired.',
)
_PROMOTED = Refusal(
    "MIRROR_TOPIC_STOPPED",
    'The mirror topic "{m.name}" was promoted, and only a failover can be undone. Restore and reverse it instead.',
)
HAS_FAILED = Refusal(
    "MIRROR_TOPIC_FAILED",
    'The mirror topic "{m.name}" has FAILED, so it will never have all records of its source; fail over instead.',
)
MAY_LACK_RECORDS = Refusal(
    "RECORDS_MAY_BE_MISSING",
    'The mirror topic "{m.name}" may lack records that its source has. Copy it again with `clusterlink mirror rebuild`. '
    "If a verification finds no difference, run `clusterlink mirror clear-warnings`. To go on without them, fail over.",
)
_LEAVING = Refusal("MIRROR_TOPIC_NOT_READY", 'The mirror topic "{m.name}" is being deleted or detached.')
TURNING = Refusal("MIRROR_TOPIC_NOT_READY", 'The mirror topic "{m.name}" is being reversed; wait until it is ACTIVE.')
OTHER_STOP = Refusal(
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


def is_remote(mirror: MirrorTopic) -> bool:
    """Return whether the mirror is on the remote cluster."""
    return mirror.direction is Direction.LOCAL_TO_REMOTE


def _has_fillers(mirror: MirrorTopic) -> bool:
    """Return whether the topic is not a copy of its source yet, so that consumers must not see it."""
    former = mirror.before if mirror.phase is DELETING and mirror.before is not None else mirror
    return former.phase in (CREATING, SEEDING)


def _replaces_normal_topic(mirror: MirrorTopic) -> bool:
    """Return whether a restore or undo has not deleted the topic yet that applications may have written to."""
    return mirror.phase is CLEARING and mirror.before is not None and mirror.before.phase is STOPPED


def is_incomplete(mirror: MirrorTopic) -> bool:
    """Return whether KEEP_TOPIC leaves no topic. A rebuild that is CLEARING may have deleted it already."""
    return not is_remote(mirror) and (mirror.phase is CLEARING or _has_fillers(mirror))


def can_take_back(mirror: MirrorTopic) -> bool:
    """Return whether a detach can be taken back. A rebuild may have deleted the topic."""
    return not is_remote(mirror) and mirror.before is not None and mirror.before.topic_id == mirror.topic_id


def _row(otherwise: Cell, cells: Mapping[Phase | tuple[Phase, ...], Cell]) -> dict[Phase, Cell]:
    """Return the cells of all phases. A key of `cells` is one phase or several."""
    named = {phase: cell for key, cell in cells.items() for phase in (key if isinstance(key, tuple) else (key,))}
    return {phase: named.get(phase, otherwise) for phase in Phase}


def _while_mirrored(cell: Cell, cells: Mapping[Phase | tuple[Phase, ...], Cell] | None = None) -> dict[Phase, Cell]:
    """Return the row of a command that is refused as soon as the mirroring is being stopped."""
    unless_stopped = If(lambda mirror: mirror.stop, _IS_STOPPED, cell)
    return _row(
        unless_stopped, {(PROMOTING, FINISHING, RELEASING): _IS_STOPPED, STOPPED: _WAS_STOPPED, **(cells or {})}
    )


def _failback(row: Mapping[Phase, Cell]) -> dict[Phase, Cell]:
    """Return the row of a command that changes the direction. Afterwards, one name stands for both topics."""

    def has_other_name(mirror: MirrorTopic) -> bool:
        return mirror.renamed and mirror.name != mirror.source_topic  # For a prefix, the mode of the link refuses.

    return {phase: If(has_other_name, _RENAMED, cell) for phase, cell in row.items()}


def _orderly_stop(stop: Verb) -> dict[Phase, Cell]:
    """Return the row of a promote or reverse."""

    def is_same(mirror: MirrorTopic) -> bool:
        return mirror.stop is stop

    return _row(
        NOT_COPIED,
        {
            ACTIVE: If(lambda mirror: mirror.is_restoring, NOT_COPIED, PROMOTING),
            PROMOTING: If(is_same, PROMOTING, OTHER_STOP),
            (FINISHING, RELEASING): If(is_same, IN_PROGRESS, _STOPPING),
            STOPPED: If(is_same, Unchanged("it was a normal topic already"), _STOPPED),
            REVERSING: IN_PROGRESS if stop.is_reverse else TURNING,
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
            (FINISHING, RELEASING): unless_blocked(stopping),
            REVERSING: stopping,
            STOPPED: stopped,
            (DETACHING, DELETING): cell,
        },
    )


Trigger = Verb | TopicDisposal | Edit | StepResult

TABLE: Mapping[Trigger, Mapping[Phase, Cell]] = {
    Edit.UPDATE: _while_mirrored(Special.SAME),
    Verb.PAUSE: _while_mirrored(If(lambda mirror: mirror.paused, Unchanged("it was paused already"), Special.SAME)),
    Verb.RESUME: _while_mirrored(If(lambda mirror: mirror.paused, Special.SAME, Unchanged("it was not paused"))),
    Verb.REBUILD: _while_mirrored(
        Unchanged("it is not being mirrored"), {(SEEDING, ACTIVE): CLEARING, (CLEARING, CREATING): IN_PROGRESS}
    ),
    Verb.PROMOTE: _orderly_stop(Verb.PROMOTE),
    Verb.REVERSE_AND_START: _failback(_orderly_stop(Verb.REVERSE_AND_START)),
    Verb.REVERSE_AND_PAUSE: _failback(_orderly_stop(Verb.REVERSE_AND_PAUSE)),
    Verb.CANCEL: _row(
        _NOT_PROMOTING,
        {
            PROMOTING: ACTIVE,
            ACTIVE: Unchanged("it was not being promoted or reversed"),
            (FINISHING, RELEASING): _TOO_LATE,
        },
    ),
    Verb.FAILOVER: _row(
        FINISHING,
        {
            CLEARING: _BEING_CLEARED,
            CREATING: _NOTHING_COPIED,
            COMPARING: _NOT_ADOPTED,
            (FINISHING, RELEASING): If(lambda mirror: mirror.is_being_reversed, Special.SAME, IN_PROGRESS),
            STOPPED: If(
                lambda mirror: mirror.stop is Verb.FAILOVER, Unchanged("it was a normal topic already"), _STOPPED
            ),
            DETACHING: If(can_take_back, Special.AS_BEFORE, _LEAVING),
            DELETING: _LEAVING,
        },
    ),
    Verb.ACKNOWLEDGE: _row(_NOT_STOPPED, {STOPPED: Special.SAME}),
    Verb.UNBLOCK: _row(
        Unchanged("its producers were not blocked"),
        {
            (PROMOTING, FINISHING, RELEASING, REVERSING): _STOPPING,
            STOPPED: If(
                lambda mirror: mirror.producer_block, Special.SAME, Unchanged("its producers were not blocked")
            ),
        },
    ),
    Verb.RESTORE: _failback(
        _row(
            _NOT_STOPPED,
            {
                STOPPED: CLEARING,
                (CLEARING, CREATING, CONTINUING, SEEDING): If(
                    lambda mirror: mirror.is_restoring, IN_PROGRESS, _NOT_STOPPED
                ),
                # A mirror topic has a start of its own if it was created for a failback.
                ACTIVE: If(
                    lambda mirror: mirror.is_restoring,
                    IN_PROGRESS,
                    If(lambda mirror: mirror.origin.start, Unchanged("it was restored already"), _NOT_STOPPED),
                ),
            },
        )
    ),
    Verb.UNDO: _row(
        If(lambda mirror: mirror.is_restoring, IN_PROGRESS, Unchanged("it was not failed over")),
        {
            STOPPED: If(lambda mirror: mirror.stop is Verb.FAILOVER, CLEARING, _PROMOTED),
            (FINISHING, RELEASING): _STOPPING,
            (DETACHING, DELETING): _LEAVING,
        },
    ),
    Verb.REPAIR: _row(_NOT_REPAIRABLE, {ACTIVE: Special.SAME, STOPPED: _WAS_STOPPED}),
    # A mirror on the remote cluster can always be kept, because that cluster may be gone permanently.
    TopicDisposal.KEEP_TOPIC: _removal(
        If(is_remote, DETACHING, If(_has_fillers, DELETING, DETACHING)),
        stopped=DETACHING,
        stopping=If(is_remote, DETACHING, _STOPPING),
    ),
    TopicDisposal.DELETE_TOPIC: _removal(
        If(_replaces_normal_topic, _HAS_OTHER_DATA, DELETING), stopped=_HAS_OTHER_DATA
    ),
    TopicDisposal.DELETE_TOPIC_WITH_DATA: _removal(DELETING, stopped=DELETING),
    StepResult.CLEARED: {CLEARING: CREATING},
    StepResult.SOURCE_REPLACED: {CREATING: CLEARING},
    StepResult.CREATED: {CREATING: ACTIVE},
    StepResult.CREATED_WITH_FILLERS: {CREATING: SEEDING},
    StepResult.ATTACHED: {CREATING: ACTIVE},
    StepResult.ATTACHED_WITH_OLDER_RECORDS: {CREATING: CONTINUING},
    StepResult.FOUND: {CREATING: COMPARING},
    StepResult.COMPARED: {COMPARING: CONTINUING},
    StepResult.KEPT: {CLEARING: CONTINUING},  # In the transaction of the command, so nothing is deleted.
    StepResult.SEEDED: {SEEDING: ACTIVE},
    StepResult.ABANDONED: {PROMOTING: ACTIVE},
    StepResult.CAUGHT_UP: {PROMOTING: FINISHING},  # The point of no return.
    StepResult.FINISHED: {FINISHING: RELEASING},
    StepResult.RELEASED: {RELEASING: STOPPED},
    StepResult.TURNED: {RELEASING: REVERSING},
    StepResult.PREPARED: {REVERSING: ACTIVE, CONTINUING: ACTIVE},
    StepResult.REFUSED: dict.fromkeys((CLEARING, DETACHING, DELETING), Special.BEFORE),
}
"""The next phase. Commands have a cell for every phase. A step is stored only in the phase in which it ran."""


def outcome(mirror: MirrorTopic, trigger: Trigger) -> Phase | Unchanged:
    """Return the phase in which a mirror topic is after a command or a step, or why a command has nothing to do.

    Raises:
        FailedPreconditionError: The command is not possible now.
    """
    match cell := _cell(mirror, trigger):
        case Refusal():
            raise error_of(mirror, cell)
        case Special.SAME:
            return mirror.phase
        case Special.BEFORE:
            return mirror.before.phase if mirror.before is not None else ACTIVE
        case Special.AS_BEFORE:
            return outcome(mirror.before or mirror, trigger)
    return cell


def changes(mirror: MirrorTopic, command: Trigger) -> bool:
    """Return whether a command is possible now, and has something to do."""
    return not isinstance(_cell(mirror, command), (Refusal, Unchanged))


def _cell(mirror: MirrorTopic, trigger: Trigger) -> Phase | Unchanged | Refusal | Special:
    cell = TABLE[trigger][mirror.phase]
    while isinstance(cell, If):
        cell = cell.then if cell.condition(mirror) else cell.otherwise
    return cell


def error_of(mirror: MirrorTopic, refusal: Refusal) -> FailedPreconditionError:
    """Return the error for a refusal, with the values of a mirror topic."""
    return FailedPreconditionError(refusal.text.format(m=mirror), field="name", reason=refusal.reason)
