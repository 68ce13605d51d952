"""The cost of a gateway process, between simple clients and a prepared broker."""

import asyncio
import socket
import ssl
import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import psutil
from kafka.protocol.metadata.metadata import MetadataResponse

from benchmarks import subprocess_jobs
from benchmarks.clusters import wait
from benchmarks.results import Result
from benchmarks.running import Options, Rows, rounds
from clusterlink_engine.cli.serve import set_process_limits
from clusterlink_engine.devkit import ports
from clusterlink_engine.gateway.server import Gateway
from clusterlink_engine.gateway.settings import GatewaySettings, ListenerTls
from tests.support.certificates import Authority
from tests.support.gateway import batch, frame_of, orders, produce

_HOST = "127.0.0.1"
_SMALL, _LARGE = 200, 1_000_000
_WRITERS, _CONNECTIONS = 16, 1000
_PART = 1 / 6
_METADATA = b"\0\3"


def gateway(options: Options) -> Result:
    """Measure the CPU time, the added latency and the memory of a gateway, without TLS and with it on both sides."""
    what = f"{_WRITERS} idempotent producers with one request in flight, and a prepared broker that stores nothing"
    result = options.result("gateway", "Gateway", what)
    set_process_limits()
    with TemporaryDirectory() as directory:
        authority, pem = Authority("benchmark"), Path(directory, "both.pem")
        issued = authority.issue("server", _HOST)
        pem.write_text(issued.certificate + issued.key + authority.pem)
        files = {"without TLS": "", "with TLS": str(pem)}
        jobs = {name: partial(_measure, name, file, options.seconds * _PART) for name, file in files.items()}
        rounds(result, options.runs, jobs)
    return result


def _measure(variant: str, pem: str, seconds: float) -> Rows:
    broker, port = ports.free_port(), ports.free_port()
    connect = partial(_connect, ssl.create_default_context(cafile=pem) if pem else None)
    with subprocess_jobs.running(_broker, broker, pem), subprocess_jobs.running(_gateway, port, broker, pem) as pid:
        wait(lambda: not ports.is_free(port) and not ports.is_free(broker), "the gateway listens")
        process = psutil.Process(pid)

        def requests_per_cpu_second(size: int) -> float:
            before = sum(process.cpu_times()[:2])
            with ThreadPoolExecutor(_WRITERS) as pool:
                count = sum(map(len, pool.map(lambda _: _write(connect(port), size, seconds), range(_WRITERS))))
            return count / (sum(process.cpu_times()[:2]) - before)

        through, direct = (statistics.median(_write(connect(one), _SMALL, seconds / 2)) for one in (port, broker))
        figures = {
            f"produce requests of {_SMALL} B for each CPU second": requests_per_cpu_second(_SMALL),
            "MB in requests of 1 MB for each CPU second": requests_per_cpu_second(_LARGE) * _LARGE / 1e6,
            "added to the median latency, ms": (through - direct) * 1000,
        }
        with ExitStack() as stack:
            for _ in range(_CONNECTIONS):
                _ask(stack.enter_context(connect(port)), _request(_SMALL))
            figures[f"memory with {_CONNECTIONS:,} connections, MB"] = process.memory_info().rss / 1e6
    return {f"{name}, {variant}": {"figure": value} for name, value in figures.items()}


def _connect(context: ssl.SSLContext | None, port: int) -> socket.socket:
    connection = socket.create_connection((_HOST, port))
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection if context is None else context.wrap_socket(connection, server_hostname=_HOST)


def _receive(connection: socket.socket, size: int) -> bytearray:
    data = bytearray()
    while len(data) < size and (part := connection.recv(size - len(data))):
        data += part
    return data


def _request(size: int) -> bytes:
    return bytes(frame_of(produce(batch(1) + bytes(size)), 9))


def _ask(connection: socket.socket, request: bytes) -> None:
    connection.sendall(request)
    assert len(_receive(connection, 8)) == 8, "the connection was closed"


def _write(connection: socket.socket, size: int, seconds: float) -> list[float]:
    """Send requests one after another, and return their response times."""
    request, times, end = _request(size), [], time.monotonic() + seconds
    with connection:
        while (began := time.monotonic()) < end:
            _ask(connection, request)
            times.append(time.monotonic() - began)
    return times


def _gateway(port: int, broker: int, pem: str) -> None:
    settings: dict[str, object] = {"route": "benchmark", "listen": f"{_HOST}:{port}"}
    if pem:
        settings |= {"tls": {"certificate_file": pem, "key_file": pem}, "local_cluster": {"tls": {"ca_file": pem}}}

    async def serve() -> None:
        running = Gateway(GatewaySettings.model_validate(settings))
        await running.follow(orders(bootstrap_servers=[f"{_HOST}:{broker}"], broker_ports={}, active_cluster_id=""))
        await asyncio.Event().wait()

    asyncio.run(serve())


def _broker(port: int, pem: str) -> None:
    context = ListenerTls(certificate_file=Path(pem), key_file=Path(pem)).context() if pem else None
    with socket.create_server((_HOST, port)) as server:
        while True:
            threading.Thread(target=_respond, args=(server.accept()[0], context), daemon=True).start()


def _respond(accepted: socket.socket, context: ssl.SSLContext | None) -> None:
    """Respond to Metadata, and to everything else with only the correlation id."""
    accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    with (
        suppress(OSError),
        accepted if context is None else context.wrap_socket(accepted, server_side=True) as connection,
    ):
        while size := int.from_bytes(_receive(connection, 4)):
            request = _receive(connection, size)
            is_metadata = request[:2] == _METADATA
            connection.sendall(frame_of(MetadataResponse(), 4) if is_metadata else (4).to_bytes(4) + request[4:8])
