"""The limits of a gateway: what strangers can take, and what it remembers."""

import asyncio
import logging
from unittest.mock import patch

import pytest
from kafka.protocol.consumer import fetch, group
from kafka.protocol.metadata.api_versions import ApiVersionsRequest
from kafka.protocol.sasl import (
    SaslAuthenticateRequest,
    SaslAuthenticateResponse,
    SaslHandshakeRequest,
    SaslHandshakeResponse,
)

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.connection_states import ConnectionState
from clusterlink_engine.gateway.exchange import RefusalError, Request
from clusterlink_engine.gateway.pool import MAX_NAMES
from clusterlink_engine.gateway.rules import logins
from clusterlink_engine.gateway.rules.requests import APIS
from clusterlink_engine.gateway.traffic import Fault
from tests.support.gateway import Talk, frame_of, route_with
from tests.support.gateway_scene import WRITE, gateway_scene, read_frame, runs, soon

_VERSIONS = bytes(Request.of(ApiVersionsRequest(version=0)).frame)


def _reading(scene, names, version=12):
    """Return a Fetch request that the broker accepts."""
    topic = fetch.FetchResponse.FetchableTopicResponse
    found = [topic(topic=name, partitions=[topic.PartitionData(records=b"")]) for name in names]
    scene.fetched = frame_of(fetch.FetchResponse(responses=found), version)
    return frame_of(fetch.FetchRequest(topics=[fetch.FetchRequest.FetchTopic(topic=name) for name in names]), version)


@runs
async def test_silent_sockets_reach_no_broker_and_are_the_first_to_go():
    async with gateway_scene(max_connections=5) as scene:
        reader, writer = await scene.client(WRITE)
        assert await read_frame(reader) is not None
        silent = [await scene.client() for _ in range(30)]
        assert await read_frame((await scene.client(WRITE))[0]) is not None
        assert [await read_frame(oldest) for oldest, _ in silent[:27]] == [None] * 27
        writer.write(WRITE)
        assert await read_frame(reader) is not None
        states = scene.gateway.states()
        assert (states[ConnectionState.SERVING], states[ConnectionState.NEW], scene.gateway.traffic.connections) == (
            2,
            3,
            32,
        )
        assert scene.keys.count(3) == 2  # The gateway checks each connection to a broker with a Metadata request.


@runs
async def test_silent_sockets_do_not_displace_a_client_that_is_logging_in():
    async with gateway_scene(max_connections=5) as scene:
        reader, writer = await scene.client(_VERSIONS)
        assert await read_frame(reader) is not None
        silent = [await scene.client() for _ in range(30)]
        assert [await read_frame(oldest) for oldest, _ in silent[:26]] == [None] * 26
        writer.write(WRITE)
        assert await read_frame(reader) is not None


@pytest.mark.parametrize("data", [b"", WRITE[:10]], ids=["silent", "unfinished"])
async def test_a_connection_without_a_request_is_closed_in_time(data):
    async with gateway_scene(login_timeout_ms=100) as scene:
        assert await read_frame((await scene.client(data))[0]) is None
        assert scene.gateway.traffic.faults[Fault.LOGIN_TIMEOUT] == 1


@runs
async def test_an_idle_client_stays_if_its_broker_needs_no_login():
    async with gateway_scene(login_timeout_ms=1000) as scene:
        reader, writer = await scene.client(_VERSIONS)
        assert await read_frame(reader) is not None
        await soon(lambda: scene.gateway.states()[ConnectionState.SERVING])
        writer.write(WRITE)
        assert await read_frame(reader) is not None


@pytest.mark.parametrize(("phase", "may_end"), [("SETTLING", True), ("FENCING", False)])
async def test_a_switchover_lets_a_login_end_but_passes_no_other_request(phase, may_end):
    async with gateway_scene() as scene:
        reader, writer = await scene.client(frame_of(SaslHandshakeRequest(mechanism="PLAIN"), 1))
        assert await read_frame(reader) is not None
        await scene.follow(phase, generation=3)
        writer.write(frame_of(SaslAuthenticateRequest(auth_bytes=b"\0alice\0s"), 1))
        assert (await read_frame(reader) is not None) == may_end
        writer.write(WRITE)
        assert await read_frame(reader) is None
        assert set(scene.keys) <= {SaslHandshakeRequest.API_KEY, SaslAuthenticateRequest.API_KEY}
        assert not any(scene.gateway.traffic.faults.values())


@pytest.mark.parametrize("phase", ["SETTLING", "FENCING"])
@pytest.mark.parametrize(
    ("sent", "is_reset"),
    [
        ("fetch", True),
        ("heartbeat", True),
        ("older-fetch", False),
        ("newer-fetch", False),
        ("older-heartbeat", False),
        ("newer-heartbeat", False),
        ("write", False),
        ("write fetch", False),
        ("name fetch", False),
        ("first-versions fetch", False),
    ],
)
async def test_a_switch_resets_only_what_may_be_a_kafkajs_consumer(phase, sent, is_reset):
    async with gateway_scene() as scene:
        fetches = {"older-fetch": 10, "fetch": 11, "newer-fetch": 12}
        requests = {
            "older-heartbeat": frame_of(group.HeartbeatRequest(group_id="g", member_id="m"), 1),
            "newer-heartbeat": frame_of(group.HeartbeatRequest(group_id="g", member_id="m"), 4),
            "heartbeat": frame_of(group.HeartbeatRequest(group_id="g", member_id="m"), 3),
            "write": WRITE,
            "name": frame_of(ApiVersionsRequest(client_software_name="a", client_software_version="1"), 3),
            "first-versions": _VERSIONS,
        }
        reader, writer = await scene.client()
        for name in sent.split():
            writer.write(_reading(scene, ["orders"], fetches[name]) if name in fetches else requests[name])
            assert await read_frame(reader) is not None
        await scene.follow(phase, generation=3)
        assert await read_frame(reader) is None
        assert isinstance(reader.exception(), ConnectionResetError) == is_reset


@pytest.mark.parametrize("phase", ["SETTLING", "FENCING"])
async def test_a_switch_closes_the_connections_that_fetch_first(phase):
    async with gateway_scene() as scene:
        reading, ended = _reading(scene, ["orders"]), []

        async def note_end(reader, request):
            assert await read_frame(reader) is None
            ended.append("fetch" if request is reading else "other")

        clients = [(await scene.client(request), request) for request in [WRITE, reading] * 8]
        assert all([await read_frame(reader) for (reader, _), _ in clients])
        ends = asyncio.gather(*(note_end(reader, request) for (reader, _), request in clients))
        await asyncio.sleep(0.1)  # All must be reading before the first is closed.
        await scene.follow(phase, generation=3)
        await ends
        assert ended == ["fetch"] * 8 + ["other"] * 8


@runs
async def test_a_login_at_a_silent_broker_ends():
    async with gateway_scene(login_timeout_ms=100) as scene:
        scene.responds.clear()
        reader, _ = await scene.client(frame_of(SaslHandshakeRequest(mechanism="PLAIN"), 1))
        assert await read_frame(reader) is None
        assert isinstance(reader.exception(), ConnectionResetError)
        await soon(lambda: not any(scene.gateway.states().values()))


@pytest.mark.parametrize("limit", [{"login_timeout_ms": 100}, {"max_connections": 2}], ids=["time", "connections"])
async def test_a_limit_resets_a_client_that_waits_for_a_failover(limit):
    async with gateway_scene(**limit) as scene:
        await scene.follow("FENCING")
        reader, _ = await scene.client(_VERSIONS)
        await asyncio.sleep(0.05)  # The kernel itself resets a connection with unread bytes.
        for _ in range(2):
            await scene.client(_VERSIONS)
        assert await read_frame(reader) is None
        assert isinstance(reader.exception(), ConnectionResetError)


@pytest.mark.parametrize(("version", "is_reset"), [(0, False), (99, True)], ids=["by-broker", "by-gateway"])
async def test_only_a_broker_that_has_responded_can_seem_to_refuse_a_login(version, is_reset):
    async with gateway_scene() as scene:
        reader, writer = await scene.client(_VERSIONS[:6] + version.to_bytes(2) + _VERSIONS[8:])
        assert await read_frame(reader) is not None
        scene.responds.clear()
        scene.keys.clear()
        writer.write(frame_of(SaslHandshakeRequest(mechanism="PLAIN"), 1))
        await soon(lambda: scene.keys)
        for of_broker in set(scene.writers) - {writer}:
            of_broker.close()
        assert await read_frame(reader) is None
        assert isinstance(reader.exception(), ConnectionResetError) == is_reset


@runs
async def test_a_broker_that_dies_resets_a_client_that_has_only_logged_in():
    async with gateway_scene() as scene:
        reader, writer = await scene.client(_VERSIONS)
        assert await read_frame(reader) is not None
        scene.responds.clear()
        writer.write(WRITE)
        await soon(lambda: 0 in scene.keys)
        for of_broker in set(scene.writers) - {writer}:
            of_broker.close()
        assert await read_frame(reader) is None
        assert isinstance(reader.exception(), ConnectionResetError)


@runs
@patch(
    "clusterlink_engine.gateway.pool._REMEMBER_SECONDS", 600.0
)  # A busy machine needs longer than they are remembered.
async def test_the_names_of_closed_connections_count_against_the_limit():
    async with gateway_scene() as scene:
        request = _reading(scene, [str(number) for number in range(9_999)])
        for _ in range(30):
            reader, writer = await scene.client(request)
            assert await read_frame(reader) is not None
            writer.close()
        await soon(lambda: not any(scene.gateway.states().values()))
        assert MAX_NAMES - 9_999 < sum(client.names for client in scene.gateway._pool.clients()) <= MAX_NAMES


@runs
async def test_a_client_that_does_not_read_takes_little_memory():
    async with gateway_scene() as scene:
        _, writer = await scene.client()
        writer.transport.pause_reading()
        described = bytes.fromhex("000f 0000 00000007 ffff") + bytes(200_000)  # The broker responds with as many bytes.
        writer.write((len(described).to_bytes(4) + described) * 200)
        seen = -1
        while seen != (seen := len(scene.requests)):  # noqa: ASYNC110
            await asyncio.sleep(0.3)  # Until nothing moves any more.
        assert 0 < seen < 200
        assert scene.gateway.buffered_bytes < 8 << 20


async def test_a_flood_does_not_flood_the_log(caplog):
    with caplog.at_level(logging.WARNING, "clusterlink_engine.gateway.pool"):
        async with gateway_scene() as scene:
            for reader, _ in [await scene.client(b"\xff" * 4) for _ in range(40)]:
                assert await read_frame(reader) is None
    assert scene.gateway.traffic.faults[Fault.BAD_REQUEST] == 40
    assert 10 <= caplog.text.count("announced a request") <= 20


def _handshake(client, mechanism, version=1, error=0):
    talk = Talk(route_with(), SaslHandshakeRequest(mechanism=mechanism), version, client)
    return talk.sent.API_VERSION, talk.respond(SaslHandshakeResponse(error_code=error))


def test_only_the_first_accepted_handshake_sets_the_mechanism():
    client = Client("10.0.0.1")
    for mechanism, error, expected in (("NOPE", 33, ""), ("PLAIN", 0, "PLAIN"), ("GSSAPI", 0, "PLAIN")):
        _handshake(client, mechanism, error=error)
        assert client.mechanism == expected


@pytest.mark.parametrize(
    ("mechanism", "challenge", "expected"),
    [("PLAIN", b"", bytes(4)), ("SCRAM-SHA-256", b"r=1", b"\0\0\0\3r=1"), ("GSSAPI", b"", None)],
)
def test_a_bare_token_reaches_the_broker_as_a_request(mechanism, challenge, expected):
    client = Client("10.0.0.1")
    assert _handshake(client, mechanism, version=0)[0] == 1
    assert client.sends_bare_tokens
    exchange = logins.bare_token(bytearray(b"\0\0\0\5token"), client)
    assert next(exchange).frame.endswith(b"\0\0\0\5token")
    with pytest.raises(StopIteration) as end:
        exchange.send(frame_of(SaslAuthenticateResponse(auth_bytes=challenge), 0))
    assert end.value.value == expected


def test_a_refused_bare_token_ends_the_connection():
    exchange = logins.bare_token(bytearray(b"\0\0\0\5token"), Client("10.0.0.1"))
    next(exchange)
    with pytest.raises(RefusalError, match="refused its login"):
        exchange.send(frame_of(SaslAuthenticateResponse(error_code=58, auth_bytes=b""), 0))


def test_tokens_and_requests_are_told_apart():
    for token in (
        b"",
        b"\0a\0 ",
        b"\0app\0secret",
        b"a\0a\0secret",
        b"n,,n=app",
        b"c=biws",
        b"\x60\x82\2\0",
        b"\5\4\0\xff",
    ):
        assert logins.is_bare_token(bytearray(len(token).to_bytes(4) + token))
    for key, api in APIS.items():
        assert not logins.is_bare_token(bytearray(bytes(4) + key.to_bytes(2) + api.highest.to_bytes(2)))
