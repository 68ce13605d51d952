"""Clients that are slow, silent, many or large do not keep others out, and cost little."""

import asyncio
import gzip
import random
import select
import socket
import time
from asyncio.selector_events import _SelectorSocketTransport  # type: ignore[attr-defined] # the stubs lack it
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Any

import pytest

from clusterlink_engine.api import gate
from clusterlink_engine.web import backend, protection, server, shared
from clusterlink_proto import v1
from tests.support.waiting import MAX_WAIT, wait_until
from tests.support.web import FakeProcess, place, serving

HEAD = b"POST /api/EngineService/GetEngine HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"


async def connected(process: FakeProcess, data: bytes = b"", source: str = "127.0.0.1") -> socket.socket:
    address = place(process.server.address)
    client = await asyncio.to_thread(socket.create_connection, address, MAX_WAIT, (source, 0))
    await asyncio.to_thread(client.sendall, data)
    return client


async def rest(client: socket.socket) -> bytes:
    """Return what the server sends until it closes the connection."""

    def read() -> bytes:
        found = b""
        try:
            while data := client.recv(65536):
                found += data
        except ConnectionError:
            pass
        return found

    with client:
        return await asyncio.to_thread(read)


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"GET / HT",
        HEAD + b"Content-Length: 100\r\n\r\n{",
        HEAD + b"Transfer-Encoding: chunked\r\n\r\n5\r\n{",
    ],
    ids=["nothing", "a part of the headers", "a part of the content", "a part of a chunk"],
)
async def test_who_does_not_send_a_request_is_disconnected(data: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "_REQUEST_SECONDS", 0.2)
    async with serving() as process:
        assert await rest(await connected(process, data)) == b""
        assert not process.asked


async def test_bytes_that_trickle_do_not_prolong_the_deadline(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "_REQUEST_SECONDS", 0.5)
    async with serving() as process:
        client = await connected(process, b"GET / HTTP/1.1\r\n")

        def is_closed() -> bool:
            try:
                client.sendall(b"A: b\r\n")
            except ConnectionError:
                return True
            return False

        with client:
            await asyncio.to_thread(wait_until, is_closed, "the server to close the connection")


async def test_who_does_not_take_a_response_is_disconnected(monkeypatch: pytest.MonkeyPatch) -> None:
    """Until then it occupies a place of its caller."""
    monkeypatch.setattr(server, "_RESPONSE_SECONDS", 0.3)
    async with serving(max_concurrent_calls=2) as process:
        large = v1.Engine(warnings=["x" * 1000] * 20_000)
        process.response = large
        client = await connected(process, HEAD + b"Content-Length: 2\r\n\r\n{}")
        await asyncio.to_thread(wait_until, lambda: process.asked, "the call")
        process.response = v1.Engine()
        refused = await process.post("EngineService/GetEngine")
        assert refused.status == 429
        async with asyncio.timeout(MAX_WAIT):
            while (await process.post("EngineService/GetEngine")).status == 429:
                pass
        assert len(await rest(client)) < 20_000_000


async def test_large_requests_that_never_end_take_memory_only_for_a_few(monkeypatch: pytest.MonkeyPatch) -> None:
    """They are counted before their call begins, and only large ones, so that silent clients keep no others out."""
    monkeypatch.setattr(backend, "_MAX_LARGE_OF_ONE", 3)
    async with serving() as process:
        begun = HEAD + b"Content-Length: 200000\r\n\r\n" + b" " * 100_000
        clients = [await connected(process, begun) for _ in range(5)]
        refused: Any = await asyncio.to_thread(select.select, clients, [], [], MAX_WAIT)
        assert b"429 Too Many Requests" in await asyncio.to_thread(refused[0][0].recv, 1000)
        assert (await process.post("EngineService/GetEngine")).status == 200
        assert not process.asked[1:]
        for client in clients:
            client.close()


async def test_unread_responses_take_memory_only_for_a_few(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(gate, "_MAX_UNREAD_BYTES_OF_ONE", 1000)
    async with serving() as process:
        process.response = v1.Engine(warnings=["x" * 1000] * 20_000)
        client = await connected(process, HEAD + b"Content-Length: 2\r\n\r\n{}")
        with client:
            await asyncio.to_thread(wait_until, lambda: process.asked, "the call")
            async with asyncio.timeout(MAX_WAIT):
                while (refused := await process.post("EngineService/GetEngine")).status == 200:
                    pass  # The first response is still being made.
            assert refused.status == 429
            assert "has not received" in refused.text
        async with asyncio.timeout(MAX_WAIT):
            while (await process.post("EngineService/GetEngine")).status == 429:
                pass


async def test_metrics_take_no_memory_for_each_client(monkeypatch: pytest.MonkeyPatch) -> None:
    """They can have megabytes, and a client without a token can open all connections and read nothing."""
    text = "".join(f'lag{{topic="orders-{number}"}} 1\n' for number in range(100_000))
    written: list[int] = []
    write = _SelectorSocketTransport.write

    def count(transport: Any, data: Any) -> None:
        written.append(len(data))
        write(transport, data)

    async def metrics(_: FakeProcess) -> str:
        return text

    monkeypatch.setattr(FakeProcess, "metrics", metrics)
    monkeypatch.setattr(_SelectorSocketTransport, "write", count)
    async with serving() as process:
        assert (await process.get("/metrics")).text == text
        compressed = await process.get("/metrics", Accept_Encoding="gzip")
        assert gzip.decompress(compressed.body).decode() == text
        assert max(written) <= 64 * 1024 < len(compressed.body)


async def test_who_does_not_take_the_metrics_is_disconnected(monkeypatch: pytest.MonkeyPatch) -> None:
    """Also if it takes a little now and then."""
    monkeypatch.setattr(shared, "_RESPONSE_SECONDS", 0.3)

    async def metrics(_: FakeProcess) -> str:
        return "# nothing\n" * 2_000_000

    monkeypatch.setattr(FakeProcess, "metrics", metrics)
    async with serving() as process:
        client = await connected(process, b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n")

        def trickle() -> int:
            size = 0
            with client:
                while data := client.recv(65536):
                    size += len(data)
                    time.sleep(0.01)
            return size

        assert await asyncio.to_thread(trickle) < 20_000_000


@pytest.mark.parametrize(
    ("data", "said"),
    [
        (b"GET / HTTP/1.1\r\nHost: localhost\r\nA: " + b"x" * 1_000_000 + b"\r\n\r\n", b"HTTP/1.1 400 "),
        (b"GET /" + b"x" * 1_000_000 + b" HTTP/1.1\r\nHost: localhost\r\n\r\n", b"HTTP/1.1 400 "),
        (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\r\n\r\n", b"HTTP/1.1 400 "),
        (HEAD + b"Content-Length: 1\r\nContent-Length: 2\r\n\r\n{}", b"HTTP/1.1 400 "),
        (HEAD + b"Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", b"HTTP/1.1 "),
        (HEAD + b"Content-Length: 5\r\n\r\n{", b"HTTP/1.1 "),
        (HEAD + b"Content-Length: 2\r\n\r\n{}" + b"{}" * 1000, b"HTTP/1.1 "),
        (b"HEAD / HTTP/1.1\r\nHost: localhost\r\n\r\n\0\r\n\r\n", b"HTTP/1.1 "),
    ],
    ids=[
        *("long header", "long path", "TLS", "two lengths", "two kinds of length"),
        *("end before the content", "more than the content", "garbage after a request"),
    ],
)
async def test_requests_that_are_not_http(data: bytes, said: bytes, caplog: pytest.LogCaptureFixture) -> None:
    async with serving() as process:
        caplog.clear()  # The address of the server, if another test has set the level.
        client = await connected(process)
        try:
            client.sendall(data)
            client.shutdown(socket.SHUT_WR)
        except OSError:
            pass  # The server has not read everything.
        found = await rest(client)
        assert found.startswith(said) or not found
        assert (await process.get("/healthz")).status == 200
        assert caplog.messages == []


_PARTS = (
    *(b"GET ", b"HEAD ", b"/", b"?a=b", b"%00", b" HTTP/1.1\r\n", b"\r\n", b"\0", b"{}", b"0\r\n\r\n"),
    *(b"Host: localhost\r\n", b"Host: \xff\r\n", b"Content-Length: 2\r\n", b"Transfer-Encoding: chunked\r\n"),
    *(b"Expect: 100-continue\r\n", b"Upgrade: websocket\r\nConnection: Upgrade\r\n", b"Range: bytes=0-1,2-3\r\n"),
)
_STARTS = tuple(
    f"{line} HTTP/1.1\r\nHost: localhost\r\n".encode() for line in ("GET /", "HEAD /metrics", "POST /api/a/b")
)


async def test_random_requests_get_a_response_or_are_ended_without_a_trace(caplog: pytest.LogCaptureFixture) -> None:
    """Neither the engine nor its libraries log what a client can cause at any rate."""
    randomness = random.Random(5)
    async with serving() as process:
        caplog.clear()
        for _ in range(400):
            parts = [randomness.choice(_PARTS) for _ in range(randomness.randrange(1, 12))]
            data = randomness.choice(_STARTS) + b"".join(parts) + b"\r\n\r\n"
            client = await connected(process)
            with suppress(OSError):
                client.sendall(data)
                client.shutdown(socket.SHUT_WR)
            await rest(client)
        assert (await process.get("/healthz")).status == 200
        assert caplog.messages == []


async def test_a_large_request_is_not_kept() -> None:
    """The response comes after the largest allowed size, whatever was announced."""
    async with serving() as process:
        client = await connected(process, HEAD + b"Content-Length: 10000000000\r\n\r\n" + b" " * 600_000)
        client.shutdown(socket.SHUT_WR)
        assert b"TOO_LARGE" in await rest(client)


async def test_silent_connections_do_not_keep_others_out() -> None:
    """Every user of the machine can connect."""
    async with crowd(600) as process:
        assert (await process.get("/healthz")).status == 200
        assert (await process.post("EngineService/GetEngine")).status == 200


async def test_requests_that_never_end_do_not_keep_others_out(monkeypatch: pytest.MonkeyPatch) -> None:
    """A client needs no token to send more requests than get a response at once."""
    monkeypatch.setattr(protection, "_MAX_PER_SECOND", 30)
    monkeypatch.setattr(protection, "_WAIT_SECONDS", 10 * MAX_WAIT)
    request = b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n"
    async with crowd(300, (request + b"\r\n") * 20) as process:
        others = [await connected(process, request + b"\r\n", "127.0.0.2") for _ in range(30)]
        for other in others:
            with other:
                assert (await asyncio.to_thread(other.recv, 100)).startswith(b"HTTP/1.1 200 ")


@asynccontextmanager
async def crowd(size: int, data: bytes = b"") -> AsyncIterator[FakeProcess]:
    """Provide a server with connections that send nothing, or only this."""
    async with serving() as process:
        silent: list[socket.socket] = []
        try:
            silent += [await connected(process, data) for _ in range(size)]
            yield process
        finally:
            for client in silent:
                client.close()


async def test_a_client_with_too_many_requests_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(protection, "_MAX_PER_SECOND", 1)
    monkeypatch.setattr(protection, "_WAIT_SECONDS", MAX_WAIT)
    async with serving() as process:
        assert (await process.get("/healthz")).status == 200
        client = await connected(process, b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n" * 5)
        responding = asyncio.create_task(rest(client))
        await process.server.stop()
        assert (await responding).count(b" 200 ") < 5


async def test_a_connection_serves_many_requests() -> None:
    async with serving() as process:
        request = HEAD + b"Content-Length: 2\r\n\r\n{}"
        client = await connected(process, request * 3)
        last = request.replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n")
        client.sendall(last)
        found = await rest(client)
        assert found.count(b"HTTP/1.1 200 ") == 4
        assert len(process.asked) == 4


async def test_the_server_stops_while_clients_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "_STOP_SECONDS", 0.2)
    let_go = asyncio.Event()

    async def never(*_: object) -> v1.Engine:
        await let_go.wait()
        return v1.Engine()

    monkeypatch.setattr(FakeProcess, "execute", never)
    async with crowd(3) as process:
        calling = asyncio.create_task(rest(await connected(process, HEAD + b"Content-Length: 2\r\n\r\n{}")))
        await process.server.stop()
        assert b" 200 " not in await calling
        with pytest.raises(ConnectionRefusedError):
            await connected(process)
