"""Compare a mirror with a source that was created again under its name, as by a failback or an undo of another engine."""

from clusterlink_engine.lifecycle.status.continuations import ClusterTopic, Continuations
from clusterlink_engine.model.continuation import Continuation
from clusterlink_engine.model.mirrors import MirrorTopic


async def compare_with_new_source(
    continuations: Continuations, mirror: MirrorTopic, own: ClusterTopic, source: ClusterTopic
) -> Continuation:
    """Compare all partitions at their ends. It raises KafkaError."""
    at_ends = dict.fromkeys(own.topic.partitions)
    found = await continuations.between(mirror, own, source, at_ends, mirror.visible_ranges)
    return found.with_new_source()._replace(begins_to_follow=not mirror.own_retention)
