"""Plans of `failover` and `failback` in states that a drill rarely meets."""

from unittest.mock import AsyncMock, Mock

import pytest

from clusterlink_engine.base.errors import FailedPreconditionError
from clusterlink_engine.checks.copy_estimates import Estimated
from clusterlink_engine.checks.facts.described import Described
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.lifecycle.status.continuations import TopicPair
from clusterlink_engine.model.continuation import Continuation
from clusterlink_engine.model.links import Direction, LinkMode
from clusterlink_engine.model.mirrors import Phase, SourceAtFailover, Stop, Stopping
from clusterlink_engine.model.operations import Confirmation, Kind, Operation, checksum
from clusterlink_engine.model.states import MirrorTopicState
from clusterlink_engine.operations.failback import Failback
from clusterlink_engine.operations.failover import LinkFailover
from clusterlink_engine.operations.previews import Preview
from tests.support.routes import route_now
from tests.support.stored import LINK, mirror_topic

_BACK = frozenset({checksum("t", Direction.LOCAL_TO_REMOTE)})


def _mirror(phase, stop=None):
    source = SourceAtFailover(failed_over_at=2000) if stop is Stop.FAILOVER else None
    return mirror_topic().model_copy(
        update={"phase": phase, "stopping": Stopping(stop=stop, source_at_failover=source)}
    )


def _route(phase="READY", **changes):
    return route_now(phase).route.model_copy(update={"link": "l", **changes})


def _means(mirror, *routes, refusal=None, mode=LinkMode.BIDIRECTIONAL):
    services, outcome = Mock(), Outcome("t", mirror)
    services.state.link.return_value = LINK.model_copy(update={"mode": mode})
    services.state.mirrors, services.state.mirrors_of.return_value = {"t": mirror}, [mirror]
    services.state.routes = {route.name: route for route in routes}
    services.restores = Mock(require_stopped=AsyncMock(), preview=AsyncMock(return_value=outcome))
    services.changes = Mock(names=lambda change: change.names, run=AsyncMock(return_value=[outcome]))
    services.changes.continue_in_place = AsyncMock(return_value=outcome, side_effect=refusal)
    services.descriptions.of = AsyncMock(return_value={"t": Described("t", state=MirrorTopicState.ACTIVE)})
    services.previews.of_change = AsyncMock(return_value=Preview())
    return services


def _failback(services, **confirmed):
    return Failback(
        services, Operation(name="", kind=Kind.FAILBACK, link="l", resumes=True, confirmation=Confirmation(**confirmed))
    )


@pytest.mark.parametrize(
    ("mirror", "routes"),
    [
        (_mirror(Phase.ACTIVE), [_route("FENCING")]),
        (_mirror(Phase.ACTIVE), [_route("PREPARING")]),
        (_mirror(Phase.PROMOTING, Stop.REVERSE_AND_START), []),
        (_mirror(Phase.SEALING, Stop.FAILOVER), []),
    ],
)
async def test_a_failback_does_not_wait_to_undo_a_move_that_its_preview_lacks(mirror, routes):
    with pytest.raises(FailedPreconditionError, match="is moving to the local cluster"):
        await _failback(_means(mirror, *routes)).preview()


async def test_a_failback_restores_only_what_was_failed_over_before_its_confirmation():
    services = _means(_mirror(Phase.STOPPED, Stop.FAILOVER))
    assert (await _failback(services, at=3000, topics=_BACK).next({}, is_attended=False)).steps[0].name == "t"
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
    services = _means(_mirror(Phase.STOPPED, Stop.FAILOVER), mode=mode)
    with pytest.raises(FailedPreconditionError, match=f"its preview did not have {what}"):
        await _failback(services, at=3000, topics=topics).next({}, is_attended=True)


async def test_the_preview_of_a_failback_names_the_consumers_for_which_it_would_wait(monkeypatch):
    refusal = FailedPreconditionError("Stop their consumers first.", field="name", reason="CONSUMER_GROUP_IN_USE_ERROR")
    services = _means(_mirror(Phase.STOPPED, Stop.FAILOVER), refusal=refusal)
    services.estimates.of = AsyncMock(return_value=Estimated(None, ["No response."]))
    monkeypatch.setattr("clusterlink_engine.operations.last_copies.describe_return", AsyncMock(return_value=[]))
    missing = TopicPair(Mock(), None, Mock(), Continuation({}, obstacle="it does not exist"))
    services.restores.preview.return_value = services.restores.preview.return_value._replace(pair=missing)
    plan = await _failback(services).preview()
    assert "The time of the copy is unknown. No response." in plan.notes
    assert plan.warnings == ["Stop their consumers first."]


async def test_a_route_without_mirror_topics_does_not_prevent_a_failover():
    services = _means(_mirror(Phase.ACTIVE), _route(topics=("deleted",)))
    plan = await LinkFailover(services, Operation(name="", kind=Kind.LINK_FAILOVER, link="l")).preview()
    assert [step.names for step in plan.steps] == [["t"]]
    assert plan.warnings == ['The route "apps" has no mirror topics, so its clients do not move.']
