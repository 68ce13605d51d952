"""Requests that the engine has given up do not arrive later, and slow brokers keep their connections. The sockets are real."""

import asyncio
import ctypes
import os
import shutil
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, closing
from functools import partial

import pytest

from clusterlink_engine.base.errors import ClusterTimeoutError, ClusterUnavailableError, Side
from clusterlink_engine.wire import connection as connection_module
from clusterlink_engine.wire import given_up
from clusterlink_engine.wire.connection import Connection

_CLONE_NEWNET = 0x40000000
_PRODUCE = 0

# Longer than the kernel waits before its next retransmission, after any of the cuts below.
_LATE_SECONDS = 5.0

_SENDER = """
import asyncio, sys
from clusterlink_engine.base.errors import Side
from clusterlink_engine.wire.connection import Connection

async def main():
    connection = await Connection.open(Side.LOCAL, "127.0.0.1", int(sys.argv[1]), timeout=60)
    print("connected", flush=True)
    input()
    connection.send(0, 0, [b"late"], flexible=False)
    print("sent", flush=True)
    input()

asyncio.run(main())
"""


class _Line:
    """Connection that is watched, and the socket of its broker."""

    connection: Connection
    broker: socket.socket
    has_lease = True

    def send(self, size: int = 4, timeout: float = 60) -> asyncio.Future[memoryview]:
        return self.connection.send(_PRODUCE, 0, [bytes(size)], flexible=False, timeout=timeout)

    async def respond(self, *, pause: float = 0.0, piece: int = 1 << 20) -> None:
        """Read the next request in pieces, with a pause after each, and respond to it."""
        loop = asyncio.get_running_loop()
        head = await loop.sock_recv(self.broker, 12)
        left = int.from_bytes(head[:4]) - 8
        while left:
            data = await loop.sock_recv(self.broker, min(left, piece))
            assert data
            left -= len(data)
            await asyncio.sleep(pause)
        await loop.sock_sendall(self.broker, (6).to_bytes(4) + head[8:] + b"ok")


@asynccontextmanager
async def _line(*, has_lease: bool = True) -> AsyncIterator[_Line]:
    line = _Line()
    line.has_lease = has_lease
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 * 1024)
        line.connection = await Connection.open(Side.LOCAL, *listener.getsockname(), timeout=60)
        line.broker, _ = listener.accept()
    line.broker.setblocking(False)
    watching = asyncio.create_task(given_up.watch(lambda: line.has_lease))
    try:
        with line.broker, closing(line.connection):
            await asyncio.sleep(0)  # The watch sees the lease.
            yield line
    finally:
        watching.cancel()
        await asyncio.wait([watching])


async def _arrives(broker: socket.socket) -> bool:
    broker.setblocking(False)
    try:
        async with asyncio.timeout(_LATE_SECONDS):
            return bool(await asyncio.get_running_loop().sock_recv(broker, 100))
    except (TimeoutError, ConnectionResetError):
        return False


@pytest.mark.nightly
@pytest.mark.parametrize(("silence", "pause"), [(12.0, 0.0), (0.0, 0.1)], ids=["reads nothing", "reads slowly"])
async def test_a_slow_broker_keeps_its_connection(silence: float, pause: float) -> None:
    async with _line() as line:
        response = line.send(1 << 20)
        await asyncio.sleep(silence)  # Longer than retransmissions and keepalive probes may last.
        await line.respond(pause=pause, piece=16 * 1024)
        assert await response == b"ok"


async def test_the_end_of_the_lease_closes_a_connection_with_unsent_bytes() -> None:
    async with _line() as line:
        response = line.send(1 << 20)
        line.has_lease = False
        with pytest.raises(ClusterTimeoutError, match="had not received a request when the lease"):
            await asyncio.wait_for(response, 30)


async def test_a_request_that_has_arrived_gets_its_response_after_the_end_of_the_lease() -> None:
    async with _line() as line:
        line.has_lease = False
        response = line.send()
        await asyncio.sleep(0.7)  # The watch looks three times.
        await line.respond()
        assert await response == b"ok"


async def test_a_process_without_a_lease_can_use_its_connections() -> None:
    async with _line(has_lease=False) as line:
        response = line.send(1 << 20)
        await asyncio.sleep(0.7)  # The watch looks three times.
        await line.respond()
        assert await response == b"ok"


# The other tests drop packets, in a network that has only a loopback device.


def _run(*command: str) -> None:
    subprocess.run(command, check=True, timeout=30)


def _cut() -> None:
    _run("nft", "add table ip cut; add chain ip cut input { type filter hook input priority 0; policy drop; }")


def _repair() -> None:
    _run("nft", "delete table ip cut")


def _in_own_network(scenario: Callable[[], Coroutine[None, None, None]]) -> None:
    """Run a scenario in a thread with a new network namespace, which its child processes inherit."""

    def run() -> None:
        if not all(map(shutil.which, ("ip", "nft", "tc"))):
            pytest.skip("iproute2 and nftables are not installed")
        if ctypes.CDLL(None, use_errno=True).unshare(_CLONE_NEWNET):
            pytest.skip(f"a network namespace needs root: {os.strerror(ctypes.get_errno())}")
        _run("ip", "link", "set", "lo", "mtu", "1500", "up")
        asyncio.run(scenario())

    with ThreadPoolExecutor(1) as thread:
        thread.submit(run).result()


async def _give_up(cause: str, message: str, *, arrives: bool = False) -> None:
    async with _line() as line:
        _cut()
        response = line.send(timeout=0.5 if cause == "timeout" else 60)
        line.has_lease = cause != "lease"
        with pytest.raises(ClusterTimeoutError, match=message):
            await asyncio.wait_for(response, 30)
        await asyncio.sleep(0)  # The transport closes its socket.
        _repair()
        assert await _arrives(line.broker) == arrives


@pytest.mark.nightly
@pytest.mark.parametrize(
    ("cause", "message"),
    [("timeout", "did not respond in time"), ("silence", "has acknowledged no packet"), ("lease", "when the lease")],
)
def test_a_request_that_was_given_up_does_not_arrive(cause: str, message: str) -> None:
    _in_own_network(partial(_give_up, cause, message))


@pytest.mark.nightly
def test_it_arrives_without_the_guard(monkeypatch: pytest.MonkeyPatch) -> None:
    """This shows that the other tests can fail."""
    monkeypatch.setattr(connection_module, "Guard", lambda *_: None)
    _in_own_network(partial(_give_up, "timeout", "did not respond in time", arrives=True))


@pytest.mark.nightly
def test_the_request_of_a_killed_process_does_not_arrive() -> None:
    async def scenario() -> None:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            broker = _send_and_kill(listener)
        with broker:
            _repair()
            assert not await _arrives(broker)

    _in_own_network(scenario)


def _send_and_kill(listener: socket.socket) -> socket.socket:
    """Let another process send a request during a cut, kill it, and return the broker's socket."""
    command = [sys.executable, "-c", _SENDER, str(listener.getsockname()[1])]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as sender:
        assert sender.stdout.readline() == "connected\n"
        broker, _ = listener.accept()
        _cut()
        print(file=sender.stdin, flush=True)
        assert sender.stdout.readline() == "sent\n"
        sender.kill()
    return broker


@pytest.mark.nightly
def test_a_broker_that_vanishes_before_its_response_is_noticed() -> None:
    async def scenario() -> None:
        async with _line() as line:
            response = line.send()
            await asyncio.sleep(0.3)  # The request is acknowledged, so nothing is retransmitted.
            _cut()
            with pytest.raises(ClusterUnavailableError):
                await asyncio.wait_for(response, 20)

    _in_own_network(scenario)


@pytest.mark.nightly
def test_a_short_cut_and_a_slow_link_keep_the_connection() -> None:
    async def scenario() -> None:
        # The queue is short, so packets are lost all the time. The request takes about eight seconds.
        _run("tc", "qdisc", "add", "dev", "lo", "root", "tbf", "rate", "256kbit", "burst", "4kb", "limit", "8kb")
        async with _line() as line:
            _cut()
            response = line.send(200_000)
            await asyncio.sleep(0.5)  # Length of the cut.
            _repair()
            await line.respond()
            assert await response == b"ok"

    _in_own_network(scenario)
