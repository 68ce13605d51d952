"""The limits that a broker sets for any copier with equal offsets: its rate for fillers, and for transactions."""

import asyncio
import time
from collections import deque

from benchmarks import subprocess_jobs
from benchmarks.baseline import Topic, write
from clusterlink_engine.admin.own_producer import init_producer_id
from clusterlink_engine.admin.single_batches import LogOffset
from clusterlink_engine.replication.chain_requests import ChainRequests, Response
from clusterlink_engine.wire.protocol import produce, write_txn_markers
from clusterlink_engine.wire.records.batch import split
from clusterlink_engine.wire.records.record import tombstones

_FILLERS, _WINDOW = 100_000, 256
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
    """Write a prepared batch, its marker and a Fetch that waits for it to one partition, in a chain. Return the rate."""
    return subprocess_jobs.call(_transactions, bootstrap, topic, batch, seconds)


def _transactions(bootstrap: str, name: str, batch: bytes, seconds: float) -> float:
    async def measure() -> float:
        topic = Topic(bootstrap, name)
        connection = await topic.open()
        requests = ChainRequests(connection, LogOffset(name, topic.topic_id, 0, 0), 30.0)
        entry = produce.ProducePartition(name, topic.topic_id, 0, memoryview(batch))
        marker = write_txn_markers.Marker(await init_producer_id(topic.cluster), 0, 0, ((name, 0),))
        records = split(memoryview(batch))[0].header.records
        awaited: deque[Response] = deque()
        began, sent = time.monotonic(), 0
        while time.monotonic() - began < seconds:
            while len(awaited) < _WINDOW:
                requests.batches([entry])
                requests.markers(marker, 1)
                awaited.append(requests.guard(sent * (records + 1) + records, 1))
                sent += 1
            connection.flush()
            assert requests.read(await awaited.popleft())[1]
        return (sent - len(awaited)) / (time.monotonic() - began)

    return asyncio.run(measure())
