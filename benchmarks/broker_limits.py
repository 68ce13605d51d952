"""The limits that a broker sets for any copier with equal offsets: its rate for fillers, and its round trips."""

import asyncio
import time

from benchmarks import subprocess_jobs
from benchmarks.baseline import Topic, write
from clusterlink_engine.admin.own_producer import init_producer_id
from clusterlink_engine.wire.connection import choose_version
from clusterlink_engine.wire.protocol import produce, write_txn_markers
from clusterlink_engine.wire.records.record import tombstones

_FILLERS = 100_000
_KEY = bytes(range(16))


def fillers_per_second(bootstrap: str, topic: str, count: int) -> float:
    """Write about `count` prepared fillers to an empty topic, with a connection for each partition."""
    return subprocess_jobs.call(_fillers, bootstrap, topic, count)


def _fillers(bootstrap: str, name: str, count: int) -> float:
    async def measure() -> float:
        topic = Topic(bootstrap, name)
        connections = [await topic.open()] + [await topic.open() for _ in topic.partitions[1:]]
        each = [tombstones(0, _FILLERS, _KEY, 0).view] * max(count // _FILLERS // len(connections), 1)
        began = time.monotonic()
        await asyncio.gather(*(write(topic, connections[index], [index], {index: each}) for index in topic.partitions))
        return len(connections) * len(each) * _FILLERS / (time.monotonic() - began)

    return asyncio.run(measure())


def transactions_per_second(bootstrap: str, topic: str, batch: bytes, seconds: float) -> float:
    """Write a batch and a marker to all partitions in turn, with two prepared requests. Return the rate of one partition."""
    return subprocess_jobs.call(_transactions, bootstrap, topic, batch, seconds)


def _transactions(bootstrap: str, name: str, batch: bytes, seconds: float) -> float:
    async def measure() -> float:
        topic = Topic(bootstrap, name)
        connection = await topic.open()
        version, marker_version = (
            choose_version(connection, api.API_KEY, api.LOWEST, api.HIGHEST) for api in (produce, write_txn_markers)
        )
        keys = [(name, index) for index in topic.partitions]
        entries = [produce.ProducePartition(name, topic.topic_id, index, memoryview(batch)) for _, index in keys]
        records = produce.encode(version, entries, timeout_ms=30_000)
        marker = write_txn_markers.Marker(await init_producer_id(topic.cluster), 0, 0, tuple(keys))
        markers = [write_txn_markers.encode([marker])]
        began, count = time.monotonic(), 0
        while time.monotonic() - began < seconds:
            response = await connection.send(produce.API_KEY, version, records, flexible=True)
            assert not any(result.error for result in produce.decode(version, response, len(keys)).partitions)
            response = await connection.send(write_txn_markers.API_KEY, marker_version, markers, flexible=True)
            assert not any(write_txn_markers.decode(response, keys, len(keys)).values())
            count += 1
        return count / (time.monotonic() - began)

    return asyncio.run(measure())
