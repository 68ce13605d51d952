"""Store which cluster of a link is active, before applications can move there. See `model.active_side`."""

import asyncio
import logging

from clusterlink_engine.base.errors import ClusterlinkError
from clusterlink_engine.model.active_side import OlderTopics, following
from clusterlink_engine.model.links import Direction
from clusterlink_engine.runtime.flow import ReplicationFlow
from clusterlink_engine.state.records import key_of
from clusterlink_engine.state.store import StateStore

log = logging.getLogger(__name__)

_LIST_SECONDS = 3.0


async def note_side_change(state: StateStore, name: str, flow: ReplicationFlow) -> None:
    """Store or delete the older topics of a link, if the last mirror topics of a flow are finishing.

    Raises:
        StateError: The record was not deleted.
    """
    link, is_inbound = state.links[name], flow.direction is Direction.REMOTE_TO_LOCAL
    if is_inbound and (link.topic_prefix or not link.auto_create_mirror_topics.enable):
        return
    async with state.locked("older", name):
        is_known = state.older_topics(link) is not None
        if is_known == is_inbound or following(state.mirrors.values(), name, flow.direction):
            return
        if is_known:
            await state.write(gone=[key_of("older", name)])
            return
        try:
            topics = await asyncio.wait_for(flow.destination.cluster.topic_names(), _LIST_SECONDS)
            await state.write(OlderTopics.of(link, topics))
        except (ClusterlinkError, TimeoutError) as error:
            # A failover must not wait for this. Automatic mirroring lists them when the failback begins.
            log.warning("link %s cannot store which topics the local cluster has: %r", name, error)
