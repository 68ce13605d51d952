"""Groups get their offsets back after a restore, whatever is in the way for a moment."""

import asyncio
from collections import Counter
from collections.abc import Collection
from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock, Mock

import pytest

from clusterlink_engine.admin import topic_groups
from clusterlink_engine.admin.group_offsets import UNDECIDED, Committed
from clusterlink_engine.admin.topic_groups import committed_offsets
from clusterlink_engine.base.errors import BrokerRefusedError, ClusterUnavailableError, FailedPreconditionError, Side
from clusterlink_engine.lifecycle.commands.restore import Restores, _check_decided
from clusterlink_engine.lifecycle.steps import group_restore
from clusterlink_engine.lifecycle.steps.group_restore import GroupRestore
from clusterlink_engine.model.mirrors import Phase
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.synced import SavedOffsets
from clusterlink_engine.state.records import key_of
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.wire.error_codes import UNKNOWN_SERVER_ERROR, Code, broker_error
from clusterlink_engine.wire.metadata import PartitionInfo, TopicInfo
from clusterlink_proto.operations.table import Verb
from tests.support.stored import mirror_topic, parts_of, with_fields

_MIRROR = mirror_topic(phase="ACTIVE", restoring=True, direction="LOCAL_TO_REMOTE", is_restored=True)


class _Store:
    """A state topic in memory."""

    async def write(self, _: object) -> None:
        """Store everything."""


class _Groups:
    """The groups "g" and "h" of a cluster, each with a coordinator of its own. The responses for "g" begin with some errors."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, **errors: list[int]) -> None:
        self.committed: dict[str, dict[Any, Committed]] = {"g": {}, "h": {}}
        self.requests: Counter[str] = Counter()
        self._errors = errors
        monkeypatch.setattr(group_restore, "find_coordinators", self._find)
        monkeypatch.setattr(group_restore, "fetch_offsets", self._fetch)
        monkeypatch.setattr(group_restore, "commit_offsets", self._commit)

    def _next(self, what: str, group: str) -> int:
        self.requests[what] += 1
        return self._errors[what].pop(0) if group == "g" and self._errors.get(what) else 0

    async def _find(self, *_: object) -> tuple[dict[str, int], dict[str, int]]:
        code = self._next("find", "g")
        return ({"h": 2}, {"g": code}) if code else ({"g": 1, "h": 2}, {})

    async def _fetch(self, _: object, __: int, groups: Collection[str], ___: object) -> tuple[dict[str, Any], Any]:
        (group,) = groups
        code = self._next("fetch", group)
        return ({}, {group: code}) if code else ({group: dict(self.committed[group])}, {})

    async def _commit(self, _: object, group: str, offsets: dict[Any, Committed]) -> dict[Any, int]:
        code = self._next("commit", group)
        if not code:
            self.committed[group] |= offsets
        return dict.fromkeys(offsets, code)


def _restore(offsets: dict[str, dict[int, tuple[int, str]]]) -> tuple[StateStore, GroupRestore]:
    """Return a state with saved offsets, and what gives them back."""
    store: Any = _Store()
    fatal: list[BaseException] = []
    saved = SavedOffsets(name="t", offsets=offsets)
    state = StateStore(
        store, store, {key_of("mirror", "t"): _MIRROR, key_of("offsets", "t"): saved}, "id", fatal.append
    )

    async def connect(_: int) -> object:
        return SimpleNamespace(close=lambda: None)

    cluster = SimpleNamespace(side=Side.REMOTE, open=connect)
    flow = Mock(destination=SimpleNamespace(cluster=cluster), offset_sync=SimpleNamespace(turn=nullcontext))
    worker, processes = SimpleNamespace(flow=lambda _: flow), SimpleNamespace(statuses=lambda _: {})
    return state, GroupRestore(parts_of(state, worker, processes))


@pytest.mark.parametrize(
    ("where", "code"),
    [
        ("find", Code.COORDINATOR_NOT_AVAILABLE),
        ("fetch", Code.COORDINATOR_LOAD_IN_PROGRESS),
        ("commit", Code.NOT_COORDINATOR),
        ("commit", UNKNOWN_SERVER_ERROR),
    ],
)
async def test_a_coordinator_that_is_away_loses_no_offsets_and_delays_no_other_group(
    monkeypatch: pytest.MonkeyPatch, where: str, code: int
) -> None:
    groups = _Groups(monkeypatch, **{where: [code] * 5})
    state, restore = _restore({"g": {0: (12, "here")}, "h": {0: (7, "")}})
    for _ in range(5):
        with pytest.raises(BrokerRefusedError):
            await restore.restore_offsets(_MIRROR)
        assert state.mirrors["t"].is_restoring
        assert groups.committed == {"g": {}, "h": {("t", 0): Committed(7, "")}}
    await restore.restore_offsets(_MIRROR)
    assert groups.committed["g"] == {("t", 0): Committed(12, "here")}
    assert not state.mirrors["t"].is_restoring
    assert not state.offsets
    assert [len(state.groups[f"t/{group}"].written[0]) for group in "gh"] == [1, 1]


async def test_topics_share_their_requests_and_fail_only_with_their_own_groups(monkeypatch) -> None:
    groups = _Groups(monkeypatch, commit=[Code.NOT_COORDINATOR])
    state, restore = _restore({})
    mirrors = [with_fields(_MIRROR, name=f"t{number}") for number in range(100)]
    for number, mirror in enumerate(mirrors):
        offsets = {"h": {0: (number, "")}} | ({"g": {0: (3, "")}} if number == 7 else {})
        await state.write(mirror, SavedOffsets(name=mirror.name, offsets=offsets))
    results = await asyncio.gather(*map(restore.restore_offsets, mirrors), return_exceptions=True)
    assert [number for number, error in enumerate(results) if error] == [7]
    assert groups.committed["h"] == {(f"t{number}", 0): Committed(number, "") for number in range(100)}
    assert groups.requests.total() <= 10


async def test_a_partition_whose_end_is_unknown_gets_its_offsets_when_it_has_a_leader_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The mirror topic was failed over while it was being restored, and does not have all records."""
    groups = _Groups(monkeypatch)
    state, restore = _restore({"g": {0: (12, "here"), 1: (7, "there")}, "h": {}})
    stopped = {"phase": Phase.STOPPED, "partition_count": 2, "leaderless": (1,), "end_offsets": {0: 20}}
    mirror = with_fields(_MIRROR, **stopped)
    await state.write(mirror)
    await restore.restore_offsets(mirror)
    assert groups.committed["g"] == {("t", 0): Committed(12, "here")}
    assert state.mirrors["t"].is_restoring
    mirror = with_fields(mirror, leaderless=(), end_offsets={0: 20, 1: 5})
    await state.write(mirror)
    await restore.restore_offsets(mirror)
    assert groups.committed["g"] == {("t", 0): Committed(12, "here"), ("t", 1): Committed(5, "")}
    assert not state.mirrors["t"].is_restoring


async def test_a_failover_that_overtakes_a_restore_in_place_still_lowers_the_groups(monkeypatch):
    groups = _Groups(monkeypatch)
    state, restore = _restore({"g": {0: (9, "")}, "h": {0: (9, "")}})
    groups.committed |= {"g": {("t", 0): Committed(10, "")}, "h": {("t", 0): Committed(4, "")}}
    mirror = with_fields(_MIRROR, phase=Phase.STOPPED, end_offsets={0: 9}, has_stale_groups=True)
    await state.write(mirror)
    await restore.restore_offsets(mirror)
    assert [groups.committed[group]["t", 0].offset for group in "gh"] == [9, 4]


async def test_a_restore_waits_until_the_end_of_each_partition_is_known() -> None:
    """Otherwise groups would get the offset 0 there, and read everything again."""
    state, _ = _restore({})
    await state.write(mirror_topic(phase=Phase.STOPPED, leaderless=(0,)))
    restores = Restores(parts_of(state), None, None, None)
    with pytest.raises(FailedPreconditionError, match="partition 0 has no leader that accepts writes"):
        await restores.run(Operation(kind=Verb.RESTORE), "t", validate_only=False)


async def test_groups_are_not_read_while_some_of_them_have_no_coordinator() -> None:
    """No broker lists them, so their offsets would be deleted with the topic."""

    async def topics(names: list[str]) -> dict[str, TopicInfo]:
        partitions = {0: PartitionInfo(1, 3, (1,)), 1: PartitionInfo(-1, 3, (2,))}
        return {name: TopicInfo(name, "1", partitions, 0) for name in names}

    with pytest.raises(ClusterUnavailableError, match="1 partitions of __consumer_offsets on the remote cluster"):
        await committed_offsets(cast("Any", Mock(side=Side.REMOTE, topics=topics)), "t")


async def test_a_source_that_has_just_returned_loads_its_groups_first(monkeypatch: pytest.MonkeyPatch) -> None:
    errors = [broker_error(code, "ListGroups", Side.REMOTE) for code in [Code.COORDINATOR_LOAD_IN_PROGRESS] * 2]

    async def list_groups(*_: object) -> list[str]:
        if errors:
            raise errors.pop()
        return ["g"]

    monkeypatch.setattr(topic_groups, "list_groups", list_groups)
    monkeypatch.setattr(
        topic_groups, "fetch_offsets", AsyncMock(return_value=({"g": {("t", 0): Committed(5, "")}}, {}))
    )
    metadata = AsyncMock(return_value=SimpleNamespace(brokers={1: None}))
    cluster: Any = Mock(side=Side.REMOTE, topics=AsyncMock(return_value={}), metadata=metadata)
    assert await committed_offsets(cluster, "t") == {"g": {0: Committed(5, "")}}


def test_a_topic_is_not_deleted_while_a_transaction_changes_the_offset_of_a_group() -> None:
    """The offset would be lost with the topic."""
    _check_decided("t", {"g": {0: Committed(5, "")}})
    with pytest.raises(FailedPreconditionError, match='consumer group "h" on the topic "t"'):
        _check_decided("t", {"g": {0: Committed(5, "")}, "h": {0: Committed(5, ""), 1: UNDECIDED}})
