"""The cost of a gateway process, between simple clients and a prepared broker."""

import asyncio
import socket
import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial

import psutil
from kafka.protocol.metadata.metadata import MetadataResponse

from benchmarks import subprocess_jobs
from benchmarks.clusters import wait
from benchmarks.results import Result
from benchmarks.running import Options, Rows, rounds
from clusterlink_engine.cli.serve import set_process_limits
from clusterlink_engine.devkit import ports
from clusterlink_engine.gateway.server import Gateway
from clusterlink_engine.gateway.settings import GatewaySettings
from tests.support.gateway import batch, frame_of, orders, produce

_HOST = "127.0.0.1"
_SMALL, _LARGE = 200, 1_000_000
_WRITERS, _CONNECTIONS = 16, 1000
_PART = 1 / 6
_METADATA = b"\0\3"


def gateway(options: Options) -> Result:
    """Measure the CPU time, the added latency and the memory of a gateway, without TLS."""
    what = f"{_WRITERS} idempotent producers with one request in flight, and a prepared broker that stores nothing"
    result = options.result("gateway", "Gateway", what)
    set_process_limits()
    rounds(result, options.runs, {"gateway": partial(_measure, options.seconds * _PART)})
    return result


def _measure(seconds: float) -> Rows:
    broker, port = ports.free_port(), ports.free_port()
    with subprocess_jobs.running(_broker, broker), subprocess_jobs.running(_gateway, port, broker) as pid:
        wait(lambda: not ports.is_free(port) and not ports.is_free(broker), "the gateway listens")
        process = psutil.Process(pid)

        def requests_per_cpu_second(size: int) -> float:
            before = sum(process.cpu_times()[:2])
            with ThreadPoolExecutor(_WRITERS) as pool:
                count = sum(map(len, pool.map(lambda _: _write(port, size, seconds), range(_WRITERS))))
            return count / (sum(process.cpu_times()[:2]) - before)

        through, direct = (statistics.median(_write(one, _SMALL, seconds / 2)) for one in (port, broker))
        figures = {
            f"produce requests of {_SMALL} B for each CPU second": requests_per_cpu_second(_SMALL),
            "MB in requests of 1 MB for each CPU second": requests_per_cpu_second(_LARGE) * _LARGE / 1e6,
            "added to the median latency, ms": (through - direct) * 1000,
        }
        with ExitStack() as stack:
            for _ in range(_CONNECTIONS):
                _ask(stack.enter_context(socket.create_connection((_HOST, port))), _request(_SMALL))
            figures[f"memory with {_CONNECTIONS:,} connections, MB"] = process.memory_info().rss / 1e6
    return {name: {"figure": value} for name, value in figures.items()}


def _request(size: int) -> bytes:
    return bytes(frame_of(produce(batch(1) + bytes(size)), 9))


def _ask(connection: socket.socket, request: bytes) -> None:
    connection.sendall(request)
    assert len(connection.recv(8, socket.MSG_WAITALL)) == 8, "the connection was closed"


def _write(port: int, size: int, seconds: float) -> list[float]:
    """Send requests one after another, and return their response times."""
    request, times, end = _request(size), [], time.monotonic() + seconds
    with socket.create_connection((_HOST, port)) as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while (began := time.monotonic()) < end:
            _ask(connection, request)
            times.append(time.monotonic() - began)
    return times


def _gateway(port: int, broker: int) -> None:
    async def serve() -> None:
        running = Gateway(GatewaySettings(route="benchmark", listen=f"{_HOST}:{port}"))
        await running.follow(orders(bootstrap_servers=[f"{_HOST}:{broker}"], broker_ports={}, active_cluster_id=""))
        await asyncio.Event().wait()

    asyncio.run(serve())


def _broker(port: int) -> None:
    with socket.create_server((_HOST, port)) as server:
        while True:
            threading.Thread(target=_respond, args=(server.accept()[0],), daemon=True).start()


def _respond(connection: socket.socket) -> None:
    """Respond to Metadata, and to everything else with only the correlation id."""
    with connection, suppress(OSError):
        while size := int.from_bytes(connection.recv(4, socket.MSG_WAITALL)):
            request = connection.recv(size, socket.MSG_WAITALL)
            is_metadata = request[:2] == _METADATA
            connection.sendall(frame_of(MetadataResponse(), 4) if is_metadata else (4).to_bytes(4) + request[4:8])
