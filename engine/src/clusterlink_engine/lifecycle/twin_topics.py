"""Count a topic as failed over if the link has never seen it, and applications have created it again on the local cluster.

That happens to a topic that was created at the source just before its outage. Both topics then have records that the other
lacks. With a record whose copy ends at offset 0, those of the source are set aside, and a failback returns the topic.

Only the filters of a link show that two topics of one name belong to the same applications.
"""

import asyncio
from contextlib import suppress

from clusterlink_engine.base.aio import all_of, both
from clusterlink_engine.base.errors import ClusterlinkError
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.model import active_side
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.model.topic_settings import belongs_to_a_link
from clusterlink_engine.runtime.flow import ReplicationFlow
from clusterlink_engine.state.records import key_of

_LOOK_SECONDS = 5.0


async def keep_recording_twins(context: LeaderContext) -> None:
    """Call `record_twins` for all links, again and again."""

    async def try_link(name: str) -> None:
        with suppress(ClusterlinkError):  # The state of the link shows it.
            await record_twins(context, name)

    while True:
        await asyncio.sleep(_LOOK_SECONDS)
        await all_of(map(try_link, list(context.state.links)))


async def record_twins(context: LeaderContext, name: str) -> None:
    """Store a mirror topic for each such topic of a link. It raises KafkaError and StateError."""
    state = context.state
    link, runtime = state.links.get(name), context.local_worker.find(name)
    if link is None or runtime is None or runtime.error or link.topic_prefix:
        return
    older = state.older_topics(link)
    if older is None or not link.auto_create_mirror_topics.enable:
        return
    if not (left_at := active_side.left_at(state.mirrors_of(name))):
        return
    flow, managed = runtime.inbound, state.managed_topics()
    unknown = [topic for topic in await flow.destination.cluster.topic_names() if topic not in managed]
    found = await all_of(_twin(flow, name, topic, left_at) for topic in active_side.created_since(older, link, unknown))

    def changes() -> dict[str, Stored | None]:
        new = (twin for twin in found if twin is not None and twin.name not in state.mirrors)
        return {key_of("mirror", twin.name): twin for twin in new} if name in state.links else {}

    if any(found):
        await state.transact(changes)


async def _twin(flow: ReplicationFlow, link: str, name: str, left_at: int) -> MirrorTopic | None:
    local, remote = flow.destination, flow.source
    topic, source = await both(local.topics.find(name), remote.topics.find(name))
    if topic is None or source is None or not any((await remote.topics.log_ends(source)).values()):
        return None
    settings = await both(local.admin.settings_and_own(name), remote.admin.settings_and_own(name))
    if any(belongs_to_a_link(each.own) for each in settings):
        return None
    twin = MirrorTopic(
        name=name,
        link=link,
        source_topic=name,
        source_topic_id=source.topic_id,
        topic_id=topic.topic_id,
        automatic=True,
        partition_count=len(topic.partitions),
        replication_factor=len(topic.partitions[0].replicas),
    )
    return active_side.never_copied(twin, left_at)
