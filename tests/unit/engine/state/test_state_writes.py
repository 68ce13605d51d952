"""Changes of the state that come together are written together, and each is decided as if it came alone."""

import asyncio
import random
from collections.abc import Mapping
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest
from confluent_kafka import KafkaError as KafkaFault
from confluent_kafka import KafkaException

from clusterlink_engine.base.errors import (
    BrokerRefusedError,
    ClusterUnavailableError,
    FailedPreconditionError,
    NotFoundError,
    Side,
    StateError,
    StateUnavailableError,
)
from clusterlink_engine.model.links import Link, RemoteCluster
from clusterlink_engine.model.mirrors import MirrorTopic, PartitionProgress, Phase
from clusterlink_engine.model.shards import ShardAssignment
from clusterlink_engine.model.states import MirrorWarning
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.settings import State
from clusterlink_engine.state.provisioning import StateTopicProvisioner
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.state.transaction import RecordTooLargeError
from tests.support.waiting import let_others_run


def _mirror(name: str, **fields: object) -> MirrorTopic:
    return MirrorTopic.model_validate(
        {
            "name": name,
            "link": "link",
            "source_topic": name,
            "source_topic_id": "0",
            "partition_count": 1,
            "replication_factor": 1,
            **fields,
        }
    )


class _Store:
    """A state topic in memory that can be delayed, can fail, and can be deleted; it is its own home."""

    can_encrypt = True
    topic = "_state"
    has_leader = True
    is_missing = is_gone = False

    def __init__(self) -> None:
        self.stored: dict[str, Stored | None] = {}
        self.topic_id = 0
        self.is_refused = self.is_away = False
        self.transactions: list[Mapping[str, Stored | None]] = []
        self.may_go_on = asyncio.Event()
        self.may_go_on.set()
        self.failures: list[Exception] = []

    async def write(self, changes: Mapping[str, Stored | None]) -> None:
        await self.may_go_on.wait()
        await asyncio.sleep(0)
        if self.failures:
            raise self.failures.pop(0)
        self.transactions.append(dict(changes))
        self.stored.update(changes)

    recreate = write

    def gone(self, is_gone: bool) -> None:
        self.is_gone = is_gone

    async def ensure(self) -> str:
        await asyncio.sleep(0)
        if self.is_away:
            raise ClusterUnavailableError("Away.", side=Side.LOCAL)
        if self.is_refused:
            raise BrokerRefusedError(
                "No right.", side=Side.LOCAL, code=29, name="TOPIC_AUTHORIZATION_FAILED", retriable=False
            )
        return str(self.topic_id)

    def delete(self) -> None:
        self.stored.clear()
        self.topic_id += 1


def _make() -> tuple[StateStore, _Store, list[BaseException]]:
    store = _Store()
    fatal: list[BaseException] = []
    return StateStore(store, store, {}, "0", fatal.append), store, fatal  # type: ignore[arg-type] # what State uses of it


async def test_what_comes_while_one_is_written_goes_together() -> None:
    state, store, fatal = _make()
    store.may_go_on.clear()
    first = asyncio.create_task(state.write(_mirror("first")))
    await let_others_run()
    rest = [asyncio.create_task(state.write(_mirror(f"rest-{number}"))) for number in range(20)]
    await let_others_run()
    assert (state.mirrors, store.stored) == ({}, {})
    store.may_go_on.set()
    await asyncio.gather(first, *rest)
    assert [len(changes) for changes in store.transactions] == [1, 20]
    assert len(state.mirrors) == 21
    assert not fatal


async def test_each_change_sees_those_before_and_no_other_task_does() -> None:
    state, store, _ = _make()
    await state.write(_mirror("topic", partition_count=1))
    store.may_go_on.clear()

    async def grow() -> int:
        changed = await state.change(
            state.mirrors,
            "topic",
            lambda mirror: mirror.model_copy(update={"partition_count": mirror.partition_count + 1}),
        )
        assert changed is not None
        return changed.partition_count

    grown = [asyncio.create_task(grow()) for _ in range(10)]
    await let_others_run()
    assert state.mirrors["topic"].partition_count == 1
    store.may_go_on.set()
    assert await asyncio.gather(*grown) == list(range(2, 12))
    assert state.mirrors["topic"].partition_count == 11
    assert state.mirrors["topic"] == store.stored["mirror/topic"]


async def test_a_guard_sees_what_goes_with_it_and_refuses_its_own_change_only() -> None:
    state, store, fatal = _make()

    def room_for_three() -> None:
        if len(state.mirrors) >= 3:
            raise FailedPreconditionError("full", reason="FULL")

    wanted = [state.write(_mirror(f"topic-{number}"), guard=room_for_three) for number in range(5)]
    results = await asyncio.gather(*wanted, return_exceptions=True)
    assert [type(result) for result in results] == [type(None)] * 3 + [FailedPreconditionError] * 2
    assert len(state.mirrors) == 3
    assert len(store.transactions) < 3
    assert not fatal


async def test_a_deletion_in_the_same_transaction_makes_room_and_a_change_of_what_goes_is_none() -> None:
    state, _, _ = _make()
    await state.write(_mirror("old"))

    def nothing_there() -> None:
        assert not state.mirrors

    results = await asyncio.gather(
        state.write(gone=["mirror/old"]),
        state.change(state.mirrors, "old", lambda mirror: mirror),
        state.write(_mirror("new"), guard=nothing_there),
    )
    assert list(results) == [None, None, None]
    assert list(state.mirrors) == ["new"]


async def test_when_nothing_was_stored_memory_is_as_before_and_all_callers_are_told() -> None:
    state, store, fatal = _make()
    await state.write(_mirror("there"))
    store.failures = [StateUnavailableError("not now")]
    wanted = [state.write(gone=["mirror/there"]), state.write(_mirror("new"))]
    results = await asyncio.gather(*wanted, return_exceptions=True)
    assert [type(result) for result in results] == [StateUnavailableError] * 2
    assert list(state.mirrors) == ["there"]
    assert not fatal
    await state.write(_mirror("new"))
    assert sorted(state.mirrors) == ["new", "there"]


async def test_doubt_about_the_state_is_fatal() -> None:
    state, store, fatal = _make()
    store.failures = [StateError("unknown result")]
    with pytest.raises(StateError, match="unknown result"):
        await state.write(_mirror("new"))
    assert [str(error) for error in fatal] == ["unknown result"]
    assert not state.mirrors


async def test_a_cancelled_caller_does_not_keep_memory_from_following() -> None:
    state, store, _ = _make()
    store.may_go_on.clear()
    impatient = asyncio.create_task(state.write(_mirror("new")))
    await let_others_run()
    impatient.cancel()
    await asyncio.gather(impatient, return_exceptions=True)
    store.may_go_on.set()
    await state.write(_mirror("next"))
    assert sorted(state.mirrors) == ["new", "next"]


@pytest.mark.parametrize("seed", range(20))
async def test_the_outcome_is_that_of_one_after_the_other(seed: int) -> None:
    """Random writes, changes, deletions and failures at once: memory, store and listeners agree, and no change is lost."""
    chance = random.Random(seed)
    state, store, _ = _make()
    heard: dict[str, Stored | None] = {}
    state.listeners.append(heard.update)
    names = [f"topic-{number}" for number in range(4)]
    sums = dict.fromkeys(names, 0)

    async def act() -> None:
        for _ in range(30):
            name = chance.choice(names)
            kind = chance.random()
            if chance.random() < 0.02:
                store.failures.append(StateUnavailableError("not now"))
            try:
                if kind < 0.2:
                    await state.write(gone=[f"mirror/{name}"])
                elif kind < 0.4:
                    await state.write(_mirror(name))
                else:
                    added = await state.change(
                        state.mirrors,
                        name,
                        lambda mirror: mirror.model_copy(update={"partition_count": mirror.partition_count + 1}),
                    )
                    sums[name] += added is not None
            except StateUnavailableError:
                pass
            await asyncio.sleep(0)

    await asyncio.gather(*(act() for _ in range(8)))
    present = {key: value for key, value in store.stored.items() if value is not None}
    assert {f"mirror/{name}": mirror for name, mirror in state.mirrors.items()} == present
    assert {key: value for key, value in heard.items() if value is not None} == present
    assert any(sums.values())


async def test_what_is_decided_sees_what_was_decided_a_moment_before() -> None:
    """A mirror topic that is stopped in the same transaction goes with its link, and is not left behind."""
    state, store, _ = _make()
    await state.write(_mirror("topic"))
    store.may_go_on.clear()
    stopped = asyncio.create_task(
        state.change(state.mirrors, "topic", lambda at: at.model_copy(update={"phase": Phase.STOPPED}))
    )
    gone = asyncio.create_task(
        state.transact(
            lambda: {f"mirror/{name}": None for name, at in state.mirrors.items() if at.phase is Phase.STOPPED}
        )
    )
    await let_others_run()
    store.may_go_on.set()
    await asyncio.gather(stopped, gone)
    assert state.mirrors == {}
    assert len(store.transactions) == 2


async def test_a_topic_that_was_deleted_gets_everything() -> None:
    state, store, fatal = _make()
    await state.write(_mirror("there"), _mirror("gone"))
    store.delete()
    store.failures = [StateUnavailableError("there is no such topic")]
    await state.write(_mirror("new"), gone=["mirror/gone"])
    assert {key for key, value in store.stored.items() if value is not None} == {"mirror/there", "mirror/new"}
    store.delete()
    await state.look()
    assert sorted(store.stored) == ["mirror/new", "mirror/there"]
    await state.look()
    assert len(store.transactions) == 3, "it was written though it is there"
    assert not fatal


async def test_a_topic_that_is_deleted_while_it_is_written() -> None:
    """The result of the transaction does not matter, because it will not be read."""
    state, store, fatal = _make()
    await state.write(_mirror("there"))
    store.may_go_on.clear()
    writing = asyncio.create_task(state.write(_mirror("new")))
    await let_others_run()
    store.delete()
    store.failures = [StateError("unknown result")]
    store.may_go_on.set()
    await writing
    assert sorted(store.stored) == ["mirror/new", "mirror/there"]
    assert not fatal


async def test_what_could_not_be_written_again_is_written_later() -> None:
    state, store, fatal = _make()
    await state.write(_mirror("there"))
    store.delete()
    store.failures = [StateUnavailableError("there is no such topic"), StateUnavailableError("not now")]
    with pytest.raises(StateUnavailableError, match="not now"):
        await state.write(_mirror("new"))
    store.is_refused = True
    with pytest.raises(StateUnavailableError, match="Cannot find or create the state topic: No right"):
        await state.write(_mirror("new"))
    await state.look()
    assert not store.stored
    store.is_refused = False
    await state.write(_mirror("other"))
    assert sorted(store.stored) == ["mirror/other", "mirror/there"]
    assert not fatal


async def test_a_topic_that_may_not_be_described_is_not_gone() -> None:
    """A task that is writing waits until it knows the result. Otherwise memory and topic could differ from then on."""
    state, store, fatal = _make()
    await state.write(_mirror("there"))
    store.is_refused = True
    await state.look()
    assert not store.is_gone
    store.failures = [StateUnavailableError("not now")]
    with pytest.raises(StateUnavailableError, match="not now"):
        await state.write(_mirror("new"))
    store.is_missing = True
    await state.look()
    assert store.is_gone
    store.is_refused = store.is_missing = False
    await state.look()
    assert not store.is_gone
    assert len(store.transactions) == 1
    assert not fatal


async def test_only_a_topic_that_no_broker_finds_is_missing() -> None:
    no_right = BrokerRefusedError(
        "No right.", side=Side.LOCAL, code=29, name="TOPIC_AUTHORIZATION_FAILED", retriable=False
    )
    present = SimpleNamespace(topic_id="1", partitions={})
    topics: Any = SimpleNamespace(find=AsyncMock(side_effect=no_right), create_own=AsyncMock(side_effect=no_right))
    admin: Any = SimpleNamespace(settings=AsyncMock(return_value={"_state": {"cleanup.policy": "compact"}}))
    home = StateTopicProvisioner(topics, admin, State(topic="_state"))
    for find, is_missing in ((AsyncMock(side_effect=no_right), False), (AsyncMock(return_value=None), True)):
        topics.find = find
        with pytest.raises(BrokerRefusedError):
            await home.ensure()
        assert home.is_missing is is_missing
    topics.find = AsyncMock(return_value=present)
    assert await home.ensure() == "1"
    assert not home.is_missing


async def test_without_a_broker_that_responds_to_the_topic_is_assumed_to_exist() -> None:
    state, store, fatal = _make()
    await state.write(_mirror("there"))
    store.is_away = True
    await state.look()
    store.failures = [StateUnavailableError("not now")]
    with pytest.raises(StateUnavailableError, match="not now"):
        await state.write(_mirror("new"))
    await state.write(_mirror("new"))
    assert len(store.transactions) == 2
    store.is_away = False
    store.delete()
    store.failures = [StateUnavailableError("not now")]
    await state.look()
    store.is_away = True
    with pytest.raises(StateUnavailableError, match="Cannot check the state topic: Away"):
        await state.write(_mirror("other"))
    assert not store.stored
    assert not fatal


async def test_warnings_of_a_topic_and_its_partitions_are_one_list_and_are_cleared_together() -> None:
    state, store, _ = _make()
    missing, remain = MirrorWarning.RECORDS_MAY_BE_MISSING, MirrorWarning.DELETED_KEYS_MAY_REMAIN
    progress = [
        PartitionProgress(name=f"topic/{index}", topic_id="1", warnings={missing: f"Partition {index}."})
        for index in range(5)
    ]
    other = PartitionProgress(name="topic-2/0", topic_id="1", warnings={missing: "Another topic."})
    await state.write(_mirror("topic", topic_id="1", partition_count=5), *progress, other)
    await state.warn("topic", remain, "Keys.")
    await state.warn("gone", remain, "Keys.")
    written = len(store.transactions)
    await state.warn("topic", remain, "Keys.")
    assert len(store.transactions) == written  # the same text again is not written again
    assert state.warnings(state.mirror("topic")) == {
        remain: "Keys.",
        missing: "Partition 0. Partition 1. Partition 2. The same applies to 2 more partitions.",
    }
    await state.clear_warnings("topic")
    assert state.warnings(state.mirror("topic")) == {}
    assert state.partitions["topic-2/0"].warnings == {missing: "Another topic."}


def _problem(state: StateStore) -> str:
    return state.problem


async def test_the_state_says_why_nothing_can_be_stored() -> None:
    """From the first refused change on, or from the loss of the topic's leader, until changes can be stored again."""
    state, store, fatal = _make()
    await state.write(ShardAssignment(name="all"))
    assert not _problem(state)
    store.failures = [StateUnavailableError("Too few replicas."), StateUnavailableError("Still too few.")]
    with pytest.raises(StateUnavailableError):
        await state.write(_mirror("mirror"))
    assert _problem(state) == "Too few replicas."
    await state.look()
    assert _problem(state) == "Still too few."
    await state.look()
    assert not _problem(state)
    store.has_leader = False
    assert _problem(state) == 'The state topic "_state" has no leader.'
    assert fatal == []


async def test_a_lock_takes_memory_only_while_it_is_used() -> None:
    """Callers choose the names, and a viewer can ask for thousands that do not exist."""
    state, _, _ = _make()
    order: list[int] = []

    async def use(number: int) -> None:
        async with state.locked("mirror", "orders"):
            order.append(number)
            await asyncio.sleep(0)
            order.append(number)

    await asyncio.gather(*(use(number) for number in range(3)))
    assert order == [0, 0, 1, 1, 2, 2]
    assert not state._locks


async def test_a_mirror_topic_of_another_link_is_found() -> None:
    state, _, _ = _make()
    await state.write(_mirror("topic"))
    owner = state.mirrors["topic"].link
    await state.write(Link(name="other", link_id="2", producer_id=2, remote=RemoteCluster(bootstrap_servers=("b:1",))))
    with pytest.raises(
        NotFoundError, match=f'no mirror topic "topic" of the link "other". It belongs to the link "{owner}"'
    ):
        state.mirror("topic", "other")


async def test_a_record_that_is_too_large_prevents_no_other_change() -> None:
    """A remote cluster determines how large the record with its ACLs is."""
    state, store, fatal = _make()
    store.may_go_on.clear()
    first = asyncio.create_task(state.write(_mirror("first")))
    await let_others_run()
    rest = [asyncio.create_task(state.write(_mirror(f"rest-{number}"))) for number in range(5)]
    await let_others_run()
    error = KafkaException(KafkaFault(KafkaFault.MSG_SIZE_TOO_LARGE))
    too_large = RecordTooLargeError(error, is_aborted=True, may_be_stored=False)
    real = store.write

    async def write(changes: Mapping[str, Stored | None]) -> None:
        if "mirror/rest-2" in changes:
            raise too_large
        await real(changes)

    store.write = write  # type: ignore[method-assign]
    store.may_go_on.set()
    results = await asyncio.gather(first, *rest, return_exceptions=True)
    assert results == [None, None, None, too_large, None, None]
    assert sorted(state.mirrors) == ["first", "rest-0", "rest-1", "rest-3", "rest-4"]
    assert not state.problem
    assert not fatal
