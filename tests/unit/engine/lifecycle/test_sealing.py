"""The last steps of a mirror topic, interrupted at any point: what is stored was true when it was stored."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from clusterlink_engine.base.errors import BrokerRefusedError, ClusterUnavailableError, Side
from clusterlink_engine.lifecycle.steps import sealing
from clusterlink_engine.lifecycle.steps.late_seals import LateSeals
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.states import MirrorWarning
from tests.support.stored import mirror_topic, parts_of, state_of

_REFUSAL = BrokerRefusedError("Not allowed.", side=Side.LOCAL, code=44, name="POLICY_VIOLATION", retriable=False)


def _state(**fields):
    return state_of(mirror_topic(partition_count=2, **fields))


def _status(log_end: int, *, is_sealed: bool = False) -> SimpleNamespace:
    return SimpleNamespace(
        log_end=log_end, is_sealed=is_sealed, has_seal=is_sealed, is_copying=True, waits_for_transaction=False
    )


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
        flow = SimpleNamespace(
            direction=Direction.REMOTE_TO_LOCAL,
            destination=destination,
            config_sync=Mock(settle=AsyncMock()),
            offset_sync=self.offset_sync,
        )
        self.statuses = dict(enumerate(statuses))
        processes = SimpleNamespace(statuses=lambda _: self.statuses, wait_until=AsyncMock())
        guard = SimpleNamespace(is_stuck=lambda _: False)
        self.sealing = sealing.Sealing(
            parts_of(self.state, SimpleNamespace(flow=lambda _: flow), processes), guard, None
        )

    @property
    def mirror(self) -> MirrorTopic:
        return self.state.mirrors["t"]


async def test_a_refused_setting_is_forgotten_if_the_cluster_accepts_it_in_the_next_attempt() -> None:
    scene = _Scene(_status(6, is_sealed=True), _status(8, is_sealed=True), phase=Phase.SEALING, stop="FAILOVER")
    scene.admin.alter_what_is_allowed.return_value = {"retention.ms": _REFUSAL}
    scene.offset_sync.settle.side_effect = ClusterUnavailableError("Away.", side=Side.LOCAL)
    with pytest.raises(ClusterUnavailableError):
        await scene.sealing.seal([scene.mirror])
    assert not scene.mirror.warnings
    scene.admin.alter_what_is_allowed.return_value = {}
    scene.offset_sync.settle.side_effect = None
    assert await scene.sealing.seal([scene.mirror]) is None
    assert (scene.mirror.phase, scene.mirror.warnings) == (Phase.RELEASING, {})
    assert scene.mirror.end_offsets == {0: 5, 1: 7}


async def test_the_end_of_a_partition_stays_although_its_next_owner_seals_it_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Otherwise a failover would report one missing record too few for each process that died."""
    monkeypatch.setattr(sealing, "_SLOW_SEAL_SECONDS", 0.0)
    scene = _Scene(_status(6, is_sealed=True), _status(7), phase=Phase.SEALING, stop="FAILOVER")
    for log_end in (6, 7, 8):
        scene.statuses = {0: _status(log_end, is_sealed=True), 1: _status(7)}
        assert await scene.sealing.seal([scene.mirror]) == "the partitions are being sealed"
    assert scene.mirror.end_offsets == {0: 5}
    scene.statuses[1] = _status(8, is_sealed=True)
    assert await scene.sealing.seal([scene.mirror]) is None
    assert scene.mirror.end_offsets == {0: 5, 1: 7}
    assert len(scene.store.transactions) == 2


async def test_records_that_a_late_partition_lacks_are_named_when_it_is_sealed() -> None:
    """In the same write, because the engine does not look at the partition afterwards."""
    state, store = _state(phase=Phase.STOPPED, unsealed=(0, 1), end_offsets={0: 9, 1: 9})
    seals = LateSeals(parts_of(state))
    await seals._store(state.mirrors["t"], {0: 4, 1: 7})
    (changes,) = store.transactions
    stored = changes["mirror/t"]
    assert isinstance(stored, MirrorTopic)
    assert (stored.stopping.unsealed, stored.end_offsets) == ((), {0: 4, 1: 7})
    text = stored.warnings[MirrorWarning.RECORDS_MAY_BE_MISSING]
    assert "its last 5 offsets were missing" in text
    assert "its last 2 offsets were missing" in text
