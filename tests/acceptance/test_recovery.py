"""An operator follows the runbooks while a pipeline applies the configuration, with a real engine and real clusters."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from clusterlink_engine.devkit.kafka import KafkaCluster
from tests.acceptance.resident import ResidentProvider
from tests.acceptance.terraform import Terraform
from tests.support import cutover, produce, topics
from tests.support.clusters import DESTINATION
from tests.support.engine import EngineProcess

LINK, ORDERS, NEW = "clusterlink_link.dr", "clusterlink_mirror_topic.orders", "clusterlink_mirror_topic.new"
UNDOES = "Apply would undo a change from outside"
BOTH_WAYS, FAILED_OVER = 'mode = "BIDIRECTIONAL"', 'status = "FAILED_OVER"'


def config(primary: KafkaCluster, link: str = "", mirror: str = "") -> str:
    return f"""
resource "clusterlink_link" "dr" {{
  name = "dr"
  remote_cluster = {{
    bootstrap_servers = ["{primary.bootstrap_servers}"]
    cluster_id        = "{primary.cluster_id}"
  }}
  {link}
}}
resource "clusterlink_mirror_topic" "orders" {{
  link         = clusterlink_link.dr.name
  source_topic = "orders"
  {mirror}
}}
"""


@pytest.fixture
def primary(start_cluster: Callable[..., KafkaCluster]) -> KafkaCluster:
    cluster = start_cluster()
    topics.create(cluster.bootstrap_servers, "orders", 2)
    produce.write(cluster.bootstrap_servers, "orders", produce.varied(100, 2))
    return cluster


@pytest.fixture
def standby(start_cluster: Callable[..., KafkaCluster]) -> KafkaCluster:
    return start_cluster(past=DESTINATION)


@pytest.fixture
def process(standby: KafkaCluster, log_directory: Path) -> Iterator[EngineProcess]:
    engine = EngineProcess(standby.bootstrap_servers, log_directory)
    try:
        engine.start()
        yield engine
    finally:
        engine.close()


@pytest.fixture
def pipeline(primary: KafkaCluster, process: EngineProcess, tmp_path: Path, resident: ResidentProvider) -> Terraform:
    """Provide an applied link of the mode DESTINATION, with a mirror topic that has all records."""
    terraform = Terraform(tmp_path / "work", tmp_path / "no-plugins", process.endpoint, resident.reattach)
    terraform.step(config(primary), {LINK: "create", ORDERS: "create"})
    process.wait_until_caught_up("orders", primary)
    return terraform


def fail_over(process: EngineProcess) -> None:
    process.run("mirror", "failover", "--link", "dr", "--all", "--yes")
    cutover.wait_for_state(process, ["orders"], "STOPPED")


def restore(process: EngineProcess, standby: KafkaCluster) -> None:
    process.run("mirror", "truncate-and-restore", "orders", "--link", "dr", "--yes")
    process.wait_until_caught_up("orders", standby)


def reverse(process: EngineProcess, primary: KafkaCluster) -> None:
    process.run("mirror", "reverse-and-start", "orders", "--link", "dr", "--yes", "--direction", "REMOTE_TO_LOCAL")
    process.wait_until_caught_up("orders", primary)


@pytest.mark.change
def test_no_apply_undoes_a_failover_or_its_failback(
    pipeline: Terraform, process: EngineProcess, primary: KafkaCluster, standby: KafkaCluster
) -> None:
    link_id = pipeline.state[LINK]["link_id"]
    fail_over(process)
    pipeline.apply(check=False).error("permanently stopped", FAILED_OVER)
    pipeline.step(config(primary, mirror=FAILED_OVER), {})
    process.run("link", "update", "dr", "--mode", "BIDIRECTIONAL")
    pipeline.apply(check=False).error(UNDOES, BOTH_WAYS)
    process.run("link", "pause", "dr")
    pipeline.refresh()
    pipeline.apply(check=False).error(UNDOES, BOTH_WAYS, "paused = true")
    pipeline.step(config(primary, f"{BOTH_WAYS}\n  paused = true", FAILED_OVER), {LINK: "update"})

    process.run("link", "resume", "dr")
    pipeline.apply(check=False).error(UNDOES, "paused = false")
    pipeline.step(config(primary, BOTH_WAYS, FAILED_OVER), {LINK: "update"})
    restore(process, standby)
    pipeline.apply(check=False).error("Mirror topic was reversed", 'status = "ACTIVE"')
    pipeline.step(config(primary, BOTH_WAYS), {ORDERS: "update"})
    reverse(process, primary)
    pipeline.step(config(primary, BOTH_WAYS), {})
    assert pipeline.state[LINK]["link_id"] == link_id
    process.verify("dr")

    # The next disaster. Its status is written, but never applied.
    pipeline.write(config(primary, BOTH_WAYS, FAILED_OVER))
    fail_over(process)
    restore(process, standby)
    pipeline.apply(check=False).error("Mirror topic was reversed", 'status = "ACTIVE"')
    reverse(process, primary)
    pipeline.apply(check=False).error("Mirror topic was reversed", 'status = "ACTIVE"')
    pipeline.step(config(primary, BOTH_WAYS), {ORDERS: "update"})
    pipeline.step(config(primary, BOTH_WAYS, FAILED_OVER), {ORDERS: "update"})
    pipeline.destroy()


@pytest.mark.nightly
def test_failback_to_a_rebuilt_primary_with_a_topic_of_the_standby(
    pipeline: Terraform,
    process: EngineProcess,
    primary: KafkaCluster,
    standby: KafkaCluster,
    start_cluster: Callable[..., KafkaCluster],
) -> None:
    link_id = pipeline.state[LINK]["link_id"]
    primary.close()
    rebuilt = start_cluster()
    pipeline.write(config(rebuilt))
    pipeline.apply(check=False).error("LINK_FOLLOWS_CLUSTER")
    pipeline.step(config(primary, BOTH_WAYS, FAILED_OVER), {LINK: "update", ORDERS: "update"})
    pipeline.step(config(rebuilt, BOTH_WAYS, FAILED_OVER), {LINK: "update"})
    assert pipeline.state[LINK]["link_id"] == link_id
    restore(process, standby)

    topics.create(standby.bootstrap_servers, "new", 2)
    produce.write(standby.bootstrap_servers, "new", produce.varied(50, 2))
    new = """
resource "clusterlink_mirror_topic" "new" {
  link              = clusterlink_link.dr.name
  source_topic      = "new"
  initial_direction = "LOCAL_TO_REMOTE"
  on_destroy        = "DELETE_TOPIC"
}
"""
    pipeline.step(config(rebuilt, BOTH_WAYS) + new, {ORDERS: "update", NEW: "create"})
    process.wait_until_caught_up("new", standby)
    process.verify("dr")
    pipeline.write(config(rebuilt, BOTH_WAYS))
    (warning,) = pipeline.apply().diagnostics("warning")
    assert f"the topic new on the remote cluster (id {rebuilt.cluster_id})" in warning["detail"]
    assert [topics.exists(one.bootstrap_servers, "new") for one in (standby, rebuilt)] == [True, False]
