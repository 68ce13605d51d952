"""What remote brokers can make the process hold: memory, connections and tasks."""

import asyncio
import gc
import struct

import psutil
import pytest
from kafka.protocol.admin import DescribeAclsResponse

from clusterlink_engine.admin.acls import describe_acls
from clusterlink_engine.admin.brokers import topic_settings
from clusterlink_engine.base.errors import ProtocolViolationError, Side
from clusterlink_engine.security.connection import Security
from clusterlink_engine.wire.arrivals import Arrivals
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection
from tests.fake_broker.broker import FETCH, METADATA, NODE, TOPIC, FakeBroker, Request, frame, responding, sending
from tests.support.event_loop import longest_step
from tests.support.waiting import until

_MIB = 1 << 20
_DESCRIBE_ACLS, _DESCRIBE_CONFIGS = 29, 32


def _resident() -> int:
    return int(psutil.Process().memory_info().rss)


async def _ask(broker: FakeBroker, most: int) -> tuple[Connection, "asyncio.Future[memoryview]"]:
    connection = await Connection.open(Side.REMOTE, "127.0.0.1", broker.port, timeout=60)
    return connection, connection.send(FETCH, 13, [b"x"], flexible=True, most=most)


async def test_a_response_that_is_only_announced_takes_no_memory(broker: FakeBroker) -> None:
    broker.handlers[FETCH] = sending(lambda _: struct.pack(">i", 140 * _MIB) + bytes(100))
    before = _resident()
    asked = [await _ask(broker, 144 * _MIB) for _ in range(8)]
    await until(lambda: all(connection.arrival is not None for connection, _ in asked), "the responses to begin")
    assert _resident() - before < 50 * _MIB
    for connection, _ in asked:
        connection.close()
    assert Arrivals.of_loop().used == 0


async def test_large_responses_take_turns_and_all_come(broker: FakeBroker, monkeypatch: pytest.MonkeyPatch) -> None:
    arrivals = Arrivals(limit=3 * _MIB)
    monkeypatch.setitem(Arrivals._by_loop, asyncio.get_running_loop(), arrivals)
    body = bytes(2 * _MIB)
    most = 0

    async def handle(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        nonlocal most
        data = frame(request.correlation, body)
        for begin in range(0, len(data), 64 * 1024):
            writer.write(data[begin : begin + 64 * 1024])
            await writer.drain()
            most = max(most, arrivals.used)

    broker.handlers[FETCH] = handle

    async def ask() -> int:
        connection = await Connection.open(Side.REMOTE, "127.0.0.1", broker.port, timeout=60)
        size = len(await connection.send(FETCH, 13, [b"x"], flexible=True, most=3 * _MIB))
        connection.close()
        return size

    assert await asyncio.wait_for(asyncio.gather(*(ask() for _ in range(6))), 60) == [len(body)] * 6
    assert most < 6 * _MIB
    await until(lambda: arrivals.used == 0, "the memory to be free")


async def test_a_connection_that_only_proves_the_cluster_gets_small_responses(broker: FakeBroker) -> None:
    """As `CheckLink` makes to each advertised broker."""
    broker.handlers[METADATA] = sending(lambda _: struct.pack(">i", 2 * _MIB))
    connection = Cluster(Side.REMOTE, [broker.address], Security(), timeout=3.0)
    with pytest.raises(ProtocolViolationError, match="announced a response of 2097152 bytes, but at most 1048576"):
        await connection.reach("127.0.0.1", broker.port)


async def test_a_broker_that_is_left_for_another_keeps_no_connection(broker: FakeBroker, cluster: Cluster) -> None:
    """Each missing topic makes the engine ask another broker, also while the old one still has to respond."""
    released = asyncio.Event()
    normal = broker.handlers[METADATA]

    async def late(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        await released.wait()
        await normal(broker, request, writer)

    await cluster.metadata([TOPIC])
    for _ in range(5):
        broker.handlers[METADATA] = late
        asked = asyncio.ensure_future(cluster.topics([TOPIC]))
        count = len(broker.requests)
        await until(lambda count=count: len(broker.requests) > count, "the question")  # type: ignore[misc]
        cluster.ask_another()
        released.set()
        found = await asked
        assert found is not None
        broker.handlers[METADATA] = normal
        released.clear()
        await cluster.metadata([TOPIC])
    await cluster.controlled(NODE, 2)
    await until(lambda: broker.opened - broker.closed <= 2, "the connections that are not used to be closed")


async def test_refused_responses_are_not_kept(broker: FakeBroker, cluster: Cluster) -> None:
    """Python frees what is in a cycle only after many more objects were made, and each of these responses has 8 MiB."""
    broker.offered[_DESCRIBE_CONFIGS] = (1, 4)
    broker.handlers[_DESCRIBE_CONFIGS] = sending(lambda request: frame(request.correlation, bytes(8 * _MIB)))
    await cluster.metadata([])
    before = _resident()
    gc.disable()
    try:
        for _ in range(20):
            with pytest.raises(ProtocolViolationError):
                await topic_settings(cluster, ["orders"], ["retention.ms"])
        assert _resident() - before < 60 * _MIB
    finally:
        gc.enable()


async def test_very_many_acls_do_not_keep_the_event_loop_busy(broker: FakeBroker, cluster: Cluster) -> None:
    resource = DescribeAclsResponse.DescribeAclsResource
    acls = [
        resource.AclDescription(principal=f"User:{number}", host="*", operation=3, permission_type=3)
        for number in range(20_000)
    ]
    topic = resource(resource_type=2, resource_name="orders", pattern_type=3, acls=acls)
    response = DescribeAclsResponse(throttle_time_ms=0, error_code=0, error_message=None, resources=[topic])
    body = b"\0" + bytes(response.encode(version=3))
    broker.offered[_DESCRIBE_ACLS] = (3, 3)
    broker.handlers[_DESCRIBE_ACLS] = responding(body)
    await cluster.metadata([])
    with longest_step() as longest:
        found = await asyncio.ensure_future(describe_acls(cluster))
    assert len(found) == len(acls)
    assert longest.seconds < 0.1  # the rule is 50 ms, and the fault took 0.4 s
