"""Configurations that ask for a stopped mirror topic which does not exist: what plan, apply and destroy do."""

import pytest

from clusterlink_proto import v1
from clusterlink_provider.engine_client import EngineClient
from tests.acceptance.terraform import Terraform
from tests.support.fake_engine import FakeEngine

pytestmark = pytest.mark.change


LINK, ORDERS = "clusterlink_link.primary", "clusterlink_mirror_topic.orders"


def config(status: str) -> str:
    return f"""
resource "clusterlink_link" "primary" {{
  name           = "from-primary"
  remote_cluster = {{ bootstrap_servers = ["127.0.0.1:29092"] }}
}}

resource "clusterlink_mirror_topic" "orders" {{
  link         = clusterlink_link.primary.name
  source_topic = "orders"
  status       = "{status}"
}}
"""


def fail_over(terraform: Terraform, engine: FakeEngine) -> None:
    """Apply a link and a mirror topic, then a failover."""
    engine.create_source_topic("orders")
    terraform.step(config("ACTIVE"), {LINK: "create", ORDERS: "create"})
    terraform.step(config("FAILED_OVER"), {ORDERS: "update"})


def test_destroy_can_be_repeated(terraform: Terraform, fake_engine: FakeEngine) -> None:
    """The first destroy often ends in the middle, for example because the link has other mirror topics.

    Terraform plans the configuration before it destroys, so an error in that plan would block the destroy for good.
    """
    fail_over(terraform, fake_engine)
    client = EngineClient(fake_engine.endpoint)
    client.delete_mirror_topic("orders", "from-primary", v1.TOPIC_DISPOSAL_KEEP_TOPIC, seconds=5)
    terraform.destroy()
    assert not fake_engine.links


def test_a_stopped_mirror_topic_is_not_created_again(terraform: Terraform, fake_engine: FakeEngine) -> None:
    fail_over(terraform, fake_engine)
    client = EngineClient(fake_engine.endpoint)
    client.delete_mirror_topic("orders", "from-primary", v1.TOPIC_DISPOSAL_KEEP_TOPIC, seconds=5)
    planned = terraform.plan()
    assert (planned.code, planned.actions) == (2, {ORDERS: "update"})
    (warning,) = planned.diagnostics("warning")
    assert "If it was deleted on purpose, remove the resource." in warning["detail"]
    assert terraform.apply(check=False).error("Mirror topic has vanished", "not created again")["address"] == ORDERS
    assert not fake_engine.topics


def test_a_stopped_mirror_topic_is_not_replaced(terraform: Terraform, fake_engine: FakeEngine) -> None:
    """Apply would destroy it first, and could not create the new one."""
    fail_over(terraform, fake_engine)
    planned = terraform.plan(f"-replace={ORDERS}")
    assert planned.error("Mirror topic does not exist yet", "ACTIVE or PAUSED")["address"] == ORDERS
