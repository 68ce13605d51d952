"""A link to a cluster that refuses connections: plan warns, and apply fails with the same address."""

from collections.abc import Callable

import pytest

from clusterlink_engine.devkit import ports
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.devkit.settings import Listener
from tests.acceptance.terraform import Terraform, blamed

LINK = "clusterlink_link.x"
CONFIG = """
resource "clusterlink_link" "x" {
  name           = "a"
  remote_cluster = {
    bootstrap_servers = ["%s"]
  }
}
"""


@pytest.mark.change
def test_unreachable_advertised_brokers(terraform: Terraform, start_cluster: Callable[..., KafkaCluster]) -> None:
    nowhere = f"127.0.0.1:{ports.free_port()}"
    cluster = start_cluster(listeners={"FAR": Listener("PLAINTEXT", advertised=nowhere)})
    terraform.write(CONFIG % cluster.servers("FAR"))
    planned = terraform.plan()
    assert planned.actions == {LINK: "create"}
    [warning] = planned.diagnostics("warning")
    assert warning["summary"] == "Link cannot be created yet"
    assert f"broker {cluster.nodes[0].node_id} is advertised at {nowhere}" in warning["detail"]
    assert blamed(warning).startswith("bootstrap_servers")
    refused = terraform.apply(check=False)
    assert refused.error(
        "Cannot create the link a",
        f"broker {cluster.nodes[0].node_id} is advertised at {nowhere}",
        "advertised.listeners",
    )
    assert terraform.state == {}
    terraform.step(CONFIG % cluster.bootstrap_servers, {LINK: "create"})


def test_local_cluster_as_remote_cluster_and_unreachable_source(
    terraform: Terraform, destination_cluster: KafkaCluster
) -> None:
    terraform.write(CONFIG % destination_cluster.bootstrap_servers)
    refused = terraform.plan().error("Wrong remote cluster", "is the local cluster itself")
    assert blamed(refused).startswith("bootstrap_servers")
    terraform.write(CONFIG % f"127.0.0.1:{ports.free_port()}")
    planned = terraform.plan()
    assert planned.actions == {LINK: "create"}
    assert [warning["summary"] for warning in planned.diagnostics("warning")] == ["Link cannot be created yet"]


@pytest.mark.nightly
def test_a_new_connection_of_a_link_is_checked(
    terraform: Terraform, source_cluster: KafkaCluster, destination_cluster: KafkaCluster
) -> None:
    terraform.step(CONFIG % source_cluster.bootstrap_servers, {LINK: "create"})
    terraform.write(CONFIG % destination_cluster.bootstrap_servers)
    assert terraform.plan().error("Wrong remote cluster", source_cluster.cluster_id)
    terraform.write(CONFIG % f"127.0.0.1:{ports.free_port()}")
    planned = terraform.plan()
    assert planned.actions == {LINK: "update"}
    assert [warning["summary"] for warning in planned.diagnostics("warning")] == ["Link cannot be changed yet"]
    later = f'resource "terraform_data" "later" {{ input = "{source_cluster.bootstrap_servers}" }}'
    terraform.write(CONFIG % "${terraform_data.later.output}" + later)
    assert [warning["summary"] for warning in terraform.plan().diagnostics("warning")] == ["Link not checked"]
