"""Restore and undo: make one topic of a STOPPED mirror topic the mirror of the other.

The topic continues at its end if `model.treatment` allows that. Otherwise its last copies are set aside, and it is
deleted and re-created. That also deletes the committed offsets of its consumer groups. The engine saves them before,
and commits them again when the mirror has the records. In both cases, offsets above the common records
are lowered.
"""

import logging
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress

from clusterlink_engine.admin.consumer_groups import groups_with_members
from clusterlink_engine.admin.group_offsets import UNDECIDED, Committed
from clusterlink_engine.admin.registries import require_no_registry
from clusterlink_engine.admin.topic_admin import TopicSettings
from clusterlink_engine.admin.topic_creation import NewTopic, settings_of_new
from clusterlink_engine.admin.topic_groups import committed_offsets
from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import (
    BrokerRefusedError,
    FailedPreconditionError,
    GroupsActiveError,
    InvalidArgumentError,
)
from clusterlink_engine.base.printable import quoted_name, some_of
from clusterlink_engine.lifecycle.commands.failback import prepare_failback
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.last_copies import LastCopies
from clusterlink_engine.lifecycle.status.continuations import ClusterTopic, Continuations, TopicPair
from clusterlink_engine.lifecycle.status.source_owners import require_own
from clusterlink_engine.lifecycle.status.writers import Ends, Writers, require_unwritten
from clusterlink_engine.lifecycle.steps.creation import require_creation
from clusterlink_engine.lifecycle.steps.drill_offsets import after_undo
from clusterlink_engine.lifecycle.steps.final_block import require_block
from clusterlink_engine.lifecycle.steps.group_restore import clamped
from clusterlink_engine.lifecycle.steps.reversal import former_settings
from clusterlink_engine.model import admission, transition_table, transitions
from clusterlink_engine.model.active_side import has_moved, left_at
from clusterlink_engine.model.continuation import Continuation, Truncation, offsets_of
from clusterlink_engine.model.links import EARLIEST, Direction
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.owed import with_test_records
from clusterlink_engine.model.retention import raised_to, synced_retention
from clusterlink_engine.model.spans import Spans
from clusterlink_engine.model.specs import check_start_offset
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.model.synced import SavedOffsets
from clusterlink_engine.model.topic_settings import desired_settings, kept_retention, own_config
from clusterlink_engine.model.transition_table import Unchanged
from clusterlink_engine.model.treatment import Treatment
from clusterlink_engine.runtime.flow import ClusterHandle
from clusterlink_engine.state.records import key_of
from clusterlink_proto.operations.table import Verb

log = logging.getLogger(__name__)


def losses(wanted: Operation, found: Continuation) -> list[Truncation]:
    """Return the records that a request deletes, and that the other topic lacks."""
    return [cut._replace(is_of_mirror=wanted.kind is not Verb.RESTORE) for cut in wanted.treatment(found).losses]


async def given_up_by(wanted: Operation, last_copies: LastCopies, mirror: MirrorTopic, pair: TopicPair) -> Spans:
    """Return the last copies that a request gives up. It raises the errors of `LastCopies.given_up`."""
    if pair.own is None:
        return {}
    deleted, own = offsets_of(losses(wanted, pair.found)), ClusterTopic(pair.site, pair.own)
    return await last_copies.given_up(mirror, own, wanted, deleted=deleted, kept=pair.found.tails)


class Restores:
    """Commands truncate-and-restore and undo."""

    def __init__(
        self, context: LeaderContext, writers: Writers, continuations: Continuations, last_copies: LastCopies
    ) -> None:
        self._writers, self._continuations, self._last_copies = writers, continuations, last_copies
        self._context, self._state, self._local_worker = context, context.state, context.local_worker

    async def run(self, wanted: Operation, name: str, *, validate_only: bool) -> Outcome:
        """Start a restore or undo. With `validate_only`, only check it.

        Raises:
            NotFoundError: The mirror topic does not exist.
            InvalidArgumentError: The start is invalid.
            FailedPreconditionError: The state of the mirror topic, its link, one of the topics or a
                consumer group does not allow this, or a permission is missing.
            KafkaError: A cluster does not respond.
        """
        state = self._state
        _check_options(wanted)
        async with state.locked("mirror", name, validate_only=validate_only):
            mirror = state.mirror(name, wanted.link)
            if wanted.kind is Verb.RESTORE and mirror.phase is Phase.STOPPED:
                transitions.require_turn_to(mirror, wanted.direction)
            if isinstance(phase := transition_table.outcome(mirror, wanted.kind), Unchanged):
                return Outcome(name, mirror, note=phase.note, truncations=())
            await self._check(mirror, wanted, validate_only=validate_only)
            pair = await self._compare(mirror, wanted)
            site, own, _, found = pair
            await require_no_registry(site.cluster, name)
            treatment = wanted.treatment(found)
            truncations = losses(wanted, found)
            is_deleted = treatment.is_copied_again
            if is_deleted:
                await require_creation(site, name)
            has_block = await _has_block(wanted, pair)
            if is_deleted and not wanted.accepted.may_delete and own is not None:
                # New records are the usual reason for a deletion that the preview did not have.
                await require_unwritten(site.cluster, own, wanted.accepted.ends, found.ends)
            _require_possible(wanted, name, treatment, site)
            saved = await _saved_offsets(pair, name, is_deleted=is_deleted)
            if validate_only:
                return Outcome(name, mirror, truncations=truncations, trimmed=treatment.trim_sizes, pair=pair)
            if own is not None:
                ends = await self._writers.require_stopped(
                    site.cluster, own, site.topics.log_ends, wanted.accepted.ends or found.ends
                )
                if ends != found.ends and not is_deleted:
                    raise _in_transaction(name, site)
            if wanted.kind is Verb.UNDO:
                saved = await after_undo(mirror, state.groups, pair, saved)
            given_up = await given_up_by(wanted, self._last_copies, mirror, pair)
            pair = await _with_all_partitions(mirror, pair)
            change = await self._change(mirror, pair, wanted, given_up if has_block else transitions.everything(mirror))
            await state.transact(lambda: self._records(change(state.mirror(name)), saved, wanted.kind, pair))
            log.info(
                "%s of mirror topic %s: the topic %s", wanted.kind, name, "is re-created" if is_deleted else "continues"
            )
            return Outcome(name, state.mirror(name), truncations=truncations, trimmed=treatment.trim_sizes)

    async def preview(self, mirror: MirrorTopic, wanted: Operation) -> Outcome:
        """Compare both topics for a user who is asked, without the checks that depend on earlier steps of a failback.

        Raises:
            FailedPreconditionError: One of the topics was replaced, or must not be deleted.
            KafkaError: A cluster does not respond.
        """
        await require_own(self._context, self._continuations, mirror)
        pair = await self._compare(mirror, wanted)
        await _has_block(wanted, pair)
        return Outcome(mirror.name, mirror, truncations=losses(wanted, pair.found), pair=pair)

    async def give_up_all(self, name: str) -> None:
        """Let a deletion that waits for its producer block go on without it, because a request has `discards`."""

        def change(stored: MirrorTopic) -> MirrorTopic | None:
            if stored.phase is not Phase.CLEARING:
                return None
            given_up = {"given_up": transitions.everything(stored.before or stored)}
            return stored.changed(replacement=stored.replacement.model_copy(update=given_up))

        await self._state.change(self._state.mirrors, name, change)

    async def require_stopped(self, mirror: MirrorTopic, verb: Verb, accepted: Ends) -> None:
        """Check that no client writes to the topic that becomes the mirror. See `Writers.require_stopped`."""
        flow = self._local_worker.flow(mirror)
        site = flow.source if verb is Verb.RESTORE else flow.destination
        await require_no_registry(site.cluster, mirror.name)
        if (topic := await site.topics.find(mirror.name)) is not None:
            await self._writers.require_stopped(site.cluster, topic, site.topics.log_ends, accepted)

    async def _check(self, mirror: MirrorTopic, wanted: Operation, *, validate_only: bool) -> None:
        admission.check_restore(wanted, mirror, self._state.routes.values())
        admission.check_not_paused(self._state.links[mirror.link], mirror)
        if wanted.kind is Verb.RESTORE:
            await require_own(self._context, self._continuations, mirror)
            ignores = wanted.ignores_transactions
            await prepare_failback(self._context, mirror, ignores_transactions=ignores, validate_only=validate_only)

    async def _compare(self, mirror: MirrorTopic, wanted: Operation) -> TopicPair:
        pair = await self._continuations.of(mirror, wanted.kind)
        if pair.own is not None:
            self._writers.seen(pair.own.name, pair.own.topic_id, pair.found.ends)
        if wanted.start not in ("", EARLIEST):
            return pair._replace(found=pair.found._replace(obstacle="it is to begin at another offset"))
        lacks_records = _lacks_new_records(pair.found) or _lacks_records_since_drill(mirror, pair.found)
        if wanted.needs_equal_logs and lacks_records and not pair.found.obstacle:
            return pair._replace(found=pair.found._replace(obstacle="it has deleted records that its source has"))
        return pair

    async def _change(
        self, mirror: MirrorTopic, pair: TopicPair, wanted: Operation, given_up: Spans
    ) -> Callable[[MirrorTopic], MirrorTopic | Unchanged]:
        """Return the transition of the stored record."""
        site, own, (source_site, source), found = pair
        treatment = wanted.treatment(found)
        is_deleted = treatment.is_copied_again
        is_remote, is_undo = mirror.direction is Direction.REMOTE_TO_LOCAL, wanted.kind is Verb.UNDO
        present: Mapping[str, str] = {}
        explicit: Mapping[str, str] = {}
        if own is None:
            replicas = await site.topics.replicas_like(source, mirror.name)
            with suppress(BrokerRefusedError):  # Its creation reports that.
                present = await settings_of_new(site.cluster, mirror.name, NewTopic(1, replicas, {}))
        else:
            replicas = await site.topics.replication_factor(mirror.name)
            present, explicit = await site.admin.settings_and_own(mirror.name)
            await (
                site.topics.known_settings()
            )  # Before the topic is deleted, because the cluster may have no other one.
        other = await source_site.admin.settings_and_own(source.name)
        former = former_settings(mirror, TopicSettings(present, explicit), other)
        if not is_undo and (own is None or own.topic_id != mirror.source_topic_id):
            # No owner has chosen the defaults of a topic that a client has created by using it.
            original = mirror.remote_config if is_remote else {}
            present = explicit = raised_to({**original, **explicit}, original)
        include = self._state.links[mirror.link].topic_config_sync.include
        if not (mirror.retention_ms or mirror.own_retention):  # Otherwise its user wants the two sides to differ.
            present = raised_to(present, synced_retention(other.effective, include))
        # The preview has counted the older records of a topic that is deleted.
        is_older = not is_deleted and any(each.start < each.source_start for each in found.partitions.values())
        retention = kept_retention(
            present,
            other.effective,
            has_older_records=is_older,
            retention_ms=mirror.retention_ms_of_source if present else 0,
        )
        block, warnings = {} if is_undo else mirror.producer_block, self._state.record_warnings(mirror)
        replaces, count = own.topic_id if own is not None else "", len(source.partitions)

        def change(stored: MirrorTopic) -> MirrorTopic | Unchanged:
            if is_undo:
                changed = transitions.undo(stored, replaces=replaces, partition_count=count)
            else:
                changed = transitions.restore(
                    stored,
                    replaces=replaces,
                    partition_count=count,
                    replication_factor=replicas,
                    source_config=own_config({**explicit, **block}, include=include),
                    start=wanted.start or EARLIEST,
                    kept_retention=retention,
                    former_settings=former,
                )
            if isinstance(changed, Unchanged):
                return changed
            # Another recovery may have created the source again.
            changed = changed.model_copy(update={"source_topic_id": source.topic_id})
            if not is_undo:
                origin = changed.origin.model_copy(update={"left_at": left_at([stored])})
                changed = changed.model_copy(update={"origin": origin})
            changed = transitions.restoring(changed, found, given_up, now_ms())
            # Settings that the topic gets if a failover comes before the next step.
            desired = desired_settings({**present, **block}, include=(), overrides={})
            if is_deleted:
                return changed
            changed = transitions.in_place(changed, treatment, now_ms(), desired=desired, warnings=warnings)
            return with_test_records(changed, found.tails) if stored.is_in_drill else changed

        return change

    def _records(
        self, changed: MirrorTopic | Unchanged, saved: SavedOffsets, verb: Verb, pair: TopicPair
    ) -> dict[str, Stored | None]:
        if isinstance(changed, Unchanged):
            return {}
        state, name = self._state, changed.name
        changed = changed.changed(last_markers=state.last_markers(changed))
        # What they say of the source's log and of the engine's commits is no longer true for a topic that continues.
        gone = [*state.partition_keys(name), *state.group_keys({name})] if changed.topic_id else []
        if changed.link in state.older and not has_moved({**state.mirrors, name: changed}.values(), changed.link):
            gone.append(key_of("older", changed.link))
        sets = self._last_copies.after_start(verb, state.mirror(name), pair)
        if verb is Verb.UNDO and changed.source_topic_id != state.mirror(name).source_topic_id:
            # What was set aside from the topic that another recovery has brought back is not lost either.
            successor = state.mirror(name).model_copy(update={"source_topic_id": changed.source_topic_id})
            sets = self._last_copies.after_start(verb, successor, pair) | sets
        return {**dict.fromkeys(gone), **sets, key_of("mirror", name): changed, key_of("offsets", name): saved}


async def _has_block(wanted: Operation, pair: TopicPair) -> bool:
    """Return False if a topic is deleted without a producer block. Raise FailedPreconditionError unless a user allows that."""
    if pair.own is None or not wanted.treatment(pair.found).is_copied_again:
        return True
    try:
        await require_block(pair.site, pair.own.name)
    except FailedPreconditionError:
        if not wanted.discards:
            raise
        return False
    return True


async def _with_all_partitions(mirror: MirrorTopic, pair: TopicPair) -> TopicPair:
    """Give the source the partitions that only its future mirror has. Otherwise keys would move to other partitions."""
    if not pair.grows_source(mirror):
        return pair
    site, topic = pair.source
    return pair._replace(source=ClusterTopic(site, await site.topics.grow_to(topic, len(pair.found.partitions))))


def _lacks_new_records(found: Continuation) -> bool:
    """Return whether retention has moved a log start past records that its source has got since both have parted."""
    return any(
        min(log.start, log.source_end) > max(log.source_start, log.expected) for log in found.partitions.values()
    )


def _lacks_records_since_drill(mirror: MirrorTopic, found: Continuation) -> bool:
    """Return whether a test application has deleted records, as Kafka Streams does. A drill has to end exact."""
    if not mirror.is_in_drill or mirror.own_retention or mirror.diverged:
        return False
    firsts = mirror.origin.first_offsets
    return any(log.start > max(log.source_start, firsts.get(index, 0)) for index, log in found.partitions.items())


def _check_options(wanted: Operation) -> None:
    if wanted.start:
        check_start_offset(wanted.start, "start_offset")
    if not wanted.needs_equal_logs and wanted.start not in ("", EARLIEST):
        text = (
            f'The start offset "{wanted.start}" needs a new copy, so no topic can be kept; remove one of both options.'
        )
        raise InvalidArgumentError(text, field="start_offset")


def _require_possible(wanted: Operation, name: str, treatment: Treatment, site: ClusterHandle) -> None:
    """Raise FailedPreconditionError if the topic can neither continue nor be deleted."""
    topic = f'The topic "{name}" of the {site.cluster.side} cluster'
    if treatment.is_refused:
        text = f"{topic} cannot continue, because {treatment.refusal}"
        raise FailedPreconditionError(text, field="name", reason="TOPIC_DIFFERS")
    if treatment.continues and treatment.logs.is_open:
        raise _in_transaction(name, site)
    may_delete = wanted.accepted.may_delete or treatment.logs.is_empty
    if treatment.is_copied_again and not may_delete:
        text = (
            f"{topic} cannot continue, because {treatment.obstacle}, and no confirmed preview says that it is deleted. "
            "Repeat the command to see what it does now."
        )
        raise FailedPreconditionError(text, field="name", reason="NOT_CONFIRMED")


def _in_transaction(topic: str, site: ClusterHandle) -> FailedPreconditionError:
    return FailedPreconditionError(
        f'The end of the topic "{topic}" on the {site.cluster.side} cluster is not final, because of a transaction. Try again '
        "when it has ended. That takes at most its transaction.timeout.ms.",
        field="name",
        reason="MIRROR_TOPIC_NOT_READY",
    )


async def _saved_offsets(pair: TopicPair, name: str, *, is_deleted: bool) -> SavedOffsets:
    """Return the offsets that groups get: all on a topic that is deleted, otherwise those beyond its end.

    Raises:
        FailedPreconditionError: A group is active on the topic.
    """
    site, own, _, found = pair
    if own is None:
        return SavedOffsets(name=name)
    committed = await committed_offsets(site.cluster, name)
    await _check_idle(site, name, committed)
    _check_decided(name, committed)
    logs = found.partitions
    limits = {index: each.read_until if is_deleted else max(each.read_until, each.end) for index, each in logs.items()}
    offsets = {
        group: {
            index: clamped(value, limits[index])
            for index, value in some.items()
            if index in logs and (is_deleted or value.offset > logs[index].end)
        }
        for group, some in committed.items()
    }
    return SavedOffsets(name=name, offsets={group: some for group, some in offsets.items() if some})


async def _check_idle(site: ClusterHandle, topic: str, committed: Collection[str]) -> None:
    """Raise FailedPreconditionError if a consumer group is active on a topic."""
    working = await groups_with_members(site.cluster, topic)
    active = sorted(group for group, has_partitions in working.items() if has_partitions or group in committed)
    if active:
        groups = some_of([f'"{group}"' for group in active], 1)
        raise GroupsActiveError(
            f'The topic "{topic}" of the {site.cluster.side} cluster is to become a mirror, but consumer groups '
            f"are active on it: {groups}. Stop their consumers first.",
            active,
        )


def _check_decided(topic: str, committed: Mapping[str, Mapping[int, Committed]]) -> None:
    """Raise FailedPreconditionError if a transaction has not decided yet which offset a group has on a topic."""
    groups = sorted(group for group, offsets in committed.items() if UNDECIDED in offsets.values())
    if groups:
        raise FailedPreconditionError(
            "A transaction that has not ended contains offsets of the consumer group "
            f'{quoted_name(groups[0])} on the topic "{topic}", '
            "which is to become a mirror. Try again when the transaction has ended. That takes at most its "
            "transaction.timeout.ms.",
            field="name",
            reason="CONSUMER_GROUP_IN_USE_ERROR",
        )
