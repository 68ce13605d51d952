"""Filling gaps at a broker whose responses are late, lost or make no sense: only the log end says that a marker is there."""

import asyncio
import gc
from collections.abc import AsyncIterator, Iterator
from unittest.mock import AsyncMock

import pytest
from kafka.protocol.producer.transaction import (
    AddPartitionsToTxnResponse,
    WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
)

from clusterlink_engine.admin.transactions import TransactionalProducer
from clusterlink_engine.base.aio import Turns
from clusterlink_engine.core.events import LogState, ProbeResult
from clusterlink_engine.replication import broker_writer, gap_writers
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.gap_writers import MarkerWriter, TransactionWriter
from clusterlink_engine.replication.intake import process_response
from clusterlink_engine.replication.lease import now
from clusterlink_engine.replication.memory_budget import Budget, Frame
from clusterlink_engine.replication.prober import Prober
from clusterlink_engine.replication.sink import Sink
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.protocol.fetch import FetchedPartition
from tests.fake_broker.broker import (
    API_VERSIONS,
    LIST_OFFSETS,
    LOG_ENDS,
    NODE,
    TOPIC,
    FakeBroker,
    Handler,
    Request,
    frame,
    responding,
    sending,
)
from tests.fake_broker.mirroring import (
    ABORTING,
    cursor,
    ends_asked,
    ends_response,
    offsets_response,
    transactional_batch,
)
from tests.support.waiting import until

pytestmark = pytest.mark.change


ADD_PARTITIONS, MARKERS = 24, 27

Partitions = list[int]


class Log:
    """The ends of a broker's logs, and its responses."""

    def __init__(self) -> None:
        self.ends: dict[int, int] = {}
        self.error = 0
        self.go_on = asyncio.Event()
        self.go_on.set()

    async def mark(self, _: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        """Append a marker for each entry, if there is no error; the response waits until it may go on."""
        await self.go_on.wait()
        for index in marked(request):
            self.ends[index] = self.ends.get(index, 0) + (not self.error)
        writer.write(frame(request.correlation, marked_response(request, self.error)))

    async def list_ends(self, _: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        writer.write(frame(request.correlation, ends_response(request, self.ends)))


def marked(request: Request) -> Partitions:
    """Return the partition of each entry of a request for markers."""
    asked = WriteTxnMarkersRequest.decode(request.body, version=request.version)
    return [index for marker in asked.markers for topic in marker.topics for index in topic.partition_indexes]


def marked_response(request: Request, error: int = 0) -> bytes:
    result = WriteTxnMarkersResponse.WritableTxnMarkerResult
    topic = result.WritableTxnMarkerTopicResult
    partition = topic.WritableTxnMarkerPartitionResult
    partitions = [partition(partition_index=index, error_code=error) for index in sorted(set(marked(request)))]
    response = WriteTxnMarkersResponse(
        markers=[result(producer_id=7, topics=[topic(name=f"mirror-{TOPIC}", partitions=partitions)])]
    )
    return b"\0" + bytes(response.encode(version=request.version))


class Running:
    """A marker writer at work."""

    def __init__(self, cluster: Cluster) -> None:
        self.moved = self.forbidden = 0
        self.writer = MarkerWriter(cluster, NODE, 3.0, on_moved=self._moved, on_forbidden=self._forbid)

    def _moved(self) -> None:
        self.moved += 1

    def _forbid(self) -> None:
        self.forbidden += 1

    async def begin(self, index: int, size: int = 1) -> Cursor:
        """Return a partition that begins with the records of an aborted transaction."""
        made = cursor(index)
        made.write.gap_writer = self.writer
        self.writer.add(made)
        await self.feed(made, size)
        return made

    async def feed(self, made: Cursor, size: int) -> None:
        """Give a partition what its source has from offset 0 on."""
        data = transactional_batch(0, size)
        response = FetchedPartition(TOPIC, made.index, 0, 1000, 1000, 0, memoryview(data), [(ABORTING, 0)])
        whole = Frame(Budget(1 << 20), memoryview(data))
        await process_response(made, response, len(data), whole, Turns())
        whole.finish()


@pytest.fixture
def log(broker: FakeBroker) -> Iterator[Log]:
    made = Log()
    broker.offered[MARKERS] = (0, 1)
    broker.handlers |= {MARKERS: made.mark, LOG_ENDS: made.list_ends}
    yield made
    made.go_on.set()


@pytest.fixture
async def running(log: Log, cluster: Cluster) -> AsyncIterator[Running]:
    await cluster.metadata([TOPIC])
    unheard: list[object] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: unheard.append(context))
    made = Running(cluster)
    task = asyncio.ensure_future(made.writer.run())
    yield made
    assert not task.done(), "a writer comes back from every fault"
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
    gc.collect()
    assert not unheard, "every error is taken up"


def asked(broker: FakeBroker) -> list[tuple[int, Partitions]]:
    """Return API key and partitions of each request that wants something of a log."""
    found = []
    for request in broker.requests:
        if request.api_key == MARKERS:
            found.append((MARKERS, marked(request)))
        elif request.api_key == LOG_ENDS:
            found.append((LOG_ENDS, list(ends_asked(request))))
    return found


async def test_the_log_end_is_asked_for_right_behind_the_markers(
    broker: FakeBroker, log: Log, running: Running
) -> None:
    """One round is on its way at most; who comes meanwhile shares the next one."""
    log.go_on.clear()
    cursors = [await running.begin(0, 3)]
    await until(lambda: len(asked(broker)) == 1, "the first request to arrive")
    for index in (1, 2, 3):
        cursors.append(await running.begin(index, index))
        await asyncio.sleep(0.05)  # each would have time to go alone
    assert not any(each.write.is_filling for each in cursors[1:])
    log.go_on.set()
    await until(lambda: [each.core.log_end for each in cursors] == [3, 1, 2, 3], "all gaps to be filled")
    assert asked(broker) == [
        (MARKERS, [0, 0, 0]),
        (LOG_ENDS, [0]),
        (MARKERS, [1, 2, 3, 2, 3, 3]),
        (LOG_ENDS, [1, 2, 3]),
    ]
    assert broker.opened == 2  # metadata, and one for all of these


async def test_a_gap_that_is_ready_when_a_response_arrives_waits_until_it_is_processed(
    broker: FakeBroker, log: Log, running: Running
) -> None:
    """The response was checked against the partitions of the next request, and the connection was closed."""
    other = cursor(1)
    await running.feed(other, 1)

    def make_ready() -> None:
        other.write.gap_writer = running.writer
        other.write.offer()

    async def list_ends(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        await log.list_ends(broker, request, writer)
        asyncio.get_running_loop().call_soon(make_ready)

    broker.handlers[LOG_ENDS] = list_ends
    first = await running.begin(0)
    await until(lambda: other.write.written.attempts > 0 and not other.write.is_filling, "both responses")
    assert (first.core.log_end, other.core.log_end) == (1, 1)


async def test_nothing_lies_unread_behind_a_round_that_hangs(broker: FakeBroker, log: Log, running: Running) -> None:
    """A partition that is given up, looked at and begun again meanwhile would get its marker twice."""
    log.go_on.clear()
    first = await running.begin(0)
    await until(lambda: len(asked(broker)) == 1, "the first request to arrive")
    other = await running.begin(1)
    await asyncio.sleep(0.05)
    other.lost()  # its other connection broke
    assert other.probe.wanted is not None
    other.probed(ProbeResult(0, 0, 0, None, None, settled=True))
    assert other.core.log_state is LogState.COPYING
    await running.feed(other, 1)
    log.go_on.set()
    await until(lambda: (first.core.log_end, other.core.log_end) == (1, 1), "both gaps to be filled")
    assert log.ends == {0: 1, 1: 1}


@pytest.mark.parametrize(
    ("api_key", "bad"),
    [
        (MARKERS, sending(lambda _: b"", then_close=True)),
        (MARKERS, responding(b"")),
        (MARKERS, responding(b"\0\x01\0")),
        (MARKERS, responding(b"\0\x02" + b"\xff" * 40)),
        (LOG_ENDS, sending(lambda _: b"", then_close=True)),
        (LOG_ENDS, responding(b"\0" * 6)),
        (LOG_ENDS, responding(b"\xff" * 40)),
        (LOG_ENDS, sending(lambda request: frame(request.correlation + 1, ends_response(request, {0: 1})))),
    ],
)
async def test_a_gap_without_a_response_is_in_doubt(
    broker: FakeBroker, log: Log, running: Running, api_key: int, bad: Handler
) -> None:
    broker.handlers[api_key] = bad
    gap = await running.begin(0)
    await until(lambda: gap.core.log_state is LogState.PROBING, "the fault to be noticed")
    assert gap.probe.wanted is not None
    assert gap.probe.wanted.settle
    assert gap.core.may_probe
    assert not gap.write.is_filling
    await until(lambda: running.moved > 0, "the leader to be looked for")
    # Later requests use a new connection.
    broker.handlers |= {MARKERS: log.mark, LOG_ENDS: log.list_ends}
    other = await running.begin(1, 2)
    await until(lambda: other.core.log_end == 2, "another partition's gap to be filled")
    assert [key for key, partitions in asked(broker) if key == MARKERS and 0 in partitions] == [MARKERS]


@pytest.mark.parametrize("end", [0, 1, 3])
async def test_a_good_response_proves_nothing(broker: FakeBroker, log: Log, running: Running, end: int) -> None:
    async def elsewhere(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        writer.write(frame(request.correlation, ends_response(request, {0: end})))

    broker.handlers[LOG_ENDS] = elsewhere
    gap = await running.begin(0, 2)
    await until(lambda: gap.core.log_state is LogState.PROBING, "the log end to be doubted")
    assert gap.probe.wanted is not None
    assert gap.probe.wanted.settle
    assert log.ends == {0: 2}
    assert gap.write.written.offsets_filled == 0


@pytest.mark.parametrize("key", [MARKERS, LOG_ENDS])
async def test_a_refusal_is_in_doubt(broker: FakeBroker, log: Log, running: Running, key: int) -> None:
    """That others of the same response were good does not change it; and the connection stays."""

    async def refused(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        writer.write(frame(request.correlation, ends_response(request, log.ends, Code.NOT_LEADER_OR_FOLLOWER)))

    if key == MARKERS:
        log.error = Code.CLUSTER_AUTHORIZATION_FAILED
    else:
        broker.handlers[LOG_ENDS] = refused
    gap = await running.begin(0)
    await until(lambda: gap.core.log_state is LogState.PROBING, "the refusal to be taken")
    assert running.forbidden == (key == MARKERS)
    assert gap.write.written.offsets_filled == 0
    log.error = 0
    broker.handlers[LOG_ENDS] = log.list_ends
    other = await running.begin(1)
    await until(lambda: other.core.log_end == 1, "another partition's gap to be filled")
    assert broker.opened == 2


async def test_an_idle_connection_is_kept(
    broker: FakeBroker, log: Log, running: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A broker ends one that says nothing for long; markers that come later would put all its partitions in doubt."""
    monkeypatch.setattr(broker_writer, "_QUIET_SECONDS", 0.05)
    first = await running.begin(0)
    await until(lambda: first.core.log_end == 1, "the gap to be filled")
    greeted = broker.count(API_VERSIONS)
    await until(lambda: broker.count(API_VERSIONS) >= greeted + 3, "the connection to be used all the same")
    other = await running.begin(1)
    await until(lambda: other.core.log_end == 1, "another partition's gap to be filled")
    assert first.core.log_state is LogState.COPYING
    assert (broker.opened, running.moved) == (2, 0)
    assert log.ends == {0: 1, 1: 1}


async def test_that_an_idle_connection_has_ended_is_found_out(
    broker: FakeBroker, running: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The broker may have restarted with a shorter log. That is checked before the next record arrives."""
    monkeypatch.setattr(broker_writer, "_QUIET_SECONDS", 0.05)
    gap = await running.begin(0)
    await until(lambda: gap.core.log_end == 1, "the gap to be filled")
    broker.handlers[API_VERSIONS] = sending(lambda _: b"", then_close=True)
    await until(lambda: gap.core.log_state is LogState.PROBING, "the log to be looked at")
    assert gap.probe.wanted is not None
    assert not gap.probe.wanted.settle, "nothing was on its way"
    assert running.moved == 1


async def test_no_transaction_begins_while_the_lease_is_in_doubt(cluster: Cluster, running: Running) -> None:
    writer = TransactionWriter(cluster, [TransactionalProducer("gaps", 1, 0, NODE)], AsyncMock())
    gap = cursor(0)
    gap.write.gap_writer = writer
    gap.write.grant.lease.doubt()
    await running.feed(gap, 1)
    task = asyncio.create_task(writer.run())
    try:
        for _ in range(10):
            await asyncio.sleep(0)
        assert not gap.write.written.attempts
        gap.write.grant.lease.confirm(now())
        await until(lambda: gap.write.written.attempts > 0, "the transaction to begin")
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def test_a_blocked_transactional_id_holds_no_partition(
    broker: FakeBroker, cluster: Cluster, running: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The partition was not added to a transaction, so it need not wait until the id can be claimed again."""
    monkeypatch.setattr(gap_writers, "_MARKER_SECONDS", 0.05)
    topic = AddPartitionsToTxnResponse.AddPartitionsToTxnTopicResult
    refused = topic.AddPartitionsToTxnPartitionResult(
        partition_index=0, partition_error_code=Code.CONCURRENT_TRANSACTIONS
    )
    response = AddPartitionsToTxnResponse(
        throttle_time_ms=0,
        results_by_topic_v3_and_below=[topic(name=f"mirror-{TOPIC}", results_by_partition=[refused])],
    )
    broker.offered[ADD_PARTITIONS] = (0, 3)
    broker.handlers[ADD_PARTITIONS] = responding(b"\0" + bytes(response.encode(version=3)))
    writer = TransactionWriter(cluster, [TransactionalProducer("gaps", 1, 0, NODE)], AsyncMock())
    gap = cursor(0)
    gap.write.gap_writer = writer
    await running.feed(gap, 1)
    task = asyncio.create_task(writer.run())
    try:
        await until(lambda: gap.core.log_state is LogState.PROBING, "the transaction to be given up")
        assert broker.count(ADD_PARTITIONS)
        assert not writer.pending
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


@pytest.mark.parametrize("outcome", ["complete", "repeated", "coordinator moved", "blocked"])
async def test_a_partition_continues_only_when_its_transaction_is_complete(
    broker: FakeBroker, cluster: Cluster, log: Log, running: Running, monkeypatch: pytest.MonkeyPatch, outcome: str
) -> None:
    """Until then the marker can be repeated, although it is replicated. A blocked id delays it for a limited time."""
    codes = [Code.CONCURRENT_TRANSACTIONS]

    async def end(*_: object) -> None:
        if ending.await_count > 1 and codes:
            raise broker_error(codes[0], "EndTxn", cluster.side)

    ending, log.ends[0] = AsyncMock(side_effect=end), 1
    broker.handlers[LIST_OFFSETS] = sending(lambda asked: frame(asked.correlation, offsets_response(asked, {0: 1})))
    monkeypatch.setattr(gap_writers, "_COMPLETION_SECONDS", 0.2 if outcome == "blocked" else 3600)
    monkeypatch.setattr(gap_writers, "add_partitions", AsyncMock(return_value={}))
    monkeypatch.setattr(gap_writers, "end_transaction", ending)
    monkeypatch.setattr(gap_writers, "init_producer", lambda *_: asyncio.Event().wait())
    writer = TransactionWriter(cluster, [TransactionalProducer("gaps", 1, 0, NODE)], AsyncMock())
    gap = cursor(0)
    gap.write.gap_writer, gap.write.sink = writer, Sink(cluster, NODE, 3.0, lambda: None, 1)
    await running.feed(gap, 1)
    task = asyncio.create_task(writer.run())
    try:
        if outcome != "blocked":
            await until(lambda: ending.await_count > 3, "the coordinator to be asked again")
            assert gap.write.is_filling
            log.ends[0] += outcome == "repeated"
            codes[:] = [Code.NOT_COORDINATOR] if outcome == "coordinator moved" else []
        await until(lambda: gap.write.written.attempts > 0 and not gap.write.is_filling, "the fill to end")
        writer.replicated(gap.key, 1)
        assert gap.core.log_state is (LogState.COPYING if outcome in ("complete", "blocked") else LogState.PROBING)
        assert bool(writer.pending) is (outcome == "coordinator moved")
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def test_the_marker_of_a_transaction_counts_only_when_it_is_replicated(
    broker: FakeBroker, cluster: Cluster, running: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A new leader could lack it. Later it releases the partition, also if that has a new cursor after a pause."""
    high_watermarks = {0: 0}
    broker.handlers[LIST_OFFSETS] = sending(
        lambda asked: frame(asked.correlation, offsets_response(asked, high_watermarks))
    )
    broker.handlers[LOG_ENDS] = sending(lambda asked: frame(asked.correlation, ends_response(asked, {0: 1})))
    monkeypatch.setattr(gap_writers, "_MARKER_SECONDS", 0.05)
    monkeypatch.setattr(gap_writers, "add_partitions", AsyncMock(return_value={}))
    monkeypatch.setattr(gap_writers, "end_transaction", AsyncMock())
    monkeypatch.setattr(gap_writers, "init_producer", lambda *_: asyncio.Event().wait())  # The id stays blocked.
    writer = TransactionWriter(cluster, [TransactionalProducer("gaps", 1, 0, NODE)], AsyncMock())
    prober = Prober(
        cluster,
        NODE,
        grace=3600,
        watch_interval=3600,
        on_moved=lambda: None,
        pending=lambda: writer.pending,
        on_replicated=writer.replicated,
    )
    gap = cursor(0)
    gap.write.gap_writer, gap.write.sink = writer, Sink(cluster, NODE, 3.0, lambda: None, 1)
    await running.feed(gap, 1)
    tasks = [asyncio.create_task(writer.run()), asyncio.create_task(prober.run())]
    try:
        await until(lambda: gap.write.written.attempts > 0 and not gap.write.is_filling, "the transaction to end")
        assert (gap.write.written.offsets_filled, writer.pending) == (0, {gap.key})
        gap.write.sink = None
        resumed = cursor(0)
        prober.add(resumed)
        resumed.lost()
        seen = broker.count(LIST_OFFSETS)
        await until(lambda: broker.count(LIST_OFFSETS) > seen + 2, "the high watermark to be read again")
        assert writer.pending == {gap.key}
        high_watermarks[0] = 1
        await until(lambda: not writer.pending, "the partition to be released")
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
