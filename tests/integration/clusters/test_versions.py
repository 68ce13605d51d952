"""Mirroring between clusters of different Kafka versions: topics by name where ids are not offered, and by id."""

import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from clusterlink_engine.devkit.kafka import KafkaCluster
from tests.support import produce, topics
from tests.support.clusters import DESTINATION, SOURCE
from tests.support.engine import EngineProcess
from tests.support.equality import assert_becomes_equal
from tests.support.zookeeper import ZooKeeperCluster

pytestmark = pytest.mark.change


StartEngine = Callable[..., EngineProcess]

_PYTHON = ".".join(map(str, sys.version_info[:2]))


@pytest.mark.parametrize(
    ("source_version", "destination_version"),
    [
        ("3.9.2", "4.4.0"),
        pytest.param("4.4.0", "3.9.2", marks=pytest.mark.nightly),
        pytest.param("4.4.0", "4.3.2", marks=pytest.mark.nightly),
        pytest.param("4.3.2", "4.4.0", marks=pytest.mark.nightly),
    ],
)
def test_two_versions(
    start_cluster: Callable[..., KafkaCluster],
    start_engine: StartEngine,
    topic_name: str,
    tried: Callable[..., None],
    source_version: str,
    destination_version: str,
) -> None:
    tried(kafka_as_source=source_version, kafka_as_destination=destination_version, python=_PYTHON)
    _mirror(
        start_cluster(source_version), start_cluster(destination_version, past=DESTINATION), start_engine, topic_name
    )


@pytest.mark.nightly(but="2.8.2-False$")
@pytest.mark.parametrize("is_source", [True, False])
@pytest.mark.parametrize("version", ["2.8.2", "3.2.3"])
def test_a_cluster_with_zookeeper(
    start_cluster: Callable[..., KafkaCluster],
    start_engine: StartEngine,
    log_directory: Path,
    topic_name: str,
    tried: Callable[..., None],
    version: str,
    is_source: bool,
) -> None:
    other = start_cluster(past=DESTINATION if is_source else SOURCE)
    with ZooKeeperCluster(version, name=f"zookeeper-{version}", log_directory=log_directory) as old:
        source, destination = (old, other) if is_source else (other, old)
        tried(kafka_as_source=source.version, kafka_as_destination=destination.version)
        _mirror(source, destination, start_engine, topic_name)


def _mirror(source: KafkaCluster, destination: KafkaCluster, start_engine: StartEngine, topic_name: str) -> None:
    """Mirror records of every kind, restart the engine in between, and delete the mirror topic."""
    topics.create(source.bootstrap_servers, topic_name, partitions=3, config={"max.message.bytes": "4000000"})
    produce.write_every_kind(source.bootstrap_servers, topic_name, 5_000, partitions=3, seed=1)
    produce.write_large(source.bootstrap_servers, topic_name)
    engine = start_engine(destination.bootstrap_servers)
    engine.create_link("link", source.bootstrap_servers)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source)
    assert_becomes_equal(source, destination, topic_name)
    engine.kill()
    produce.write_every_kind(source.bootstrap_servers, topic_name, 5_000, partitions=3, seed=2)
    engine.start()
    assert_becomes_equal(source, destination, topic_name)
    assert engine.state(topic_name) == "ACTIVE"
    engine.delete_mirror(topic_name)
    assert not topics.exists(destination.bootstrap_servers, topic_name)
