"""Find out which batch size the leaders of a topic accept, without writing anything.

A changed setting reaches each broker some time after it becomes readable. A broker checks the size
of a batch before its checksum. So a batch with a wrong checksum shows which limit the leader
applies: the error is MESSAGE_TOO_LARGE if the batch is too large, and CORRUPT_MESSAGE otherwise.
The batch is never written.
"""

import asyncio
import struct
from collections.abc import Mapping
from contextlib import closing

from clusterlink_engine.wire.cluster import Cluster, as_many
from clusterlink_engine.wire.connection import choose_version
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_engine.wire.protocol import produce
from clusterlink_engine.wire.records.batch import crc32c

# Fields before the part that the checksum covers: base offset, length, leader epoch, magic and
# checksum (KIP-98).
_BEFORE = struct.Struct(">qiibI")
# Attributes, last offset delta, first and last timestamp, producer id, epoch and sequence, and
# number of records.
_COVERED = struct.Struct(">hiqqqhii")
_LENGTH_FROM = 12  # The length field does not count the fields up to itself.

_TIMEOUT_MS = 10_000


async def refuses_size(cluster: Cluster, topic: TopicInfo, size: int) -> Mapping[int, bool]:
    """Return for each partition whether its leader rejects batches of a size.

    Args:
        cluster: Cluster to test. The engine needs the WRITE permission on the topic.
        topic: Current metadata of the topic.
        size: Size of the batch in bytes, at least 61.

    Raises:
        BrokerRefusedError: A partition has no leader, or the leader returned a different error.
        KafkaError: A request failed.
    """
    by_leader: dict[int, list[int]] = {}
    for index, partition in topic.partitions.items():
        if partition.leader < 0:
            raise broker_error(
                Code.LEADER_NOT_AVAILABLE, f"Testing the size limit of {topic.name}-{index}", cluster.side
            )
        by_leader.setdefault(partition.leader, []).append(index)
    responses = await asyncio.gather(*(_ask(cluster, node, topic, found, size) for node, found in by_leader.items()))
    return {index: is_refused for response in responses for index, is_refused in response.items()}


async def _ask(cluster: Cluster, node: int, topic: TopicInfo, indexes: list[int], size: int) -> dict[int, bool]:
    batch = memoryview(_damaged(size))
    wanted = [produce.ProducePartition(topic.name, topic.topic_id, index, batch) for index in indexes]
    with closing(await cluster.open(node)) as connection:
        version = choose_version(connection, produce.API_KEY, produce.LOWEST, produce.HIGHEST)
        await connection.drain()
        buffers = produce.encode(version, wanted, timeout_ms=_TIMEOUT_MS)
        body = await connection.send(produce.API_KEY, version, buffers, flexible=True)
        try:
            response = produce.decode(version, body, len(wanted))
        except Exception as error:
            raise connection.violated(f"sent an undecodable Produce response ({error})") from error
    found: dict[int, bool] = {}
    for entry in response.partitions:
        if entry.error not in (Code.MESSAGE_TOO_LARGE, Code.CORRUPT_MESSAGE):
            raise broker_error(entry.error, f"Testing the size limit of {topic.name}-{entry.partition}", cluster.side)
        found[entry.partition] = entry.error == Code.MESSAGE_TOO_LARGE
    as_many(cluster, "Produce", list(found), len(indexes))
    return found


def _damaged(size: int) -> bytes:
    """Create a batch of this size with a wrong checksum."""
    covered = _COVERED.pack(0, 0, 0, 0, -1, -1, -1, 1).ljust(size - _BEFORE.size, b"\0")
    return _BEFORE.pack(0, size - _LENGTH_FROM, -1, 2, crc32c(covered) ^ 0xFFFFFFFF) + covered
