"""Decisions of `failover` and `failback` in states that a story rarely meets. They need no stand-in."""

from dataclasses import is_dataclass

import pytest

from clusterlink_engine.base.errors import FailedPreconditionError, Side
from clusterlink_engine.checks.actions import FAILBACK, UNDO
from clusterlink_engine.model import replays
from clusterlink_engine.model.common_end import Common
from clusterlink_engine.model.continuation import Continuation, LogPair
from clusterlink_engine.model.link_scope import LinkScope
from clusterlink_engine.model.links import Direction, LinkMode
from clusterlink_engine.model.mirrors import MAX_NEW_COPIES, Phase, SourceAtFailover, Stopping
from clusterlink_engine.model.operations import Confirmation, Operation, checksum
from clusterlink_engine.model.record_sets import Cause, RecordCount, RecordSet
from clusterlink_engine.operations import findings
from clusterlink_engine.operations.decisions import adoptions, failback, failover, restores
from clusterlink_engine.operations.decisions.failback import Consent
from clusterlink_engine.operations.facts import ComparedTopic, FailoverOutlook, TopicsAtWork
from clusterlink_engine.operations.plan import UNFINISHED, OperationPlan, TopicResult
from clusterlink_engine.operations.words import long
from clusterlink_proto.operations.table import Verb
from tests.support.routes import route_now
from tests.support.stored import LINK, mirror_topic

_BACK = frozenset({checksum("t", Direction.LOCAL_TO_REMOTE)})


def _mirror(phase, stop=None, name="t"):
    source = SourceAtFailover(failed_over_at=2000) if stop is Verb.FAILOVER else None
    stopping = Stopping(stop=stop, source_at_failover=source)
    return mirror_topic(name).model_copy(update={"phase": phase, "stopping": stopping, "end_offsets": {0: 10}})


_FAILED_OVER = _mirror(Phase.STOPPED, Verb.FAILOVER)


def _route(phase="READY", **changes):
    return route_now(phase).route.model_copy(update={"link": "l", **changes})


def _scope(mirror, *routes, mode=LinkMode.BIDIRECTIONAL):
    return LinkScope(LINK.model_copy(update={"mode": mode}), [mirror], routes)


def _request(**confirmed):
    return Operation(kind=Verb.FAILBACK, link="l", resumes=True, confirmation=Confirmation(**confirmed))


@pytest.mark.parametrize(
    ("mirror", "routes"),
    [
        (_mirror(Phase.ACTIVE), [_route("FENCING")]),
        (_mirror(Phase.ACTIVE), [_route("PREPARING")]),
        (_mirror(Phase.PROMOTING, Verb.REVERSE_AND_START), []),
        (_mirror(Phase.FINISHING, Verb.FAILOVER), []),
    ],
)
def test_a_failback_does_not_wait_to_undo_a_move_that_its_preview_lacks(mirror, routes):
    scope = _scope(mirror, *routes)
    with pytest.raises(FailedPreconditionError, match="is moving to the local cluster"):
        failback.admitted(_request(), scope, Consent.PREVIEW, 3000)
    assert FAILBACK.command_if_accepted(scope) == ""


def test_a_failback_restores_only_what_was_failed_over_before_its_confirmation():
    scope = _scope(_FAILED_OVER)
    assert failback.admitted(_request(at=3000, topics=_BACK), scope, Consent.CONFIRMED, 4000).scope.stopped == [
        _FAILED_OVER
    ]
    with pytest.raises(FailedPreconditionError, match="came after it was confirmed"):
        failback.admitted(_request(at=1000, topics=_BACK), scope, Consent.CONFIRMED, 4000)


@pytest.mark.parametrize(
    ("topics", "mode", "what"),
    [
        (frozenset(), LinkMode.BIDIRECTIONAL, 'the mirror topic "t"'),
        (_BACK, LinkMode.DESTINATION, "the change of the mode"),
    ],
)
def test_a_failback_does_nothing_that_its_preview_lacks(topics, mode, what):
    with pytest.raises(FailedPreconditionError, match=f"its preview did not have {what}"):
        failback.admitted(_request(at=3000, topics=topics), _scope(_FAILED_OVER, mode=mode), Consent.CONFIRMED, 4000)


@pytest.mark.parametrize(
    ("scope", "advised"),
    [
        (_scope(_FAILED_OVER), (True, True)),
        (_scope(_FAILED_OVER, _route(active=Side.LOCAL)), (True, False)),
        (_scope(_FAILED_OVER, _route(active=Side.REMOTE)), (False, True)),
        (_scope(_FAILED_OVER, _route(active=Side.LOCAL, topics=("other",))), (True, True)),
        (_scope(_mirror(Phase.STOPPED, Verb.PROMOTE)), (False, False)),
        (_scope(_FAILED_OVER.model_copy(update={"renamed": True})), (False, True)),
        (_scope(_FAILED_OVER)._replace(replaced_sources={"t"}), (True, False)),
    ],
)
def test_a_failback_and_an_undo_are_advised_only_if_they_are_accepted(scope, advised):
    assert (bool(FAILBACK.command_if_accepted(scope)), bool(UNDO.command_if_accepted(scope))) == advised


def _compared(name, end):
    log = LogPair(start=0, end=end, source_start=0, source_end=10, expected=10, common=Common(10, 9, differs=False))
    return ComparedTopic(_mirror(Phase.STOPPED, Verb.FAILOVER, name), Side.REMOTE, Continuation({0: log}))


def test_only_the_topics_of_the_preview_may_be_deleted_and_only_some_at_a_time():
    topics = [_compared("equal", 10), *(_compared(f"lost-{number}", 15) for number in range(MAX_NEW_COPIES + 2))]
    request = _request().model_copy(update={"confirmation": restores.confirming(Confirmation(), _request(), topics)})
    mirrors = [topic.mirror for topic in topics]
    accepted = {name: command.accepted for name, command in restores.candidates(request, mirrors, mirrors).items()}
    assert accepted.pop("equal")[:2] == ({0: 10}, False)
    assert [each[:2] for each in accepted.values()] == [({0: 15}, True)] * MAX_NEW_COPIES


def test_a_route_without_mirror_topics_does_not_prevent_a_failover():
    scope = _scope(_mirror(Phase.ACTIVE), _route(topics=("deleted",)))
    request = Operation(kind=Verb.LINK_FAILOVER, link="l")
    assert failover.route_steps(request, scope) == []
    facts = FailoverOutlook(0, [], "", {}, TopicsAtWork())
    plan = failover.preview(request, scope, OperationPlan(results={"t": TopicResult()}), facts, 0)
    assert [step.names for step in plan.steps] == [("t",)]
    assert plan.warnings == [findings.EmptyRoute("apps")]


def test_an_adoption_whose_dry_run_has_not_ended_is_not_confirmed():
    results = {"shown": TopicResult(), "slow": TopicResult(UNFINISHED, "This takes longer.", is_pending=True)}
    assert adoptions.preview(results, None, 1).confirmation.topics == {checksum("shown", Direction.REMOTE_TO_LOCAL)}


_DAY, _WEEK = ({"retention.ms": str(days * 86_400_000), "message.timestamp.type": "CreateTime"} for days in (1, 7))


@pytest.mark.parametrize(
    ("fields", "is_advised"),
    [
        ({"desired": _WEEK}, True),
        ({"desired": _DAY}, False),
        ({"desired": {"retention.ms": _WEEK["retention.ms"]}}, False),  # Its source is a mirror.
        ({"remote_config": _DAY}, False),
        ({"desired": _DAY, "retention_ms": 86_400_000, "remote_config": _WEEK}, True),
        ({"desired": _DAY, "paused": True}, True),
    ],
)
def test_the_advice_for_a_replay_knows_the_retention_of_the_source(fields, is_advised):
    names = dict.fromkeys(("name", "mirror_topic", "source_topic", "topic", "topic_id"), "t")
    lost = RecordSet(**names, link="l", side=Side.REMOTE, cause=Cause.RESTORE, tally=RecordCount(1, max_timestamp=1))
    target = replays.ReplayTarget.as_stored(mirror_topic(phase=Phase.ACTIVE, **fields))
    assert (not replays.obstacle([lost], target, now=23 * 3_600_000)) is is_advised


def test_each_kind_of_finding_has_words():
    kinds = [kind for kind in findings.Found.__subclasses__() if is_dataclass(kind)]
    assert len(kinds) > 40
    assert [kind for kind in kinds if kind not in long.text.registry] == []
    assert [notice for notice in findings.Notice if not long.text(notice)] == [findings.Notice.NONE]
