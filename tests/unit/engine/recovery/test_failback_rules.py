"""Pure rules by which a failback returns everything, waits long enough, and deletes only its own topics."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from clusterlink_engine.checks.actions import FAILBACK, UNDO
from clusterlink_engine.checks.recovery import recovery
from clusterlink_engine.lifecycle.steps import final_block
from clusterlink_engine.model import active_side
from clusterlink_engine.model.active_side import OlderTopics
from clusterlink_engine.model.link_scope import FailbackScope, LinkScope, Owner
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import Origin, Phase, SourceAtFailover, Stopping
from clusterlink_engine.model.operations import Confirmation, Operation, checksum
from clusterlink_engine.model.retention import raised_to, synced_retention
from clusterlink_engine.model.silence import MAX_SILENCE_MS, Rhythm, WriteTimes
from clusterlink_engine.operations.decisions.failback import Consent, Failback, take_along
from clusterlink_engine.operations.facts import NewTopics
from clusterlink_engine.operations.plan import OperationState
from clusterlink_proto.operations.table import Verb
from tests.support.stored import LINK, mirror_topic

_OUTBOUND = Direction.LOCAL_TO_REMOTE


def _mirror(name, **changes):
    return mirror_topic(name, phase=Phase.ACTIVE).model_copy(update={"source_topic": name, **changes})


_STOPPING = Stopping(stop=Verb.FAILOVER, source_at_failover=SourceAtFailover(failed_over_at=7))
_FAILED_OVER = _mirror("orders", phase=Phase.STOPPED, stopping=_STOPPING)
_RESTORED = _mirror("orders", direction=_OUTBOUND, origin=Origin(is_restored=True, left_at=7))
_NEW = _mirror("refunds", direction=_OUTBOUND, origin=Origin(left_at=7))
_ALWAYS_OUTBOUND = _mirror("payroll", direction=_OUTBOUND)


@pytest.mark.parametrize(
    ("partitions", "stopped_at"),
    [
        pytest.param([], 0, id="no partition"),
        pytest.param([([5_000], True)], 5_000, id="one write"),
        pytest.param([([21_000, 11_000, 10_000], True)], 41_000, id="longest pause"),
        pytest.param([([30_000, 10_000], True), ([20_000], True)], 50_000, id="partitions take turns"),
        pytest.param([([30_000, 10_000], True), ([30_000, 29_000], False)], 32_000, id="busy partition"),
        pytest.param([([30_000, 29_000, 500], True)], 32_000, id="outage"),
        pytest.param([([30_000, 2**60], True)], 30_000, id="future"),
        pytest.param([([900_000, 2_000], True)], 900_000 + MAX_SILENCE_MS, id="limit"),
    ],
)
def test_producers_count_as_stopped_after_twice_their_longest_pause(partitions, stopped_at):
    times = [WriteTimes(*each) for each in partitions]
    assert Rhythm.of("orders", times, since=1_000, now=1_000_000).stopped_at == stopped_at


def test_each_limit_of_a_retention_is_raised_by_itself():
    own, other = {"retention.ms": "5", "retention.bytes": "-1"}, {"retention.ms": "-1", "retention.bytes": "9"}
    assert raised_to(own, other) == {"retention.ms": "-1", "retention.bytes": "-1"}
    assert raised_to(own, synced_retention(other, ["segment.ms"])) == own


def test_a_link_without_filters_takes_all_new_topics_but_no_older_or_internal_one():
    older = OlderTopics.of(LINK, ["payroll"])
    assert active_side.created_since(older, LINK, ["payroll", "refunds", "_schemas"]) == ["refunds"]


def test_a_topic_that_is_newer_than_the_question_waits_for_the_next_one():
    request = Operation(kind=Verb.FAILBACK, confirmation=Confirmation(topics={checksum("refunds", _OUTBOUND)}))
    failback = Failback(request, FailbackScope.of(LinkScope(LINK, [_RESTORED])), Consent.CONFIRMED, 0)
    assert [step.topic for step in take_along(failback, NewTopics(["other", "refunds"])).steps] == ["refunds"]
    assert take_along(failback, NewTopics(["other"])).state is OperationState.WAITING


def test_a_new_topic_is_left_behind_only_when_the_others_have_returned():
    returned = _mirror("clicks")
    assert active_side.left_behind([returned, _NEW, _ALWAYS_OUTBOUND]) == [_NEW]
    assert not active_side.left_behind([returned, _NEW, _RESTORED])
    assert not active_side.left_behind([returned, _NEW, _FAILED_OVER])


def test_a_mirror_that_has_always_led_to_the_remote_cluster_does_not_make_the_local_one_active():
    assert not active_side.has_moved([_mirror("clicks"), _ALWAYS_OUTBOUND], LINK.name)
    assert active_side.has_moved([_mirror("clicks"), _NEW], LINK.name)


@pytest.mark.parametrize(("owner", "command"), [(Owner.LINK, ""), (Owner.RECOVERY, UNDO.command(LINK.name))])
def test_no_failback_is_advised_to_a_topic_with_another_owner(owner, command):
    scope = LinkScope(LINK, [_FAILED_OVER], (), ["orders"], {"orders": owner})
    assert FAILBACK.refusal(scope).reason == "TOPIC_HAS_OTHER_OWNER"
    assert recovery(scope, ["west:9092"]).command == command


async def test_a_block_that_no_broker_applies_is_awaited(monkeypatch):
    monkeypatch.setattr(final_block, "is_applied", AsyncMock(return_value=False))
    site = SimpleNamespace(admin=Mock(alter=AsyncMock()))
    assert await final_block.block_for_deletion(site, "orders") == final_block.WAITS_FOR_BLOCK
