"""Delete a topic whose records are not given up: for a new copy (the step of CLEARING), or with its first copy.

The order keeps the time short for which producers are blocked: set aside what only the topic has, block its producers, look
again at its final end, and delete it. Until the deletion, everything can be taken back.
"""

import asyncio
import logging
from functools import partial
from typing import NoReturn

from clusterlink_engine.admin.destruction import OtherCopies, Requested
from clusterlink_engine.admin.open_transactions import described, open_transactions
from clusterlink_engine.base.errors import (
    BrokerRefusedError,
    ClusterTimeoutError,
    FailedPreconditionError,
    KafkaError,
    is_retriable,
)
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.last_copies import LastCopies, progress_of
from clusterlink_engine.lifecycle.status.continuations import ClusterTopic, Continuations
from clusterlink_engine.lifecycle.status.destroyed import DestructionHistory
from clusterlink_engine.lifecycle.status.source_owners import require_own
from clusterlink_engine.lifecycle.steps.creation import source_of
from clusterlink_engine.lifecycle.steps.final_block import block_for_deletion
from clusterlink_engine.lifecycle.steps.storing import store_step, undo_step
from clusterlink_engine.lifecycle.steps.wait_timers import WaitTimers
from clusterlink_engine.model import admission, transitions
from clusterlink_engine.model.continuation import Continuation
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MAX_NEW_COPIES, MirrorTopic, Phase
from clusterlink_engine.model.record_sets import Cause
from clusterlink_engine.model.topic_settings import FINAL_BLOCK
from clusterlink_engine.runtime.flow import ClusterHandle
from clusterlink_proto.operations.table import Verb

log = logging.getLogger(__name__)

# Time for which the source may fail before the step goes on without it.
_SOURCE_SECONDS = 10.0

_VERBS = {Cause.RESTORE: Verb.RESTORE, Cause.UNDO: Verb.UNDO}
_WAITS_FOR_TURN = f"it waits for its turn, because {MAX_NEW_COPIES} topics of its link are being copied again"


class Clearing:
    """Deletion of the topics of mirror topics in the phases CLEARING and DELETING."""

    def __init__(
        self, context: LeaderContext, continuations: Continuations, last_copies: LastCopies, history: DestructionHistory
    ) -> None:
        self._context = context
        self._state, self._local_worker, self._processes = context
        self._continuations, self._last_copies, self._history = continuations, last_copies, history
        self._timers, self._turns = WaitTimers(), asyncio.Lock()

    async def clear(self, mirror: MirrorTopic) -> str | None:
        """Delete the topic that the mirror replaces. A rebuilt mirror starts with the source topic as it is after that.

        Raises:
            FailedPreconditionError: The topic cannot be deleted. The mirror topic was not changed.
            KafkaError: A cluster does not respond.
        """
        await self._processes.wait_until_stopped(mirror.name)
        flow = self._local_worker.flow(mirror)
        if waits_for := self._pause(mirror) or (None if self._has_turn(mirror) else _WAITS_FOR_TURN):
            # Without the local cluster, nothing can be stored anyway.
            if mirror.direction is Direction.REMOTE_TO_LOCAL:
                await self._watch_source(mirror)
            return waits_for
        # A transaction coordinator knows topics by name. So the marker that ends an open transaction would be written to the
        # new topic.
        if unfinished := (await open_transactions(flow.destination.cluster)).get(mirror.name):
            await self._watch_source(mirror)
            return described(unfinished)
        if waits_for := await self.delete(mirror):
            return waits_for
        source_id, count = mirror.source_topic_id, mirror.partition_count
        if not mirror.is_restoring:
            source = await source_of(flow.source, mirror.source_topic)
            source_id, count = source.topic_id, len(source.partitions)
        cleared = partial(transitions.cleared, source_topic_id=source_id, partition_count=count)
        await store_step(self._state, mirror, cleared, others=dict.fromkeys(self._state.partition_keys(mirror.name)))
        return None

    async def delete(self, mirror: MirrorTopic) -> str | None:
        """Delete the topic of a mirror topic, or the one that it replaces, and return what that still waits for.

        It raises the errors of `clear`.
        """
        site = self._local_worker.flow(mirror).destination
        topic_id = mirror.topic_id or mirror.replacement.replaces
        try:
            if Requested(mirror).covers_topic(topic_id):
                return await self._delete(mirror, topic_id, Requested(mirror))
            topic = await site.topics.find(mirror.name) if topic_id else None
            if topic is None or topic.topic_id != topic_id:
                return None  # It is gone already.
            own = ClusterTopic(site, topic)
            if waits_for := await self._make_final(mirror, own):
                return waits_for
            evidence = await self._secure(mirror, own)
            if evidence.last_copies:
                return progress_of(evidence)
            return await self._delete(mirror, topic_id, evidence)
        except (BrokerRefusedError, FailedPreconditionError) as error:
            await self._give_up(mirror, error)

    async def _watch_source(self, mirror: MirrorTopic) -> None:
        """Take the deletion back if the source is lost while it waits, because the topic is needed for a failover then."""
        end = self._local_worker.flow(mirror).destination
        topic = await end.topics.find(mirror.name)
        if topic is not None and topic.topic_id == mirror.replacement.replaces:
            try:
                await self._compared(mirror, ClusterTopic(end, topic))
            except FailedPreconditionError as error:
                await self._give_up(mirror, error)

    async def _give_up(self, mirror: MirrorTopic, error: BrokerRefusedError | FailedPreconditionError) -> NoReturn:
        if not is_retriable(error) and mirror.before is not None:
            await self._take_back(
                self._state.mirror(mirror.name), mirror.topic_id or mirror.replacement.replaces, error
            )
        await undo_step(self._state, mirror, error)

    async def _delete(self, mirror: MirrorTopic, topic_id: str, reason: Requested | OtherCopies) -> str | None:
        topics = self._local_worker.flow(mirror).destination.topics
        await self._history.before_deletion(topics, mirror, reason)
        # The history can take seconds, and a cluster may allow no block.
        if isinstance(reason, OtherCopies) and await topics.log_ends(await topics.visible(mirror.name)) != reason.ends:
            return "the topic still receives records"
        if self._state.mirror(mirror.name).phase is not mirror.phase:
            return "another command has come"
        if waits_for := self._pause(mirror):
            return waits_for
        await topics.delete_by_id(topic_id, reason)
        return None

    def _pause(self, mirror: MirrorTopic) -> str | None:
        """Return which pause would keep a topic empty after its deletion, if any."""
        if mirror.phase is not Phase.CLEARING:
            return None
        what = admission.paused_part(self._state.links[mirror.link], self._state.mirror(mirror.name))
        return f"nothing would copy it again, because {what}" if what else None

    def _has_turn(self, mirror: MirrorTopic) -> bool:
        if not mirror.is_copied_again or mirror.replacement.own_block:
            return True
        others = (each for each in self._state.mirrors_of(mirror.link) if each.is_copied_again)
        return (
            sum(each.phase is not Phase.CLEARING or bool(each.replacement.own_block) for each in others)
            < MAX_NEW_COPIES
        )

    async def _make_final(self, mirror: MirrorTopic, own: ClusterTopic) -> str | None:
        """Set aside what a topic has so far, and block its producers. Return what its final end still waits for."""
        if FINAL_BLOCK.keys() - mirror.replacement.own_block.keys():
            if (evidence := await self._secure(mirror, own)).last_copies:
                return progress_of(evidence)
            async with self._turns:  # The stored block takes the turn.
                if not self._has_turn(mirror):
                    return _WAITS_FOR_TURN
                if not await self._announce_block(mirror, own):
                    return "another command has come"
        if waits_for := await block_for_deletion(own.site, mirror.name):
            await self._compared(mirror, own)  # No timer ends this wait, but the loss of the source must.
        return waits_for

    async def _secure(self, mirror: MirrorTopic, own: ClusterTopic) -> OtherCopies:
        found, given_up = await self._compared(mirror, own), mirror.replacement.given_up
        return await self._last_copies.secure(mirror.before or mirror, own, _cause(mirror), found, found.ends, given_up)

    async def _compared(self, mirror: MirrorTopic, own: ClusterTopic) -> Continuation:
        """Compare a topic with its source. If that has failed for a while, give up, or go on without it."""
        try:
            found = await self._compare(mirror, own)
            self._timers.reset(mirror.name, "source")
        except KafkaError as error:
            if error.side is own.site.cluster.side or not self._has_waited_for_source(mirror, error):
                raise
            if mirror.phase is Phase.CLEARING:  # The topic may be needed for a failover now.
                text = (
                    f'The topic "{mirror.name}" was not deleted, because it cannot be compared with its source: {error}'
                )
                raise FailedPreconditionError(text, reason="CLUSTER_UNAVAILABLE") from error
            found = await self._continuations.of_whole(mirror.before or mirror, own, without_source=True)
        return found

    def _has_waited_for_source(self, mirror: MirrorTopic, error: KafkaError) -> bool:
        waited = error.waited if isinstance(error, ClusterTimeoutError) else 0.0
        return self._timers.has_expired(mirror.name, "source", _SOURCE_SECONDS - waited)

    async def _compare(self, mirror: MirrorTopic, own: ClusterTopic) -> Continuation:
        before, cause = mirror.before or mirror, _cause(mirror)
        if cause is Cause.RESTORE:
            await require_own(self._context, self._continuations, before)
        if cause in _VERBS:
            pair = await self._continuations.of(before, _VERBS[cause])
            if pair.grows_source(before):  # They were added after the command.
                await pair.source.site.topics.grow_to(pair.source.topic, len(pair.found.partitions))
            return pair.found
        if cause is Cause.REBUILD:
            await source_of(self._local_worker.flow(mirror).source, mirror.source_topic)
        return await self._continuations.of_whole(before, own)

    async def _announce_block(self, mirror: MirrorTopic, own: ClusterTopic) -> bool:
        _, explicit = await own.site.admin.settings_and_own(mirror.name)
        # A setting that is announced already may have the value of the block by now.
        earlier = {name: explicit.get(name, "") for name in FINAL_BLOCK} | mirror.replacement.own_block
        block = {"own_block": earlier}
        return await store_step(
            self._state, mirror, lambda stored: stored.changed(replacement=stored.replacement.model_copy(update=block))
        )

    async def _take_back(self, mirror: MirrorTopic, topic_id: str, error: Exception) -> None:
        self._timers.reset(mirror.name, "source")
        await lift_own_block(self._local_worker.flow(mirror).destination, mirror)
        # An earlier request may have deleted the topic after all.
        if (
            topic := await self._local_worker.flow(mirror).destination.topics.find(mirror.name)
        ) and topic.topic_id == topic_id:
            await self._last_copies.sets.take_back(topic_id, _cause(mirror))
        self._history.not_deleted(mirror, error)


async def lift_own_block(site: ClusterHandle, mirror: MirrorTopic) -> None:
    """Let producers write to a topic again that was to be deleted.

    Raises:
        KafkaError: A retry may succeed.
    """
    block = mirror.replacement.own_block
    topic = await site.topics.find(mirror.name) if block else None
    if topic is not None and topic.topic_id == (mirror.topic_id or mirror.replacement.replaces):
        try:
            earlier = {name: value or None for name, value in block.items()}
            refusals = list((await site.admin.alter_what_is_allowed(mirror.name, earlier)).values())
        except BrokerRefusedError as error:
            if is_retriable(error):
                raise
            refusals = [error]
        for refusal in refusals:
            log.warning("the settings of %s were not all restored to %s: %s", mirror.name, block, refusal)


def _cause(mirror: MirrorTopic) -> Cause:
    before = mirror.before or mirror
    if mirror.phase is Phase.DELETING:
        return Cause.DELETE
    if before.phase is not Phase.STOPPED:
        return Cause.REBUILD
    return Cause.UNDO if before.direction is mirror.direction else Cause.RESTORE
