"""Metadata of a cluster, as a broker reports them: its brokers, and the topics with their leaders."""

from collections.abc import Container
from dataclasses import dataclass, field
from typing import Any
from uuid import UUID

from clusterlink_engine.wire.error_codes import Code

# Maximum number of brokers in the metadata, because each one can get several connections.
_MAX_BROKERS = 1000

NO_TOPIC_ID = "0" * 32


@dataclass(frozen=True, slots=True)
class PartitionInfo:
    """Leader of a partition (node id, or -1 if there is none), leader epoch, and node ids of its replicas and in-sync ones."""

    leader: int
    leader_epoch: int
    replicas: tuple[int, ...]
    in_sync: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True)
class TopicInfo:
    """Topic in the metadata of a cluster. `error` is Kafka's error code, or 0 if the topic exists."""

    name: str
    topic_id: str
    partitions: dict[int, PartitionInfo]
    error: int

    @property
    def replication_factor(self) -> int:
        """Lowest number of replicas of all partitions, or 0 without partitions."""
        return min((len(partition.replicas) for partition in self.partitions.values()), default=0)


@dataclass(frozen=True, slots=True)
class Metadata:
    """Metadata of a cluster, as reported by one broker.

    `controller` is the node id of the controller, or -1 if there is none. With KRaft it is a random broker. `racks` has
    the brokers that have a rack.
    """

    cluster_id: str
    brokers: dict[int, tuple[str, int]]
    topics: dict[str, TopicInfo]
    controller: int = -1
    racks: dict[int, str] = field(default_factory=dict)

    def partition(self, name: str, topic_id: str, index: int) -> PartitionInfo | None:
        """Return the metadata of a partition, or None if it is missing or the topic has a different id."""
        topic = self.topics.get(name)
        return topic.partitions.get(index) if topic is not None and topic.topic_id == topic_id else None

    def leader_of(self, name: str, topic_id: str, index: int) -> int:
        """Return the node id of a partition's leader, or -1 if there is none or the topic has a different id."""
        partition = self.partition(name, topic_id, index)
        return partition.leader if partition is not None and partition.leader in self.brokers else -1

    def follower_in(self, rack: str, partition: PartitionInfo) -> int:
        """Return the node id of an in-sync follower in a rack. Return -1 if there is none, or the leader is there."""
        if self.racks.get(partition.leader) == rack:
            return -1
        nearby = (node for node in partition.replicas if self.racks.get(node) == rack)
        return next((node for node in nearby if node in partition.in_sync), -1)

    def denies(self, name: str, topic_id: str, index: int) -> bool:
        """Return whether the broker says that a partition does not exist: its topic was deleted or re-created."""
        topic = self.topics.get(name)
        is_described = topic is not None and topic.error in (0, Code.UNKNOWN_TOPIC_OR_PARTITION)
        return is_described and self.partition(name, topic_id, index) is None


def names_of(response: Any) -> tuple[str, list[str]]:
    """Return the cluster id and the names of the topics that are not internal."""
    names = [topic.name for topic in response.topics if topic.name and not topic.is_internal and not topic.error_code]
    return response.cluster_id or "", sorted(names)


def metadata_of(response: Any, *, wanted: Container[str]) -> Metadata:
    """Convert a response of kafka-python.

    Args:
        response: Response to a metadata request.
        wanted: Names of the requested topics. All others are dropped, so that a hostile cluster cannot
            fill the memory with other topics.

    Raises:
        ValueError: There are too many brokers.
    """
    if len(response.brokers) > _MAX_BROKERS:
        raise ValueError(f"{len(response.brokers)} brokers, but at most {_MAX_BROKERS} are supported")
    return Metadata(
        cluster_id=response.cluster_id or "",
        brokers={broker.node_id: (broker.host, broker.port) for broker in response.brokers},
        topics={
            topic.name: TopicInfo(
                topic.name,
                topic_id_of(topic.topic_id),
                {
                    p.partition_index: PartitionInfo(
                        p.leader_id, p.leader_epoch, tuple(p.replica_nodes), tuple(p.isr_nodes)
                    )
                    for p in topic.partitions
                },
                topic.error_code,
            )
            for topic in response.topics
            if topic.name in wanted
        },
        controller=response.controller_id,
        racks={broker.node_id: broker.rack for broker in response.brokers if broker.rack},
    )


def topic_id_of(value: UUID | None) -> str:
    """Return a topic id in hexadecimal digits, or zeros if the message has none."""
    return value.hex if value is not None else NO_TOPIC_ID
