"""Transactions between two distant sites, in both directions, with and without a process at the remote site."""

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

from google.protobuf.field_mask_pb2 import FieldMask

from benchmarks import delay_line, writing
from benchmarks.clusters import LOGS, TIMEOUT, ClusterPair, Endpoints, wait
from benchmarks.contenders.engine import LINK, describe, mirror
from benchmarks.results import Result
from benchmarks.running import Options, Rows, rounds
from clusterlink_engine.devkit import guard, kafka, ports
from clusterlink_engine.devkit.engine import EngineApi
from clusterlink_engine.devkit.settings import Listener
from clusterlink_proto import v1
from clusterlink_proto.operations.table import Verb

_LISTENER = "FAR"
_ROUND_TRIP_SECONDS = 0.06
_RATE, _BACKLOG_RATE = 50, 400
_WRITERS = 8
_MEASURED_SECONDS = 5.0


def remote_site(options: Options) -> Result:
    """Measure reversed partitions at 60 ms, with and without a process at the remote site."""
    what = (
        f"one partition, a round trip of {_ROUND_TRIP_SECONDS * 1000:.0f} ms between the sites, {_RATE} commits a second for "
        f"{options.seconds:.0f} s; the backlog of a paused mirror is timed from its first record on"
    )
    result = options.result("remote_site", "A process at the remote site", what)
    with _two_sites(options.kafka) as (clusters, far_remote, far_local):
        rounds(result, options.runs, {"sites": partial(_compare, options, clusters, far_remote, far_local)})
    return result


@contextmanager
def _two_sites(version: str) -> Iterator[tuple[ClusterPair, str, str]]:
    """Run two clusters, and yield the address at which the other site reaches each."""
    far = [ports.free_port(), ports.free_port()]
    remote, local = (
        kafka.KafkaCluster(
            version,
            name=name,
            listeners={_LISTENER: Listener("PLAINTEXT", advertised=f"127.0.0.1:{port}")},
            java_options=kafka.LARGE,
            log_directory=LOGS,
        )
        for name, port in zip(("source", "destination"), far, strict=True)
    )
    with ExitStack() as stack:
        directory = guard.scratch_directory("bench")
        stack.callback(guard.discard, directory)
        stack.enter_context(kafka.running(remote, local))
        for cluster, port in zip((remote, local), far, strict=True):
            stack.enter_context(delay_line.running(port, cluster.nodes[0].ports[_LISTENER], _ROUND_TRIP_SECONDS))
        yield ClusterPair(remote, local, directory), f"127.0.0.1:{far[0]}", f"127.0.0.1:{far[1]}"


def _compare(options: Options, clusters: ClusterPair, far_remote: str, far_local: str) -> Rows:
    state, endpoints = f"_state-{time.monotonic_ns()}", Endpoints(far_remote, clusters.destination.bootstrap_servers)
    site = {"remote_site": {"link": LINK, "bootstrap_servers": [clusters.source.bootstrap_servers]}}
    with describe(endpoints, clusters.new_directory(), state) as engine, engine.api() as api:
        mirror(api, endpoints, {})
        link = v1.Link(name=LINK, mode=v1.LINK_MODE_BIDIRECTIONAL)
        api.links.UpdateLink(v1.UpdateLinkRequest(link=link, update_mask=FieldMask(paths=["mode"])), timeout=TIMEOUT)
        measure = partial(_measure, options, clusters, api)
        found = {"to the local cluster": measure(is_reversed=False), "reversed, from afar": measure(is_reversed=True)}
        with describe(Endpoints("", far_local), clusters.new_directory(), state, site):
            found["reversed, from the remote site"] = measure(is_reversed=True)
    rows = {}
    for name, (rate, behind, speed) in found.items():
        rows[f"{name}: commits written per second"] = {"figure": rate}
        rows[f"{name}: commits behind at the end of the load"] = {"figure": behind}
        rows[f"{name}: commits of a backlog per second"] = {"figure": speed}
    ratio = found["reversed, from the remote site"][-1] / found["to the local cluster"][-1]
    return rows | {"backlog from the remote site, to that of the other direction": {"figure": ratio}}


def _measure(
    options: Options, clusters: ClusterPair, api: EngineApi, *, is_reversed: bool
) -> tuple[float, float, float]:
    """Return the rate of a steady load, by how many commits the mirror is behind at its end, and the speed of a backlog."""
    source, copy = (clusters.destination, clusters.source) if is_reversed else (clusters.source, clusters.destination)
    live, paused = names = [f"{kind}-{time.monotonic_ns()}" for kind in ("live", "paused")]
    topics = dict.fromkeys(names, 1)
    clusters.create(source, topics)
    for name in names:
        request = v1.CreateMirrorTopicRequest(mirror_topic=v1.MirrorTopic(link=LINK, source_topic=name))
        request.direction = v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE if is_reversed else v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL
        api.mirror_topics.CreateMirrorTopic(request, timeout=TIMEOUT)

    def end(cluster: kafka.KafkaCluster, name: str) -> int:
        return clusters.present_ends(cluster, {name: 1})[name, 0]

    def write(name: str, rate: float) -> int:
        return writing.write_transactions(source.bootstrap_servers, {name: 1}, rate, options.seconds, 100, 1, _WRITERS)

    writing.write_one_each(source.bootstrap_servers, topics, b"first")
    wait(lambda: clusters.ends(copy, topics) == clusters.ends(source, topics), "both mirrors copy")
    api.change(Verb.PAUSE, paused, timeout=TIMEOUT)
    commits = write(live, _RATE)
    rate = commits / options.seconds
    per_offset = commits / (end(source, live) - 1)
    behind = (end(source, live) - end(copy, live)) * per_offset
    api.change(Verb.PAUSE, live, timeout=TIMEOUT)

    write(paused, _BACKLOG_RATE)
    api.change(Verb.RESUME, paused, timeout=TIMEOUT)
    wait(lambda: end(copy, paused) > 1, "the backlog begins", pause=0.005)
    began, first, last = time.monotonic(), end(copy, paused), end(source, paused)
    wait(lambda: end(copy, paused) >= last or time.monotonic() > began + _MEASURED_SECONDS, "the backlog is copied")
    speed = (end(copy, paused) - first) * per_offset / (time.monotonic() - began)
    api.change(Verb.PAUSE, paused, timeout=TIMEOUT)
    return rate, behind, speed
