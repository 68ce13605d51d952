"""Store which source topics are older than a link that starts at `latest`. See `model.start_offsets`."""

import asyncio
import logging
from contextlib import closing

from clusterlink_engine.base.errors import ClusterlinkError
from clusterlink_engine.model.active_side import OlderTopics
from clusterlink_engine.model.links import LATEST, Link
from clusterlink_engine.model.start_offsets import older_sources
from clusterlink_engine.runtime.link import open_remote
from clusterlink_engine.state.records import key_of
from clusterlink_engine.state.store import StateStore

log = logging.getLogger(__name__)

_AGAIN_SECONDS = 30.0


async def list_older(link: Link) -> OlderTopics:
    """Return the record for the topics that the remote cluster has now.

    Raises:
        KafkaError: The cluster does not respond.
    """
    with closing(open_remote(link.remote, link.config)) as cluster:
        topics = await cluster.topics(await cluster.topic_names())
    return older_sources(link, ((name, topic.topic_id, len(topic.partitions)) for name, topic in topics.items()))


async def add_missing(state: StateStore) -> None:
    """Store the record for each link that lacks it, as soon as its cluster responds. See `model.migrations`."""

    async def add(link: Link) -> None:
        try:
            record = await list_older(link)
            changes = {key_of("older", record.name): record}
            await state.transact(lambda: changes if state.links.get(link.name) == link else {})
        except ClusterlinkError as error:
            log.info("link %s cannot store yet which source topics are older than it: %s", link.name, error)

    while links := [
        link for link in state.links.values() if link.mirror_start_offset == LATEST and not state.older_sources(link)
    ]:
        await asyncio.gather(*(add(link) for link in links if link.has_made_contact and not link.paused))
        await asyncio.sleep(_AGAIN_SECONDS)
