"""Delete or detach a mirror topic: the steps of the phases DELETING and DETACHING."""

import asyncio
import logging
from collections.abc import Mapping
from contextlib import suppress

from clusterlink_engine.base.errors import BrokerRefusedError, ClusterlinkError, KafkaError, is_retriable
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.status.log_ends import copied_ends
from clusterlink_engine.lifecycle.steps.clearing import Clearing, lift_own_block
from clusterlink_engine.lifecycle.steps.drill_ending import remove_mark
from clusterlink_engine.lifecycle.steps.storing import link_of, record_keys, removal_changes, store_step, undo_step
from clusterlink_engine.model import transitions
from clusterlink_engine.model.diverged import above
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import DetachedMirror, MirrorTopic
from clusterlink_engine.state.records import key_of

log = logging.getLogger(__name__)

_READ_SECONDS = 10.0


class Removal:
    """Steps of mirror topics in the phases DELETING and DETACHING."""

    def __init__(self, context: LeaderContext, clearing: Clearing) -> None:
        self._clearing = clearing
        self._state, self._local_worker, self._processes = context

    async def delete(self, mirror: MirrorTopic) -> str | None:
        """Delete the topic, then the records of the mirror topic.

        Raises:
            FailedPreconditionError: The cluster rejects the deletion. The mirror topic was not
                changed.
            KafkaError: The cluster does not respond.
        """
        await self._processes.wait_until_stopped(mirror.name)
        topics = self._local_worker.flow(mirror).destination.topics
        if waits_for := await self._clearing.delete(mirror):
            return waits_for
        try:
            if not mirror.topic_id:
                await topics.delete_if_unused(mirror.name)
        except BrokerRefusedError as error:
            await undo_step(self._state, mirror, error)
        if (left := await topics.find(mirror.name)) is not None and left.topic_id == mirror.topic_id:
            return "the topic still exists after DeleteTopics"
        if mirror.direction is Direction.LOCAL_TO_REMOTE:
            await self._state.transact(lambda: removal_changes(self._state, mirror))
        else:
            await self._state.write(gone=record_keys(self._state, mirror))
        log.info("mirror topic %s deleted", mirror.name)
        return None

    async def detach(self, mirror: MirrorTopic) -> str | None:
        """Stop mirroring and keep the topic. Store where mirroring stopped, so that the topic can be attached again.

        Nothing is stored about a topic on the remote cluster, because that cluster may be gone
        permanently.

        Raises:
            BrokerRefusedError: The local cluster rejects a request. The topic is still mirrored.
            KafkaError: The local cluster does not respond.
        """
        await self._processes.wait_until_stopped(mirror.name)
        try:
            await asyncio.wait_for(lift_own_block(self._local_worker.flow(mirror).destination, mirror), _READ_SECONDS)
        except (KafkaError, TimeoutError):
            if mirror.direction is Direction.REMOTE_TO_LOCAL:
                raise
            text = "the remote topic %s may still block producers; to end that, restore these settings: %s"
            log.warning(text, mirror.name, mirror.replacement.own_block)
        if mirror.direction is Direction.LOCAL_TO_REMOTE:
            await store_step(self._state, mirror, lambda _: None, others=removal_changes(self._state, mirror))
            log.info("mirror topic %s removed; its topic on the remote cluster remains", mirror.name)
            return None
        try:
            return await self._store_detached(mirror)
        except ClusterlinkError as error:
            if not is_retriable(error):
                await store_step(self._state, mirror, transitions.refused)
            raise

    async def _store_detached(self, mirror: MirrorTopic) -> str | None:
        """Replace the record of a mirror topic by that of a detached one. Return what the step waits for."""
        topics = self._local_worker.flow(mirror).destination.topics
        present = await topics.find(mirror.name)
        if present is None or present.topic_id != mirror.topic_id:
            await store_step(
                self._state, mirror, lambda _: None, others=dict.fromkeys(record_keys(self._state, mirror))
            )
            return None
        if mirror.stopping.options.is_drill:  # No undo will follow.
            await remove_mark(self._local_worker.flow(mirror).destination, mirror)
        try:
            log_ends = await topics.log_ends(present)
        except KafkaError as error:
            if not is_retriable(error):
                raise
            # A partition may have no leader. Producers need the others, so the mirror topic does not wait for it.
            log_ends = await topics.reachable_log_ends(present)
            if not log_ends:
                return f"the mirror topic is detached as soon as a log end can be read: {error}"
        # Records of other clients must not count as copied ones when the topic is attached again.
        copied = await copied_ends(self._state, topics.cluster, {mirror.name: log_ends}, _READ_SECONDS)
        log_ends |= copied.get(mirror.name, {})
        link = link_of(self._state, mirror.link)
        failures = [f"{failure.error}: {failure.message}" for failure in self._state.failures(mirror).values()]
        starts: Mapping[int, int] = {}
        with suppress(KafkaError):  # A trim may not have happened yet. In doubt, its ranges stay.
            starts = await topics.log_starts(present) if mirror.diverged else {}
        record = DetachedMirror(
            name=mirror.name,
            source_topic=mirror.source_topic,
            source_topic_id=mirror.source_topic_id,
            topic_id=mirror.topic_id,
            remote_cluster_id=link.remote.cluster_id,
            retention_ms=int(mirror.own_retention.get("retention.ms", 0)),
            renamed_on=link.name if mirror.renamed else "",
            log_ends=log_ends,
            unread=tuple(sorted(present.partitions.keys() - log_ends.keys())),
            with_link=mirror.with_link,
            diverged=above(mirror.diverged, starts),
            failure=failures[0] if failures else "",
        )
        await store_step(self._state, mirror, lambda _: None, others={key_of("detached", mirror.name): record})
        log.info("mirror topic %s detached", mirror.name)
        return None
