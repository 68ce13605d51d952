"""Read the headers of a partition's batches backward, independently of the data path."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing
from operator import attrgetter
from typing import TypeVar

from clusterlink_engine.admin.partitions import high_watermarks, log_starts
from clusterlink_engine.admin.single_batches import LogOffset, records_at
from clusterlink_engine.core.batch_header import BatchHeader
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.protocol.types import TopicPartition
from clusterlink_engine.wire.records import batch

T = TypeVar("T")

_FETCH_BYTES = 256 * 1024

# A broker reads only forward. So each stretch of offsets ends where the last one began, and is longer.
_GROWTH = 4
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
    end = top.offset if end is None else min(end, top.offset)
    connection = await cluster.open(node)

    async def read(offset: int) -> memoryview:
        return (await records_at(connection, LogOffset(name, topic.topic_id, index, offset), _FETCH_BYTES)).records

    try:
        async with aclosing(read_backward(read, attrgetter("header"), start.offset, end, max_bytes)) as stretches:
            async for headers in stretches:
                yield headers
    finally:
        connection.close()


async def read_backward(
    read: Callable[[int], Awaitable[memoryview]],
    note: Callable[[batch.Batch], T],
    start: int,
    end: int,
    max_bytes: int,
) -> AsyncGenerator[list[T], None]:
    """Yield a note on each batch between two offsets, a stretch at a time, the newest first.

    Args:
        read: Function that fetches records from an offset on.
        note: Function that returns what is kept of a batch, because a stretch can be large. It runs in a thread.
        start: Offset to stop at.
        end: Offset to begin before.
        max_bytes: Size of the batches after which it stops. The last stretch can then lack its newest batches. The
            first one is only the last batch, so it is complete.

    Raises:
        TornBatchError: A batch is damaged.
    """
    length = 1
    while end > start and max_bytes > 0:
        offset = low = max(end - length, start)
        notes: list[T] = []
        size = 0
        while offset < end and size < max_bytes:
            found = batch.split(await read(offset))
            if not found or found[-1].header.last_offset < offset:
                break  # The log ends in a gap, or a quota is exceeded.
            wanted = [each for each in found if each.header.base_offset < end]
            notes += await asyncio.to_thread(list, map(note, wanted))
            size += sum(each.header.size for each in wanted)
            low = min(low, found[0].header.base_offset)
            offset = found[-1].header.last_offset + 1
        yield notes[::-1]
        max_bytes -= size
        length *= _GROWTH
        if size:  # An empty stretch costs one fetch, however long it is.
            affordable = (end - low) * max_bytes // size
            length = max(min(length, _MAX_OFFSETS, affordable * 3 // 4), 1)
        end = low
