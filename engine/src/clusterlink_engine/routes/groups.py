"""Consumer groups of a switchover: placeholders on the target, committed offsets, and the migrating members.

`old` is the cluster that the clients leave. Each function can be repeated, also by a new engine leader, and retries
coordinators that load or move.
"""

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import NamedTuple

from clusterlink_engine.admin.consumer_groups import SHARE, ListedGroup, describe_listed
from clusterlink_engine.admin.coordinators import KeyedResults, at_all_brokers, at_coordinators, for_each
from clusterlink_engine.admin.group_members import Group, Member, describe_members, remove_members
from clusterlink_engine.admin.group_membership import GROUP, GroupConnection
from clusterlink_engine.admin.group_offsets import (
    COMMIT_API_KEY,
    UNDECIDED,
    Offsets,
    commit_offsets,
    fetch_offsets,
    is_in_use,
)
from clusterlink_engine.base.errors import FailedPreconditionError, KafkaError, is_retriable
from clusterlink_engine.base.printable import quoted_name, some_of
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.routes import GroupHandover, Placeholder
from clusterlink_engine.sync.group_offsets import at_range_starts
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import CLIENT_ID
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.protocol.types import TopicPartition

# A placeholder sends no heartbeats, and has to outlast a change of the engine leader.
_PLACEHOLDER_SESSION_SECONDS = 300.0
# The coordinator waits for the placeholder for this time, which must be longer than the wait for a migrating member.
_PLACEHOLDER_REBALANCE_SECONDS = 120.0
# Each join occupies a connection for the coordinator's `group.initial.rebalance.delay.ms`.
_JOINS_AT_ONCE = 200

# A coordinator reveals the assignor of a group only between rebalances.
_REBALANCE_SECONDS = 15.0
_LOOK_SECONDS = 0.2


class Migration(NamedTuple):
    """Members of the groups at the moment of a switchover.

    Attributes:
        idle: Member ids of the migrating members that have nothing to give up, so that they count as arrived.
        warnings: Sentence for each group that cannot be handed over exactly.
    """

    handovers: tuple[GroupHandover, ...]
    idle: frozenset[str]
    warnings: tuple[str, ...] = ()


def is_placeholder(member: Member) -> bool:
    """Return whether the engine has joined as this member. An earlier leader may have died before it stored the placeholder."""
    return member.client_id == CLIENT_ID


async def list_all(cluster: Cluster) -> list[ListedGroup]:
    """Return the groups of all coordinators.

    Raises:
        KafkaError: A request failed.
    """
    listed = await at_all_brokers(cluster, lambda node: describe_listed(cluster, node))
    return [group for some in listed for group in some]


async def find_groups(old: Cluster, target: Cluster, topics: Collection[str], reported: Iterable[str]) -> list[str]:
    """Return the sorted groups that move: those that the gateways have seen, and all with offsets on the topics.

    A group that no gateway has seen is left alone if its members read only other topics. So is one without members that
    has moved already: it has members on the target, or is ahead there.

    Raises:
        KafkaError: A request failed.
    """
    seen = set(filter(None, reported))
    listed = {group.group_id: group for group in await list_all(old) if group.type != SHARE}
    offsets = await _read_offsets(old, listed.keys() - seen, topics, stable=False)
    raise_retriable(offsets.errors.values())
    others = {group for group, found in offsets.results.items() if found}
    unused = {group for group in others if not listed[group].has_members}
    here, there = await asyncio.gather(describe_members(old, others - unused), describe_members(target, unused))
    for name, group in here.complete().items():
        assigned = {topic for member in group.members for topic in member.topics}
        if assigned and assigned.isdisjoint(topics):
            others.remove(name)
    others -= {name for name, group in there.complete().items() if not all(map(is_placeholder, group.members))}
    ahead = (await _read_offsets(target, others & unused, topics, stable=False)).complete()
    others -= {name for name, found in ahead.items() if _behind(offsets.results[name], found)}
    return sorted(seen | others)


def _behind(offsets: Offsets, others: Offsets) -> set[TopicPartition]:
    """Return the partitions in which the other offsets are higher."""
    return {key for key in offsets.keys() & others.keys() if offsets[key].offset < others[key].offset}


async def add_placeholders(
    old: Cluster, target: Cluster, groups: Collection[str], placeholders: Mapping[str, Placeholder]
) -> dict[str, Placeholder]:
    """Be the only member on the target of each classic group that has members on the old cluster.

    A new placeholder takes the coordinator's `group.initial.rebalance.delay.ms`, which is 3 s by default.

    Args:
        old: Cluster with the members.
        target: Cluster for the placeholders.
        groups: Groups that move.
        placeholders: Placeholders that were added before. They are kept if the target still has them.

    Returns:
        All placeholders, by group.

    Raises:
        FailedPreconditionError: A group has other members on the target, or rebalances for too long.
        KafkaError: A request failed.
    """
    there = (await describe_members(target, groups)).complete()
    if used := [
        quoted_name(name) for name, group in sorted(there.items()) if not all(map(is_placeholder, group.members))
    ]:
        raise FailedPreconditionError(
            f"These groups have members on the {target.side} cluster: {some_of(used)}. Stop these consumers."
        )
    here = await _stable_groups(old, groups, there.keys() & placeholders.keys())
    kept = {
        name: placeholders[name]
        for name in there.keys() & placeholders.keys()
        if [member.member_id for member in there[name].members] == [placeholders[name].member_id]
        and not (name in here and here[name].uses_consumer_protocol)
    }
    (await remove_members(target, {name: there[name].members for name in there.keys() - kept.keys()})).complete()
    wanted = {name: group for name, group in here.items() if group.protocol and name not in kept}
    return kept | await _join(target, wanted)


async def _stable_groups(old: Cluster, groups: Collection[str], occupied: Collection[str]) -> dict[str, Group]:
    """Return the groups with members, after the rebalances of the classic ones that have no placeholder."""
    found: dict[str, Group] = {}
    give_up_at = asyncio.get_running_loop().time() + _REBALANCE_SECONDS
    while True:
        described = (await describe_members(old, groups)).complete()
        groups = [name for name, group in described.items() if group.is_rebalancing and name not in occupied]
        found |= {name: group for name, group in described.items() if name not in groups}
        if not groups:
            return found
        if asyncio.get_running_loop().time() > give_up_at:
            names = some_of(list(map(quoted_name, sorted(groups))))
            raise FailedPreconditionError(
                f"These groups have been rebalancing for {_REBALANCE_SECONDS:g} s: {names}. Try again when they are "
                "stable. A consumer that was killed delays that by its session.timeout.ms."
            )
        await asyncio.sleep(_LOOK_SECONDS)


async def _join(target: Cluster, groups: Mapping[str, Group]) -> dict[str, Placeholder]:
    """Join groups like one of their members, because a coordinator admits only members with a common assignor."""
    turns = asyncio.Semaphore(_JOINS_AT_ONCE)
    tried: set[str] = set()

    async def join(node: int, name: str) -> Placeholder:
        group = groups[name]
        if name in tried:  # The member of the last try would delay this one until its session ends.
            await remove_placeholders(target, [name])
        tried.add(name)
        async with turns:
            connection = GroupConnection(await target.open(node), name, group.protocol_type)
            try:
                joined = await connection.join(
                    "",
                    {group.protocol: group.members[0].metadata},
                    session_seconds=_PLACEHOLDER_SESSION_SECONDS,
                    rebalance_seconds=_PLACEHOLDER_REBALANCE_SECONDS,
                    at_once=True,
                )
                await connection.sync(joined, {})
            finally:
                connection.close()
        return Placeholder(joined.member_id, joined.generation)

    return (await at_coordinators(target, GROUP, groups, for_each(join), "Joining the group")).complete()


async def remove_placeholders(target: Cluster, groups: Collection[str]) -> list[str]:
    """Leave groups on the target, also with placeholders that were never stored. Return a warning for each refused group.

    Raises:
        KafkaError: A coordinator was unavailable for a long time.
    """
    errors = await _remove(target, groups, is_placeholder)
    return _warnings(
        errors, "Its consumers there can wait for some minutes, until the member of the engine has expired."
    )


async def find_unsettled(target: Cluster, groups: Collection[str]) -> tuple[set[str], set[str]]:
    """Return the groups that have a placeholder, and those that rebalance.

    Raises:
        KafkaError: A coordinator was unavailable for a long time.
    """
    described, errors = await describe_members(target, groups)
    raise_retriable(errors.values())
    occupied = {name for name, group in described.items() if any(map(is_placeholder, group.members))}
    return occupied, {name for name, group in described.items() if group.is_rebalancing}


async def _remove(cluster: Cluster, groups: Collection[str], goes: Callable[[Member], bool]) -> dict[str, KafkaError]:
    """Remove some members of groups, and return the errors by group."""
    described = await describe_members(cluster, groups)
    members = {name: list(filter(goes, group.members)) for name, group in described.results.items()}
    return described.errors | (await remove_members(cluster, members)).errors


async def copy_offsets(
    old: Cluster,
    target: Cluster,
    groups: Collection[str],
    topics: Mapping[str, MirrorTopic],
    placeholders: Mapping[str, Placeholder],
    *,
    stable: bool = True,
) -> list[str]:
    """Commit the offsets of groups on the target, where they differ.

    Args:
        old: Cluster with the offsets.
        target: Cluster that gets them.
        groups: Groups that move.
        topics: Mirror topics that move, by name.
        placeholders: Placeholders by group. Other groups must have no members on the target.
        stable: False for an early copy, while the clients work. It does not wait for offsets that a transaction is
            about to change, and it lowers no offset, because the switchover may be aborted.

    Returns:
        A sentence for each group that a cluster has refused for good.

    Raises:
        KafkaError: A coordinator was unavailable for a long time.
    """
    here, there = await asyncio.gather(
        _read_offsets(old, groups, topics, stable=stable), _read_offsets(target, groups, topics, stable=False)
    )
    changes: dict[str, Offsets] = {}
    for name, found in here.results.items():
        offsets = at_range_starts(found, topics)
        before = there.results.get(name, {})
        kept = set() if stable else _behind(offsets, before)
        if changed := {key: offset for key, offset in offsets.items() if offset != before.get(key) and key not in kept}:
            changes[name] = changed

    async def commit(node: int, group: str) -> None:
        connection = await target.controlled(node, COMMIT_API_KEY)
        codes = (
            await commit_offsets(connection, group, changes[group], *placeholders.get(group, Placeholder("", -1)))
        ).values()
        if group in placeholders and any(map(is_in_use, codes)):  # The session of the placeholder has ended.
            codes = (await commit_offsets(connection, group, changes[group])).values()
        if code := next(filter(None, codes), 0):
            raise broker_error(code, "OffsetCommit", target.side)

    committed = await at_coordinators(target, GROUP, changes, for_each(commit), "Committing the offsets of the group")
    return _warnings(here.errors | committed.errors, f"Check its offsets on the {target.side} cluster.")


async def _read_offsets(
    cluster: Cluster, groups: Collection[str], topics: Collection[str], *, stable: bool
) -> KeyedResults[str, Offsets]:
    wanted = frozenset(topics)

    async def ask(node: int, some: list[str]) -> tuple[dict[str, Offsets], dict[str, int]]:
        found, codes = await fetch_offsets(cluster, node, some, wanted, with_undecided=stable, stable=stable)
        codes |= {group: Code.UNSTABLE_OFFSET_COMMIT for group in found if UNDECIDED in found[group].values()}
        return (
            {group: offsets for group, offsets in found.items() if group not in codes},
            {group: code for group, code in codes.items() if code != Code.GROUP_ID_NOT_FOUND},
        )

    return await at_coordinators(cluster, GROUP, groups, ask, "Reading the offsets of the group")


def raise_retriable(errors: Iterable[KafkaError]) -> None:
    """Raise the first retriable error, if there is one."""
    for error in filter(is_retriable, errors):
        raise error


def _warnings(errors: Mapping[str, KafkaError], advice: str) -> list[str]:
    """Return a warning for each group with a permanent error, because it must not block the others.

    Raises:
        KafkaError: One of the errors is retriable.
    """
    raise_retriable(errors.values())
    return [f"{error} {advice}" for _, error in sorted(errors.items())]


async def read_members(old: Cluster, groups: Collection[str], placeholders: Mapping[str, Placeholder]) -> Migration:
    """Return the handovers of the groups that have members or a placeholder. Joins must be held.

    Raises:
        KafkaError: A coordinator was unavailable for a long time.
    """
    described, errors = await describe_members(old, groups)
    warnings = _warnings(errors, "Its members were not handed over, so restart the consumers that fail.")
    handovers = []
    for name in sorted(described.keys() | placeholders.keys()):
        group = described.get(name, Group(()))
        migrating = [member for member in group.members if not member.has_left and not is_placeholder(member)]
        if len(migrating) > 1 and not group.uses_consumer_protocol and name not in placeholders:
            warnings.append(
                f"The group {quoted_name(name)} has started during the write stall, so it may read records again."
            )
        handovers.append(
            GroupHandover(
                group=name,
                uses_consumer_protocol=group.uses_consumer_protocol,
                members=tuple(sorted(member.member_id for member in migrating)),
                instances={member.instance_id: member.member_id for member in migrating if member.instance_id},
                placeholder=placeholders.get(name),
            )
        )
    idle = frozenset(member.member_id for group in described.values() for member in group.members if member.is_idle)
    return Migration(tuple(handovers), idle, tuple(warnings))


async def empty_groups(old: Cluster, handovers: Iterable[GroupHandover]) -> list[str]:
    """Empty the groups on the old cluster, because their members would block the offset sync and the failback.

    Returns:
        A warning for each group that the cluster has refused for good.

    Raises:
        KafkaError: A coordinator was unavailable for a long time.
    """
    errors = await _remove(old, [handover.group for handover in handovers], lambda _: True)
    return _warnings(errors, "A failback has to wait until the sessions of its former members there have ended.")
