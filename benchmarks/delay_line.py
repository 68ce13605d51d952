"""A proxy that delays all bytes in both directions by some milliseconds.

It does not limit the bandwidth, except by its buffers, and knows nothing about Kafka. The broker
has a listener that advertises the address of the proxy.
"""

import socket
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from mmap import MAP_PRIVATE, mmap
from queue import Queue
from threading import Thread
from typing import NamedTuple

from benchmarks import subprocess_jobs
from benchmarks.clusters import wait
from clusterlink_engine.devkit import ports
from clusterlink_engine.devkit.kafka import KafkaCluster

_CHUNK = 1 << 20
# Limit of delayed bytes in one direction of a connection. No copier requests that much at once.
_CHUNKS = 1024


@contextmanager
def running(port: int, target: int, round_trip_seconds: float) -> Iterator[None]:
    """Run the proxy from one port of the loopback interface to another, in its own process."""
    with subprocess_jobs.running(serve, port, target, round_trip_seconds):
        wait(lambda: not ports.is_free(port), "the line is there")
        yield


def far_addresses(nodes: int) -> str:
    """Return free addresses for `Listener.advertised`."""
    return ",".join(f"127.0.0.1:{ports.free_port()}" for _ in range(nodes))


@contextmanager
def before(cluster: KafkaCluster, listener: str, addresses: str, round_trip_seconds: float) -> Iterator[None]:
    """Run a proxy for each broker, whose listener advertises one of `far_addresses`."""
    own = [int(address.rpartition(":")[2]) for address in addresses.split(",")]
    with ExitStack() as stack:
        for node in cluster.nodes:
            stack.enter_context(running(own[node.node_id % len(own)], node.ports[listener], round_trip_seconds))
        yield


class _Delayed(NamedTuple):
    """First `size` bytes of a buffer, and the time to forward them. Size 0 marks the end."""

    due: float
    buffer: memoryview
    size: int


def serve(port: int, target: int, round_trip_seconds: float) -> None:
    """Serve until the process ends."""
    with socket.create_server(("127.0.0.1", port)) as server:
        while True:
            Thread(target=_connect, args=(server.accept()[0], target, round_trip_seconds / 2), daemon=True).start()


def _connect(near: socket.socket, target: int, delay: float) -> None:
    with near, suppress(OSError), socket.create_connection(("127.0.0.1", target)) as far, ThreadPoolExecutor(4) as pool:
        for sender, receiver in ((near, far), (far, near)):
            receiver.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            line = _Line(delay)
            pool.submit(line.receive, sender)
            pool.submit(line.forward, receiver)


class _Line:
    """One direction of a connection. It reuses its buffers, because it shares the cores with what is measured."""

    def __init__(self, delay: float) -> None:
        self._delay = delay
        self._delayed: Queue[_Delayed] = Queue(_CHUNKS)
        self._free: list[memoryview] = []

    def receive(self, sender: socket.socket) -> None:
        """Receive bytes until the end."""
        while True:
            buffer, size = self._free.pop() if self._free else memoryview(mmap(-1, _CHUNK, MAP_PRIVATE)), 0
            with suppress(OSError):
                size = sender.recv_into(buffer)
            self._delayed.put(_Delayed(time.monotonic() + self._delay, buffer, size))
            if not size:
                return

    def forward(self, receiver: socket.socket) -> None:
        """Forward bytes until the end, even if the receiver is gone, because `receive` must not block."""
        while True:
            due, buffer, size = self._delayed.get()
            if (early := due - time.monotonic()) > 0:
                time.sleep(early)
            if not size:
                break
            with suppress(OSError):
                receiver.sendall(buffer[:size])
            self._free.append(buffer)
        with suppress(OSError):
            receiver.shutdown(socket.SHUT_RDWR)
