"""Which connection and which request carry a batch or a marker, and what a new connection checks first."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from clusterlink_engine.base.aio import Turns, run_all
from clusterlink_engine.core.events import LogState
from clusterlink_engine.replication import broker_writer, gap_writers, sink
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.gap_writers import MarkerWriter
from clusterlink_engine.replication.intake import process_response
from clusterlink_engine.replication.memory_budget import Budget, Frame
from clusterlink_engine.replication.sink import Sink
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.protocol.fetch import FetchedPartition
from clusterlink_engine.wire.records.batch import split
from tests.fake_broker.broker import (
    API_VERSIONS,
    LOG_ENDS,
    NODE,
    PRODUCE,
    TOPIC,
    FakeBroker,
    Request,
    frame,
    sending,
)
from tests.fake_broker.mirroring import (
    ABORTING,
    batch,
    cursor,
    ends_response,
    produce_response,
    produced,
    transactional_batch,
)
from tests.fake_broker.test_marker_writer import MARKERS, Log, marked
from tests.support.waiting import until

# Numbers of records in a batch. The last value stands for one aborted record.
_SMALL, _LARGE, _GAP = 3, 1500, 0


class Writing(Log):
    """Logs of a broker, and the writers of two partitions that have different home connections.

    Attributes:
        first: Partition whose home is the first connection.
        second: Partition whose home is the second connection.
        requests: Connection and partitions of each produce request.
        second_may_go_on: Cleared to delay the acknowledgements of the second partition.
    """

    def __init__(self, cluster: Cluster) -> None:
        super().__init__()
        self.sink = Sink(cluster, NODE, 300.0, lambda: None, 2)
        self.markers = MarkerWriter(cluster, NODE, 300.0, on_moved=lambda: None, on_forbidden=lambda: None)
        cursors = [cursor(index) for index in range(8)]
        for each in cursors:
            each.write.sink, each.write.gap_writer = self.sink, self.markers
            self.sink.add(each)
            self.markers.add(each)
        self.first, self.second = (next(iter(loop._cursors)) for loop in self.sink._loops)
        self.requests: list[tuple[asyncio.StreamWriter, list[int]]] = []
        self.second_may_go_on = asyncio.Event()
        self.second_may_go_on.set()

    async def append(self, _: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        offsets = {}
        for index, data in produced(request):
            offsets[index] = self.ends.get(index, 0)
            self.ends[index] = offsets[index] + split(memoryview(data))[0].header.records
        self.requests.append((writer, list(offsets)))
        if self.second.index in offsets:
            await self.second_may_go_on.wait()
        writer.write(frame(request.correlation, produce_response(request, offsets)))


@pytest.fixture
async def writing(broker: FakeBroker, cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Writing]:
    """Provide running writers. The first partition has written a batch, so only the first connection is open."""
    monkeypatch.setattr(broker_writer, "_QUIET_SECONDS", 3600.0)
    made = Writing(cluster)
    broker.offered[MARKERS] = (0, 1)
    broker.handlers |= {PRODUCE: made.append, MARKERS: made.mark, LOG_ENDS: made.list_ends}
    await cluster.metadata([TOPIC])
    task = asyncio.create_task(run_all([made.sink.run(), made.markers.run()]))
    await fetch(made.first, _SMALL)
    await written(made.first)
    yield made
    made.second_may_go_on.set()
    assert not task.done()
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


async def fetch(partition: Cursor, *sizes: int) -> None:
    """Give a partition its next batches, with these numbers of records."""
    data, offset = bytearray(), partition.core.fetch_offset
    for size in sizes:
        data += transactional_batch(offset, 1) if size == _GAP else batch(offset, size)
        offset += size or 1
    response = FetchedPartition(TOPIC, partition.index, 0, offset, offset, 0, memoryview(data), [(ABORTING, 0)])
    whole = Frame(Budget(1 << 20), response.records)
    await process_response(partition, response, len(data), whole, Turns())
    whole.finish()


async def written(*partitions: Cursor) -> None:
    await until(lambda: all(each.core.is_idle and not each.write.queue for each in partitions), "all acknowledgements")


async def test_single_small_batches_share_a_request(writing: Writing) -> None:
    await fetch(writing.first, _SMALL)
    await fetch(writing.second, _SMALL)
    await written(writing.first, writing.second)
    assert [indexes for _, indexes in writing.requests[1:]] == [[writing.first.index, writing.second.index]]


@pytest.mark.parametrize(("sizes", "is_shared"), [([_LARGE], False), ([_SMALL, _SMALL], True)])
async def test_only_small_batches_leave_the_home_connection(
    writing: Writing, sizes: list[int], is_shared: bool
) -> None:
    await fetch(writing.second, *sizes)
    await written(writing.second)
    assert (writing.requests[1][0] is writing.requests[0][0]) is is_shared


@pytest.mark.parametrize("reason", ["throttled", "full"])
async def test_a_small_batch_avoids_a_busy_first_connection(
    writing: Writing, monkeypatch: pytest.MonkeyPatch, reason: str
) -> None:
    if reason == "throttled":
        writing.sink._loops[0]._pause(3600.0)
    else:
        monkeypatch.setattr(sink, "_MAX_SHARING", 1)
    await fetch(writing.first, _SMALL)
    await fetch(writing.second, _SMALL)
    await written(writing.second)
    assert len({connection for connection, _ in writing.requests}) == 2


async def test_a_backlog_returns_home_only_after_the_last_acknowledgement(writing: Writing) -> None:
    await fetch(writing.second, _SMALL)
    await written(writing.second)
    writing.second_may_go_on.clear()
    await fetch(writing.second, _SMALL)
    await until(lambda: len(writing.requests) == 3, "the batch to arrive")
    await fetch(writing.second, _LARGE, _LARGE)
    await asyncio.sleep(0.1)  # Time in which the backlog could overtake.
    assert len(writing.requests) == 3
    writing.second_may_go_on.set()
    await written(writing.second)
    shared = writing.requests[0][0]
    assert [connection is shared for connection, _ in writing.requests[1:]] == [True, True, False, False]


@pytest.mark.parametrize("size", [_LARGE, _GAP], ids=["batch", "marker"])
@pytest.mark.parametrize("fault", ["shorter log", "not the leader"])
async def test_a_new_connection_checks_all_log_ends_before_it_writes(
    broker: FakeBroker, writing: Writing, size: int, fault: str
) -> None:
    """After a power loss of the broker, its old connections still seem to be open."""
    partitions = writing.first, writing.second
    await fetch(writing.second, _SMALL)
    await written(writing.second)
    if fault == "shorter log":
        writing.ends.clear()
    else:
        code = Code.NOT_LEADER_OR_FOLLOWER
        broker.handlers[LOG_ENDS] = sending(
            lambda asked: frame(asked.correlation, ends_response(asked, writing.ends, code))
        )
    ends = dict(writing.ends)
    await fetch(writing.second, size)
    await until(lambda: not writing.second.write.queue, "the queue to be dropped")
    assert [each.core.log_state for each in partitions] == [LogState.PROBING] * 2
    assert writing.ends == ends


async def test_all_partitions_are_probed_when_the_broker_closes_an_idle_connection(writing: Writing) -> None:
    """Empty transactions go through the coordinator, so no write fails when the leader restarts."""
    writing.requests[0][0].close()
    await until(lambda: writing.first.core.log_state is LogState.PROBING, "a probe")
    assert writing.second.core.log_state is LogState.PROBING


async def _delay_second_between_gaps(writing: Writing) -> None:
    writing.second_may_go_on.clear()
    for partition in (writing.first, writing.second):
        await fetch(partition, _GAP, _LARGE, _GAP)


async def test_partitions_with_many_transactions_stay_in_step(
    broker: FakeBroker, writing: Writing, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(gap_writers, "_LINGER_FACTOR", 1e9)
    monkeypatch.setattr(gap_writers, "_MAX_LINGER_SECONDS", 3600.0)
    await _delay_second_between_gaps(writing)
    await until(lambda: writing.first.core.log_end > _LARGE, "the first partition to reach its next gap")
    writing.second_may_go_on.set()
    await written(writing.first, writing.second)
    both = [writing.first.index, writing.second.index]
    assert [sorted(marked(each)) for each in broker.requests if each.api_key == MARKERS] == [sorted(both)] * 2


@pytest.mark.parametrize("disabled", ["_LINGER_FACTOR", "_MAX_LINGER_SECONDS"])
async def test_each_limit_ends_the_wait_for_a_stalled_partition(
    writing: Writing, monkeypatch: pytest.MonkeyPatch, disabled: str
) -> None:
    monkeypatch.setattr(gap_writers, disabled, 1e9)
    await _delay_second_between_gaps(writing)
    await written(writing.first)
    assert writing.second.core.log_end == 1


async def test_a_pending_marker_is_not_given_up_when_another_connection_ends(
    broker: FakeBroker, writing: Writing
) -> None:
    """It could arrive after the probe, and the gap would be filled twice."""
    writing.go_on.clear()
    await fetch(writing.first, _GAP)
    await until(lambda: broker.count(MARKERS) == 1, "the marker to arrive")
    writing.requests[0][0].close()
    await until(lambda: writing.second.core.log_state is LogState.PROBING, "the end of the connection")
    assert writing.first.write.is_filling
    writing.go_on.set()
    await until(lambda: writing.first.core.log_end == _SMALL + 1, "the gap to be filled")


@pytest.mark.parametrize("size", [_LARGE, _GAP], ids=["batch", "marker"])
async def test_a_refused_connection_does_not_stop_partitions_that_do_not_need_it(
    broker: FakeBroker, writing: Writing, size: int
) -> None:
    """The broker has reached `max.connections.per.ip`, or the password has changed."""
    broker.handlers[API_VERSIONS] = sending(lambda _: b"", then_close=True)
    await fetch(writing.second, size)
    await until(lambda: writing.second.core.log_state is LogState.PROBING, "the refusal")
    assert writing.first.core.log_state is LogState.COPYING
    await fetch(writing.first, _SMALL)
    await written(writing.first)
    assert writing.first.core.log_end == 2 * _SMALL
