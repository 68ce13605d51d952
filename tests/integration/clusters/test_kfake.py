"""A second implementation of Kafka's protocol: `kfake` of franz-go, which is built from the Go module proxy."""

import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from tests.support import groups, produce, programs, sources, topics
from tests.support.engine import EngineProcess
from tests.support.equality import assert_becomes_equal
from tests.support.waiting import wait_until

pytestmark = pytest.mark.nightly

StartEngine = Callable[..., EngineProcess]

# This version of kfake does not compile with the version of franz-go that it requires itself.
_MODULES = (
    "github.com/twmb/franz-go@v1.22.0",
    "github.com/twmb/franz-go/pkg/kfake@v0.0.0-20260918054303-01f206a7e32c",
)


@pytest.fixture(scope="module")
def kfake(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    """Provide a cluster of three brokers on loopback."""
    go = programs.require("go")
    directory = tmp_path_factory.mktemp("kfake")
    shutil.copy(Path(__file__).with_name("kfake") / "main.go", directory)
    for step in (["mod", "init", "kfake"], ["get", *_MODULES], ["build", "-o", "kfake", "."]):
        subprocess.run([go, *step], cwd=directory, check=True, timeout=600)
    with subprocess.Popen([directory / "kfake"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        yield SimpleNamespace(bootstrap_servers=process.stdout.readline().strip())


def test_it_is_a_source_of_records_and_groups(
    kfake: Any, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    here, there = kfake.bootstrap_servers, destination_cluster.bootstrap_servers
    topics.create(here, topic_name, partitions=3)
    produce.write_every_kind(here, topic_name, 3000, partitions=3)
    sources.write_with_gaps(kfake, topic_name, partitions=3, seed=1)
    topics.delete_records(here, topic_name, {1: 77})
    groups.commit(here, topic_name, topic_name, {0: 10, 1: 100})
    engine = start_engine()
    sync = v1.ConsumerOffsetSync(enable=True, interval_ms=1000, group_filters=[v1.Filter(name=topic_name)])
    engine.create_link("link", here, consumer_offset_sync=sync)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, kfake)
    engine.kill()
    sources.write_with_gaps(kfake, topic_name, partitions=3, seed=2)
    engine.start()
    assert_becomes_equal(kfake, destination_cluster, topic_name, raw=False)
    engine.verify("link")
    engine.promote(topic_name)
    wait_until(lambda: engine.state(topic_name) == "STOPPED", "the promote")
    assert groups.committed(there, topic_name, topic_name, 3) == {0: 10, 1: 100}


def test_one_epoch_for_all_partitions_fails_a_mirror_topic_with_the_reason(
    kfake: Any, source_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """As a destination, kfake raises the epoch of all partitions at the first gap in one of them."""
    here, plain = source_cluster.bootstrap_servers, f"{topic_name}-plain"
    topics.create_many(here, [topic_name, plain])
    engine = start_engine(kfake.bootstrap_servers, settings={"replication": {"session_ms": 10_000}})
    engine.create_link("link", here)
    for name in (topic_name, plain):
        produce.write(here, name, produce.varied(10))
        engine.create_mirror("link", name)
        engine.wait_until_caught_up(name, source_cluster)
    sources.abort(here, topic_name, partitions=1, records=20)
    produce.write(here, topic_name, produce.varied(10))
    engine.wait_until_caught_up(topic_name, source_cluster)
    assert "undecodable" not in engine.log()
    produce.write(here, plain, produce.varied(10))
    wait_until(lambda: engine.state(plain) == "FAILED", "the mirror topic to fail")
    assert "a separate epoch in each partition" in engine.mirror(plain).error_message
