"""Truncate and restore: make the former source of a STOPPED mirror topic a mirror of it.

The records that only the former source has are discarded. Kafka has no request that truncates the end
of a log, so the topic is deleted and re-created as a mirror topic.

That also deletes the committed offsets of consumer groups on the topic. The engine saves them before,
and commits them again when the mirror has the records. Offsets above the common records are lowered.
"""

import logging
from collections.abc import Collection, Mapping
from functools import partial

from clusterlink_engine.admin.consumer_groups import groups_with_members
from clusterlink_engine.admin.group_offsets import UNDECIDED, Committed
from clusterlink_engine.errors import FailedPreconditionError
from clusterlink_engine.lifecycle.commands.failback import prepare_failback
from clusterlink_engine.lifecycle.commands.outcomes import Outcome, Transition, Truncation, ends_of, unsaved
from clusterlink_engine.lifecycle.parts import Parts
from clusterlink_engine.lifecycle.status.writers import Ends, Writers
from clusterlink_engine.lifecycle.steps.creation import require_creation
from clusterlink_engine.lifecycle.steps.group_restore import clamped, committed_offsets
from clusterlink_engine.lifecycle.steps.late_seals import describe_unsealed
from clusterlink_engine.model import failovers, transition_table, transitions
from clusterlink_engine.model.links import EARLIEST, Direction
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.specs import check_start_offset
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.model.synced import SavedOffsets
from clusterlink_engine.model.topic_settings import kept_retention, own_config
from clusterlink_engine.model.transition_table import Command, Unchanged
from clusterlink_engine.printable import some_of
from clusterlink_engine.runtime.flow import ClusterHandle
from clusterlink_engine.state.records import key_of
from clusterlink_engine.wire.metadata import TopicInfo

log = logging.getLogger(__name__)


class Restores:
    """Command truncate and restore."""

    def __init__(self, parts: Parts, writers: Writers) -> None:
        self._writers = writers
        self._parts, self._state, self._local_worker = parts, parts.state, parts.local_worker

    async def truncate_and_restore(
        self,
        name: str,
        link: str,
        start: str,
        *,
        ignores_transactions: bool,
        validate_only: bool,
        kept_copy: Collection[Truncation] = (),
        accepted: Ends | None = None,
        is_shown: bool = True,
    ) -> Outcome:
        """Start to make the former source of a mirror topic its mirror.

        Args:
            name: Name of the mirror topic.
            link: Name of its link. If it is empty, any link is accepted.
            start: Where the re-created topic starts, in the format of `Link.mirror_start_offset`.
                Empty for the earliest offset.
            ignores_transactions: Whether to go on although open transactions may be invisible.
            validate_only: Only check the request.
            kept_copy: Records of which the caller has a copy. If it is given, no others are discarded.
            accepted: Log ends in the preview that a user has accepted. No later records are discarded. By default it is
                the latest preview.
            is_shown: Whether a check counts as a preview.

        Raises:
            NotFoundError: The mirror topic does not exist.
            InvalidArgumentError: The start is invalid.
            FailedPreconditionError: The state of the mirror topic, its link, one of the topics or a
                consumer group does not allow this, or a permission is missing.
            KafkaError: A cluster does not respond.
        """
        if start:
            check_start_offset(start, "start_offset")
        async with self._state.locked("mirror", name, validate_only=validate_only):
            mirror = self._state.mirror(name, link)
            if isinstance(phase := transition_table.outcome(mirror, Command.RESTORE), Unchanged):
                return Outcome(name, mirror, note=phase.note, truncations=())
            failovers.check_not_active(mirror, self._state.routes.values())
            if mirror.stopping.unsealed:
                # Their end offsets are unknown or may still change, and limit the offsets that groups get back.
                why = describe_unsealed(mirror.stopping.unsealed)
                raise FailedPreconditionError(
                    f'It is not known yet which records both topics "{name}" have: {why}. Try '
                    "again when all partitions accept writes.",
                    field="name",
                    reason="MIRROR_TOPIC_NOT_READY",
                )
            await prepare_failback(
                self._parts, mirror, ignores_transactions=ignores_transactions, validate_only=validate_only
            )
            old = self._local_worker.flow(mirror).source
            kept, discarded, truncations = await self.compare(mirror)
            await require_creation(old, mirror.source_topic)
            saved = SavedOffsets(name=name)
            if discarded is not None:
                committed = await committed_offsets(old.cluster, mirror.source_topic)
                await self._check_idle(old, mirror.source_topic, committed)
                _check_decided(mirror.source_topic, committed)
                saved = SavedOffsets(name=name, offsets=_clamped(committed, mirror.end_offsets))
                # Before the topic is deleted, because the cluster may have no other one.
                await old.topics.known_settings()
            if kept_copy:
                _check_saved(name, truncations, kept_copy)
            saved_ends = ends_of(truncations)
            if validate_only:
                if discarded is not None and is_shown:
                    self._writers.show(discarded, saved_ends)
                return Outcome(name, mirror, truncations=truncations)
            if discarded is not None:
                latest = self._writers.take_shown(discarded.name, discarded.topic_id)
                known = accepted or latest or saved_ends
                await self._writers.require_stopped(old.cluster, discarded, old.topics.log_ends, known)
            turned = await self._turned(mirror, kept, discarded, old, start=start or EARLIEST, saved_ends=saved_ends)
            await self._state.transact(lambda: _changes(turned(self._state.mirror(name)), saved))
            log.info("the former source of mirror topic %s is being deleted and re-created as its mirror", name)
            return Outcome(name, self._state.mirror(name), truncations=truncations)

    async def preview(self, mirror: MirrorTopic) -> list[Truncation]:
        """Return the records that only the former source has, for a user who is asked. It raises the errors of `compare`."""
        _, discarded, truncations = await self.compare(mirror)
        if discarded is not None:
            self._writers.show(discarded, ends_of(truncations))
        return truncations

    def take_shown(self, mirror: MirrorTopic) -> Ends | None:
        """Return the log ends of the former source in the latest preview, and forget them."""
        return self._writers.take_shown(mirror.source_topic, mirror.source_topic_id)

    async def require_stopped(self, mirror: MirrorTopic, accepted: Ends) -> None:
        """Check that no client writes to the former source of a STOPPED mirror topic. See `Writers.require_stopped`."""
        old = self._local_worker.flow(mirror).source
        if (topic := await old.topics.find(mirror.source_topic)) is not None:
            await self._writers.require_stopped(old.cluster, topic, old.topics.log_ends, accepted)

    async def compare(self, mirror: MirrorTopic) -> tuple[TopicInfo, TopicInfo | None, list[Truncation]]:
        """Return the topic of a STOPPED mirror topic, its former source, and the records that only the latter has.

        Raises:
            FailedPreconditionError: One of the topics was replaced.
            KafkaError: A cluster does not respond.
        """
        flow = self._local_worker.flow(mirror)
        old, new = flow.source, flow.destination
        kept = await new.topics.visible(mirror.name)
        if kept.topic_id != mirror.topic_id:
            raise _replaced(mirror.name, new)
        discarded = await old.topics.find(mirror.source_topic)
        if discarded is None:
            return kept, None, []
        starts, ends = await old.topics.log_starts(discarded), await old.topics.log_ends(discarded)
        self._writers.seen(discarded.name, discarded.topic_id, ends)
        # Tools create empty topics on a cluster that is built again.
        if discarded.topic_id != mirror.source_topic_id and any(ends.values()):
            raise _has_other_records(mirror.source_topic, old)
        return kept, discarded, _truncations(starts, ends, await new.topics.log_starts(kept), mirror.end_offsets)

    async def _turned(
        self,
        mirror: MirrorTopic,
        kept: TopicInfo,
        discarded: TopicInfo | None,
        old: ClusterHandle,
        *,
        start: str,
        saved_ends: dict[int, int],
    ) -> Transition:
        is_remote = mirror.direction is Direction.REMOTE_TO_LOCAL
        present: Mapping[str, str] = {}
        own: Mapping[str, str] = {}
        if discarded is None:
            replicas = await old.topics.replicas_like(kept, mirror.name)
        else:
            replicas = await old.topics.replication_factor(mirror.source_topic)
            present, own = await old.admin.settings_and_own(mirror.source_topic)
        if discarded is None or discarded.topic_id != mirror.source_topic_id:
            # No owner has chosen the defaults of a topic that a client has created by using it.
            present = own = {**(mirror.remote_config if is_remote else {}), **own}
        other, _ = await self._local_worker.flow(mirror).destination.admin.settings_and_own(mirror.name)
        # The preview has counted the older records, and they are deleted with the topic.
        wish = mirror.retention_ms_of_source if present else 0
        retention = kept_retention(present, other, has_older_records=False, retention_ms=wish)
        include = self._state.links[mirror.link].topic_config_sync.include
        return partial(
            transitions.restore,
            replaces=discarded.topic_id if discarded is not None else "",
            partition_count=len(kept.partitions),
            replication_factor=replicas,
            source_config=own_config({**own, **mirror.producer_block}, include=include),
            start=start,
            saved_ends=saved_ends,
            kept_retention=retention,
        )

    async def _check_idle(self, end: ClusterHandle, topic: str, committed: Collection[str]) -> None:
        """Raise FailedPreconditionError if a consumer group is active on a topic."""
        working = await groups_with_members(end.cluster, topic)
        active = sorted(group for group, has_partitions in working.items() if has_partitions or group in committed)
        if active:
            groups = some_of([f'"{group}"' for group in active], 1)
            raise FailedPreconditionError(
                f'The topic "{topic}" of the {end.cluster.side} cluster must be deleted and re-created, but consumer groups '
                f"are active on it: {groups}. Stop their consumers first.",
                field="name",
                reason="CONSUMER_GROUP_IN_USE_ERROR",
            )


def _changes(turned: MirrorTopic | Unchanged, saved: SavedOffsets) -> dict[str, Stored | None]:
    if isinstance(turned, Unchanged):
        return {}
    return {key_of("mirror", turned.name): turned, key_of("offsets", saved.name): saved}


def _check_saved(name: str, discarded: Collection[Truncation], saved: Collection[Truncation]) -> None:
    if partitions := unsaved(discarded, saved):
        raise FailedPreconditionError(
            f'The former source of "{name}" has received more records since they were saved (partition {some_of(partitions)}), '
            "so it was not changed. Stop its producers, and try again.",
            field="saved",
            reason="RECORDS_NOT_SAVED",
        )


def _check_decided(topic: str, committed: Mapping[str, Mapping[int, Committed]]) -> None:
    """Raise FailedPreconditionError if a transaction has not decided yet which offset a group has on a topic."""
    groups = sorted(group for group, offsets in committed.items() if UNDECIDED in offsets.values())
    if groups:
        raise FailedPreconditionError(
            f'A transaction that has not ended contains offsets of the consumer group "{groups[0]}" on the topic "{topic}", '
            "which must be deleted and re-created. Try again when the transaction has ended. That takes at most its "
            "transaction.timeout.ms.",
            field="name",
            reason="CONSUMER_GROUP_IN_USE_ERROR",
        )


def _truncations(
    starts: Mapping[int, int], ends: Mapping[int, int], kept_starts: Mapping[int, int], common_ends: Mapping[int, int]
) -> list[Truncation]:
    """Return the records that each partition loses, in the order of their offsets.

    Args:
        starts: Log starts of the topic that is deleted.
        ends: Its log ends.
        kept_starts: Log starts of the topic that is kept.
        common_ends: End of the records that both topics have had.
    """
    found = []
    for index, end in sorted(ends.items()):
        common = min(end, common_ends.get(index, 0))
        if (older := min(kept_starts.get(index, 0), common) - starts[index]) > 0:
            found.append(Truncation(index, starts[index], older, is_before_log_start=True))
        found.append(Truncation(index, common, end - common))
    return found


def _clamped(
    committed: Mapping[str, Mapping[int, Committed]], kept: Mapping[int, int]
) -> dict[str, dict[int, tuple[int, str]]]:
    """Return the committed offsets of groups, limited to the end of the records that both topics have."""
    return {
        group: {index: clamped(value, kept.get(index, 0)) for index, value in offsets.items()}
        for group, offsets in committed.items()
    }


def _replaced(topic: str, end: ClusterHandle) -> FailedPreconditionError:
    return FailedPreconditionError(
        f'The topic "{topic}" of the {end.cluster.side} cluster was deleted or re-created after it was mirrored, so it was not '
        "changed. Delete the mirror topic with KEEP_TOPIC, then create a new one.",
        field="name",
        reason="TOPIC_REPLACED",
    )


def _has_other_records(topic: str, end: ClusterHandle) -> FailedPreconditionError:
    return FailedPreconditionError(
        f'The topic "{topic}" of the {end.cluster.side} cluster was re-created after it was mirrored, and has records, so it '
        "was not changed. If no application needs them, delete that topic, and try again.",
        field="name",
        reason="TOPIC_REPLACED",
    )
