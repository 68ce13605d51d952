"""Fetching in a session from a broker that forgets it, refuses it, or has no room for it; and from one whose mirror stalls."""

import asyncio
import time
from collections.abc import AsyncIterator
from typing import Any

import pytest
from kafka.protocol.consumer.fetch import FetchRequest, FetchResponse

from clusterlink_engine.core.events import ProbeResult, Producer
from clusterlink_engine.replication import source
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.fetch_sizes import FetchLimits
from clusterlink_engine.replication.memory_budget import Budget
from clusterlink_engine.replication.sink import Sink
from clusterlink_engine.replication.source import Source
from clusterlink_engine.replication.throttle import Bucket, Throttle
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.protocol.produce import Acknowledgement
from tests.fake_broker.broker import FETCH, NODE, TOPIC, TOPIC_ID, FakeBroker, Request, frame
from tests.fake_broker.mirroring import batch, cursor
from tests.support.waiting import until

_LIMIT = 1 << 20
_ENDS = {"high_watermark": 1000, "log_start_offset": 0}


class SessionBroker:
    """Broker that responds to fetches of one session from logs of 30 records. It does not know other sessions.

    Attributes:
        responses_after: Seconds before each response.
    """

    def __init__(self) -> None:
        self.responses_after = 0.01
        self.session_id = 0
        self.epoch = 0
        self.has_room = True
        self.kept: dict[int, int] = {}  # offsets by partition
        self.told: set[int] = set()  # partitions whose ends got a response
        self.ends = 30
        self.requests: list[Any] = []

    def response(self, request: Request) -> bytes:
        """Return the body of a response."""
        asked = FetchRequest.decode(request.body, version=request.version)
        self.requests.append(asked)
        if asked.session_epoch > 0 and (asked.session_id, asked.session_epoch) != (self.session_id, self.epoch):
            return self._encode(request.version, Code.FETCH_SESSION_ID_NOT_FOUND, [])
        if asked.session_epoch == 0:
            self.session_id, self.epoch = (self.session_id + 1, 0) if self.has_room else (0, 0)
            self.kept, self.told = {}, set()
        self.epoch += 1
        self.kept |= {p.partition: p.fetch_offset for topic in asked.topics for p in topic.partitions}
        for topic in asked.forgotten_topics_data:
            for partition in topic.partitions:
                del self.kept[partition]
                self.told.discard(partition)
        entries = [
            self._entry(partition, bytes(batch(offset)) if offset < self.ends else b"")
            for partition, offset in self.kept.items()
            if offset < self.ends or partition not in self.told
        ]
        self.told = set(self.kept)
        return self._encode(request.version, 0, entries)

    def _entry(self, partition: int, records: bytes) -> Any:
        return FetchResponse.FetchableTopicResponse.PartitionData(
            partition_index=partition,
            error_code=0,
            **_ENDS,
            last_stable_offset=self.ends,
            aborted_transactions=None,
            preferred_read_replica=-1,
            records=records,
        )

    def _encode(self, version: int, error: int, entries: list[Any]) -> bytes:
        topics = [FetchResponse.FetchableTopicResponse(topic=TOPIC, topic_id=TOPIC_ID, partitions=entries)]
        responses = topics if entries else []
        response = FetchResponse(throttle_time_ms=0, error_code=error, session_id=self.session_id, responses=responses)
        return b"\0" + bytes(response.encode(version=version))

    async def __call__(self, _: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        await asyncio.sleep(self.responses_after)
        writer.write(frame(request.correlation, self.response(request)))


class Running:
    """A source at work, with cursors of two partitions."""

    def __init__(self, cluster: Cluster, max_wait_ms: int = 10) -> None:
        self.budget = Budget(_LIMIT)
        limits = FetchLimits(partition_bytes=1 << 16, response_bytes=1 << 16, min_bytes=1, max_wait_ms=max_wait_ms)
        self.source = Source(cluster, NODE, self.budget, Throttle(Bucket()), limits, lambda: None)
        self.cursors = [cursor(0), cursor(1)]
        for entry in self.cursors:
            self.source.add(entry)


@pytest.fixture
async def sessions(broker: FakeBroker) -> SessionBroker:
    made = SessionBroker()
    broker.handlers[FETCH] = made
    return made


@pytest.fixture
async def running(cluster: Cluster, sessions: SessionBroker) -> AsyncIterator[Running]:
    await cluster.metadata([TOPIC])
    made = Running(cluster)
    task = asyncio.ensure_future(made.source.run())
    yield made
    assert not task.done(), "a source comes back from every fault"
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


def offsets(running: Running) -> list[int]:
    return [entry.core.fetch_offset for entry in running.cursors]


async def test_idle_partitions_are_in_no_request(broker: FakeBroker, sessions: SessionBroker, running: Running) -> None:
    await until(lambda: offsets(running) == [30, 30], "everything to be fetched")
    begun = len(sessions.requests) + 1
    await until(lambda: len(sessions.requests) > begun + 2, "more requests")
    idle = sessions.requests[begun:]
    assert not any(request.topics or request.forgotten_topics_data for request in idle)
    assert {request.session_id for request in idle} == {1}
    sessions.ends = 33
    await until(lambda: offsets(running) == [33, 33], "what is new")
    assert broker.opened == 2  # metadata, and one for fetching


async def test_a_response_without_partitions_confirms_that_nothing_is_missing(running: Running) -> None:
    await until(lambda: offsets(running) == [30, 30], "everything to be fetched")
    before = [entry.fetch.lag.heard_at for entry in running.cursors]
    assert min(before) > 0
    await until(lambda: all(entry.fetch.lag.heard_at > max(before) for entry in running.cursors), "a response")
    first, second = running.cursors
    running.source.remove(first)
    left = first.fetch.lag.heard_at
    await until(lambda: second.fetch.lag.heard_at > left, "another response")
    assert first.fetch.lag.heard_at == left


async def test_a_long_poll_counts_for_the_time_of_its_request_and_is_confirmed_at_once(
    cluster: Cluster, sessions: SessionBroker
) -> None:
    await cluster.metadata([TOPIC])
    sessions.responses_after = 1.2
    made = Running(cluster, max_wait_ms=4000)
    task = asyncio.ensure_future(made.source.run())
    try:
        lag = made.cursors[0].fetch.lag
        await until(lambda: lag.heard_at, "a response")
        assert time.time() - lag.heard_at / 1000 > 1.1
        await until(lambda: len(sessions.requests) > 1, "the next request")
        assert [request.max_wait_ms for request in sessions.requests[:2]] == [4000, 10]
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def test_a_session_that_the_broker_forgot_is_started_again(
    broker: FakeBroker, sessions: SessionBroker, running: Running
) -> None:
    await until(lambda: offsets(running) == [30, 30], "everything to be fetched")
    sessions.session_id = 7
    sessions.ends = 60
    await until(lambda: offsets(running) == [60, 60], "the rest")
    assert broker.opened == 2
    assert [request.session_id for request in sessions.requests if request.session_epoch == 0] == [0, 1]


async def test_without_a_session_everything_is_asked_each_time(sessions: SessionBroker, running: Running) -> None:
    sessions.has_room = False
    await until(lambda: offsets(running) == [30, 30], "everything to be fetched")
    assert {request.session_epoch for request in sessions.requests[2:]} == {0}
    assert {len(request.topics[0].partitions) for request in sessions.requests[2:]} == {2}
    sessions.has_room = True
    await until(lambda: sessions.requests[-1].session_epoch > 2, "a session")


async def test_a_cursor_that_was_reset_while_idle_hears_the_ends_again(
    sessions: SessionBroker, running: Running
) -> None:
    first = running.cursors[0]
    sessions.ends = 0
    await until(first.settled.is_set, "the ends to get a response")
    await until(lambda: sessions.requests[-1].session_epoch > 3, "a session")
    first.core.source_high_watermark = -1
    first.lost()
    first.probed(ProbeResult(0, 0, 0, None, None, True))
    await until(lambda: first.core.source_high_watermark == 1000, "the ends to get a response again")


@pytest.mark.parametrize(("seconds", "wait_ms"), [(3600.0, 10), (0.0, 20)], ids=["a-moment-ago", "long-ago"])
async def test_a_new_partition_does_not_wait_for_those_that_have_everything(
    cluster: Cluster, sessions: SessionBroker, monkeypatch: pytest.MonkeyPatch, seconds: float, wait_ms: int
) -> None:
    """A request is under way when the end of another mirror's log is known: the broker has nothing for those in it."""
    monkeypatch.setattr(source, "_COMING_SECONDS", seconds)
    await cluster.metadata([TOPIC])
    running = Running(cluster, max_wait_ms=20)
    idle, coming = running.cursors
    coming.lost()
    task = asyncio.ensure_future(running.source.run())
    try:
        await until(lambda: idle.core.fetch_offset == 30, "everything to be fetched")
        begun = len(sessions.requests) + 1
        await until(lambda: len(sessions.requests) > begun + 2, "requests for nothing new")
        assert {request.max_wait_ms for request in sessions.requests[begun:]} == {wait_ms}
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def test_a_large_session_is_asked_less_often_while_a_partition_is_coming(
    cluster: Cluster, sessions: SessionBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each request makes the broker look at all partitions of the session."""
    monkeypatch.setattr(source, "_COMING_SECONDS", 3600.0)
    await cluster.metadata([TOPIC])
    sessions.ends = 0
    running = Running(cluster, max_wait_ms=500)
    running.cursors[0].lost()
    idle = [cursor(index) for index in range(2, 401)]
    for one in idle:
        running.source.add(one)
    task = asyncio.ensure_future(running.source.run())
    try:
        await until(lambda: all(one.settled.is_set() for one in idle), "the ends to get a response")
        begun = len(sessions.requests) + 1
        await until(lambda: len(sessions.requests) > begun, "a request for nothing new")
        assert sessions.requests[begun].max_wait_ms == 20
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def test_a_cursor_that_replaced_another_one_is_requested_again(sessions: SessionBroker, running: Running) -> None:
    """It is the same topic and partition at the same offset, but it has not received anything yet."""
    sessions.ends = 0
    await until(running.cursors[0].settled.is_set, "the ends to get a response")
    await until(lambda: sessions.requests[-1].session_epoch > 3, "a session")
    running.source.remove(running.cursors[0])
    successor = cursor(0)
    running.source.add(successor)
    await until(successor.settled.is_set, "the ends to get a response to the successor")


async def test_what_must_wait_for_others_takes_no_memory(
    sessions: SessionBroker, running: Running, cluster: Cluster
) -> None:
    """All partitions of a topic that is seeded wait for the last one, and must leave it the memory."""
    held, goes_on = running.cursors
    sessions.ends = 300
    held.limit_writes(4)
    task = asyncio.ensure_future(Mirror(cluster, [held, goes_on], stalls=False).run())
    try:
        await until(lambda: (held.core.log_end, goes_on.core.log_end) == (3, 300), "the other one to go on")
        assert (held.write.waits_at, held.core.fetch_offset) == (6, 6)
        assert running.budget.room == _LIMIT
        held.limit_writes(5)
        assert held.probe.wanted is None, "the next batch ends above this limit, too"
        held.limit_writes(None)
        assert held.probe.wanted is not None, "the batch is fetched again after the log end has been read"
        held.probed(ProbeResult(3, 3, 0, Producer(0, 2), None, True))
        await until(lambda: held.core.log_end == 300, "it to go on")
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


# A broker of the mirror's that stalls.


class Mirror:
    """A local broker that responds to each batch at once, or none at all; by calls, without a connection."""

    def __init__(self, cluster: Cluster, cursors: list[Cursor], *, stalls: bool) -> None:
        self.sink = Sink(cluster, NODE, 3.0, lambda: None)
        self._cursors = cursors
        self._stalls = stalls
        for entry in cursors:
            entry.write.sink = self.sink
            self.sink.add(entry)

    async def run(self) -> None:
        while True:
            for entry in self._cursors:
                while entry.write.may_send:
                    at = entry.core.next_offset
                    entry.write.next_batch()
                    if not self._stalls:
                        entry.acknowledged(Acknowledgement(TOPIC, entry.index, 0, at, ""))
            await asyncio.sleep(0.001)


async def test_a_broker_that_stalls_takes_half_of_the_memory_and_the_others_go_on(
    cluster: Cluster, sessions: SessionBroker
) -> None:
    """Each response has something for all, and is held whole by those that stall."""
    await cluster.metadata([TOPIC])
    sessions.ends, sessions.responses_after = 1 << 30, 0.0  # the records that go on take hundreds of requests
    limit = 1 << 15
    budget = Budget(limit)
    reader = Source(
        cluster,
        NODE,
        budget,
        Throttle(Bucket()),
        FetchLimits(partition_bytes=1 << 16, response_bytes=1 << 16, min_bytes=1, max_wait_ms=10),
        lambda: None,
    )
    goes_on, stalled = cursor(0), [cursor(index) for index in range(1, 30)]
    mirrors = [Mirror(cluster, [goes_on], stalls=False), Mirror(cluster, stalled, stalls=True)]
    for entry in (*stalled, goes_on):
        reader.add(entry)
    tasks = [asyncio.ensure_future(task) for task in (reader.run(), *(mirror.run() for mirror in mirrors))]
    try:
        await until(lambda: len(reader._crowded) == len(stalled), "those that stall to be left out")
        await until(lambda: goes_on.core.log_end > goes_on.core.began_at + 1000, "the other one to go on")
        assert mirrors[1].sink.usage.bytes < limit * 0.7  # half, and the response that was under way
        assert not any(entry.core.log_end for entry in stalled)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
