"""Users learn what a copy costs before it begins, and how far it is while it runs."""

import json
from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from benchmarks import delay_line
from clusterlink_engine.devkit import ports
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.devkit.settings import Listener
from clusterlink_proto import v1
from tests.support import produce, rights, segments, topics
from tests.support.engine import EngineProcess
from tests.support.segments import Shape
from tests.support.waiting import wait_until

StartEngine = Callable[..., EngineProcess]

_LIMIT = "cluster.link.io.max.bytes.per.second"


def _estimate(engine: EngineProcess, *names: str, **fields: Any) -> v1.CopyEstimate:
    request = v1.EstimateCopyRequest(link="link", source_topics=names, **fields)
    found: v1.CopyEstimate = engine.links.EstimateCopy(request, timeout=30)
    return found


def _wait_for_progress(engine: EngineProcess, limit: str) -> None:
    def is_measured() -> bool:
        found = engine.status().links[0].copy_progress
        return found.limit == limit and found.seconds_left > 0

    wait_until(is_measured, f"a copy that is limited by {limit}")


def _fill(bootstrap: str, topic: str) -> None:
    """Create a topic with 2 MB of old records."""
    topics.create(bootstrap, topic, is_empty=True)
    records = (replace(record, timestamp=1) for record in produce.random_bytes(2000))
    produce.write(bootstrap, topic, records, settings={"batch.num.messages": 5})


def _plant(cluster: KafkaCluster, shapes: dict[str, Shape]) -> None:
    for name, shape in shapes.items():
        topics.create(cluster.bootstrap_servers, name, shape.partitions, config=shape.config, is_empty=True)
    segments.plant(cluster, shapes)
    for name in shapes:
        wait_until(lambda name=name: topics.log_ends(cluster.bootstrap_servers, name), "the leaders")  # type: ignore[misc]


@pytest.fixture
def far(start_cluster: Callable[..., KafkaCluster]) -> Iterator[tuple[KafkaCluster, str]]:
    """Provide a cluster, and an address at which it is 60 ms away."""
    port = ports.free_port()
    cluster = start_cluster(listeners={"FAR": Listener("PLAINTEXT", advertised=f"127.0.0.1:{port}")})
    with delay_line.running(port, int(cluster.servers("FAR").rpartition(":")[2]), 0.06):
        yield cluster, f"127.0.0.1:{port}"


def test_from_the_check_to_the_failback(
    source_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    engine, source = start_engine(), source_cluster.bootstrap_servers
    _fill(source, topic_name)
    engine.create_link("link", source, config={_LIMIT: "20000"}, mode=v1.LINK_MODE_BIDIRECTIONAL)
    text = "The copy of 1 topic (2."
    assert text in engine.run("link", "check", "link", "--topic", topic_name).stderr
    printed = engine.run("mirror", "create", topic_name, "--link", "link", "--dry-run", "-o", "json")
    found = json.loads(printed.stdout)["copy_estimate"]
    assert (found["seconds"], found["limit"]) == (pytest.approx(100, rel=0.1), "BANDWIDTH_LIMIT")
    latest = _estimate(engine, topic_name, "missing", start_offset="latest")
    assert (latest.record_bytes, latest.fillers, len(latest.caveats)) == (0, 2000, 1)

    engine.create_mirror("link", topic_name)
    _wait_for_progress(engine, "BANDWIDTH_LIMIT")
    assert "% of 2,000 offsets copied, about" in engine.run("status", "--verbose").stdout
    engine.run("link", "update", "link", "--config", f"{_LIMIT}=0")
    engine.wait_until_caught_up(topic_name, source_cluster)

    engine.failover(topic_name)
    wait_until(lambda: engine.state(topic_name) == "STOPPED", "the failover")
    assert not engine.status().links[0].HasField("copy_progress")
    produce.write(source, topic_name, produce.random_bytes(1000))  # These are not copied back.
    again = "copied again: 2."
    assert again in engine.run("failback", "link", "--dry-run", "--verbose").stdout
    assert again in engine.run("mirror", "truncate-and-restore", topic_name, "--dry-run").stderr


@pytest.mark.nightly
def test_logs_with_a_history(
    far: tuple[KafkaCluster, str], start_cluster: Callable[..., KafkaCluster], start_engine: StartEngine
) -> None:
    source, engine = start_cluster(), start_engine(far[1])
    shapes = {
        "old": Shape(records=20_000, start=5 * 10**9, pace_ms=3_600_000),
        "thin": Shape(records=8000, stride=1000, pace_ms=3_600_000),
        "busy": Shape(records=100_000, batch=5, is_transactional=True, abort_every=10, pace_ms=20),
        "calm": Shape(records=2000, batch=5, is_transactional=True, pace_ms=2000),
    }
    _plant(source, shapes)
    engine.create_link("link", source.bootstrap_servers)
    found = {name: _estimate(engine, name) for name in shapes}
    for name, shape in shapes.items():
        assert found[name].record_bytes == shape.partitions * sum(map(len, segments.batches(shape)))
        assert found[name].never_catches_up == (name == "busy")
    assert (found["old"].fillers, found["old"].limit) == (20 * 10**9, "FILLERS")
    assert found["thin"].fillers == pytest.approx(8_000_000, rel=0.01)
    assert found["calm"].limit == "GAPS"
    half = _estimate(engine, "old", start_offset=(datetime.now(UTC) - timedelta(hours=50.5)).isoformat())
    assert half.fillers == 20 * 10**9 + 10_000
    assert half.record_bytes == pytest.approx(found["old"].record_bytes / 2)
    assert '"busy" is limited by trans' in engine.run("mirror", "create", *shapes, "--link", "link", "--dry-run").stderr

    source.nodes[0].kill()
    assert not _estimate(engine, "old").HasField("seconds")


@pytest.mark.nightly
def test_progress_of_two_processes(
    far: tuple[KafkaCluster, str], start_cluster: Callable[..., KafkaCluster], start_engine: StartEngine
) -> None:
    source, engine = start_cluster(), start_engine(far[1], workers=2)
    old, commits = Shape(records=20_000, start=5 * 10**9), Shape(records=4000, batch=5, is_transactional=True)
    _plant(source, {"old": old, "commits": commits})
    wait_until(lambda: sum(map(bool, engine.shards().values())) == 2, "both processes")
    engine.create_link("link", source.bootstrap_servers)
    engine.create_mirror("link", "commits")
    _wait_for_progress(engine, "GAPS")
    wait_until(lambda: not engine.status().links[0].HasField("copy_progress"), "the end of the copy")

    engine.create_mirror("link", "old")
    wait_until(lambda: not engine.mirror("old").lag.unknown_partitions, "the lag")
    _wait_for_progress(engine, "FILLERS")
    assert "% of 20,000,000,000 fillers written" in engine.run("status", "--verbose").stdout
    assert engine.status().links[0].lag.records == engine.mirror("old").lag.records == old.records
    metrics = engine.metrics()
    assert any(float(line.split()[-1]) for line in metrics.splitlines() if line.startswith("clusterlink_link_pending"))
    for name, total in (("lag_offsets", old.records), ("written_records_total", 0)):
        lines = [
            line for line in metrics.splitlines() if line.startswith(f"clusterlink_mirror_{name}") and '"old"' in line
        ]
        assert (len(lines), sum(float(line.split()[-1]) for line in lines)) == (old.partitions, total)
    engine.pause("old")
    wait_until(lambda: engine.mirror("old").lag.records == old.records, "the lag of the paused topic")
    engine.failover("old")
    wait_until(lambda: engine.state("old") == "STOPPED", "the failover")
    assert engine.mirror("old").missing_at_failover.records == old.records


@pytest.mark.nightly
def test_a_thousand_topics_far_away(far: tuple[KafkaCluster, str], start_engine: StartEngine) -> None:
    (source, address), engine, names = far, start_engine(), [f"topic-{number}" for number in range(1000)]
    topics.create_many(source.bootstrap_servers, names)
    produce.write_to_all(source.bootstrap_servers, names)
    engine.create_link("link", address)
    found = _estimate(engine, *names)
    assert (found.topic_count, found.caveats) == (1000, [])
    assert found.source_round_trip_ms >= 60


@pytest.mark.nightly
def test_without_describe_on_the_cluster(
    secured_clusters: tuple[KafkaCluster, KafkaCluster], start_engine: StartEngine, topic_name: str
) -> None:
    source, engine = secured_clusters[0], start_engine()
    _fill(source.bootstrap_servers, topic_name)
    rights.grant(source.bootstrap_servers, "alice", rights.remote(topic_name))
    remote = v1.RemoteCluster(
        bootstrap_servers=[source.sasl_bootstrap_servers],
        security_protocol="SASL_PLAINTEXT",
        sasl=v1.Sasl(mechanism="SCRAM-SHA-256", username="alice", password="s"),  # noqa: S106 - of this cluster
    )
    request = v1.EstimateNewLinkRequest(link=v1.Link(name="new", remote_cluster=remote), source_topics=[topic_name])
    wait_until(lambda: not engine.links.EstimateNewLink(request, timeout=30).caveats, "the permissions")
    assert engine.links.EstimateNewLink(request, timeout=30).record_bytes == pytest.approx(2e6, rel=0.1)
