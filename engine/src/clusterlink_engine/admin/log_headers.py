"""Read the headers of a partition's batches backward, independently of the data path."""

from collections.abc import AsyncGenerator

from clusterlink_engine.admin.partitions import high_watermarks, log_starts
from clusterlink_engine.admin.single_batches import LogOffset, records_at
from clusterlink_engine.core.batch_header import BatchHeader
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.protocol.types import TopicPartition
from clusterlink_engine.wire.records import batch

_FETCH_BYTES = 256 * 1024

# A broker reads only forward. So each stretch of offsets ends where the last one began, and is twice as long.
_FIRST_OFFSETS = 32
_MAX_OFFSETS = 32 * 1024


async def headers_backward(
    cluster: Cluster, partition: TopicPartition, end: int | None, max_bytes: int
) -> AsyncGenerator[list[BatchHeader], None]:
    """Yield the headers of the batches below an offset, several at a time, the newest first.

    Args:
        cluster: Cluster to read from.
        partition: Partition to read.
        end: Offset to begin before. None for the high watermark.
        max_bytes: Number of bytes after which it stops.

    Raises:
        KafkaError: A request failed.
        TornBatchError: A batch is damaged.
    """
    name, index = partition
    action = f"Reading the last batches of {name}-{index}"
    topic = (await cluster.topics([name])).get(name)
    if topic is None or index not in topic.partitions or (node := topic.partitions[index].leader) < 0:
        raise broker_error(Code.LEADER_NOT_AVAILABLE, action, cluster.side)
    start, top = [(await ask(cluster, node, [partition]))[partition] for ask in (log_starts, high_watermarks)]
    if code := start.error or top.error:
        raise broker_error(code, action, cluster.side)
    end, length = top.offset if end is None else min(end, top.offset), _FIRST_OFFSETS
    connection = await cluster.open(node)
    try:
        while end > start.offset and max_bytes > 0:
            offset = low = max(end - length, start.offset)
            headers: list[BatchHeader] = []
            while offset < end and max_bytes > 0:
                fetched = await records_at(connection, LogOffset(name, topic.topic_id, index, offset), _FETCH_BYTES)
                found = [each.header for each in batch.split(fetched.records)]
                if not found or found[-1].last_offset < offset:
                    break  # The log ends in a gap, or a quota is exceeded.
                headers += [header for header in found if header.base_offset < end]
                offset, max_bytes = found[-1].last_offset + 1, max_bytes - len(fetched.records)
            yield headers[::-1]
            end, length = min([low, *(header.base_offset for header in headers[:1])]), min(2 * length, _MAX_OFFSETS)
    finally:
        connection.close()
