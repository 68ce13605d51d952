"""Read the offsets that consumer groups have committed on the source topics of a link."""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

from clusterlink_engine.admin import partitions
from clusterlink_engine.admin.consumer_groups import SHARE, chunks, describe_listed
from clusterlink_engine.admin.coordinators import at_leaders
from clusterlink_engine.admin.drill_marks import sources_in_drill
from clusterlink_engine.admin.group_membership import GROUP, find_coordinators
from clusterlink_engine.admin.group_offsets import Offsets, fetch_offsets
from clusterlink_engine.admin.permission_probe import cluster_operations
from clusterlink_engine.admin.share_offsets import fetch_positions, fetch_start_offsets, has_share_groups, started
from clusterlink_engine.base.aio import Turns
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.base.printable import command_line, quoted_name, shown_name, some_of
from clusterlink_engine.model.filters import Filter, named, select
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.sync.group_offsets import without_undecided
from clusterlink_engine.sync.task import (
    AUTHORIZATION_ERROR,
    OFFSETS_UNDECIDED,
    SHARE_GROUPS_UNSUPPORTED,
    TOO_MANY,
    TaskError,
    task_error,
)
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.protocol.types import TopicPartition
from clusterlink_proto.link.filters import ANY

# Limits for one link: groups with offsets on mirrored topics, and the memory of these offsets.
# Otherwise a hostile cluster could report millions, and the engine would commit and remember them.
_MAX_GROUPS = 20_000
_MAX_BYTES = 64 * 1024 * 1024
_EACH_BYTES = 250
_MEMBERS_FACTOR = 2

# Maximum number of selected groups of a coordinator whose settings are copied.
_MAX_LISTED = 20_000

# Maximum number of coordinators that are read at the same time, because each response can be large.
_AT_ONCE = 8

# Maximum number of rejected groups of the source that are remembered until the end of a run.
_MAX_ERRORS = 1000

_STARTS_SECONDS = 1.0


@dataclass(slots=True)
class SourceOffsetSnapshot:
    """Offsets of the selected groups of one coordinator at the source.

    Attributes:
        read_at: Time before the first of them was read, on the clock of the event loop.
        types: Type of each selected group, also of those without offsets, by its name at the source.
        offsets: Committed offsets by mirror topic and partition, by the name of the group on the cluster of the mirror.
            Groups that have no partition of these topics are missing.
        shared: Those names that belong to share groups.
        working: Those names whose groups have members.
        errors: Errors of groups, which do not stop the others.
    """

    read_at: float
    types: dict[str, str] = field(default_factory=dict)
    offsets: dict[str, Offsets] = field(default_factory=dict)
    shared: set[str] = field(default_factory=set)
    working: set[str] = field(default_factory=set)
    errors: list[TaskError] = field(default_factory=list)


class SourceOffsets:
    """Reads the source of one link, within limits for all its coordinators together.

    Attributes:
        cluster: Source cluster.
    """

    def __init__(self, source: Cluster) -> None:
        self.cluster = source
        self._reading = asyncio.Semaphore(_AT_ONCE)
        # By coordinator: the groups and bytes of its latest snapshot.
        self._sizes: dict[int, tuple[int, int]] = {}

    async def coordinators(self) -> list[int]:
        """Return the brokers of the source.

        Raises:
            KafkaError: The cluster does not respond.
        """
        nodes = (await self.cluster.hedged(partial(self.cluster.metadata, []))).brokers
        self._sizes = {node: size for node, size in self._sizes.items() if node in nodes}
        return sorted(nodes)

    async def read(
        self, node: int, link: Link, mirrors: Sequence[MirrorTopic], *, is_last: bool
    ) -> SourceOffsetSnapshot:
        """Return the last committed offsets of the groups that a broker coordinates.

        Args:
            node: The broker.
            link: Current link, whose filters select the groups.
            mirrors: Mirror topics whose offsets are wanted.
            is_last: Whether to report the offsets that an open transaction is about to change.

        Raises:
            KafkaError: The broker does not respond.
        """
        names = {mirror.source_topic: mirror.name for mirror in mirrors}
        async with self._reading:
            snapshot = SourceOffsetSnapshot(asyncio.get_running_loop().time())
            described = await describe_listed(self.cluster, node)
            listed = {group.group_id: group.type for group in described}
            working = {group.group_id for group in described if group.has_members}
            selected = await asyncio.to_thread(_selected, link.consumer_offset_sync.selection, listed, working)
            snapshot.types = {name: listed[name] for name in selected[:_MAX_LISTED]}
            committed: dict[str, Offsets] = {}
            size = done = 0
            self._sizes.pop(node, None)
            for some in chunks(selected):
                groups, memory = map(sum, zip((0, 0), *self._sizes.values(), strict=True))
                # Groups without members of other coordinators may have used up the limit.
                factor = _MEMBERS_FACTOR if selected[done] in working else 1
                if memory > factor * _MAX_BYTES or groups >= factor * _MAX_GROUPS:
                    snapshot.errors.append(_too_many(self.cluster, groups, selected[done:]))
                    break
                found = await self._fetch(node, {name: listed[name] for name in some}, names, snapshot, is_last=is_last)
                committed.update((group, offsets) for group, offsets in found.items() if offsets)
                size, done = size + await asyncio.to_thread(_memory_of, found), done + len(some)
                self._sizes[node] = len(committed), size
        used = {topic for offsets in committed.values() for topic, _ in offsets}
        # Offsets belong to the name of a topic. After it was re-created, they may be those of the new topic.
        ids = {mirror.source_topic: mirror.source_topic_id for mirror in mirrors if mirror.source_topic in used}
        same = await self.cluster.hedged(partial(self.cluster.unchanged, ids))
        # This is asked afterwards, because a topic has its mark before a test consumer can commit.
        same = same - await sources_in_drill(
            self.cluster, (mirror for mirror in mirrors if mirror.source_topic in same)
        )
        prefix, turns = group_prefix(link), Turns()
        snapshot.working = {prefix + name for name in working}
        for group, offsets in committed.items():
            await turns.share()
            if any(topic in same for topic, _ in offsets):
                kept = {(names[topic], index): value for (topic, index), value in offsets.items() if topic in same}
                snapshot.offsets[prefix + group] = started(kept) if listed[group] == SHARE else kept
                snapshot.shared.update([prefix + group] if listed[group] == SHARE else ())
        return snapshot

    async def _fetch(
        self,
        node: int,
        types: Mapping[str, str],
        topics: Collection[str],
        snapshot: SourceOffsetSnapshot,
        *,
        is_last: bool,
    ) -> dict[str, Offsets]:
        """Return the offsets of some groups, and add their errors to the snapshot."""
        source, shared = self.cluster, [name for name, kind in types.items() if kind == SHARE]
        found, refusals = await fetch_offsets(
            source, node, types.keys() - shared, topics, with_undecided=True, stable=is_last
        )
        undecided = await asyncio.to_thread(without_undecided, found)
        if undecided and is_last:  # The promote may end before the transaction does.
            found |= (await fetch_offsets(source, node, undecided, topics, stable=False))[0]
        errors = [*reading_errors(source, refusals), *map(_undecided, undecided if is_last else ())]
        if shared:
            starts, refused = await read_share_groups(source, node, shared, topics, is_source=True)
            unknown = dict.fromkeys(without_undecided(starts), Code.COORDINATOR_NOT_AVAILABLE)
            found |= starts
            errors += [*refused, *reading_errors(source, unknown)]
        snapshot.errors += errors[: max(_MAX_ERRORS - len(snapshot.errors), 0)]
        return found

    async def log_starts(self, keys: Collection[TopicPartition]) -> dict[TopicPartition, int]:
        """Return the log starts of partitions. Those whose leaders do not respond at once are missing."""
        found: dict[TopicPartition, int] = {}

        async def ask(
            node: int, some: list[TopicPartition]
        ) -> tuple[dict[TopicPartition, int], dict[TopicPartition, int]]:
            starts = await partitions.log_starts(self.cluster, node, some)
            found.update((key, start.offset) for key, start in starts.items() if not start.error)
            return dict.fromkeys(some, 0), {}

        with suppress(KafkaError, TimeoutError):
            await asyncio.wait_for(at_leaders(self.cluster, keys, ask, "Reading the start of"), _STARTS_SECONDS)
        return found

    async def unlisted(self, link: Link, listed: Collection[str]) -> list[TaskError]:
        """Return errors about groups that the filters name, but that no broker has listed.

        The list omits groups that the engine may not describe, but the coordinator reports them when asked by name.

        Raises:
            KafkaError: The cluster does not respond.
        """
        if link.consumer_offset_sync.selects_all:
            return [] if await self._sees_all_groups() else [_groups_hidden(self.cluster, link)]
        unseen = named(link.consumer_offset_sync.group_filters).difference(listed)
        if not unseen:
            return []
        _, refusals = await self.cluster.hedged(partial(find_coordinators, self.cluster, unseen, GROUP))
        return reading_errors(self.cluster, refusals)

    async def _sees_all_groups(self) -> bool:
        """Return whether brokers list all groups. They do with DESCRIBE on the group `*`, or on the cluster."""
        _, refusals = await self.cluster.hedged(partial(find_coordinators, self.cluster, [ANY], GROUP))
        if refusals.get(ANY) != Code.GROUP_AUTHORIZATION_FAILED:
            return True
        return await cluster_operations(self.cluster) is not None


def group_prefix(link: Link) -> str:
    """Return the prefix that the groups of a link get on the cluster of the mirror."""
    return link.topic_prefix if link.consumer_offset_sync.group_prefix else ""


async def read_share_groups(
    cluster: Cluster,
    node: int,
    groups: Collection[str],
    topics: Collection[str] | None = None,
    *,
    is_source: bool = False,
) -> tuple[dict[str, Offsets], list[TaskError]]:
    """Return the start offsets of share groups of a coordinator, and an error for each group that has none in the result.

    With `is_source`, a group that has processed everything is at the log end. See `fetch_positions`.

    Raises:
        KafkaError: The coordinator does not respond.
    """
    found: dict[str, Offsets] = {}
    codes: Mapping[str, int] = dict.fromkeys(groups, Code.UNSUPPORTED_VERSION)
    if await has_share_groups(cluster, node):
        fetch = fetch_positions if is_source else fetch_start_offsets
        found, codes = await fetch(cluster, node, groups, topics)
    unsupported = [group for group, code in codes.items() if code == Code.UNSUPPORTED_VERSION]
    others = {group: code for group, code in codes.items() if code != Code.UNSUPPORTED_VERSION}
    return found, [*(without_share_groups(cluster, group) for group in unsupported), *reading_errors(cluster, others)]


def without_share_groups(cluster: Cluster, group: str) -> TaskError:
    """Return the error of a share group on a cluster that has no requests for its start offsets."""
    text = (
        f"The start offsets of the share group {quoted_name(group)} are not copied, so "
        "its open records are not delivered after a "
        f"promote or failover. The {cluster.side} cluster needs Kafka 4.2 or newer, with the feature share.version=1. "
        "Otherwise let the group finish before you promote, and exclude it from the group filters."
    )
    return TaskError(SHARE_GROUPS_UNSUPPORTED, text, is_retriable=False)


def reading_errors(cluster: Cluster, codes: Mapping[str, int]) -> list[TaskError]:
    """Return an error for each group whose offsets a cluster refuses to return. `codes` are Kafka's error codes."""
    return [
        task_error(broker_error(code, f"Reading offsets of the group {quoted_name(group)}", cluster.side))
        for group, code in codes.items()
    ]


def _groups_hidden(source: Cluster, link: Link) -> TaskError:
    text = (
        f"The link copies the offsets of all consumer groups, but the {source.side} cluster hides groups from its user. "
        f"Grant DESCRIBE on the group *, name the groups with `{command_line('link update', [link.name])} "
        "--include-groups`, or set consumer.offset.sync.enable=false."
    )
    return TaskError(AUTHORIZATION_ERROR, text, is_retriable=False)


def _too_many(source: Cluster, count: int, unread: Sequence[str]) -> TaskError:
    text = (
        f"The {source.side} cluster has too many committed offsets on mirrored topics, so only those of {count} groups "
        f"are synchronized, those with members first. Left out: {some_of(list(map(shown_name, unread)), 3)}. Select "
        "fewer groups with the group filters, or delete unused ones."
    )
    return TaskError(TOO_MANY, text, is_retriable=False)


def _selected(filters: Collection[Filter], groups: Collection[str], working: Collection[str]) -> list[str]:
    return sorted(select(filters, groups), key=lambda name: (name not in working, name))


def _undecided(group: str) -> TaskError:
    text = (
        "A transaction that has not ended contains offsets of the consumer group "
        f"{quoted_name(group)}, so its earlier ones were copied. "
        "It ends after at most its transaction.timeout.ms."
    )
    return TaskError(OFFSETS_UNDECIDED, text)


def _memory_of(found: Mapping[str, Offsets]) -> int:
    """Return the approximate memory of committed offsets in bytes. The name of a group can have 32 KB."""
    return sum(
        _EACH_BYTES + len(group) + len(value.metadata) for group, offsets in found.items() for value in offsets.values()
    )
