"""Limits of the API for sizes, rates, memory and idle connections."""

import asyncio
import socket
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc

from clusterlink_engine.api import admission, gate
from clusterlink_engine.api import server as api_server
from clusterlink_engine.settings import Role
from clusterlink_proto import v1
from clusterlink_proto.channel import open_channel
from clusterlink_proto.rpc import Stub
from tests.support.api_server import ADMITTED, TOKENS, ask, asked, known, serving
from tests.support.unread import UnreadCalls
from tests.support.waiting import wait_until


async def test_a_request_that_is_too_long_is_refused(directory: Path) -> None:
    method = "/clusterlink.v1.LinkService/CreateLink"
    async with serving(directory, max_message_bytes=65536) as server:

        async def create(size: int) -> grpc.StatusCode:
            link = v1.Link(remote_cluster=v1.RemoteCluster(tls=v1.Tls(ca_pem="x" * size)))
            code, _ = await asked(server.address, method, request=v1.CreateLinkRequest(link=link))
            return code

        assert await create(60_000) is ADMITTED[0]
        assert await create(70_000) is grpc.StatusCode.RESOURCE_EXHAUSTED
        assert await asked(server.address) == ADMITTED


async def test_nothing_is_read_of_a_request_without_a_valid_token(directory: Path) -> None:
    """Not even whether it is too long."""
    request = v1.CreateLinkRequest(link=v1.Link(name="x" * 1_000_000))
    async with serving(directory, max_message_bytes=65536, tokens=known(Role.ADMIN)) as server:
        code, _ = await asked(server.address, "/clusterlink.v1.LinkService/CreateLink", request=request)
        assert code is grpc.StatusCode.UNAUTHENTICATED


async def test_callers_have_a_rate_each(directory: Path) -> None:
    def many(address: str, token: str) -> set[tuple[grpc.StatusCode, str]]:
        with open_channel(address, token=token) as channel, ThreadPoolExecutor(8) as pool:
            stub: Any = Stub(channel, v1.DESCRIPTOR, "EngineService")

            def once(_: int) -> tuple[grpc.StatusCode, str]:
                try:
                    stub.GetEngine(v1.GetEngineRequest(), timeout=20)
                except grpc.RpcError as error:
                    status: Any = error
                    return status.code(), status.details()
                return grpc.StatusCode.OK, ""

            return set(pool.map(once, range(60)))

    async with serving(directory, tokens=known(Role.VIEWER, Role.ADMIN), max_calls_per_second=1) as server:
        refused = (grpc.StatusCode.RESOURCE_EXHAUSTED, "More than 1 calls per second; try again later.")
        assert refused in await asyncio.to_thread(many, server.address, TOKENS[Role.VIEWER])
        assert await asked(server.address, token=TOKENS[Role.ADMIN]) == ADMITTED


async def test_watchers_of_the_health_keep_out_neither_checks_nor_known_callers(directory: Path) -> None:
    """A hundred calls without a token made `clusterlink health` fail, by which containers are restarted."""

    def watch(address: str) -> tuple[grpc.StatusCode, str]:
        with open_channel(address) as channel:
            health: Any = health_pb2_grpc.HealthStub(channel)
            watching = [health.Watch(health_pb2.HealthCheckRequest(), timeout=60) for _ in range(40)]
            refused = 0
            for call in watching:
                try:
                    next(call)
                except grpc.RpcError as error:
                    status: Any = error
                    assert status.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
                    refused += 1
            assert refused == 36
            response = health.Check(health_pb2.HealthCheckRequest(), timeout=20)
            assert response.status == health_pb2.HealthCheckResponse.SERVING
            return ask(address, token=TOKENS[Role.VIEWER])

    async with serving(directory, tokens=known(Role.VIEWER), max_concurrent_calls=1) as server:
        assert await asyncio.to_thread(watch, server.address) == ADMITTED


async def test_calls_without_a_request_take_no_place_and_end(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A viewer that opened 100 calls and sent nothing kept all other callers out."""
    monkeypatch.setattr(admission, "_REQUEST_SECONDS", 1.0)
    let_go = threading.Event()

    def silent() -> Iterator[bytes]:
        let_go.wait(20)
        yield b""

    def begin(address: str) -> set[grpc.StatusCode]:
        with open_channel(address, token=TOKENS[Role.VIEWER]) as channel:
            streams: Any = channel.stream_stream
            metadata = (("authorization", f"Bearer {TOKENS[Role.VIEWER]}"),)
            method = streams("/clusterlink.v1.LinkService/GetLink")
            calls = [method(silent(), timeout=20, metadata=metadata) for _ in range(20)]
            assert ask(address, token=TOKENS[Role.ADMIN]) == ADMITTED
            codes = {call.code() for call in calls}
            let_go.set()
            return codes

    settings = {"tokens": known(Role.VIEWER, Role.ADMIN), "max_concurrent_calls": 1}
    async with serving(directory, **settings) as server:
        assert await asyncio.to_thread(begin, server.address) == {grpc.StatusCode.INVALID_ARGUMENT}


async def test_requests_that_never_end_take_memory_only_for_a_few(
    directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without a token, 16 connections with 64 checks of the health each took half a GiB."""
    monkeypatch.setattr(admission, "_REQUEST_SECONDS", 2.0)
    let_go = threading.Event()

    def silent() -> Iterator[bytes]:
        let_go.wait(20)
        yield b""

    def begin(address: str) -> Counter[grpc.StatusCode]:
        with open_channel(address) as channel:
            streams: Any = channel.stream_stream
            check = streams("/grpc.health.v1.Health/Check")
            calls = [check(silent(), timeout=20) for _ in range(20)]
            wait_until(lambda: sum(call.done() for call in calls) >= 12, "most calls to be refused")
            response: Any = health_pb2_grpc.HealthStub(channel).Check(health_pb2.HealthCheckRequest(), timeout=20)
            assert response.status == health_pb2.HealthCheckResponse.SERVING
            codes = Counter(call.code() for call in calls)
            let_go.set()
            return codes

    async with serving(directory, tokens=known(Role.ADMIN)) as server:
        codes = await asyncio.to_thread(begin, server.address)
    assert codes == {grpc.StatusCode.RESOURCE_EXHAUSTED: 12, grpc.StatusCode.INVALID_ARGUMENT: 8}


async def test_unread_responses_take_memory_only_for_a_few(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A viewer who asked for lists and did not read them filled the memory, because only running calls were counted."""
    monkeypatch.setattr(gate, "_MAX_UNREAD_BYTES_OF_ONE", 2_500_000)
    size = 1_000_000

    async def engine(_: v1.GetEngineRequest) -> v1.Engine:
        return v1.Engine(version="x" * size)

    def ask_and_wait(address: str) -> None:
        method = "/clusterlink.v1.EngineService/GetEngine"
        with UnreadCalls(address, method, TOKENS[Role.VIEWER], 10) as unread:
            wait_until(lambda: unread.ended() == 8, "all calls but two to be refused")
            assert ask(address, token=TOKENS[Role.ADMIN])[0] is grpc.StatusCode.OK
            code, said = ask(address, token=TOKENS[Role.VIEWER])
            assert code is grpc.StatusCode.RESOURCE_EXHAUSTED
            assert "has not received" in said
        wait_until(lambda: ask(address, token=TOKENS[Role.VIEWER])[0] is grpc.StatusCode.OK, "room for a response")

    async with serving(directory, tokens=known(Role.VIEWER, Role.ADMIN)) as server:
        server.calls.lead({"EngineService": {"GetEngine": engine}})
        await asyncio.to_thread(ask_and_wait, server.address)


async def test_idle_connections_are_closed(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    options = {**dict(api_server._FOR_USERS), "grpc.max_connection_idle_ms": 500}
    monkeypatch.setattr(api_server, "_FOR_USERS", list(options.items()))

    def idle(address: str) -> bytes:
        host, _, port = address.rpartition(":")
        with socket.create_connection((host, int(port)), timeout=20) as connection:
            connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\0\0\0\4\0\0\0\0\0")
            while connection.recv(1024):
                pass
        return b"closed"

    async with serving(directory) as server:
        assert await asyncio.to_thread(idle, server.address) == b"closed"


async def test_a_request_that_is_no_message_is_refused_without_its_inside(directory: Path) -> None:
    def send(address: str, *requests: bytes) -> tuple[grpc.StatusCode, str]:
        with open_channel(address) as channel:
            streams: Any = channel.stream_stream
            try:
                list(streams("/clusterlink.v1.LinkService/GetLink")(iter(requests), timeout=20))
            except grpc.RpcError as error:
                status: Any = error
                return status.code(), status.details()
            return grpc.StatusCode.OK, ""

    async with serving(directory) as server:
        refused = (
            grpc.StatusCode.INVALID_ARGUMENT,
            "The request cannot be decoded; check that client and engine have compatible versions.",
        )
        assert await asyncio.to_thread(send, server.address, b"\xff\xff\xff") == refused
        code, _ = await asyncio.to_thread(send, server.address)
        assert code is grpc.StatusCode.INVALID_ARGUMENT
