"""The output of a connection: order, the number of calls, and buffers that a transport sends later."""

import asyncio
import os
import socket
import ssl

import pytest

from clusterlink_engine.base.errors import ProtocolViolationError, Side
from clusterlink_engine.security.pem import Pems, as_file, client_context
from clusterlink_engine.wire.connection import Connection
from clusterlink_engine.wire.output import output_of
from tests.support.certificates import Authority

_RECORD = 16 * 1024


class _Tls(asyncio.Transport):
    """TLS transport that keeps what it gets without a copy, as that of asyncio does during a renegotiation."""

    def __init__(self, full_after=None):
        super().__init__({"sslcontext": object()})
        self.chunks = []
        self.full_after = full_after
        self.writable = asyncio.Event()
        self.output = output_of(self, self.writable)

    def set_write_buffer_limits(self, high=None, low=None):
        pass

    def write(self, data):
        self.chunks.append(data)
        if len(self.chunks) == self.full_after:
            self.output.pause()

    def abort(self):
        pass

    def send(self, *parts):
        self.output.add(parts)
        self.output.flush()


def test_tls_does_not_send_what_a_buffer_contains_later():
    """A broker could acknowledge a batch that it had not received, and then get records of another link."""
    transport, buffer = _Tls(), bytearray(b"own")
    transport.send(b"head ", memoryview(buffer))
    assert not transport.output.uses_buffers_before(transport.output.position)
    buffer[:] = b"not"
    assert b"".join(transport.chunks) == b"head own"


def test_tls_encrypts_full_records_in_small_chunks():
    transport, parts = _Tls(), [os.urandom(size) for size in (7, 300_000, 0, 11, 65_000, 1)]
    transport.send(*parts)
    assert b"".join(transport.chunks) == b"".join(parts)
    assert all(len(chunk) % _RECORD == 0 for chunk in transport.chunks[:-1])
    assert max(map(len, transport.chunks)) < 128 * 1024


def test_tls_encrypts_only_as_fast_as_the_socket_accepts():
    transport, request = _Tls(full_after=1), os.urandom(10 << 20)
    transport.send(request)
    assert len(transport.chunks) == 1
    assert transport.output.uses_buffers_before(len(request))
    assert not transport.writable.is_set()
    transport.output.resume()
    assert b"".join(transport.chunks) == request
    assert not transport.output.uses_buffers_before(len(request))
    assert transport.writable.is_set()


def test_nothing_is_encrypted_after_the_connection_has_failed():
    transport = _Tls(full_after=1)
    transport.send(bytes(1 << 20))
    transport.output.abort()
    transport.output.resume()
    assert len(transport.chunks) == 1


async def _talk(broker, client, *, secure):
    """Let a client use a connection to a server, whose small receive buffer makes the client wait."""
    server_tls = client_tls = None
    if secure:
        authority = Authority("test")
        issued = authority.issue("broker", "127.0.0.1")
        server_tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        with as_file((issued.certificate + issued.key).encode()) as path:
            server_tls.load_cert_chain(path)
        client_tls = client_context(Pems(authority.pem), accept_any_server_name=False)
    listening = socket.create_server(("127.0.0.1", 0))
    listening.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65_536)
    over = asyncio.Event()

    async def serve(reader, writer):
        await broker(reader, writer)
        await over.wait()
        writer.transport.abort()

    async with await asyncio.start_server(serve, sock=listening, ssl=server_tls):
        port = listening.getsockname()[1]
        connection = await Connection.open(Side.LOCAL, "127.0.0.1", port, timeout=30, tls=client_tls)
        try:
            return await client(connection)
        finally:
            over.set()
            connection.close()
            await asyncio.sleep(0.01)


@pytest.mark.parametrize("secure", [False, True])
def test_requests_of_all_sizes_arrive_whole_and_in_order(secure):
    sizes = [(1,), (3, 9 << 20, 2), (5,) * 2500, (), (114_688,), (1 << 20,) * 3]
    bodies = [[os.urandom(size) for size in parts] for parts in sizes]

    async def echo(reader, writer):
        for _ in bodies:
            request = await reader.readexactly(int.from_bytes(await reader.readexactly(4)))
            response = request[4:8] + request[10 + int.from_bytes(request[8:10]) :]
            writer.write(len(response).to_bytes(4) + response)

    async def ask(connection):
        futures = []
        for number, body in enumerate(bodies):
            futures.append(connection.send(0, 0, body, flexible=False, flush=number % 2 == 0))
        connection.flush()
        await connection.drain()
        return [bytes(await future) for future in futures]

    assert asyncio.run(_talk(echo, ask, secure=secure)) == [b"".join(body) for body in bodies]


def test_a_response_before_the_end_of_its_request_closes_a_tls_connection():
    """The response would free buffers that are not encrypted yet."""

    async def hasty(reader, writer):
        head = await reader.readexactly(12)
        writer.write((4).to_bytes(4) + head[8:12])

    async def ask(connection):
        await connection.send(0, 0, [bytes(30 << 20)], flexible=False)

    with pytest.raises(ProtocolViolationError, match="not received completely"):
        asyncio.run(_talk(hasty, ask, secure=True))
