"""Restore the offsets of consumer groups on a topic that was re-created as a mirror, or lower them on one that continues."""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing

from clusterlink_engine.admin.group_membership import GROUP, find_coordinators
from clusterlink_engine.admin.group_offsets import (
    NO_OFFSET,
    Committed,
    Offsets,
    commit_offsets,
    delete_offsets,
    fetch_offsets,
    is_in_use,
)
from clusterlink_engine.admin.joint_requests import jointly
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.base.printable import quoted_name, some_of
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.steps.storing import store_step
from clusterlink_engine.model.mirrors import MirrorTopic, Phase, Replacement
from clusterlink_engine.model.synced import SavedOffsets
from clusterlink_engine.runtime.flow import ReplicationFlow
from clusterlink_engine.state.records import key_of
from clusterlink_engine.sync.group_offsets import with_restored
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import UNKNOWN_SERVER_ERROR, broker_error
from clusterlink_engine.wire.protocol.types import TopicPartition

log = logging.getLogger(__name__)

# Commits that one connection has in flight.
_COMMITS_AT_ONCE = 50

_Saved = Mapping[str, Mapping[int, tuple[int, str]]]


class GroupRestore:
    """Last step of a restore or undo."""

    def __init__(self, context: LeaderContext) -> None:
        self._state, self._local_worker, self._processes = context

    async def restore_offsets(self, mirror: MirrorTopic) -> str | None:
        """Commit the saved offsets as soon as the mirror has all records that both topics had.

        Raises:
            KafkaError: The cluster of the mirror does not respond, or rejects a request.
        """
        if not self._has_arrived(mirror):
            return None
        await self.commit(mirror)
        if _without_end(mirror):
            return None  # `leaderless_partitions` waits for these partitions, and shows them.
        # A failback copies the offsets of the source in its reverse. Otherwise `UndoEnding` ends the restore.
        rest = Replacement(restoring=mirror.phase is Phase.ACTIVE and not mirror.has_left_remote)
        await store_step(
            self._state,
            mirror,
            lambda stored: stored.changed(replacement=rest),
            others={key_of("offsets", mirror.name): None},
        )
        log.info("mirror topic %s is restored", mirror.name)
        return None

    def _has_arrived(self, mirror: MirrorTopic) -> bool:
        """Return whether the mirror has all records that both topics had, or was stopped and gets no more."""
        if mirror.phase is Phase.STOPPED:
            return True
        statuses, failures = self._processes.statuses(mirror.name), self._state.failures(mirror)
        return all(
            index in failures or (index in statuses and statuses[index].log_end >= end)
            for index, end in mirror.end_offsets.items()
            if index < mirror.partition_count
        )

    async def commit(self, mirror: MirrorTopic, offsets: _Saved | None = None) -> None:
        """Commit some offsets, or else the saved ones, unless a group has committed one itself on a new copy.

        Mirror topics that ask at the same time share their requests.

        Raises:
            KafkaError: Some groups have no coordinator at the moment. All others have their offsets back. The step is tried
                again, because what was saved is forgotten afterwards.
        """
        if offsets is None:
            offsets = self._state.offsets.get(mirror.name, SavedOffsets(name=mirror.name)).offsets
        if offsets:
            await jointly(self._commit_all, self._local_worker.flow(mirror)).ask(mirror.name, (mirror, offsets))

    async def _commit_all(
        self, flow: ReplicationFlow, mirrors: Mapping[str, tuple[MirrorTopic, _Saved]]
    ) -> dict[str, KafkaError | None]:
        """Commit the saved offsets of several mirror topics, and return an error for each one that needs a retry."""
        mirrors_by_group: defaultdict[str, list[MirrorTopic]] = defaultdict(list)
        saved = {name: offsets for name, (_, offsets) in mirrors.items()}
        for mirror, offsets in mirrors.values():
            for group in offsets:
                mirrors_by_group[group].append(mirror)
        cluster = flow.destination.cluster
        outcome = _Outcome(cluster, mirrors_by_group)
        coordinators, refusals = await find_coordinators(cluster, mirrors_by_group, GROUP)
        outcome.groups_refused(refusals, "Finding the coordinators of consumer groups")

        async def commit_at(node: int) -> None:
            groups = {
                group: mirrors_by_group[group] for group, coordinator in coordinators.items() if coordinator == node
            }
            try:
                async with flow.offset_sync.turn(node):
                    await self._commit_at(cluster, node, groups, saved, outcome)
            except KafkaError as error:
                outcome.groups_failed(groups, error)

        await all_of(map(commit_at, set(coordinators.values())))
        return {name: outcome.errors.get(name) for name in mirrors}

    async def _commit_at(
        self,
        cluster: Cluster,
        node: int,
        groups: Mapping[str, Sequence[MirrorTopic]],
        saved: Mapping[str, _Saved],
        outcome: "_Outcome",
    ) -> None:
        """Commit what was saved of the groups of one coordinator.

        Raises:
            KafkaError: The coordinator does not respond.
        """
        topics = {mirror.name for mirrors in groups.values() for mirror in mirrors}
        present, refusals = await fetch_offsets(cluster, node, groups, topics)
        outcome.groups_refused(refusals, "Reading the offsets of consumer groups")
        wanted: defaultdict[str, Offsets] = defaultdict(dict)
        dropped: defaultdict[str, list[TopicPartition]] = defaultdict(list)
        records = []
        for group in groups.keys() - refusals.keys():
            for mirror in groups[group]:
                there = present.get(group, {})
                due = _due(mirror, saved[mirror.name][group], there)
                for index, value in due.items():
                    key = mirror.name, index
                    if value == NO_OFFSET and key in there:
                        dropped[group].append(key)
                    elif value not in (NO_OFFSET, there.get(key)):
                        wanted[group][key] = value
                kept = {index: value for index, value in due.items() if value != NO_OFFSET}
                record = self._state.groups.get(f"{mirror.name}/{group}")
                # A group that only reads the mirror must not count as a copied one afterwards.
                if kept and (record is not None or mirror.origin.is_restored):
                    records.append(with_restored(mirror, record, group, kept))
        if records:
            await self._state.write(*records)  # So that consumer offset sync continues from these offsets.
        if not (wanted or dropped):
            return
        with closing(await cluster.open(node)) as connection:
            slots = asyncio.Semaphore(_COMMITS_AT_ONCE)

            async def commit(group: str) -> None:
                async with slots:
                    if group in wanted:
                        outcome.committed(group, await commit_offsets(connection, group, wanted[group]))
                    if group in dropped:
                        codes = await delete_offsets(connection, group, dropped[group])
                        outcome.committed(group, codes, is_needed=False)

            await all_of(map(commit, wanted.keys() | dropped.keys()))


class _Outcome:
    """What a joint restore has failed to do. A refusal that no retry would end is only logged.

    Attributes:
        errors: First error of each mirror topic that needs a retry.
    """

    def __init__(self, cluster: Cluster, mirrors_by_group: Mapping[str, Sequence[MirrorTopic]]) -> None:
        self.errors: dict[str, KafkaError] = {}
        self._cluster = cluster
        self._mirrors_by_group = mirrors_by_group

    def groups_failed(self, groups: Iterable[str], error: KafkaError) -> None:
        for group in groups:
            for mirror in self._mirrors_by_group[group]:
                self.errors.setdefault(mirror.name, error)

    def groups_refused(self, codes: Mapping[str, int], what: str) -> None:
        for group, code in codes.items():
            error = broker_error(code, what, self._cluster.side)
            if error.retriable:
                self.groups_failed([group], error)
            else:
                topics = some_of([mirror.name for mirror in self._mirrors_by_group[group]])
                log.warning("the offsets of group %s on %s are not restored: %s", group, topics, error)

    def committed(self, group: str, codes: Mapping[TopicPartition, int], *, is_needed: bool = True) -> None:
        """Note the result of a commit. Without `is_needed`, a group that has members may keep its offsets."""
        awaited = {mirror.name for mirror in self._mirrors_by_group[group] if is_needed and _has_test_offsets(mirror)}
        refusals = {(topic, code) for (topic, _), code in codes.items() if code}
        for topic, code in sorted(refusals):
            error = broker_error(code, f"Committing the offsets of the group {quoted_name(group)}", self._cluster.side)
            if is_in_use(code) and topic in awaited:
                self.errors.setdefault(topic, KafkaError(stop_consumers(group), side=self._cluster.side))
            elif is_in_use(code):
                log.warning("the offsets of group %s on %s are not restored: the group has members", group, topic)
            elif error.retriable or code == UNKNOWN_SERVER_ERROR:  # It may be temporary.
                self.errors.setdefault(topic, error)
            else:
                log.warning("some offsets of group %s on %s are not restored: %s", group, topic, error)


def stop_consumers(group: str) -> str:
    """Say what a step waits for if a group cannot get its copied offsets back."""
    return f"The group {quoted_name(group)} has members, so it cannot get the offsets of production back. Stop its consumers."


def _has_test_offsets(mirror: MirrorTopic) -> bool:
    """Return whether an undo, or the end of a drill, replaces offsets with which groups would skip records."""
    return mirror.phase in (Phase.CONTINUING, Phase.RELEASING) and not mirror.has_left_remote


def _due(mirror: MirrorTopic, saved: Mapping[int, tuple[int, str]], present: Offsets) -> dict[int, Committed]:
    """Return the saved offsets of one group that have to be committed now, by partition."""
    due = {}
    for index in saved.keys() - _without_end(mirror):
        wanted, now = Committed(*saved[index]), present.get((mirror.name, index))
        # A failover can come before the offsets on a topic that continues were lowered.
        is_stale = now is not None and mirror.origin.has_stale_groups and now.offset > wanted.offset
        if mirror.phase in (Phase.CONTINUING, Phase.RELEASING):
            due[index] = wanted
        elif now is None or is_stale:
            due[index] = Committed(*clamped(wanted, mirror.end_offsets.get(index, wanted.offset)))
    return due


def _without_end(mirror: MirrorTopic) -> set[int]:
    """Return the partitions of a stopped mirror topic whose log end is unknown until they have a leader again.

    An offset above it would make consumers follow `auto.offset.reset`.
    """
    return set(mirror.stopping.leaderless) - mirror.end_offsets.keys()


def clamped(committed: Committed, end: int) -> tuple[int, str]:
    """Return a committed offset with its metadata, limited to `end`. A limited offset gets no metadata."""
    return (committed.offset, committed.metadata) if committed.offset <= end else (end, "")
