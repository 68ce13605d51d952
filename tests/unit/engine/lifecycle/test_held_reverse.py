"""What a switchover changes in a reverse and in the offset sync."""

import time
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from clusterlink_engine.admin.group_offsets import Committed
from clusterlink_engine.lifecycle.steps import cutover_groups, promotion
from clusterlink_engine.lifecycle.steps.producer_blocks import is_applied
from clusterlink_engine.model.mirrors import Phase, StopOptions
from clusterlink_engine.model.silence import Rhythm
from clusterlink_engine.replication.status import Silence
from clusterlink_engine.sync import offset_writer
from clusterlink_engine.sync.offset_ages import OffsetAges
from clusterlink_engine.sync.source_offsets import SourceOffsetSnapshot
from clusterlink_engine.sync.task import CONSUMER_GROUP_IN_USE_ERROR
from clusterlink_engine.wire.metadata import PartitionInfo, TopicInfo
from tests.support.stored import LINK, mirror_topic, parts_of, state_of


@pytest.mark.parametrize("is_held", [True, False])
async def test_only_a_hold_replaces_the_quiet_second_and_the_last_syncs(monkeypatch, is_held) -> None:
    options = StopOptions(is_held=is_held, ignores_groups=True)
    state, _ = state_of(mirror_topic(phase=Phase.PROMOTING, stop="REVERSE_AND_START", options=options))
    flow = AsyncMock()
    flow.config_sync.source_settings = Mock(return_value=None)
    flow.config_sync.source_is_mirror = Mock(return_value=False)
    flow.source.topics.described.return_value = SimpleNamespace(error=0, topic_id="s")
    flow.source.topics.log_ends.return_value = {0: 9}
    flow.config_sync.sync_last.return_value = flow.offset_sync.sync_last.return_value = []
    processes = SimpleNamespace(
        statuses=lambda _: {0: SimpleNamespace(log_end=9, is_copying=True, waits_for_transaction=False)}
    )
    blocks = AsyncMock()
    blocks.announce.return_value = {"t"}
    monkeypatch.setattr(promotion, "open_transactions", AsyncMock(return_value={}))
    monkeypatch.setattr(promotion, "read_rhythm", AsyncMock(return_value=Rhythm()))
    monkeypatch.setattr(cutover_groups, "silence_of", lambda _: Silence(0, int(time.time() + 60) * 1000))
    step = promotion.Promotion(
        parts_of(state, SimpleNamespace(flow=lambda _: flow, schema_sync=lambda _: None), processes), blocks
    )
    await step.catch_up([state.mirrors["t"]])
    assert state.mirrors["t"].phase is (Phase.FINISHING if is_held else Phase.PROMOTING)
    assert flow.offset_sync.sync_last.called is flow.config_sync.sync_last.called is not is_held
    blocks.block.assert_awaited()  # Against producers that go past the gateways.


async def test_the_sync_leaves_a_moving_group_alone_and_replaces_its_offsets_after_adopting_them(monkeypatch) -> None:
    mirror, stored, moving = mirror_topic(phase=Phase.ACTIVE, knows_groups=True), {}, {"app"}
    there = {("t", 0): Committed(5, "")}
    commit = AsyncMock(return_value={("t", 0): 0})
    monkeypatch.setattr(offset_writer, "describe_listed", AsyncMock(return_value=[]))
    monkeypatch.setattr(offset_writer, "read_offsets", AsyncMock(return_value=there))
    monkeypatch.setattr(offset_writer, "commit_offsets", commit)

    async def fetch_offsets(_cluster, _node, groups, *_, **__):
        return dict.fromkeys(groups, there), {}

    async def store(records):
        stored.update((record.name, record) for record in records)

    monkeypatch.setattr(offset_writer, "fetch_offsets", fetch_offsets)
    mirrors = Mock(
        logs=lambda _: {0: (0, 9)},
        group=lambda topic, group: stored.get(f"{topic}/{group}"),
        store=store,
        is_moving=moving.__contains__,
    )
    cluster = Mock(hedged=AsyncMock(return_value=({"app": 1}, {})), open=AsyncMock(return_value=Mock()))
    writer = offset_writer.OffsetWriter(cluster, lambda: LINK, mirrors, OffsetAges(), AsyncMock(return_value=True))

    async def errors():
        snapshot = SourceOffsetSnapshot(time.monotonic(), offsets={"app": {("t", 0): Committed(8, "")}})
        return [error.code for error in await writer.write(1, ["app"], snapshot, [mirror])]

    assert await errors() == []
    moving.clear()
    assert await errors() == [CONSUMER_GROUP_IN_USE_ERROR]
    commit.assert_not_awaited()
    await writer.adopt(["app"], [mirror])
    assert await errors() == []
    assert commit.await_args.args[2] == {("t", 0): Committed(8, "")}


async def test_a_partition_without_a_leader_does_not_delay_an_abort():
    end = AsyncMock()
    end.topics.find.return_value = TopicInfo("t", "s", {0: PartitionInfo(1, 0, (1,)), 1: PartitionInfo(-1, 0, (2,))}, 0)
    end.topics.refuses_size.return_value = {0: False}
    assert await is_applied(end, "t", blocked=False, only_led=True)
    assert list(end.topics.refuses_size.await_args.args[0].partitions) == [0]
