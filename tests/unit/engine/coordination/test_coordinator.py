"""The process that leads grants shards only if no other process can write them, and with generations that brokers accept."""

import asyncio
from collections.abc import Callable, Mapping
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from clusterlink_engine.base.errors import Side
from clusterlink_engine.coordination import coordinator
from clusterlink_engine.coordination.assignment import SHARDS, shard_of
from clusterlink_engine.coordination.coordinator import Coordinator
from clusterlink_engine.coordination.group import GroupView, Member
from clusterlink_engine.coordination.messages import Command, WorkerReport
from clusterlink_engine.coordination.shared_records import decoded
from clusterlink_engine.model.mirrors import PartitionFailure, PartitionProgress
from clusterlink_engine.model.shards import ShardAssignment
from clusterlink_engine.model.states import MirrorError
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.wire.error_codes import Code, broker_error
from tests.support.statuses import STATUS
from tests.support.waiting import until

SESSION_SECONDS = 20.0  # of the process that does not lead


class _Membership:
    """The group as its coordinator has it; a process that is removed is gone at once."""

    def __init__(self, *names: str) -> None:
        self.group_view = GroupView(
            names[0], {name: Member(name, 1, "", session_seconds=SESSION_SECONDS) for name in names}
        )

    async def remove(self, name: str) -> None:
        self.group_view = GroupView(
            self.group_view.leader, {other: about for other, about in self.group_view.members.items() if other != name}
        )


class _Scene:
    """A state, a clock, and processes without partitions that lead one after the other."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        async def write(_: Mapping[str, Stored | None]) -> None:
            """Everything is stored."""

        async def fence(_: Any, transactional_id: str) -> None:
            self.fenced.append(transactional_id)

        self.time = 1000.0
        self.fenced: list[str] = []
        self.state = StateStore(SimpleNamespace(write=write), SimpleNamespace(), {}, "0", pytest.fail)  # type: ignore[arg-type]
        patch.setattr(coordinator, "clock", lambda: self.time)
        patch.setattr(coordinator, "init_producer", fence)

    def lead(self, name: str, membership: _Membership) -> Coordinator:
        """Let a process lead."""
        local_worker = SimpleNamespace(
            gaps=SimpleNamespace(producers=SimpleNamespace(claimed=())),
            fence_remote=lambda _: asyncio.sleep(0),
            number=1,
            undrained=(),
            outranked_by=0,
            apply=lambda _: None,
            partitions=set,
        )
        return Coordinator(
            self.state,
            local_worker,  # type: ignore[arg-type] # what is used of it
            membership,  # type: ignore[arg-type] # likewise
            None,  # type: ignore[arg-type] # `init_producer` is patched
            about=_report(name),
            state_topic="_state",
            initial=ShardAssignment(name="all"),
        )

    def shards(self) -> dict[str, int]:
        """Return how many shards each process may write."""
        owners = [grant.member_id for grant in self.state.allocations["all"].grants.values()]
        return {owner: owners.count(owner) for owner in owners}


def _report(name: str, **values: Any) -> WorkerReport:
    return WorkerReport(name, name, 1, name, **values)


@pytest.fixture
def scene(monkeypatch: pytest.MonkeyPatch) -> _Scene:
    return _Scene(monkeypatch)


async def _share(leader: Coordinator, name: str) -> tuple[list[Command], Callable[[Command], None]]:
    """Let another process join; return the orders that it gets, and the connection that it gets them by."""
    orders: list[Command] = []
    send = orders.append
    leader.join(_report(name), send)
    for _ in range(3):
        await leader.update()
        leader.report(_report(name, number=orders[-1].number))
    return orders, send


async def test_shards_of_a_silent_process_wait_for_its_own_session(scene: _Scene) -> None:
    """Also if another process leads meanwhile, which did not see how the silent one left the group."""
    group = _Membership("first", "silent", "second")
    first = scene.lead("first", group)
    _, connection = await _share(first, "silent")
    assert scene.shards() == {"first": SHARDS // 2, "silent": SHARDS // 2}
    first.disconnected("silent", connection)
    await first.update()
    scene.time += 11.0
    await first.update()
    assert "silent" not in group.group_view.members

    scene.time += SESSION_SECONDS - 1.0
    await first.update()
    assert scene.shards()["silent"] == SHARDS // 2

    await group.remove("first")
    second = scene.lead("second", group)
    await second.update()
    assert scene.shards() == {"silent": SHARDS // 2, "second": SHARDS // 2}
    scene.time += SESSION_SECONDS - 1.0
    await second.update()
    assert scene.shards()["silent"] == SHARDS // 2
    scene.time += 2.0
    await second.update()
    assert scene.shards() == {"second": SHARDS}


async def test_a_refusal_to_fence_a_dead_process_ends_nothing(scene: _Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    """The permission for the transactional ids can be granted again."""
    group = _Membership("first", "dead")
    leader = scene.lead("first", group)
    await _share(leader, "dead")
    await group.remove("dead")
    refusals = [broker_error(Code.TRANSACTIONAL_ID_AUTHORIZATION_FAILED, "InitProducerId", Side.LOCAL)]

    async def fence(_: object, __: str) -> None:
        if refusals:
            raise refusals.pop()

    monkeypatch.setattr(coordinator, "init_producer", fence)
    running = asyncio.create_task(leader.run())
    await until(lambda: running.done() or scene.shards() == {"first": SHARDS}, "the shards to be taken over")
    assert not running.done()
    assert not refusals
    running.cancel()


async def test_generations_rise_above_what_partitions_remember(scene: _Scene) -> None:
    """The state topic went back, for example to an older copy, and with it the generation of the newest grant."""
    leader = scene.lead("first", _Membership("first", "other"))
    orders, _ = await _share(leader, "other")
    assert not leader.problem
    leader.report(_report("other", number=orders[-1].number, outranked_by=5000))
    await leader.update()
    assert "remember generation 5000, the state 64." in leader.problem
    grants = scene.state.allocations["all"].grants
    assert min(grant.generation for grant in grants.values()) > 5000
    assert len({grant.generation for grant in grants.values()}) == SHARDS
    told = orders[-1].grants
    assert told is not None
    assert {shard: generation for shard, (generation, _) in told.items()} == {
        shard: grant.generation for shard, grant in grants.items() if grant.member_id == "other"
    }
    leader.report(_report("other", number=orders[-1].number, outranked_by=5000))  # sent before the order arrived
    await leader.update()
    assert scene.state.allocations["all"].grants == grants


def _progress(count: int, **fields: Any) -> list[PartitionProgress]:
    return [PartitionProgress(name=f"t/{index}", topic_id="m", **fields) for index in range(count)]


def _received(orders: list[Command]) -> list[str]:
    """Return the keys of the progress in commands, and forget these."""
    keys = [key for order in orders for key in order.records or () if key.startswith("partition/")]
    orders.clear()
    return keys


def _owned(scene: _Scene, name: str, count: int) -> list[str]:
    grants = scene.state.allocations["all"].grants
    return [f"partition/t/{index}" for index in range(count) if grants[shard_of("t", index)].member_id == name]


async def _fleet(scene: _Scene, count: int) -> tuple[Coordinator, _Membership, dict[str, list[Command]]]:
    """Return a leader that shares the shards with other processes, and the commands that these have got."""
    orders: dict[str, list[Command]] = {f"worker-{number}": [] for number in range(count)}
    group = _Membership("leader", *orders)
    leader = scene.lead("leader", group)
    for name, own in orders.items():
        leader.join(_report(name), own.append)
    await leader.update()
    return leader, group, orders


async def test_progress_is_sent_only_to_the_owner_of_its_partition(scene: _Scene) -> None:
    _, _, orders = await _fleet(scene, 15)
    await scene.state.write(*_progress(1000))
    for name, own in orders.items():
        assert _received(own) == _owned(scene, name, 1000) != []


async def test_failures_and_deletions_are_sent_to_all(scene: _Scene) -> None:
    _, _, orders = await _fleet(scene, 3)
    await scene.state.write(*_progress(1, failure=PartitionFailure(error=MirrorError.FOREIGN_WRITE, message="failed")))
    await scene.state.write(gone=["partition/t/0"])
    assert [_received(own) for own in orders.values()] == [["partition/t/0"] * 2] * 3


async def test_a_process_gets_the_newest_progress_together_with_a_shard(scene: _Scene) -> None:
    leader, group, orders = await _fleet(scene, 2)
    await scene.state.write(*_progress(200, trimmed_to=7))
    before = _received(orders["worker-0"])
    await group.remove("worker-1")
    await leader.update()
    (order,) = orders["worker-0"]
    assert order.grants is not None
    assert all(record == scene.state.get(key) for key, record in decoded(order.records or {}).items())
    assert set(_received([order])) == set(_owned(scene, "worker-0", 200)) - set(before) != set()


async def test_a_process_gets_the_progress_of_its_shards_from_a_new_leader(scene: _Scene) -> None:
    _, group, _ = await _fleet(scene, 2)
    await scene.state.write(*_progress(200))
    orders: list[Command] = []
    scene.lead("worker-1", group).join(_report("worker-0"), orders.append)
    assert sorted(_received(orders)) == sorted(_owned(scene, "worker-0", 200))


@pytest.mark.parametrize(
    "news",
    [
        {"number": 1},
        {"leaving": True},
        {"claimed": (1,)},
        {"undrained": (1,)},
        {"outranked_by": 9},
        {"gone": (("t", 0),)},
    ],
    ids=lambda news: next(iter(news)),
)
async def test_new_offsets_alone_do_not_cause_a_new_assignment(
    scene: _Scene, monkeypatch: pytest.MonkeyPatch, news: dict[str, Any]
) -> None:
    leader, _, _ = await _fleet(scene, 1)
    monkeypatch.setattr(coordinator, "_LOOK_SECONDS", 3600.0)
    monkeypatch.setattr(leader, "update", updates := AsyncMock())
    running = asyncio.create_task(leader.run())
    for end in range(100):
        leader.report(_report("worker-0", changed={("t", 0): STATUS._replace(log_end=end)}))
        await asyncio.sleep(0)
    assert updates.await_count == 1
    leader.report(_report("worker-0", **news))
    await until(lambda: updates.await_count == 2, "the assignment to be checked")
    running.cancel()


async def test_a_process_is_not_silent_while_others_are_still_joining_a_new_leader(scene: _Scene) -> None:
    """A process that connects again and again does not keep a silent one in the group."""
    _, group, _ = await _fleet(scene, 4)
    await group.remove("leader")
    leader = scene.lead("worker-0", group)
    await leader.update()
    for name in ("worker-1", "worker-2", "worker-2"):
        assert "worker-3" in group.group_view.members
        scene.time += 9.0
        leader.join(_report(name), [].append)
        await leader.update()
    assert "worker-3" in group.group_view.members
    scene.time += 2.0
    await leader.update()
    assert "worker-3" not in group.group_view.members
