"""The engine's CPU time for `clusterlink mirror failover --all`, for many mirror topics and for a tenth of them."""

import subprocess
import sys
import time
from collections.abc import Sequence
from functools import partial

from confluent_kafka.cimpl import NewTopic

from benchmarks import clusters as pair
from benchmarks import measuring, writing
from benchmarks.clusters import TIMEOUT, ClusterPair, Unfinished
from benchmarks.contenders.engine import LINK, describe
from benchmarks.results import Result
from benchmarks.running import Options, Rows, rounds
from clusterlink_engine.devkit.engine import EngineProcess
from clusterlink_proto import v1

_FACTOR = 10
_ALL, _FEW = "topic-", "topic-few-"  # Prefixes of the names, by which a link selects its topics.
_QUIET_SECONDS = 2.0
_LOOK_SECONDS = 0.5  # Each look costs CPU time that the brokers need.


def failover(options: Options) -> Result:
    """Measure the CPU time of a failover of all mirror topics, and how it grows with their number."""
    what = (
        "one partition with one record in each topic, a new engine for each failover; all CPU time of the engine while "
        "`clusterlink mirror failover --all` runs, including the preview"
    )
    result = options.result("failover", "Failover of all topics", what)
    with pair.running(options.kafka) as clusters:
        few = max(options.topics // _FACTOR, 1)
        names = [f"{_FEW if number < few else _ALL}{number}" for number in range(options.topics)]
        for created in clusters.admin(clusters.source).create_topics([NewTopic(name, 1, 1) for name in names]).values():
            created.result(TIMEOUT)
        topics = dict.fromkeys(names, 1)
        pair.wait(lambda: bool(clusters.ends(clusters.source, topics)), "new topics can be used", pause=_LOOK_SECONDS)
        writing.write_one_each(clusters.source.bootstrap_servers, topics, b"x")
        _measure(clusters, names[:few])  # A cold broker would make the small case slower.
        rounds(result, options.runs, {"failover": partial(_compare, clusters, names, few)})
    return result


def _compare(clusters: ClusterPair, names: Sequence[str], few: int) -> Rows:
    many = len(names)
    figures = {count: _measure(clusters, names[:count]) for count in (few, many)}
    rows = {}
    for count, (cpu, seconds) in figures.items():
        rows[f"{count:,} topics: the engine's CPU time, s"] = {"figure": cpu}
        rows[f"{count:,} topics: the command takes, s"] = {"figure": seconds}
    return {
        **rows,
        f"CPU time for {many:,} topics, to that for {few:,}": {"figure": figures[many][0] / figures[few][0]},
    }


def _measure(clusters: ClusterPair, names: Sequence[str]) -> tuple[float, float]:
    """Mirror topics with a new engine, fail them over, and return the CPU time and the duration of that."""
    directory = clusters.new_directory()
    prefix = f"{directory.name}-"
    selected = _FEW if names[-1].startswith(_FEW) else _ALL
    filters = [v1.Filter(name=selected, pattern_type="PREFIXED")]
    link = v1.Link(
        name=LINK,
        topic_prefix=prefix,
        remote_cluster=v1.RemoteCluster(bootstrap_servers=clusters.endpoints.source.split(",")),
        auto_create_mirror_topics=v1.AutoCreateMirrorTopics(enable=True, filters=filters),
    )
    mirrors = {prefix + name: 1 for name in names}
    with describe(clusters.endpoints, directory) as engine:
        with engine.api() as api:
            api.links.CreateLink(v1.CreateLinkRequest(link=link), timeout=TIMEOUT)
        pair.wait(partial(_are_copied, clusters, mirrors), "all topics are mirrored", pause=_LOOK_SECONDS)
        time.sleep(_QUIET_SECONDS)
        before, began = measuring.usage(clusters, engine.pid), time.monotonic()
        _fail_over(engine)
        return (measuring.usage(clusters, engine.pid) - before).copier, time.monotonic() - began


def _are_copied(clusters: ClusterPair, mirrors: pair.Topics) -> bool:
    ends = clusters.ends(clusters.destination, mirrors)
    return ends is not None and all(ends.values())


def _fail_over(engine: EngineProcess) -> None:
    command = [sys.executable, "-P", "-m", "clusterlink_engine", "mirror", "failover", "--link", LINK, "--all", "--yes"]
    ended = subprocess.run(
        [*command, "--engine", engine.endpoint], capture_output=True, text=True, timeout=TIMEOUT, check=False
    )
    if ended.returncode:
        raise Unfinished(f"the failover ended with the exit code {ended.returncode}: {ended.stderr[-1000:]}")
