"""Connections of a gateway to a scripted broker: limits, writes in flight, and damaged requests."""

import asyncio
import logging
import ssl
from unittest.mock import Mock

import pytest
from kafka.protocol.consumer import fetch, group, offsets
from kafka.protocol.sasl import SaslAuthenticateRequest, SaslHandshakeRequest

from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.devkit.ports import free_port
from clusterlink_engine.gateway.process import serve
from clusterlink_engine.gateway.settings import GatewaySettings, ListenerTls
from clusterlink_engine.settings.messages import first_problem
from tests.support.certificates import Authority
from tests.support.gateway import batch, frame_of, orders, produce
from tests.support.gateway_scene import WRITE, gateway_scene, read_frame, runs, soon


@runs
async def test_requests_of_any_size_pass_in_order():
    requests = [bytes(frame_of(produce(batch(-1) + bytes(size)), 9)) for size in (3 << 20, 0, 70_000, 1)]
    async with gateway_scene() as scene:
        reader, _ = await scene.client(b"".join(requests))
        assert None not in [await read_frame(reader) for _ in requests]
        assert scene.requests == [request[4:] for request in requests]


def _fetched(records):
    topic = fetch.FetchResponse.FetchableTopicResponse
    partitions = [topic.PartitionData(records=records)]
    return frame_of(fetch.FetchResponse(responses=[topic(topic="t", partitions=partitions)]), 12)


@runs
async def test_a_fetch_response_is_streamed_without_its_epochs():
    """The client names no software, so it sees epoch 0."""
    sent, expected = (_fetched(batch(5, leader_epoch=epoch) * 20_000) for epoch in (3, 0))
    async with gateway_scene() as scene:
        scene.fetched = sent[:-100]
        reader, _ = await scene.client(frame_of(fetch.FetchRequest(), 12))
        async with asyncio.timeout(10):
            assert await reader.readexactly(len(sent) - 116) == expected[:-116]
            scene.writers[-1].write(sent[-100:])
            assert await reader.readexactly(116) == expected[-116:]


@runs
async def test_a_malformed_fetch_response_closes_the_connection():
    async with gateway_scene() as scene:
        body = _fetched(batch(5))[4:-10]
        scene.fetched = len(body).to_bytes(4) + body
        reader, _ = await scene.client(frame_of(fetch.FetchRequest(), 12))
        assert await read_frame(reader) is None
        assert reader.at_eof()


@runs
async def test_a_write_is_in_flight_until_the_broker_responds_also_if_its_client_is_gone():
    async with gateway_scene() as scene:
        scene.responds.clear()
        _, writer = await scene.client(WRITE)
        await soon(lambda: scene.requests)
        writer.transport.abort()
        await scene.follow("HOLDING")
        await asyncio.sleep(0.05)
        assert not scene.gateway.report("a").confirms
        scene.responds.set()
        await soon(scene.gateway.news.is_set)
        assert scene.gateway.report("a").confirms


@runs
async def test_held_writes_go_on_when_the_time_limit_passes_without_the_engine():
    async with gateway_scene() as scene:
        await scene.follow("HOLDING", release_after_ms=200)
        reader, _ = await scene.client(WRITE)
        assert await read_frame(reader) is not None
        assert scene.gateway.report("a").abandoned_attempt == 1


@runs
async def test_a_held_write_never_reaches_a_broker_after_the_switch():
    async with gateway_scene() as scene:
        await scene.follow("COPYING_GROUPS")
        reader, _ = await scene.client(WRITE)
        await asyncio.sleep(0.05)
        await scene.follow("SETTLING", generation=3)
        assert (await read_frame(reader), scene.requests) == (None, [])


@runs
async def test_the_switch_resets_a_connection_that_has_had_no_response():
    async with gateway_scene() as scene:
        served, _ = await scene.client(WRITE)
        assert await read_frame(served) is not None
        await scene.follow("COPYING_GROUPS")
        fresh, _ = await scene.client(WRITE)
        await asyncio.sleep(0.05)
        await scene.follow("SETTLING", generation=3)
        assert await served.read() == b""
        with pytest.raises(ConnectionResetError):
            await fresh.read()


@runs
async def test_a_client_beyond_a_limit_is_closed_without_harm_to_others():
    async with gateway_scene(max_connections=3, max_request_bytes=4 << 20, max_buffered_bytes=1 << 20) as scene:
        reader, writer = await scene.client(WRITE)
        assert await read_frame(reader) is not None
        for data in ((5 << 20).to_bytes(4), b"\xff" * 4, (3 << 20).to_bytes(4) + bytes(2 << 20), bytes(4)):
            assert await read_frame((await scene.client(data))[0]) is None
        for _ in range(2):
            assert await read_frame((await scene.client(WRITE))[0]) is not None
        assert await read_frame((await scene.client(WRITE))[0]) is None
        writer.write(WRITE)
        assert await read_frame(reader) is not None


@runs
async def test_writes_without_acknowledgement_arrive_although_their_client_has_gone():
    async with gateway_scene() as scene:
        _, writer = await scene.client(bytes(frame_of(produce(batch(-1), acks=0), 9)))
        writer.close()
        await soon(lambda: scene.requests)


@runs
async def test_a_client_that_uses_too_many_names_is_closed():
    topic = fetch.FetchRequest.FetchTopic
    reading = fetch.FetchRequest(topics=[topic(topic=str(number)) for number in range(10_001)])
    read = fetch.FetchResponse.FetchableTopicResponse
    accepted = [read(topic=each.topic, partitions=[read.PartitionData()]) for each in reading.topics]
    async with gateway_scene() as scene:
        scene.fetched = frame_of(fetch.FetchResponse(responses=accepted), 12)
        reader, _ = await scene.client(frame_of(reading, 12))
        assert await read_frame(reader) is not None
        assert await read_frame(reader) is None
        assert not scene.gateway.report("a").clients


@runs
async def test_clients_without_a_login_are_closed_first():
    async with gateway_scene(max_buffered_bytes=1 << 20) as scene:
        reader, writer = await scene.client(WRITE)
        await read_frame(reader)
        for _ in range(2):
            await scene.client((500_000).to_bytes(4) + bytes(400_000))
        await asyncio.sleep(0.1)
        writer.write(frame_of(produce(batch(-1) + bytes(900_000)), 9))
        assert await read_frame(reader) is not None


def test_a_client_at_the_port_of_an_absent_broker_is_closed_when_the_broker_returns(monkeypatch):
    async def talk():
        async with gateway_scene() as scene:
            port = free_port()
            await scene.gateway.follow(
                orders(bootstrap_servers=[scene.servers], broker_ports={2: 9192 + port - scene.port})
            )
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(WRITE)
            assert await read_frame(reader) is not None
            scene.gateway.route.active_brokers[2] = ("127.0.0.1", free_port())
            monkeypatch.setattr(scene.gateway.route, "clock", lambda: float("inf"))
            writer.write(WRITE)
            assert await read_frame(reader) is None
            writer.close()

    asyncio.run(talk())


def test_a_damaged_request_is_not_logged(caplog):
    async def send():
        async with gateway_scene() as scene:
            joining = frame_of(group.JoinGroupRequest(group_id="top-secret"), 5)
            assert await read_frame((await scene.client(joining.replace(b"top-", b"top\xff")))[0]) is None

    with caplog.at_level(logging.DEBUG, "clusterlink_engine"):
        asyncio.run(send())
    assert "a message is malformed" in caplog.text
    assert "secret" not in caplog.text


def test_a_login_passes_unchanged_through_tls_on_both_sides_and_is_neither_logged_nor_reported(tmp_path, caplog):
    authority = Authority("test")
    issued = authority.issue("server", "127.0.0.1")
    files = {"certificate_file": tmp_path / "certificate.pem", "key_file": tmp_path / "key.pem"}
    files["certificate_file"].write_text(issued.certificate)
    files["key_file"].write_text(issued.key)
    settings = {"tls": files, "local_cluster": {"tls": {"ca_pem": authority.pem}}}
    login = [SaslHandshakeRequest(mechanism="PLAIN"), SaslAuthenticateRequest(auth_bytes=b"\0app\0top-secret")]

    async def talk():
        async with gateway_scene(settings, ListenerTls(**files).context()) as scene:
            reader, writer = await scene.client(tls=ssl.create_default_context(cadata=authority.pem))
            for message in login:
                writer.write(frame := frame_of(message, 1))
                assert await read_frame(reader) is not None
                assert scene.requests[-1] == frame[4:]
            # A broker would close the connection after any request of the gateway's own.
            assert scene.keys == [message.API_KEY for message in login]
            writer.write(WRITE)
            assert await read_frame(reader) is not None
            return scene.gateway.report("a")

    with caplog.at_level(logging.DEBUG, "clusterlink_engine"):
        report = asyncio.run(talk())
    assert report.clients
    assert "secret" not in f"{report}{caplog.text}"


def test_a_broker_that_the_gateway_does_not_trust_gets_no_request(tmp_path):
    issued = Authority("stranger").issue("server", "127.0.0.1")
    (file := tmp_path / "both.pem").write_text(issued.certificate + issued.key)
    settings = {"local_cluster": {"tls": {"ca_pem": Authority("test").pem}}}

    async def talk():
        async with gateway_scene(settings, ListenerTls(certificate_file=file, key_file=file).context()) as scene:
            assert (await read_frame((await scene.client(WRITE))[0]), scene.keys) == (None, [])

    asyncio.run(talk())


@runs
async def test_a_client_that_asks_for_an_unknown_request_is_closed_and_the_broker_gets_nothing():
    async with gateway_scene() as scene:
        reader, _ = await scene.client(frame_of(offsets.OffsetForLeaderEpochRequest(), 4))
        assert (await read_frame(reader), scene.keys) == (None, [])


@runs
async def test_held_writes_beyond_the_limit_close_the_client_with_the_most():
    async with gateway_scene(max_buffered_bytes=1 << 20) as scene:
        await scene.follow("HOLDING")
        small, _ = await scene.client(WRITE)
        large, _ = await scene.client(frame_of(produce(batch(5) + bytes(700_000)), 9))
        await asyncio.sleep(0.1)
        medium, _ = await scene.client(frame_of(produce(batch(5) + bytes(600_000)), 9))
        assert await read_frame(large) is None
        await scene.follow()
        assert None not in [await read_frame(small), await read_frame(medium)]


def test_unfinished_handshakes_count_as_connections(tmp_path):
    issued = Authority("test").issue("server", "127.0.0.1")
    (file := tmp_path / "both.pem").write_text(issued.certificate + issued.key)

    async def talk():
        async with gateway_scene({"tls": {"certificate_file": file, "key_file": file}}, max_connections=1) as scene:
            (first, _), (second, _) = await scene.client(), await scene.client()
            async with asyncio.timeout(5):
                assert await read_frame(first) is None
            assert not second.at_eof()

    asyncio.run(talk())


@pytest.mark.parametrize("section", ["tls", "remote_cluster"])
def test_a_key_in_place_of_its_path_is_not_printed(section):
    key = Authority("test").issue("gateway").key
    tls = {"certificate_file": "certificate.pem", "key_file": key}
    with pytest.raises(ValueError, match="is the content of a file") as caught:
        GatewaySettings(route="r", listen="127.0.0.1:1", **{section: tls if section == "tls" else {"tls": tls}})
    assert key.splitlines()[1] not in first_problem(caught.value, GatewaySettings)


@runs
async def test_a_route_that_was_created_again_for_other_clusters_ends_all_connections():
    async with gateway_scene() as scene:
        reader, _ = await scene.client(WRITE)
        assert await read_frame(reader) is not None
        scene.gateway.route.active_brokers[1] = ("127.0.0.1", 1)
        await scene.follow(active_cluster_id="third")
        assert (await read_frame(reader), scene.gateway.route.active_brokers) == (None, {})


@runs
async def test_a_second_start_fails_at_the_port_before_it_can_replace_the_first():
    async with gateway_scene() as scene:
        settings, channel = GatewaySettings(route="r", listen=f"127.0.0.1:{scene.port}"), Mock()
        with pytest.raises(InvalidArgumentError, match="Cannot listen"):
            await asyncio.to_thread(serve, settings, channel, print)
        assert not channel.unary_unary.return_value.mock_calls
        assert await read_frame((await scene.client(WRITE))[0]) is not None


def test_a_client_certificate_for_the_brokers_is_refused():
    issued = Authority("test").issue("gateway")
    tls = {"certificate_pem": issued.certificate, "key_pem": issued.key}
    with pytest.raises(ValueError, match="would give its permissions to every client"):
        GatewaySettings(route="r", listen="127.0.0.1:1", local_cluster={"tls": tls})
