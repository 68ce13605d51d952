"""The reconciler: one loop, whose steps neither wait for each other nor keep commands waiting."""

import asyncio
from collections.abc import Collection, Mapping
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock, Mock

import pytest

from clusterlink_engine.aio import Tasks
from clusterlink_engine.errors import (
    BrokerRefusedError,
    ClusterlinkError,
    ClusterUnavailableError,
    FailedPreconditionError,
    LimitExceededError,
    Side,
    StateUnavailableError,
)
from clusterlink_engine.lifecycle import reconciler as reconciling
from clusterlink_engine.lifecycle.commands.links import Links
from clusterlink_engine.lifecycle.commands.mirror_topics import MirrorTopics
from clusterlink_engine.lifecycle.commands.stopping import StopCommands
from clusterlink_engine.lifecycle.leader_access import LeaderAccess
from clusterlink_engine.lifecycle.reconciler import MirrorTopicReconciler, Step
from clusterlink_engine.lifecycle.steps.promotion import Promotion
from clusterlink_engine.lifecycle.steps.reversal import Reversal
from clusterlink_engine.lifecycle.steps.seeding import Seeding
from clusterlink_engine.model.acls import denial
from clusterlink_engine.model.lag import PartitionLag
from clusterlink_engine.model.resources import (
    DetachedMirror,
    Direction,
    Failure,
    Link,
    MirrorTopic,
    Phase,
    RemoteCluster,
    SavedOffsets,
    Stop,
    Stored,
    TopicDisposal,
)
from clusterlink_engine.model.specs import MirrorTopicSpec
from clusterlink_engine.model.states import MirrorError
from clusterlink_engine.runtime.link import LinkRuntime
from clusterlink_engine.state.records import key_of
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.wire.error_codes import Code, broker_error
from tests.support.statuses import STATUS
from tests.support.waiting import PATIENCE, until

_REFUSAL = BrokerRefusedError(
    "Topic deletion is disabled.", side=Side.LOCAL, code=73, name="TOPIC_DELETION_DISABLED", retriable=False
)
_AWAY = ClusterUnavailableError("Away.", side=Side.LOCAL)

_LINK = Link(name="l", link_id="id", remote=RemoteCluster(bootstrap_servers=("a:1",), cluster_id="c"), producer_id=7)

# What would have ended the engine in the present test.
_FATAL: list[BaseException] = []


class _Store:
    """A state topic in memory, which is its own home."""

    can_encrypt = True
    topic = "_state"

    async def write(self, _: object) -> None:
        await asyncio.sleep(0)

    async def ensure(self) -> str:
        return "id"


class _Topics:
    """The topics of a cluster that responds to deletions, and questions for log ends, with an error while there is one."""

    def __init__(self, error: Exception | None) -> None:
        self.error = error
        self.deleted: list[str] = []

    async def delete(self, mirror: MirrorTopic) -> None:
        await self.delete_by_id(mirror.topic_id)

    async def delete_by_id(self, topic_id: str) -> None:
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


def _mirror(**fields: object) -> MirrorTopic:
    known = {"name": "t", "link": "l", "source_topic": "t", "source_topic_id": "s", "topic_id": "m"}
    return MirrorTopic.model_validate({**known, "partition_count": 1, "replication_factor": 1, **fields})


def _make(mirror: MirrorTopic, error: Exception | None = None) -> tuple[MirrorTopicReconciler, StateStore, _Topics]:
    """Return a reconciler with one mirror topic, on a cluster that responds to deletions with an error."""
    store: Any = _Store()
    _FATAL.clear()
    state = StateStore(store, store, {key_of("mirror", "t"): mirror}, "id", _FATAL.append)
    topics = _Topics(error)
    way = SimpleNamespace(
        source=SimpleNamespace(admin=_Admin()), destination=SimpleNamespace(topics=topics, cluster=None, admin=None)
    )

    async def stopped(_: str) -> None:
        """Nothing is written."""

    local_worker, coordinator = SimpleNamespace(flow=lambda _: way), SimpleNamespace(wait_until_stopped=stopped)
    reconciler = MirrorTopicReconciler(
        state, cast("Any", local_worker), cast("Any", coordinator), cast("Any", None), Tasks(_FATAL.append)
    )
    return reconciler, state, topics


def _use(reconciler: MirrorTopicReconciler, phase: Phase, step: Step) -> None:
    reconciler._steps[phase] = step


@pytest.mark.parametrize("phase", [Phase.ACTIVE, Phase.PROMOTING, Phase.SEEDING, Phase.STOPPED])
async def test_a_refused_deletion_leaves_the_record_as_it_was(phase: Phase) -> None:
    before = _mirror(phase=phase, desired={"retention.ms": "1"})
    reconciler, state, topics = _make(before.model_copy(update={"phase": Phase.DELETING, "before": before}), _REFUSAL)

    async def wait(_: MirrorTopic) -> str:
        return "something"

    _use(reconciler, phase, wait)
    with pytest.raises(FailedPreconditionError, match="was not changed"):
        await reconciler.wait_until_left("t", Phase.DELETING)
    assert state.mirrors["t"] == before
    assert not topics.deleted


async def test_a_detach_waits_for_a_log_end_that_cannot_be_read_now() -> None:
    before = _mirror(phase=Phase.PROMOTING)
    reconciler, state, topics = _make(before.model_copy(update={"phase": Phase.DETACHING, "before": before}), _AWAY)
    await state.write(_LINK)
    detached = asyncio.ensure_future(reconciler.wait_until_left("t", Phase.DETACHING))
    await until(lambda: "Away." in reconciler.waits_for("t"), "the reason")
    assert not detached.done()
    topics.error = None
    async with asyncio.timeout(PATIENCE):
        await detached
    assert state.detached["t"].log_ends == {0: 5}
    assert not state.mirrors


async def test_a_failover_takes_the_place_of_a_detach_that_waits_for_a_partition() -> None:
    """The partition may never get a leader again, and producers need the others."""
    before = _mirror(phase=Phase.PROMOTING, stop="PROMOTE", end_offsets={0: 3})
    reconciler, state, _ = _make(before.model_copy(update={"phase": Phase.DETACHING, "before": before}), _AWAY)
    await state.write(_LINK)

    async def seal(mirror: MirrorTopic) -> str:
        await state.change_mirror(mirror.name, {"phase": Phase.STOPPED})
        return ""

    _use(reconciler, Phase.SEALING, seal)
    reconciler.resume()
    await until(lambda: "Away." in reconciler.waits_for("t"), "the reason")
    stops = _commands(state, reconciler)
    await stops.failover("t", "", validate_only=False)
    async with asyncio.timeout(PATIENCE):
        await reconciler.wait_until_left("t", Phase.SEALING)
    found = state.mirrors["t"]
    assert found == _mirror(phase=Phase.STOPPED, stop="FAILOVER", source_at_failover=found.source_at_failover)


@pytest.mark.parametrize("phase", [Phase.CREATING, Phase.SEEDING])
async def test_a_topic_with_fillers_is_not_kept_because_its_deletion_takes_long(phase: Phase) -> None:
    before = _mirror(phase=phase)
    reconciler, state, topics = _make(before.model_copy(update={"phase": Phase.DELETING, "before": before}))
    mirrors = MirrorTopics(*cast("Any", (state, None, None, None, reconciler)))
    await mirrors.delete("t", "", TopicDisposal.KEEP_TOPIC)
    assert topics.deleted == ["m"]
    assert not state.detached


async def test_a_refused_detach_leaves_the_record_as_it_was() -> None:
    before = _mirror(phase=Phase.ACTIVE, desired={"retention.ms": "1"})
    reconciler, state, _ = _make(before.model_copy(update={"phase": Phase.DETACHING, "before": before}), _REFUSAL)
    with pytest.raises(BrokerRefusedError):
        await reconciler.wait_until_left("t", Phase.DETACHING)
    assert state.mirrors["t"] == before


async def test_a_refused_restore_is_stopped_again_and_forgets_what_it_had_saved(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    before = _mirror(phase=Phase.STOPPED, end_offsets={0: 5})
    turned = before.turned(phase=Phase.CLEARING, topic_id="", replaces="s", restoring=True, before=before)
    reconciler, state, _ = _make(turned, _REFUSAL)
    await state.write(SavedOffsets(name="t"))

    async def none(*_: object) -> list[str]:
        return []

    monkeypatch.setattr("clusterlink_engine.lifecycle.steps.creation.open_transactions", none)
    with pytest.raises(FailedPreconditionError):
        await reconciler.wait_until_left("t", Phase.CLEARING)
    assert state.mirrors["t"] == before
    assert not state.offsets


async def test_a_command_does_not_wait_for_the_back_off_and_can_take_another_way() -> None:
    """The cluster is away: the caller learns it, and a deletion that is tried again can be replaced."""
    reconciler, state, topics = _make(_mirror(phase=Phase.DELETING), _AWAY)
    for _ in range(20):  # without the commands it would take a minute
        with pytest.raises(ClusterUnavailableError):
            await reconciler.wait_until_left("t", Phase.DELETING)
    assert reconciler.waits_for("t") == "Away."
    topics.error = None
    await reconciler.wait_until_left("t", Phase.DELETING)
    assert not state.mirrors
    assert topics.deleted == ["m"]


async def test_what_is_left_to_do_does_not_wait_for_each_other() -> None:
    """The source is away, so producers stay blocked there; the phase goes on all the same."""
    reconciler, state, _ = _make(_mirror(phase=Phase.SEALING, producer_block={"max.message.bytes": "1"}))

    async def stop(mirror: MirrorTopic) -> str:
        await state.change_mirror(mirror.name, {"phase": Phase.STOPPED})
        return ""

    async def release(_: MirrorTopic) -> str:
        await asyncio.sleep(0)
        raise _AWAY

    _use(reconciler, Phase.SEALING, stop)
    reconciler._side_steps = ((lambda mirror: bool(mirror.producer_block), release),)
    with pytest.raises(ClusterUnavailableError):
        await reconciler.wait_until_left("t", Phase.SEALING)
    assert state.mirrors["t"].phase is Phase.STOPPED
    assert reconciler.waits_for("t") == "Away."


def test_a_record_with_its_predecessor_can_be_stored() -> None:
    before = _mirror(phase=Phase.ACTIVE)
    stored: Stored = before.model_copy(update={"phase": Phase.DELETING, "before": before})
    assert MirrorTopic.model_validate_json(stored.model_dump_json()) == stored


def _commands(state: Any, reconciler: MirrorTopicReconciler) -> StopCommands:
    """Return the commands of an engine that knows one partition, 9 records behind a source that was heard at 1000."""
    lags = Mock(of=Mock(return_value={0: PartitionLag(3, 12, 0, 1000)}), look=AsyncMock())
    return StopCommands(state, cast("Any", None), Mock(statuses=Mock(return_value={})), reconciler, lags)


async def test_a_failover_ends_a_reversal_whose_other_cluster_is_gone() -> None:
    """The topic that blocked its producers gets its own settings back. Producers of other topics stay blocked."""
    own = {"max.message.bytes": "1048588"}
    reconciler, state, _ = _make(_mirror(phase=Phase.REVERSING, producer_block=own, desired=own, start_offsets={0: 7}))

    async def wait(_: MirrorTopic) -> str:
        return "the seal"

    _use(reconciler, Phase.SEALING, wait)
    stops = _commands(state, reconciler)
    found = await stops.failover("t", "", validate_only=False)
    assert (found.phase, found.producer_block, found.desired) == (Phase.SEALING, {}, own)
    assert found.source_at_failover is not None
    assert (found.source_at_failover.ends, found.source_at_failover.heard_at) == ({0: 12}, 1000)


@pytest.mark.parametrize("paused", [True, False])
async def test_a_cancelled_promote_leaves_the_mirror_topic_as_it_was(paused: bool) -> None:
    """A user cancels it, or a partition fails. An operator had a reason to pause the mirror topic."""
    before = _mirror(phase=Phase.ACTIVE, paused=paused)
    reconciler, state, _ = _make(before)

    async def wait(_: MirrorTopic) -> str:
        return "records"

    _use(reconciler, Phase.PROMOTING, wait)
    stops = _commands(state, reconciler)
    assert not (await stops.promote("t", "", validate_only=False)).paused
    assert await stops.cancel_promote("t", "") == before
    await stops.promote("t", "", validate_only=False)
    failures = {0: Failure(error=MirrorError.FOREIGN_WRITE, message="Another client wrote offset 1.")}
    await state.change_mirror("t", {"failures": failures})
    await Promotion(state, *cast("Any", [None] * 4)).catch_up(state.mirrors["t"])
    assert state.mirrors["t"] == before.model_copy(update={"failures": failures})
    await reconciler._tasks.cancel()


async def test_a_failover_of_a_sealed_mirror_topic_does_not_look_at_it_again() -> None:
    """It replaces a reversal that waits for the guard. Other clients may write to the topic already."""
    reconciler, state, _ = _make(_mirror(phase=Phase.RELEASING, stop="REVERSE_AND_START", end_offsets={0: 5}))

    async def wait(_: MirrorTopic) -> str:
        return "the guard"

    _use(reconciler, Phase.RELEASING, wait)
    found = await _commands(state, reconciler).failover("t", "", validate_only=False)
    assert (found.phase, found.stop, found.end_offsets) == (Phase.RELEASING, Stop.FAILOVER, {0: 5})
    await reconciler._tasks.cancel()


@pytest.mark.parametrize("phase", [Phase.CLEARING, Phase.CREATING, Phase.DELETING, Phase.STOPPED])
async def test_a_failover_is_refused_where_there_is_nothing_to_fail_over(phase: Phase) -> None:
    reconciler, state, _ = _make(_mirror(phase=phase))
    stops = _commands(state, reconciler)
    with pytest.raises(FailedPreconditionError):
        await stops.failover("t", "", validate_only=False)
    assert state.mirrors["t"].phase is phase


async def test_a_failover_does_not_wait_for_a_promote_whose_source_does_not_respond() -> None:
    """A cluster that swallows requests holds each of them up for its whole time limit."""
    reconciler, state, _ = _make(_mirror(phase=Phase.PROMOTING, stop="PROMOTE"))
    asked = asyncio.Event()

    async def ask(_: MirrorTopic) -> str:
        asked.set()
        await asyncio.Event().wait()
        return ""

    async def stop(mirror: MirrorTopic) -> str:
        await state.change_mirror(mirror.name, {"phase": Phase.STOPPED})
        return ""

    _use(reconciler, Phase.PROMOTING, ask)
    _use(reconciler, Phase.SEALING, stop)
    reconciler.resume()
    await asked.wait()
    stops = _commands(state, reconciler)
    await stops.failover("t", "", validate_only=False)
    async with asyncio.timeout(PATIENCE):
        await reconciler.wait_until_left("t", Phase.SEALING)
    assert state.mirrors["t"].phase is Phase.STOPPED


async def test_a_check_that_waits_for_a_dead_cluster_holds_up_no_failover(monkeypatch: pytest.MonkeyPatch) -> None:
    """A viewer may check a reversal, as often as it likes, and each check can wait for 30 s."""
    reconciler, state, _ = _make(_mirror(phase=Phase.ACTIVE))
    waits = asyncio.Event()

    async def wait(*_: object, **__: object) -> None:
        waits.set()
        await asyncio.Event().wait()

    async def stop(_: MirrorTopic) -> str:
        return "sealing"

    monkeypatch.setattr("clusterlink_engine.lifecycle.commands.stopping.prepare_reversal", wait)
    _use(reconciler, Phase.SEALING, stop)
    stops = _commands(state, reconciler)
    check = asyncio.ensure_future(stops.reverse("t", "", paused=False, validate_only=True))
    await waits.wait()
    async with asyncio.timeout(PATIENCE):
        assert (await stops.failover("t", "", validate_only=False)).phase is Phase.SEALING
    assert not check.done()
    check.cancel()


async def test_a_command_is_not_told_the_error_of_what_it_replaces() -> None:
    reconciler, state, topics = _make(_mirror(phase=Phase.CREATING))
    asked, responded = asyncio.Event(), asyncio.Event()

    async def ask(_: MirrorTopic) -> str:
        asked.set()
        await responded.wait()
        raise _AWAY

    _use(reconciler, Phase.CREATING, ask)
    reconciler.resume()
    await asked.wait()
    await state.change_mirror("t", {"phase": Phase.DELETING})
    deleted = asyncio.ensure_future(reconciler.wait_until_left("t", Phase.DELETING))
    await asyncio.sleep(0)
    responded.set()
    await deleted
    assert topics.deleted == ["m"]


async def test_a_link_may_be_deleted_while_something_is_left_to_do_for_its_stopped_topics() -> None:
    reconciler, state, _ = _make(_mirror(phase=Phase.STOPPED, unsealed=(0,)))
    asked, responded = asyncio.Event(), asyncio.Event()

    async def seal(mirror: MirrorTopic) -> str:
        asked.set()
        await responded.wait()
        return str(state.links[mirror.link])

    reconciler._side_steps = ((lambda mirror: bool(mirror.unsealed), seal),)
    reconciler.resume()
    await asked.wait()
    await state.write(gone=[key_of("mirror", "t")])
    (task,) = reconciler._tasks._tasks
    responded.set()
    await asyncio.wait({task}, timeout=PATIENCE)
    await asyncio.sleep(0)  # the owner of the task is told
    assert not _FATAL


async def test_an_unexpected_error_of_a_step_is_told_and_the_step_is_repeated(caplog: pytest.LogCaptureFixture) -> None:
    """It ended the engine, also after each restart, because a remote cluster can cause it."""
    reconciler, state, _ = _make(_mirror(phase=Phase.CREATING))
    errors: list[Exception] = [KeyError("what no Kafka says"), KeyError("again")]

    async def create(_: MirrorTopic) -> str:
        if errors:
            raise errors.pop(0)
        await state.change_mirror("t", {"phase": Phase.ACTIVE})
        return ""

    _use(reconciler, Phase.CREATING, create)
    with pytest.raises(ClusterlinkError, match="Unexpected KeyError in the engine, which tries again"):
        await reconciler.wait_until_left("t", Phase.CREATING)
    await until(lambda: state.mirrors["t"].phase is Phase.ACTIVE, "the step to succeed")
    assert caplog.text.count("unexpected error in the phase CREATING of mirror topic t") == 1
    assert not _FATAL


async def test_a_partition_without_a_seal_is_named_while_the_engine_still_looks_at_it() -> None:
    reconciler, state, _ = _make(_mirror(phase=Phase.STOPPED, unsealed=(3,)))
    looked, responded = asyncio.Event(), asyncio.Event()

    async def seal(_: MirrorTopic) -> str:
        looked.set()
        await responded.wait()
        await state.change_mirror("t", {"unsealed": ()})
        return ""

    reconciler._side_steps = ((lambda mirror: bool(mirror.unsealed), seal),)
    reconciler.resume()
    await looked.wait()
    assert "partition 3 has no leader" in reconciler.waits_for("t")
    responded.set()
    await until(lambda: not reconciler.waits_for("t"), "the seal")


class _Seedings:
    """Makes seedings that end at once, and counts them."""

    waits_for = ""

    def __init__(self) -> None:
        self.count = 0

    def __call__(self, *_: object) -> "_Seedings":
        return self

    async def run(self) -> None:
        self.count += 1

    async def end(self, _: object) -> None:
        raise _AWAY


async def test_a_topic_that_takes_the_place_of_a_seeded_one_is_seeded_as_well(monkeypatch: pytest.MonkeyPatch) -> None:
    """The first one was copied but never became ACTIVE, because a cluster was away."""
    seedings = _Seedings()
    monkeypatch.setattr("clusterlink_engine.lifecycle.steps.creation.Seeding", seedings)
    reconciler, state, _ = _make(_mirror(phase=Phase.SEEDING, seeded_settings={"a": "b"}))
    creation = reconciler.creation

    async def settings(*_: object) -> dict[str, str]:
        return {}

    monkeypatch.setattr(creation, "_settings", settings)
    for topic_id in ("first", "second"):
        mirror = await state.change_mirror("t", {"topic_id": topic_id})
        assert await creation.seed(mirror) == ""
        await asyncio.sleep(0)
        with pytest.raises(ClusterUnavailableError):
            await creation.seed(mirror)
    assert seedings.count == 2


async def test_a_seeding_survives_a_state_topic_that_is_away(monkeypatch: pytest.MonkeyPatch) -> None:
    _, state, _ = _make(_mirror(phase=Phase.SEEDING, has_head=True, seeded_settings={"a": "b"}))
    change, errors = state.change_mirror, [StateUnavailableError("No leader.")]

    async def refuse_once(name: str, values: Mapping[str, object]) -> MirrorTopic:
        if errors:
            raise errors.pop()
        return await change(name, values)

    async def nothing(*_: object) -> bool:
        return True

    monkeypatch.setattr(state, "change_mirror", refuse_once)
    seeding = Seeding("t", cast("Any", None), cast("Any", None), state, cast("Any", None))
    for name in ("_wait_until", "_are_heads_gone", "_alter_and_wait"):
        monkeypatch.setattr(seeding, name, nothing)
    await seeding._remove_heads()
    assert not errors
    assert not state.mirrors["t"].has_head


async def test_a_seeding_survives_the_deletion_of_its_mirror_topic() -> None:
    _, state, _ = _make(_mirror(phase=Phase.SEEDING))
    coordinator = SimpleNamespace(statuses=lambda _: {})
    seeding = Seeding("t", cast("Any", None), cast("Any", None), state, cast("Any", coordinator))
    await state.write(gone=[key_of("mirror", "t")])
    assert not seeding._is_copied()


@pytest.mark.parametrize(("hold_at", "is_copied"), [(100, False), (5000, True)])
async def test_a_process_that_still_writes_the_head_has_not_copied_anything(hold_at: int, *, is_copied: bool) -> None:
    """The topic became ACTIVE at once if another process had its partitions. Consumers then saw fillers in its gaps."""
    _, state, _ = _make(_mirror(phase=Phase.SEEDING))
    status = STATUS._replace(log_start=100, log_end=hold_at, hold_at=hold_at, bulk_until=5000)
    coordinator = SimpleNamespace(statuses=lambda _: dict.fromkeys(range(state.mirrors["t"].partition_count), status))
    seeding = Seeding("t", cast("Any", None), cast("Any", None), state, cast("Any", coordinator))
    assert seeding._is_copied() is is_copied


async def test_a_seeding_that_an_earlier_version_began_can_be_failed_over(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without the source's `cleanup.policy` its retention would delete a compacted topic."""
    monkeypatch.setattr("clusterlink_engine.lifecycle.steps.creation.Seeding", _Seedings())
    reconciler, state, _ = _make(_mirror(phase=Phase.SEEDING, desired={"retention.ms": "7"}))

    async def settings(*_: object) -> dict[str, str]:
        return {"segment.ms": "8"}

    monkeypatch.setattr(reconciler.creation, "_settings", settings)
    await state.write(_LINK)
    await reconciler.creation.seed(state.mirrors["t"])
    stored = state.mirrors["t"]
    assert (stored.seeded_settings, stored.desired) == ({"segment.ms": "8"}, _Admin().present)


async def test_a_refused_deletion_keeps_the_offsets_that_groups_wait_for() -> None:
    """The mirror topic is being restored; its groups get their offsets when it has everything."""
    before = _mirror(phase=Phase.ACTIVE, restoring=True, end_offsets={0: 5})
    reconciler, state, _ = _make(before.model_copy(update={"phase": Phase.DELETING, "before": before}), _REFUSAL)
    await state.write(SavedOffsets(name="t", offsets={"g": {0: (4, "")}}))
    reconciler._side_steps = ()
    with pytest.raises(FailedPreconditionError):
        await reconciler.wait_until_left("t", Phase.DELETING)
    assert state.mirrors["t"] == before
    assert state.offsets["t"].offsets == {"g": {0: (4, "")}}


@pytest.mark.parametrize("is_same", [True, False])
async def test_a_topic_that_is_rebuilt_while_it_is_restored_follows_the_source_that_there_is(
    monkeypatch: pytest.MonkeyPatch, *, is_same: bool
) -> None:
    """Groups get their offsets back in the end, unless those were committed on another topic."""
    text = "Records are missing."
    mirror = _mirror(phase=Phase.ACTIVE, restoring=True, end_offsets={0: 5}, warnings={"RECORDS_MAY_BE_MISSING": text})
    reconciler, state, _ = _make(mirror)
    await state.write(SavedOffsets(name="t", offsets={"g": {0: (4, "")}}))

    async def check(_: MirrorTopic) -> SimpleNamespace:
        return SimpleNamespace(topic_id="s" if is_same else "another")

    async def wait(_: str) -> MirrorTopic:
        return state.mirrors["t"]

    mirrors = MirrorTopics(*cast("Any", (state, None, None, None, reconciler)))
    monkeypatch.setattr(mirrors, "_check_rebuild", check)
    monkeypatch.setattr(mirrors, "_until_created", wait)
    rebuilt = await mirrors.rebuild("t", "")
    assert rebuilt.phase is Phase.CLEARING
    assert rebuilt.restoring is is_same
    assert bool(state.offsets) is is_same
    assert not is_same or rebuilt.end_offsets == {0: 5}


@pytest.mark.parametrize("direction", list(Direction))
async def test_acls_of_a_topic_stay_alone_after_its_stopped_mirror_topic_is_forgotten(direction: Direction) -> None:
    """Operators have taken rights away at the old primary, and applications need them here."""
    reconciler, state, _ = _make(_mirror(phase=Phase.STOPPED, direction=direction))
    await state.write(_LINK)
    runtime: Any = SimpleNamespace(name="l", _link=_LINK, _view=lambda: state)
    assert LinkRuntime._stopped_topics(runtime) == {"t"}
    mirrors = MirrorTopics(*cast("Any", (state, None, None, None, reconciler)))
    await mirrors.delete("t", "", TopicDisposal.KEEP_TOPIC)
    assert not state.mirrors
    assert LinkRuntime._stopped_topics(runtime) == {"t"}
    links = Links(*cast("Any", (state, None, None, None, None, None)))
    await links.delete("l")
    assert not state.former


async def test_a_topic_that_is_attached_again_knows_its_retention_while_it_is_paused() -> None:
    """After a failover, the default retention would delete old records."""
    _, state, _ = _make(_mirror())
    detached = DetachedMirror(
        name="t", source_topic="t", source_topic_id="s", topic_id="m", remote_cluster_id="c", log_ends={0: 5}
    )
    await state.write(detached, gone=[key_of("mirror", "t")])
    topics: Any = _Topics(None)
    topics.after_moves = AsyncMock(return_value=SimpleNamespace(replication_factor=1))
    topics.known_settings = AsyncMock(return_value=())
    worker = {"l": SimpleNamespace(inbound=SimpleNamespace(source=SimpleNamespace(admin=_Admin())))}
    mirrors = MirrorTopics(*cast("Any", (state, worker, None, topics, None)))
    source: Any = SimpleNamespace(topic_id="s", partitions={0: None})
    mirror, is_attached = await mirrors._plan(MirrorTopicSpec("l", "t", paused=True), "t", "", _LINK, source)
    assert is_attached
    assert mirror.desired == {"retention.ms": "7", "cleanup.policy": "compact"}


@pytest.mark.parametrize("is_gone", [True, False])
async def test_a_new_mirror_topic_does_not_wait_for_a_source_topic_that_was_deleted(*, is_gone: bool) -> None:
    """With automatic mirror topics, one would remain for each source topic that exists for a moment only."""
    reconciler, state, _ = _make(_mirror(phase=Phase.CREATING, topic_id=""))
    unknown = broker_error(Code.UNKNOWN_TOPIC_OR_PARTITION, "Reading the settings", Side.REMOTE)
    source = cast("Any", reconciler.creation._local_worker).flow(None).source
    source.admin = SimpleNamespace(settings=AsyncMock(side_effect=unknown))
    source.topics = SimpleNamespace(find=AsyncMock(return_value=None if is_gone else object()))
    with pytest.raises(FailedPreconditionError if is_gone else BrokerRefusedError):
        await reconciler.wait_until_left("t", Phase.CREATING)
    assert bool(state.mirrors) is not is_gone


async def test_a_rebuild_looks_again_for_a_source_topic_that_was_recreated() -> None:
    """It knows only the id of the former one, so it could never create the mirror topic."""
    reconciler, state, topics = _make(_mirror(phase=Phase.CREATING, topic_id="", replaces="m"))
    source = cast("Any", reconciler.creation._local_worker).flow(None).source
    source.topics = SimpleNamespace(described=AsyncMock(return_value=SimpleNamespace(topic_id="new")))
    topics_: Any = topics
    topics_.known_settings = AsyncMock(return_value=())
    await state.write(_LINK)
    assert await reconciler.creation.create(state.mirrors["t"]) == ""
    assert state.mirrors["t"].phase is Phase.CLEARING


async def test_a_link_that_is_deleted_during_its_acl_sync_leaves_no_acls_to_the_next_one() -> None:
    """The next link of that name may have another source. It would delete them, and applications need them."""
    _, state, _ = _make(_mirror())
    leader = LeaderAccess(lambda: cast("Any", SimpleNamespace(state=state)))
    runtime: Any = SimpleNamespace(name="l", _link=_LINK, _listeners=SimpleNamespace(leader=leader))
    await state.write(_LINK)
    await LinkRuntime._store_acls(runtime, [denial("a")])
    assert state.acls["l"].acls == (denial("a"),)
    await state.write(_LINK.model_copy(update={"link_id": "next"}), gone=[key_of("acls", "l")])
    with pytest.raises(StateUnavailableError, match="was deleted"):
        await LinkRuntime._store_acls(runtime, [denial("a")])
    assert not state.acls


def test_a_link_does_not_fill_the_local_cluster_with_partitions_by_itself() -> None:
    """The remote cluster decides how many topics there are, and how many partitions each has."""
    reconciler, state, _ = _make(_mirror(phase=Phase.ACTIVE, partition_count=10_000))
    mirrors = MirrorTopics(*cast("Any", (state, None, None, None, reconciler)))
    mirrors._check_partitions(_LINK, 40_000)
    with pytest.raises(LimitExceededError, match="has 10,000 mirrored partitions, and this topic has 40,001 more"):
        mirrors._check_partitions(_LINK, 40_001)


async def test_a_turned_mirror_keeps_the_warnings_about_records_only() -> None:
    """A group that worked on the former mirror, or a setting refused there, says nothing about the new one."""
    texts = {"RECORDS_MAY_BE_MISSING": "a", "SETTINGS_REFUSED": "b", "OFFSETS_REFUSED": "c"}
    _, state, _ = _make(_mirror(phase=Phase.SEALING, stop="REVERSE_AND_START", end_offsets={0: 5}, warnings=texts))
    await state.write(_LINK)

    async def settings(_: object) -> dict[str, Any]:
        return {"t": {}}

    async def one(_: str) -> int:
        return 1

    admin = SimpleNamespace(settings=settings, own_settings=settings)
    way = SimpleNamespace(source=SimpleNamespace(admin=admin, topics=SimpleNamespace(replication_factor=one)))
    await Reversal(state, cast("Any", SimpleNamespace(flow=lambda _: way)), cast("Any", None)).switch_direction(
        state.mirrors["t"]
    )
    turned = state.mirrors["t"]
    assert turned.phase is Phase.REVERSING
    assert turned.warnings == {"RECORDS_MAY_BE_MISSING": "a"}


async def test_partitions_without_a_leader_are_looked_at_ever_more_seldom(monkeypatch: pytest.MonkeyPatch) -> None:
    """A broker that is gone for days may leave thousands of stopped topics behind."""
    monkeypatch.setattr(reconciling, "_LOOK_SECONDS", 0.0)
    monkeypatch.setattr(reconciling, "_SHORTEST_SECONDS", 3600.0)
    monkeypatch.setattr(reconciling, "_ERROR_SECONDS", 3600.0)
    reconciler, _, _ = _make(_mirror(phase=Phase.STOPPED, unsealed=(0,)))
    looks = 0

    async def seal(_: MirrorTopic) -> str:
        nonlocal looks
        looks += 1
        return "partition 0 has no leader"

    reconciler._side_steps = ((lambda mirror: bool(mirror.unsealed), seal),)
    reconciler.resume()
    for _ in range(50):
        await asyncio.sleep(0)
    assert looks == 1
    await reconciler._tasks.cancel()


async def test_a_reversal_that_an_earlier_version_began_can_be_failed_over() -> None:
    """Before its topic gets the settings of a mirror, it is stored what the topic had. Both topics had the same."""
    _, state, _ = _make(_mirror(phase=Phase.REVERSING, start_offsets={0: 5}))
    await state.write(_LINK)

    async def alter(*_: object) -> None:
        assert state.mirrors["t"].desired == _Admin().present
        raise _AWAY

    async def stopped(_: str) -> None:
        """Nothing is written."""

    way = SimpleNamespace(
        source=SimpleNamespace(admin=_Admin()),
        destination=SimpleNamespace(admin=SimpleNamespace(settings=_Admin().settings, alter=alter)),
    )
    local_worker, coordinator = SimpleNamespace(flow=lambda _: way), SimpleNamespace(wait_until_stopped=stopped)
    with pytest.raises(ClusterUnavailableError):
        await Reversal(state, cast("Any", local_worker), cast("Any", coordinator)).prepare_mirror(state.mirrors["t"])


async def test_a_failover_does_not_wait_for_a_source_that_does_not_release_its_producers() -> None:
    """It takes several looks, and each of them would wait for the time limit of a request."""
    reconciler, state, _ = _make(
        _mirror(phase=Phase.SEALING, stop="FAILOVER", producer_block={"max.message.bytes": "1"})
    )
    looks, releases = 0, 0

    async def stop(mirror: MirrorTopic) -> str:
        nonlocal looks
        looks += 1
        if looks == 3:
            await state.change_mirror(mirror.name, {"phase": Phase.STOPPED})
        return "the seal"

    async def release(_: MirrorTopic) -> str:
        nonlocal releases
        releases += 1
        await asyncio.Event().wait()
        return ""

    _use(reconciler, Phase.SEALING, stop)
    reconciler._side_steps = ((lambda mirror: bool(mirror.producer_block), release),)
    async with asyncio.timeout(PATIENCE):
        await reconciler.wait_until_left("t", Phase.SEALING)
    assert releases == 1
    await reconciler._tasks.cancel()


@pytest.mark.parametrize(
    ("shown", "is_own", "changes"),
    [("5000000", True, True), ("78", True, True), ("1048588", False, True), ("5000000", False, False)],
)
async def test_released_producers_get_their_limit_back_whatever_a_late_broker_shows(
    shown: str, is_own: bool, changes: bool
) -> None:
    """The broker that is asked may not know yet that the setting was reset, or even that producers were blocked."""
    limit = {"max.message.bytes": "5000000"}
    _, state, _ = _make(_mirror(phase=Phase.ACTIVE, producer_block=limit))
    present = {"max.message.bytes": shown}
    admin = Mock(reset=AsyncMock(), alter=AsyncMock())
    admin.settings_and_own = AsyncMock(return_value=(present, present if is_own else {}))
    worker = SimpleNamespace(flow=lambda _: SimpleNamespace(source=SimpleNamespace(admin=admin)))
    await Reversal(state, cast("Any", worker), cast("Any", None)).release_producers(state.mirrors["t"])
    admin.alter.assert_awaited_once_with("t", limit if changes else {})
    assert not state.mirrors["t"].producer_block


async def test_producers_are_not_blocked_again_before_they_are_released() -> None:
    """Otherwise the block would be taken for the topic's own setting, and stay for ever."""
    reconciler, state, _ = _make(_mirror(phase=Phase.SEEDING, producer_block={"max.message.bytes": "1"}))
    looked, released = asyncio.Event(), asyncio.Event()
    done: list[str] = []

    async def wait(_: MirrorTopic) -> str:
        looked.set()
        return "something"

    async def release(_: MirrorTopic) -> str:
        await released.wait()
        done.append("released")
        return ""

    async def block(mirror: MirrorTopic) -> str:
        done.append("blocked")
        await state.change_mirror(mirror.name, {"phase": Phase.STOPPED})
        return ""

    _use(reconciler, Phase.SEEDING, wait)
    _use(reconciler, Phase.PROMOTING, block)
    reconciler._side_steps = ((lambda mirror: mirror.phase is Phase.SEEDING, release),)
    reconciler.resume()
    await looked.wait()
    await state.change_mirror("t", {"phase": Phase.PROMOTING})
    blocked = asyncio.ensure_future(reconciler.wait_until_left("t", Phase.PROMOTING))
    await asyncio.wait({blocked}, timeout=0.5)  # it should not end now; if it could, it would
    released.set()
    await blocked
    assert done == ["released", "blocked"]
