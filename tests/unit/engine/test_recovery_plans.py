"""Plans of `failover` and `failback` in states that a drill rarely meets."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from clusterlink_engine.base.aio import CallerTurns, Tasks
from clusterlink_engine.base.errors import FailedPreconditionError
from clusterlink_engine.checks.copy_estimates import Estimated
from clusterlink_engine.checks.facts.described import Described
from clusterlink_engine.lifecycle.commands.bulk_changes import BulkChanges
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.lifecycle.status.continuations import TopicPair
from clusterlink_engine.model.continuation import Continuation
from clusterlink_engine.model.links import Direction, LinkMode
from clusterlink_engine.model.mirrors import Phase, SourceAtFailover, Stopping
from clusterlink_engine.model.operations import Confirmation, Operation, checksum
from clusterlink_engine.model.record_totals import RecordTotal
from clusterlink_engine.model.states import MirrorTopicState, WriteGuardMethod
from clusterlink_engine.operations.failback import Failback
from clusterlink_engine.operations.failover import LinkFailover
from clusterlink_engine.operations.last_copies import Return
from clusterlink_engine.operations.previews import Preview
from clusterlink_engine.operations.services import LeaderServices
from clusterlink_proto.operations.table import Verb
from tests.support.routes import route_now
from tests.support.stored import LINK, mirror_topic, state_of

_BACK = frozenset({checksum("t", Direction.LOCAL_TO_REMOTE)})


def _mirror(phase, stop=None):
    source = SourceAtFailover(failed_over_at=2000) if stop is Verb.FAILOVER else None
    return mirror_topic().model_copy(
        update={"phase": phase, "stopping": Stopping(stop=stop, source_at_failover=source)}
    )


def _route(phase="READY", **changes):
    return route_now(phase).route.model_copy(update={"link": "l", **changes})


class _Clusters:
    """Stand-in for the parts that ask a cluster. Both clusters respond, and no former source exists any more."""

    def __init__(self, state, refusal):
        self._state, self._refusal = state, refusal

    def _outcome(self, name):
        missing = TopicPair(SimpleNamespace(), None, SimpleNamespace(), Continuation({}, obstacle="it does not exist"))
        return Outcome(name, self._state.mirrors[name], pair=missing)

    async def require_stopped(self, *_):
        pass

    async def preview(self, mirror, _):
        return self._outcome(mirror.name)

    async def run(self, _, name, **__):
        if self._refusal:
            raise self._refusal
        return self._outcome(name)

    async def failover(self, names, *_, **__):
        return [Outcome(name, self._state.mirrors[name]) for name in names]

    async def described(self, names):
        return {name: Described(name, state=MirrorTopicState.ACTIVE) for name in names}

    async def of_change(self, *_):
        return Preview()

    async def estimate(self, _):
        return Estimated(None, ["No response."])


def _services(mirror, *routes, refusal=None, mode=LinkMode.BIDIRECTIONAL):
    """Return services with a real state, and the real commands for many mirror topics."""
    state, _ = state_of(mirror, link=LINK.model_copy(update={"mode": mode}), routes=routes)
    clusters = _Clusters(state, refusal)
    changes = BulkChanges(state, None, clusters, clusters, None, None, None, CallerTurns(), Tasks(pytest.fail))
    return LeaderServices(
        state=state,
        links=SimpleNamespace(update=AsyncMock()),
        changes=changes,
        launch=None,
        descriptions=SimpleNamespace(of=clusters.described, guard=SimpleNamespace(method=WriteGuardMethod.ACL)),
        previews=clusters,
        estimates=SimpleNamespace(of=clusters.estimate),
        lags=None,
        last_copies=None,
        overview=None,
        local_servers=(),
    )


def _failback(services, **confirmed):
    return Failback(
        services, Operation(name="", kind=Verb.FAILBACK, link="l", resumes=True, confirmation=Confirmation(**confirmed))
    )


@pytest.mark.parametrize(
    ("mirror", "routes"),
    [
        (_mirror(Phase.ACTIVE), [_route("FENCING")]),
        (_mirror(Phase.ACTIVE), [_route("PREPARING")]),
        (_mirror(Phase.PROMOTING, Verb.REVERSE_AND_START), []),
        (_mirror(Phase.SEALING, Verb.FAILOVER), []),
    ],
)
async def test_a_failback_does_not_wait_to_undo_a_move_that_its_preview_lacks(mirror, routes):
    with pytest.raises(FailedPreconditionError, match="is moving to the local cluster"):
        await _failback(_services(mirror, *routes)).preview()


async def test_a_failback_restores_only_what_was_failed_over_before_its_confirmation():
    services = _services(_mirror(Phase.STOPPED, Verb.FAILOVER))
    assert (await _failback(services, at=3000, topics=_BACK).next({}, is_attended=False)).steps[0].names == ("t",)
    with pytest.raises(FailedPreconditionError, match="came after it was confirmed"):
        await _failback(services, at=1000, topics=_BACK).next({}, is_attended=True)


@pytest.mark.parametrize(
    ("topics", "mode", "what"),
    [
        (frozenset(), LinkMode.BIDIRECTIONAL, 'the mirror topic "t"'),
        (_BACK, LinkMode.DESTINATION, "the change of the mode"),
    ],
)
async def test_a_failback_does_nothing_that_its_preview_lacks(topics, mode, what):
    services = _services(_mirror(Phase.STOPPED, Verb.FAILOVER), mode=mode)
    with pytest.raises(FailedPreconditionError, match=f"its preview did not have {what}"):
        await _failback(services, at=3000, topics=topics).next({}, is_attended=True)


async def test_the_preview_of_a_failback_names_the_consumers_for_which_it_would_wait(monkeypatch):
    refusal = FailedPreconditionError("Stop their consumers first.", field="name", reason="CONSUMER_GROUP_IN_USE_ERROR")
    services = _services(_mirror(Phase.STOPPED, Verb.FAILOVER), refusal=refusal)
    monkeypatch.setattr(
        "clusterlink_engine.operations.last_copies.describe_return",
        AsyncMock(return_value=Return("", RecordTotal({}), 0)),
    )
    services.previews.readiness = Mock(before_failback=AsyncMock(return_value=[]))
    plan = await _failback(services).preview()
    assert "The time of the copy is unknown. No response." in plan.notes
    assert plan.warnings == ["Stop their consumers first."]


async def test_a_route_without_mirror_topics_does_not_prevent_a_failover():
    services = _services(_mirror(Phase.ACTIVE), _route(topics=("deleted",)))
    plan = await LinkFailover(services, Operation(name="", kind=Verb.LINK_FAILOVER, link="l")).preview()
    assert [step.names for step in plan.steps] == [("t",)]
    assert plan.warnings == ['The route "apps" has no mirror topics, so its clients do not move.']
