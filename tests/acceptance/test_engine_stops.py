"""An engine that ends during a create.

The same apply continues with the restarted engine, or a later one finds the object.
"""

from collections.abc import Callable
from pathlib import Path

import pytest

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_provider.engine_client import EngineClient
from tests.acceptance.resident import ResidentProvider
from tests.acceptance.terraform import Terraform
from tests.support import produce, topics
from tests.support.engine import EngineProcess
from tests.support.equality import assert_becomes_equal
from tests.support.points import around, in_part
from tests.support.waiting import wait_until

APPLY = ("apply", "-json", "-auto-approve", "-input=false")
LINK = "clusterlink_link.x"


@pytest.fixture
def own_engine(start_engine: Callable[..., EngineProcess]) -> EngineProcess:
    """Provide an engine for this test only."""
    return start_engine()


@pytest.fixture
def own_terraform(tmp_path: Path, own_engine: EngineProcess, resident: ResidentProvider) -> Terraform:
    """Provide Terraform for this engine."""
    return Terraform(tmp_path / "work", tmp_path / "no-plugins", own_engine.endpoint, resident.reattach)


@pytest.fixture
def link(source_cluster: KafkaCluster) -> str:
    return f"""
resource "clusterlink_link" "x" {{
  name           = "link"
  remote_cluster = {{ bootstrap_servers = ["{source_cluster.bootstrap_servers}"] }}
}}
"""


def mirrors(*names: str, extra: str = "") -> str:
    listed = ", ".join(f'"{name}"' for name in names)
    return f"""
resource "clusterlink_mirror_topic" "x" {{
  for_each     = toset([{listed}])
  link         = clusterlink_link.x.name
  source_topic = each.key
  {extra}
}}
"""


@pytest.mark.parametrize("point", in_part(around("producer_id", "write")))
def test_apply_completes_a_link_although_the_engine_restarts(
    own_engine: EngineProcess, own_terraform: Terraform, link: str, point: str
) -> None:
    own_terraform.write(link)
    own_engine.crash_at(point)
    process = own_terraform.start(*APPLY)
    own_engine.wait()
    own_engine.start()
    result = own_terraform.finish(process)
    assert result.code == 0, result.output
    assert "tainted" not in own_terraform.state[LINK]
    own_terraform.expect_no_changes()


@pytest.mark.parametrize("point", in_part(around("write", "create_topic", "write:2"), "create_topic:1:after"))
def test_apply_completes_a_mirror_topic_although_the_engine_restarts(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    own_engine: EngineProcess,
    own_terraform: Terraform,
    link: str,
    topic_name: str,
    point: str,
) -> None:
    topics.create(source_cluster.bootstrap_servers, topic_name, partitions=2)
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(100, partitions=2))
    own_terraform.write(link)
    own_terraform.apply()
    own_engine.crash_at(point)
    own_terraform.write(link + mirrors(topic_name))
    process = own_terraform.start(*APPLY)
    own_engine.wait()
    own_engine.start()
    result = own_terraform.finish(process)
    assert result.code == 0, result.output
    own_terraform.expect_no_changes()
    assert_becomes_equal(source_cluster, destination_cluster, topic_name)


@pytest.mark.nightly
def test_next_apply_replaces_a_mirror_topic_that_was_created_after_a_timeout(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    own_engine: EngineProcess,
    own_terraform: Terraform,
    link: str,
    topic_name: str,
) -> None:
    """The provider cannot know whether the mirror topic exists.

    The state contains it as tainted, and the next apply replaces it.
    """
    topics.create(source_cluster.bootstrap_servers, topic_name)
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(100))
    own_terraform.write(link)
    own_terraform.apply()
    own_engine.crash_at("write:1:after")
    own_terraform.write(link + mirrors(topic_name, extra='timeouts = { create = "4s" }'))
    result = own_terraform.apply(check=False)
    assert result.code == 1
    assert result.error("Cannot reach the engine", own_engine.endpoint)
    own_engine.wait()
    own_engine.start()
    wait_until(lambda: own_engine.state(topic_name) == "ACTIVE", "the engine to finish")
    address = f'clusterlink_mirror_topic.x["{topic_name}"]'
    assert own_terraform.state[address]["tainted"]
    own_terraform.apply()
    assert "tainted" not in own_terraform.state[address]
    own_terraform.expect_no_changes()
    assert_becomes_equal(source_cluster, destination_cluster, topic_name)


@pytest.mark.nightly
def test_restarting_the_engine_during_apply_loses_nothing(
    source_cluster: KafkaCluster, own_engine: EngineProcess, own_terraform: Terraform, link: str, topic_name: str
) -> None:
    """After SIGTERM, the engine finishes the requests in progress.

    Its next process receives the others.
    """
    names = [f"{topic_name}-{number}" for number in range(4)]
    for name in names:
        topics.create(source_cluster.bootstrap_servers, name)
    own_terraform.write(link + mirrors(*names))
    client = EngineClient(own_engine.endpoint)
    process = own_terraform.start(*APPLY, "-parallelism=1")
    wait_until(lambda: list(client.list_mirror_topics()), "the first mirror topic")
    own_engine.stop()
    own_engine.start()
    result = own_terraform.finish(process)
    assert result.code == 0, result.output
    own_terraform.expect_no_changes()
    assert sorted(topic.name for topic in client.list_mirror_topics()) == names
