"""Measurement of copying while the source is written."""

import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial

from benchmarks import measuring, subprocess_jobs, writing
from benchmarks.clusters import ClusterPair, Topics, Unfinished, wait
from benchmarks.contenders import Copier
from benchmarks.measuring import Usage
from benchmarks.reading import Latencies, read

_START_SECONDS = 300.0
_ARRIVAL_SECONDS = 60.0
_RUN_IN = 0.2


@dataclass(frozen=True)
class Load:
    """The load on the source: a function in `writing` and its arguments.

    Attributes:
        write: The function, which also takes bootstrap servers and topics.
        arguments: Further arguments by name, including `seconds`.
        records: Records for each unit that the function counts.
    """

    write: Callable[..., int]
    arguments: Mapping[str, float | int]
    records: int = 1

    @property
    def seconds(self) -> float:
        """Return the duration of the load."""
        return self.arguments["seconds"]


@dataclass(frozen=True)
class Run:
    """The result of one load.

    Attributes:
        units: Number of units that were written: records or commits.
        records: Number of records that were written and arrived.
        seconds: Duration of the load.
        used: Usage from the start of the load until all records had arrived.
        behind_seconds: Time from the end of the load until all records had arrived.
        direct: Result of a consumer of the source; None if there was none.
        mirrored: Result of a consumer of the destination; None if there was none.
    """

    units: int
    records: int
    seconds: float
    used: Usage
    behind_seconds: float
    direct: Latencies | None = None
    mirrored: Latencies | None = None

    def values(self) -> dict[str, float]:
        """Return the figures by column; see `results.COLUMNS`."""
        found = {
            "written_s": self.units / self.seconds,
            "copier_core": self.used.copier / self.seconds * 100,
            "source_core": self.used.source / self.seconds * 100,
            "destination_core": self.used.destination / self.seconds * 100,
            "copier_cpu_million": self.used.copier / self.records * 1e6,
            "behind_s": self.behind_seconds,
        }
        if self.mirrored is not None and self.direct is not None:
            found["added_ms"] = self.mirrored.percentile(0.5) - self.direct.percentile(0.5)
            found |= percentiles(self.mirrored)
        return found


def percentiles(seen: Latencies) -> dict[str, float]:
    """Return the latencies by column."""
    return {"p50_ms": seen.percentile(0.5), "p99_ms": seen.percentile(0.99), "p999_ms": seen.percentile(0.999)}


class Flow:
    """A running copier.

    Attributes:
        pid: Process id of the copier.
        start_seconds: Time from its start until the first record of every partition had arrived.
    """

    def __init__(self, pair: ClusterPair, pid: int, start_seconds: float) -> None:
        self.pair = pair
        self.pid = pid
        self.start_seconds = start_seconds

    def idle(self, seconds: float) -> dict[str, float]:
        """Measure the CPU time without any load, as parts of a core by column."""
        before, began = measuring.usage(self.pair, self.pid), time.monotonic()
        time.sleep(seconds)
        used, passed = measuring.usage(self.pair, self.pid) - before, time.monotonic() - began
        return {
            "copier_core": used.copier / passed * 100,
            "source_core": used.source / passed * 100,
            "destination_core": used.destination / passed * 100,
        }

    def run_load(self, topics: Topics, load: Load) -> Run:
        """Write to the source, and wait until the log ends at the destination show that everything arrived.

        Raises:
            Unfinished: Some records did not arrive in time.
        """
        before, servers = measuring.usage(self.pair, self.pid), self.pair.source.bootstrap_servers
        units = subprocess_jobs.call(load.write, servers, topics, **load.arguments)
        ended = time.monotonic()
        self.pair.wait_equal(topics, _ARRIVAL_SECONDS)
        used = measuring.usage(self.pair, self.pid) - before
        return Run(units, units * load.records, load.seconds, used, time.monotonic() - ended)

    def run_load_with_consumers(self, topics: Topics, load: Load) -> Run:
        """Do the same with a consumer of each cluster, which counts the records and measures their latency.

        Raises:
            Unfinished: Some records did not arrive in time.
        """
        endpoints = self.pair.endpoints
        deadline = load.seconds + 2 * _ARRIVAL_SECONDS
        with subprocess_jobs.workers(3) as pool:
            direct, mirrored = (
                pool.submit(read, servers, topics, _RUN_IN * load.seconds, deadline)
                for servers in (endpoints.source, endpoints.destination)
            )
            before = measuring.usage(self.pair, self.pid)
            units = pool.submit(load.write, endpoints.source, topics, **load.arguments).result()
            writing.write_one_each(endpoints.source, topics, writing.END)
            ended = time.monotonic()
            seen = direct.result(), mirrored.result()
            used = measuring.usage(self.pair, self.pid) - before
        records = units * load.records
        counts = tuple(each.count for each in seen)
        if counts != (records, records):
            raise Unfinished(f"{records:,} records were written, and {counts} seen at source and destination")
        return Run(units, records, load.seconds, used, time.monotonic() - ended, *seen)


@contextmanager
def running_copier(pair: ClusterPair, copier: Copier, topics: Topics) -> Iterator[Flow]:
    """Create topics with one record in each partition, and start a copier for them.

    Raises:
        Unfinished: The copier does not begin to copy.
    """
    pair.create(pair.source, topics)
    writing.write_one_each(pair.source.bootstrap_servers, topics, b"first")
    began = time.monotonic()
    with copier(pair.endpoints, topics, pair.new_directory()) as pid:
        # One topic at a time. Asking for 10,000 log ends again and again would take half a core from the copier.
        for name, count in topics.items():
            wait(partial(_has_records, pair, {name: count}), "all partitions are copied", _START_SECONDS, 0.2)
        yield Flow(pair, pid, time.monotonic() - began)


def _has_records(pair: ClusterPair, topics: Topics) -> bool:
    """Return whether each partition at the destination has a record."""
    ends = pair.ends(pair.destination, topics)
    return ends is not None and all(ends.values())


@contextmanager
def deleting_topics(pair: ClusterPair, topics: Topics) -> Iterator[None]:
    """Delete topics at the end, from both clusters."""
    try:
        yield
    finally:
        for cluster in (pair.source, pair.destination):
            known = pair.admin(cluster).list_topics(timeout=_START_SECONDS).topics
            if left := {name: count for name, count in topics.items() if name in known}:
                pair.delete(cluster, left)
