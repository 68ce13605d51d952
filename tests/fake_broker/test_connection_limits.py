"""How many connections a remote cluster can cause, and bootstrap servers that do not respond."""

import asyncio
import contextlib
import random

import pytest

from clusterlink_engine.base.errors import ClusterUnavailableError, Side
from clusterlink_engine.security.connection import Security
from clusterlink_engine.wire import connection_limits
from clusterlink_engine.wire.arrivals import Share
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection
from clusterlink_engine.wire.connection_limits import ConnectionLimits
from tests.fake_broker.broker import METADATA, NODE, FakeBroker, silent
from tests.support.waiting import until

_MAX_WAIT = 60.0


async def test_a_bootstrap_server_that_does_not_respond_to_delays_the_next_one_only_a_little(
    broker: FakeBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(random, "shuffle", lambda _: None)
    async with FakeBroker() as dead:
        dead.handlers[METADATA] = silent
        cluster = Cluster(Side.REMOTE, [dead.address, broker.address], Security(), timeout=_MAX_WAIT)
        async with asyncio.timeout(_MAX_WAIT / 2):
            await cluster.metadata([])
        assert dead.opened == 1
        assert cluster.last_responder == broker.address
        cluster.close()


async def test_a_cluster_gets_no_more_connections_than_the_limit(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connection_limits, "_MAX_CONNECTIONS", 4)
    await cluster.metadata([])
    connections = [await cluster.open(NODE) for _ in range(3)]
    with pytest.raises(ClusterUnavailableError, match="has 4 connections to the remote cluster, which is the maximum"):
        await cluster.open(NODE)
    connections.pop().close()
    connections.append(await cluster.open(NODE))
    for connection in connections:
        connection.close()


async def test_connections_that_the_local_cluster_causes_have_no_limit(
    broker: FakeBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connection_limits, "_MAX_CONNECTIONS", 0)
    cluster = Cluster(Side.LOCAL, [broker.address], Security(), timeout=_MAX_WAIT)
    await cluster.metadata([])
    cluster.close()


async def test_a_cluster_that_refuses_every_connection_is_asked_less_and_less(monkeypatch: pytest.MonkeyPatch) -> None:
    delays: list[float] = []

    async def sleep(seconds: float) -> None:
        delays.append(seconds)

    monkeypatch.setattr(asyncio, "sleep", sleep)
    limits = ConnectionLimits(Share())
    for _ in range(1000):
        with contextlib.suppress(ClusterUnavailableError):
            async with limits.opening():
                raise ClusterUnavailableError("refused", side=Side.REMOTE)
    assert set(delays[:200]) == {0.0}
    assert delays[-1] > delays[500] > 0


async def test_only_connections_that_the_cluster_ends_count_as_lost(broker: FakeBroker) -> None:
    """The engine may open and close as many as it likes."""
    share = Share()

    async def connect() -> Connection:
        return await Connection.open(Side.REMOTE, "127.0.0.1", broker.port, timeout=_MAX_WAIT, share=share)

    (await connect()).close()
    assert share.losses == 0
    broker.greeting = b"not Kafka"
    connection = await connect()
    await until(lambda: not connection.is_open, "the connection to end")
    connection.close()
    assert share.losses == 1
