"""Rebuild: delete the topic of a mirror, and copy it again."""

import logging
from functools import partial

from clusterlink_engine.admin.drill_marks import sources_in_drill
from clusterlink_engine.admin.topic_groups import committed_offsets
from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import FailedPreconditionError, SameClusterError
from clusterlink_engine.base.printable import command_line, some_of
from clusterlink_engine.core.failures import repair_command
from clusterlink_engine.lifecycle.commands.foreign_writes import ForeignWrites
from clusterlink_engine.lifecycle.commands.mirror_topics import MirrorTopics
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.lifecycle.commands.restore import losses
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.last_copies import LastCopies
from clusterlink_engine.lifecycle.status.continuations import ClusterTopic, Continuations, TopicPair
from clusterlink_engine.lifecycle.status.lags import Lags
from clusterlink_engine.lifecycle.status.writers import Writers
from clusterlink_engine.lifecycle.steps.creation import require_creation, source_of
from clusterlink_engine.lifecycle.steps.group_restore import clamped
from clusterlink_engine.model import admission, transition_table, transitions
from clusterlink_engine.model.continuation import Continuation, offsets_of
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.protection import check_not_awaited
from clusterlink_engine.model.spans import Spans
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.model.synced import SavedOffsets
from clusterlink_engine.model.topic_settings import is_mirror
from clusterlink_engine.model.transition_table import Unchanged
from clusterlink_engine.state.records import key_of
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_proto.operations.table import Verb

log = logging.getLogger(__name__)


class Rebuilds:
    """Command rebuild."""

    def __init__(
        self,
        context: LeaderContext,
        mirror_topics: MirrorTopics,
        writers: Writers,
        continuations: Continuations,
        last_copies: LastCopies,
        lags: Lags,
    ) -> None:
        self._continuations, self._last_copies, self._lags = continuations, last_copies, lags
        self._state, self._local_worker = context.state, context.local_worker
        self._mirror_topics, self._foreign = mirror_topics, ForeignWrites(context, writers)

    async def run(self, wanted: Operation, name: str, *, validate_only: bool) -> Outcome:
        """Delete the topic of a FAILED or DEGRADED mirror, and mirror the source topic again from the start.

        This has no effect on a healthy mirror topic. If a rebuild is already in progress, wait for
        it. So a caller that got no response can repeat the request. With `validate_only`, only check it.
        The accepted ends are the `idle_ends` of a preview.

        For a repair, the new copy is made like that of an undo. Groups get their offsets back, and few topics are copied at a
        time. It also replaces a topic that a client has created in place of the mirror, after setting its records aside.

        Raises:
            NotFoundError: The mirror topic does not exist.
            LimitExceededError: The source topic has too many partitions. Nothing was changed.
            FailedPreconditionError: Mirroring is being stopped or was stopped, the source topic does
                not exist, or another client has re-created the topic or writes to it. Nothing was changed.
            KafkaError: A cluster did not respond. If the rebuild was already stored, the engine
                continues it.
        """
        async with self._state.locked("mirror", name, validate_only=validate_only):
            mirror = self._state.mirror(name, wanted.link)
            found = transition_table.outcome(mirror, Verb.REBUILD)
            is_wrong = isinstance(found, Phase) and await self._needs_rebuild(mirror)
            note = (
                found.note if isinstance(found, Unchanged) else "" if is_wrong else "it is neither FAILED nor DEGRADED"
            )
            if not note:
                check_not_awaited(mirror, self._state.routes.values(), "A rebuild")
                is_repair = wanted.kind is Verb.REPAIR
                source, present = await self._check_rebuild(mirror, is_repair=is_repair)
                pair = None
                if present and not (wanted.discards and _offline(present)):
                    pair = await self._compare(mirror, source, present)
                elif is_repair:  # Its preview needs a pair, to confirm the new copy.
                    flow = self._local_worker.flow(mirror)
                    nothing = Continuation({}, obstacle="the topic is gone, or cannot be read")
                    pair = TopicPair(flow.destination, None, ClusterTopic(flow.source, source), nothing)
                lacking = losses(wanted, pair.found) if pair else []
                given_up: Spans = transitions.everything(mirror) if wanted.discards else {}
                if present and pair and not wanted.discards:
                    own = ClusterTopic(pair.site, present)
                    given_up = await self._last_copies.given_up(mirror, own, wanted, deleted=offsets_of(lacking))
                if validate_only:
                    ends = await self._foreign.preview(mirror, present) if present else {}
                    return Outcome(name, mirror, truncations=lacking, idle_ends=ends, pair=pair)
                if present:
                    await self._foreign.require_none(mirror, present, wanted.accepted.ends or {})
                if pair is not None and is_repair:
                    replaces = present.topic_id if present else mirror.topic_id
                    saved = await self._saved_offsets(mirror, pair)
                    await self._state.transact(partial(self._recopy_changes, name, pair, replaces, given_up, saved))
                    log.info("mirror topic %s is repaired by a new copy", name)
                    return Outcome(name, self._state.mirror(name), truncations=lacking)
                await self._state.transact(partial(self._rebuild_changes, name, source.topic_id, given_up))
                log.info("mirror topic %s is deleted and mirrored again from the start", name)
            elif validate_only or mirror.phase not in (Phase.CLEARING, Phase.CREATING):
                return Outcome(name, mirror, note=note)
        return Outcome(name, await self._mirror_topics.until_created(name), note=note)

    async def _compare(self, mirror: MirrorTopic, source: TopicInfo, topic: TopicInfo) -> TopicPair:
        flow = self._local_worker.flow(mirror)
        if offline := _offline(topic):
            raise FailedPreconditionError(
                f'The topic "{mirror.name}" was not deleted: partition {some_of(offline)} has no leader, so it may have '
                "records that its source lacks. Wait for the leader, or delete the records for good with --discard.",
                field="name",
                reason="MIRROR_TOPIC_NOT_READY",
            )
        found = await self._continuations.of_whole(mirror, ClusterTopic(flow.destination, topic))
        return TopicPair(flow.destination, topic, ClusterTopic(flow.source, source), found)

    async def _needs_rebuild(self, mirror: MirrorTopic) -> bool:
        """Return whether a mirror topic is FAILED or DEGRADED, lacks older records, or one of its topics was replaced."""
        if self._state.failures(mirror) or self._state.warnings(mirror):
            return True
        await self._lags.look_at_starts([mirror])
        if self._lags.now(mirror, now_ms()).deleted:
            return True
        flow = self._local_worker.flow(mirror)
        source = await source_of(flow.source, mirror.source_topic)
        present = await flow.destination.topics.find(mirror.name)
        return source.topic_id != mirror.source_topic_id or present is None or present.topic_id != mirror.topic_id

    def _rebuild_changes(self, name: str, source_topic_id: str, given_up: Spans) -> dict[str, Stored | None]:
        rebuilt = transitions.rebuild(self._state.mirror(name), source_topic_id, given_up)
        if isinstance(rebuilt, Unchanged):
            return {}
        is_invalid = name in self._state.offsets and not rebuilt.is_restoring
        return {key_of("mirror", name): rebuilt, **({key_of("offsets", name): None} if is_invalid else {})}

    async def _saved_offsets(self, mirror: MirrorTopic, pair: TopicPair) -> SavedOffsets:
        """Return the offsets that groups get on the new copy. None of them lies behind the first difference."""
        logs = pair.found.partitions
        # Those of an earlier copy that has failed are still due.
        offsets = dict(self._state.offsets.get(mirror.name, SavedOffsets(name=mirror.name)).offsets)
        for group, committed in (await committed_offsets(pair.site.cluster, mirror.name, with_undecided=False)).items():
            offsets[group] = {
                index: clamped(value, logs[index].read_until) for index, value in committed.items() if index in logs
            }
        return SavedOffsets(name=mirror.name, offsets=offsets)

    def _recopy_changes(
        self, name: str, pair: TopicPair, replaces: str, given_up: Spans, saved: SavedOffsets
    ) -> dict[str, Stored | None]:
        source = pair.source.topic
        rebuilt = transitions.rebuild(self._state.mirror(name), source.topic_id, given_up)
        if isinstance(rebuilt, Unchanged):
            return {}
        changed = rebuilt.model_copy(update={"source_topic_id": source.topic_id}).changed(
            partition_count=len(source.partitions),
            replacement=rebuilt.replacement.model_copy(update={"replaces": replaces, "restoring": True}),
            end_offsets={index: log.read_until for index, log in pair.found.partitions.items()},
        )
        return {key_of("mirror", name): changed, key_of("offsets", name): saved}

    async def _check_rebuild(self, mirror: MirrorTopic, *, is_repair: bool) -> tuple[TopicInfo, TopicInfo | None]:
        """Return the source and the topic of a mirror topic, after checking that the mirror topic can be rebuilt."""
        admission.check_not_paused(self._state.links[mirror.link], mirror)
        flow = self._local_worker.flow(mirror)
        source = await source_of(flow.source, mirror.source_topic)
        await require_creation(flow.destination, mirror.name)
        present = await flow.destination.topics.find(mirror.name)
        if await sources_in_drill(flow.source.cluster, [mirror]):
            text = f'The topic "{mirror.name}" was not deleted, because its source is in a drill. Wait until that has ended.'
            raise FailedPreconditionError(text, field="name", reason="MIRROR_TOPIC_NOT_READY")
        if present is not None and present.topic_id != mirror.topic_id:
            is_of_other_link = is_mirror((await flow.destination.admin.settings_and_own(mirror.name)).own)
            has_records = any((await flow.destination.topics.log_ends(present)).values())
            if is_of_other_link or (has_records and not is_repair):
                advice = (
                    f"It is the mirror of another link. {_detach(mirror)}"
                    if is_of_other_link
                    else f"It may have the only copy of its records. `{repair_command(mirror.name)}` sets them aside first."
                )
                raise FailedPreconditionError(
                    f'Another client has re-created the topic "{mirror.name}", so it is not the mirror any more and was not '
                    f"deleted. {advice}",
                    field="name",
                    reason="TOPIC_REPLACED",
                )
        if source.topic_id == mirror.topic_id:
            raise FailedPreconditionError(
                f'The topic "{mirror.name}" is its own source, because the link reaches the local cluster. So it was not '
                f"deleted. {_detach(mirror)}",
                field="name",
                reason=SameClusterError.reason,
            )
        return source, present


def _detach(mirror: MirrorTopic) -> str:
    return f"`{command_line('mirror delete', [mirror.name])}` ends the mirroring, and keeps the topic."


def _offline(topic: TopicInfo) -> list[int]:
    return [index for index, partition in topic.partitions.items() if partition.leader < 0]
