"""The last steps of a mirror topic, interrupted at any point: what is stored was true when it was stored."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from clusterlink_engine.base.errors import BrokerRefusedError, ClusterUnavailableError, Side
from clusterlink_engine.lifecycle.steps import finishing
from clusterlink_engine.lifecycle.steps.leaderless_partitions import LeaderlessPartitions
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.quotas import WRITE_QUOTA
from clusterlink_engine.model.states import MirrorWarning
from tests.support.stored import mirror_topic, parts_of, state_of

_REFUSAL = BrokerRefusedError("Not allowed.", side=Side.LOCAL, code=44, name="POLICY_VIOLATION", retriable=False)


def _state(**fields):
    return state_of(mirror_topic(partition_count=2, **fields))


def _status(log_end: int, *, is_finished: bool = False, **more: object) -> SimpleNamespace:
    usual = {"has_sink": True, "awaits_responses": False, "quota": ""}
    return SimpleNamespace(log_end=log_end, is_finished=is_finished, **usual | more)


class _Scene:
    """A mirror topic with two partitions, whose cluster may refuse the topic's own settings."""

    def __init__(self, *statuses: SimpleNamespace, **fields: object) -> None:
        self.state, self.store = _state(**fields)
        self.admin = Mock(
            settings_and_own=AsyncMock(return_value=({"retention.ms": "-1"}, {"retention.ms": "-1"})),
            alter_what_is_allowed=AsyncMock(return_value={}),
        )
        self.offset_sync = Mock(settle=AsyncMock())
        destination = SimpleNamespace(admin=self.admin, topics=Mock(default_settings=AsyncMock(return_value={})))
        destination.cluster = Mock(topic_names=AsyncMock(return_value=[]))
        flow = SimpleNamespace(
            direction=Direction.REMOTE_TO_LOCAL,
            destination=destination,
            replication=SimpleNamespace(grace_seconds=0.0),
            config_sync=Mock(settle=AsyncMock()),
            offset_sync=self.offset_sync,
        )
        self.replication = flow.replication
        self.statuses = dict(enumerate(statuses))
        processes = SimpleNamespace(statuses=lambda _: self.statuses, wait_until=AsyncMock())
        guard = SimpleNamespace(is_stuck=lambda _: False)
        self.finishing = finishing.Finishing(
            parts_of(self.state, SimpleNamespace(flow=lambda _: flow), processes), guard, None
        )

    @property
    def mirror(self) -> MirrorTopic:
        return self.state.mirrors["t"]


async def test_a_refused_setting_is_forgotten_if_the_cluster_accepts_it_in_the_next_attempt() -> None:
    scene = _Scene(_status(6, is_finished=True), _status(8, is_finished=True), phase=Phase.FINISHING, stop="FAILOVER")
    scene.admin.alter_what_is_allowed.return_value = {"retention.ms": _REFUSAL}
    scene.offset_sync.settle.side_effect = ClusterUnavailableError("Away.", side=Side.LOCAL)
    with pytest.raises(ClusterUnavailableError):
        await scene.finishing.finish([scene.mirror])
    assert not scene.mirror.warnings
    scene.admin.alter_what_is_allowed.return_value = {}
    scene.offset_sync.settle.side_effect = None
    assert await scene.finishing.finish([scene.mirror]) is None
    assert (scene.mirror.phase, scene.mirror.warnings) == (Phase.RELEASING, {})
    assert scene.mirror.end_offsets == {0: 6, 1: 8}


@pytest.mark.parametrize(
    ("status", "grace", "obstacle"),
    [
        (_status(7, awaits_responses=True, quota=WRITE_QUOTA), 0, "its last writes wait for a quota of the brokers"),
        (_status(7, awaits_responses=True), 0, "its last writes wait for their responses"),
        (_status(7), 30, "the partitions are finishing their last writes"),
        (_status(7, awaits_responses=True, has_sink=False), 0, None),
        (_status(7), 0, None),
    ],
)
async def test_the_time_limit_for_leaders_cuts_short_no_write_and_no_grace_period(monkeypatch, status, grace, obstacle):
    monkeypatch.setattr(finishing, "_LEADER_SECONDS", 0.0)
    scene = _Scene(_status(6, is_finished=True), status, phase=Phase.FINISHING, stop="FAILOVER")
    scene.replication.grace_seconds = grace
    assert await scene.finishing.finish([scene.mirror]) == obstacle
    assert scene.mirror.stopping.leaderless == (() if obstacle else (1,))


async def test_records_that_a_late_partition_lacks_are_named_when_it_is_finished() -> None:
    """In the same write, because the engine does not look at the partition afterwards."""
    state, store = _state(phase=Phase.STOPPED, leaderless=(0, 1), end_offsets={0: 9, 1: 9})
    step = LeaderlessPartitions(parts_of(state))
    await step._store(state.mirrors["t"], {0: 4, 1: 7})
    (changes,) = store.transactions
    stored = changes["mirror/t"]
    assert isinstance(stored, MirrorTopic)
    assert (stored.stopping.leaderless, stored.end_offsets) == ((), {0: 4, 1: 7})
    text = stored.warnings[MirrorWarning.RECORDS_MAY_BE_MISSING]
    assert "its last 5 offsets were missing" in text
    assert "its last 2 offsets were missing" in text
