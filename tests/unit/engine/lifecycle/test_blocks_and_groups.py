"""Rounds of a promote or reverse, with an application that reads "in" and may write "out"."""

import time
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from clusterlink_engine.base.errors import ClusterUnavailableError, FailedPreconditionError, Side
from clusterlink_engine.lifecycle.steps import cutover_groups, promotion
from clusterlink_engine.lifecycle.steps.slow_producers import pauses_repeatedly
from clusterlink_engine.model import transitions
from clusterlink_engine.model.applications import WorkingGroup
from clusterlink_engine.model.links import ConsumerOffsetSync
from clusterlink_engine.model.mirrors import Phase, StopOptions
from clusterlink_engine.model.silence import Rhythm, WriteTimes
from clusterlink_engine.model.states import MirrorWarning
from clusterlink_engine.sync.task import OFFSETS_UNDECIDED, TaskError
from tests.support.stored import LINK, mirror_topic, parts_of, state_of

_BLOCKING = {"phase": Phase.PROMOTING, "stop": "PROMOTE", "options": StopOptions(blocks_producers=True)}
_REVERSING = {"phase": Phase.PROMOTING, "stop": "REVERSE_AND_START"}


class _Source:
    """Source cluster whose mirrors never lag. `on_block` runs just before a block takes effect."""

    def __init__(self, monkeypatch, mirrors):
        link = LINK.model_copy(update={"consumer_offset_sync": ConsumerOffsetSync(enable=True)})
        self.state, _ = state_of(*mirrors, link=link)
        self.ends, self.committed, self._skipped = {"in": 9, "out": 9}, 9, 0.0
        self.on_block = lambda: None
        self.flow = flow = AsyncMock(direction=mirrors[0].direction)
        flow.config_sync.source_settings = Mock(return_value=None)
        flow.config_sync.source_is_mirror = Mock(return_value=False)
        flow.config_sync.sync_last.return_value = flow.offset_sync.sync_last.return_value = []
        flow.source.topics.described = AsyncMock(side_effect=lambda name: Mock(error=0, topic_id="s", topic=name))
        flow.source.topics.log_ends = AsyncMock(side_effect=lambda found: {0: self.ends[found.topic]})
        self.working_groups = AsyncMock(side_effect=lambda *_: {"app": {"in": {0: self.committed}}})
        monkeypatch.setattr(promotion, "_now", lambda: time.monotonic() + self._skipped)
        monkeypatch.setattr(promotion, "open_transactions", AsyncMock(return_value={}))
        self.rhythm = Rhythm()
        monkeypatch.setattr(promotion, "read_rhythm", AsyncMock(side_effect=lambda *_: self.rhythm))
        monkeypatch.setattr(cutover_groups, "working_groups", self.working_groups)
        monkeypatch.setattr(cutover_groups, "committed_offsets", AsyncMock(return_value={}))
        monkeypatch.setattr(cutover_groups.Backlogs, "of", self._activities)
        self.restart()

    def restart(self):
        blocks = Mock(present=AsyncMock(), announce=self._announce, block=self._block, release=self._release)
        worker = SimpleNamespace(flow=lambda _: self.flow, schema_sync=lambda _: None)
        self._step = promotion.Promotion(parts_of(self.state, worker, Mock(statuses=self._statuses)), blocks)

    def _statuses(self, name):
        end = self.ends[name]
        return {0: Mock(log_end=end, source_high_watermark=end, waits_for_transaction=False, end_since=0)}

    async def _activities(self, groups, *_):
        left = self.ends["in"] - self.committed
        return [WorkingGroup("app", groups["app"], {"in": left} if left else {})]

    async def _announce(self, mirrors, _present):
        for mirror in mirrors:
            await self.state.change_mirror(mirror.name, producer_block={"max.message.bytes": "1000"})
        return {mirror.name for mirror in mirrors}

    async def _block(self, *_):
        self.on_block()
        self.on_block = lambda: None
        return True

    async def _release(self, mirror):
        await self.state.change_mirror(mirror.name, producer_block={})

    async def round(self, after_seconds=10):
        self._skipped += after_seconds
        return await self._step.catch_up(
            [each for each in self.state.mirrors.values() if each.phase is Phase.PROMOTING]
        )

    @property
    def blocked(self):
        return {name for name, mirror in self.state.mirrors.items() if mirror.producer_block}

    @property
    def finished(self):
        return {name for name, mirror in self.state.mirrors.items() if mirror.phase is Phase.FINISHING}


def _both(monkeypatch, fields):
    return _Source(monkeypatch, [mirror_topic(name, **fields) for name in ("in", "out")])


@pytest.mark.parametrize("fields", [_BLOCKING, _REVERSING])
@pytest.mark.parametrize("obstacle", ["backlog", "error", "transaction"])
async def test_no_time_ends_the_wait_for_a_group(monkeypatch, fields, obstacle):
    source = _Source(monkeypatch, [mirror_topic("in", **fields)])
    if obstacle == "backlog":
        source.committed = 4
    elif obstacle == "error":
        source.working_groups.side_effect = ClusterUnavailableError("No coordinator.", side=Side.REMOTE)
    else:
        source.flow.offset_sync.sync_last.return_value = [TaskError(OFFSETS_UNDECIDED, "It is open.")]
    for _ in range(3):
        assert "--ignore-groups" in (await source.round(3600))["in"]
    assert not source.blocked


@pytest.mark.parametrize("fields", [_BLOCKING, _REVERSING])
@pytest.mark.parametrize("is_restarted", [False, True])
async def test_a_record_just_before_the_block_releases_the_output(monkeypatch, fields, is_restarted):
    source = _both(monkeypatch, fields)
    source.on_block = lambda: source.ends.update({"in": 10})
    await source.round()
    assert (source.blocked, source.finished) == ({"in", "out"}, set())
    source.committed = 10  # Its output was rejected.
    if is_restarted:
        source.restart()
    await source.round()
    assert (source.blocked, source.finished) == (set(), set())
    await source.round()
    assert source.finished == {"in", "out"}


async def test_an_output_is_not_blocked_for_good_while_its_input_stays_open(monkeypatch):
    source = _Source(monkeypatch, [mirror_topic("in", phase=Phase.ACTIVE), mirror_topic("out", **_BLOCKING)])
    assert "promote its input too" in (await source.round(3600))["out"]
    assert not source.blocked


async def test_a_quiet_time_says_that_an_idle_group_has_stopped_writing(monkeypatch):
    output = mirror_topic("out", **{**_BLOCKING, "options": StopOptions(blocks_producers=True, quiet_ms=3000)})
    source = _Source(monkeypatch, [mirror_topic("in", phase=Phase.ACTIVE), output])
    await source.round()
    assert source.finished == {"out"}


async def test_groups_that_are_ignored_keep_their_offsets_from_before_the_block(monkeypatch):
    source = _both(monkeypatch, {**_REVERSING, "options": StopOptions(ignores_groups=True)})
    source.committed, source.on_block = 4, source.flow.offset_sync.sync_last.reset_mock
    await source.round()
    assert source.finished == {"in", "out"}
    source.flow.offset_sync.sync_last.assert_not_awaited()


async def test_a_source_that_is_a_mirror_is_promoted_first(monkeypatch):
    source = _both(monkeypatch, _BLOCKING)
    source.flow.config_sync.source_is_mirror.return_value = True
    assert "Promote the source first" in (await source.round())["in"]
    assert not source.blocked
    source.flow.config_sync.source_is_mirror.return_value = False
    await source.round()
    assert source.finished == {"in", "out"}


async def test_a_mirror_that_may_lack_records_is_not_promoted(monkeypatch):
    warnings = {MirrorWarning.RECORDS_MAY_BE_MISSING: "Another client has deleted some."}
    with pytest.raises(FailedPreconditionError, match="may lack records"):
        transitions.require_complete(mirror_topic(), warnings, is_seeding=False, has_failed=False)
    source = _both(monkeypatch, {**_BLOCKING, "warnings": warnings})
    assert "RECORDS_MAY_BE_MISSING" in (await source.round())["in"]
    assert not source.blocked


@pytest.mark.parametrize(
    ("pause_ms", "silence_ms", "quiet_ms", "waits"),
    [(10_000, 15_000, 0, True), (10_000, 21_000, 0, False), (10_000, 0, 1, False), (500, 0, 0, False)],
)
async def test_a_reverse_waits_for_twice_the_pause_of_a_slow_producer(
    monkeypatch, pause_ms, silence_ms, quiet_ms, waits
):
    source = _both(monkeypatch, {**_REVERSING, "options": StopOptions(quiet_ms=quiet_ms)})
    source.rhythm = Rhythm("in", int(time.time() * 1000) - silence_ms, pause_ms)
    await source.round()
    assert source.blocked == (set() if waits else {"in", "out"})


def test_single_writes_are_no_slow_producer():
    in_turns = [WriteTimes([20_000, 0], is_complete=True), WriteTimes([30_000, 10_500, 10_000], is_complete=True)]
    assert pauses_repeatedly(in_turns, since=0)
    assert not pauses_repeatedly(in_turns, since=1)
