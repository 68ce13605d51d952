"""A backlog of each codec and batch size beside the fastest client library, near and far."""

import statistics
from contextlib import ExitStack
from dataclasses import replace
from functools import partial

from benchmarks import clusters as pair
from benchmarks import delay_line
from benchmarks.backlog import SourceTopic
from benchmarks.cases.throughput import measure_copy
from benchmarks.clusters import ClusterPair, Endpoints
from benchmarks.contenders import Copier, engine
from benchmarks.contenders.franz_go import franz_go
from benchmarks.results import ENGINE, FRANZ_GO, Result
from benchmarks.running import MAX_WARM_ROUNDS, Job, Options, rounds, warm
from clusterlink_engine.devkit.settings import Listener
from tests.support.segments import CODECS, Shape, plant

_PARTITIONS = 4
_TRIAL_RECORDS = 600_000

CELLS = {
    f"{codec}-{batch}": Shape(records=_TRIAL_RECORDS, partitions=_PARTITIONS, batch=batch, codec=codec, pace_ms=0)
    for codec in CODECS
    for batch in (1, 50, 1000)
}
"""Logs by the name of their topic."""

_ROUND_TRIPS_MS = {"NEAR": 2, "FAR": 60}
_KEYS = ("records_s", "copier_cpu_gb", "destination_cpu_gb", "took_s")


def peer(options: Options) -> Result:
    """Measure each codec and batches of 1 to 1,000 records beside a tuned copier on franz-go, 2 and 60 ms away."""
    what = (
        f"records of 330 B in {_PARTITIONS} partitions, to one broker; each log is sized for "
        f"{options.copy_seconds:g} s of the faster copier, and timed from its first fifth on"
    )
    result = options.result("peer", "Codecs and batch sizes beside franz-go", what)
    shapes = {name: CELLS[name] for name in options.cells or CELLS}
    addresses = {name: delay_line.far_addresses(1) for name in _ROUND_TRIPS_MS}
    listeners = {name: Listener("PLAINTEXT", advertised=address) for name, address in addresses.items()}
    with pair.running(options.kafka, listeners=listeners) as clusters, ExitStack() as lines:
        for name, address in addresses.items():
            lines.enter_context(delay_line.before(clusters.destination, name, address, _ROUND_TRIPS_MS[name] / 1000))
        ways = {name: Endpoints(clusters.source.bootstrap_servers, address) for name, address in addresses.items()}
        topics = {name: SourceTopic(clusters, _PARTITIONS, None, name) for name in shapes}
        _plant(clusters, topics, shapes)
        with engine.resident(ways["NEAR"], clusters.new_directory()) as own:
            for name, topic in topics.items():
                is_cold = name == next(iter(topics))
                fastest = warm(_jobs("trial", topic, own, ways["NEAR"]), "records_s", 3 if is_cold else 1)
                shapes[name] = replace(shapes[name], records=max(int(fastest * options.copy_seconds), _TRIAL_RECORDS))
        _plant(clusters, topics, shapes)
        for name, endpoints in ways.items():
            with engine.resident(endpoints, clusters.new_directory()) as own:
                _measure(result, options.runs, f"{_ROUND_TRIPS_MS[name]} ms", topics, own, endpoints)
    return result


def _plant(clusters: ClusterPair, topics: dict[str, SourceTopic], shapes: dict[str, Shape]) -> None:
    sizes = plant(clusters.source, shapes)
    for name, shape in shapes.items():
        topics[name].has([shape.end] * shape.partitions, sizes[name], shape.batches * shape.partitions)


def _jobs(distance: str, topic: SourceTopic, own: Copier, endpoints: Endpoints) -> dict[str, Job]:
    copiers = {ENGINE: own, FRANZ_GO: franz_go(topic.pair, CELLS[topic.name].codec)}
    rows = {f"{topic.name}, {distance}: {who}": copier for who, copier in copiers.items()}
    return {row: partial(measure_copy, row, topic, copier, endpoints, _KEYS) for row, copier in rows.items()}


def _measure(
    result: Result, runs: int, distance: str, topics: dict[str, SourceTopic], own: Copier, endpoints: Endpoints
) -> None:
    """Add all cells at one distance to a result."""
    medians: dict[str, float] = {}
    for name, topic in topics.items():
        jobs = _jobs(distance, topic, own, endpoints)
        # The brokers stay warm from cell to cell, but each log has to get into the page cache.
        warm(jobs, "records_s", 1 if medians else MAX_WARM_ROUNDS)
        rounds(result, runs, jobs)
        medians[name] = statistics.median(compare(result, *jobs) or [0.0])
    worst = min(medians, key=medians.__getitem__)
    middle = statistics.median(medians.values())
    result.notes.append(
        f"At {distance}, the median cell is {middle:.2f}, and the worst {medians[worst]:.2f} ({worst})."
    )


def compare(result: Result, own: str, other: str) -> list[float]:
    """Add the ratios to another row, round by round, to a row. Return those of the speed."""
    speeds = result.paired(own, other, "records_s")
    for ratio in speeds:
        result.add(own, {"speed_ratio": ratio})
    for ratio in result.paired(own, other, "destination_cpu_gb"):
        result.add(own, {"spent_ratio": ratio})
    return speeds
