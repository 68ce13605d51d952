"""How the engine judges the mirror topics of an operation, also if another command changes them."""

import pytest

from clusterlink_engine.checks.facts.described import Described
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.operations import Confirmation, Operation
from clusterlink_engine.model.states import MirrorTopicState
from clusterlink_engine.operations.decisions.progress import Tracker, foreseen, target_of
from clusterlink_engine.operations.plan import OperationState, TopicResult
from clusterlink_engine.operations.words import long
from clusterlink_proto.follow import Pace
from clusterlink_proto.operations.table import Verb

_REMOTE = Direction.LOCAL_TO_REMOTE


def _topic(state="ACTIVE", name="t", **fields):
    return Described(name, state=MirrorTopicState[state], **fields)


def _tracker(kind, *before, has_started=True, **options):
    operation = Operation(name="", kind=kind, confirmation=Confirmation(at=5), **options)
    return Tracker(operation, {one.name: target_of(operation, one) for one in before}, {}, has_started=has_started)


@pytest.mark.parametrize(
    ("kind", "now", "reason"),
    [
        (Verb.FAILOVER, _topic("PENDING_STOPPED", stop=Verb.FAILOVER), "UNFINISHED"),
        (Verb.FAILOVER, _topic("STOPPED", stop=Verb.FAILOVER), ""),
        (Verb.PROMOTE, _topic("STOPPED", stop=Verb.PROMOTE), ""),
        (Verb.PROMOTE, _topic("STOPPED", stop=Verb.FAILOVER), "CANCELLED"),
        (Verb.PROMOTE, _topic(), "CANCELLED"),
        (Verb.PROMOTE, _topic("FAILED", error="FOREIGN_WRITE", error_message="x"), "FOREIGN_WRITE"),
        (Verb.PROMOTE, None, "MIRROR_TOPIC_NOT_FOUND"),
        (Verb.REVERSE_AND_START, _topic("PENDING_SYNCHRONIZE", stop=Verb.REVERSE_AND_START), "UNFINISHED"),
        (Verb.REVERSE_AND_START, _topic("PENDING_MIRROR", direction=_REMOTE), "UNFINISHED"),
        (Verb.REVERSE_AND_START, _topic(direction=_REMOTE), ""),
        (Verb.REVERSE_AND_START, _topic(), "CANCELLED"),
        (Verb.REVERSE_AND_START, _topic("STOPPED", stop=Verb.FAILOVER), "CANCELLED"),
    ],
)
def test_another_command_may_have_changed_what_was_begun(kind, now, reason):
    tracker = _tracker(kind, _topic())
    assert tracker.look({"t": now} if now else {}) == []
    assert tracker.results["t"].reason == reason


@pytest.mark.parametrize(
    ("kind", "before", "now"),
    [
        (Verb.FAILOVER, _topic(), _topic(direction=_REMOTE)),
        (Verb.RESTORE, _topic("STOPPED"), _topic("STOPPED", direction=_REMOTE)),
        (Verb.RESTORE, _topic("STOPPED"), _topic("STOPPED", failed_over_at=6)),
    ],
)
def test_a_topic_that_has_changed_since_the_preview_is_left_alone(kind, before, now):
    tracker = _tracker(kind, before, has_started=False)
    assert tracker.look({"t": now}) == []
    assert (tracker.plan().state, tracker.plan().reason) == (OperationState.FAILED, "NOT_CONFIRMED")


@pytest.mark.parametrize(("is_together", "ready"), [(False, ["a"]), (True, [])])
def test_a_promote_can_wait_for_the_first_copy(is_together, ready):
    topics = {"a": _topic(name="a"), "b": _topic("SEEDING", "b", state_detail="seeding")}
    tracker = _tracker(Verb.PROMOTE, *topics.values(), has_started=False, waits_for_copy=True, is_together=is_together)
    assert tracker.look(topics) == ready
    assert (tracker.plan().stage, long.text(tracker.plan().status)) == (
        "COPYING",
        "waiting for 2 of 2 mirror topics; b: seeding",
    )


def test_a_command_can_be_repeated_for_topics_that_are_stopped_already():
    def reason(kind, topic, found):
        return foreseen(Operation(name="", kind=kind), topic, found).reason

    refused = TopicResult("MIRROR_TOPIC_STOPPED", "It is stopped.")
    assert reason(Verb.FAILOVER, _topic("STOPPED", stop=Verb.PROMOTE), refused) == ""
    assert reason(Verb.PROMOTE, _topic("STOPPED", stop=Verb.FAILOVER), refused), "records may be missing"
    assert reason(Verb.PROMOTE, _topic("PENDING_STOPPED", stop=Verb.PROMOTE), TopicResult(note="x")) == "UNFINISHED"


def test_progress_is_a_line_for_each_stage_and_one_in_each_interval():
    assert [*map(Pace().is_due, "aabb")] == [True, False, True, False]
    assert [*map(Pace(0).is_due, "aa")] == [True, True]
