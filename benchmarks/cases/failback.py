"""Failbacks: to a cluster that is far away, with a short history and with ten times as much; and with tails."""

import subprocess
import sys
import time
from functools import partial
from pathlib import Path

from benchmarks import clusters as pair
from benchmarks import delay_line
from benchmarks.clusters import TIMEOUT, ClusterPair, Endpoints
from benchmarks.contenders.engine import LINK, describe, mirror
from benchmarks.results import Result
from benchmarks.running import Options, Rows, rounds
from benchmarks.writing import Backlog
from clusterlink_engine.devkit import kafka, ports
from clusterlink_engine.devkit.settings import Listener

_LISTENER = "FAR"
_ROUND_TRIP_SECONDS = 0.06
_PARTITIONS = 4
_FACTOR = 10
_LONG_PART, _NEW_PART = 0.5, 0.01
_TOPICS, _TAIL = 20, 1000


def failback(options: Options) -> Result:
    """Measure `clusterlink failback` at 60 ms, for a topic and for one with ten times its history."""
    port = ports.free_port()
    long, new = (int(options.gigabytes * part * 1e6) for part in (_LONG_PART, _NEW_PART))
    what = (
        f"{_PARTITIONS} partitions, a round trip of {_ROUND_TRIP_SECONDS * 1000:.0f} ms to the old primary, "
        f"{new / 1000:,.0f} MB written after the failover; the whole command, until the old primary is the source again; "
        "bytes in its segment files"
    )
    result = options.result("failback", "Failback in place", what)
    with pair.running(
        options.kafka, listeners={_LISTENER: Listener("PLAINTEXT", advertised=f"127.0.0.1:{port}")}
    ) as clusters:
        endpoints = Endpoints(f"127.0.0.1:{port}", clusters.destination.bootstrap_servers)
        with delay_line.running(port, clusters.source.nodes[0].ports[_LISTENER], _ROUND_TRIP_SECONDS):
            rounds(result, options.runs, {"failback": partial(_compare, clusters, endpoints, long, new)})
    return result


def _compare(clusters: ClusterPair, endpoints: Endpoints, long: int, new: int) -> Rows:
    rows, times = {}, []
    for history in (long // _FACTOR, long):
        seconds, written = _measure(clusters, endpoints, history, new)
        rows[f"history of {history / 1000:,.0f} MB: the command takes, s"] = {"figure": seconds}
        rows[f"history of {history / 1000:,.0f} MB: bytes written, to the new bytes"] = {"figure": written}
        times.append(seconds)
    return rows | {"time with ten times the history, to that with the short one": {"figure": times[1] / times[0]}}


def _measure(clusters: ClusterPair, endpoints: Endpoints, history: int, new: int) -> tuple[float, float]:
    """Return the seconds of a failback, and the bytes that it has written, divided by those since the failover."""
    name = f"failback-{time.monotonic_ns()}"
    topics = {name: _PARTITIONS}
    clusters.create(clusters.source, topics)
    Backlog(history).write(clusters.source.bootstrap_servers, name, _PARTITIONS)
    with describe(endpoints, clusters.new_directory()) as engine, engine.api() as api:
        mirror(api, endpoints, topics)
        clusters.wait_equal(topics, TIMEOUT)
        _run("failover", engine.endpoint)
        before = [_segments(cluster, name) for cluster in (clusters.source, clusters.destination)]
        Backlog(new).write(clusters.destination.bootstrap_servers, name, _PARTITIONS)
        new_bytes = _growth(before[1], _segments(clusters.destination, name))
        began = time.monotonic()
        _run("failback", engine.endpoint)
        seconds = time.monotonic() - began
        clusters.wait_equal(topics, TIMEOUT)
        written = _growth(before[0], _segments(clusters.source, name))
    for cluster in (clusters.source, clusters.destination):
        clusters.delete(cluster, topics)
    return seconds, written / new_bytes


def set_aside(options: Options) -> Result:
    """Measure `clusterlink failback` of topics with tails, with and without setting these aside."""
    what = (
        f"{_TOPICS} topics, each with {_TAIL:,} records of 1 kB that only the old primary has; the whole command, until the "
        "old primary is the source again"
    )
    result = options.result("set_aside", "Failback with records to set aside", what)
    with pair.running(options.kafka) as clusters:
        rounds(result, options.runs, {"set_aside": partial(_compare_with_discard, clusters)})
    return result


def _compare_with_discard(clusters: ClusterPair) -> Rows:
    aside, discard = (_fail_back_with_tails(clusters, *flags) for flags in ((), ("--discard",)))
    return {
        "setting aside: the command takes, s": {"figure": aside},
        "with --discard: the command takes, s": {"figure": discard},
        "time with setting aside, to that with --discard": {"figure": aside / discard},
    }


def _fail_back_with_tails(clusters: ClusterPair, *flags: str) -> float:
    topics = {f"tail-{time.monotonic_ns()}-{number}": 1 for number in range(_TOPICS)}
    endpoints = Endpoints(clusters.source.bootstrap_servers, clusters.destination.bootstrap_servers)
    clusters.create(clusters.source, topics)

    def write() -> None:
        for name in topics:
            Backlog(_TAIL).write(clusters.source.bootstrap_servers, name, 1)

    write()
    with describe(endpoints, clusters.new_directory()) as engine, engine.api() as api:
        mirror(api, endpoints, topics)
        clusters.wait_equal(topics, TIMEOUT)
        _run("failover", engine.endpoint)
        write()
        began = time.monotonic()
        _run("failback", engine.endpoint, *flags)
        seconds = time.monotonic() - began
    for cluster in (clusters.source, clusters.destination):
        clusters.delete(cluster, topics)
    return seconds


def _run(command: str, endpoint: str, *flags: str) -> None:
    words = [sys.executable, "-P", "-m", "clusterlink_engine", command, LINK, "--yes", "--engine", endpoint, *flags]
    done = subprocess.run(words, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def _segments(cluster: kafka.KafkaCluster, topic: str) -> dict[tuple[Path, bytes], int]:
    """Return the sizes of the segment files of a topic, with its id, so that those of a re-created topic count as new."""
    files = cluster.directory.glob(f"node-*/data/{topic}-?/*.log")
    return {(file, (file.parent / "partition.metadata").read_bytes()): file.stat().st_size for file in files}


def _growth(before: dict[tuple[Path, bytes], int], after: dict[tuple[Path, bytes], int]) -> int:
    return sum(size - before.get(file, 0) for file, size in after.items())
