"""Find out whether the remote cluster of a link is the local cluster itself.

The cluster id is not sufficient, because clusters that were formatted with the same copied file have
the same id. Topic ids are, because each one is random.
"""

from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code

# Maximum number of topics to compare. The first one that both sides may describe decides.
_MAX_TOPICS = 10

# Error codes that show whether a topic exists.
_SEEN = (0, Code.UNKNOWN_TOPIC_OR_PARTITION)

HOW_TO_TELL = (
    "it has the same id as the local cluster, and the engine cannot describe any topic there to compare them. "
    "Grant its user DESCRIBE on the topics to mirror"
)


async def is_local_cluster(local: Cluster, remote: Cluster, state_topic: str) -> bool | None:
    """Return whether two clusters are the same one, or None if this cannot be determined.

    Args:
        local: The local cluster.
        remote: The cluster that may be the same.
        state_topic: Name of the engine's state topic, which exists on the local cluster.

    Raises:
        KafkaError: One of the clusters does not respond.
    """
    ours, theirs = await local.metadata([]), await remote.metadata([])
    if ours.cluster_id != theirs.cluster_id:
        return False
    if set(ours.brokers.values()) & set(theirs.brokers.values()):
        return True  # This machine uses both addresses, so they lead to the same broker.
    for name in [state_topic, *(await remote.topic_names())[:_MAX_TOPICS]]:
        there = (await remote.topics([name])).get(name)
        here = (await local.topics([name])).get(name)
        if there is None or here is None or there.error not in _SEEN or here.error not in _SEEN:
            continue
        if not there.error or not here.error:
            return (there.topic_id, there.error) == (here.topic_id, here.error)
    return None
