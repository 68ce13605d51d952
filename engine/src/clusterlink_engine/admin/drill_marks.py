"""Ask whether source topics are in a drill of another engine, as in the middle of a chain of clusters."""

from collections.abc import Collection, Iterable, Mapping

from clusterlink_engine.admin.brokers import TOPIC, by_name, described
from clusterlink_engine.admin.joint_requests import jointly
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import BrokerRefusedError
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.topic_settings import FORCED, has_drill_mark, is_chained
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error

ANY_BROKER = -1


async def marks_of(cluster: Cluster, topic: str, node: int = ANY_BROKER) -> Mapping[str, str]:
    """Return the settings that mark a topic as a mirror, or as in a drill. A topic that is gone has none.

    Raises:
        KafkaError: The broker does not respond, or rejects the request.
    """
    return await jointly(_marks_at, cluster, node).ask(topic, None)


async def sources_in_drill(cluster: Cluster, mirrors: Iterable[MirrorTopic]) -> set[str]:
    """Return the source topics that are in a drill. Only those of a chain are asked about. It raises KafkaError."""
    names = [mirror.source_topic for mirror in mirrors if is_chained(mirror.desired)]
    marks = await all_of(marks_of(cluster, name) for name in names)
    return {name for name, settings in zip(names, marks, strict=True) if has_drill_mark(settings)}


async def _marks_at(
    cluster: Cluster, node: int, topics: Collection[str]
) -> dict[str, Mapping[str, str] | BrokerRefusedError]:
    what = "Reading the settings of source topics"
    results = await described(cluster, node, TOPIC, topics, FORCED.keys())
    marks: dict[str, Mapping[str, str] | BrokerRefusedError] = {}
    for topic, result in by_name(cluster, what, results, topics).items():
        if result.error_code in (Code.NONE, Code.UNKNOWN_TOPIC_OR_PARTITION):
            marks[topic] = {entry.name: entry.value for entry in result.configs if entry.value is not None}
        else:
            marks[topic] = broker_error(result.error_code, what, cluster.side, result.error_message)
    return marks
