"""Creating, changing, importing, replacing and destroying links and mirror topics, and drift."""

import json
import re
from pathlib import Path

import pytest

from clusterlink_proto import v1
from clusterlink_provider.engine_client import EngineClient
from tests.acceptance.engine import Engine, RealEngine
from tests.acceptance.terraform import Terraform, blamed, require_generated_configuration
from tests.support.stops import stop_mirror_topic
from tests.support.waiting import wait_until

LINK = "clusterlink_link.primary"
ORDERS = "clusterlink_mirror_topic.orders"
KEEP = v1.TOPIC_DISPOSAL_KEEP_TOPIC


def link(engine: Engine, extra: str = "", *, name: str = "from-primary") -> str:
    return f"""
resource "clusterlink_link" "primary" {{
  name           = "{name}"
  remote_cluster = {{ bootstrap_servers = ["{engine.remote_bootstrap}"] }}
  {extra}
}}
"""


def mirror(extra: str = "", *, source: str = "orders") -> str:
    return f"""
resource "clusterlink_mirror_topic" "orders" {{
  link         = clusterlink_link.primary.name
  source_topic = "{source}"
  {extra}
}}
"""


@pytest.fixture
def applied(terraform: Terraform, engine: Engine) -> Terraform:
    """Provide a link with a mirror topic, applied."""
    engine.create_source_topic("orders", 3)
    terraform.step(link(engine) + mirror(), {LINK: "create", ORDERS: "create"})
    return terraform


@pytest.fixture
def active(applied: Terraform, engine: RealEngine) -> Terraform:
    """Provide the same when the mirror topic is no longer SEEDING, and the state says so."""
    engine.wait_until_active()
    applied.refresh()
    return applied


def test_create_and_destroy(applied: Terraform, client: EngineClient) -> None:
    topic, made = applied.state[ORDERS], applied.state[LINK]
    assert topic["id"] == "from-primary/orders"
    assert (topic["name"], topic["status"], topic["partitions"]) == ("orders", "ACTIVE", 3)
    assert made["id"] == "from-primary"
    assert made["remote_cluster"]["cluster_id"]
    assert made["topic_config_sync"]["interval_ms"] == 5000
    applied.destroy()
    assert client.get_mirror_topic("orders") is None
    assert client.get_link("from-primary") is None


def test_update_in_place(applied: Terraform, engine: Engine, client: EngineClient) -> None:
    changed_link = link(
        engine,
        """
  paused            = true
  topic_config_sync = { interval_ms = 7000, include = ["retention.ms"] }
  config            = { "replica.fetch.max.bytes" = "5242880", "cluster.link.io.max.bytes.per.second" = "20000000" }
""",
    )
    changed = changed_link + mirror('status = "PAUSED"\n  config = { "min.insync.replicas" = "1" }')
    link_id = applied.state[LINK]["link_id"]
    applied.step(changed, {LINK: "update", ORDERS: "update"})
    made, topic = client.get_link("from-primary"), client.get_mirror_topic("orders")
    assert made is not None
    assert topic is not None
    assert made.link_id == link_id
    assert (made.paused, made.topic_config_sync.interval_ms) == (True, 7000)
    assert list(made.topic_config_sync.include) == ["retention.ms"]
    assert dict(made.config) == {
        "replica.fetch.max.bytes": "5242880",
        "cluster.link.io.max.bytes.per.second": "20000000",
    }
    assert (topic.paused, dict(topic.config)) == (True, {"min.insync.replicas": "1"})
    # Removed attributes return to their defaults. Remove the mirror topic's setting first, because
    # the link will own it.
    applied.step(changed_link + mirror(), {ORDERS: "update"})
    applied.step(link(engine) + mirror(), {LINK: "update"})
    made, topic = client.get_link("from-primary"), client.get_mirror_topic("orders")
    assert made is not None
    assert topic is not None
    assert (made.paused, made.topic_config_sync.interval_ms, dict(made.config)) == (False, 5000, {})
    assert list(made.topic_config_sync.include) != ["retention.ms"]
    assert (topic.paused, dict(topic.config)) == (False, {})


def test_only_terraform_side_settings_change(applied: Terraform, engine: Engine) -> None:
    extra = 'timeouts = { create = "1m" }'
    applied.step(
        link(engine, extra) + mirror(f'on_destroy = "DELETE_TOPIC"\n{extra}'), {LINK: "update", ORDERS: "update"}
    )


def test_consumer_offset_sync_is_changed_in_place(terraform: Terraform, engine: Engine, client: EngineClient) -> None:
    def sync(filters: str, more: str = "") -> str:
        return link(engine, f"consumer_offset_sync = {{ enable = true, group_filters = [{filters}] {more} }}")

    every = '{ name = "*", pattern_type = "LITERAL", filter_type = "INCLUDE" }'
    but = '{ name = "tmp-", pattern_type = "PREFIXED", filter_type = "EXCLUDE" }'
    terraform.step(sync(every), {LINK: "create"})
    assert terraform.state[LINK]["consumer_offset_sync"]["interval_ms"] == 30000
    terraform.step(sync(f"{but}, {every}"), {LINK: "update"})
    terraform.step(sync(f"{every}, {but}", ", interval_ms = 30000"), {})
    made = client.get_link("from-primary")
    assert made is not None
    assert {(entry.name, entry.filter_type) for entry in made.consumer_offset_sync.group_filters} == {
        ("*", "INCLUDE"),
        ("tmp-", "EXCLUDE"),
    }
    made.consumer_offset_sync.enable = False
    client.update_link(made, ["consumer_offset_sync"], seconds=30)
    assert terraform.plan().code == 2  # drift
    terraform.step(link(engine), {LINK: "update"})
    made = client.get_link("from-primary")
    assert made is not None
    assert (made.consumer_offset_sync.enable, len(made.consumer_offset_sync.group_filters)) == (True, 0)
    terraform.step(link(engine, "consumer_offset_sync = { enable = false }"), {LINK: "update"})
    terraform.step(link(engine), {LINK: "update"})
    assert terraform.state[LINK]["consumer_offset_sync"]["enable"] is True

    # A provider from the time when false was the default has not noted whether the configuration sets it.
    terraform.step(link(engine, "consumer_offset_sync = { enable = false }"), {LINK: "update"})
    file = terraform.directory / "terraform.tfstate"
    state = json.loads(file.read_text())
    del state["resources"][0]["instances"][0]["private"]
    file.write_text(json.dumps(state))
    terraform.step(link(engine), {})


def test_acls_and_automatic_mirror_topics_are_changed_in_place(
    terraform: Terraform, engine: Engine, client: EngineClient
) -> None:
    acl = (
        '{ resource_type = "TOPIC", resource_name = "orders", pattern_type = "ANY", principal = "", host = "*", '
        'operation = "READ", permission_type = "ANY" }'
    )
    include = '{ name = "made-up-", pattern_type = "PREFIXED", filter_type = "INCLUDE" }'
    both = f"""
  acl_sync                  = {{ enable = true, filters = [{acl}] }}
  auto_create_mirror_topics = {{ enable = true, filters = [{include}] }}
"""
    terraform.step(link(engine), {LINK: "create"})
    terraform.step(link(engine, both), {LINK: "update"})
    made = client.get_link("from-primary")
    assert made is not None
    assert (made.acl_sync.enable, made.acl_sync.interval_ms) == (True, 5000)
    assert [(entry.resource_name, entry.operation) for entry in made.acl_sync.filters] == [("orders", "READ")]
    assert [entry.name for entry in made.auto_create_mirror_topics.filters] == ["made-up-"]
    made.auto_create_mirror_topics.enable = False
    client.update_link(made, ["auto_create_mirror_topics"], seconds=30)
    assert terraform.plan().code == 2  # drift
    terraform.step(link(engine), {LINK: "update"})
    made = client.get_link("from-primary")
    assert made is not None
    assert (made.acl_sync.enable, len(made.acl_sync.filters)) == (False, 0)
    assert len(made.auto_create_mirror_topics.filters) == 0


def test_set_order_and_equivalent_values_cause_no_change(terraform: Terraform, engine: Engine) -> None:
    extra = 'topic_config_sync = { include = ["retention.ms", "segment.bytes"] }'
    terraform.step(link(engine, extra), {LINK: "create"})
    terraform.step(
        link(engine, 'topic_config_sync = { include = ["segment.bytes", "retention.ms"], interval_ms = 5000 }'), {}
    )


def test_prefix_gives_the_name(terraform: Terraform, engine: Engine) -> None:
    engine.create_source_topic("orders")
    terraform.write(link(engine, 'topic_prefix = "primary."') + mirror())
    planned = terraform.plan("-out=check.tfplan")
    assert planned.code == 2
    assert '"primary.orders"' in terraform.run("show", "-no-color", "check.tfplan").output
    terraform.step(link(engine, 'topic_prefix = "primary."') + mirror(), {LINK: "create", ORDERS: "create"})
    assert terraform.state[ORDERS]["id"] == "from-primary/primary.orders"
    # A new prefix needs a new link, and gives new names to its mirror topics.
    terraform.step(link(engine, 'topic_prefix = "p2."') + mirror(), {LINK: "replace", ORDERS: "replace"})
    assert terraform.state[ORDERS]["name"] == "p2.orders"


def test_replacement_names_the_attribute(active: Terraform, engine: Engine) -> None:
    engine.create_source_topic("payments")
    active.write(link(engine) + mirror(source="payments"))
    assert active.replace_paths(ORDERS) == [["name"], ["source_topic"]]
    active.step(link(engine) + mirror(source="payments"), {ORDERS: "replace"})
    active.step(link(engine, name="other") + mirror(source="payments"), {LINK: "replace", ORDERS: "replace"})
    assert active.state[ORDERS]["id"] == "other/payments"


def test_forced_replacement(active: Terraform) -> None:
    assert active.apply(f"-replace={ORDERS}").code == 0
    active.expect_no_changes()


def test_drift_paused(applied: Terraform, client: EngineClient) -> None:
    client.set_mirror_topic_paused("orders", "from-primary", True, seconds=30)
    planned = applied.plan()
    assert (planned.code, planned.actions) == (2, {ORDERS: "update"})
    assert '"PAUSED" -> "ACTIVE"' in applied.run("plan", "-no-color").output
    applied.apply()
    applied.expect_no_changes()
    topic = client.get_mirror_topic("orders")
    assert topic is not None
    assert not topic.paused


def test_drift_link_changed(applied: Terraform, client: EngineClient) -> None:
    client.set_link_paused("from-primary", True, seconds=30)
    made = client.get_link("from-primary")
    assert made is not None
    made.topic_config_sync.interval_ms = 9000
    client.update_link(made, ["topic_config_sync"], seconds=30)
    planned = applied.plan()
    assert (planned.code, planned.actions) == (2, {LINK: "update"})
    applied.apply()
    applied.expect_no_changes()


def test_drift_deleted(active: Terraform, client: EngineClient) -> None:
    client.delete_mirror_topic("orders", "from-primary", KEEP, seconds=60)
    planned = active.plan()
    assert (planned.code, planned.actions) == (2, {ORDERS: "create"})
    active.apply()
    active.expect_no_changes()


def test_drift_failed(applied: Terraform, engine: Engine) -> None:
    engine.fail_mirror_topic("orders")
    planned = applied.plan()
    assert (planned.code, planned.actions) == (2, {ORDERS: "update"})
    assert "FOREIGN_WRITE" in planned.diagnostics("warning")[0]["detail"]
    assert '"FAILED" -> "ACTIVE"' in applied.run("plan", "-no-color").output
    refused = applied.apply(check=False)
    assert refused.code == 1
    assert refused.error("has failed", "FOREIGN_WRITE")["address"] == ORDERS
    assert applied.state[ORDERS]["status"] == "FAILED"
    assert "FOREIGN_WRITE" in applied.state[ORDERS]["error"]


def test_failed_mirror_topic_is_replaced(applied: Terraform, engine: Engine) -> None:
    """The usual steps for any resource work: delete with data, then replace.

    `on_destroy` is stored although apply fails.
    """
    engine.fail_mirror_topic("orders")
    applied.write(link(engine) + mirror('on_destroy = "DELETE_TOPIC"'))
    assert "mirror repair --differences recopy" in applied.apply(check=False).error("has failed")["detail"]
    assert applied.state[ORDERS]["on_destroy"] == "DELETE_TOPIC"
    applied.apply(f"-replace={ORDERS}")
    assert applied.state[ORDERS]["status"] == "ACTIVE"
    applied.expect_no_changes()


def test_import_command(active: Terraform) -> None:
    before = active.state
    for address, identifier in ((ORDERS, "from-primary/orders"), (LINK, "from-primary")):
        active.run("state", "rm", address)
        active.run("import", "-input=false", address, identifier)
    assert active.state == before
    active.expect_no_changes()


def test_import_of_a_wrong_id(terraform: Terraform, engine: Engine) -> None:
    terraform.write(link(engine) + mirror())
    for address, identifier, word in (
        (ORDERS, "orders", "Expected"),
        (ORDERS, "from-primary/nothing", "non-existent"),
        (LINK, "a/b", "Expected"),
        (LINK, "nothing", "non-existent"),
    ):
        result = terraform.run("import", "-no-color", "-input=false", address, identifier, check=False)
        assert result.code == 1
        assert word in result.output
    assert terraform.state == {}


def test_import_block_with_generated_configuration(applied: Terraform, engine: Engine, tmp_path: Path) -> None:
    require_generated_configuration()
    fresh = Terraform(tmp_path / "fresh", Path(), engine.endpoint)
    fresh.environment = applied.environment
    blocks = f"""
import {{
  to = {LINK}
  id = "from-primary"
}}
import {{
  to = {ORDERS}
  id = "from-primary/orders"
}}
"""
    fresh.write(blocks)
    fresh.run("plan", "-input=false", "-generate-config-out=generated.tf")
    generated = (fresh.directory / "generated.tf").read_text()
    assert re.search(r'source_topic\s+= "orders"', generated)
    planned = fresh.plan()
    assert planned.actions == {LINK: "import", ORDERS: "import"}, planned.output
    fresh.apply()
    fresh.expect_no_changes()


def test_destroying_a_link_with_live_mirror_topics(applied: Terraform, engine: Engine, client: EngineClient) -> None:
    applied.run("state", "rm", ORDERS)
    # The plan takes a mirror topic that Terraform has created for one that it destroys too.
    client.delete_mirror_topic("orders", "from-primary", KEEP, seconds=60)
    client.create_mirror_topic(v1.MirrorTopic(link="from-primary", source_topic="orders"), token="", seconds=60)
    applied.write(link(engine))
    planned = applied.plan("-destroy")
    assert "live mirror topics" in planned.diagnostics("warning")[0]["summary"]
    refused = applied.run("destroy", "-json", "-auto-approve", check=False)
    assert refused.code == 1
    assert refused.error("Cannot delete the link from-primary")
    assert LINK in applied.state
    client.delete_mirror_topic("orders", "from-primary", KEEP, seconds=60)
    applied.destroy()


def test_gone_objects_are_destroyed_without_error(applied: Terraform, client: EngineClient) -> None:
    client.delete_mirror_topic("orders", "from-primary", KEEP, seconds=60)
    client.delete_link("from-primary", seconds=60)
    applied.run("destroy", "-auto-approve", "-refresh=false", "-input=false")
    assert applied.state == {}


def test_data_sources(applied: Terraform, engine: Engine) -> None:
    data = """
data "clusterlink_engine" "this" {}
data "clusterlink_mirror_topic" "orders" {
  link = clusterlink_link.primary.name
  name = clusterlink_mirror_topic.orders.name
}
output "limit" { value = data.clusterlink_engine.this.max_links }
"""
    applied.write(link(engine) + mirror() + data)
    applied.apply()
    applied.expect_no_changes()
    state = applied.state
    assert state["data.clusterlink_engine.this"]["max_links"] == 10
    assert len(state["data.clusterlink_mirror_topic.orders"]["partitions"]) == 3


def test_automatic_mirror_topics_are_listed_and_imported(
    terraform: Terraform, engine: Engine, client: EngineClient
) -> None:
    engine.create_source_topic("auto-orders")
    automatic = """
  config                    = { "metadata.max.age.ms" = "500" }
  auto_create_mirror_topics = {
    enable  = true
    filters = [{ name = "auto-", pattern_type = "PREFIXED", filter_type = "INCLUDE" }]
  }
"""
    terraform.step(link(engine, automatic), {LINK: "create"})
    wait_until(lambda: client.get_mirror_topic("auto-orders"), "the link to make the mirror topic")
    imported = """
data "clusterlink_mirror_topics" "all" {}
locals {
  automatic = { for topic in data.clusterlink_mirror_topics.all.mirror_topics : topic.name => topic if topic.automatic }
}
import {
  for_each = local.automatic
  to       = clusterlink_mirror_topic.automatic[each.key]
  id       = each.value.id
}
resource "clusterlink_mirror_topic" "automatic" {
  for_each     = local.automatic
  link         = each.value.link
  source_topic = each.value.source_topic
}
"""
    terraform.step(link(engine, automatic) + imported, {'clusterlink_mirror_topic.automatic["auto-orders"]': "import"})


def test_a_source_topic_may_appear_during_apply(terraform: Terraform, engine: RealEngine, client: EngineClient) -> None:
    """Terraform does not know that something else in the run creates the topic, so apply waits for it."""
    terraform.write(link(engine) + mirror())
    planned = terraform.plan()
    assert planned.code == 2
    (unchecked,) = planned.diagnostics("warning")
    assert unchecked["summary"] == "Mirror topic not checked yet"
    assert blamed(unchecked) == "link         = clusterlink_link.primary.name"
    arguments = ("apply", "-json", "-auto-approve", "-input=false")
    process = terraform.start(*arguments)
    wait_until(lambda: client.get_link("from-primary") is not None, "the link")
    engine.create_source_topic("orders", is_empty=True)
    assert terraform.finish(process, arguments).code == 0
    terraform.expect_no_changes()


def test_the_plan_suggests_a_similar_source_topic(terraform: Terraform, engine: RealEngine) -> None:
    engine.create_source_topic("order", is_empty=True)
    terraform.write(link(engine))
    terraform.apply()
    terraform.write(link(engine) + mirror())
    (warning,) = terraform.plan().diagnostics("warning")
    assert warning["summary"] == "Source topic does not exist yet"
    assert 'Did you mean "order"?' in warning["detail"]


def test_wrong_remote_cluster(terraform: Terraform, engine: Engine, client: EngineClient) -> None:
    # Plan already detects another cluster.
    another = f'{{ bootstrap_servers = ["{engine.remote_bootstrap}"], cluster_id = "another" }}'
    for remote, title, word in (
        (another, "Wrong remote cluster", "another was expected"),
        ('{ bootstrap_servers = ["127.0.0.1:1"] }', "Cannot create the link a", "127.0.0.1:1"),
    ):
        terraform.write(f'resource "clusterlink_link" "primary" {{\n  name = "a"\n  remote_cluster = {remote}\n}}\n')
        result = terraform.apply(check=False)
        error = result.error(title, word)
        assert "bootstrap_servers" in blamed(error)
        assert terraform.state == {}
        assert client.get_link("a") is None


def test_other_bootstrap_servers_in_place(applied: Terraform, engine: Engine) -> None:
    """A second address of the same cluster does not change the cluster id."""
    other = engine.remote_bootstrap.replace("127.0.0.1", "localhost")
    changed = link(engine).replace(f'["{engine.remote_bootstrap}"]', f'["{engine.remote_bootstrap}", "{other}"]')
    applied.step(changed + mirror(), {LINK: "update"})


def test_another_cluster_id_is_refused_while_a_mirror_topic_is_live(applied: Terraform, engine: Engine) -> None:
    before = applied.state[LINK]
    applied.write(link(engine).replace('"]', '"], cluster_id = "another"') + mirror())
    refused = applied.apply(check=False)
    assert refused.actions == {LINK: "update"}
    assert "Link cannot get another cluster yet" in [one["summary"] for one in refused.diagnostics("warning")]
    assert refused.error("LINK_FOLLOWS_CLUSTER")["address"] == LINK
    assert applied.state[LINK]["remote_cluster"] == before["remote_cluster"]


def test_a_source_topic_can_be_paused_from_the_start(
    terraform: Terraform, engine: Engine, client: EngineClient
) -> None:
    engine.create_source_topic("orders")
    config = link(engine, "paused = true") + mirror('status = "PAUSED"')
    terraform.step(config, {LINK: "create", ORDERS: "create"})
    topic = client.get_mirror_topic("orders")
    assert topic is not None
    assert topic.paused


def test_promote_warns_and_cannot_be_undone(active: Terraform, engine: Engine, client: EngineClient) -> None:
    promoted = link(engine) + mirror('status = "PROMOTED"')
    active.write(promoted)
    planned = active.plan()
    assert planned.code == 2
    assert planned.diagnostics("warning")[0]["summary"] == "Terraform cannot undo this"
    active.step(promoted, {ORDERS: "update"})
    assert (active.state[ORDERS]["status"], active.state[ORDERS]["observed_status"]) == ("PROMOTED", "STOPPED")
    # The configuration asks for something impossible, so nothing may change.
    active.write(link(engine) + mirror())
    planned = active.plan()
    assert planned.code == 1
    refused = planned.error("permanently stopped", "Terraform cannot turn it back into a mirror topic")
    assert refused["address"] == ORDERS
    active.step(promoted, {})
    active.destroy()
    assert client.get_mirror_topic("orders") is None


def test_a_failover_by_an_operator_is_drift_and_its_status_ends_it(
    active: Terraform, engine: Engine, client: EngineClient
) -> None:
    stop_mirror_topic(client, "orders", "from-primary", v1.MIRROR_TOPIC_STOP_FAILOVER, seconds=30)
    planned = active.plan()
    assert (planned.code, planned.actions) == (2, {ORDERS: "update"})
    assert "Apply will refuse" in planned.diagnostics("warning")[0]["detail"]
    refused = active.apply(check=False)
    assert refused.code == 1
    assert (
        refused.error("permanently stopped", "Terraform cannot turn it back into a mirror topic")["address"] == ORDERS
    )
    assert active.plan().code == 2  # still a warning, because the configuration has not changed
    active.write(link(engine) + mirror('status = "PAUSED"'))
    assert active.plan().error("permanently stopped", "cannot become PAUSED")["address"] == ORDERS
    active.step(link(engine) + mirror('status = "FAILED_OVER"'), {})


def test_a_mirror_topic_cannot_begin_as_a_stopped_one(terraform: Terraform, engine: Engine) -> None:
    engine.create_source_topic("orders")
    terraform.write(link(engine) + mirror('status = "FAILED_OVER"'))
    planned = terraform.plan()
    assert planned.code == 1
    assert planned.error("Mirror topic does not exist yet", "ACTIVE or PAUSED")
