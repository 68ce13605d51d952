"""A writer of transactions that needs little CPU time, because it writes the commit markers itself.

Transactional clients and their coordinator need more than a core for 1,000 commits per second, and a broker that
has just started does not reach that rate. This writer leaves the same batches and markers in the source's log
without them. All partitions commit at the same time, and no two transactions of a partition overlap.
"""

import asyncio
import time
from typing import Any

from kafka.protocol.producer.transaction import WriteTxnMarkersRequest
from kafka.record.default_records import DefaultRecordBatchBuilder

from benchmarks.baseline import Topic
from benchmarks.clusters import Topics
from benchmarks.writing import SENT
from clusterlink_engine.admin.own_producer import init_producer_id
from clusterlink_engine.wire.protocol import produce, write_txn_markers
from clusterlink_engine.wire.protocol.primitives import compact_string

BROKER_SETTINGS = {"transaction.partition.verification.enable": False}
"""Settings with which a broker accepts transactions that no coordinator knows (KIP-890)."""

# From version 12 on, a broker asks the coordinator in any case.
_PRODUCE_VERSION = 9


def write_transactions(
    bootstrap: str, topics: Topics, commits: float, seconds: float, value_bytes: int, records: int
) -> int:
    """Commit transactions at a steady rate, each with some records in one partition, and return their number.

    The writer does not wait for responses. So a slow broker raises the latency, and does not lower the rate.
    """
    (name,) = topics
    return asyncio.run(_write(Topic(bootstrap, name), commits, seconds, value_bytes, records))


async def _write(topic: Topic, commits: float, seconds: float, value_bytes: int, records: int) -> int:
    connection = await topic.open()
    producer_id = await init_producer_id(topic.cluster)
    commit = _commit_request(topic, producer_id)
    interval = len(topic.partitions) / commits
    responses, began = [], time.monotonic()
    for number in range(round(seconds / interval)):
        due = began + number * interval
        await asyncio.sleep(due - time.monotonic())
        value = SENT.pack(int(due * 1e9)).ljust(value_bytes, b".")
        body = _produce_request(topic, _batch(producer_id, number * records, [value] * records))
        appended = connection.send(produce.API_KEY, _PRODUCE_VERSION, body, flexible=True)
        committed = connection.send(write_txn_markers.API_KEY, write_txn_markers.HIGHEST, [commit], flexible=True)
        responses.append((appended, committed))
    keys = [(topic.name, index) for index in topic.partitions]
    for appended, committed in responses:
        codes = [entry.error for entry in produce.decode(_PRODUCE_VERSION, await appended, len(keys)).partitions]
        codes += write_txn_markers.decode(await committed, keys).values()
        assert not any(codes), f"the source refused a transaction with the error codes {codes}"
    connection.close()
    return len(responses) * len(keys)


def _batch(producer_id: int, sequence: int, values: list[bytes]) -> memoryview:
    builder: Any = DefaultRecordBatchBuilder(
        magic=2,
        compression_type=0,
        is_transactional=True,
        producer_id=producer_id,
        producer_epoch=0,
        base_sequence=sequence,
        batch_size=1 << 20,
    )
    for offset, value in enumerate(values):
        builder.append(offset, None, None, value, [])
    return memoryview(builder.build())


def _produce_request(topic: Topic, batch: memoryview) -> list[bytes | memoryview]:
    entries = [produce.ProducePartition(topic.name, topic.topic_id, index, batch) for index in topic.partitions]
    head, *rest = produce.encode(_PRODUCE_VERSION, entries, timeout_ms=30_000)
    # The first byte says that there is no transactional id, but transactional batches need one.
    return [compact_string(topic.name), head[1:], *rest]


def _commit_request(topic: Topic, producer_id: int) -> bytes:
    marker_class = WriteTxnMarkersRequest.WritableTxnMarker
    partitions = marker_class.WritableTxnMarkerTopic(name=topic.name, partition_indexes=topic.partitions)
    marker = marker_class(
        producer_id=producer_id, producer_epoch=0, transaction_result=True, topics=[partitions], coordinator_epoch=0
    )
    return bytes(WriteTxnMarkersRequest(markers=[marker]).encode(version=write_txn_markers.HIGHEST))
