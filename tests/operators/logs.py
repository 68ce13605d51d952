"""Read and write the topics of a cluster with single requests, which take milliseconds. Shares no code with the engine."""

from dataclasses import dataclass, field
from datetime import timedelta
from typing import NamedTuple

from kafka.record.default_records import DefaultRecordBatch, DefaultRecordBatchBuilder
from kio.schema.describe_configs.v4.request import DescribeConfigsRequest, DescribeConfigsResource
from kio.schema.fetch.v11.request import FetchPartition, FetchRequest, FetchTopic
from kio.schema.list_offsets.v5.request import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from kio.schema.metadata.v12.request import MetadataRequest
from kio.schema.produce.v8.request import PartitionProduceData, ProduceRequest, TopicProduceData

from tests.support import raw
from tests.support.calls import address_of, send
from tests.support.waiting import wait_until

_TOPIC = 2  # Kafka's type of resource.
_EARLIEST = -2
_OF_TOPIC = 1  # Kafka's source of a setting that was set for the topic.
_MAX_BYTES = 16 << 20  # More than any play writes, so that one fetch returns a whole partition.


class Record(NamedTuple):
    partition: int
    offset: int
    key: bytes | None
    value: bytes | None
    timestamp: int


@dataclass
class Log:
    """Topic on one cluster. `starts` and `ends` are by partition, and `records` are the committed ones.

    `explicit` are those of its `settings` that do not come from a default.
    """

    id: str
    settings: dict[str, str] = field(default_factory=dict)
    explicit: dict[str, str] = field(default_factory=dict)
    starts: dict[int, int] = field(default_factory=dict)
    ends: dict[int, int] = field(default_factory=dict)
    records: set[Record] = field(default_factory=set)


def read(cluster):
    """Return the users' topics of a cluster by name."""
    return wait_until(lambda: [_read(address_of(cluster))], f"the topics of {cluster.name}", pause=0.02)[0]


def _read(broker):
    """Return the topics, or fail if one of them changes meanwhile."""
    found = _topics(broker)
    logs = {name: Log(topic_id) for name, (topic_id, _) in found.items()}
    if not logs:
        return logs
    asked = [
        DescribeConfigsResource(resource_type=_TOPIC, resource_name=name, configuration_keys=None) for name in logs
    ]
    for result in send(broker, DescribeConfigsRequest(resources=tuple(asked))).results:
        assert not result.error_code, result
        log = logs[result.resource_name]
        log.settings = {entry.name: entry.value for entry in result.configs}
        log.explicit = {entry.name: entry.value for entry in result.configs if entry.config_source == _OF_TOPIC}
    _read_starts(broker, logs, {name: count for name, (_, count) in found.items()})
    _read_records(broker, logs)
    assert _topics(broker) == found
    return logs


def _topics(broker):
    """Return the id and the number of partitions of each topic."""
    response = send(broker, MetadataRequest(topics=None, include_topic_authorized_operations=False))
    return {
        topic.name: (topic.topic_id.hex, len(topic.partitions))
        for topic in response.topics
        if not topic.name.startswith("_")
    }


def _read_starts(broker, logs, counts):
    asked = tuple(
        ListOffsetsTopic(
            name=name,
            partitions=tuple(
                ListOffsetsPartition(partition_index=index, timestamp=_EARLIEST) for index in range(count)
            ),
        )
        for name, count in counts.items()
    )
    for topic in send(broker, ListOffsetsRequest(replica_id=-1, isolation_level=0, topics=asked)).topics:
        for partition in topic.partitions:
            assert not partition.error_code, topic
            logs[topic.name].starts[partition.partition_index] = partition.offset


def _read_records(broker, logs):
    places = {(name, index): start for name, log in logs.items() for index, start in log.starts.items()}
    batches = {place: [] for place in places}
    while places:  # A fetch ends at the end of a segment.
        for name, partition in _fetch(broker, places):
            place = name, partition.partition_index
            assert not partition.error_code, partition
            logs[name].ends[partition.partition_index] = partition.high_watermark
            fetched = [batch for _, batch in raw.split(partition.records or b"")]
            batches[place] += fetched
            if fetched and raw.last_offset(fetched[-1]) + 1 < partition.high_watermark:
                places[place] = raw.last_offset(fetched[-1]) + 1
            else:
                del places[place]
    for (name, index), found in batches.items():
        log = logs[name]
        log.records.update(
            Record(index, record.offset, record.key, record.value, record.timestamp)
            for batch in raw.committed(found, until=log.ends[index])
            for record in DefaultRecordBatch(bytes(batch))
            if record.offset >= log.starts[index]
        )


def _fetch(broker, places):
    asked = {}
    for (name, index), offset in places.items():
        partition = FetchPartition(partition=index, fetch_offset=offset, partition_max_bytes=_MAX_BYTES)
        asked.setdefault(name, []).append(partition)
    topics = tuple(FetchTopic(topic=name, partitions=tuple(partitions)) for name, partitions in asked.items())
    request = FetchRequest(max_wait=timedelta(), min_bytes=0, topics=topics, forgotten_topics_data=())
    return [(topic.topic, partition) for topic in send(broker, request).responses for partition in topic.partitions]


def append(cluster, topic, partition, entries, timestamp):
    """Write one batch of keys and values, and return the records that the broker has acknowledged."""
    builder = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1 << 20)
    for index, (key, value) in enumerate(entries):
        builder.append(index, timestamp, key, value, [])
    data = TopicProduceData(
        name=topic, partition_data=(PartitionProduceData(index=partition, records=bytes(builder.build())),)
    )
    request = ProduceRequest(acks=-1, timeout=timedelta(seconds=30), topic_data=(data,))
    (response,) = send(address_of(cluster), request).responses[0].partition_responses
    if response.error_code:
        return []
    if response.log_append_time is not None:
        timestamp = round(response.log_append_time.timestamp() * 1000)
    return [
        Record(partition, response.base_offset + index, key, value, timestamp)
        for index, (key, value) in enumerate(entries)
    ]
