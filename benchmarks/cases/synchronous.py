"""What a synchronous route costs its producers, with a delay line between the sites."""

import os
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, redirect_stdout
from functools import partial
from statistics import median
from types import SimpleNamespace
from unittest.mock import patch

from confluent_kafka import Producer

from benchmarks import builds, delay_line
from benchmarks import clusters as pair
from benchmarks.clusters import TIMEOUT, ClusterPair
from benchmarks.results import Result, compared
from benchmarks.running import Options, Rows, rounds
from clusterlink_engine.devkit import ports
from clusterlink_engine.devkit.settings import Listener
from tests.support.engine import EngineProcess
from tests.switchover.disaster import protect
from tests.switchover.drill import LINK, ROUTE, Drill
from tests.switchover.gateway import GatewayProcess

_LISTENER = "FAR"
_SECONDS = 3.0
_PARTITIONS, _BATCH_BYTES, _RECORD_BYTES = 8, 512 * 1024, 16 * 1024

_Measure = Callable[[str, str], float]


def synchronous(options: Options) -> Result:
    """Measure producers of a synchronous route, compared with the asynchronous mode."""
    what = (
        "an idempotent librdkafka producer and a gateway beside the source, and the engine beside the standby; a "
        f"synchronous route, compared with an asynchronous one, for {_SECONDS:g} s each"
    )
    result = options.result("synchronous", "Synchronous route", what)
    port = ports.free_port()
    listeners = {_LISTENER: Listener("PLAINTEXT", advertised=f"127.0.0.1:{port}")}
    cases: dict[float, dict[str, _Measure]] = {
        0.02: {
            "single writes, 20 ms: median in ms": partial(_latency, 10, 1),
            "200 records/s on six partitions, 20 ms: median in ms": partial(_latency, 200, 6),
        },
        0.005: {"batches of 512 KB on 8 partitions, 5 ms: MB/s": _throughput},
    }
    compiled = patch.dict(os.environ, PYTHONPATH=builds.python_path(compiled=True))
    with compiled, pair.running(options.kafka, listeners=listeners) as clusters, redirect_stdout(sys.stderr):
        for round_trip, rows in cases.items():
            with _sites(clusters, port, round_trip) as drill:
                rounds(result, options.runs, {f"{round_trip}": partial(_compare, drill, rows)})
    return result


@contextmanager
def _sites(clusters: ClusterPair, port: int, round_trip: float) -> Iterator[Drill]:
    """Start an engine and a gateway. The engine's fetches and the gateway's calls cross the line."""
    directory, source, api_port = clusters.new_directory(), clusters.source, ports.free_port()
    with ExitStack() as later, ExitStack() as stack:
        later.enter_context(delay_line.running(port, source.nodes[0].ports[_LISTENER], round_trip))
        engine = EngineProcess(clusters.destination.bootstrap_servers, directory)
        stack.callback(engine.close)
        engine.start()
        stack.enter_context(delay_line.running(api_port, int(engine.endpoint.rpartition(":")[2]), round_trip))
        drill = Drill(directory.name, source, clusters.destination, engine, directory, later)
        stack.callback(drill.kill)
        drill.link(inputs=0, bootstrap=f"127.0.0.1:{port}")
        drill.inputs = [f"{drill.name}-wide"]
        drill.create(*drill.inputs, partitions=_PARTITIONS)
        drill.mirror(*drill.inputs)
        engine.run("route", "create", ROUTE, "--link", LINK, "--advertise", drill.bootstrap)
        (directory / "near.toml").write_text(f'remote_cluster.bootstrap_servers = "{source.bootstrap_servers}"')
        far = SimpleNamespace(endpoint=f"127.0.0.1:{api_port}")
        drill.gateways.append(GatewayProcess(ROUTE, "near", drill.bootstrap, far, directory))
        drill.gateways[0].start()
        _throughput(drill.bootstrap, drill.inputs[0])  # A cold broker would be slower in the first mode.
        yield drill


def _compare(drill: Drill, rows: dict[str, _Measure]) -> Rows:
    protect(drill)
    figures = {row: measure(drill.bootstrap, drill.inputs[0]) for row, measure in rows.items()}
    drill.engine.run("route", "update", ROUTE, "--acknowledge", "async")
    return {row: compared(figures[row], measure(drill.bootstrap, drill.inputs[0])) for row, measure in rows.items()}


def _producer(bootstrap: str, topic: str, **settings: int) -> Producer:
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "linger.ms": 0, **settings})
    for index in range(_PARTITIONS):
        producer.produce(topic, b"x", partition=index)
    producer.flush(TIMEOUT)
    return producer


def _latency(rate: int, partitions: int, bootstrap: str, topic: str) -> float:
    """Return the median time until a record of 100 bytes is acknowledged, in milliseconds."""
    producer, seconds = _producer(bootstrap, topic), list[float]()
    began = time.monotonic()
    for number in range(int(rate * _SECONDS)):
        while (left := began + number / rate - time.monotonic()) > 0:
            producer.poll(min(left, 0.001))
        producer.produce(
            topic,
            bytes(100),
            partition=number % partitions,
            on_delivery=lambda _, sent: seconds.append(sent.latency() or 0),
        )
    producer.flush(TIMEOUT)
    return median(seconds) * 1000


def _throughput(bootstrap: str, topic: str) -> float:
    """Return the megabytes that are acknowledged in a second."""
    settings = {"batch.size": _BATCH_BYTES, "linger.ms": 50, "queue.buffering.max.kbytes": 32 * 1024}
    producer, value, count = _producer(bootstrap, topic, **settings), os.urandom(_RECORD_BYTES), 0
    began = time.monotonic()
    while time.monotonic() < began + _SECONDS:
        try:
            producer.produce(topic, value, partition=count % _PARTITIONS)
            count += 1
        except BufferError:
            producer.poll(0.002)
    producer.flush(TIMEOUT)
    return count * _RECORD_BYTES / (time.monotonic() - began) / 1e6
