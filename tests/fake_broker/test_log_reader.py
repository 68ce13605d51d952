"""A log is read whole, or not at all: a key that is not found in it is deleted on the mirror."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from clusterlink_engine.admin.log_reader import committed_batches
from clusterlink_engine.admin.single_batches import LogOffset
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.protocol import fetch
from clusterlink_engine.wire.records import portions
from tests.fake_broker.broker import FETCH, NODE, TOPIC, TOPIC_ID, FakeBroker, Request, frame
from tests.fake_broker.mirroring import batch, fetch_response, source_of


async def test_responses_without_records_do_not_end_a_log(broker: FakeBroker, cluster: Cluster) -> None:
    """A broker that has just begun to lead does not know at first how much of its log is committed."""
    responses = 0

    async def handle(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        nonlocal responses
        responses += 1
        if responses in range(2, 9):
            writer.write(frame(request.correlation, fetch_response(request, lambda *_: b"", last_stable_offset=3)))
        else:
            writer.write(frame(request.correlation, fetch_response(request, lambda _, offset: bytes(batch(offset)))))

    broker.handlers[FETCH] = handle
    await cluster.metadata([TOPIC])
    sizes: list[int] = []

    async def obey(size: int, throttle_ms: int) -> None:
        sizes.append(size)

    found = committed_batches(cluster, NODE, LogOffset(TOPIC, TOPIC_ID, 0, 0), 6, obey)
    assert [one.header.base_offset async for batches in found for one in batches] == [0, 3]
    assert len(sizes) == responses == 9


async def test_a_log_that_ends_in_a_hole(broker: FakeBroker, cluster: Cluster) -> None:
    """The cleaner removed its last records: the broker says where it ends, and has nothing there."""

    async def handle(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        records = {0: bytes(batch(0))}
        writer.write(frame(request.correlation, fetch_response(request, lambda _, at: records.get(at, b""))))

    broker.handlers[FETCH] = handle
    await cluster.metadata([TOPIC])

    async def obey(size: int, throttle_ms: int) -> None:
        pass

    found = committed_batches(cluster, NODE, LogOffset(TOPIC, TOPIC_ID, 0, 0), 1000, obey)
    assert [one.header.base_offset async for batches in found for one in batches] == [0]
    assert broker.count(fetch.API_KEY) > 2


async def test_a_long_response_is_read_in_portions(
    broker: FakeBroker, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(portions, "MAX_BATCHES", 2)
    broker.handlers[FETCH] = source_of(lambda _, at: b"".join(batch(at + 3 * number) for number in range(5))[:-1])
    await cluster.metadata([TOPIC])
    found = committed_batches(cluster, NODE, LogOffset(TOPIC, TOPIC_ID, 0, 0), 24, AsyncMock())
    assert [[one.header.base_offset for one in batches] async for batches in found] == [
        [0, 3],
        [6, 9],
        [12, 15],
        [18, 21],
    ]
    assert broker.count(FETCH) == 2
