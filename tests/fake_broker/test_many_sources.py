"""A source cluster chooses its number of brokers, so limits for one response do not protect the process."""

import asyncio
import gc
import random
import struct
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import psutil
import pytest

from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.fetch_sizes import FetchLimits
from clusterlink_engine.replication.memory_budget import Budget
from clusterlink_engine.replication.source import Source
from clusterlink_engine.replication.throttle import Bucket, Throttle
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.protocol import list_offsets
from clusterlink_engine.wire.protocol.primitives import varint
from tests.fake_broker.broker import FETCH, NODE, TOPIC, TOPIC_ID, FakeBroker, Request, frame, silent
from tests.fake_broker.mirroring import cursor
from tests.support.logs import Record, encoded
from tests.support.waiting import until

_MIB = 1 << 20
_BROKERS = 20
_APPEND_TIME = 8  # Batches with this attribute have to be encoded again.


def _resident() -> int:
    return int(psutil.Process().memory_info().rss)


def _response(*, throttle_ms: int = 0, error: int = 0, aborted: int = 0, batches: int = 0) -> bytes:
    """Return a Fetch response for partition 0, with these numbers of aborted transactions and batches."""
    bits = random.Random(0).getrandbits
    rows = b"".join(struct.pack(">qqx", bits(62), -bits(62)) for _ in range(aborted))
    records = b"".join(encoded([Record(at, 1000, None, None, ())], attributes=_APPEND_TIME) for at in range(batches))
    head = struct.pack(">xihi", throttle_ms, 0, 0) + b"\2" + bytes.fromhex(TOPIC_ID) + b"\2"
    partition = struct.pack(">ihqqq", 0, error, 10**6, 10**6, 0) + varint(aborted + 1) + rows + struct.pack(">i", -1)
    return head + partition + varint(len(records) + 1) + records + bytes(3)


@asynccontextmanager
async def _fetching(
    broker: FakeBroker, cluster: Cluster, throttle: Throttle, budget: Budget, brokers: int = _BROKERS
) -> AsyncIterator[list[Cursor]]:
    """Fetch one partition from each of many brokers, all of which are the same fake broker."""
    broker.others = [broker.port] * (brokers - 1)
    await cluster.metadata([TOPIC])
    cursors, tasks = [cursor(0) for _ in range(brokers)], []
    for number, each in enumerate(cursors):
        source = Source(cluster, NODE + number, budget, throttle, FetchLimits.of({}), lambda: None)
        source.add(each)
        tasks.append(asyncio.create_task(source.run()))
    try:
        yield cursors
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


def _respond_in_turn(broker: FakeBroker, body: bytes) -> None:
    turn = asyncio.Lock()

    async def handle(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        async with turn:
            writer.write(frame(request.correlation, body))
            await writer.drain()

    broker.handlers[FETCH] = handle


def _respond_together(broker: FakeBroker, body: bytes) -> None:
    """Complete the first responses of all brokers at the same moment, and send no others."""
    barrier = asyncio.Barrier(_BROKERS)

    async def handle(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        if broker.count(FETCH) <= _BROKERS:
            data = frame(request.correlation, body)
            writer.write(data[:-1])
            await writer.drain()
            await barrier.wait()
            await asyncio.sleep(0.2)
            writer.write(data[-1:])

    broker.handlers[FETCH] = handle


async def _longest_iteration(is_done: Callable[[], bool]) -> float:
    """Return the seconds of CPU time of the longest iteration of the event loop, without collections."""
    longest = 0.0
    gc.disable()
    try:
        async with asyncio.timeout(60):
            while not is_done():
                began = time.thread_time()
                await asyncio.sleep(0)
                longest = max(longest, time.thread_time() - began)
    finally:
        gc.enable()
    return longest


async def test_no_response_is_kept_during_a_throttle_time(broker: FakeBroker, cluster: Cluster) -> None:
    _respond_in_turn(broker, _response(throttle_ms=30_000) + bytes(70 * _MIB))  # Too large for the pool of buffers.
    before, throttle = _resident(), Throttle(Bucket())
    async with _fetching(broker, cluster, throttle, Budget(256 * _MIB), brokers=5):
        await until(lambda: throttle.paused_seconds == 30 * 5, "all brokers to throttle")
        assert _resident() - before < 250 * _MIB  # The fake broker keeps one or two, and the fault kept five more.


async def test_aborted_transactions_are_counted_and_not_unpacked_while_they_wait(
    broker: FakeBroker, cluster: Cluster
) -> None:
    _respond_in_turn(broker, _response(error=Code.OFFSET_OUT_OF_RANGE, aborted=120_000))
    broker.handlers[list_offsets.API_KEY] = silent
    before, budget = _resident(), Budget(256 * _MIB)
    async with _fetching(broker, cluster, Throttle(Bucket()), budget):
        await until(lambda: broker.count(list_offsets.API_KEY) >= 8, "requests for the log starts")
        assert _resident() - before < 120 * _MIB  # The responses have 40 MiB, and the fault took 20 MiB more for each.
        assert budget.used > 8 * 20 * _MIB
    assert budget.used == 0


@pytest.mark.parametrize(("aborted", "batches"), [(60_000, 1), (0, 1000)])
async def test_responses_that_arrive_together_do_not_block_the_event_loop(
    broker: FakeBroker, cluster: Cluster, aborted: int, batches: int
) -> None:
    _respond_together(broker, _response(aborted=aborted, batches=batches))
    async with _fetching(broker, cluster, Throttle(Bucket()), Budget(1 << 30)) as cursors:
        longest = await _longest_iteration(lambda: all(each.core.fetch_offset == batches for each in cursors))
    assert longest < 0.1  # The rule is 50 ms.
