"""Another replication factor: the message has the command for Kafka's tool, and the next plan is empty."""

import json
import os
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_provider.engine_client import EngineClient
from tests.acceptance.resident import ResidentProvider
from tests.acceptance.terraform import Terraform
from tests.support import kafka_scripts, produce, topics
from tests.support.clusters import DESTINATION
from tests.support.engine import EngineProcess
from tests.support.waiting import wait_until

ORDERS = "clusterlink_mirror_topic.orders"


def _config(source: KafkaCluster, replicas: int, extra: str = "") -> str:
    return f"""
resource "clusterlink_link" "x" {{
  name           = "link"
  remote_cluster = {{ bootstrap_servers = ["{source.bootstrap_servers}"] }}
}}

resource "clusterlink_mirror_topic" "orders" {{
  link               = clusterlink_link.x.name
  source_topic       = "orders"
  replication_factor = {replicas}
  {extra}
}}
"""


def _command(message: dict[str, Any]) -> str:
    """Return the command of a message."""
    (line,) = [line for line in message["detail"].splitlines() if line.startswith("    ")]
    return str(line).strip()


def _replicas(cluster: KafkaCluster) -> list[int]:
    """Return the number of replicas of each partition, as Kafka reports it."""
    found = topics.admin(cluster.bootstrap_servers).list_topics("orders", timeout=30).topics["orders"].partitions
    return [len(partition.replicas) for _, partition in sorted(found.items())]


@pytest.mark.nightly
def test_the_command_of_the_message_moves_the_replicas(
    source_cluster: KafkaCluster,
    start_cluster: Callable[..., KafkaCluster],
    start_engine: Callable[..., EngineProcess],
    resident: ResidentProvider,
    tmp_path: Path,
) -> None:
    local = start_cluster(nodes=3, past=DESTINATION)
    engine = start_engine(local.bootstrap_servers)
    terraform = Terraform(tmp_path / "work", tmp_path / "no-plugins", engine.endpoint, resident.reattach)
    programs = tmp_path / "bin"
    programs.mkdir()
    kafka_scripts.install(programs)
    environment = {**os.environ, "PATH": f"{programs}:{os.environ['PATH']}"}

    def run(command: str) -> None:
        subprocess.run(["sh", "-c", command], check=True, capture_output=True, env=environment, timeout=120)

    topics.create(source_cluster.bootstrap_servers, "orders", 3)
    try:
        terraform.write(_config(source_cluster, 1))
        terraform.apply()
        engine.wait_until_caught_up("orders", source_cluster)
        terraform.write(_config(source_cluster, 3))
        planned = terraform.plan()
        assert planned.actions == {ORDERS: "update"}
        (warning,) = planned.diagnostics("warning")
        command = _command(warning)
        assert _command(terraform.apply(check=False).error("is 1, and 3 is wanted")) == command
        assert terraform.state[ORDERS]["replication_factor"] == 1
        run(command)
        wait_until(lambda: _replicas(local) == [3, 3, 3], "three replicas")
        terraform.apply()
        terraform.expect_no_changes()

        # The engine does not watch a paused mirror topic, but apply looks at the topic itself.
        terraform.write(_config(source_cluster, 2, 'status = "PAUSED"'))
        run(_command(terraform.apply(check=False).error("is 3, and 2 is wanted")))
        wait_until(lambda: _replicas(local) == [2, 2, 2], "two replicas")
        terraform.apply()
        terraform.expect_no_changes()

        # A create that continues a detached topic does not replace it either.
        terraform.write(_config(source_cluster, 2).partition('resource "clusterlink_mirror_topic"')[0])
        terraform.apply()
        terraform.write(_config(source_cluster, 1))
        assert terraform.plan().actions == {ORDERS: "create"}
        assert _command(terraform.apply(check=False).error("is 2, and 1 is wanted"))
        assert ORDERS not in terraform.state
        terraform.write(_config(source_cluster, 2))
        terraform.apply()
        terraform.expect_no_changes()
    finally:
        topics.delete(source_cluster.bootstrap_servers, "orders")


@pytest.mark.nightly
def test_replicas_that_are_being_moved_are_no_drift(
    source_cluster: KafkaCluster,
    start_cluster: Callable[..., KafkaCluster],
    start_engine: Callable[..., EngineProcess],
    resident: ResidentProvider,
    tmp_path: Path,
) -> None:
    """While Kafka copies a replica to another broker, the metadata have one replica more."""
    local = start_cluster(nodes=3, past=DESTINATION)
    engine = start_engine(local.bootstrap_servers)
    terraform = Terraform(tmp_path / "work", tmp_path / "no-plugins", engine.endpoint, resident.reattach)
    kafka_scripts.install(tmp_path)
    topics.create(source_cluster.bootstrap_servers, "orders")
    try:
        produce.write(source_cluster.bootstrap_servers, "orders", produce.random_bytes(5000))
        terraform.write(_config(source_cluster, 1))
        terraform.apply()
        engine.wait_until_caught_up("orders", source_cluster)
        found = topics.admin(local.bootstrap_servers).list_topics("orders", timeout=30).topics["orders"]
        (here,) = found.partitions[0].replicas
        other = next(node.node_id for node in local.nodes if node.node_id != here)
        plan = tmp_path / "plan.json"
        move = {"topic": "orders", "partition": 0, "replicas": [other]}
        plan.write_text(json.dumps({"version": 1, "partitions": [move]}))
        tool = [str(tmp_path / "kafka-reassign-partitions.sh"), "--bootstrap-server", local.bootstrap_servers]
        # One byte per second, so that it does not end.
        tool += ["--reassignment-json-file", str(plan), "--execute", "--throttle", "1"]
        subprocess.run(tool, check=True, capture_output=True, timeout=120)
        wait_until(lambda: _replicas(local) == [2], "the move to begin")
        topic = EngineClient(engine.endpoint).get_mirror_topic("orders")
        assert topic is not None
        EngineClient(engine.endpoint).update_mirror_topic(topic, ["replication_factor"], seconds=30)
        terraform.expect_no_changes()
        assert _replicas(local) == [2], "the move ended, so this shows nothing"
    finally:
        topics.delete(source_cluster.bootstrap_servers, "orders")
