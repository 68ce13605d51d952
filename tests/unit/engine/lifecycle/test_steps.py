"""Steps and commands in situations that a real cluster can hardly be brought into."""

import asyncio
from collections.abc import Collection
from functools import partial
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest

from clusterlink_engine.admin.topic_admin import TopicSettings
from clusterlink_engine.base.aio import Tasks
from clusterlink_engine.base.errors import (
    BrokerRefusedError,
    ClusterUnavailableError,
    FailedPreconditionError,
    LimitExceededError,
    Side,
    StateUnavailableError,
)
from clusterlink_engine.leader.access import LeaderAccess
from clusterlink_engine.lifecycle.commands.attachment import Attachment
from clusterlink_engine.lifecycle.commands.links import Links
from clusterlink_engine.lifecycle.commands.mirror_topics import MirrorTopics
from clusterlink_engine.lifecycle.commands.restore import Restores
from clusterlink_engine.lifecycle.commands.stopping import StopCommands
from clusterlink_engine.lifecycle.steps import gap_seeding
from clusterlink_engine.lifecycle.steps.clearing import Clearing
from clusterlink_engine.lifecycle.steps.creation import Creation
from clusterlink_engine.lifecycle.steps.final_block import WAITS_FOR_BLOCK
from clusterlink_engine.lifecycle.steps.gap_seeding import GapSeeding
from clusterlink_engine.lifecycle.steps.producer_blocks import ProducerBlocks
from clusterlink_engine.lifecycle.steps.removal import Removal
from clusterlink_engine.lifecycle.steps.reversal import Reversal
from clusterlink_engine.lifecycle.steps.seeded_topic import SeededTopic
from clusterlink_engine.lifecycle.steps.seeding import Seeding
from clusterlink_engine.lifecycle.steps.storing import store_steps
from clusterlink_engine.model import transitions
from clusterlink_engine.model.acls import denial
from clusterlink_engine.model.lag import AskedEnds, total
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import DetachedMirror, Phase, StopOptions, TopicDisposal
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.seeds import GapStage
from clusterlink_engine.model.specs import MirrorTopicSpec
from clusterlink_engine.model.synced import SavedOffsets
from clusterlink_engine.runtime.link import LinkRuntime
from clusterlink_engine.state.records import key_of
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.records.batch import TornBatchError
from clusterlink_proto.operations.table import Verb
from tests.support.statuses import STATUS
from tests.support.stored import LINK, mirror_topic, parts_of, state_of
from tests.support.waiting import MAX_WAIT

_REFUSAL = BrokerRefusedError(
    "Topic deletion is disabled.", side=Side.LOCAL, code=73, name="TOPIC_DELETION_DISABLED", retriable=False
)
_AWAY = ClusterUnavailableError("Away.", side=Side.LOCAL)


class _Topics:
    """The topics of a cluster that responds to deletions, and questions for log ends, with an error while there is one."""

    limits = None
    cluster = Mock(topics=AsyncMock(return_value={}))

    def __init__(self, error: Exception | None) -> None:
        self.error = error
        self.deleted: list[str] = []

    async def delete_if_unused(self, _: str) -> None:
        pass

    async def delete_by_id(self, topic_id: str, reason) -> None:
        assert reason.covers_topic(topic_id)
        if self.error is not None:
            raise self.error
        self.deleted.append(topic_id)

    async def find(self, _: str) -> object:
        return SimpleNamespace(topic_id="m", partitions={0: None})

    async def log_ends(self, _: object) -> dict[int, int]:
        if self.error is not None:
            raise self.error
        return {0: 5}

    async def reachable_log_ends(self, _: object) -> dict[int, int]:
        return {}


class _Admin:
    """The settings of any topic."""

    def __init__(self) -> None:
        self.present = {"retention.ms": "7", "cleanup.policy": "compact"}

    async def settings(self, topics: Collection[str]) -> dict[str, dict[str, str]]:
        return dict.fromkeys(topics, self.present)

    async def settings_of_each(self, topics: Collection[str]) -> tuple[dict[str, dict[str, str]], list[object]]:
        return await self.settings(topics), []


def _make(mirror, error=None):
    """Return the parts of a step for one mirror topic, on a cluster that responds to deletions with an error."""
    state, _ = state_of(mirror)
    destination = SimpleNamespace(topics=_Topics(error), cluster=None, admin=None)
    flow = SimpleNamespace(source=SimpleNamespace(admin=_Admin(), topics=None), destination=destination)
    return parts_of(state, SimpleNamespace(flow=lambda _: flow), Mock(wait_until_stopped=AsyncMock())), state, flow


@pytest.mark.parametrize("phase", [Phase.ACTIVE, Phase.PROMOTING, Phase.SEEDING, Phase.STOPPED])
async def test_a_refused_deletion_leaves_the_record_as_it_was(phase):
    """Groups of a topic that is being restored still get their offsets."""
    before = mirror_topic(phase=phase, desired={"retention.ms": "1"}, restoring=True)
    parts, state, flow = _make(transitions.remove(before, TopicDisposal.DELETE_TOPIC_WITH_DATA), _REFUSAL)
    await state.write(SavedOffsets(name="t", offsets={"g": {0: (4, "")}}))
    with pytest.raises(FailedPreconditionError, match="was not changed"):
        await Removal(parts, _clearing(parts)).delete(state.mirrors["t"])
    assert state.mirrors["t"] == before
    assert state.offsets["t"].offsets == {"g": {0: (4, "")}}
    assert not flow.destination.topics.deleted


async def test_a_detach_waits_for_a_log_end_that_cannot_be_read_now():
    parts, state, flow = _make(transitions.remove(mirror_topic(phase="PROMOTING"), TopicDisposal.KEEP_TOPIC), _AWAY)
    assert "Away." in await Removal(parts, _clearing(parts)).detach(state.mirrors["t"])
    flow.destination.topics.error = None
    assert await Removal(parts, _clearing(parts)).detach(state.mirrors["t"]) is None
    assert (state.detached["t"].log_ends, state.mirrors) == ({0: 5}, {})


async def test_a_refused_detach_leaves_the_record_as_it_was():
    before = mirror_topic(phase="ACTIVE", desired={"retention.ms": "1"})
    parts, state, _ = _make(transitions.remove(before, TopicDisposal.KEEP_TOPIC), _REFUSAL)
    with pytest.raises(BrokerRefusedError):
        await Removal(parts, _clearing(parts)).detach(state.mirrors["t"])
    assert state.mirrors["t"] == before


async def test_a_refused_restore_is_stopped_again_and_forgets_what_it_had_saved(monkeypatch):
    before = mirror_topic(phase="STOPPED", end_offsets={0: 5})
    turned = transitions.restore(
        before, start="earliest", replaces="m", partition_count=1, replication_factor=1, source_config={}
    )
    parts, state, _ = _make(turned, _REFUSAL)
    monkeypatch.setattr(Clearing, "_make_final", AsyncMock(side_effect=_REFUSAL))
    await state.write(SavedOffsets(name="t"))
    monkeypatch.setattr("clusterlink_engine.lifecycle.steps.clearing.open_transactions", AsyncMock(return_value={}))
    with pytest.raises(FailedPreconditionError):
        await _clearing(parts).clear(turned)
    assert (state.mirrors["t"], state.offsets) == (before, {})


async def test_no_topic_is_deleted_while_its_link_is_paused():
    before = mirror_topic(phase="STOPPED", end_offsets={0: 5})
    turned = transitions.restore(
        before, start="earliest", replaces="m", partition_count=1, replication_factor=1, source_config={}
    )
    parts, state, flow = _make(turned)
    await state.write(LINK.model_copy(update={"paused": True}))
    assert "Run `clusterlink link resume l`" in await _clearing(parts).clear(turned)
    assert (state.mirrors["t"], flow.destination.topics.deleted) == (turned, [])


async def test_only_a_request_to_discard_ends_the_wait_for_a_block(monkeypatch):
    before = mirror_topic(phase="STOPPED", stop="FAILOVER")
    parts, state, flow = _make(transitions.undo(before, replaces="m", partition_count=1))
    monkeypatch.setattr(Clearing, "_make_final", AsyncMock(return_value=WAITS_FOR_BLOCK))
    clearing = _clearing(parts)
    assert (await clearing.delete(state.mirrors["t"]), flow.destination.topics.deleted) == (WAITS_FOR_BLOCK, [])
    await Restores(parts, None, None, None).give_up_all("t")
    assert (await clearing.delete(state.mirrors["t"]), flow.destination.topics.deleted) == (None, ["m"])


async def test_a_joint_stop_passes_its_point_of_no_return_as_a_whole_or_not_at_all():
    """One of its topics is cancelled while the round judges them."""
    joint_stop = {"id": "c", "size": 2}
    began = [
        mirror_topic(name, phase="PROMOTING", stop="PROMOTE", joint_stop=joint_stop if name < "c" else None)
        for name in "abc"
    ]
    state, _ = state_of(transitions.cancel(began[0]), *began[1:])
    caught_up = partial(transitions.caught_up, ends={}, warnings={})
    assert await store_steps(state, [(mirror, caught_up) for mirror in began]) == {"c"}
    assert [state.mirrors[name].phase for name in "abc"] == [Phase.ACTIVE, Phase.PROMOTING, Phase.FINISHING]


@pytest.mark.parametrize("validate_only", [True, False])
async def test_a_reverse_that_waits_for_a_dead_cluster_delays_no_failover(monkeypatch, validate_only):
    state, _ = state_of(mirror_topic(phase="ACTIVE"))
    waits, responds = asyncio.Event(), asyncio.Event()

    async def wait(*_, **__):
        waits.set()
        await responds.wait()

    monkeypatch.setattr("clusterlink_engine.lifecycle.commands.stopping.prepare_failback", wait)
    lags = Mock(of=Mock(return_value={}), ask_sources=AsyncMock(), asked=Mock(return_value=AskedEnds({0: 12}, 1000)))
    lags.total.return_value, lags.foreign_from.return_value = total([None], 0), {}
    stops = StopCommands(parts_of(state, None, Mock(statuses=Mock(return_value={}))), None, lags, None)
    reverse = asyncio.ensure_future(
        stops.stop_when_equal(Operation(kind=Verb.REVERSE_AND_START), ["t"], validate_only=validate_only)
    )
    async with asyncio.timeout(MAX_WAIT):
        await waits.wait()
        (outcome,) = await stops.failover(["t"], "", StopOptions(), validate_only=False)
        responds.set()
        assert (await reverse)[0].error.reason == "STOPPING"
    assert (outcome.mirror.phase, outcome.mirror.stopping.source_at_failover.ends) == (Phase.FINISHING, {0: 12})


class _Seedings:
    """Makes seedings that end at once, and counts them."""

    topic = SimpleNamespace(waits_for=None)
    gaps = SimpleNamespace(is_overdue=False)

    def __init__(self) -> None:
        self.count = 0

    def __call__(self, *_: object) -> "_Seedings":
        return self

    async def run(self) -> bool:
        self.count += 1
        return True

    async def end(self, _: object) -> None:
        raise _AWAY


async def test_a_topic_that_takes_the_place_of_a_seeded_one_is_seeded_as_well(monkeypatch: pytest.MonkeyPatch) -> None:
    """The first one was copied but never became ACTIVE, because a cluster was away."""
    seedings = _Seedings()
    monkeypatch.setattr("clusterlink_engine.lifecycle.steps.creation.Seeding", seedings)
    parts, state, _ = _make(mirror_topic(phase=Phase.SEEDING, seeded_settings={"a": "b"}))
    creation = Creation(parts, Tasks(pytest.fail), None)

    async def settings(*_: object) -> dict[str, str]:
        return {}

    monkeypatch.setattr(creation, "_settings", settings)
    for topic_id in ("first", "second"):
        mirror = await state.change_mirror("t", topic_id=topic_id)
        assert await creation.seed(mirror) is None
        await asyncio.sleep(0)
        with pytest.raises(ClusterUnavailableError):
            await creation.seed(mirror)
    assert seedings.count == 2


async def test_a_seeding_survives_a_state_topic_that_is_away(monkeypatch: pytest.MonkeyPatch) -> None:
    _, state, _ = _make(mirror_topic(phase=Phase.SEEDING, has_head=True, seeded_settings={"a": "b"}))
    change, errors = state.change, [StateUnavailableError("No leader.")]

    async def refuse_once(*arguments):
        if errors:
            raise errors.pop()
        return await change(*arguments)

    async def nothing(*_: object) -> bool:
        return True

    monkeypatch.setattr(state, "change", refuse_once)
    seeding = Seeding(SeededTopic("t", None, None, state, None), None)
    monkeypatch.setattr(seeding, "_has_heads", lambda: True)
    monkeypatch.setattr(seeding, "_are_heads_gone", nothing)
    monkeypatch.setattr(seeding.topic, "apply", nothing)
    await seeding._remove_heads()
    assert not errors
    assert not state.mirrors["t"].seed.has_head


async def test_a_seeding_survives_the_deletion_of_its_mirror_topic() -> None:
    _, state, _ = _make(mirror_topic(phase=Phase.SEEDING))
    processes = SimpleNamespace(statuses=lambda _: {})
    topic = SeededTopic("t", None, None, state, processes)
    await state.write(gone=[key_of("mirror", "t")])
    assert topic.working() is None


@pytest.mark.parametrize(("write_limit", "is_copied"), [(100, False), (5000, True)])
async def test_a_process_that_still_writes_the_head_has_not_copied_anything(
    write_limit: int, *, is_copied: bool
) -> None:
    """The topic became ACTIVE at once if another process had its partitions. Consumers then saw fillers in its gaps."""
    _, state, _ = _make(mirror_topic(phase=Phase.SEEDING, stage=GapStage.FILLING, seed_until={0: 5000}))
    status = STATUS._replace(log_start=100, log_end=write_limit, write_limit=write_limit, bulk_until=write_limit)
    gaps = GapSeeding(SeededTopic("t", None, None, state, None), None, None)
    assert gaps._are_at_limits({0: status}) is is_copied


async def test_a_partition_that_cannot_be_searched_does_not_stop_the_others(monkeypatch):
    async def search(_cluster, _node, start, _end, _max_bytes):
        if error := {0: TornBatchError("wrong checksum"), 1: _AWAY}.get(start.partition):
            raise error
        return 70

    _, state, _ = _make(mirror_topic(phase=Phase.SEEDING, stage=GapStage.FILLING))
    partitions = dict.fromkeys(range(3), SimpleNamespace(leader=1))
    source = SimpleNamespace(cluster=None, log_starts=AsyncMock(return_value=dict.fromkeys(partitions, 0)))
    gaps = GapSeeding(SeededTopic("t", None, None, state, None), source, asyncio.Semaphore())
    described = SimpleNamespace(name="t", topic_id="s", partitions=partitions)
    monkeypatch.setattr(gaps, "_source_topic", AsyncMock(return_value=described))
    monkeypatch.setattr(gap_seeding, "read_offsets", AsyncMock(return_value=dict.fromkeys(partitions, 100)))
    monkeypatch.setattr(gap_seeding.log_gaps, "find_closing_point", search)
    assert await gaps._closing_points(dict.fromkeys(partitions, STATUS)) == {0: 99, 2: 70}


async def test_a_seeding_that_an_earlier_version_began_can_be_failed_over(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without the source's `cleanup.policy` its retention would delete a compacted topic."""
    monkeypatch.setattr("clusterlink_engine.lifecycle.steps.creation.Seeding", _Seedings())
    parts, state, _ = _make(mirror_topic(phase=Phase.SEEDING, desired={"retention.ms": "7"}))

    async def settings(*_: object) -> dict[str, str]:
        return {"segment.ms": "8"}

    creation = Creation(parts, Tasks(pytest.fail), None)
    monkeypatch.setattr(creation, "_settings", settings)
    await creation.seed(state.mirrors["t"])
    stored = state.mirrors["t"]
    assert (stored.seed.seeded_settings, stored.desired) == ({"segment.ms": "8"}, _Admin().present)


@pytest.mark.parametrize("direction", list(Direction))
async def test_acls_of_a_topic_stay_alone_after_its_stopped_mirror_topic_is_forgotten(direction: Direction) -> None:
    """Operators have taken rights away at the old primary, and applications need them here."""
    _, state, _ = _make(mirror_topic(phase=Phase.STOPPED, direction=direction))
    runtime: Any = SimpleNamespace(name="l", _link=LINK, _view=lambda: state)
    assert LinkRuntime._stopped_topics(runtime) == {"t"}
    mirrors = MirrorTopics(parts_of(state), None, None, None, None, None, None, "_set-aside")
    await mirrors.delete("t", "", TopicDisposal.KEEP_TOPIC)
    assert not state.mirrors
    assert LinkRuntime._stopped_topics(runtime) == {"t"}
    links = Links(
        parts_of(state),
        *cast(
            "Any",
            (
                None,
                None,
                None,
            ),
        ),
    )
    await links.delete("l")
    assert not state.former


async def test_a_topic_that_is_attached_again_knows_its_retention_while_it_is_paused() -> None:
    """After a failover, the default retention would delete old records."""
    _, state, _ = _make(mirror_topic())
    detached = DetachedMirror(
        name="t", source_topic="t", source_topic_id="s", topic_id="m", remote_cluster_id="c", log_ends={0: 5}
    )
    await state.write(detached, gone=[key_of("mirror", "t")])
    worker = MagicMock()
    flow = worker.flow()
    flow.source.admin, flow.destination.cluster.side = _Admin(), Side.LOCAL
    flow.destination.topics.log_ends = AsyncMock(return_value={0: 5})
    flow.destination.admin.settings_and_own = AsyncMock(return_value=(_Admin().present, {}))
    flow.destination.topics.log_starts = flow.source.topics.log_starts = AsyncMock(return_value={0: 0})
    present, source = (
        SimpleNamespace(name="t", topic_id=each, partitions={0: None}, replication_factor=1) for each in "ms"
    )
    mirror = await Attachment(parts_of(state, worker), None, None).plan(
        mirror_topic(phase=Phase.CREATING, topic_id="", paused=True),
        MirrorTopicSpec("l", "t", paused=True),
        present,
        source,
    )
    assert (mirror.phase, mirror.topic_id) == (Phase.ACTIVE, "m")
    assert mirror.desired == {"retention.ms": "7", "cleanup.policy": "compact"}


@pytest.mark.parametrize("is_gone", [True, False])
async def test_a_new_mirror_topic_does_not_wait_for_a_source_topic_that_was_deleted(*, is_gone: bool) -> None:
    """With automatic mirror topics, one would remain for each source topic that exists for a moment only."""
    parts, state, _ = _make(mirror_topic(phase=Phase.CREATING, topic_id=""))
    unknown = broker_error(Code.UNKNOWN_TOPIC_OR_PARTITION, "Reading the settings", Side.REMOTE)
    source = parts[1].flow(None).source
    source.admin = SimpleNamespace(settings=AsyncMock(side_effect=unknown))
    source.topics = SimpleNamespace(find=AsyncMock(return_value=None if is_gone else object()))
    with pytest.raises(FailedPreconditionError if is_gone else BrokerRefusedError):
        await Creation(parts, None, None).create(state.mirrors["t"])
    assert bool(state.mirrors) is not is_gone


async def test_a_rebuild_looks_again_for_a_source_topic_that_was_recreated() -> None:
    """It knows only the id of the former one, so it could never create the mirror topic."""
    parts, state, flow = _make(mirror_topic(phase=Phase.CREATING, topic_id="", replaces="m"))
    source = parts[1].flow(None).source
    source.topics = SimpleNamespace(described=AsyncMock(return_value=SimpleNamespace(topic_id="new")))
    flow.destination.topics.known_settings = AsyncMock(return_value=())
    assert await Creation(parts, None, None).create(state.mirrors["t"]) is None
    assert state.mirrors["t"].phase is Phase.CLEARING


async def test_a_link_that_is_deleted_during_its_acl_sync_leaves_no_acls_to_the_next_one() -> None:
    """The next link of that name may have another source. It would delete them, and applications need them."""
    _, state, _ = _make(mirror_topic())
    leader = LeaderAccess(lambda: cast("Any", SimpleNamespace(state=state)))
    runtime: Any = SimpleNamespace(name="l", _link=LINK, _listeners=SimpleNamespace(leader=leader))
    await LinkRuntime._store_acls(runtime, [denial("a")])
    assert state.acls["l"].acls == (denial("a"),)
    await state.write(LINK.model_copy(update={"link_id": "next"}), gone=[key_of("acls", "l")])
    with pytest.raises(StateUnavailableError, match="was deleted"):
        await LinkRuntime._store_acls(runtime, [denial("a")])
    assert not state.acls


def test_a_link_does_not_fill_the_local_cluster_with_partitions_by_itself() -> None:
    """The remote cluster decides how many topics there are, and how many partitions each has."""
    _, state, _ = _make(mirror_topic(phase=Phase.ACTIVE, partition_count=10_000))
    mirrors = MirrorTopics(parts_of(state), None, None, None, None, None, None, "_set-aside")
    mirrors._check_partitions(LINK, 40_000)
    with pytest.raises(LimitExceededError, match="has 10,000 mirrored partitions, and this topic has 40,001 more"):
        mirrors._check_partitions(LINK, 40_001)


async def test_a_turned_mirror_keeps_the_warnings_about_records_only() -> None:
    """A group that worked on the former mirror, or a setting refused there, says nothing about the new one."""
    texts = {"RECORDS_MAY_BE_MISSING": "a", "SETTINGS_REFUSED": "b", "OFFSETS_REFUSED": "c"}
    _, state, _ = _make(
        mirror_topic(phase=Phase.RELEASING, stop="REVERSE_AND_START", end_offsets={0: 5}, warnings=texts)
    )

    async def one(_: str) -> int:
        return 1

    admin = SimpleNamespace(settings_and_own=AsyncMock(return_value=TopicSettings({}, {})))
    topics = SimpleNamespace(replication_factor=one, visible=AsyncMock(), log_starts=AsyncMock(return_value={0: 0}))
    end = SimpleNamespace(admin=admin, topics=topics)
    way = SimpleNamespace(source=end, destination=end)
    await Reversal(parts_of(state, SimpleNamespace(flow=lambda _: way))).switch_direction([state.mirrors["t"]])
    turned = state.mirrors["t"]
    assert turned.phase is Phase.REVERSING
    assert turned.warnings == {"RECORDS_MAY_BE_MISSING": "a"}


async def test_a_reversal_that_an_earlier_version_began_can_be_failed_over() -> None:
    """Before its topic gets the settings of a mirror, it is stored what the topic had. Both topics had the same."""
    _, state, _ = _make(mirror_topic(phase=Phase.REVERSING, start_offsets={0: 5}))

    async def alter(*_: object) -> None:
        assert state.mirrors["t"].desired == _Admin().present
        raise _AWAY

    async def stopped(_: str) -> None:
        """Nothing is written."""

    way = SimpleNamespace(
        source=SimpleNamespace(admin=_Admin()),
        destination=SimpleNamespace(admin=SimpleNamespace(settings=_Admin().settings, alter=alter)),
    )
    local_worker, processes = SimpleNamespace(flow=lambda _: way), SimpleNamespace(wait_until_stopped=stopped)
    with pytest.raises(ClusterUnavailableError):
        await Reversal(parts_of(state, local_worker, processes)).prepare_mirrors([state.mirrors["t"]])


@pytest.mark.parametrize(
    ("shown", "is_own", "changes"),
    [("5000000", True, True), ("78", True, True), ("1048588", False, True), ("5000000", False, False)],
)
async def test_released_producers_get_their_limit_back_whatever_a_late_broker_shows(
    shown: str, is_own: bool, changes: bool
) -> None:
    """The broker that is asked may not know yet that the setting was reset, or even that producers were blocked."""
    limit = {"max.message.bytes": "5000000"}
    _, state, _ = _make(mirror_topic(phase=Phase.ACTIVE, producer_block=limit))
    present = {"max.message.bytes": shown}
    topics = Mock(find=AsyncMock(return_value=SimpleNamespace(topic_id="s")))
    admin = Mock(alter=AsyncMock())
    admin.settings_and_own = AsyncMock(return_value=(present, present if is_own else {}))
    worker = SimpleNamespace(flow=lambda _: SimpleNamespace(source=SimpleNamespace(admin=admin, topics=topics)))
    await ProducerBlocks(parts_of(state, worker)).release(state.mirrors["t"])
    assert [call.args[1] for call in admin.alter.await_args_list] == [dict.fromkeys(limit), limit if changes else {}]
    assert not state.mirrors["t"].producer_block


def _clearing(parts):
    return Clearing(parts, AsyncMock(), Mock(sets=AsyncMock()), Mock(before_deletion=AsyncMock()))
