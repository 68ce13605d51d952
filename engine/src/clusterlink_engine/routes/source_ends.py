"""Read where the source topics of a route end."""

import asyncio
from collections.abc import Collection, Sequence
from contextlib import suppress

from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import FailedPreconditionError, KafkaError, Side
from clusterlink_engine.model.failovers import Ends
from clusterlink_engine.model.gateway_reports import ALL_PARTITIONS
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.routes import Route
from clusterlink_engine.routes.stage import RouteParts
from clusterlink_engine.runtime.flow import ReplicationFlow
from clusterlink_engine.wire.metadata import NO_TOPIC_ID, TopicInfo
from clusterlink_engine.wire.protocol.types import TopicPartition

# Time for which the ends from one broker wait for those from the others.
_GATHER_SECONDS = 0.25


async def _source_of(flow: ReplicationFlow, mirror: MirrorTopic) -> TopicInfo:
    topic = await flow.source.topics.find(mirror.source_topic)
    if topic is None or mirror.source_topic_id not in (NO_TOPIC_ID, topic.topic_id):
        raise FailedPreconditionError(f'The source topic "{mirror.source_topic}" was deleted or re-created.')
    return topic


async def read(flow: ReplicationFlow, mirrors: Sequence[MirrorTopic]) -> Ends:
    """Return the high watermarks of the sources of mirror topics.

    Raises:
        FailedPreconditionError: A source topic was deleted or re-created.
        KafkaError: The cluster does not respond.
    """

    async def of_mirror(mirror: MirrorTopic) -> dict[int, int]:
        return await flow.source.topics.log_ends(await _source_of(flow, mirror))

    return dict(zip((mirror.name for mirror in mirrors), await all_of(map(of_mirror, mirrors)), strict=True))


async def of_route(parts: RouteParts, name: str, generation: int, topics: Collection[str] = ()) -> Ends:
    """Return the high watermarks of some topics of a route on the remote cluster, or of all.

    Raises:
        RequestError: The route does not lead there in this generation, or see `read`.
        KafkaError: The cluster does not respond.
    """
    return await read(*_inbound(parts, on_remote(parts, name, generation), topics))


async def of_partitions(
    parts: RouteParts, name: str, generation: int, partitions: Collection[TopicPartition]
) -> tuple[Ends, list[TopicPartition]]:
    """Return the log ends of some partitions of a route on the remote cluster, and the partitions that were not read.

    Several commits can share a call, so a partition that fails or is slow does not keep back the others.

    Raises:
        RequestError: The route does not lead there in this generation.
    """
    unread: dict[str, set[int]] = {}
    for topic, index in partitions:
        unread.setdefault(topic, set()).add(index)
    flow, mirrors = _inbound(parts, on_remote(parts, name, generation), unread)
    ends: dict[str, dict[int, int]] = {mirror.name: {} for mirror in mirrors}

    async def of_leader(mirror: MirrorTopic, source: TopicInfo, node: int) -> None:
        found = await flow.source.topics.log_ends_at(node, source)
        for index in found.keys() & unread[mirror.name]:
            ends[mirror.name][index] = found[index]
            unread[mirror.name].remove(index)
            if limit.when() is None:
                limit.reschedule(asyncio.get_running_loop().time() + _GATHER_SECONDS)

    async def of_mirror(mirror: MirrorTopic) -> None:
        with suppress(KafkaError, FailedPreconditionError):  # The state of the mirror topic shows the cause.
            source, wanted = await _source_of(flow, mirror), unread[mirror.name]
            if ALL_PARTITIONS in wanted:
                wanted.remove(ALL_PARTITIONS)
                wanted.update(source.partitions)
            leaders = {source.partitions[index].leader for index in wanted & source.partitions.keys()}
            await all_of(of_leader(mirror, source, node) for node in leaders if node >= 0)

    with suppress(TimeoutError):
        async with asyncio.timeout(None) as limit:
            await all_of(map(of_mirror, mirrors))
    return ends, [(topic, index) for topic in ends for index in unread[topic]]


def _inbound(parts: RouteParts, route: Route, topics: Collection[str]) -> tuple[ReplicationFlow, list[MirrorTopic]]:
    mirrors = [
        mirror for mirror in route.mirrors_among(parts.state.mirrors.values()) if not topics or mirror.name in topics
    ]
    inbound = [mirror for mirror in mirrors if mirror.direction is Direction.REMOTE_TO_LOCAL]
    return parts.flow_from(route, Side.REMOTE), inbound


def on_remote(parts: RouteParts, name: str, generation: int) -> Route:
    """Return a route, or raise RequestError unless it leads to the remote cluster in this generation."""
    route = parts.state.route(name, "route")
    if (route.active, route.generation) != (Side.REMOTE, generation):
        raise FailedPreconditionError(f'The route "{name}" has moved on from the generation {generation}.')
    return route
