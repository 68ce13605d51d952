"""What a synchronous route costs its producers, with a delay line between the sites."""

import os
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, redirect_stdout
from functools import partial
from itertools import count, takewhile
from statistics import median
from types import SimpleNamespace
from unittest.mock import patch

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from benchmarks import builds, delay_line
from benchmarks import clusters as pair
from benchmarks.clusters import TIMEOUT, ClusterPair
from benchmarks.results import Result, compared
from benchmarks.running import Options, Rows, rounds
from clusterlink_engine.devkit import kafka, ports
from clusterlink_engine.devkit.settings import Listener
from tests.support.engine import EngineProcess
from tests.switchover.disaster import protect, restart_in_turn, start_beside
from tests.switchover.drill import LINK, ROUTE, Drill
from tests.switchover.gateway import GatewayProcess

_LISTENER, _STRETCHED = "FAR", "stretched"
_ENGINE = {"replication": {"session_ms": 6000, "grace_ms": 2000, "watch_interval_ms": 2000}}  # The defaults.
_SECONDS = 3.0
_PARTITIONS, _BATCH_BYTES, _RECORD_BYTES = 8, 512 * 1024, 16 * 1024

_Measure = Callable[[str, str], float]


def synchronous(options: Options) -> Result:
    """Measure producers of a synchronous route, compared with the asynchronous mode and with a stretched cluster."""
    what = (
        "an idempotent librdkafka producer and a gateway beside the source, and the engine beside the standby; a "
        "synchronous route, compared with an asynchronous one, and with a stretched cluster whose follower is behind "
        f"the same delay, for {_SECONDS:g} s each"
    )
    result = options.result("synchronous", "Synchronous route", what)
    cases: dict[float, dict[str, _Measure]] = {
        0.02: {
            "single writes, 20 ms: median in ms": partial(_latency, 10, 1),
            "200 records/s on six partitions, 20 ms: median in ms": partial(_latency, 200, 6),
        },
        0.005: {"batches of 512 KB on 8 partitions, 5 ms: MB/s": _throughput},
    }
    port = ports.free_port()
    compiled = patch.dict(os.environ, PYTHONPATH=builds.python_path(compiled=True))
    with compiled, pair.running(options.kafka, listeners=_far(port)) as clusters, redirect_stdout(sys.stderr):
        for round_trip, rows in cases.items():
            with _sites(clusters, port, round_trip) as drill, _stretched(options.kafka, round_trip) as stretched:
                rounds(result, options.runs, {f"{round_trip}": partial(_compare, drill, stretched, rows)})
        with _sites(clusters, port, 0.005) as drill, closing(drill.engine.twin()) as twin:
            protect(drill)
            start_beside(twin)
            rounds(result, options.runs, {"restart": partial(_restart, drill, twin)})
    return result


def _far(port: int) -> dict[str, Listener]:
    return {_LISTENER: Listener("PLAINTEXT", advertised=f"127.0.0.1:{port}")}


@contextmanager
def _sites(clusters: ClusterPair, port: int, round_trip: float) -> Iterator[Drill]:
    """Start an engine and a gateway. The engine's fetches and the gateway's calls cross the line."""
    directory, source, api_port = clusters.new_directory(), clusters.source, ports.free_port()
    with ExitStack() as later, ExitStack() as stack:
        later.enter_context(delay_line.running(port, source.nodes[0].ports[_LISTENER], round_trip))
        engine = EngineProcess(clusters.destination.bootstrap_servers, directory, settings=_ENGINE)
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
        _warm_up(drill.bootstrap, drill.inputs[0])
        yield drill


@contextmanager
def _stretched(version: str, round_trip: float) -> Iterator[str]:
    """Start two brokers, and yield the address of the first. It leads all partitions, and the other fetches over the line."""
    port, settings = ports.free_port(), {"inter.broker.listener.name": _LISTENER}
    cluster = kafka.KafkaCluster(version, 2, settings, listeners=_far(port), java_options=kafka.LARGE)
    with cluster, delay_line.running(port, cluster.nodes[0].ports[_LISTENER], round_trip):
        replicas = [[node.node_id for node in cluster.nodes]] * _PARTITIONS
        topic = NewTopic(_STRETCHED, _PARTITIONS, replica_assignment=replicas, config={"min.insync.replicas": "2"})
        admin = AdminClient({"bootstrap.servers": cluster.nodes[0].address})
        admin.create_topics([topic])[_STRETCHED].result(TIMEOUT)
        _warm_up(cluster.nodes[0].address, _STRETCHED)
        yield cluster.nodes[0].address


def _warm_up(bootstrap: str, topic: str) -> None:
    """Let the brokers compile their code. They would be slower in the first mode."""
    _throughput(bootstrap, topic)
    _latency(2000, _PARTITIONS, bootstrap, topic)


def _compare(drill: Drill, stretched: str, rows: dict[str, _Measure]) -> Rows:
    protect(drill)
    figures = {row: measure(drill.bootstrap, drill.inputs[0]) for row, measure in rows.items()}
    drill.engine.run("route", "update", ROUTE, "--acknowledge", "async")
    found = {}
    for row, measure in rows.items():
        found[f"{row}; asynchronous"] = compared(figures[row], measure(drill.bootstrap, drill.inputs[0]))
        found[f"{row}; stretched"] = compared(figures[row], measure(stretched, _STRETCHED))
    return found


def _restart(drill: Drill, twin: EngineProcess) -> Rows:
    producer = _producer(drill.bootstrap, drill.inputs[0])
    with ThreadPoolExecutor(1) as pool:
        restart = pool.submit(restart_in_turn, drill.engine, twin)
        longest = max(_latencies(100, _PARTITIONS, producer, drill.inputs[0], lambda _: restart.done()))
        restart.result()
    return {"rolling restart of two engine processes, 5 ms: longest wait in ms": compared(longest)}


def _producer(bootstrap: str, topic: str, **settings: int) -> Producer:
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "linger.ms": 0, **settings})
    for index in range(_PARTITIONS):
        producer.produce(topic, b"x", partition=index)
    producer.flush(TIMEOUT)
    return producer


def _latency(rate: int, partitions: int, bootstrap: str, topic: str) -> float:
    return median(_latencies(rate, partitions, _producer(bootstrap, topic), topic, lambda seconds: seconds >= _SECONDS))


def _latencies(
    rate: int, partitions: int, producer: Producer, topic: str, is_over: Callable[[float], bool]
) -> list[float]:
    """Return the times until records of 100 bytes are acknowledged, in milliseconds."""
    began, found = time.monotonic(), list[float]()
    for number in takewhile(lambda number: not is_over(number / rate), count()):
        while (left := began + number / rate - time.monotonic()) > 0:
            producer.poll(min(left, 0.001))
        producer.produce(
            topic,
            bytes(100),
            partition=number % partitions,
            on_delivery=lambda _, sent: found.append((sent.latency() or 0) * 1000),
        )
    producer.flush(TIMEOUT)
    return found


def _throughput(bootstrap: str, topic: str) -> float:
    """Return the megabytes that are acknowledged in a second."""
    settings = {"batch.size": _BATCH_BYTES, "linger.ms": 50, "queue.buffering.max.kbytes": 32 * 1024}
    producer, value, sent = _producer(bootstrap, topic, **settings), os.urandom(_RECORD_BYTES), 0
    began = time.monotonic()
    while time.monotonic() < began + _SECONDS:
        try:
            producer.produce(topic, value, partition=sent % _PARTITIONS)
            sent += 1
        except BufferError:
            producer.poll(0.002)
    producer.flush(TIMEOUT)
    return sent * _RECORD_BYTES / (time.monotonic() - began) / 1e6
