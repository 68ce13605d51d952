"""A command for many mirror topics: whatever happens to one of them, the others get their results."""

import asyncio
import itertools
from dataclasses import replace
from typing import Any
from unittest.mock import Mock

import pytest

from clusterlink_engine.api.requests import operation_of
from clusterlink_engine.base.aio import CallerTurns, Tasks
from clusterlink_engine.base.errors import FailedPreconditionError, InvalidArgumentError, NotFoundError
from clusterlink_engine.lifecycle.commands import bulk_changes
from clusterlink_engine.lifecycle.commands.bulk_changes import BulkChanges
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.model.links import Link, RemoteCluster
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.state.view import View
from clusterlink_proto import v1
from clusterlink_proto.operations.table import Verb
from tests.unit.engine.api.test_conversion import MIRROR


class State(View):
    """State in memory."""

    link, mirror = StateStore.link, StateStore.mirror


class Commands:
    """Commands for single mirror topics. The name of a mirror topic decides what happens."""

    def __init__(self, state: View) -> None:
        self.state = state
        self.paused: list[str] = []

    def list(self, link: str) -> list[MirrorTopic]:
        return [mirror for _, mirror in sorted(self.state.mirrors.items()) if mirror.link == link]

    async def pause(self, name: str, _link: str, *, validate_only: bool) -> Outcome:
        if name == "refused":
            raise FailedPreconditionError("It is being stopped.", reason="STOPPING")
        if name == "broken":
            raise ZeroDivisionError
        if name == "hangs":
            await asyncio.Event().wait()
        if not validate_only:
            self.paused.append(name)
        return Outcome(name, None)


def commands(*names: str) -> tuple[BulkChanges, Commands]:
    state = State()
    remote = RemoteCluster(bootstrap_servers=("a:1",))
    state.links["eu"] = Link(name="eu", remote=remote, link_id="i", producer_id=1)
    for name in names:
        phase = Phase.STOPPED if name == "stopped" else Phase.ACTIVE
        state.mirrors[name] = MIRROR.model_copy(update={"name": name, "phase": phase})
    single, unused = Commands(state), Any
    tasks = Tasks(lambda error: pytest.fail(str(error)))
    return BulkChanges(state, single, unused, unused, unused, unused, unused, CallerTurns(), tasks), single  # type: ignore[arg-type]


async def test_each_mirror_topic_has_its_own_result(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bulk_changes, "_RESPONSE_SECONDS", 0.05)
    names = ("a", "refused", "hangs", "broken", "missing", "b", "a")
    bulk, single = commands("a", "b", "refused", "hangs", "broken")
    outcomes = await bulk.run(Operation(kind=Verb.PAUSE, names=names))
    assert {outcome.name: outcome.error and outcome.error.reason for outcome in outcomes} == {
        "a": None,
        "refused": "STOPPING",
        "hangs": "UNFINISHED",
        "broken": "INTERNAL",
        "missing": "MIRROR_TOPIC_NOT_FOUND",
        "b": None,
    }
    assert [outcome.name for outcome in outcomes if outcome.mirror is None] == ["missing"]
    assert single.paused == ["a", "b"]


async def test_a_rebuild_responds_when_it_has_ended_and_gets_the_accepted_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bulk_changes, "_RESPONSE_SECONDS", 0.01)

    async def rebuild(wanted: Operation, _name: str, **_: bool) -> Outcome:
        await asyncio.sleep(0.1)
        raise FailedPreconditionError(str(wanted.accepted.ends), reason="TOPIC_STILL_WRITTEN")

    bulk = replace(commands("a")[0], rebuilds=Mock(run=rebuild))
    request = v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_REBUILD, names=["a"], accepted_log_ends={0: 5})
    (outcome,) = await bulk.run(operation_of(request))
    assert outcome.error is not None
    assert (outcome.error.reason, str(outcome.error)) == ("TOPIC_STILL_WRITTEN", "{0: 5}")


async def test_all_of_a_link_are_those_to_which_the_action_applies() -> None:
    bulk, single = commands("b", "a", "stopped")
    assert [outcome.name for outcome in await bulk.run(Operation(kind=Verb.PAUSE, link="eu", is_for_all=True))] == [
        "a",
        "b",
    ]
    assert await bulk.run(Operation(kind=Verb.CANCEL, link="eu", is_for_all=True)) == []
    single.paused.clear()
    await bulk.run(Operation(kind=Verb.PAUSE, link="eu", is_for_all=True), validate_only=True)
    assert single.paused == []
    with pytest.raises(NotFoundError):
        await bulk.run(Operation(kind=Verb.PAUSE, link="us", is_for_all=True))


@pytest.mark.parametrize(
    ("action", "fields", "field"),
    [
        ("PAUSE", {}, "names"),
        ("PAUSE", {"all": True}, "all"),
        ("PAUSE", {"link": "eu", "names": ["a"], "all": True}, "all"),
        ("DELETE", {"names": ["a"]}, "topic_disposal"),
        ("FAILOVER", {"names": ["a"], "together": True}, "together"),
        ("PAUSE", {"names": ["a"], "options": {"quiet_for_ms": 1}}, "options"),
        ("PROMOTE", {"names": ["a"], "ignore_transactions": True}, "ignore_transactions"),
        ("PAUSE", {"names": ["a"], "topic_disposal": "TOPIC_DISPOSAL_KEEP_TOPIC"}, "topic_disposal"),
        ("PAUSE", {"names": ["a"], "differences": "DIFFERENCES_KEEP"}, "differences"),
        ("REPAIR", {"names": ["a"], "differences": "shorten"}, "differences"),
        ("REBUILD", {"link": "eu", "all": True}, "names"),
        ("REBUILD", {"names": ["a", "b"]}, "names"),
        ("PAUSE", {"names": ["a"], "accepted_log_ends": {0: 5}}, "accepted_log_ends"),
    ],
)
async def test_a_contradictory_command_changes_nothing(action: str, fields: dict[str, Any], field: str) -> None:
    bulk, single = commands("a")
    request = v1.ChangeMirrorTopicsRequest(action=f"MIRROR_TOPIC_ACTION_{action}", **fields)
    with pytest.raises(InvalidArgumentError) as refused:
        await bulk.run(operation_of(request))
    assert (refused.value.field, single.paused) == (field, [])


def test_an_unknown_option_is_not_ignored() -> None:
    change = v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_TRUNCATE_AND_RESTORE, names=["a"])
    change.MergeFromString(bytes([13 << 3, 1]))
    failback = v1.StartOperationRequest(failback=v1.Failback.FromString(bytes([4 << 3, 1])), validate_only=True)
    for request, number in ((change, 13), (failback, 4)):
        with pytest.raises(InvalidArgumentError, match=f"does not know the field {number} "):
            operation_of(request)


async def test_names_without_a_mirror_topic_cost_no_tasks() -> None:
    """A viewer can check 10,000 names with one call, and send hundreds of such calls per second."""
    bulk, _ = commands("a")
    most = 0

    async def count() -> None:
        nonlocal most
        while True:
            most = max(most, len(asyncio.all_tasks()))
            await asyncio.sleep(0)

    counting = asyncio.create_task(count())
    names = ["a", *(f"missing-{number}" for number in range(1000))]
    outcomes = await bulk.run(Operation(kind=Verb.PAUSE, names=names), validate_only=True)
    counting.cancel()
    assert [outcome.name for outcome in outcomes] == names
    assert [outcome.name for outcome in outcomes if outcome.error is None] == ["a"]
    assert most < 10


async def test_many_commands_begin_one_after_another() -> None:
    """The event loop gets a break before the first steps of all have run."""
    bulk, single = commands(*(f"topic-{number:03}" for number in range(300)))
    running = asyncio.create_task(bulk.run(Operation(kind=Verb.PAUSE, link="eu", is_for_all=True)))
    seen = []
    while not running.done():
        seen.append(len(single.paused))
        await asyncio.sleep(0)
    assert max(after - before for before, after in itertools.pairwise(seen)) <= 50
    assert len(single.paused) == 300


async def test_a_change_does_not_wait_for_the_long_lists_of_other_callers() -> None:
    bulk, single = commands("a")
    async with bulk.turns:
        await bulk.run(Operation(kind=Verb.PAUSE, names=["a"]))
    assert single.paused == ["a"]
