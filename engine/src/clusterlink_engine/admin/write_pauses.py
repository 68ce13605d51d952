"""Read from the last batches of a topic when it was written. Unlike a watch, this survives a restart of the engine."""

from collections.abc import Mapping
from contextlib import aclosing
from operator import attrgetter

from clusterlink_engine.admin.log_headers import read_backward
from clusterlink_engine.admin.single_batches import LogOffset, records_jointly
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import BrokerRefusedError, ProtocolViolationError
from clusterlink_engine.core.batch_header import has_records
from clusterlink_engine.model.silence import WriteTimes
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_engine.wire.records.batch import TornBatchError, is_old

_FETCH_BYTES = 64 * 1024


async def write_times(
    cluster: Cluster, topic: TopicInfo, offsets: Mapping[int, range], since: int, max_bytes: int
) -> list[WriteTimes]:
    """Return the timestamps of the last batches of each partition, back to a time or up to `max_bytes` for each.

    Raises:
        KafkaError: A request failed.
    """

    async def of_partition(index: int) -> WriteTimes:
        async def read(offset: int) -> memoryview:
            at = LogOffset(topic.name, topic.topic_id, index, offset)
            size = min(max_bytes, _FETCH_BYTES)
            try:
                records = (await records_jointly(cluster, topic.partitions[index].leader, at, size)).records
            except BrokerRefusedError as error:
                if error.code != Code.OFFSET_OUT_OF_RANGE:
                    raise
                return memoryview(b"")  # Retention or Kafka Streams has just deleted them.
            return memoryview(b"") if is_old(records) else records

        times: list[int] = []
        first, size = offsets[index].start, 0
        async with aclosing(read_backward(read, attrgetter("header"), first, offsets[index].stop, max_bytes)) as found:
            async for headers in found:
                size += sum(header.size for header in headers)
                times += [header.max_timestamp for header in headers if has_records(header)]
                if times and times[-1] < since:
                    return WriteTimes(times, is_complete=True)
        return WriteTimes(times, is_complete=size < max_bytes)

    try:
        return await all_of(map(of_partition, offsets))
    except TornBatchError as error:
        raise ProtocolViolationError(f"In {topic.name}, {error}.", side=cluster.side) from error
