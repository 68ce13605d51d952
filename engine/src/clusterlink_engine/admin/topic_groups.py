"""Read the offsets that all consumer groups have on one topic."""

from collections.abc import Collection, Mapping
from math import inf
from typing import Any

from clusterlink_engine.admin.consumer_groups import list_groups
from clusterlink_engine.admin.group_offsets import Committed, fetch_offsets
from clusterlink_engine.admin.joint_requests import jointly
from clusterlink_engine.admin.loading import when_loaded
from clusterlink_engine.base.errors import ClusterUnavailableError, KafkaError
from clusterlink_engine.model.names import OFFSETS_TOPIC
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import broker_error

# Time to wait for group coordinators that are still loading. The caller of a command waits, too.
_LOADING_SECONDS = 15.0


async def committed_offsets(
    cluster: Cluster, topic: str, *, with_undecided: bool = True
) -> dict[str, dict[int, Committed]]:
    """Return the committed offsets on a topic, by group and partition.

    An offset that a transaction is changing is UNDECIDED, or without `with_undecided` the last committed one.
    Groups that the engine may not read are omitted. A broker that has just started loads its groups first, so
    the requests are repeated for a while.

    Raises:
        KafkaError: The cluster does not respond, or a retry may succeed, for example because a group
            coordinator is still loading.
    """
    requests = jointly(_committed_offsets, cluster, with_undecided, most=inf)
    return await when_loaded(lambda: requests.ask(topic, None), _LOADING_SECONDS)


async def _committed_offsets(
    cluster: Cluster,
    with_undecided: bool,
    topics: Collection[str],
) -> dict[str, dict[str, dict[int, Committed]]]:
    found: dict[str, dict[str, dict[int, Committed]]] = {topic: {} for topic in topics}
    offsets_topic = (await cluster.topics([OFFSETS_TOPIC])).get(OFFSETS_TOPIC)
    lost = [info for info in offsets_topic.partitions.values() if info.leader < 0] if offsets_topic is not None else []
    if lost:  # No broker lists the groups that are stored there.
        raise ClusterUnavailableError(
            f"The offsets of some groups cannot be read, because {len(lost)} partitions of {OFFSETS_TOPIC} on the "
            f"{cluster.side} cluster have no leader. Start the brokers that are missing, and try again.",
            side=cluster.side,
        )
    for node in (await cluster.metadata([])).brokers:
        groups = await list_groups(cluster, node)
        offsets, refusals = await fetch_offsets(cluster, node, groups, topics, with_undecided=with_undecided)
        for error in retriable_errors(refusals, "Reading the offsets of consumer groups", cluster):
            raise error
        for group, committed in offsets.items():
            for (topic, index), value in committed.items():
                found[topic].setdefault(group, {})[index] = value
    return found


def retriable_errors(codes: Mapping[Any, int], what: str, cluster: Cluster) -> list[KafkaError]:
    """Return an error for each of Kafka's error codes after which a retry may succeed."""
    errors = [broker_error(code, what, cluster.side) for code in sorted(set(codes.values())) if code]
    return [error for error in errors if error.retriable]
