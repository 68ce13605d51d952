"""Fetching from a broker that sends damage: nothing of it is used, the others go on, and it ends when the broker is well."""

import asyncio
from collections.abc import AsyncIterator

import pytest
from kafka.protocol.consumer import FetchResponse
from kafka.protocol.consumer.fetch import FetchRequest

from clusterlink_engine.base.errors import Side
from clusterlink_engine.core.events import LogState, ProbeResult, Producer
from clusterlink_engine.replication import source
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.fetch_sizes import FetchLimits
from clusterlink_engine.replication.memory_budget import Budget
from clusterlink_engine.replication.source import Source
from clusterlink_engine.replication.throttle import Bucket, Throttle
from clusterlink_engine.security.connection import Security
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.protocol.produce import Acknowledgement
from clusterlink_engine.wire.records import record
from tests.fake_broker.broker import FETCH, NODE, TOPIC, FakeBroker, Handler, Request, frame, responding, sending
from tests.fake_broker.mirroring import batch, cursor, fetch_response, source_of
from tests.support.waiting import until

_LIMIT = 1 << 20


class Running:
    """A source at work, with cursors of two partitions."""

    def __init__(self, cluster: Cluster) -> None:
        self.moved = 0
        self.budget = Budget(_LIMIT)
        self.throttle = Throttle(Bucket())
        self.source = Source(
            cluster,
            NODE,
            self.budget,
            self.throttle,
            FetchLimits(partition_bytes=1 << 16, response_bytes=1 << 16, min_bytes=1, max_wait_ms=10),
            self.on_moved,
        )
        self.cursors = [cursor(0), cursor(1)]
        for entry in self.cursors:
            self.source.add(entry)

    def on_moved(self) -> None:
        self.moved += 1


@pytest.fixture
async def running(cluster: Cluster) -> AsyncIterator[Running]:
    await cluster.metadata([TOPIC])
    made = Running(cluster)
    task = asyncio.ensure_future(made.source.run())
    yield made
    assert not task.done(), "a source comes back from every fault"
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


def good(_: int, offset: int) -> bytes:
    return bytes(batch(offset)) if offset < 30 else b""


def copies(entry: Cursor) -> bool:
    return entry.core.log_state is LogState.COPYING and entry.core.failure is None


async def test_both_partitions_are_fetched(broker: FakeBroker, running: Running) -> None:
    broker.handlers[FETCH] = source_of(good)
    await until(lambda: [entry.core.fetch_offset for entry in running.cursors] == [30, 30], "everything to be fetched")
    assert running.moved == 0
    assert running.throttle.fetched_bytes == 2 * sum(len(good(0, offset)) for offset in range(0, 30, 3))


@pytest.mark.parametrize(("throttle_ms", "session"), [(20, 7), (20, 0), (0, 0)])
async def test_a_throttled_or_empty_response_proves_nothing(broker, running, throttle_ms, session):
    broker.handlers[FETCH], responses = source_of(good), []
    await until(lambda: [entry.core.fetch_offset for entry in running.cursors] == [30, 30], "everything to be fetched")

    def nothing(request):
        responses.append([entry.fetch.lag.heard_at for entry in running.cursors])
        response = FetchResponse(throttle_time_ms=throttle_ms, error_code=0, session_id=session, responses=[])
        return frame(request.correlation, b"\0" + bytes(response.encode(version=request.version)))

    broker.handlers[FETCH] = sending(nothing)
    await until(lambda: len(responses) > 4, "some responses")
    assert responses[-1] == responses[0]


@pytest.mark.parametrize("is_small", [True, False])
async def test_after_a_small_response_records_may_gather(
    broker: FakeBroker, running: Running, monkeypatch: pytest.MonkeyPatch, is_small: bool
) -> None:
    monkeypatch.setattr(source, "_GATHER_SECONDS", 3600)
    if is_small:
        broker.handlers[FETCH] = source_of(lambda _, offset: bytes(batch(offset)) if offset == 0 else b"")
        await until(lambda: all(entry.core.fetch_offset for entry in running.cursors), "the first response to be used")
        await asyncio.sleep(0.05)
        assert broker.count(FETCH) == 1
    else:
        broker.handlers[FETCH] = source_of(lambda _, offset: bytes(batch(offset, 3000)) if offset < 6000 else b"")
        await until(lambda: all(entry.core.fetch_offset == 6000 for entry in running.cursors), "all to be fetched")


@pytest.mark.parametrize("at", [17, 40, -1])
async def test_a_damaged_batch_stops_its_partition_only_until_it_is_whole(
    broker: FakeBroker, running: Running, at: int
) -> None:
    damaged = True

    def records(partition: int, offset: int) -> bytes:
        data = bytearray(good(partition, offset))
        if damaged and partition == 0 and data:
            data[at] ^= 1
        return bytes(data)

    broker.handlers[FETCH] = source_of(records)
    first, second = running.cursors
    await until(lambda: second.core.fetch_offset == 30, "the neighbour to go on")
    await until(lambda: first.fetch.retry.not_before > 0, "the damage to be seen")
    assert first.core.fetch_offset == 0
    assert not first.write.may_send
    assert copies(first)
    assert broker.opened == 2  # metadata, and one for fetching: damage is no reason to reconnect
    damaged = False
    await until(lambda: first.core.fetch_offset == 30, "the partition to go on")


@pytest.mark.parametrize(
    "bad",
    [
        responding(b""),
        responding(b"\0" * 11 + b"\xff" * 30),
        responding(b"\0" + b"\0\0\0\0" + b"\0\x06" + b"\0\0\0\0" + b"\x01\0"),  # refused as a whole: NOT_LEADER
        responding(b"\0" + b"\0\0\0\0" + b"\0\0" + b"\xc5\x39\x8a\x01" + b"\x01\0"),  # of a session below 0
        sending(lambda request: frame(request.correlation + 1, b"\0" * 20)),
        sending(lambda _: b"\xff\xff\xff\xff"),
        sending(lambda request: frame(request.correlation, b"\0" * 2000)[:1000], then_close=True),
    ],
    ids=["empty", "nonsense", "refused", "no-session", "another-request", "negative-size", "cut"],
)
async def test_nonsense_is_met_with_a_new_connection(broker: FakeBroker, running: Running, bad: Handler) -> None:
    broker.handlers[FETCH] = bad
    await until(lambda: running.moved > 0, "the fault to be noticed")
    assert all(copies(entry) and entry.core.fetch_offset == 0 for entry in running.cursors)
    assert running.budget.room == _LIMIT
    broker.handlers[FETCH] = source_of(good)
    await until(lambda: [entry.core.fetch_offset for entry in running.cursors] == [30, 30], "everything to be fetched")


async def test_a_response_to_an_older_question_is_not_used(broker: FakeBroker, running: Running) -> None:
    """If the mirror is read again during a fetch, the response for the old offset must not be used for the new one."""
    first = running.cursors[0]
    release = asyncio.Event()

    async def held(broker: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        broker.handlers[FETCH] = source_of(good)
        await release.wait()
        # Were it believed at offset 3, it would be a hole, and the end of the partition.
        body = fetch_response(request, lambda *_: bytes(batch(6)))
        writer.write(frame(request.correlation, body))

    broker.handlers[FETCH] = held
    await until(lambda: broker.handlers[FETCH] is not held, "a fetch to be under way")
    first.lost()
    first.probed(ProbeResult(3, 3, 0, Producer(0, 2), None, True))
    release.set()
    await until(lambda: first.core.fetch_offset == 30, "the partition to go on")
    assert copies(first)


async def test_many_brokers_cannot_exceed_the_memory_limit_together(
    broker: FakeBroker, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each was asked while there was room, and may respond with one batch that is larger than what was asked for."""
    data = bytes(batch(0, 20_000))
    monkeypatch.setattr(source, "_MAX_EXCESS", 2 * len(data))
    await cluster.metadata([TOPIC])
    broker.handlers[FETCH] = source_of(lambda _, offset: data if offset == 0 else b"")
    budget, cursors = Budget(len(data) // 2), [cursor(0) for _ in range(8)]
    limits = FetchLimits(partition_bytes=1 << 10, response_bytes=1 << 10, min_bytes=1, max_wait_ms=10)
    tasks = []
    for entry in cursors:
        made = Source(cluster, NODE, budget, Throttle(Bucket()), limits, lambda: None)
        made.add(entry)
        tasks.append(asyncio.ensure_future(made.run()))
    await until(lambda: budget.used >= budget.limit and broker.count(FETCH) >= 8, "the memory to be full")
    missing = set(cursors)
    while missing:
        await until(lambda: any(entry.write.queue for entry in missing), "records, as soon as there is memory")
        waiting = [entry for entry in cursors if entry.write.queue]
        assert len(waiting) <= 3
        waiting[0]._drop_queue()
        missing.discard(waiting[0])
    for task in tasks:
        assert not task.done()
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
    assert budget.used == 0


@pytest.mark.parametrize(("mebibytes", "responses"), [(6, 3), (17, 2)])
async def test_only_a_few_responses_are_read_ahead(
    broker: FakeBroker, running: Running, mebibytes: int, responses: int
) -> None:
    """A partition took a fifth of the memory as soon as its mirror was slower than its source."""
    large = bytearray(record.messages([(0, bytes(mebibytes << 20))]).view)

    def records(partition: int, offset: int) -> bytes:
        return good(partition, offset) if partition else offset.to_bytes(8) + large[8:]

    running.budget.limit = 1 << 30
    broker.handlers[FETCH] = source_of(records)
    slow, other = running.cursors

    def write(entry: Cursor) -> None:
        offset = entry.core.next_offset
        entry.write.next_batch()
        entry.acknowledged(Acknowledgement(TOPIC, entry.index, 0, offset, ""))

    while other.core.log_end < 30:
        await until(lambda: other.write.may_send, "the next batch of the other partition")
        write(other)
    assert slow.core.fetch_offset == responses
    write(slow)
    await until(lambda: slow.core.fetch_offset == responses + 1, "the next fetch")


async def test_a_network_that_is_too_slow_for_large_responses_gets_small_ones(broker: FakeBroker) -> None:
    async def handle(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        data = frame(request.correlation, fetch_response(request, good))
        is_small = FetchRequest.decode(request.body, version=request.version).max_bytes < 1 << 20
        writer.write(data if is_small else data[:-1])

    broker.handlers[FETCH] = handle
    cluster = Cluster(Side.REMOTE, [broker.address], Security())
    await cluster.metadata([TOPIC])
    cluster.timeout = 0.3
    fetching = Source(cluster, NODE, Budget(1 << 28), Throttle(Bucket()), FetchLimits.of({}), lambda: None)
    partition = cursor(0)
    fetching.add(partition)
    task = asyncio.create_task(fetching.run())
    try:
        await until(lambda: partition.core.fetch_offset > 0, "the first records")
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        cluster.close()


@pytest.mark.parametrize(
    ("fields", "wait_ms"),
    [({}, 500), ({"throttle_ms": 1}, 10), ({"last_stable_offset": 0}, 10)],
    ids=["timeout", "quota", "open-transaction"],
)
@pytest.mark.usefixtures("running")
async def test_only_a_read_that_timed_out_gets_more_time(
    broker: FakeBroker, fields: dict[str, int], wait_ms: int
) -> None:
    waits: list[int] = []

    async def handle(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        waits.append(FetchRequest.decode(request.body, version=request.version).max_wait_ms)
        await asyncio.sleep(0.02)
        writer.write(frame(request.correlation, fetch_response(request, lambda *_: b"", **fields)))

    broker.handlers[FETCH] = handle
    await until(lambda: len(waits) > 4, "some fetches")
    assert max(waits) == wait_ms
