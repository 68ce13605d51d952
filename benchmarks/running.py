"""Execution of the jobs of a case, in alternating order."""

import os
import platform
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from importlib.metadata import version

from confluent_kafka import KafkaException

from benchmarks import builds, measuring
from benchmarks.clusters import Unfinished
from benchmarks.contenders import Copier
from benchmarks.contenders.client_loop import client_loop
from benchmarks.contenders.engine import engine
from benchmarks.contenders.mirror_maker import TUNED, mirror_maker
from benchmarks.results import CLIENT_LOOP, ENGINE, MIN_QUOTED_RUNS, MM2_DEFAULT, MM2_TUNED, Result
from clusterlink_engine.devkit import java, kafka
from clusterlink_engine.devkit.settings import Value

Rows = Mapping[str, Mapping[str, float]]
"""Values by row and column."""

Job = Callable[[], Rows]
"""One measurement."""

# Two rounds agree if no speed differs by more than this share. A noisy machine may never get there.
_AGREEMENT = 0.1
MAX_WARM_ROUNDS = 5


@dataclass(frozen=True)
class Options:
    """The extent of the measurements.

    Attributes:
        kafka: Version of the brokers and of MirrorMaker.
        runs: Number of runs of each job.
        gigabytes: Size of a backlog's values.
        records: Number of tiny batches.
        seconds: Duration of a load, or of an idle measurement.
        copy_seconds: Time that the fastest copier should need for a log that is compared with franz-go.
        rates: Commits per second.
        partitions: Numbers of partitions, for the case with many partitions.
        start_only: Whether that case measures only the start.
        groups: Number of consumer groups in the offset sync.
        topics: Number of topics that are mirrored automatically, or failed over.
        plans: Numbers of resources in the Terraform plans.
        sizes: Numbers of topics in the life of a link.
        delays: Round trips to its source, in milliseconds.
        mirror_maker: Whether to measure MirrorMaker too.
        baseline: Commit whose engine or gateway is measured too, or empty.
        shapes: Names of the grown topics to copy. Empty for those of the case.
        cells: Names of the cells of the grid to copy, such as `lz4-50`. Empty for all.
    """

    kafka: str = kafka.DEFAULT_VERSION
    runs: int = MIN_QUOTED_RUNS
    gigabytes: float = 2.0
    records: int = 2_000_000
    seconds: float = 12.0
    copy_seconds: float = 10.0
    rates: tuple[int, ...] = (10, 100, 1000)
    partitions: tuple[int, ...] = (1_000, 10_000)
    start_only: bool = False
    groups: int = 1_000
    topics: int = 1_000
    plans: tuple[int, ...] = (1, 300, 1_000)
    sizes: tuple[int, ...] = (200, 2_000)
    delays: tuple[int, ...] = (0, 60)
    mirror_maker: bool = True
    baseline: str = ""
    shapes: tuple[str, ...] = ()
    cells: tuple[str, ...] = ()

    def copiers(self, tuned: Mapping[str, Value] | None = None, *, loop: bool = True) -> dict[str, Copier]:
        """Return the copiers to compare, by the name of their row.

        Args:
            tuned: Settings of a tuned MirrorMaker, in addition to the default one.
            loop: Whether to include the loop of two clients.
        """
        found: dict[str, Copier] = {ENGINE: engine}
        if self.baseline:
            found[f"{ENGINE} at {self.baseline}"] = partial(engine, commit=self.baseline)
        if loop:
            found[CLIENT_LOOP] = client_loop
        if self.mirror_maker:
            found[MM2_TUNED] = mirror_maker({**TUNED, **(tuned or {})}, self.kafka)
            found[MM2_DEFAULT] = mirror_maker(None, self.kafka)
        return found

    def result(self, case: str, title: str, what: str) -> Result:
        """Return an empty result. `what` describes the measurement, as the end of a sentence."""
        libraries = f"confluent-kafka {version('confluent-kafka')}, Python {platform.python_version()}"
        libraries += ", the compiled engine" if builds.has_compiled() else ", no compiled engine"
        machine = f"Java {java.find().version}, {os.cpu_count()} cores shared by all"
        setup = (
            f"{time.strftime('%Y-%m-%d')}, commit {builds.checked_out()}, `make bench CASE={case}`: "
            f"Kafka {self.kafka}, {libraries}, {machine}; {what}; medians of {self.runs} runs [lowest-highest]."
        )
        return Result(case, title, setup)


def warm(jobs: Mapping[str, Job], key: str, most: int = MAX_WARM_ROUNDS) -> float:
    """Run jobs in turns until two rounds agree in a column, and return its highest value in the last round.

    Java compiles the brokers' code while they work, so the first rounds get faster one after another.
    """
    before: list[float] = []
    for _ in range(most):
        values = []
        for name, job in jobs.items():
            found = job()
            _print_rows("warm-up", name, found)
            values.append(found[name][key])
        if before and all(abs(new / old - 1) <= _AGREEMENT for old, new in zip(before, values, strict=True)):
            break
        before = values
    return max(values)


def rounds(result: Result, runs: int, jobs: Mapping[str, Job], *, warm_up: Sequence[str] = ()) -> None:
    """Run all jobs repeatedly, every second time in reverse order.

    A job that fails is recorded and skipped.

    Args:
        result: Result to fill.
        runs: Number of runs.
        jobs: Jobs by name.
        warm_up: Jobs to run once before, without counting, so that the brokers are warm.
    """
    for name in warm_up:
        _print_rows("warm-up", name, jobs[name]())
    left = dict(jobs)
    for number in range(1, runs + 1):
        for name in list(left) if number % 2 else list(reversed(left)):
            result.spins.append(measuring.calibrate())
            try:
                found = left[name]()
            except (Unfinished, KafkaException) as error:
                _say(f"run {number}  {name}: {error}")
                result.failures.append(f"{name}: run {number} failed, so the remaining runs were skipped: {error}.")
                del left[name]
                continue
            _print_rows(f"run {number}", name, found)
            for row, values in found.items():
                result.add(row, values)


def _print_rows(when: str, name: str, found: Rows) -> None:
    for row, values in found.items():
        figures = ", ".join(f"{key} {value:,.2f}" for key, value in values.items())
        _say(f"{when}  {row if row == name else f'{name}, {row}'}: {figures}")


def _say(text: str) -> None:
    print(text, file=sys.stderr, flush=True)
