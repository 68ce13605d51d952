"""End an undo, or the new copy of a repair, when the mirror has the records and the group offsets of its source.

The offset sync copies the offsets, because it knows when that is safe. This step only starts it, and compares the result.
"""

from collections.abc import Collection, Mapping, Sequence

from clusterlink_engine.admin.consumer_groups import groups_with_members
from clusterlink_engine.admin.group_offsets import Committed, Offsets
from clusterlink_engine.admin.topic_groups import committed_offsets
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.base.printable import shown_name, some_of
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.status.current_copies import is_current
from clusterlink_engine.lifecycle.step import Waits
from clusterlink_engine.lifecycle.steps.storing import store_steps
from clusterlink_engine.model.filters import remote_prefixes
from clusterlink_engine.model.mirrors import MirrorTopic, Phase, Replacement
from clusterlink_engine.runtime.flow import ReplicationFlow
from clusterlink_engine.sync.group_offsets import at_range_starts, last_copied, mark_of, nearest
from clusterlink_engine.sync.source_offsets import SourceOffsets
from clusterlink_engine.sync.task import AUTHORIZATION_ERROR

_ByGroup = Mapping[str, Offsets]


class UndoEnding:
    """Last step of the mirror topics of one link and direction that are restored, unless they are failing back."""

    def __init__(self, context: LeaderContext) -> None:
        self._context = context
        self._state, self._local_worker, self._processes = context
        # Offsets of the source when a mirror topic had caught up. Groups that work would never be equal to later ones.
        self._goals: dict[str, _ByGroup] = {}

    def is_due(self, mirror: MirrorTopic) -> bool:
        """Return whether nothing else remains of the restore of a mirror topic."""
        if not mirror.is_restoring or mirror.phase is not Phase.ACTIVE or mirror.has_left_remote:
            return False
        return not mirror.is_copied_again and mirror.name not in self._state.offsets

    async def end(self, mirrors: Sequence[MirrorTopic]) -> Waits:
        """End the restores of the mirror topics that equal their sources.

        Raises:
            KafkaError: A cluster does not respond.
        """
        current = [mirror for mirror in mirrors if is_current(self._context, mirror)]
        self._goals = {name: goal for name, goal in self._goals.items() if self._is_waiting(name)}
        lacking = await self._groups_behind(current) if current else {}
        done = [mirror for mirror in current if not lacking.get(mirror.name)]
        if done:
            await store_steps(self._state, [(mirror, _restored) for mirror in done])
        for mirror in done:
            self._goals.pop(mirror.name, None)
        return {
            name: f"the offsets of these groups are being copied: {some_of(list(map(shown_name, groups)))}"
            for name, groups in lacking.items()
            if groups
        }

    def _is_waiting(self, name: str) -> bool:
        return name in self._state.mirrors and self.is_due(self._state.mirrors[name])

    async def _groups_behind(self, mirrors: Sequence[MirrorTopic]) -> dict[str, list[str]]:
        """Return the groups that the offset sync still has to copy, by mirror topic."""
        flow = self._local_worker.flow(mirrors[0])
        if not self._can_be_copied(mirrors[0], flow):
            return {}
        at_source = await self._at_source(flow, mirrors)
        for mirror in mirrors:
            self._goals.setdefault(mirror.name, at_source)
        groups = await all_of(self._behind_on(mirror, flow, at_source) for mirror in mirrors)
        if any(groups):
            flow.offset_sync.run_now()
        return {mirror.name: some for mirror, some in zip(mirrors, groups, strict=True)}

    def _can_be_copied(self, mirror: MirrorTopic, flow: ReplicationFlow) -> bool:
        """Return whether the offset sync is going to copy offsets. Otherwise the groups keep their last copied ones."""
        sync = flow.offset_sync
        if not sync.is_enabled or any(error.code == AUTHORIZATION_ERROR for error in sync.errors):
            return False
        # A topic that is still failed over may lack the output of the groups. Its own undo waits for them.
        others = (other for other in self._state.mirrors_of(mirror.link) if other.direction is mirror.direction)
        return not any(other.is_failed_over for other in others)

    async def _at_source(self, flow: ReplicationFlow, mirrors: Sequence[MirrorTopic]) -> _ByGroup:
        """Return the offsets of the consumer groups that are plainly copied."""
        link, source = self._state.links[mirrors[0].link], SourceOffsets(flow.source.cluster)
        snapshots = await all_of(
            source.read(node, link, mirrors, is_last=False) for node in await source.coordinators()
        )
        for error in (error for each in snapshots for error in each.errors if error.is_retriable):
            raise KafkaError(error.message, side=source.cluster.side)
        offsets = {
            group: some for each in snapshots for group, some in each.offsets.items() if group not in each.shared
        }
        moving = remote_prefixes(link.consumer_offset_sync.group_filters, offsets)
        return {group: some for group, some in offsets.items() if group not in moving}

    async def _behind_on(self, mirror: MirrorTopic, flow: ReplicationFlow, at_source: _ByGroup) -> list[str]:
        cluster = flow.destination.cluster
        present = await committed_offsets(cluster, mirror.name, with_undecided=False)
        behind = []
        for group, first in self._goals[mirror.name].items():
            goals = [self._on_mirror(mirror, offsets) for offsets in (first, at_source.get(group, {}))]
            there = present.get(group, {})
            indexes = [index for index in goals[0].keys() & goals[1].keys() if not _is_between(there, goals, index)]
            if indexes and not self._is_own(mirror, group, there, indexes):
                behind.append(group)
        # The sync leaves a group alone that works on this cluster, and reports that.
        return sorted(set(behind) - (await groups_with_members(cluster, mirror.name)).keys()) if behind else []

    def _on_mirror(self, mirror: MirrorTopic, offsets: Offsets) -> dict[int, int]:
        """Return what the offsets of a group at the source are on the partitions of a mirror topic that work."""
        statuses, failures = self._processes.statuses(mirror.name), self._state.failures(mirror)
        own = {key: value for key, value in offsets.items() if key[0] == mirror.name}
        return {
            index: nearest(value, (status.log_start, max(status.log_end, status.source_high_watermark))).offset
            for (_, index), value in at_range_starts(own, {mirror.name: mirror}).items()
            if index not in failures and (status := statuses.get(index)) is not None
        }

    def _is_own(
        self, mirror: MirrorTopic, group: str, there: Mapping[int, Committed], indexes: Collection[int]
    ) -> bool:
        """Return whether a group has committed its offsets in some partitions itself, so that the sync keeps them."""
        record = self._state.groups.get(f"{mirror.name}/{group}")
        if mirror.origin.has_stale_groups and record is None:
            ends = mirror.origin.start_offsets
            return all(index in there and there[index].offset > ends.get(index, 0) for index in indexes)
        marks = last_copied(mirror, record)
        return all(index in there and mark_of(there[index]) not in marks.get(index, ()) for index in indexes)


def _is_between(there: Mapping[int, Committed], goals: Sequence[Mapping[int, int]], index: int) -> bool:
    offsets = [goal[index] for goal in goals]
    return index in there and min(offsets) <= there[index].offset <= max(offsets)


def _restored(stored: MirrorTopic) -> MirrorTopic:
    return stored.changed(replacement=Replacement())
