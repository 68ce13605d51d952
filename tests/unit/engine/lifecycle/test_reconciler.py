"""The reconciler, with steps that the tests script: they neither wait for each other nor keep commands waiting."""

import asyncio
import gc
from unittest.mock import Mock

import pytest

from clusterlink_engine.base.aio import Tasks
from clusterlink_engine.base.errors import ClusterlinkError, ClusterUnavailableError, NotLeadingError, Side
from clusterlink_engine.lifecycle import reconciler as reconciling
from clusterlink_engine.lifecycle.reconciler import MirrorTopicReconciler
from clusterlink_engine.lifecycle.step import Step, alone
from clusterlink_engine.lifecycle.steps.removal import Removal
from clusterlink_engine.lifecycle.steps.table import all_steps
from clusterlink_engine.model.mirrors import Phase
from tests.support.stored import mirror_topic, parts_of, state_of, with_fields
from tests.support.waiting import MAX_WAIT, until

_AWAY = ClusterUnavailableError("Away.", side=Side.LOCAL)
_BLOCK = {"max.message.bytes": "1"}


class _Scene:
    def __init__(self):
        self.fatal = []
        self.tasks = Tasks(self.fatal.append)

    def start(self, mirrors, *steps):
        self.state, _ = state_of(*mirrors)
        self.reconciler = MirrorTopicReconciler(self.state, steps, self.tasks)
        self.reconciler.start()
        return self.reconciler

    async def change(self, name="t", **fields):
        await self.state.write(with_fields(self.state.mirrors[name], **fields))

    async def stop(self, mirror):
        await self.change(mirror.name, phase=Phase.STOPPED)


@pytest.fixture
async def scene():
    scene = _Scene()
    async with asyncio.timeout(MAX_WAIT):
        yield scene
    await scene.tasks.cancel()
    assert not scene.fatal


class _Gate:
    """A step that waits for the test, and then does something."""

    def __init__(self, then=lambda: None):
        self.entered, self.opened = asyncio.Event(), asyncio.Event()
        self.attempts = 0
        self._then = then

    async def __call__(self, _):
        self.attempts += 1
        self.entered.set()
        await self.opened.wait()
        return self._then()


def _fail():
    raise _AWAY.again()


async def test_a_command_does_not_wait_for_the_back_off(scene):
    step = _Gate(_fail)
    step.opened.set()
    reconciler = scene.start([mirror_topic(phase="DELETING")], alone(Phase.DELETING, step))
    for _ in range(20):  # without the commands it would take a minute
        with pytest.raises(ClusterUnavailableError, match=r"^Away\. The change of .t. stays in effect[^.]*\.$"):
            await reconciler.wait_until_left("t", Phase.DELETING)
    assert reconciler.waits_for("t") == "Away."


async def test_a_step_that_has_undone_its_work_tells_why(scene):
    async def undo(_):
        await scene.change(phase=Phase.ACTIVE)
        raise _AWAY

    reconciler = scene.start([mirror_topic(phase="DELETING")], alone(Phase.DELETING, undo))
    with pytest.raises(ClusterUnavailableError, match=r"^Away\.$"):
        await reconciler.wait_until_left("t", Phase.DELETING)


async def test_a_side_step_that_hangs_does_not_delay_the_phase(scene):
    release = _Gate()
    steps = alone(Phase.FINISHING, scene.stop), alone(lambda mirror: mirror.producer_block, release)
    await scene.start([mirror_topic(phase="FINISHING", producer_block=_BLOCK)], *steps).wait_until_left(
        "t", Phase.FINISHING
    )
    assert (scene.state.mirrors["t"].phase, release.attempts) == (Phase.STOPPED, 1)


async def test_a_failover_does_not_wait_for_a_round_whose_source_does_not_respond(scene, caplog):
    """The round begins again for the other topics, and its cancellation is no error."""
    rounds = []

    async def ask(mirrors):
        rounds.append([mirror.name for mirror in mirrors])
        await asyncio.Event().wait()

    steps = (
        Step(Phase.PROMOTING, ask, lambda mirror: mirror.link, cancel_seconds=0.1),
        alone(Phase.FINISHING, scene.stop),
    )
    reconciler = scene.start([mirror_topic(name, phase="PROMOTING") for name in "tu"], *steps)
    await until(lambda: rounds, "the round")
    await scene.change(phase=Phase.FINISHING)
    await reconciler.wait_until_left("t", Phase.FINISHING)
    await until(lambda: rounds == [["t", "u"], ["u"]], "the next round")
    gc.collect()
    assert not [record for record in caplog.records if record.levelname == "ERROR"]


async def test_a_command_is_not_told_the_error_of_what_it_replaces(scene):
    create = _Gate(_fail)
    steps = alone(Phase.CREATING, create), alone(Phase.DELETING, scene.stop)
    reconciler = scene.start([mirror_topic(phase="CREATING")], *steps)
    await create.entered.wait()
    await scene.change(phase=Phase.DELETING)
    deleted = asyncio.ensure_future(reconciler.wait_until_left("t", Phase.DELETING))
    assert not (await asyncio.wait({deleted}, timeout=0.2))[0], "the topic would be created after its deletion"
    create.opened.set()
    await deleted


async def test_a_deletion_that_waits_for_its_cluster_ends_when_a_detach_replaces_it(scene, monkeypatch):
    deleted = []
    delete = _Gate(lambda: deleted.append("t"))
    monkeypatch.setattr(Removal, "delete", delete)
    monkeypatch.setattr(Removal, "detach", scene.stop)
    steps = all_steps(parts_of(state_of()[0], Mock(), Mock()), Mock(), Mock(), Mock(), Mock(), Mock(), Mock())
    reconciler = scene.start([mirror_topic(phase="DELETING")], *steps)
    await delete.entered.wait()
    await scene.change(phase=Phase.DETACHING)
    await asyncio.wait_for(reconciler.wait_until_left("t", Phase.DETACHING), MAX_WAIT)
    delete.opened.set()
    await asyncio.sleep(0)
    assert not deleted


async def test_producers_are_not_blocked_again_before_they_are_released(scene):
    """Otherwise the block would be taken for the topic's own setting, and stay for ever."""
    release = _Gate()
    steps = alone(Phase.PROMOTING, scene.stop), alone(lambda mirror: mirror.phase is Phase.ACTIVE, release)
    reconciler = scene.start([mirror_topic(phase="ACTIVE")], *steps)
    await release.entered.wait()
    await scene.change(phase=Phase.PROMOTING)
    blocked = asyncio.ensure_future(reconciler.wait_until_left("t", Phase.PROMOTING))
    assert not (await asyncio.wait({blocked}, timeout=0.3))[0]
    release.opened.set()
    await blocked


async def test_a_link_may_be_deleted_while_something_is_left_to_do_for_its_stopped_topics(scene, caplog):
    finish = _Gate(lambda: scene.state.links["l"])
    reconciler = scene.start(
        [mirror_topic(phase="STOPPED", leaderless=(3,))], alone(lambda mirror: mirror.stopping.leaderless, finish)
    )
    await finish.entered.wait()
    assert "partition 3 has no leader" in reconciler.waits_for("t")
    await scene.state.write(gone=["mirror/t", "link/l"])
    finish.opened.set()
    await until(lambda: not reconciler._jobs, "the end of the step")
    assert not reconciler._jobs_of
    assert not caplog.records


async def test_an_unexpected_error_of_a_step_is_told_and_the_step_is_repeated(scene, caplog):
    """A remote cluster can cause it, so it must not end the engine."""
    errors = [KeyError("what no Kafka says"), KeyError("again")]

    async def create(mirror):
        if errors:
            raise errors.pop(0)
        return await scene.stop(mirror)

    reconciler = scene.start([mirror_topic(phase="CREATING")], alone(Phase.CREATING, create))
    with pytest.raises(ClusterlinkError, match="Unexpected KeyError in the engine, which tries again"):
        await reconciler.wait_until_left("t", Phase.CREATING)
    await until(lambda: scene.state.mirrors["t"].phase is Phase.STOPPED, "the step to succeed")
    assert caplog.text.count("unexpected error in the phase CREATING of mirror topic t") == 1


async def test_partitions_without_a_leader_are_looked_at_ever_more_seldom(scene, monkeypatch):
    """A broker that is gone for days may leave thousands of stopped topics behind."""
    monkeypatch.setattr(reconciling, "_FIRST_SECONDS", 3600.0)
    finish = _Gate(lambda: "partition 0 has no leader")
    finish.opened.set()
    mirror = mirror_topic(phase="STOPPED", leaderless=(0,))
    (step,) = (
        step
        for step in all_steps(parts_of(Mock()), Mock(), Mock(), Mock(), Mock(), Mock(), Mock())
        if step.is_due(mirror)
    )
    assert step.look_seconds >= 5
    scene.start([mirror], alone(step.when, finish, step.look_seconds))
    for _ in range(50):
        await asyncio.sleep(0)
    assert finish.attempts == 1


async def test_commands_learn_that_the_process_stops_and_no_step_begins_afterwards(scene):
    finish = _Gate()
    reconciler = scene.start([mirror_topic(phase="ACTIVE")], alone(Phase.FINISHING, finish))
    waiting = asyncio.ensure_future(reconciler.wait_until_left("t", Phase.ACTIVE))
    await asyncio.sleep(0)
    reconciler.stop()
    await scene.change(phase=Phase.FINISHING)
    with pytest.raises(NotLeadingError):
        await waiting
    assert not reconciler._jobs


async def test_the_first_error_after_a_long_wait_is_retried_soon(scene):
    """The delays of a wait must not carry over, because clients of a route wait meanwhile."""
    results = [_AWAY, *["a broker is slow"] * 12]

    async def finish(mirror):
        if not results:
            return await scene.stop(mirror)
        if isinstance(result := results.pop(), Exception):
            raise result
        return result

    scene.start([mirror_topic(phase="FINISHING")], alone(Phase.FINISHING, finish, look_seconds=0.001))
    await until(lambda: not results, "the error")
    async with asyncio.timeout(2):
        await until(lambda: scene.state.mirrors["t"].phase is Phase.STOPPED, "the next attempt")
