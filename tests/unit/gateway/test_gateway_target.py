"""A gateway tries the cluster that is not active before it lets a switchover begin."""

import asyncio
from contextlib import asynccontextmanager, suppress

import pytest
from kafka.protocol.metadata.api_versions import ApiVersionsResponse
from kafka.protocol.metadata.metadata import MetadataResponse
from kafka.protocol.sasl import SaslHandshakeResponse

from clusterlink_engine.devkit.ports import free_port
from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.probe import NO_LOGIN, Endpoint, problem_of
from clusterlink_engine.gateway.server import Gateway
from clusterlink_engine.gateway.settings import GatewaySettings
from clusterlink_engine.security import pem
from clusterlink_engine.security.connection import TlsFiles
from tests.support.gateway import frame_of, orders
from tests.support.waiting import until

_HOST = "127.0.0.1"
_UNSUPPORTED_SASL_MECHANISM = 33


@asynccontextmanager
async def _broker(port, *, mechanism=NO_LOGIN, cluster_id="target", advertised=None):
    async def respond(reader, writer):
        with suppress(asyncio.IncompleteReadError, ConnectionError):
            if (size := int.from_bytes(await reader.readexactly(4))) < 1000:  # TLS begins with a larger number.
                request = await reader.readexactly(size)
                if response := response_to(request):
                    writer.write(frame_of(response, int.from_bytes(request[2:4])))
        writer.close()

    def response_to(request):
        key = int.from_bytes(request[:2])
        if key == MetadataResponse.API_KEY:
            broker = MetadataResponse.MetadataResponseBroker(node_id=1, host=_HOST, port=advertised or port, rack=None)
            return None if mechanism else MetadataResponse(cluster_id=cluster_id, brokers=[broker])
        if key == SaslHandshakeResponse.API_KEY:
            is_offered = mechanism and request.endswith(mechanism.encode())
            return SaslHandshakeResponse(error_code=0 if is_offered else _UNSUPPORTED_SASL_MECHANISM)
        return ApiVersionsResponse()

    async with await asyncio.start_server(respond, _HOST, port):
        yield


@pytest.mark.parametrize(
    ("broker", "mechanism", "problem"),
    [
        ({}, NO_LOGIN, ""),
        ({"mechanism": "PLAIN"}, "PLAIN", ""),
        ({"mechanism": "PLAIN"}, "SCRAM-SHA-256", "does not offer the login SCRAM-SHA-256"),
        ({}, "PLAIN", "does not offer the login PLAIN"),
        ({"mechanism": "PLAIN"}, NO_LOGIN, "it may need a login"),
        ({"cluster_id": "third"}, NO_LOGIN, 'belongs to the cluster "third", not to "target"'),
    ],
)
async def test_the_target_must_take_the_logins_of_the_clients(broker, mechanism, problem):
    port, dead = free_port(), free_port()
    async with _broker(port, **broker):
        found = await problem_of(Endpoint(((_HOST, port), (_HOST, dead)), None, "target", frozenset({mechanism})))
    assert problem in found if problem else not found


@pytest.mark.parametrize("mechanism", ["SCRAM-SHA-256", NO_LOGIN])
async def test_the_clients_of_a_missing_login_are_named(mechanism):
    port, clients = free_port(), [Client("10.0.0.1") for _ in range(3)]
    for client, name, login in zip(clients, ("app", "fine", "idle"), (mechanism, "PLAIN", mechanism), strict=True):
        client.client_id, client.mechanism, client.read_topics = name, login, set() if name == "idle" else {"t"}
    async with _broker(port, mechanism="PLAIN"):
        found = await problem_of(Endpoint(((_HOST, port),), None, "target", frozenset({mechanism, "PLAIN"})), clients)
    assert found.endswith('("app" at 10.0.0.1)')


async def test_each_advertised_address_must_be_reachable():
    port, dead = free_port(), free_port()
    async with _broker(port, advertised=dead):
        found = await problem_of(Endpoint(((_HOST, port),), None, "target", frozenset({NO_LOGIN})))
    assert f"there is no connection to {_HOST}:{dead}" in found


async def test_tls_to_a_listener_without_it_is_a_problem():
    port, tls = free_port(), pem.client_context(TlsFiles().pems(), accept_any_server_name=False)
    async with _broker(port):
        assert "there is no connection" in await problem_of(Endpoint(((_HOST, port),), tls, "target", frozenset()))


async def test_a_preparation_is_confirmed_only_when_the_target_has_just_responded():
    port, gateway = free_port(), Gateway(GatewaySettings(route="r", listen=f"{_HOST}:{free_port()}"))
    target = {"target_bootstrap_servers": [f"{_HOST}:{port}"], "broker_ports": {}}
    try:
        async with _broker(port):
            await gateway.follow(orders("PREPARING", **target))
            await until(lambda: gateway.report("g").confirms, "the first confirmation")
        await gateway.follow(orders("PREPARING", attempt=2, **target))
        assert not gateway.report("g").confirms
        await until(lambda: "no connection" in gateway.report("g").target_problem, "the problem")
        assert not gateway.report("g").confirms
        async with _broker(port):
            await until(lambda: gateway.report("g").confirms, "the second confirmation")
        assert not gateway.report("g").target_problem
    finally:
        gateway.close()
