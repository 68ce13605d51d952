"""Clusters of several brokers with ZooKeeper, where only the controller creates and deletes topics."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest

from clusterlink_engine.devkit.kafka import KafkaCluster
from tests.support import produce, topics
from tests.support.engine import EngineProcess
from tests.support.equality import assert_becomes_equal
from tests.support.waiting import wait_until
from tests.support.zookeeper import ZooKeeperCluster

pytestmark = pytest.mark.nightly

StartEngine = Callable[..., EngineProcess]


def test_a_destination_works_while_its_controller_moves(
    source_cluster: KafkaCluster, start_engine: StartEngine, log_directory: Path, topic_name: str
) -> None:
    here, names = source_cluster.bootstrap_servers, [f"{topic_name}-{number}" for number in range(9)]
    for name in names:
        topics.create(here, name)
        produce.write(here, name, produce.varied(50))
    with ZooKeeperCluster("3.9.2", 3, name="zookeeper", log_directory=log_directory) as cluster:
        engine = start_engine(cluster.bootstrap_servers, settings={"replication": {"session_ms": 20_000}})
        engine.create_link("link", here)

        def create(name: str) -> None:
            try:
                engine.create_mirror("link", name, replication_factor=2)
            except grpc.RpcError as error:  # A broker has stopped during the request. The engine goes on.
                if "NOT_CONTROLLER" in error.details():
                    raise

        for some in (names[:3], names[3:6], names[6:]):
            controller = cluster.controller()
            engine.create_mirror("link", some[0], replication_factor=2)
            with ThreadPoolExecutor() as pool:
                stopping = pool.submit(controller.stop)
                create(some[1])
                stopping.result()
            engine.create_mirror("link", some[2], replication_factor=2)
            controller.start()
            assert cluster.controller() is not controller
        topics.grow(here, names[0], 3)
        for name in names:
            engine.wait_until_caught_up(name, source_cluster)
            assert_becomes_equal(source_cluster, cluster, name)
        assert "NOT_CONTROLLER" not in engine.run("link", "check", "link").stdout
        topics.delete_records(cluster.bootstrap_servers, names[1], {0: 10})
        wait_until(lambda: engine.state(names[1]) == "DEGRADED", "a reason to rebuild")
        engine.rebuild(names[1])
        engine.wait_until_caught_up(names[1], source_cluster)
        for name in names:
            engine.delete_mirror(name)
            wait_until(lambda name=name: not topics.exists(cluster.bootstrap_servers, name), "the deletion")


def test_a_truncated_source_without_diverging_epochs_is_noticed(
    destination_cluster: KafkaCluster, start_engine: StartEngine, log_directory: Path, topic_name: str
) -> None:
    """The new leader has overwritten the lost offsets before the engine fetches from it."""
    with ZooKeeperCluster("2.4.1", 2, name="unclean", log_directory=log_directory) as cluster:
        here = cluster.bootstrap_servers
        topics.create(here, topic_name, replicas=2, config={"unclean.leader.election.enable": "true"})
        produce.write(here, topic_name, produce.varied(50))
        engine = start_engine(settings={"replication": {"session_ms": 60_000}})
        engine.create_link("link", here)
        engine.create_mirror("link", topic_name)
        first, second = cluster.nodes
        first.stop()  # A clean change of the leader is no loss.
        produce.write(here, topic_name, produce.varied(50, seed=1))
        wait_until(lambda: topics.log_ends(destination_cluster.bootstrap_servers, topic_name) == {0: 100}, "copies")
        with engine.asleep():
            second.stop()
            first.start()
            produce.write(here, topic_name, produce.varied(80, seed=2))
        wait_until(lambda: engine.state(topic_name) == "FAILED", "the mirror topic to fail")
        assert "lost records" in engine.mirror(topic_name).error_message
        assert topics.log_ends(destination_cluster.bootstrap_servers, topic_name) == {0: 100}


def test_a_partition_without_a_leader_does_not_delay_a_new_mirror_topic(
    destination_cluster: KafkaCluster, start_engine: StartEngine, log_directory: Path, topic_name: str
) -> None:
    with ZooKeeperCluster("2.8.2", 2, name="leaderless", log_directory=log_directory) as cluster:
        here, there = cluster.bootstrap_servers, destination_cluster.bootstrap_servers
        topics.create(here, topic_name, partitions=2)
        produce.write(here, topic_name, produce.varied(200, partitions=2))
        topics.delete_records(here, topic_name, {0: 20, 1: 30})
        down = cluster.nodes[topics.leaders(here, topic_name)[1] - 1]
        down.stop()
        wait_until(lambda: topics.leaders(here, topic_name)[1] < 0, "a partition without a leader")
        engine = start_engine()
        engine.create_link("link", here)
        engine.create_mirror("link", topic_name)
        wait_until(lambda: topics.log_ends(there, topic_name) == {0: 100, 1: 0}, "the other partition")
        down.start()
        engine.wait_until_caught_up(topic_name, cluster)
        assert_becomes_equal(cluster, destination_cluster, topic_name, raw=False)
