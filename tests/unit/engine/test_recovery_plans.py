"""Plans of `failover` and `failback` in states that a drill rarely meets."""

from unittest.mock import AsyncMock, Mock

import pytest

from clusterlink_engine.api.recovery.failback import plan_failback
from clusterlink_engine.api.recovery.failover import plan_failover
from clusterlink_engine.checks.copy_estimates import Estimated
from clusterlink_engine.errors import FailedPreconditionError
from clusterlink_engine.model.links import LinkMode
from clusterlink_engine.model.mirrors import Phase, SourceAtFailover, Stop, Stopping
from clusterlink_proto import v1
from tests.support.routes import route_now
from tests.support.stored import LINK, mirror_topic


def _mirror(phase, stop=None):
    source = SourceAtFailover(failed_over_at=2000) if stop is Stop.FAILOVER else None
    return mirror_topic().model_copy(
        update={"phase": phase, "stopping": Stopping(stop=stop, source_at_failover=source)}
    )


def _route(phase="READY", **changes):
    return route_now(phase).route.model_copy(update={"link": "l", **changes})


def _leader(mirror, *routes):
    leader = Mock()
    leader.state.link.return_value = LINK.model_copy(update={"mode": LinkMode.BIDIRECTIONAL})
    leader.state.mirrors_of.return_value = [mirror]
    leader.state.routes = {route.name: route for route in routes}
    leader.commands.restores.require_stopped = AsyncMock()
    leader.commands.restores.compare = AsyncMock(return_value=(None, None, []))
    return leader


def _methods(refusal=None):
    topic = v1.MirrorTopic(name="t")
    changed = v1.ChangeMirrorTopicsResponse(results=[v1.MirrorTopicResult(name="t", mirror_topic=topic)])
    restore = AsyncMock(return_value=v1.TruncateAndRestoreMirrorTopicResponse(), side_effect=refusal)
    return {
        "MirrorTopicService": {
            "ListMirrorTopics": AsyncMock(return_value=v1.ListMirrorTopicsResponse(mirror_topics=[topic])),
            "ChangeMirrorTopics": AsyncMock(return_value=changed),
            "TruncateAndRestoreMirrorTopic": restore,
        },
        "RouteService": {"FailoverRoute": AsyncMock(side_effect=refusal)},
    }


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
        await plan_failback(_leader(mirror, *routes), _methods(), v1.PlanFailbackRequest(link="l"))


async def test_a_failback_restores_only_what_was_failed_over_before_its_confirmation():
    leader, request = _leader(_mirror(Phase.STOPPED, Stop.FAILOVER)), v1.PlanFailbackRequest(link="l")
    request.confirmed_at.FromMilliseconds(3000)
    assert (await plan_failback(leader, _methods(), request)).steps[0].truncate_and_restore.name == "t"
    request.confirmed_at.FromMilliseconds(1000)
    with pytest.raises(FailedPreconditionError, match="came after it was confirmed"):
        await plan_failback(leader, _methods(), request)


async def test_the_preview_of_a_failback_names_the_consumers_for_which_it_would_wait():
    refusal = FailedPreconditionError("Stop their consumers first.", field="name", reason="CONSUMER_GROUP_IN_USE_ERROR")
    leader = _leader(_mirror(Phase.STOPPED, Stop.FAILOVER))
    leader.estimates.of = AsyncMock(return_value=Estimated(None, ["No response."]))
    plan = await plan_failback(leader, _methods(refusal), v1.PlanFailbackRequest(link="l"))
    assert "The time of the copy is unknown. No response." in plan.preview
    assert plan.warnings == ["Stop their consumers first."]


async def test_a_route_without_mirror_topics_does_not_prevent_a_failover():
    refusal = FailedPreconditionError("It has no mirror topics.", field="name", reason="MIRROR_TOPIC_NOT_READY")
    leader = _leader(_mirror(Phase.ACTIVE), _route(topics=("deleted",)))
    plan = await plan_failover(leader, _methods(refusal), v1.PlanFailoverRequest(link="l"))
    assert [step.change_mirror_topics.names for step in plan.steps] == [["t"]]
    assert plan.warnings == ['The route "apps" has no mirror topics, so its clients do not move.']
