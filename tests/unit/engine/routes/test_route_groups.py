"""A switchover keeps the progress of groups that have moved already, and one refused group does not stop the others."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Any

import pytest

from clusterlink_engine.admin import coordinators
from clusterlink_engine.admin.consumer_groups import ListedGroup
from clusterlink_engine.admin.coordinators import KeyedResults
from clusterlink_engine.admin.group_members import Group, Member
from clusterlink_engine.admin.group_offsets import Committed, Offsets
from clusterlink_engine.base.errors import BrokerRefusedError, KafkaError, Side
from clusterlink_engine.model.routes import GroupHandover, Placeholder
from clusterlink_engine.routes import groups
from clusterlink_engine.wire.connection import CLIENT_ID
from clusterlink_engine.wire.error_codes import Code, broker_error
from tests.support.stored import mirror_topic

_TOPICS = {"orders": mirror_topic(name="orders")}
_MEMBER = Member("m", "app", topics=frozenset(_TOPICS))


@dataclass
class _Cluster:
    """Groups of a cluster. `faults` are error codes for the requests about members, by request and group."""

    side: Side
    offsets: dict[str, Offsets] = field(default_factory=dict)
    members: dict[str, Group] = field(default_factory=dict)
    faults: dict[tuple[str, str], int] = field(default_factory=dict)

    async def topics(self, _: Collection[str]) -> None:
        pass

    async def controlled(self, *_: int) -> "_Cluster":
        return self

    async def list_all(self) -> list[ListedGroup]:
        return [ListedGroup(name, "Stable" if name in self.members else "Empty", "", "") for name in self.offsets]

    async def find_coordinators(self, keys: Collection[str], _: int) -> tuple[dict[str, int], dict[str, int]]:
        return dict.fromkeys(keys, 1), {}

    async def fetch_offsets(self, _: int, names: list[str], *__: Any, **___: Any) -> tuple[Any, dict[str, int]]:
        return {name: dict(self.offsets.get(name, {})) for name in names}, {}

    async def commit_offsets(self, group: str, offsets: Offsets, *_: Any) -> dict[Any, int]:
        self.offsets.setdefault(group, {}).update(offsets)
        return {}

    async def describe_members(self, names: Collection[str]) -> KeyedResults[str, Group]:
        errors = self._errors("describe", names)
        return KeyedResults(
            {name: self.members[name] for name in self.members.keys() & set(names) - errors.keys()}, errors
        )

    async def remove_members(self, members: Mapping[str, Collection[Member]]) -> KeyedResults[str, None]:
        errors = self._errors("remove", members)
        self.members = {name: group for name, group in self.members.items() if not members.get(name) or name in errors}
        return KeyedResults({}, errors)

    def _errors(self, request: str, names: Collection[str]) -> dict[str, KafkaError]:
        faults = {name: code for (kind, name), code in self.faults.items() if kind == request and name in names}
        return {name: broker_error(code, f'The group "{name}"', self.side) for name, code in faults.items()}


@pytest.fixture
def clusters(monkeypatch: pytest.MonkeyPatch) -> tuple[Any, Any]:
    for name in ("list_all", "fetch_offsets", "commit_offsets", "describe_members", "remove_members"):
        monkeypatch.setattr(groups, name, getattr(_Cluster, name))
    monkeypatch.setattr(coordinators, "find_coordinators", _Cluster.find_coordinators)
    return _Cluster(Side.REMOTE), _Cluster(Side.LOCAL)


def _at(*offsets: int) -> Offsets:
    return {("orders", index): Committed(offset, "") for index, offset in enumerate(offsets)}


async def test_an_unseen_group_without_members_stays_if_it_has_moved_already(clusters: tuple[Any, Any]) -> None:
    old, target = clusters
    old.offsets = {name: _at(100, 100) for name in ("ahead", "behind", "missing", "running", "seen", "working")}
    target.offsets = {name: _at(50, 5000) for name in ("ahead", "seen", "working")} | {"behind": _at(50, 100)}
    old.members, target.members = {"working": Group((_MEMBER,))}, {"running": Group((_MEMBER,))}
    assert await groups.find_groups(old, target, _TOPICS, ["seen"]) == ["behind", "missing", "seen", "working"]


async def test_only_the_last_copy_lowers_offsets(clusters: tuple[Any, Any]) -> None:
    old, target = clusters
    old.offsets, target.offsets = {"g": _at(100, 100, 7)}, {"g": _at(50, 5000)}
    await groups.copy_offsets(old, target, ["g"], _TOPICS, {}, stable=False)
    assert target.offsets == {"g": _at(100, 5000, 7)}
    await groups.copy_offsets(old, target, ["g"], _TOPICS, {})
    assert target.offsets == old.offsets


async def test_a_refused_group_does_not_delay_the_migrating_members_of_others(clusters: tuple[Any, Any]) -> None:
    old, _ = clusters
    old.members = dict.fromkeys("ab", Group((_MEMBER,)))
    old.faults = {("describe", "a"): Code.GROUP_AUTHORIZATION_FAILED}
    members = await groups.read_members(old, ["a", "b"], {})
    assert members.handovers == (GroupHandover(group="b", members=("m",)),)
    assert ['"a"' in warning and "not handed over" in warning for warning in members.warnings] == [True]
    old.faults = {("describe", "a"): Code.COORDINATOR_NOT_AVAILABLE}
    with pytest.raises(BrokerRefusedError):
        await groups.read_members(old, ["a", "b"], {})


async def test_a_classic_group_that_is_too_new_for_a_placeholder_is_a_warning(clusters: tuple[Any, Any]) -> None:
    old, _ = clusters
    two = Group((_MEMBER, _MEMBER._replace(member_id="n")))
    old.members = {"alone": Group((_MEMBER,)), "new": two, "occupied": two}
    members = await groups.read_members(old, old.members, {"occupied": Placeholder("placeholder", 1)})
    assert ['"new" has started during the write stall' in warning for warning in members.warnings] == [True]


@pytest.mark.parametrize("request_name", ["describe", "remove"])
@pytest.mark.parametrize("is_placeholder", [False, True])
async def test_a_refused_group_does_not_delay_the_removal_from_others(
    clusters: tuple[Any, Any], request_name: str, is_placeholder: bool
) -> None:
    cluster, _ = clusters
    cluster.members = dict.fromkeys("ab", Group((Member("placeholder", CLIENT_ID) if is_placeholder else _MEMBER,)))

    async def remove() -> list[str]:
        if is_placeholder:
            return await groups.remove_placeholders(cluster, ["a", "b"])
        return await groups.empty_groups(cluster, [GroupHandover(group=name) for name in "ab"])

    cluster.faults = {(request_name, "a"): Code.GROUP_AUTHORIZATION_FAILED}
    assert ['"a"' in warning for warning in await remove()] == [True]
    assert list(cluster.members) == ["a"]
    cluster.faults = {(request_name, "a"): Code.NOT_COORDINATOR}
    with pytest.raises(BrokerRefusedError):
        await remove()
