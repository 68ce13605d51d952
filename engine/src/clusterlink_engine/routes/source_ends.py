"""Read where the source topics of a route end."""

from collections.abc import Collection, Sequence

from clusterlink_engine.aio import all_of
from clusterlink_engine.errors import FailedPreconditionError, Side
from clusterlink_engine.model.failovers import Ends
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.routes import Route
from clusterlink_engine.routes.stage import RouteParts
from clusterlink_engine.runtime.flow import ReplicationFlow
from clusterlink_engine.wire.metadata import NO_TOPIC_ID


async def read(flow: ReplicationFlow, mirrors: Sequence[MirrorTopic]) -> Ends:
    """Return the high watermarks of the sources of mirror topics.

    Raises:
        FailedPreconditionError: A source topic was deleted or re-created.
        KafkaError: The cluster does not respond.
    """

    async def of_mirror(mirror: MirrorTopic) -> dict[int, int]:
        topic = await flow.source.topics.find(mirror.source_topic)
        if topic is None or mirror.source_topic_id not in (NO_TOPIC_ID, topic.topic_id):
            raise FailedPreconditionError(f'The source topic "{mirror.source_topic}" was deleted or re-created.')
        return await flow.source.topics.log_ends(topic)

    return dict(zip((mirror.name for mirror in mirrors), await all_of(map(of_mirror, mirrors)), strict=True))


async def of_route(parts: RouteParts, name: str, generation: int, topics: Collection[str] = ()) -> Ends:
    """Return the high watermarks of some topics of a route on the remote cluster, or of all.

    Raises:
        RequestError: The route does not lead there in this generation, or see `read`.
        KafkaError: The cluster does not respond.
    """
    route = on_remote(parts, name, generation)
    mirrors = [
        mirror for mirror in route.mirrors_among(parts.state.mirrors.values()) if not topics or mirror.name in topics
    ]
    inbound = [mirror for mirror in mirrors if mirror.direction is Direction.REMOTE_TO_LOCAL]
    return await read(parts.flow_from(route, Side.REMOTE), inbound)


def on_remote(parts: RouteParts, name: str, generation: int) -> Route:
    """Return a route, or raise RequestError unless it leads to the remote cluster in this generation."""
    route = parts.state.route(name, "route")
    if (route.active, route.generation) != (Side.REMOTE, generation):
        raise FailedPreconditionError(f'The route "{name}" has moved on from the generation {generation}.')
    return route
