"""A gateway finds its engine again soon, because it may hold the writes of its clients until then."""

import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import suppress

import pytest

from clusterlink_engine.devkit import ports
from tests.support.waiting import MAX_WAIT

pytestmark = pytest.mark.nightly

# An empty SETTINGS frame of HTTP/2, and the acknowledgement of the client's.
_HANDSHAKE = bytes.fromhex("000000 04 00 00000000 000000 04 01 00000000")


@pytest.fixture
def listener() -> Iterator[socket.socket]:
    """Provide the socket at which a starting gateway expects its engine."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(MAX_WAIT)
        command = [sys.executable, "-P", "-m", "clusterlink_engine", "gateway", "serve", "--route=apps"]
        command += [f"--listen=127.0.0.1:{ports.free_port()}", f"--engine=127.0.0.1:{server.getsockname()[1]}"]
        with subprocess.Popen(command) as gateway:
            try:
                yield server
            finally:
                gateway.kill()


def test_the_time_between_attempts_does_not_grow(listener: socket.socket) -> None:
    """With the defaults of gRPC, the seven waits would take 43 s."""
    listener.accept()[0].close()
    start = time.monotonic()
    for _ in range(7):
        listener.accept()[0].close()
    assert time.monotonic() - start < 20


def test_a_connection_without_responses_is_given_up(listener: socket.socket) -> None:
    """A load balancer can lead the next connection to another process of the engine."""
    with listener.accept()[0] as lost:
        lost.sendall(_HANDSHAKE)
        listener.settimeout(2)
        with suppress(TimeoutError), listener.accept()[0]:
            pytest.fail("the gateway did not accept the first connection")
        listener.settimeout(25)
        listener.accept()[0].close()
