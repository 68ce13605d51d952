"""Store which cluster of a link is active, before applications can move there. See `model.active_side`."""

import asyncio
import logging

from clusterlink_engine.base.errors import ClusterlinkError
from clusterlink_engine.model.active_side import OlderTopics, following
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.runtime.flow import ReplicationFlow
from clusterlink_engine.state.records import key_of
from clusterlink_engine.state.store import StateStore
from clusterlink_proto.operations.table import Verb

log = logging.getLogger(__name__)

_LIST_SECONDS = 3.0


async def note_side_change(state: StateStore, name: str, flow: ReplicationFlow) -> None:
    """Store or delete the older topics of a link, if the last mirror topics of a flow are finishing.

    Raises:
        StateError: The record was not deleted.
    """
    link, is_inbound = state.links[name], flow.direction is Direction.REMOTE_TO_LOCAL
    if is_inbound and link.topic_prefix:
        return
    async with state.locked("older", name):
        is_known = state.older_topics(link) is not None
        if is_known == is_inbound:
            return
        mirrors = state.mirrors_of(name)
        others = following(mirrors, name, flow.direction)
        if is_known:
            # A mirror topic that has always led to the remote cluster never returns.
            if not any(mirror.has_left_remote for mirror in others) and not any(map(_awaits_restore, mirrors)):
                await state.write(gone=[key_of("older", name)])
            return
        has_failover = any(mirror.stop is Verb.FAILOVER for mirror in mirrors)
        if others or not (has_failover or link.auto_create_mirror_topics.enable):
            return
        try:
            topics = await asyncio.wait_for(flow.destination.cluster.topic_names(), _LIST_SECONDS)
            await state.write(OlderTopics.of(link, topics))
        except (ClusterlinkError, TimeoutError) as error:
            # A failover must not wait for this. Automatic mirroring lists them when the failback begins.
            log.warning("link %s cannot store which topics the local cluster has: %r", name, error)


def _awaits_restore(mirror: MirrorTopic) -> bool:
    return mirror.is_failed_over and mirror.direction is Direction.REMOTE_TO_LOCAL and not mirror.renamed
