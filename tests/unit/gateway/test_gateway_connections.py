"""Connections of a gateway to a scripted broker: limits, writes in flight, and damaged requests."""

import asyncio
import logging
import random
import struct
from contextlib import asynccontextmanager, suppress

import pytest
from kafka.protocol.consumer import fetch, group
from kafka.protocol.metadata.metadata import MetadataRequest, MetadataResponse
from kafka.protocol.producer import transaction as txn

from clusterlink_engine.devkit.ports import free_port
from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import Request
from clusterlink_engine.gateway.messages import ConsumerGroupHeartbeatRequest
from clusterlink_engine.gateway.rules.requests import APIS, exchange_of
from clusterlink_engine.gateway.server import Gateway
from clusterlink_engine.gateway.settings import GatewaySettings
from tests.support.certificates import Authority
from tests.support.gateway import batch, frame_of, orders, produce, route_with

WRITE = bytes(frame_of(produce(batch(5)), 9))


async def _read(reader):
    """Return the next frame without its size, or None at the end of the connection."""
    with suppress(asyncio.IncompleteReadError, ConnectionError):
        async with asyncio.timeout(10):
            return await reader.readexactly(int.from_bytes(await reader.readexactly(4)))
    return None


async def _until(condition):
    async with asyncio.timeout(10):
        while not condition():  # noqa: ASYNC110
            await asyncio.sleep(0.005)


class _Scene:
    """A gateway, and a broker that responds to Metadata, and to other requests with their own bytes."""

    def __init__(self, limits):
        self.port, self.requests, self.responds, self.writers = free_port(), [], asyncio.Event(), []
        self.responds.set()
        self.gateway = Gateway(GatewaySettings(route="r", listen=f"127.0.0.1:{self.port}", limits=limits))

    async def broker(self, reader, writer):
        self.writers.append(writer)
        while (request := await _read(reader)) is not None:
            if request[:2] == b"\0\3":
                writer.write(frame_of(MetadataResponse(cluster_id="second"), int.from_bytes(request[2:4])))
                continue
            self.requests.append(request)
            await self.responds.wait()
            response = len(request).to_bytes(4) + request
            for part in (response[:2], response[2:5], response[5:]):
                writer.write(part)
                await asyncio.sleep(0.001)
        writer.close()

    async def follow(self, phase="READY", **fields):
        await self.gateway.follow(orders(phase, bootstrap_servers=[self.servers], broker_ports={}, **fields))

    async def client(self, data=b""):
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port)
        self.writers.append(writer)
        writer.write(data)
        return reader, writer


@asynccontextmanager
async def _scene(**limits):
    scene = _Scene(limits)
    server = await asyncio.start_server(scene.broker, "127.0.0.1", 0)
    scene.servers = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
    await scene.follow()
    try:
        yield scene
    finally:
        scene.gateway.close()
        server.close()
        scene.responds.set()
        for writer in scene.writers:
            writer.transport.abort()
        await asyncio.sleep(0.02)


def _runs(test):
    def run():
        asyncio.run(test())

    return run


@_runs
async def test_requests_of_any_size_pass_in_order():
    requests = [bytes(frame_of(produce(batch(-1) + bytes(size)), 9)) for size in (3 << 20, 0, 70_000, 1)]
    async with _scene() as scene:
        reader, _ = await scene.client(b"".join(requests))
        assert [await _read(reader) for _ in requests] == [request[4:] for request in requests]


@_runs
async def test_a_write_is_in_flight_until_the_broker_responds_also_if_its_client_is_gone():
    async with _scene() as scene:
        scene.responds.clear()
        _, writer = await scene.client(WRITE)
        await _until(lambda: scene.requests)
        writer.transport.abort()
        await scene.follow("HOLDING")
        await asyncio.sleep(0.05)
        assert not scene.gateway.report("a").confirms
        scene.responds.set()
        await _until(scene.gateway.news.is_set)
        assert scene.gateway.report("a").confirms


@_runs
async def test_held_writes_go_on_when_the_time_limit_passes_without_the_engine():
    async with _scene() as scene:
        await scene.follow("HOLDING", release_after_ms=200)
        reader, _ = await scene.client(WRITE)
        assert await _read(reader) is not None
        assert scene.gateway.report("a").abandoned_attempt == 1


@_runs
async def test_a_held_write_never_reaches_a_broker_after_the_switch():
    async with _scene() as scene:
        await scene.follow("COPYING_GROUPS")
        reader, _ = await scene.client(WRITE)
        await asyncio.sleep(0.05)
        await scene.follow("SETTLING", generation=3)
        assert (await _read(reader), scene.requests) == (None, [])


@_runs
async def test_a_client_beyond_a_limit_is_closed_without_harm_to_others():
    async with _scene(max_connections=3, max_request_bytes=4 << 20, max_buffered_bytes=1 << 20) as scene:
        reader, writer = await scene.client()
        for data in ((5 << 20).to_bytes(4), b"\xff" * 4, (3 << 20).to_bytes(4) + bytes(2 << 20), bytes(4)):
            assert await _read((await scene.client(data))[0]) is None
        await scene.client()
        await scene.client()
        assert await _read((await scene.client(WRITE))[0]) is None
        writer.write(WRITE)
        assert await _read(reader) is not None


@_runs
async def test_writes_without_acknowledgement_arrive_although_their_client_has_gone():
    async with _scene() as scene:
        _, writer = await scene.client(bytes(frame_of(produce(batch(-1), acks=0), 9)))
        writer.close()
        await _until(lambda: scene.requests)


@_runs
async def test_a_client_that_uses_too_many_names_is_closed():
    topic = fetch.FetchRequest.FetchTopic
    reading = fetch.FetchRequest(topics=[topic(topic=str(number)) for number in range(10_001)])
    async with _scene() as scene:
        reader, _ = await scene.client(frame_of(reading, 12))
        assert await _read(reader) is not None
        assert await _read(reader) is None
        assert not scene.gateway.report("a").clients


@_runs
async def test_clients_without_a_login_are_closed_first():
    async with _scene(max_buffered_bytes=1 << 20) as scene:
        reader, writer = await scene.client(WRITE)
        await _read(reader)
        for _ in range(2):
            await scene.client((500_000).to_bytes(4) + bytes(400_000))
        await asyncio.sleep(0.1)
        writer.write(frame_of(produce(batch(-1) + bytes(900_000)), 9))
        assert await _read(reader) is not None


def test_a_client_at_the_port_of_an_absent_broker_is_closed_when_the_broker_returns(monkeypatch):
    async def talk():
        async with _scene() as scene:
            port = free_port()
            await scene.gateway.follow(
                orders(bootstrap_servers=[scene.servers], broker_ports={2: 9192 + port - scene.port})
            )
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(WRITE)
            assert await _read(reader) is not None
            scene.gateway.route.active_brokers[2] = ("127.0.0.1", free_port())
            monkeypatch.setattr(scene.gateway.route, "clock", lambda: float("inf"))
            writer.write(WRITE)
            assert await _read(reader) is None
            writer.close()

    asyncio.run(talk())


def test_a_damaged_request_is_not_logged(caplog):
    async def send():
        async with _scene() as scene:
            joining = frame_of(group.JoinGroupRequest(group_id="top-secret"), 5)
            assert await _read((await scene.client(joining.replace(b"top-", b"top\xff")))[0]) is None

    with caplog.at_level(logging.DEBUG, "clusterlink_engine"):
        asyncio.run(send())
    assert "a message is malformed" in caplog.text
    assert "secret" not in caplog.text


def test_a_client_certificate_for_the_brokers_is_refused():
    issued = Authority("test").issue("gateway")
    tls = {"certificate_pem": issued.certificate, "key_pem": issued.key}
    with pytest.raises(ValueError, match="would give its permissions to every client"):
        GatewaySettings(route="r", listen="127.0.0.1:1", local_cluster={"tls": tls})


@pytest.mark.parametrize("count", [5_000, pytest.param(300_000, marks=pytest.mark.slow)])
def test_damaged_requests_raise_only_the_errors_of_malformed_messages(count):
    chance, topic = random.Random(1), fetch.FetchRequest.FetchTopic
    reading = fetch.FetchRequest(topics=[topic(topic="t", partitions=[topic.FetchPartition()])])
    seeds = [frame_of(message, version) for message in (produce(batch(5), name="x"), reading) for version in (7, 9)]
    seeds += [
        frame_of(reading, 12),
        frame_of(MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name="t")]), 12),
        frame_of(group.JoinGroupRequest(group_id="g"), 7),
        frame_of(group.OffsetCommitRequest(group_id="g"), 8),
        frame_of(txn.EndTxnRequest(transactional_id="x"), 3),
        frame_of(ConsumerGroupHeartbeatRequest(group_id="g", topic_partitions=[]), 1),
    ]
    route, refused = route_with(), 0
    for _ in range(count):
        frame = bytearray(chance.choice(seeds))
        if chance.random() < 0.3:
            key = chance.choice(list(APIS))
            struct.pack_into(">hh", frame, 4, key, chance.randint(0, APIS[key].highest))
        for _ in range(chance.randint(1, 3)):
            at = chance.randrange(8, len(frame))
            frame[at : at + chance.randint(0, 2)] = chance.choice(
                [b"", b"\0", b"\xff\xff\xff\xff\x07", chance.randbytes(1)]
            )
        try:
            next(exchange_of(Request(frame, 100), route, Client("")), None)
        except (ValueError, IndexError, struct.error):
            refused += 1
    assert count / 10 < refused < count
