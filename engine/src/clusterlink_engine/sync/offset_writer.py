"""Commit the source offsets of consumer groups on the mirror topics.

Offsets are the same on both clusters, so they need no translation. Kafka has no conditional commit.
To avoid overwriting offsets that a group has committed on the mirror itself:

* the engine stores its commits before it sends them (`group_offsets`);
* it reads the offsets of a group again right before it commits;
* the group coordinator rejects commits of other clients while a group has members.
"""

import asyncio
from collections import Counter, defaultdict, deque
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from sys import maxsize

from clusterlink_engine.admin.consumer_groups import describe_listed
from clusterlink_engine.admin.group_membership import by_coordinator
from clusterlink_engine.admin.group_offsets import (
    Committed,
    Offsets,
    by_topic,
    commit_offsets,
    fetch_offsets,
    is_in_use,
    read_offsets,
)
from clusterlink_engine.admin.share_offsets import alter_start_offsets, read_start_offsets, started
from clusterlink_engine.base.aio import Turns
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.base.printable import counted, quoted_name, some_of
from clusterlink_engine.model.links import Link, LinkMode
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.synced import SyncedGroup
from clusterlink_engine.sync.group_offsets import (
    LogRange,
    PlannedCommits,
    at_range_starts,
    known_commits,
    plan,
    with_changes,
    with_restored,
)
from clusterlink_engine.sync.offset_ages import OffsetAges
from clusterlink_engine.sync.source_offsets import (
    SourceOffsetSnapshot,
    read_share_groups,
    reading_errors,
    without_share_groups,
)
from clusterlink_engine.sync.task import (
    CONSUMER_GROUP_IN_USE_ERROR,
    NO_EFFECT,
    OFFSET_METADATA_TOO_LARGE,
    TaskError,
    task_error,
)
from clusterlink_engine.sync.unused_groups import UnusedGroups
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.protocol.types import TopicPartition

# Delay before metadata that was too long for the destination is tried again. The offset waits for the run after that.
_LONG_AGAIN_SECONDS = 600.0

# A broker handles the requests of a connection one after another, and delays each commit by some
# milliseconds to batch it.
_CONNECTIONS = 8

# Maximum number of records in one transaction of the state topic, because other changes of the
# state wait for it.
_STORED_AT_ONCE = 500


@dataclass(frozen=True, slots=True)
class Mirrors:
    """Access to the mirror topics of one direction.

    Attributes:
        all: Returns the mirror topics to synchronize now.
        following: Returns the mirror topics that follow their sources, also paused ones.
        is_synced: Returns whether a mirror topic is still synchronized.
        copying: Returns the partitions of a mirror topic that are being copied. None after a real failover.
        logs: Returns log start and log end of the partitions of a mirror topic, without failed
            partitions.
        group: Returns the stored record of a group on a mirror topic.
        store: Stores such records.
        groups: Returns the names of all stored records.
        forget: Deletes records by name.
        outputs: Returns the mirror topics whose sources production may write to, also those that are paused, have
            failed, are starting or are in a drill.
        is_following: Returns whether a topic is among `following`.
        failed_over: Returns the topics that were really failed over.
        is_moving: Returns whether a switchover looks after the offsets of a group, so that the sync must not.
        is_mirror: Returns whether a local topic is the mirror of any link now.
    """

    all: Callable[[], Sequence[MirrorTopic]]
    following: Callable[[], Collection[str]]
    is_synced: Callable[[str], bool]
    copying: Callable[[str], Collection[int] | None]
    logs: Callable[[str], Mapping[int, LogRange]]
    group: Callable[[str, str], SyncedGroup | None]
    store: Callable[[Sequence[SyncedGroup]], Awaitable[None]]
    groups: Callable[[], Collection[str]]
    forget: Callable[[Sequence[str]], Awaitable[None]]
    outputs: Callable[[], Sequence[MirrorTopic]] = tuple
    is_following: Callable[[str], bool] = lambda _: True
    failed_over: Callable[[], Sequence[MirrorTopic]] = tuple
    is_moving: Callable[[str], bool] = lambda _: False
    is_mirror: Callable[[str], bool] = lambda _: False


@dataclass(slots=True)
class _Group:
    """Consumer group during its synchronization.

    Attributes:
        name: Name of the group on the cluster of the mirror.
        source: Offsets of the group at the source, by mirror topic and partition.
        records: Commits that the engine may replace, by mirror topic.
        plan: Offsets to commit.
        is_shared: Whether it is a share group.
        is_in_use: Whether it has members on the cluster of the mirror.
        lacking: Mirror topics on which it does not have the planned offsets yet.
    """

    name: str
    source: Mapping[str, Mapping[int, Committed]]
    records: dict[str, SyncedGroup]
    plan: PlannedCommits
    is_shared: bool = False
    is_in_use: bool = False
    lacking: set[str] = field(default_factory=set)


class OffsetWriter:
    """Commits offsets on the cluster of the mirror topics of one link and direction."""

    def __init__(
        self,
        destination: Cluster,
        link: Callable[[], Link],
        mirrors: Mirrors,
        ages: OffsetAges,
        may_write: Callable[[], Awaitable[bool]],
    ) -> None:
        """Configure the writer. See `ConsumerOffsetSync`. It notes in `ages` what it has copied."""
        self._destination = destination
        self._link = link
        self._mirrors = mirrors
        self._ages = ages
        self._may_write = may_write
        self._unused = UnusedGroups(destination)
        self._forgetting = asyncio.Lock()
        self._turns: defaultdict[int, asyncio.Lock] = defaultdict(asyncio.Lock)  # By coordinator.
        self._in_flight: set[asyncio.Future[None]] = set()
        self._replaced: dict[str, Mapping[TopicPartition, Committed | None]] = {}  # By the last commit of each group.
        self._settled: set[str] = set()  # Groups whose last commit got a response, so no commit is pending in a broker.
        # Length of the shortest metadata that the destination has rejected, and when longer metadata is tried again,
        # because an operator may have raised the limit.
        self._too_long, self._long_again_at = maxsize, 0.0

    def turn(self, node: int) -> asyncio.Lock:
        """Return the lock that any part of the engine needs to read, store and commit offsets at a coordinator.

        Without it, one would replace the stored record of another, whose commit would then count as the group's own.
        """
        return self._turns[node]

    async def coordinators(self, groups: Collection[str]) -> tuple[dict[int, list[str]], list[TaskError]]:
        """Return groups by their coordinator, and errors for those that have none.

        Raises:
            KafkaError: The cluster does not respond.
        """
        by_node, refusals = await by_coordinator(self._destination, groups)
        return by_node, reading_errors(self._destination, refusals)

    async def write(
        self,
        node: int,
        names: Collection[str],
        snapshot: SourceOffsetSnapshot,
        mirrors: Sequence[MirrorTopic],
        *,
        is_ahead: bool = False,
        is_last: bool = False,
        decided_logs: Mapping[str, Mapping[int, LogRange]] | None = None,
    ) -> list[TaskError]:
        """Commit the offsets of some groups of a snapshot, and return one error for each group and reason.

        Args:
            node: Coordinator of the groups.
            names: The groups.
            snapshot: Their offsets at the source.
            mirrors: Mirror topics for which the snapshot was read.
            is_ahead: Whether mirror topics that hold no offsets may lack records that were written before these.
            is_last: Whether no later run can make up for a commit that was left out.
            decided_logs: For groups that move between two sites: the logs for which their copies were announced. A commit
                that follows a later log end would count as a change by the group.

        Raises:
            KafkaError: The coordinator does not respond.
            StateUnavailableError: The state topic is not writable at the moment. All commits so far are stored.
        """
        errors: list[TaskError] = []
        async with self._turns[node]:
            staying = [name for name in names if not self._mirrors.is_moving(name)]
            wanted = {name: self._ages.newer(name, snapshot.offsets[name], snapshot.read_at) for name in staying}
            async with self._forgetting:
                wanted = {name: offsets for name, offsets in wanted.items() if offsets}
            used = {topic for offsets in wanted.values() for topic, _ in offsets}
            logs_of = self._mirrors.logs if decided_logs is None else decided_logs.__getitem__
            logs = {(topic, index): log for topic in used for index, log in logs_of(topic).items()}
            groups = await self._plan(node, wanted, snapshot, {mirror.name: mirror for mirror in mirrors}, logs, errors)
            if decided_logs is None:
                _drop_agreements(groups)
            _mark_ahead(groups, is_ahead=is_ahead)
            await self.store([record for group in groups for record in group.records.values()])
            await self._carry_out(node, groups, logs, errors)
            for group in groups:
                self._note(group, by_topic(wanted[group.name]), logs, snapshot.read_at)
        if is_last and (lacking := [f'"{group.name}"' for group in groups if group.lacking]) and not errors:
            errors.append(TaskError(NO_EFFECT, f"The last offsets of these groups are not copied: {some_of(lacking)}."))
        return errors

    def _note(
        self,
        group: _Group,
        source: Mapping[str, Mapping[int, Committed]],
        logs: Mapping[TopicPartition, LogRange],
        read_at: float,
    ) -> None:
        kept, behind = {topic for topic, _ in group.plan.kept}, _behind(group, group.plan)
        for topic, offsets in source.items():
            if group.is_in_use or topic in kept:
                self._ages.left_alone(group.name, topic, 0 if group.is_in_use else behind[topic])
            elif topic not in group.lacking:
                is_whole = all(value.offset <= logs.get((topic, index), (0, -1))[1] for index, value in offsets.items())
                self._ages.copied(group.name, topic, offsets if is_whole else None, read_at)

    async def forget_unused(self, topics: Collection[str]) -> None:
        """Delete the records of groups that have no offsets on these mirror topics any more.

        Raises:
            KafkaError: The cluster does not respond.
            StateUnavailableError: The state topic is not writable at the moment.
        """
        found = await self._unused.find([name for name in self._mirrors.groups() if name.partition("/")[0] in topics])
        async with self._forgetting:  # No record is used for a commit in the meantime.
            unused = [name for name in found if not self._ages.knows(name.partition("/")[2], name.partition("/")[0])]
            for start in range(0, len(unused), _STORED_AT_ONCE):
                await self._mirrors.forget(unused[start : start + _STORED_AT_ONCE])
        for name in unused:
            group = name.partition("/")[2]
            self._replaced.pop(group, None)
            self._settled.discard(group)

    async def adopt(self, groups: Collection[str], mirrors: Sequence[MirrorTopic]) -> None:
        """Store that the engine may replace the offsets that groups have on mirror topics now.

        Raises:
            KafkaError: A coordinator does not respond.
            StateUnavailableError: The state topic is not writable at the moment.
        """
        known = {mirror.name: mirror for mirror in mirrors}
        # The next run reports the groups that the cluster refuses.
        for node, names in (await self.coordinators(groups))[0].items():
            async with self._turns[node]:
                present, _ = await fetch_offsets(self._destination, node, names, known.keys())
                records = [
                    with_restored(known[topic], None, group, committed)
                    for group, offsets in present.items()
                    for topic, committed in by_topic(offsets).items()
                ]
                for start in range(0, len(records), _STORED_AT_ONCE):
                    await self._mirrors.store(records[start : start + _STORED_AT_ONCE])

    @contextmanager
    def committing(self, group: str) -> Iterator[None]:
        """Surround each commit, so that `settle` waits for it. After an error, it may still be pending in a broker."""
        self._settled.discard(group)
        sent: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._in_flight.add(sent)
        try:
            yield
        finally:
            self._in_flight.discard(sent)
            sent.set_result(None)
        self._settled.add(group)

    async def settle(self) -> None:
        """Wait for the commits that were sent. A topic that is not synchronized any more gets no further one."""
        if self._in_flight:
            await asyncio.wait(set(self._in_flight))

    async def _plan(
        self,
        node: int,
        wanted: Mapping[str, Offsets],
        snapshot: SourceOffsetSnapshot,
        mirrors: Mapping[str, MirrorTopic],
        logs: Mapping[TopicPartition, LogRange],
        errors: list[TaskError],
    ) -> list[_Group]:
        """Plan the commits for the groups of one coordinator, and report the groups that are not changed."""
        shared = snapshot.shared
        listed = {group.group_id: group for group in await describe_listed(self._destination, node)}
        present, refusals = await fetch_offsets(self._destination, node, wanted.keys() - shared, with_undecided=True)
        errors.extend(reading_errors(self._destination, refusals))
        if share_groups := wanted.keys() & shared:
            starts, refused = await read_share_groups(self._destination, node, share_groups)
            present |= {name: started(offsets) for name, offsets in starts.items()}
            errors.extend(refused)
        found: list[_Group] = []
        turns = Turns()
        # Groups with members go first, because thousands of unused ones take minutes to commit.
        for name in sorted(present, key=lambda name: (name not in snapshot.working, name)):
            await turns.share()
            offsets = present[name]
            theirs = self._acceptable(name, at_range_starts(wanted[name], mirrors), errors)
            source, there = by_topic(theirs), by_topic(offsets)
            at_rest = listed.get(name)
            records = {
                topic: known_commits(
                    mirrors[topic],
                    self._mirrors.group(topic, name),
                    name,
                    committed,
                    there.get(topic, {}),
                    may_have_worked=at_rest is None or bool(at_rest.protocol_type),
                    is_shared=name in shared,
                )
                for topic, committed in source.items()
            }
            group = _Group(name, source, records, PlannedCommits(), is_shared=name in shared)
            group.plan = self._planned(group, offsets, logs)
            if at_rest is not None and at_rest.has_members:
                if group.plan.changes:
                    errors.append(self._in_use(name))
                group.plan = PlannedCommits(
                    kept=group.plan.kept
                )  # Remember only that the group is in use on this cluster.
                group.is_in_use = True
            else:
                errors.extend(self._kept(group, group.plan))
            group.lacking = {topic for topic, _ in group.plan.changes}
            if not group.lacking:
                self._replaced.pop(name, None)
            self._prepare(group, there)
            found.append(group)
        return found

    def _acceptable(self, group: str, source: Offsets, errors: list[TaskError]) -> Offsets:
        """Return the offsets without metadata that is longer than the destination allows."""
        if asyncio.get_running_loop().time() >= self._long_again_at:
            self._too_long = maxsize
        if all(len(value.metadata) < self._too_long for value in source.values()):
            return source
        errors.append(self._without_metadata(group, is_retriable=False))
        return {
            key: value if len(value.metadata) < self._too_long else Committed(value.offset, "")
            for key, value in source.items()
        }

    def _planned(self, group: _Group, present: Offsets, logs: Mapping[TopicPartition, LogRange]) -> PlannedCommits:
        return plan(
            {(topic, index): value for topic, offsets in group.source.items() for index, value in offsets.items()},
            present,
            logs,
            {
                (topic, index): marks
                for topic, record in group.records.items()
                for index, marks in record.written.items()
            },
        )

    def _prepare(self, group: _Group, present: Mapping[str, Mapping[int, Committed]]) -> None:
        """Add the planned commits to the records of the group."""
        changes, kept = by_topic(group.plan.changes), by_topic(group.plan.kept)
        for topic, record in group.records.items():
            group.records[topic] = with_changes(
                record,
                group.source[topic],
                present.get(topic, {}),
                changes.get(topic, {}),
                kept=kept.get(topic, {}),
                is_settled=group.name in self._settled,
                may_turn=self._link().mode is LinkMode.BIDIRECTIONAL,
            )

    async def store(self, records: Sequence[SyncedGroup]) -> None:
        """Store those records of groups that have changed. The caller has the `turn` of their coordinator.

        Raises:
            StateUnavailableError: The state topic is not writable at the moment.
        """

        def is_news(record: SyncedGroup) -> bool:
            topic, _, group = record.name.partition("/")
            stored = self._mirrors.group(topic, group)
            return stored != record and bool(record.written or record.agreements or stored is not None)

        changed = list(filter(is_news, records))
        for start in range(0, len(changed), _STORED_AT_ONCE):
            await self._mirrors.store(changed[start : start + _STORED_AT_ONCE])

    async def _carry_out(
        self, node: int, groups: Sequence[_Group], logs: Mapping[TopicPartition, LogRange], errors: list[TaskError]
    ) -> None:
        """Commit the offsets of the groups of one coordinator, over temporary connections."""
        waiting = deque(group for group in groups if group.plan.changes)

        async def work() -> None:
            try:
                with closing(await self._destination.open(node)) as connection:
                    while waiting:
                        errors.extend(await self._commit(connection, waiting.popleft(), logs))
            except KafkaError as error:
                errors.append(task_error(error))

        await asyncio.gather(*(work() for _ in range(min(_CONNECTIONS, len(waiting)))))

    async def _commit(
        self, connection: Connection, group: _Group, logs: Mapping[TopicPartition, LogRange]
    ) -> list[TaskError]:
        """Commit the planned offsets of a group, unless the group has committed new ones in the meantime.

        If a consumer joins, commits and leaves between this check and the commit, within one round
        trip, its offset is overwritten.
        """
        # It may take seconds until the coordinator has confirmed the lease. The group could commit in the meantime, so its
        # offsets are read afterwards.
        read, commit = (read_start_offsets, alter_start_offsets) if group.is_shared else (read_offsets, commit_offsets)
        present = await read(connection, group.name) if await self._may_write() else None
        if present is None:
            return []  # The coordinator has moved, and the next run uses the new one. Or another process leads now.
        now = self._planned(group, started(present) if group.is_shared else present, logs)
        errors = self._kept(group, now) if now.kept.keys() - group.plan.kept.keys() else []
        if not now.changes or not await self._may_write():
            return errors
        offsets = {
            key: value
            for key, value in group.plan.changes.items()
            if key in now.changes and self._mirrors.is_synced(key[0])
        }
        if not offsets or self._mirrors.is_moving(group.name):
            return errors
        with self.committing(group.name):
            codes = await commit(connection, group.name, offsets)
        group.lacking = {key[0] for key in group.plan.changes if codes.get(key) != 0}
        replaced = {key: present.get(key) for key in now.changes if codes.get(key) == 0}
        if replaced and self._replaced.get(group.name) == replaced:
            request = "AlterShareGroupOffsets" if group.is_shared else "OffsetCommit"
            text = (
                f"{request} of the group {quoted_name(group.name)} has no effect, or another client resets its offsets."
            )
            errors.append(TaskError(NO_EFFECT, text))
            group.lacking = {topic for topic, _ in replaced}
        self._replaced[group.name] = replaced
        return [*errors, *self._refused(group.name, offsets, codes)]

    # Reports.

    def _refused(self, group: str, offsets: Offsets, codes: Mapping[TopicPartition, int]) -> Iterator[TaskError]:
        """Report the rejected offsets of a group, with one error for each reason."""
        for code in sorted({code for code in codes.values() if code}):
            partitions = [key for key, found in codes.items() if found == code]
            if is_in_use(code):
                yield self._in_use(group)
            elif code == Code.UNSUPPORTED_VERSION:
                yield without_share_groups(self._destination, group)
            elif code == Code.OFFSET_METADATA_TOO_LARGE:
                self._too_long = min(self._too_long, *(len(offsets[key].metadata) for key in partitions))
                self._long_again_at = asyncio.get_running_loop().time() + _LONG_AGAIN_SECONDS
                yield self._without_metadata(group, is_retriable=True)
            else:
                what = f"Committing offsets of the group {quoted_name(group)} on {_some(partitions)}"
                yield task_error(broker_error(code, what, self._destination.side))

    def _in_use(self, group: str) -> TaskError:
        text = (
            f"The group {quoted_name(group)} has members on the {self._destination.side} cluster, so its offsets there are "
            "not changed. Stop the members, or exclude the group from the group filters."
        )
        return TaskError(CONSUMER_GROUP_IN_USE_ERROR, text, is_retriable=False)

    def _kept(self, group: _Group, found: PlannedCommits) -> list[TaskError]:
        if not found.kept:
            return []
        side = self._destination.side
        tool = "kafka-share-groups.sh" if group.is_shared else "kafka-consumer-groups.sh"
        behind = _behind(group, found)
        partitions = [key for key in found.kept if behind[key[0]]] or found.kept
        where = f"{counted(behind.total(), 'record')} behind" if behind else "ahead of"
        text = (
            f"The group {quoted_name(group.name)} has committed offsets of its own on "
            f"the {side} cluster, which are {where} the "
            f"source in {_some(partitions)}. They are not changed. To synchronize the group again, delete its offsets "
            f"for the topic there ({tool} --delete-offsets). Otherwise exclude the group from the group filters."
        )
        return [TaskError(CONSUMER_GROUP_IN_USE_ERROR, text, is_retriable=False, is_behind=bool(behind))]

    def _without_metadata(self, group: str, *, is_retriable: bool) -> TaskError:
        text = (
            f"The group {quoted_name(group)} commits more metadata than the {self._destination.side} cluster allows, so its "
            "offsets are committed there without metadata. To include it, raise offset.metadata.max.bytes there."
        )
        return TaskError(OFFSET_METADATA_TOO_LARGE, text, is_retriable=is_retriable)


def _behind(group: _Group, found: PlannedCommits) -> Counter[str]:
    """Return by how many offsets the own commits of a group are below those at the source, by mirror topic."""
    behind = Counter[str]()
    for (topic, index), own in found.kept.items():
        behind[topic] += max(group.source[topic][index].offset - own.offset, 0)
    return +behind


def _some(partitions: Collection[TopicPartition]) -> str:
    return some_of([f"{topic}-{index}" for topic, index in sorted(partitions)], 1)


def _mark_ahead(groups: Sequence[_Group], *, is_ahead: bool) -> None:
    """Note in the records which offsets are about to pass a mirror topic. Offsets that stay do not become ahead."""
    for group in groups:
        for topic, record in group.records.items():
            has_passed = is_ahead and (record.is_ahead or topic in group.lacking)
            if has_passed != record.is_ahead:
                group.records[topic] = record.model_copy(update={"is_ahead": has_passed})


def _drop_agreements(groups: Sequence[_Group]) -> None:
    """Remove what groups have stored while they moved between two sites. It would be stale if they moved again."""
    for group in groups:
        for topic, record in group.records.items():
            if record.agreements:
                group.records[topic] = record.model_copy(update={"agreements": {}})
