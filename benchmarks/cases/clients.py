"""The effect of a first copy on a producer of the destination, and the cost of throttling the copy."""

import statistics
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Executor
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple

from benchmarks import clusters as pair
from benchmarks import subprocess_jobs
from benchmarks.backlog import TOPIC, SourceTopic
from benchmarks.cases.throughput import measure_copy
from benchmarks.clusters import TIMEOUT, Endpoints, Topics, Unfinished
from benchmarks.contenders import engine
from benchmarks.results import Result
from benchmarks.running import Job, Options, Rows, rounds
from benchmarks.writing import Backlog, time_writes
from clusterlink_engine.devkit.engine import EngineApi
from clusterlink_engine.model.properties import CLIENTS_FIRST
from clusterlink_proto import v1

_PARTITIONS = 8
_PART = 0.75
_CLIENT_TOPIC = "client"
_CLIENT_RATE, _CLIENT_BYTES = 1000, 1000
_PAUSE = 0.1

# The client writes alone for the first time, and beside the copy for at most the second.
_ALONE_SECONDS, _BESIDE_SECONDS = 3.0, 9.0

# The engine needs this time to notice the client, to measure the base delay, and to raise the rate.
_SETTLING_SECONDS = 4.0

_OFF = {CLIENTS_FIRST: "0"}
_NO_COPY_OFF, _BESIDE_OFF = "client, property off: before the copy", "client, property off: copy"
_NO_COPY = "client: before the copy"
_BESIDE_START, _BESIDE = f"client: copy, first {_SETTLING_SECONDS:.0f} s", "client: copy, afterwards"
_ALONE, _ALONE_OFF = "no client: copy", "no client: copy, property off"


def clients(options: Options) -> Result:
    """Measure a producer of the destination during a first copy, and the copy without it."""
    backlog = Backlog(int(options.gigabytes * _PART * 1e6))
    what = (
        f"a backlog of {backlog.count:,} records of 1000 B in {_PARTITIONS} partitions, and a producer that writes "
        f"{_CLIENT_RATE:,} records of {_CLIENT_BYTES} B per second to the destination with acks=all"
    )
    result = options.result("clients", "Clients first", what)
    with pair.running(options.kafka) as clusters, subprocess_jobs.workers(1) as pool:
        source_topic = SourceTopic(clusters, _PARTITIONS, backlog)
        clusters.create(clusters.destination, {_CLIENT_TOPIC: 1})
        jobs: dict[str, Job] = {
            _BESIDE_OFF: partial(_beside_client, source_topic, pool, _OFF),
            _BESIDE: partial(_beside_client, source_topic, pool, {}),
            _ALONE: partial(measure_copy, _ALONE, source_topic, partial(_copier, {}), clusters.endpoints, ["mb_s"]),
            _ALONE_OFF: partial(
                measure_copy, _ALONE_OFF, source_topic, partial(_copier, _OFF), clusters.endpoints, ["mb_s"]
            ),
        }
        rounds(result, options.runs, jobs, warm_up=(_BESIDE_OFF,))
    for text, row, base, key in (
        ("The client's p99 during a copy, to that without a copy", _BESIDE, _NO_COPY, "p99_ms"),
        (f"The same in the first {_SETTLING_SECONDS:.0f} s of the copy", _BESIDE_START, _NO_COPY, "p99_ms"),
        (f"The same with `{CLIENTS_FIRST}=0`", _BESIDE_OFF, _NO_COPY_OFF, "p99_ms"),
        (f"The speed of a copy without clients, to that with `{CLIENTS_FIRST}=0`", _ALONE, _ALONE_OFF, "mb_s"),
    ):
        if (own := result.median(row, key)) and (other := result.median(base, key)):
            result.notes.append(f"{text}: {own / other:.2f}.")
    return result


def _beside_client(source_topic: SourceTopic, pool: Executor, config: Mapping[str, str]) -> Rows:
    """Let the client write alone and then beside a copy. Return its latencies, and the speed of the copy."""
    clusters = source_topic.pair
    writing = partial(time_writes, clusters.destination.bootstrap_servers, _CLIENT_TOPIC, _CLIENT_RATE, _CLIENT_BYTES)
    with _linked(config, clusters.endpoints, clusters.new_directory()) as (api, _):
        stop = clusters.new_directory() / "stop"
        client = pool.submit(writing, stop)
        try:
            time.sleep(1)  # The client connects.
            before = _watch(source_topic, _ALONE_SECONDS)
            _mirror(api)
            during = _watch(source_topic, _BESIDE_SECONDS)
        finally:
            stop.touch()
        times = client.result()
    clusters.delete(clusters.destination, source_topic.topics)
    during = [look for look in during if look.megabytes]
    parts = {_NO_COPY_OFF: before, _BESIDE_OFF: during}
    if not config:
        settled = sum(look.at < during[0].at + _SETTLING_SECONDS for look in during)
        parts = {_NO_COPY: before, _BESIDE_START: during[:settled], _BESIDE: during[settled:]}
    return {row: _figures(looks, times) for row, looks in parts.items()}


class _Look(NamedTuple):
    """Progress of the copy at one time."""

    at: float
    megabytes: float


def _watch(source_topic: SourceTopic, seconds: float) -> list[_Look]:
    """Look at the copy again and again, for this time or until it is complete."""
    clusters, looks, arrived = source_topic.pair, [], 0
    end = time.monotonic() + seconds
    while arrived < source_topic.records and time.monotonic() < end:
        time.sleep(_PAUSE)
        arrived = sum((clusters.ends(clusters.destination, source_topic.topics) or {}).values())
        looks.append(_Look(time.monotonic(), source_topic.size / 1e6 * arrived / source_topic.records))
    return looks


def _figures(looks: Sequence[_Look], times: Sequence[tuple[float, float]]) -> dict[str, float]:
    """Return the client's latencies and the speed of the copy between the first look and the last."""
    if len(looks) < 2:
        raise Unfinished("the copy was too short to measure; raise --gigabytes")
    first, last = looks[0], looks[-1]
    cuts = statistics.quantiles([seconds * 1000 for at, seconds in times if first.at <= at <= last.at], n=100)
    speed = {"mb_s": (last.megabytes - first.megabytes) / (last.at - first.at)} if last.megabytes else {}
    return {**speed, "p50_ms": cuts[49], "p99_ms": cuts[98]}


@contextmanager
def _copier(config: Mapping[str, str], endpoints: Endpoints, _: Topics, directory: Path) -> Iterator[int]:
    """Run the engine as a `Copier` whose link has these properties."""
    with _linked(config, endpoints, directory) as (api, pid):
        _mirror(api)
        yield pid


@contextmanager
def _linked(config: Mapping[str, str], endpoints: Endpoints, directory: Path) -> Iterator[tuple[EngineApi, int]]:
    """Run an engine with a link that has these properties."""
    with engine.describe(endpoints, directory) as process, process.api() as api:
        remote = v1.RemoteCluster(bootstrap_servers=endpoints.source.split(","))
        link = v1.Link(name=engine.LINK, mode=v1.LINK_MODE_DESTINATION, remote_cluster=remote, config=config)
        api.links.CreateLink(v1.CreateLinkRequest(link=link), timeout=TIMEOUT)
        yield api, process.pid


def _mirror(api: EngineApi) -> None:
    wanted = v1.MirrorTopic(link=engine.LINK, source_topic=TOPIC)
    api.mirror_topics.CreateMirrorTopic(v1.CreateMirrorTopicRequest(mirror_topic=wanted), timeout=TIMEOUT)
