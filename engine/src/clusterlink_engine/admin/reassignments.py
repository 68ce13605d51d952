"""Replicas of a topic: those that Kafka is moving, and the command for another number of replicas.

The engine never moves replicas itself, because copying them can use the whole network of a cluster.
"""

import json
import shlex
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace

from kafka.protocol.admin import (
    DescribeClusterRequest,
    DescribeClusterResponse,
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
)

from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.metadata import TopicInfo

_DESCRIBE_CLUSTER = (0, 1)  # API key 60, KIP-700
_LIST_REASSIGNMENTS = (0, 0)  # API key 46, KIP-455
_LIST_TIMEOUT_MS = 10_000

# The command is in the metadata of an error. A gRPC client accepts only 8 KiB of them, and they also
# contain the message three times. This is enough for 64 partitions with three replicas.
_LONGEST_COMMAND = 4000


async def racks(cluster: Cluster) -> dict[int, str]:
    """Return the rack of each live broker by its node id. It is empty if the broker has none.

    Raises:
        KafkaError: No broker responded.
    """
    response = await cluster.call(
        -1,
        DescribeClusterRequest(include_cluster_authorized_operations=False, endpoint_type=1),
        DescribeClusterResponse,
        _DESCRIBE_CLUSTER,
    )
    return {broker.broker_id: broker.rack or "" for broker in response.brokers}


async def after_moves(cluster: Cluster, topic: TopicInfo) -> TopicInfo:
    """Return a topic with the replicas that it will have when the current reassignments are complete.

    While Kafka moves a replica, the metadata contain the old and the new one. If the engine may not
    list reassignments (DESCRIBE on the cluster), the topic is returned as it is.

    Raises:
        KafkaError: No broker responded.
    """
    topics = ListPartitionReassignmentsRequest.ListPartitionReassignmentsTopics
    request = ListPartitionReassignmentsRequest(
        timeout_ms=_LIST_TIMEOUT_MS, topics=[topics(name=topic.name, partition_indexes=sorted(topic.partitions))]
    )
    response = await cluster.call_controller(
        request, ListPartitionReassignmentsResponse, _LIST_REASSIGNMENTS, lambda reply: [reply.error_code]
    )
    leaving = {
        partition.partition_index: partition.removing_replicas
        for found in response.topics or ()
        if found.name == topic.name
        for partition in found.partitions
    }
    return replace(
        topic,
        partitions={
            index: replace(
                partition, replicas=tuple(node for node in partition.replicas if node not in leaving.get(index, ()))
            )
            for index, partition in topic.partitions.items()
        },
    )


def reassign(topic: TopicInfo, racks: Mapping[int, str], wanted: int) -> dict[int, list[int]]:
    """Return the replicas of each partition for another replication factor. As few as possible change.

    New replicas go to other racks if there are any, and are spread over the brokers. The leader
    always stays, because it has all records.

    Args:
        topic: Topic with its current replicas. Each partition has a leader.
        racks: Rack of each live broker by its node id.
        wanted: Number of replicas, from 1 to the number of live brokers.
    """
    load = Counter(node for partition in topic.partitions.values() for node in partition.replicas)
    found: dict[int, list[int]] = {}
    for index, partition in sorted(topic.partitions.items()):
        replicas = list(partition.replicas)
        while len(replicas) < wanted:
            used = {racks.get(node) for node in replicas}
            # Of equal brokers, take the one after the first replica, as Kafka does for new topics.
            added = min(
                racks.keys() - set(replicas),
                key=lambda node: (racks[node] in used, load[node], node < replicas[0], node),
            )
            load[added] += 1
            replicas.append(added)
        while len(replicas) > wanted:
            in_rack = Counter(racks.get(node) for node in replicas)
            removed = max(
                (node for node in replicas if node != partition.leader),
                key=lambda node: (node not in racks, in_rack[racks.get(node)], load[node], replicas.index(node)),
            )
            load[removed] -= 1
            replicas.remove(removed)
        found[index] = replicas
    return found


def command(topic: str, replicas: Mapping[int, Sequence[int]], bootstrap_servers: Sequence[str]) -> str:
    """Return the command that gives partitions these replicas, or "" if it is too long for an error."""
    partitions = [{"topic": topic, "partition": index, "replicas": nodes} for index, nodes in replicas.items()]
    plan = json.dumps({"version": 1, "partitions": partitions}, separators=(",", ":"))
    tool = ["kafka-reassign-partitions.sh", "--bootstrap-server", ",".join(bootstrap_servers)]
    text = f"echo {shlex.quote(plan)} | {shlex.join(tool)} --reassignment-json-file /dev/stdin --execute"
    return text if len(text) <= _LONGEST_COMMAND else ""
