"""The limits for any copier: only reading all records, or only writing them.

This uses the engine's own modules for the protocol, without checking CRCs, so it measures the
minimal cost of moving the bytes through Python. It runs in its own process, so that its CPU
time can be measured.
"""

import asyncio
import resource
import struct
import time
from collections.abc import Coroutine, Iterator
from dataclasses import dataclass
from typing import Any

from benchmarks import subprocess_jobs
from clusterlink_engine.base.errors import Side
from clusterlink_engine.security.connection import Security
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection, choose_version
from clusterlink_engine.wire.protocol import fetch, produce

_PLACE = struct.Struct(">qi")
_LAST_OFFSET_DELTA = struct.Struct(">i")

# The engine's defaults.
_PARTITION_BYTES = 5 << 20
_RESPONSE_BYTES = 10 << 20

_CONNECTIONS = 2
_WINDOW = 5

Batches = dict[int, list[memoryview]]


@dataclass(frozen=True)
class Moved:
    """Number of bytes and batches that were moved, with the time and the CPU time in seconds."""

    size: int
    batches: int
    seconds: float
    cpu: float


class Topic:
    """A topic whose partitions all have the same leader."""

    def __init__(self, bootstrap: str, name: str) -> None:
        self.name = name
        self.cluster = Cluster(Side.REMOTE, bootstrap.split(","), Security())
        self.topic_id = ""
        self.partitions: list[int] = []
        self.leader = -1

    async def open(self) -> Connection:
        described = (await self.cluster.metadata([self.name])).topics[self.name]
        leaders = {info.leader for info in described.partitions.values()}
        assert len(leaders) == 1, f"the partitions of {self.name} must have one leader, not {leaders}"
        self.leader, self.topic_id = leaders.pop(), described.topic_id
        self.partitions = sorted(described.partitions)
        return await self.cluster.open(self.leader)


def cut(records: memoryview) -> Iterator[tuple[int, memoryview]]:
    """Yield each whole batch with the offset after it."""
    position = 0
    while position + 61 <= len(records):
        base, length = _PLACE.unpack_from(records, position)
        end = position + 12 + length
        if end > len(records):
            return
        (delta,) = _LAST_OFFSET_DELTA.unpack_from(records, position + 23)
        yield base + delta + 1, records[position:end]
        position = end


async def read(topic: Topic, ends: list[int], keep: Batches | None) -> tuple[int, int]:
    """Fetch all partitions up to their ends, and return the number of bytes and batches."""
    connection = await topic.open()
    version = choose_version(connection, fetch.API_KEY, fetch.LOWEST, fetch.HIGHEST)
    offsets = dict.fromkeys(topic.partitions, 0)
    total = count = 0
    while open_partitions := [p for p in topic.partitions if offsets[p] < ends[p]]:
        wanted = [
            fetch.FetchPartition(topic.name, topic.topic_id, p, offsets[p], _PARTITION_BYTES) for p in open_partitions
        ]
        body = fetch.encode(version, wanted, max_wait_ms=500, min_bytes=1, max_bytes=_RESPONSE_BYTES)
        most = fetch.largest_response(_RESPONSE_BYTES)
        frame = await connection.send(fetch.API_KEY, version, [body], flexible=True, most=most)
        response = fetch.decode(version, frame, len(wanted))
        assert response.error == 0, f"fetch: error {response.error}"
        for entry in response.partitions:
            assert entry.error == 0, f"fetch of partition {entry.partition}: error {entry.error}"
            for following, batch in cut(entry.records):
                offsets[entry.partition] = following
                total += len(batch)
                count += 1
                if keep is not None:
                    keep[entry.partition].append(batch)
    connection.close()
    return total, count


async def write(topic: Topic, connection: Connection, partitions: list[int], batches: Batches) -> int:
    """Write the batches of some partitions over one connection, and return the number of bytes.

    Each request contains one batch of each partition.
    """
    version = choose_version(connection, produce.API_KEY, produce.LOWEST, produce.HIGHEST)
    window = asyncio.Semaphore(_WINDOW)
    total = 0
    pending: set[asyncio.Task[None]] = set()

    async def acknowledged(future: asyncio.Future[memoryview]) -> None:
        for response in produce.decode(version, await future, len(partitions)).partitions:
            assert response.error == 0, (
                f"produce to partition {response.partition}: error {response.error} {response.message}"
            )
        window.release()

    for number in range(max(len(batches[p]) for p in partitions)):
        entries = []
        for p in partitions:
            if number < len(batches[p]):
                batch = batches[p][number]
                # A broker only accepts the base offset 0 from a client. The checksum does not cover
                # it.
                struct.pack_into(">q", batch, 0, 0)
                entries.append(produce.ProducePartition(topic.name, topic.topic_id, p, batch))
                total += len(batch)
        await window.acquire()
        await connection.drain()
        body = produce.encode(version, entries, timeout_ms=30_000)
        task = asyncio.ensure_future(acknowledged(connection.send(produce.API_KEY, version, body, flexible=True)))
        pending.add(task)
        task.add_done_callback(pending.discard)
    await asyncio.gather(*pending)
    connection.close()
    return total


def fetch_only(source: str, topic: str, ends: list[int]) -> Moved:
    """Measure reading a topic up to the log ends of its partitions."""
    return subprocess_jobs.call(_run, _fetch_only, source, topic, ends)


def produce_only(source: str, topic: str, ends: list[int], destination: str, target: str) -> Moved:
    """Measure writing a topic's batches from memory to an empty topic with as many partitions."""
    return subprocess_jobs.call(_run, _produce_only, source, topic, ends, destination, target)


def _run(function: Any, *args: object) -> Moved:
    work: Coroutine[Any, Any, Moved] = function(*args)
    return asyncio.run(work)


async def _fetch_only(source: str, topic: str, ends: list[int]) -> Moved:
    begun, used = time.monotonic(), _cpu_seconds()
    size, count = await read(Topic(source, topic), ends, None)
    return Moved(size, count, time.monotonic() - begun, _cpu_seconds() - used)


async def _produce_only(source: str, topic: str, ends: list[int], destination: str, target: str) -> Moved:
    batches: Batches = {p: [] for p in range(len(ends))}
    _, count = await read(Topic(source, topic), ends, batches)
    written = Topic(destination, target)
    connections = [await written.open() for _ in range(_CONNECTIONS)]
    shares = [written.partitions[i::_CONNECTIONS] for i in range(_CONNECTIONS)]
    begun, used = time.monotonic(), _cpu_seconds()
    sizes = await asyncio.gather(
        *(write(written, c, share, batches) for c, share in zip(connections, shares, strict=True) if share)
    )
    return Moved(sum(sizes), count, time.monotonic() - begun, _cpu_seconds() - used)


def _cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_SELF)
    return usage.ru_utime + usage.ru_stime
