"""Information about the log directories of brokers."""

from collections import Counter
from collections.abc import Collection
from typing import Any

from kafka.protocol.admin import DescribeLogDirsRequest, DescribeLogDirsResponse

from clusterlink_engine.admin.brokers import broker_settings
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.model.disks import Disk
from clusterlink_engine.model.numbers import whole_number
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.protocol.types import TopicPartition, by_topic

_VERSIONS = (1, 4)  # API key 35, KIP-113

_INTERVAL = "log.flush.start.offset.checkpoint.interval.ms"
_DEFAULT_INTERVAL_MS = 60_000
# A longer interval is limited to this, because a partition has to wait for it.
_LONGEST_INTERVAL_MS = 3_600_000

# Additional time, because a broker may be late.
_MARGIN_SECONDS = 2.0


async def log_start_interval(cluster: Cluster, node: int) -> float:
    """Return the seconds after which a broker has written every log start to disk. Default to Kafka's default."""
    try:
        settings = await broker_settings(cluster, node, [_INTERVAL]) or {}
    except KafkaError:
        settings = {}
    interval = whole_number(settings.get(_INTERVAL), _DEFAULT_INTERVAL_MS)
    return min(max(interval, 0), _LONGEST_INTERVAL_MS) / 1000 + _MARGIN_SECONDS


async def log_sizes(cluster: Cluster, node: int, topic: str, partitions: Collection[int]) -> dict[int, int] | None:
    """Return the log size of partitions on a broker in bytes. Logs that the broker does not have are omitted.

    Returns:
        None if the engine has no DESCRIBE permission on the cluster, or the broker does not offer the request.

    Raises:
        KafkaError: The request failed.
    """
    logs = await partition_sizes(cluster, node, [(topic, index) for index in sorted(partitions)])
    return None if logs is None else {index: size for (_, index), size in logs.items()}


async def partition_sizes(
    cluster: Cluster, node: int, partitions: Collection[TopicPartition]
) -> dict[TopicPartition, int] | None:
    """Return the same as `log_sizes`, for partitions of any topics."""
    topic_class = DescribeLogDirsRequest.DescribableLogDirTopic
    topics = [topic_class(topic=name, partitions=indexes) for name, indexes in by_topic(partitions).items()]
    logs = await _logs(cluster, node, topics)
    return None if logs is None else {key: logs[key] for key in partitions if key in logs}


async def topic_sizes(cluster: Cluster, node: int) -> dict[str, int] | None:
    """Return the bytes that a broker has of each topic. See `log_sizes` for None and for errors."""
    logs = await _logs(cluster, node, None)
    if logs is None:
        return None
    sizes: Counter[str] = Counter()
    for (name, _), size in logs.items():
        sizes[name] += size
    return sizes


async def disks(cluster: Cluster, node: int, *, with_partitions: bool = False) -> list[Disk]:
    """Return the disks of a broker. Empty without DESCRIBE on the cluster, or if it does not report their space (KIP-827).

    Raises:
        KafkaError: The request failed.
    """
    return await _disks(cluster, node, None if with_partitions else [])


async def free_bytes(cluster: Cluster, node: int, key: TopicPartition) -> int | None:
    """Return the free space of the disk on which a broker has a partition, or of its fullest one if it has none.

    Returns:
        None if the engine has no DESCRIBE permission on the cluster, or the broker does not report it (KIP-827).

    Raises:
        KafkaError: The request failed.
    """
    topic = DescribeLogDirsRequest.DescribableLogDirTopic(topic=key[0], partitions=[key[1]])
    found = await _disks(cluster, node, [topic])
    return min((disk.free for disk in [disk for disk in found if disk.partitions] or found), default=None)


async def _disks(cluster: Cluster, node: int, topics: list[Any] | None) -> list[Disk]:
    def read(response: Any) -> list[Disk]:
        return [
            Disk(
                node,
                int(disk.usable_bytes),
                int(disk.total_bytes),
                {(topic.name, int(each.partition_index)) for topic in disk.topics for each in topic.partitions},
            )
            for disk in response.results
            if disk.usable_bytes >= 0
        ]

    if not await cluster.offers(node, DescribeLogDirsRequest.API_KEY):
        return []
    found: list[Disk] = await cluster.call(
        node, DescribeLogDirsRequest(topics=topics), DescribeLogDirsResponse, _VERSIONS, use=read
    )
    return found


async def _logs(cluster: Cluster, node: int, topics: list[Any] | None) -> dict[tuple[str, int], int] | None:
    """Return the log sizes by topic and partition, for some topics or for all (None)."""

    def read(response: Any) -> dict[tuple[str, int], int] | None:
        # Before version 3, a response without directories means that the permission is missing.
        if response.error_code == Code.CLUSTER_AUTHORIZATION_FAILED or not (response.error_code or response.results):
            return None
        if response.error_code:
            raise broker_error(response.error_code, f"DescribeLogDirs of broker {node}", cluster.side)
        sizes: Counter[tuple[str, int]] = Counter()
        for directory in response.results:
            for found in directory.topics:
                for partition in found.partitions:
                    sizes[found.name, partition.partition_index] += partition.partition_size
        return sizes

    if not await cluster.offers(node, DescribeLogDirsRequest.API_KEY):
        return None
    request = DescribeLogDirsRequest(topics=topics)
    logs: dict[tuple[str, int], int] | None = await cluster.call(
        node, request, DescribeLogDirsResponse, _VERSIONS, use=read
    )
    return logs
