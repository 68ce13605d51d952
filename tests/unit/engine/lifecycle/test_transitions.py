"""The table of the state machine, through every record that commands and steps can produce."""

from functools import cache, partial

import pytest

from clusterlink_engine.base.errors import FailedPreconditionError
from clusterlink_engine.model import transition_table, transitions
from clusterlink_engine.model.common_end import Common
from clusterlink_engine.model.continuation import Continuation, LogPair
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import (
    JointStop,
    MirrorTopic,
    PartitionProgress,
    Phase,
    SourceAtFailover,
    StopOptions,
    TopicDisposal,
)
from clusterlink_engine.model.seeds import Seed
from clusterlink_engine.model.transition_table import TABLE, VALID_IN, Edit, StepResult, Unchanged
from clusterlink_engine.model.treatment import Treatment
from clusterlink_engine.state import records
from clusterlink_proto.operations.table import Verb
from tests.support.stored import mirror_topic

_SOURCE = SourceAtFailover(ends={0: 12})
_BLOCK = {"max.message.bytes": "1000"}
_JOINT_STOP = JointStop(id="c", size=2)
_EQUAL = Continuation(
    {0: LogPair(start=0, end=12, source_start=0, source_end=12, expected=12, common=Common(12, 11, differs=False))}
)


def _stop(stop, options=None, **more):
    return partial(transitions.stop_when_equal, stop=stop, options=options or StopOptions(), **more)


_COMMANDS = {
    Edit.UPDATE: partial(transitions.update, config={}),
    Verb.PAUSE: transitions.pause,
    Verb.RESUME: transitions.resume,
    Verb.REBUILD: lambda mirror: transitions.rebuild(mirror, mirror.source_topic_id),
    Verb.PROMOTE: _stop(Verb.PROMOTE, StopOptions(blocks_producers=True)),
    Verb.REVERSE_AND_START: _stop(Verb.REVERSE_AND_START, joint_stop=_JOINT_STOP),
    Verb.REVERSE_AND_PAUSE: _stop(Verb.REVERSE_AND_PAUSE),
    Verb.CANCEL: transitions.cancel,
    Verb.FAILOVER: partial(transitions.fail_over, source=_SOURCE),
    Verb.UNBLOCK: transitions.unblock,
    Verb.ACKNOWLEDGE: lambda mirror: transitions.acknowledge(mirror, {0: 7}),
    Verb.RESTORE: partial(
        transitions.restore, start="earliest", replaces="s", partition_count=1, replication_factor=1, source_config={}
    ),
    Verb.UNDO: partial(transitions.undo, replaces="m", partition_count=1),
    Verb.REPAIR: partial(transitions.repair, treatment=Treatment.keeping(_EQUAL), now=0, warnings={}),
    **{disposal: partial(transitions.remove, disposal=disposal) for disposal in TopicDisposal},
}

_CREATED = partial(transitions.created, topic_id="m", replication_factor=1, first_offsets={}, desired={})
_RESULTS = {
    StepResult.CLEARED: lambda mirror: transitions.cleared(mirror, mirror.source_topic_id, 1),
    StepResult.SOURCE_REPLACED: transitions.source_replaced,
    StepResult.CREATED: partial(_CREATED, seed=None),
    StepResult.CREATED_WITH_FILLERS: partial(_CREATED, seed=Seed(has_head=True)),
    StepResult.ATTACHED: partial(transitions.attached, found=_EQUAL, topic_id="m", replication_factor=1, desired={}),
    StepResult.ATTACHED_WITH_OLDER_RECORDS: partial(
        transitions.attached, found=_EQUAL, topic_id="m", replication_factor=1, desired={}, has_older_records=True
    ),
    StepResult.FOUND: partial(
        transitions.adopting, found=_EQUAL, topic_id="m", replication_factor=1, desired={}, kept_retention={}
    ),
    StepResult.COMPARED: transitions.compared,
    StepResult.KEPT: partial(transitions.in_place, treatment=Treatment.keeping(_EQUAL), now=0, desired={}, warnings={}),
    StepResult.SEEDED: transitions.seeded,
    StepResult.ABANDONED: transitions.abandoned,
    StepResult.CAUGHT_UP: partial(transitions.caught_up, ends={}, warnings={}),
    StepResult.FINISHED: partial(transitions.finished, ends={}, leaderless=(), warnings={}),
    StepResult.RELEASED: transitions.released,
    StepResult.TURNED: partial(transitions.turned, replication_factor=1, source_config={}, desired={}, warnings={}),
    StepResult.PREPARED: partial(transitions.prepared, desired={}),
    StepResult.REFUSED: transitions.refused,
}

# Results after which an operation has failed, or that only a new mirror topic has.
_SETBACKS = {
    StepResult.ABANDONED,
    StepResult.REFUSED,
    StepResult.SOURCE_REPLACED,
    StepResult.ATTACHED,
    StepResult.ATTACHED_WITH_OLDER_RECORDS,
    StepResult.FOUND,
}


def _steps(mirror, leaving_out=()):
    """Yield what the reconciler can make of a record with one write."""
    impossible = {StepResult.RELEASED if mirror.is_being_reversed else StepResult.TURNED}
    if not mirror.is_restoring:
        impossible.add(StepResult.KEPT)
    for result, step in _RESULTS.items():
        if mirror.phase in TABLE[result] and result not in impossible and result not in leaving_out:
            yield step(mirror)
    if mirror.phase is Phase.PROMOTING and mirror.needs_block:
        yield mirror.changed(producer_block=_BLOCK)
    if not mirror.needs_block:
        yield mirror.changed(producer_block={})
    if mirror.is_restoring and mirror.phase in (Phase.ACTIVE, Phase.STOPPED):
        yield mirror.changed(replacement=type(mirror.replacement)())


def _try(command, mirror):
    try:
        return _COMMANDS[command](mirror)
    except FailedPreconditionError as error:
        return error


def _closure(first, successors):
    found, waiting = {}, [first]
    while waiting:
        mirror = waiting.pop()
        if (key := _essence(mirror)) not in found:
            found[key] = mirror
            waiting += [one for one in successors(mirror) if isinstance(one, MirrorTopic)]
    return list(found.values())


def _essence(mirror):
    """Return what the table can depend on. Otherwise the histories in `before` would never end."""
    before = mirror.before and (mirror.before.phase, mirror.before.stop, mirror.before.topic_id == mirror.topic_id)
    facts = (
        mirror.paused,
        mirror.is_restoring,
        mirror.needs_block,
        mirror.producer_block,
        mirror.origin.start,
        mirror.joint_stop,
    )
    return mirror.phase, mirror.stop, mirror.direction, before, *map(bool, facts)


@cache
def _reachable():
    return _closure(
        mirror_topic(topic_id=""), lambda one: [*_steps(one), *(_try(command, one) for command in _COMMANDS)]
    )


def test_the_test_knows_every_trigger_and_reaches_every_phase():
    assert [*_RESULTS] == [*StepResult]
    assert TABLE.keys() == {*_COMMANDS, *_RESULTS}
    assert {mirror.phase for mirror in _reachable()} == set(Phase)


@pytest.mark.parametrize("phase", Phase)
@pytest.mark.parametrize("command", _COMMANDS, ids=lambda command: command.name)
def test_every_command_has_a_clear_outcome_in_every_phase(command, phase):
    for mirror in (one for one in _reachable() if one.phase is phase):
        found = _try(command, mirror)
        if isinstance(found, FailedPreconditionError):
            assert '"t"' in str(found)
            assert found.reason.isupper()
        elif isinstance(found, Unchanged):
            assert found.note
        else:
            assert found != mirror, "a command that changes nothing says so"
            assert found.phase is transition_table.outcome(mirror, command)


@pytest.mark.parametrize("command", _COMMANDS, ids=lambda command: command.name)
def test_a_command_can_be_repeated_in_every_phase_that_it_has_caused(command):
    is_deletion = command.name in TopicDisposal.__members__
    caused = {}
    for mirror in _reachable():
        if isinstance(begun := _try(command, mirror), MirrorTopic) and _essence(begun) not in caused:
            later = [begun] if command in (Edit.UPDATE, Verb.PAUSE, Verb.RESUME) else None
            caused |= {_essence(one): one for one in later or _closure(begun, partial(_steps, leaving_out=_SETBACKS))}
    assert caused or command is Edit.UPDATE
    for mirror in caused.values():
        again = _try(command, mirror)
        # After the end of a reverse or rebuild, only the direction or a failure tells a repetition from a new request.
        is_new_request = mirror.phase in (Phase.ACTIVE, Phase.SEEDING) and command.name.startswith(
            ("REVERSE", "REBUILD")
        )
        is_new_request |= command is Verb.REPAIR  # The same holds for a repair.
        assert isinstance(again, MirrorTopic if is_new_request else Unchanged), (mirror, again)
        assert not is_deletion or mirror.phase in (Phase.DETACHING, Phase.DELETING)


@pytest.mark.parametrize("stop", [Verb.REVERSE_AND_START, Verb.REVERSE_AND_PAUSE])
def test_a_reverse_with_a_direction_is_never_reversed_back(stop):
    there, back = (_stop(stop, to=direction) for direction in (Direction.LOCAL_TO_REMOTE, Direction.REMOTE_TO_LOCAL))
    assert back(mirror_topic(phase="ACTIVE")) == Unchanged(
        "it has the direction REMOTE_TO_LOCAL already; to swap it back, give the direction LOCAL_TO_REMOTE"
    )
    later = _closure(there(mirror_topic(phase="ACTIVE")), partial(_steps, leaving_out=_SETBACKS))
    assert {mirror.phase for mirror in later} == {
        Phase.PROMOTING,
        Phase.FINISHING,
        Phase.RELEASING,
        Phase.REVERSING,
        Phase.ACTIVE,
    }
    for mirror in later:
        assert isinstance(there(mirror), Unchanged)
        if mirror.phase is not Phase.ACTIVE:
            with pytest.raises(FailedPreconditionError):
                back(mirror)


def test_fields_are_empty_outside_their_phases_and_every_record_can_be_stored():
    for mirror in _reachable():
        for name, phases in VALID_IN.items():
            assert mirror.phase in phases or getattr(mirror, name) == MirrorTopic.model_fields[name].default
        assert records.decode("mirror/t", records.encode("mirror/t", mirror)) == mirror


def test_whatever_has_records_can_be_failed_over_without_its_source():
    """No step on the way from there needs the source."""
    for mirror in _reachable():
        if mirror.phase not in (
            Phase.CLEARING,
            Phase.CREATING,
            Phase.COMPARING,
            Phase.DETACHING,
            Phase.DELETING,
            Phase.STOPPED,
        ):
            found = transitions.fail_over(mirror, _SOURCE)
            after = mirror if isinstance(found, Unchanged) else found
            assert (after.phase in (Phase.FINISHING, Phase.RELEASING), after.is_being_reversed) == (True, False)


def test_no_transition_loses_the_settings_that_release_producers():
    for mirror in (one for one in _reachable() if one.producer_block):
        for command in _COMMANDS:
            found = _try(command, mirror)
            # The blocked topic is deleted, or is the mirror itself and gets its own settings.
            is_obsolete = command is Verb.RESTORE or mirror.phase is Phase.REVERSING
            assert not isinstance(found, MirrorTopic) or found.producer_block or is_obsolete, (command, mirror)


@pytest.mark.parametrize("paused", [True, False])
@pytest.mark.parametrize("end", [transitions.cancel, transitions.abandoned])
def test_a_cancelled_promote_leaves_the_mirror_topic_as_it_was(end, paused):
    before = mirror_topic(phase="ACTIVE", paused=paused)
    promoting = _stop(Verb.PROMOTE, StopOptions(quiet_ms=5), joint_stop=_JOINT_STOP)(before)
    assert not promoting.paused
    assert end(_stop(Verb.PROMOTE, StopOptions(ignores_groups=True))(promoting)) == before


def test_a_repeated_promote_adds_its_options():
    first = _stop(Verb.PROMOTE, StopOptions(quiet_ms=5))(mirror_topic(phase="ACTIVE"))
    assert isinstance(_stop(Verb.PROMOTE)(first), Unchanged)
    assert _stop(Verb.PROMOTE, StopOptions(ignores_groups=True))(first).stopping.options == StopOptions(
        quiet_ms=5, ignores_groups=True
    )


def test_a_failover_takes_the_place_of_a_detach_that_waits_for_a_partition():
    promoting = mirror_topic(phase="PROMOTING", stop="PROMOTE", end_offsets={0: 3})
    found = transitions.fail_over(transitions.remove(promoting, TopicDisposal.KEEP_TOPIC), _SOURCE)
    assert found == mirror_topic(phase="FINISHING", stop="FAILOVER", source_at_failover=_SOURCE)


def test_a_failover_after_the_turn_gives_the_blocked_topic_its_own_settings():
    found = transitions.fail_over(mirror_topic(phase=Phase.REVERSING, producer_block=_BLOCK, desired=_BLOCK), _SOURCE)
    assert (found.phase, found.producer_block, found.desired) == (Phase.FINISHING, {}, _BLOCK)


def test_a_failover_of_a_sealed_mirror_topic_does_not_look_at_it_again():
    """It replaces a reverse that waits for the guard. Other clients may write to the topic already."""
    found = transitions.fail_over(
        mirror_topic(phase="RELEASING", stop="REVERSE_AND_START", end_offsets={0: 5}), _SOURCE
    )
    assert (found.phase, found.stop, found.end_offsets) == (Phase.RELEASING, Verb.FAILOVER, {0: 5})


@pytest.mark.parametrize("phase", [Phase.CREATING, Phase.SEEDING])
def test_a_topic_with_fillers_is_not_kept_because_its_deletion_takes_long(phase):
    deleting = transitions.remove(mirror_topic(phase=phase), TopicDisposal.DELETE_TOPIC)
    assert transition_table.outcome(deleting, TopicDisposal.KEEP_TOPIC) is Phase.DELETING


@pytest.mark.parametrize("direction", Direction)
@pytest.mark.parametrize("phase", [Phase.CREATING, Phase.SEEDING, Phase.ACTIVE])
def test_the_previews_know_whether_a_topic_is_kept(phase, direction):
    mirror = mirror_topic(phase=phase, direction=direction, paused=True)
    assert transition_table.is_incomplete(mirror) == (
        transition_table.outcome(mirror, TopicDisposal.KEEP_TOPIC) is Phase.DELETING
    )


def test_a_topic_that_is_attached_again_keeps_its_head():
    progress = [PartitionProgress(name="t/0", topic_id="m", fillers=each) for each in ((0, 3), (0, 0), (7, 9))]
    facts = {"topic_id": "m", "found": _EQUAL, "replication_factor": 1, "desired": {}}
    attached = transitions.attached(mirror_topic(phase=Phase.CREATING), progress=progress, **facts)
    assert attached.origin.first_offsets == {0: 3}


@pytest.mark.parametrize("is_same", [True, False])
def test_a_rebuild_keeps_a_restore_only_for_the_same_source_topic(is_same):
    rebuilt = transitions.rebuild(
        mirror_topic(phase="ACTIVE", restoring=True, end_offsets={0: 5}), "s" if is_same else "new"
    )
    assert (rebuilt.phase, rebuilt.is_restoring, bool(rebuilt.end_offsets)) == (Phase.CLEARING, is_same, is_same)


def test_a_failover_before_a_trim_leaves_the_range_visible():
    tail = Continuation(
        {0: LogPair(start=0, end=20, source_start=0, source_end=12, expected=12, common=Common(12, 11, differs=False))}
    )
    undone = _COMMANDS[Verb.UNDO](mirror_topic(phase="STOPPED", stop="FAILOVER"))
    trimming = transitions.in_place(undone, Treatment.trimming(tail), 0, desired={}, warnings={})
    assert not trimming.visible_ranges
    assert [each[:2] for each in transitions.fail_over(trimming, _SOURCE).visible_ranges[0]] == [(12, 20)]


def test_a_promote_cannot_be_undone():
    with pytest.raises(FailedPreconditionError, match="only a failover can be undone"):
        _COMMANDS[Verb.UNDO](mirror_topic(phase="STOPPED", stop="PROMOTE"))
