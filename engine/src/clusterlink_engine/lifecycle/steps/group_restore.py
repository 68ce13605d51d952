"""Restore the offsets of consumer groups on a topic that was re-created as a mirror, or lower them on one that continues."""

import logging
from collections.abc import Mapping
from contextlib import closing

from clusterlink_engine.admin.group_membership import GROUP, find_coordinators
from clusterlink_engine.admin.group_offsets import Committed, Offsets, commit_offsets, fetch_offsets, is_in_use
from clusterlink_engine.admin.topic_groups import retriable_errors
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.steps.storing import store_step
from clusterlink_engine.model.mirrors import MirrorTopic, Phase, Replacement
from clusterlink_engine.model.synced import SavedOffsets
from clusterlink_engine.state.records import key_of
from clusterlink_engine.sync.group_offsets import with_restored
from clusterlink_engine.wire.cluster import Cluster

log = logging.getLogger(__name__)


class GroupRestore:
    """Last step of a restore or undo."""

    def __init__(self, context: LeaderContext) -> None:
        self._state, self._local_worker, self._coordinator = context

    async def restore_offsets(self, mirror: MirrorTopic) -> str | None:
        """Commit the saved offsets as soon as the mirror has all records that both topics had.

        Raises:
            KafkaError: The cluster of the mirror does not respond, or rejects a request.
        """
        if not self._has_arrived(mirror):
            return None
        await self.commit(mirror)
        if _without_end(mirror):
            return None  # `late_seals` waits for these partitions, and shows them.
        await store_step(
            self._state,
            mirror,
            lambda stored: stored.changed(replacement=Replacement()),
            others={key_of("offsets", mirror.name): None},
        )
        log.info("mirror topic %s is restored", mirror.name)
        return None

    def _has_arrived(self, mirror: MirrorTopic) -> bool:
        """Return whether the mirror has all records that both topics had, or was stopped and gets no more."""
        if mirror.phase is Phase.STOPPED:
            return True
        statuses, failures = self._coordinator.statuses(mirror.name), self._state.failures(mirror)
        return all(
            index in failures or (index in statuses and statuses[index].log_end >= end)
            for index, end in mirror.end_offsets.items()
            if index < mirror.partition_count
        )

    async def commit(self, mirror: MirrorTopic) -> None:
        """Commit the saved offsets, except for partitions where a group has committed an offset itself since.

        Raises:
            KafkaError: Some groups have no coordinator at the moment. All others have their offsets back. The step is tried
                again, because what was saved is forgotten afterwards.
        """
        saved = self._state.offsets.get(mirror.name, SavedOffsets(name=mirror.name)).offsets
        if not saved:
            return
        flow = self._local_worker.flow(mirror)
        cluster = flow.destination.cluster
        coordinators, refusals = await find_coordinators(cluster, saved, GROUP)
        errors: list[KafkaError] = retriable_errors(refusals, "Finding the coordinators of consumer groups", cluster)
        if refusals and not errors:
            log.warning(
                "offsets of groups on %s are not restored, because the groups have no coordinator: %s",
                mirror.name,
                refusals,
            )
        for node in sorted(set(coordinators.values())):
            some = {group: saved[group] for group, coordinator in coordinators.items() if coordinator == node}
            try:
                async with flow.offset_sync.turn(node):
                    errors += await self._commit_at(cluster, node, mirror, some)
            except KafkaError as error:
                errors.append(error)
        if errors:
            raise errors[0]

    async def _commit_at(
        self, cluster: Cluster, node: int, mirror: MirrorTopic, saved: Mapping[str, Mapping[int, tuple[int, str]]]
    ) -> list[KafkaError]:
        """Commit what was saved of the groups of one coordinator; return the rejections after which a retry may succeed.

        Raises:
            KafkaError: The coordinator does not respond.
        """
        present, refusals = await fetch_offsets(cluster, node, saved, {mirror.name})
        errors = retriable_errors(refusals, "Reading the offsets of consumer groups", cluster)
        if refusals and not errors:
            log.warning(
                "offsets of groups on %s are not restored, because the present ones cannot be read: %s",
                mirror.name,
                refusals,
            )
        unknown, is_continuing = _without_end(mirror), mirror.phase is Phase.CONTINUING

        def is_due(now: Committed | None, offset: int) -> bool:
            # A failover can come before the offsets on a topic that continues were lowered.
            return now is None or is_continuing or (mirror.origin.has_stale_groups and now.offset > offset)

        wanted: dict[str, Offsets] = {}
        for group, offsets in saved.items():
            missing = {
                (mirror.name, index): Committed(
                    *(
                        offset
                        if is_continuing
                        else clamped(Committed(*offset), mirror.end_offsets.get(index, offset[0]))
                    )
                )
                for index, offset in offsets.items()
                if is_due(present.get(group, {}).get((mirror.name, index)), offset[0]) and index not in unknown
            }
            if missing and group not in refusals:
                wanted[group] = missing
        if not wanted:
            return errors
        records = [
            with_restored(
                mirror,
                self._state.groups.get(f"{mirror.name}/{group}"),
                group,
                {index: value for (_, index), value in missing.items()},
            )
            for group, missing in wanted.items()
        ]
        await self._state.write(*records)  # So that consumer offset sync continues from these offsets.
        with closing(await cluster.open(node)) as connection:
            for group, missing in wanted.items():
                codes = await commit_offsets(connection, group, missing)
                if any(is_in_use(code) for code in codes.values()):
                    log.warning(
                        "the offsets of group %s on %s are not restored: the group has members", group, mirror.name
                    )
                elif errors_now := retriable_errors(codes, f'Committing the offsets of the group "{group}"', cluster):
                    errors += errors_now
                elif any(codes.values()):
                    log.warning("some offsets of group %s on %s are not restored: %s", group, mirror.name, codes)
        return errors


def _without_end(mirror: MirrorTopic) -> set[int]:
    """Return the partitions of a stopped mirror topic whose log end is unknown until they have a leader again.

    An offset above it would make consumers follow `auto.offset.reset`.
    """
    return set(mirror.stopping.unsealed) - mirror.end_offsets.keys()


def clamped(committed: Committed, end: int) -> tuple[int, str]:
    """Return a committed offset with its metadata, limited to `end`. A limited offset gets no metadata."""
    return (committed.offset, committed.metadata) if committed.offset <= end else (end, "")
