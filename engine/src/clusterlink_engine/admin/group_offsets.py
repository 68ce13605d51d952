"""Committed offsets of consumer groups: read them for many groups, and commit them for groups without members."""

from collections.abc import Collection, Container, Mapping, Sequence
from contextlib import closing
from typing import Any, NamedTuple

from kafka.protocol.consumer.group import (
    OffsetCommitRequest,
    OffsetCommitResponse,
    OffsetDeleteRequest,
    OffsetDeleteResponse,
    OffsetFetchRequest,
    OffsetFetchResponse,
)

from clusterlink_engine.admin.consumer_groups import chunks
from clusterlink_engine.admin.group_membership import by_coordinator
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.wire import rpc
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection, choose_version
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.protocol.types import TopicPartition

_OFFSET_FETCH = (3, 8)  # API key 9; before version 7, offsets of open transactions are not reported (KIP-447)
_MANY_GROUPS = 8  # From this version on, a request can have many groups (KIP-709).
_OFFSET_COMMIT = (8, 8)  # API key 8
COMMIT_API_KEY = OffsetCommitRequest.API_KEY

# Requests for single groups that are in flight together, so that a long distance does not delay each group.
_REQUESTS_AT_ONCE = 20

# A coordinator writes a commit as one batch, and refuses it above `max.message.bytes` of its topic, 1 MiB by default.
_MAX_COMMIT_BYTES = 256 * 1024

# Size of the record of one offset without its group, topic and metadata.
_OFFSET_RECORD_BYTES = 64


class Committed(NamedTuple):
    """Committed offset with its metadata text."""

    offset: int
    metadata: str


Offsets = dict[TopicPartition, Committed]

# Value of `read_offsets` for a partition whose offset an open transaction is about to change.
UNDECIDED = Committed(-1, "")

NO_OFFSET = Committed(-1, "")
"""What Kafka returns for a partition without a commit. If it is committed, consumers follow `auto.offset.reset`."""


async def fetch_offsets(
    cluster: Cluster,
    node: int,
    groups: Collection[str],
    topics: Container[str] | None = None,
    *,
    with_undecided: bool = False,
    stable: bool = True,
) -> tuple[dict[str, Offsets], dict[str, int]]:
    """Read committed offsets of groups from their coordinator.

    Args:
        cluster: Cluster to read from.
        node: Node id of the groups' coordinator.
        groups: Ids of the groups. Groups that the coordinator does not know have no offsets.
        topics: Topics to return offsets for. None for all.
        with_undecided: Whether to return UNDECIDED for an offset that an open transaction is about
            to change. By default such offsets are omitted.
        stable: False to get the last committed value of such an offset instead.

    Returns:
        Offsets by group and partition, and Kafka's error code for each rejected group.

    Raises:
        KafkaError: The request failed.
    """
    found: dict[str, Offsets] = {}
    errors: dict[str, int] = {}
    for some in chunks(groups):
        connection = await cluster.controlled(node, OffsetFetchRequest.API_KEY)
        parts = [some] if _version(connection) >= _MANY_GROUPS else [[group] for group in some]
        for start in range(0, len(parts), _REQUESTS_AT_ONCE):
            calls = (
                _fetch(connection, part, topics, with_undecided=with_undecided, stable=stable)
                for part in parts[start : start + _REQUESTS_AT_ONCE]
            )
            for offsets, refusals in await all_of(calls):
                found.update(offsets)
                errors.update(refusals)
    return found, errors


async def fetch_by_name(cluster: Cluster, groups: Collection[str]) -> tuple[dict[str, Offsets], dict[str, int]]:
    """Read all offsets of groups, wherever their coordinators are. See `fetch_offsets`; UNDECIDED ones are included."""
    nodes, errors = await by_coordinator(cluster, groups)
    found: dict[str, Offsets] = {}
    for offsets, refusals in await all_of(
        fetch_offsets(cluster, node, names, with_undecided=True) for node, names in nodes.items()
    ):
        found |= offsets
        errors |= refusals
    return found, errors


def _version(connection: Connection) -> int:
    return choose_version(connection, OffsetFetchRequest.API_KEY, *_OFFSET_FETCH)


async def _fetch(
    connection: Connection, groups: Sequence[str], topics: Container[str] | None, *, with_undecided: bool, stable: bool
) -> tuple[dict[str, Offsets], dict[str, int]]:
    """Send one request. Before version `_MANY_GROUPS`, it can only be for one group. See `fetch_offsets`."""
    version, asked = _version(connection), frozenset(groups)
    if version >= _MANY_GROUPS:
        wanted = [OffsetFetchRequest.OffsetFetchRequestGroup(group_id=group, topics=None) for group in groups]
        request = OffsetFetchRequest(groups=wanted, require_stable=stable)
    else:
        request = OffsetFetchRequest(group_id=groups[0], topics=None, require_stable=stable)

    def use(response: Any) -> tuple[dict[str, Offsets], dict[str, int]]:
        results = {group.group_id: group for group in response.groups if group.group_id in asked}
        if version < _MANY_GROUPS:
            results = {groups[0]: response}
        return (
            {
                group: _offsets_of(result, topics, with_undecided=with_undecided)
                for group, result in results.items()
                if not result.error_code
            },
            {group: result.error_code for group, result in results.items() if result.error_code},
        )

    found: tuple[dict[str, Offsets], dict[str, int]] = await rpc.call(
        connection, request, OffsetFetchResponse, version, use=use
    )
    return found


async def read_offsets(connection: Connection, group: str) -> Offsets | None:
    """Read all committed offsets of one group over an existing connection.

    Returns:
        Offsets, or UNDECIDED where an open transaction is about to change one. None if the
        coordinator rejected the request.

    Raises:
        KafkaError: The request failed.
    """
    found, _ = await _fetch(connection, [group], None, with_undecided=True, stable=True)
    return found.get(group)


def _offsets_of(group: Any, topics: Container[str] | None = None, *, with_undecided: bool) -> Offsets:
    offsets: Offsets = {}
    for topic in group.topics:
        for partition in topic.partitions if topics is None or topic.name in topics else ():
            key = (topic.name, partition.partition_index)
            if partition.error_code:
                if with_undecided:
                    offsets[key] = UNDECIDED
            elif partition.committed_offset >= 0:
                offsets[key] = Committed(partition.committed_offset, partition.metadata or "")
    return offsets


def by_topic(offsets: Offsets) -> dict[str, dict[int, Committed]]:
    """Group offsets by topic and partition."""
    found: dict[str, dict[int, Committed]] = {}
    for (topic, index), committed in offsets.items():
        found.setdefault(topic, {})[index] = committed
    return found


async def commit_offsets(
    connection: Connection, group: str, offsets: Offsets, member_id: str = "", generation: int = -1
) -> dict[TopicPartition, int]:
    """Commit offsets for a group. Without a member, the broker returns UNKNOWN_MEMBER_ID if the group has members.

    The commits contain no leader epoch, because epochs of one cluster have no meaning on another. Thousands of offsets
    take several requests, which are in flight together.

    Args:
        connection: Connection to the group's coordinator.
        group: Id of the group.
        offsets: Offsets to commit.
        member_id: Member of a classic group that commits.
        generation: Generation of that member.

    Returns:
        Kafka's error code for each partition.

    Raises:
        KafkaError: A request failed. The offsets may have been committed.
    """
    commits = (_commit(connection, group, part, member_id, generation) for part in _parts_that_fit(group, offsets))
    return {key: code for codes in await all_of(commits) for key, code in codes.items()}


def _parts_that_fit(group: str, offsets: Offsets) -> list[Offsets]:
    """Divide the offsets of a group into parts that its coordinator can write as one batch each."""
    parts: list[Offsets] = [{}]
    room = _MAX_COMMIT_BYTES
    for (topic, index), committed in offsets.items():
        size = _OFFSET_RECORD_BYTES + len(f"{group}{topic}{committed.metadata}".encode(errors="replace"))
        if size > room and parts[-1]:
            parts.append({})
            room = _MAX_COMMIT_BYTES
        parts[-1][topic, index] = committed
        room -= size
    return parts


async def _commit(
    connection: Connection, group: str, offsets: Offsets, member_id: str, generation: int
) -> dict[TopicPartition, int]:
    topic_class = OffsetCommitRequest.OffsetCommitRequestTopic
    partition_class = topic_class.OffsetCommitRequestPartition
    request = OffsetCommitRequest(
        group_id=group,
        generation_id_or_member_epoch=generation,
        member_id=member_id,
        group_instance_id=None,
        topics=[
            topic_class(
                name=topic,
                partitions=[
                    partition_class(
                        partition_index=index,
                        committed_offset=committed.offset,
                        committed_leader_epoch=-1,
                        committed_metadata=committed.metadata,
                    )
                    for index, committed in partitions.items()
                ],
            )
            for topic, partitions in by_topic(offsets).items()
        ],
    )
    version = choose_version(connection, request.API_KEY, *_OFFSET_COMMIT)
    response = await rpc.call(connection, request, OffsetCommitResponse, version)
    return {
        (topic.name, partition.partition_index): partition.error_code
        for topic in response.topics
        for partition in topic.partitions
        if (topic.name, partition.partition_index) in offsets
    }


async def delete_offsets(
    connection: Connection, group: str, partitions: Collection[TopicPartition]
) -> dict[TopicPartition, int]:
    """Take the offsets of a group without members away. See `commit_offsets` for the result and the errors."""
    nothing = dict.fromkeys(partitions, NO_OFFSET)
    # This commit is enough for consumers, and needs only READ on the group. The deletion needs DELETE, and only tidies up.
    codes = await commit_offsets(connection, group, nothing)
    topic_class = OffsetDeleteRequest.OffsetDeleteRequestTopic
    topics = [
        topic_class(name=topic, partitions=[topic_class.OffsetDeleteRequestPartition(partition_index=i) for i in some])
        for topic, some in by_topic(nothing).items()
    ]
    if OffsetDeleteRequest.API_KEY in connection.versions:
        await rpc.call(connection, OffsetDeleteRequest(group_id=group, topics=topics), OffsetDeleteResponse, 0)
    return codes


async def commit_at_coordinators(cluster: Cluster, commits: Mapping[str, Offsets]) -> dict[str, int]:
    """Commit offsets for groups without members. Return one of Kafka's error codes for each group that has any.

    Raises:
        KafkaError: A request failed. Offsets may have been committed.
    """
    nodes, errors = await by_coordinator(cluster, [group for group, offsets in commits.items() if offsets])

    async def commit_at(node: int, groups: Sequence[str]) -> None:
        with closing(await cluster.open(node)) as connection:
            for some in chunks(groups):
                results = await all_of(commit_offsets(connection, group, commits[group]) for group in some)
                for group, codes in zip(some, results, strict=True):
                    errors.update((group, code) for code in codes.values() if code)

    await all_of(commit_at(node, groups) for node, groups in nodes.items())
    return errors


def is_in_use(code: int) -> bool:
    """Return whether the error code of a commit means that the group has members."""
    return code in (Code.UNKNOWN_MEMBER_ID, Code.ILLEGAL_GENERATION, Code.REBALANCE_IN_PROGRESS, Code.NON_EMPTY_GROUP)
