"""The pause that running Java clients see in a switchover, with one topic and with many."""

import json
import os
import sys
import time
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, redirect_stdout
from dataclasses import replace
from functools import partial
from unittest.mock import patch

from benchmarks import builds, sequence_table
from benchmarks import clusters as pair
from benchmarks.clusters import ClusterPair
from benchmarks.results import Result
from benchmarks.running import Options, Rows, rounds
from tests.support.engine import EngineProcess
from tests.switchover import roles
from tests.switchover.applications import PARTITIONS, Java
from tests.switchover.disaster import fail_over
from tests.switchover.drill import Drill
from tests.switchover.history import longest_pause

_JAVA = "4.4.0"
_TOPICS = (1, 50)
_QUIET_SECONDS = 2.0

# The idempotent producer writes to each of 100 partitions five times a second, so that a pause shows in all of them.
_ROLES = {
    "idempotent producer": replace(roles.IDEMPOTENT, pause_ms=2),
    "transactional producer": roles.TRANSACTIONAL,
    "eager group": roles.EAGER,
    "cooperative group": roles.COOPERATIVE,
    "KIP-848 group": roles.KIP_848,
}


def switchover(options: Options) -> Result:
    """Measure the pause of running Java clients in a switchover, with one topic and with 50."""
    what = (
        f"Java clients {_JAVA} with default settings behind one gateway, {PARTITIONS} partitions for each topic, two "
        "members in each group; the longest time without a record in any partition, or without a commit of the "
        "transactional producer, in seconds; the runs go there and back in turns, and no record is lost or doubled"
    )
    result = options.result("switchover", "Pause of a switchover", what)
    compiled = patch.dict(os.environ, PYTHONPATH=builds.python_path(compiled=True))
    with compiled, pair.running(options.kafka) as clusters, redirect_stdout(sys.stderr):
        for count in _TOPICS:
            with _working(clusters, count) as drill:
                name = "1 topic" if count == 1 else f"{count} topics"
                rounds(result, options.runs, {name: partial(_measure, drill, name)})
                drill.finish(drill.route()["active"].lower())
    return result


def disaster(options: Options) -> Result:
    """Measure the failover of a route with 50 topics, and what the data path pays for it."""
    what = (
        f"an idempotent Java producer {_JAVA} with default settings behind one gateway, {_TOPICS[-1]} topics, and a "
        f"failover {_QUIET_SECONDS:g} s after the broker was killed; then the CPU time of the table of sequences "
        "alone, compared with that of a copy of as many batches of 16 KB"
    )
    result = options.result("disaster", "Failover of a route", what)
    compiled = patch.dict(os.environ, PYTHONPATH=builds.python_path(compiled=True))
    with compiled, pair.running(options.kafka) as clusters, redirect_stdout(sys.stderr):
        rounds(result, options.runs, {"failover": partial(_fail_over, clusters)})
        rounds(result, options.runs, {"table": sequence_table.job(clusters, options)}, warm_up=["table"])
    return result


def _fail_over(clusters: ClusterPair) -> Rows:
    with _working(clusters, _TOPICS[-1], [_ROLES["idempotent producer"]]) as drill:
        clusters.source.nodes[0].kill()
        time.sleep(_QUIET_SECONDS)
        with drill.measuring():
            fail_over(drill)
        began = drill.periods[-1][0]
        ((_, _, seen),) = drill.histories()
        first = min(at for at in seen.times if at > began)
        clusters.source.nodes[0].start()
    return {"seconds from the command until the producer writes again": {"figure": (first - began) / 1000}}


@contextmanager
def _working(clusters: ClusterPair, count: int, played: Iterable[roles.Role] = _ROLES.values()) -> Iterator[Drill]:
    """Start an engine, a gateway and the applications."""
    directory = clusters.new_directory()
    with ExitStack() as later, ExitStack() as stack:
        settings = {"replication": {"session_ms": 10_000}}
        engine = EngineProcess(clusters.destination.bootstrap_servers, directory, settings=settings)
        stack.callback(engine.close)
        engine.start()
        drill = Drill(directory.name, clusters.source, clusters.destination, engine, directory, later)
        stack.callback(drill.kill)
        drill.link(inputs=count)
        drill.serve(only=drill.inputs)
        drill.start(Java(_JAVA, played, directory))
        yield drill


def _measure(drill: Drill, size: str) -> Rows:
    with drill.measuring():
        time.sleep(_QUIET_SECONDS)
    with drill.measuring():
        side = "local" if drill.route()["active"] == "REMOTE" else "remote"
        held_ms = int(json.loads(drill.command(side).stdout)["route"]["switchover"]["pause_ms"])
        time.sleep(_QUIET_SECONDS)  # Until each partition has had a record again.
    quiet, moved = (_pauses(drill, period) for period in drill.periods[-2:])
    figures = {
        "the gateway holds writes": held_ms / 1000,
        **moved,
        "any client without a switchover": max(quiet.values()),
    }
    return {f"{size}, {row}": {"figure": value} for row, value in figures.items()}


def _pauses(drill: Drill, period: tuple[int, int]) -> dict[str, float]:
    """Return the longest pause of each role in a period, in seconds."""
    found = {}
    for row, (_, role, seen) in zip(_ROLES, drill.histories(), strict=True):
        times = defaultdict(list)
        for run, at in zip(seen.runs, seen.times, strict=True):
            times[None if role.work is roles.Work.TRANSACT else (run.topic, run.partition)].append(at)
        found[row] = max(longest_pause(some, *period) for some in times.values()) / 1000
    return found
