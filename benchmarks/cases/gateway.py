"""The cost of a gateway process, between simple clients and a prepared broker."""

import socket
import ssl
import statistics
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks import builds, prepared_traffic, subprocess_jobs
from benchmarks.clusters import TIMEOUT, wait
from benchmarks.contenders import gateway as contender
from benchmarks.contenders.proxy import HOST, Proxy
from benchmarks.prepared_traffic import fetch_request, metadata_request, produce_request, receive
from benchmarks.results import Result, compared
from benchmarks.running import Options, Rows, rounds
from clusterlink_engine.cli.serve import set_process_limits
from clusterlink_engine.devkit import ports
from tests.support.certificates import Authority

_SMALL, _LARGE = 200, 1_000_000
_CLIENTS, _CONNECTIONS = 16, 1000
_MAX_RESPONSE_BYTES = 2_000_000
_PART = 1 / 16
_METADATA = f"Metadata for {prepared_traffic.TOPICS * prepared_traffic.PARTITIONS:,} partitions"


def gateway(options: Options) -> Result:
    """Measure the CPU time, the added latency and the memory of a gateway, without TLS and with it on both sides."""
    what = (
        f"{_CLIENTS} idempotent producers or consumers with one request in flight, fetched batches of "
        f"{prepared_traffic.FETCHED_BATCH_BYTES // 1000} KB, and a prepared broker that stores nothing"
    )
    paths = [builds.python_path(compiled=True)]
    if options.baseline:
        paths.append(builds.python_path_of(options.baseline))
        what += f"; compared with the gateway of commit {options.baseline}"
    result = options.result("gateway", "Gateway", what)
    set_process_limits()
    with TemporaryDirectory() as directory:
        authority, pem = Authority("benchmark"), Path(directory, "both.pem")
        issued = authority.issue("server", HOST)
        pem.write_text(issued.certificate + issued.key + authority.pem)
        files = {"without TLS": "", "with TLS": str(pem)}
        seconds = options.seconds * _PART
        jobs = {name: partial(_measure, name, file, paths, seconds, result.notes) for name, file in files.items()}
        rounds(result, options.runs, jobs)
    return result


def _measure(variant: str, pem: str, paths: list[str], seconds: float, notes: list[str]) -> Rows:
    """Measure each figure for all builds in a row, so that the machine changes little between them."""
    broker, context = ports.free_port(), ssl.create_default_context(cafile=pem) if pem else None
    with subprocess_jobs.running(prepared_traffic.serve, broker, pem), ExitStack() as stack:
        wait(lambda: not ports.is_free(broker), "the broker listens")
        start = partial(contender.gateway, f"{HOST}:{broker}", prepared_traffic.CLUSTER_ID, pem)
        loads = [_Load(stack.enter_context(start(path)), broker, context, seconds) for path in paths]
        notes[:] = [loads[0].proxy.build()]
        figures = {name: _in_turns(measure, loads) for name, measure in _SPEEDS.items()}
        figures[f"memory with {_CONNECTIONS:,} connections, MB"] = [load.memory_mb() for load in loads]
        if not pem:
            large = metadata_request()
            figures[f"{_METADATA}, CPU time, ms"] = [1000 / load.per_cpu_second(large, 1) for load in loads]
            figures[f"{_METADATA}, longest wait of another client, ms"] = [
                load.longest_wait_ms(large) for load in loads
            ]
    return {f"{name}, {variant}": compared(*values) for name, values in figures.items()}


@dataclass(frozen=True)
class _Load:
    """Clients of a gateway, each with one request in flight. A measurement takes `seconds`."""

    proxy: Proxy
    broker: int
    context: ssl.SSLContext | None
    seconds: float

    def per_cpu_second(self, request: bytes, clients: int = _CLIENTS) -> float:
        """Return the number of requests for each CPU second of the gateway."""
        before, count = self.proxy.cpu_seconds(), 0
        with ThreadPoolExecutor(clients) as pool:
            while self.proxy.cpu_seconds() == before:  # The system counts in steps of 10 ms.
                count += sum(map(len, pool.map(self._times, [request] * clients)))
        return count / (self.proxy.cpu_seconds() - before)

    def added_ms(self) -> float:
        request = produce_request(_SMALL)
        through, direct = (statistics.median(self._times(request, port, 0.5)) for port in (None, self.broker))
        return (through - direct) * 1000

    def longest_wait_ms(self, request: bytes) -> float:
        """Return the longest response time of a producer, while another client repeats a request."""
        with ThreadPoolExecutor(1) as pool:
            other = pool.submit(self._times, request, part=2)
            times = self._times(produce_request(_SMALL), part=2)
            other.result()
        return max(times) * 1000

    def memory_mb(self) -> float:
        request, buffer = produce_request(_SMALL), memoryview(bytearray(_MAX_RESPONSE_BYTES))
        with ExitStack() as stack:
            for _ in range(_CONNECTIONS):
                connection = stack.enter_context(self._connect(self.proxy.port))
                connection.sendall(request)
                receive(connection, buffer)
            return float(self.proxy.process.memory_info().rss / 1e6)

    def _connect(self, port: int) -> socket.socket:
        connection = socket.create_connection((HOST, port), TIMEOUT)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return connection if self.context is None else self.context.wrap_socket(connection, server_hostname=HOST)

    def _times(self, request: bytes, port: int | None = None, part: float = 1.0) -> list[float]:
        """Send requests one after another, at least one, and return their response times."""
        times: list[float] = []
        buffer = memoryview(bytearray(_MAX_RESPONSE_BYTES))
        with self._connect(port or self.proxy.port) as connection:
            end = time.monotonic() + self.seconds * part
            while (began := time.monotonic()) < end or not times:
                connection.sendall(request)
                receive(connection, buffer)
                times.append(time.monotonic() - began)
        return times


_SPEEDS: Mapping[str, Callable[[_Load], float]] = {
    "added to the median latency, ms": _Load.added_ms,
    f"produce requests of {_SMALL} B for each CPU second": lambda load: load.per_cpu_second(produce_request(_SMALL)),
    "MB in produce requests of 1 MB for each CPU second": lambda load: load.per_cpu_second(produce_request(_LARGE)),
    f"fetch responses of {_SMALL} B for each CPU second": lambda load: load.per_cpu_second(fetch_request(_SMALL)),
    "MB in fetch responses of 1 MB for each CPU second": lambda load: load.per_cpu_second(fetch_request(_LARGE)),
}


def _in_turns(measure: Callable[[_Load], float], loads: list[_Load]) -> list[float]:
    """Return the mean of two measurements for each build. The second ones are in reverse order, to cancel a drift."""
    there, back = list(map(measure, loads)), list(map(measure, reversed(loads)))
    return list(map(statistics.mean, zip(there, reversed(back), strict=True)))
