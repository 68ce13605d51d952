"""Cursors as the replication has them, and a fake broker's responses to Fetch and Produce."""

import asyncio
import struct
from collections.abc import Callable
from typing import Any

from kafka.protocol.consumer.fetch import FetchRequest, FetchResponse
from kafka.protocol.consumer.offsets import (
    ListOffsetsRequest,
    ListOffsetsResponse,
    OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse,
)
from kafka.protocol.producer.produce import ProduceRequest, ProduceResponse
from kafka.record.default_records import DefaultRecordBatchBuilder
from kafka.record.util import calc_crc32c

from clusterlink_engine.base.aio import Turns
from clusterlink_engine.core.events import ProbeResult
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.encoder import Encoder
from clusterlink_engine.replication.lease import Lease, WriteGrant, now
from clusterlink_engine.replication.memory_budget import Budget
from clusterlink_engine.replication.roles import Watcher
from clusterlink_engine.wire.records.splitting import splitter
from tests.fake_broker.broker import TOPIC, TOPIC_ID, FakeBroker, Request, frame

PRODUCER_ID = 7
ABORTING = 9  # Producer id of the transactional batches.
Records = Callable[[int, int], bytes]  # of a partition at an offset


def batch(base_offset: int, records: int = 3) -> bytearray:
    """Return a record batch of a source."""
    builder: Any = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1 << 20)
    for number in range(records):
        builder.append(number, 1000 + number, b"key", b"value %d" % (base_offset + number), [])
    data = bytearray(builder.build())
    data[:8] = base_offset.to_bytes(8, "big")
    return data


def transactional_batch(base_offset: int, records: int) -> bytearray:
    """Return a record batch that belongs to a transaction of the producer `ABORTING`."""
    data = batch(base_offset, records)
    struct.pack_into(">h", data, 21, 0x10)
    struct.pack_into(">q", data, 43, ABORTING)
    struct.pack_into(">I", data, 17, calc_crc32c(bytes(data[21:])))
    return data


def cursor(index: int, *, merges: bool = False, compiled: bool = True, core: Partition | None = None) -> Cursor:
    """Return a cursor whose mirror is empty: it copies from offset 0, and each batch as it is, unless it merges tiny ones."""
    lease = Lease()
    lease.extend(now(), 3600)
    grant = WriteGrant(lease, 1, settled=True)
    made = Cursor(
        core or Partition(f"mirror-{TOPIC}-{index}", PRODUCER_ID),
        topic=f"mirror-{TOPIC}",
        topic_id=TOPIC_ID,
        index=index,
        source_topic=TOPIC,
        source_topic_id=TOPIC_ID,
        producer_id=PRODUCER_ID,
        grant=grant,
        watcher=Watcher(
            failed=lambda *_: None,
            memory_changed=lambda cursor: cursor.stored(cursor.core.memory),
            overtaken=lambda *_: None,
            warned=lambda *_: None,
        ),
        splitter=splitter(compiled=compiled),
        merges=merges,
    )
    made.probed(ProbeResult(0, 0, 0, None, None, True))
    return made


async def encode(mirrored: Cursor, budget: Budget | None = None, *, compiled: bool = True) -> None:
    """Do all the work that the encoder has for a cursor now."""
    encoder = Encoder(budget or Budget(1 << 30), Turns(), compiled=compiled)
    while await encoder.encode_next(mirrored):
        pass


def fetch_response(request: Request, records: Records, throttle_ms: int = 0, **ends: int) -> bytes:
    """Return the response of a source with these records, optionally with other log ends or an error code."""
    asked = FetchRequest.decode(request.body, version=request.version)
    topic = FetchResponse.FetchableTopicResponse
    topics = [
        topic(
            topic=entry.topic,
            topic_id=entry.topic_id,
            partitions=[
                topic.PartitionData(
                    partition_index=p.partition,
                    **{
                        "error_code": 0,
                        "high_watermark": 1000,
                        "last_stable_offset": 1000,
                        "log_start_offset": 0,
                        **ends,
                    },
                    aborted_transactions=None,
                    preferred_read_replica=-1,
                    records=bytes(records(p.partition, p.fetch_offset)),
                )
                for p in entry.partitions
            ],
        )
        for entry in asked.topics
    ]
    response = FetchResponse(throttle_time_ms=throttle_ms, error_code=0, session_id=0, responses=topics)
    return b"\0" + bytes(response.encode(version=request.version))


def source_of(records: Records) -> Callable[[FakeBroker, Request, asyncio.StreamWriter], Any]:
    """Return a handler that responds to fetches from these records, after a moment."""

    async def handle(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        await asyncio.sleep(0.01)
        writer.write(frame(request.correlation, fetch_response(request, records)))

    return handle


def produced(request: Request) -> list[tuple[int, bytes]]:
    """Return the batches in a Produce request, by partition."""
    asked = ProduceRequest.decode(request.body, version=request.version)
    return [(p.index, bytes(p.records)) for topic in asked.topic_data for p in topic.partition_data]


def produce_response(request: Request, base_offsets: dict[int, int], error: int = 0, throttle_ms: int = 0) -> bytes:
    """Return the response of a broker that has appended batches at these offsets."""
    asked = ProduceRequest.decode(request.body, version=request.version)
    topic = ProduceResponse.TopicProduceResponse
    topics = [
        topic(
            name=entry.name,
            topic_id=entry.topic_id,
            partition_responses=[
                topic.PartitionProduceResponse(
                    index=p.index,
                    error_code=error,
                    base_offset=base_offsets[p.index],
                    log_append_time_ms=-1,
                    log_start_offset=0,
                    record_errors=[],
                    error_message=None,
                )
                for p in entry.partition_data
                if p.index in base_offsets
            ],
        )
        for entry in asked.topic_data
    ]
    return b"\0" + bytes(
        ProduceResponse(responses=topics, throttle_time_ms=throttle_ms).encode(version=request.version)
    )


def offsets_response(request: Request, offsets: dict[int, int], error: int = 0) -> bytes:
    """Return the ListOffsets response of a broker with these offsets by partition. The default is 0."""
    asked = ListOffsetsRequest.decode(request.body, version=request.version)
    topic = ListOffsetsResponse.ListOffsetsTopicResponse
    topics = [
        topic(
            name=entry.name,
            partitions=[
                topic.ListOffsetsPartitionResponse(
                    partition_index=p.partition_index,
                    error_code=error,
                    timestamp=-1,
                    offset=offsets.get(p.partition_index, 0),
                    leader_epoch=-1,
                )
                for p in entry.partitions
            ],
        )
        for entry in asked.topics
    ]
    return b"\0" + bytes(ListOffsetsResponse(throttle_time_ms=0, topics=topics).encode(version=request.version))


def ends_asked(request: Request) -> dict[int, int]:
    """Return the leader epoch of each partition in a request for log ends."""
    asked = OffsetForLeaderEpochRequest.decode(request.body, version=request.version)
    return {p.partition: p.current_leader_epoch for topic in asked.topics for p in topic.partitions}


def ends_response(request: Request, ends: dict[int, int], error: int = 0) -> bytes:
    """Return the OffsetForLeaderEpoch response of a broker with these log ends by partition. The default is 0."""
    asked = OffsetForLeaderEpochRequest.decode(request.body, version=request.version)
    topic = OffsetForLeaderEpochResponse.OffsetForLeaderTopicResult
    topics = [
        topic(
            topic=entry.topic,
            partitions=[
                topic.EpochEndOffset(
                    error_code=error,
                    partition=p.partition,
                    leader_epoch=p.leader_epoch,
                    end_offset=ends.get(p.partition, 0),
                )
                for p in entry.partitions
            ],
        )
        for entry in asked.topics
    ]
    response = OffsetForLeaderEpochResponse(throttle_time_ms=0, topics=topics)
    return b"\0" + bytes(response.encode(version=request.version))
