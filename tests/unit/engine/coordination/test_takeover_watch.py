"""A process writes only while it could notice a successor."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress
from types import SimpleNamespace
from typing import Any

import pytest

from clusterlink_engine.admin import partitions
from clusterlink_engine.base.errors import ClusterUnavailableError, Side
from clusterlink_engine.coordination import takeover_watch
from clusterlink_engine.coordination.takeover_watch import TakeoverWatch
from clusterlink_engine.replication.lease import Lease, now
from clusterlink_engine.wire.protocol import fetch
from tests.support.waiting import until


class _Connection:
    """Connection to the leader of the state topic, which responds when the test says so."""

    def __init__(self) -> None:
        self.requests: list[asyncio.Future[memoryview]] = []
        self.response_began_at = 0.0
        self.may_send = asyncio.Event()
        self.may_send.set()

    async def drain(self) -> None:
        await self.may_send.wait()

    def send(self, *_: Any, **__: Any) -> "asyncio.Future[memoryview]":
        self.requests.append(asyncio.get_running_loop().create_future())
        return self.requests[-1]

    def has_unread(self) -> bool:
        return False

    def close(self) -> None:
        pass


def _is_trusted(lease: Lease) -> bool:
    """Have the coordinator confirm the lease, and return whether the process may write then."""
    lease.confirm(now())
    return not lease.is_in_doubt


Watch = tuple[_Connection, Lease]


@pytest.fixture
async def watch(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Watch]:
    """Provide the connection and the confirmed lease of a watch whose first request is open."""
    connection, lease = _Connection(), Lease()
    lease.extend(now(), 3600)
    end = SimpleNamespace(error=0, offset=5, high_watermark=6)

    async def high_watermarks(*_: object) -> dict[tuple[str, int], Any]:
        return {("state", 0): end}

    async def topics(_: object) -> dict[str, Any]:
        return {"state": SimpleNamespace(partitions={0: SimpleNamespace(leader=1)}, topic_id="0" * 32)}

    async def connect(_: int) -> _Connection:
        return connection

    monkeypatch.setattr(takeover_watch, "choose_version", lambda *_: fetch.HIGHEST)
    monkeypatch.setattr(partitions, "high_watermarks", high_watermarks)
    monkeypatch.setattr(fetch, "decode", lambda *_: SimpleNamespace(throttle_ms=0, partitions=[end]))
    cluster: Any = SimpleNamespace(topics=topics, open=connect)
    task = asyncio.create_task(TakeoverWatch(cluster, "state", lease).run())
    try:
        await until(lambda: len(connection.requests) == 1, "the first request")
        assert lease.is_in_doubt, "something may have been written before it was open"
        assert _is_trusted(lease)
        yield connection, lease
    finally:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task
    assert _is_trusted(lease), "while no broker can be asked, the lease depends on the clocks"


async def test_nothing_is_written_while_no_request_is_open(watch: Watch) -> None:
    """A machine that was stopped just then went on writing, and brokers that had forgotten its producer took a late batch."""
    connection, lease = watch
    connection.may_send.clear()
    connection.requests[0].set_result(memoryview(b""))
    assert lease.is_in_doubt
    await asyncio.sleep(0)
    assert not _is_trusted(lease), "no request is open"
    connection.may_send.set()
    await until(lambda: len(connection.requests) == 2, "the next request")
    assert lease.is_in_doubt
    assert _is_trusted(lease)


async def test_a_broken_connection_puts_the_lease_in_doubt(watch: Watch) -> None:
    connection, lease = watch
    connection.may_send.clear()
    connection.requests[0].set_exception(ClusterUnavailableError("closed", side=Side.LOCAL))
    await asyncio.sleep(0)
    assert lease.is_in_doubt
    assert _is_trusted(lease)


async def test_the_first_part_of_a_response_puts_the_lease_in_doubt_once(watch: Watch) -> None:
    connection, lease = watch
    connection.response_began_at = 1.0
    assert lease.is_in_doubt
    assert _is_trusted(lease)


async def test_a_hung_authentication_does_not_stop_writes_to_other_brokers(watch: Watch) -> None:
    connection, lease = watch
    connection.may_send.clear()
    connection.requests[0].set_result(memoryview(b""))
    assert not _is_trusted(lease)
    await until(lambda: _is_trusted(lease), "the watch to give its connection up")


async def test_a_quota_does_not_end_the_watch(watch: Watch, monkeypatch: pytest.MonkeyPatch) -> None:
    connection, _ = watch
    monkeypatch.setattr(fetch, "decode", lambda *_: fetch.FetchResponse(100, 0, 0, []))
    connection.requests[0].set_result(memoryview(b""))
    await asyncio.sleep(0)
    assert len(connection.requests) == 2
