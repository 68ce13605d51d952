"""What a copy of 100,000 records costs the destination: round trips, requests and batches.

The real fetch loop, encoder and produce loop run against a broker that responds in steps of one round trip, whenever the
engine has nothing left to do. So the counts do not depend on the speed of the machine.
"""

import asyncio
from bisect import bisect_right
from collections import deque
from itertools import accumulate
from math import log2
from unittest.mock import patch

import pytest

from clusterlink_engine.base.aio import Turns, run_all
from clusterlink_engine.replication import produce_loop, write_state
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.encoder import Encoder
from clusterlink_engine.replication.fetch_sizes import FetchLimits
from clusterlink_engine.replication.memory_budget import Budget
from clusterlink_engine.replication.sink import Sink
from clusterlink_engine.replication.source import Source
from clusterlink_engine.replication.throttle import Bucket, Throttle
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.records.batch import split
from tests.fake_broker.broker import FETCH, NODE, PRODUCE, TOPIC, FakeBroker, Request, frame
from tests.fake_broker.mirroring import cursor, fetch_response, produce_response, produced
from tests.support.segments import CODECS, Shape, batches

pytestmark = pytest.mark.change


_RECORDS, _PARTITIONS = 100_000, 2
_FETCH_BYTES = 1 << 20
_REQUESTS_PER_SECOND = 4000


class _Log:
    """The log of each source partition."""

    def __init__(self, shapes: tuple[Shape, ...]) -> None:
        parts = [bytearray(part) for shape in shapes for part in batches(shape)]
        sizes = [shape.batch for shape in shapes for _ in range(shape.batches)]
        self._offsets = list(accumulate(sizes, initial=0))
        for part, offset in zip(parts, self._offsets, strict=False):
            part[:8] = offset.to_bytes(8)
        self.end = self._offsets[-1]
        self._has_news = False
        self._data = b"".join(parts)
        self._starts = list(accumulate(map(len, parts), initial=0))

    def read(self, _: int, offset: int) -> bytes:
        start = self._starts[bisect_right(self._offsets, offset) - 1]
        end = self._starts[bisect_right(self._starts, start + _FETCH_BYTES) - 1]
        self._has_news |= start < end
        return self._data[start:end]

    async def serve(self, _: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        self._has_news = False
        body = fetch_response(request, self.read, high_watermark=self.end, last_stable_offset=self.end)
        if self._has_news:  # An empty response would wake a loop that has missed its signal.
            writer.write(frame(request.correlation, body))


class _Destination:
    """A distant broker. `now` is the time of the writes."""

    def __init__(self, round_trip: float) -> None:
        self.now = 1.0
        self.round_trips = self.requests = self.batches = self.longest_queue = 0
        self.ends = dict.fromkeys(range(_PARTITIONS), 0)
        self._round_trip = round_trip
        self._responses: deque[tuple[asyncio.StreamWriter, bytes]] = deque()

    async def append(self, _: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        self._responses.append((writer, frame(request.correlation, produce_response(request, self.ends))))
        self.requests += 1
        self.longest_queue = max(self.longest_queue, len(self._responses))
        for index, data in produced(request):
            header = split(memoryview(data))[0].header
            assert header.base_sequence == self.ends[index]
            self.ends[index] += header.records
            self.batches += 1

    def respond(self) -> None:
        """Let one round trip pass, and respond to what the broker can append in that time."""
        if self._responses:
            self.now += self._round_trip
            self.round_trips += 1
        for _ in range(min(len(self._responses), round(self._round_trip * _REQUESTS_PER_SECOND))):
            writer, response = self._responses.popleft()
            writer.write(response)


async def _until_engine_waits(cursors: list[Cursor], destination: _Destination) -> None:
    """Wait until nothing has moved for many turns of the event loop, and the encoder has no job."""
    last, still = None, 0
    while still < 10:
        await asyncio.sleep(0.001)
        state = destination.requests, [(each.core.fetch_offset, len(each.write.queue)) for each in cursors]
        is_encoding = any(each.write.queue.is_claimed for each in cursors)
        still = still + 1 if state == last and not is_encoding else 0
        last = state


async def _copy(broker: FakeBroker, cluster: Cluster, log: _Log, round_trip: float) -> _Destination:
    destination = _Destination(round_trip)
    broker.handlers |= {FETCH: log.serve, PRODUCE: destination.append}
    await cluster.metadata([TOPIC])
    budget = Budget(256 << 20)
    source = Source(cluster, NODE, budget, Throttle(Bucket(), lambda _: None), FetchLimits.of({}), lambda: None)
    encoder = Encoder(budget, Turns(), compiled=True)
    sink = Sink(cluster, NODE, 30.0, lambda: None, round_trip=lambda: round_trip)
    # On the real clock, a slow encoder would make a partition idle, and its next batch would go alone.
    idle_clock = patch.object(write_state, "monotonic", lambda: destination.now)
    with idle_clock:
        cursors = [cursor(index, merges=True) for index in range(_PARTITIONS)]
    for each in cursors:
        each.write.merging.replicas = 3
        each.write.sink, each.write.encoder, each.fetch.source = sink, encoder, source
        sink.add(each)
        source.add(each)
    with idle_clock, patch.object(produce_loop, "monotonic", lambda: destination.now):
        engine = asyncio.create_task(run_all([source.run(), encoder.run(), sink.run()]))
        try:
            async with asyncio.timeout(60):
                while any(each.core.log_end < log.end for each in cursors):
                    await _until_engine_waits(cursors, destination)
                    destination.respond()
        finally:
            engine.cancel()
            await asyncio.gather(engine, return_exceptions=True)
    return destination


@pytest.mark.parametrize("codec", CODECS)
@pytest.mark.parametrize(("records_of_a_batch", "batches_needed"), [(1, 200), (50, 200), (1000, 100)])
async def test_a_backlog_takes_few_round_trips_requests_and_batches(
    broker: FakeBroker, cluster: Cluster, codec: str, records_of_a_batch: int, batches_needed: int
) -> None:
    log = _Log((Shape(records=_RECORDS, partitions=_PARTITIONS, batch=records_of_a_batch, codec=codec),))
    near = await _copy(broker, cluster, log, 0.002)
    far = await _copy(broker, cluster, log, 0.06)
    for found in (near, far):
        assert found.requests <= found.batches <= 1.2 * batches_needed
    # The window doubles with each round trip. With five batches in flight, 100 of each partition would take 21.
    assert far.round_trips <= log2(batches_needed) + 0.5
    # Nearby, the broker limits the speed. It has enough to do, and live records would not wait long behind the backlog.
    per_round_trip = 0.002 * _REQUESTS_PER_SECOND
    assert near.round_trips <= near.requests / per_round_trip + 3
    assert near.longest_queue <= 5 + 3 * per_round_trip


async def test_a_small_batch_with_nothing_to_merge_it_with_is_sent(broker: FakeBroker, cluster: Cluster) -> None:
    log = _Log((Shape(records=10, partitions=1, batch=10), Shape(records=6000, partitions=1, batch=600)))
    assert (await _copy(broker, cluster, log, 0.06)).batches == 11 * _PARTITIONS


async def test_a_backlog_that_fills_the_memory_is_still_merged(broker: FakeBroker, cluster: Cluster) -> None:
    log = _Log((Shape(records=5000, partitions=1, batch=50),))
    with patch.object(Budget, "room", property(lambda budget: budget.limit // 5)):
        far = await _copy(broker, cluster, log, 0.06)
    assert far.round_trips <= 8
    assert far.batches <= 16 * _PARTITIONS
