"""Find out which batch size the leaders of a topic accept, without writing anything.

A changed setting reaches each broker some time after it becomes readable. A broker checks the size
of a batch before its checksum. So a batch with a wrong checksum shows which limit the leader
applies: the error is MESSAGE_TOO_LARGE if the batch is too large, and CORRUPT_MESSAGE otherwise.
The batch is never written.
"""

import asyncio
import struct
from collections.abc import Mapping, Sequence
from contextlib import closing

from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.wire.cluster import Cluster, as_many
from clusterlink_engine.wire.connection import choose_version
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_engine.wire.protocol import produce
from clusterlink_engine.wire.protocol.types import TopicPartition
from clusterlink_engine.wire.records.batch import crc32c

# Fields before the part that the checksum covers: base offset, length, leader epoch, magic and
# checksum (KIP-98).
_BEFORE = struct.Struct(">qiibI")
# Attributes, last offset delta, first and last timestamp, producer id, epoch and sequence, and
# number of records.
_COVERED = struct.Struct(">hiqqqhii")
_LENGTH_FROM = 12  # The length field does not count the fields up to itself.

_TIMEOUT_MS = 10_000


async def refuses_size(
    cluster: Cluster, tests: Mapping[str, tuple[TopicInfo, int]]
) -> dict[str, Mapping[int, bool] | KafkaError]:
    """Return for each partition of some topics whether its leader rejects batches of a size, or the error of a topic.

    Args:
        cluster: Cluster to test. The engine needs the WRITE permission on the topics.
        tests: By name, the current metadata of a topic and the size of the batch in bytes, at least 61.

    Raises:
        KafkaError: A request failed.
    """
    by_leader: dict[int, list[produce.ProducePartition]] = {}
    codes: dict[TopicPartition, int] = {}
    for topic, size in tests.values():
        batch = memoryview(_damaged(size))
        for index, partition in topic.partitions.items():
            codes[topic.name, index] = Code.LEADER_NOT_AVAILABLE
            if partition.leader >= 0:
                wanted = produce.ProducePartition(topic.name, topic.topic_id, index, batch)
                by_leader.setdefault(partition.leader, []).append(wanted)
    for found in await asyncio.gather(*(_ask(cluster, node, wanted) for node, wanted in by_leader.items())):
        codes.update(found)
    return {name: _judge(cluster, topic, codes) for name, (topic, _) in tests.items()}


def _judge(cluster: Cluster, topic: TopicInfo, codes: Mapping[TopicPartition, int]) -> Mapping[int, bool] | KafkaError:
    for index in topic.partitions:
        if (code := codes[topic.name, index]) not in (Code.MESSAGE_TOO_LARGE, Code.CORRUPT_MESSAGE):
            return broker_error(code, f"Testing the size limit of {topic.name}-{index}", cluster.side)
    return {index: codes[topic.name, index] == Code.MESSAGE_TOO_LARGE for index in topic.partitions}


async def _ask(cluster: Cluster, node: int, wanted: Sequence[produce.ProducePartition]) -> dict[TopicPartition, int]:
    with closing(await cluster.open(node)) as connection:
        version = choose_version(connection, produce.API_KEY, produce.LOWEST, produce.HIGHEST)
        await connection.drain()
        buffers = produce.encode(version, wanted, timeout_ms=_TIMEOUT_MS)
        body = await connection.send(produce.API_KEY, version, buffers, flexible=True)
        try:
            response = produce.decode(version, body, len(wanted))
        except Exception as error:
            raise connection.violated(f"sent an undecodable Produce response ({error})") from error
    # Newer versions name a topic by its id.
    names = {key: partition.topic for partition in wanted for key in (partition.topic, partition.topic_id)}
    found = {(names.get(entry.topic, ""), entry.partition): entry.error for entry in response.partitions}
    as_many(
        cluster,
        "Produce",
        [partition for partition in wanted if (partition.topic, partition.partition) in found],
        len(wanted),
    )
    return found


def _damaged(size: int) -> bytes:
    """Create a batch of this size with a wrong checksum."""
    covered = _COVERED.pack(0, 0, 0, 0, -1, -1, -1, 1).ljust(size - _BEFORE.size, b"\0")
    return _BEFORE.pack(0, size - _LENGTH_FROM, -1, 2, crc32c(covered) ^ 0xFFFFFFFF) + covered
