"""Writing to a broker whose responses are lost or make no sense: what was sent is in doubt, and nothing more is sent."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from clusterlink_engine.base.aio import Turns
from clusterlink_engine.core.events import LogState, ProbeResult, Producer
from clusterlink_engine.replication import merging
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.intake import process_response
from clusterlink_engine.replication.memory_budget import Budget, Frame
from clusterlink_engine.replication.sink import Sink
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.protocol.fetch import FetchedPartition
from clusterlink_engine.wire.records.batch import split
from tests.fake_broker.broker import (
    LOG_ENDS,
    NODE,
    PRODUCE,
    TOPIC,
    FakeBroker,
    Handler,
    Request,
    frame,
    responding,
    sending,
)
from tests.fake_broker.mirroring import PRODUCER_ID, batch, cursor, encode, ends_response, produce_response, produced
from tests.support.waiting import until

_LIMIT = 1 << 20


class Running:
    """A sink at work, with a cursor."""

    def __init__(self, cluster: Cluster, *, merges: bool = False) -> None:
        self.moved = 0
        self.budget = Budget(_LIMIT)
        self.sink = Sink(cluster, NODE, 3.0, self.on_moved)
        self.cursor = cursor(0, merges=merges)
        self.cursor.write.sink = self.sink
        self.sink.add(self.cursor)

    def on_moved(self) -> None:
        self.moved += 1

    async def bring(self, *offsets: int) -> None:
        """Fetch batches of three records."""
        data = bytearray(b"".join(batch(offset) for offset in offsets))
        whole = Frame(self.budget, memoryview(data))
        response = FetchedPartition(TOPIC, 0, 0, 1000, 1000, 0, memoryview(data))
        await process_response(self.cursor, response, len(data), whole, Turns())
        whole.finish()
        await encode(self.cursor, self.budget)


@pytest.fixture
async def running(request: pytest.FixtureRequest, cluster: Cluster) -> AsyncIterator[Running]:
    await cluster.metadata([TOPIC])
    made = Running(cluster, merges=getattr(request, "param", False))
    task = asyncio.ensure_future(made.sink.run())
    yield made
    assert not task.done(), "a sink comes back from every fault"
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


def in_order(start: int = 0) -> Handler:
    """Append every batch where the last one ended."""
    end = start

    async def handle(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        nonlocal end
        body = produce_response(request, {0: end})
        data = produced(request)[0][1]
        end += split(memoryview(data))[0].header.records
        writer.write(frame(request.correlation, body))

    return handle


def sent(broker: FakeBroker) -> list[tuple[int, int, int]]:
    """Return producer id, epoch and sequence of each batch that has arrived."""
    headers = [
        split(memoryview(data))[0].header
        for request in broker.requests
        if request.api_key == PRODUCE
        for _, data in produced(request)
    ]
    assert all(header.base_offset == 0 for header in headers)
    return [(header.producer_id, header.producer_epoch, header.base_sequence) for header in headers]


async def test_batches_are_written_in_their_order_with_their_sequences(broker: FakeBroker, running: Running) -> None:
    broker.handlers[PRODUCE] = in_order()
    await running.bring(*range(0, 30, 3))
    await until(lambda: running.cursor.core.log_end == 30, "everything to be acknowledged")
    assert sent(broker) == [(PRODUCER_ID, 0, sequence) for sequence in range(0, 30, 3)]
    assert running.budget.room == _LIMIT


async def test_a_broker_that_is_gone_is_left_alone_until_there_is_something_for_it(running: Running) -> None:
    running.sink._loops[0].node = 99
    await running.bring(0)
    await until(lambda: running.moved > 0, "the fault to be noticed")
    assert running.cursor.core.log_state is LogState.PROBING
    await asyncio.sleep(0.5)  # time for some attempts
    assert running.moved == 1
    running.cursor.probed(ProbeResult(0, 0, 0, None, None, True))
    await running.bring(0)
    await until(lambda: running.moved == 2, "the next attempt")


@pytest.mark.parametrize(
    "bad",
    [
        sending(lambda _: b"", then_close=True),
        sending(lambda request: frame(request.correlation, produce_response(request, {0: 0}))[:15], then_close=True),
        responding(b""),
        responding(b"\0\x02" + b"\xff" * 40),
        sending(lambda request: frame(request.correlation, produce_response(request, {}))),
        sending(lambda request: frame(request.correlation + 1, produce_response(request, {0: 0}))),
        sending(lambda _: b"\x7f\xff\xff\xff"),
    ],
    ids=["lost", "cut", "empty", "nonsense", "without-the-partition", "another-request", "huge"],
)
async def test_a_batch_without_a_response_is_in_doubt(broker: FakeBroker, running: Running, bad: Handler) -> None:
    broker.handlers[PRODUCE] = bad
    core = running.cursor.core
    await running.bring(0, 3, 6)
    await until(lambda: core.log_state is LogState.PROBING, "the fault to be noticed")
    assert running.cursor.probe.wanted is not None
    assert running.cursor.probe.wanted.settle
    assert core.may_probe
    assert not running.cursor.write.may_send
    assert sent(broker) == [(PRODUCER_ID, 0, 0)]
    assert running.budget.room == _LIMIT
    # The log is read: the batch had been appended. Copying goes on over a new connection.
    broker.handlers[PRODUCE] = in_order(3)
    broker.handlers[LOG_ENDS] = sending(lambda request: frame(request.correlation, ends_response(request, {0: 3})))
    running.cursor.probed(ProbeResult(3, 3, 0, Producer(0, 2), None, True))
    await running.bring(3, 6)
    await until(lambda: core.log_end == 9, "the rest to be acknowledged")
    assert sent(broker) == [(PRODUCER_ID, 0, 0), (PRODUCER_ID, 0, 3), (PRODUCER_ID, 0, 6)]
    assert broker.opened == 3  # metadata, and two for writing
    assert core.failure is None


async def test_a_batch_at_another_offset_fails_the_partition(broker: FakeBroker, running: Running) -> None:
    broker.handlers[PRODUCE] = in_order(5)
    await running.bring(0, 3, 6)
    await until(lambda: running.cursor.core.failure is not None, "the foreign write to be found")
    assert sent(broker) == [(PRODUCER_ID, 0, 0)]
    assert running.budget.room == _LIMIT


async def test_a_moved_leader_is_told(broker: FakeBroker, running: Running) -> None:
    broker.handlers[PRODUCE] = sending(
        lambda request: frame(request.correlation, produce_response(request, {0: -1}, error=6))
    )
    await running.bring(0, 3)
    await until(lambda: running.moved == 1, "the move to be noticed")
    assert running.cursor.core.log_state is LogState.PROBING
    assert sent(broker) == [(PRODUCER_ID, 0, 0)]


async def test_a_response_after_all_was_given_up_is_ignored(broker: FakeBroker, running: Running) -> None:
    """The leader moves while a response is under way; the old one's response must not count for the new one's batches."""
    response = asyncio.Event()

    async def later(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        await response.wait()
        writer.write(frame(request.correlation, produce_response(request, {0: 0})))

    broker.handlers[PRODUCE] = later
    given_up: Cursor = running.cursor
    await running.bring(0)
    await until(lambda: broker.count(PRODUCE) == 1, "the batch to arrive")
    given_up.lost()
    response.set()
    other = Running(running.sink._loops[0]._cluster)  # anything that gets a response after it
    other.cursor.write.sink = running.sink
    running.sink.add(other.cursor)
    await other.bring(0)
    await until(lambda: other.cursor.core.log_end == 3, "the next response")
    assert given_up.core.log_end == 0
    assert given_up.core.log_state is LogState.PROBING


@pytest.mark.parametrize("running", [True], indirect=True)
async def test_a_merged_batch_that_is_refused_for_good_comes_again_as_its_parts(
    broker: FakeBroker, running: Running
) -> None:
    """Only what the source has itself can be refused for good: the message names the one batch that is."""
    broker.handlers[PRODUCE] = refusing = sending(
        lambda request: frame(request.correlation, produce_response(request, {0: -1}, error=Code.RECORD_LIST_TOO_LARGE))
    )
    core = running.cursor.core
    await running.bring(0, 3, 6)
    await until(lambda: core.log_state is LogState.PROBING, "the refusal to arrive")
    assert [split(memoryview(data))[0].header.records for data in _batches(broker)] == [9]
    assert core.failure is None
    broker.handlers[PRODUCE] = in_order()
    running.cursor.probed(ProbeResult(0, 0, 0, None, None, True))
    await running.bring(0, 3)
    await until(lambda: core.log_end == 6, "its parts to be acknowledged")
    assert [split(memoryview(data))[0].header.records for data in _batches(broker)] == [9, 3, 3]
    broker.handlers[PRODUCE] = refusing
    await running.bring(6)
    await until(lambda: core.batch_refusal is not None, "the refusal to arrive")
    running.cursor.probed(ProbeResult(6, 6, 0, Producer(0, 5), None, True, refused_for_good=True))
    assert core.failure is not None
    assert "offsets 6 to 8" in core.failure.message
    assert running.budget.room == _LIMIT


@pytest.mark.parametrize("running", [True], indirect=True)
async def test_batches_are_merged_again_a_while_after_a_refusal(
    broker: FakeBroker, running: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The settings of the mirror topic may have been changed, and tiny batches cost a lot."""
    monkeypatch.setattr(merging, "RETRY_SECONDS", 0.0)
    broker.handlers[PRODUCE] = sending(
        lambda request: frame(request.correlation, produce_response(request, {0: -1}, error=Code.RECORD_LIST_TOO_LARGE))
    )
    core = running.cursor.core
    await running.bring(0, 3, 6)
    await until(lambda: core.log_state is LogState.PROBING, "the refusal to arrive")
    broker.handlers[PRODUCE] = in_order()
    running.cursor.probed(ProbeResult(0, 0, 0, None, None, True))
    await running.bring(0, 3, 6)
    await until(lambda: core.log_end == 9, "everything to be acknowledged")
    assert [split(memoryview(data))[0].header.records for data in _batches(broker)] == [9, 9]


def _batches(broker: FakeBroker) -> list[bytes]:
    return [data for request in broker.requests if request.api_key == PRODUCE for _, data in produced(request)]


def throttling(*throttles_ms: int) -> Handler:
    """Append like `in_order`, and throttle the client after each of the first responses."""
    end, left = 0, list(throttles_ms)

    async def handle(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        nonlocal end
        body = produce_response(request, {0: end}, throttle_ms=left.pop(0) if left else 0)
        end += split(memoryview(produced(request)[0][1]))[0].header.records
        writer.write(frame(request.correlation, body))

    return handle


async def test_a_broker_that_wants_to_be_left_alone_is_sent_nothing_meanwhile(
    broker: FakeBroker, running: Running
) -> None:
    """What its response says is a number of milliseconds; less than none, or weeks, is not believed (KIP-219)."""
    broker.handlers[PRODUCE] = throttling(-1, 2**31 - 1)
    await running.bring(0)
    await until(lambda: running.cursor.core.log_end == 3, "the first batch to be acknowledged")
    assert running.sink.paused_seconds == 0
    await running.bring(3)
    await until(lambda: running.cursor.core.log_end == 6, "the second batch to be acknowledged")
    assert running.sink.paused_seconds == 30
    await running.bring(6)
    await asyncio.sleep(0.3)  # nothing is waited for: it must not come
    assert (broker.count(PRODUCE), running.cursor.core.log_end) == (2, 6)
    assert running.cursor.write.may_send
