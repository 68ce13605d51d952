"""A fetch loop leaves out a backlog that is throttled for clients, and fetches all other partitions as before."""

import asyncio
from unittest.mock import Mock

import pytest

from clusterlink_engine.replication import source
from clusterlink_engine.replication.fetch_sizes import FetchLimits
from clusterlink_engine.replication.memory_budget import Budget
from clusterlink_engine.replication.sink import Sink
from clusterlink_engine.replication.source import Source
from clusterlink_engine.replication.throttle import Bucket, Throttle
from clusterlink_engine.wire.cluster import Cluster
from tests.fake_broker.broker import FETCH, NODE, TOPIC, FakeBroker
from tests.fake_broker.mirroring import batch, cursor, source_of
from tests.support.waiting import until


async def test_only_a_throttled_backlog_waits(
    broker: FakeBroker, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(source, "_BACKLOG_MS", 50)
    await cluster.metadata([TOPIC])
    broker.handlers[FETCH] = source_of(lambda _, offset: bytes(batch(offset)) if offset < 990 else b"")
    throttled = {"backlog": 0.05}
    throttle = Throttle(Bucket(), throttled.get)
    fetching = Source(cluster, NODE, Budget(1 << 30), throttle, FetchLimits.of({}), lambda: None)
    sink = Sink(cluster, NODE, 3.0, lambda: None)
    sink.clients.rate = Mock(has_clients=True, limit=0.0)  # Other backlogs leave nothing of it.
    backlog, other = cursor(0), cursor(1)
    backlog.topic = "backlog"
    for each in (backlog, other):
        each.write.sink = sink
        sink.add(each)
        fetching.add(each)
    task = asyncio.create_task(fetching.run())
    try:
        await until(lambda: throttle.slowed_seconds > 0, "the backlog to wait")
        stopped_at = backlog.core.fetch_offset
        await until(lambda: other.core.fetch_offset >= stopped_at + 30, "the other partition to go on")
        assert backlog.core.fetch_offset == stopped_at
        assert (sink.clients.slows(backlog), sink.clients.slows(other)) == (True, False)
        throttled.clear()
        await until(lambda: backlog.core.fetch_offset > stopped_at, "the backlog to go on")
        assert not sink.clients.slows(backlog)
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
