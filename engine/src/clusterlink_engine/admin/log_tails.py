"""Find out from batch headers what the end of a log consists of, independently of the data path."""

from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import aclosing, closing

from clusterlink_engine.admin.single_batches import LogOffset, records_at, records_jointly
from clusterlink_engine.base.errors import BrokerRefusedError
from clusterlink_engine.core.batch_header import BatchHeader, has_records
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_engine.wire.records import batch

_FETCH_BYTES, _BATCH_BYTES = 1024 * 1024, 16 * 1024


async def headers_between(cluster: Cluster, node: int, at: LogOffset, end: int) -> AsyncGenerator[BatchHeader, None]:
    """Yield the headers of the batches from an offset up to `end`, or up to the high watermark if that is lower.

    Raises:
        KafkaError: A request failed.
    """
    with closing(await cluster.open(node)) as connection:
        while at.offset < end:
            try:
                found = batch.split((await records_at(connection, at, _FETCH_BYTES)).records)
            except batch.TornBatchError as error:
                raise connection.violated(f"sent damaged records ({error})") from error
            if not found or found[-1].header.last_offset < at.offset:
                return
            for header in (each.header for each in found if each.header.base_offset < end):
                yield header
            at = at._replace(offset=found[-1].header.last_offset + 1)


async def written_between(
    cluster: Cluster, topic: TopicInfo, before: Mapping[int, int], ends: Mapping[int, int]
) -> bool:
    """Return whether a topic has got anything but transaction markers between two readings of its log ends.

    Raises:
        KafkaError: A request failed.
    """
    for index, end in ends.items():
        if (offset := before.get(index, 0)) < end:
            at = LogOffset(topic.name, topic.topic_id, index, offset)
            try:
                async with aclosing(headers_between(cluster, topic.partitions[index].leader, at, end)) as headers:
                    async for header in headers:
                        if has_records(header):
                            return True
                        offset = header.last_offset + 1
            except BrokerRefusedError:
                return True
            if offset < end:  # The rest is not replicated yet.
                return True
    return False


async def own_end(cluster: Cluster, node: int, at: LogOffset, end: int, is_own: Callable[[BatchHeader], bool]) -> int:
    """Return the offset between `at` and `end` at which the batches of other clients begin. No own batch may follow them.

    This takes one request if there are none, and a binary search otherwise.

    Raises:
        KafkaError: A request failed.
    """
    low, offset = at.offset, end - 1
    while low < end:
        try:
            header = batch.peek(
                (await records_jointly(cluster, node, at._replace(offset=offset), _BATCH_BYTES)).records
            )
            if header is None:  # It is not replicated yet.
                raise broker_error(Code.LEADER_NOT_AVAILABLE, f"Fetch of {at.topic}-{at.partition}", cluster.side)
            is_below = is_own(header)
        except BrokerRefusedError as error:
            if error.code != Code.OFFSET_OUT_OF_RANGE:
                raise
            is_below = True  # It is below the log start.
        low, end = (offset + 1, end) if is_below else (low, offset)
        offset = (low + end) // 2
    return end
