"""Terraform lets existing topics continue: after a lost state topic, a stray write and a drill."""

import pytest

from tests.acceptance.terraform import Terraform
from tests.acceptance.test_actions import action, invoke
from tests.support import produce, topics
from tests.support.cutover import wait_for_state
from tests.support.ranges import assert_differ_as_stored, stored
from tests.support.waiting import wait_until

pytestmark = pytest.mark.nightly

_LINK, _TOPIC = "clusterlink_link.home", "clusterlink_mirror_topic.it"


def test_a_topic_continues_in_each_use(
    source_cluster, destination_cluster, start_engine, topic_name, tmp_path, resident, binary
):
    old, new, name, engine = source_cluster, destination_cluster, topic_name, start_engine()
    terraform = Terraform(tmp_path / "work", tmp_path / "no-plugins", engine.endpoint, resident.reattach, binary)

    def config(extra=""):
        return f"""
resource "clusterlink_link" "home" {{
  name           = "home"
  remote_cluster = {{ bootstrap_servers = ["{old.bootstrap_servers}"] }}
}}
resource "clusterlink_mirror_topic" "it" {{
  link         = clusterlink_link.home.name
  source_topic = "{name}"
  {extra}
}}
"""

    def write(cluster, count):
        produce.write(cluster.bootstrap_servers, name, produce.random_bytes(count, 100, 1, count))

    topics.create(old.bootstrap_servers, name)
    write(old, 100)
    terraform.step(config(), {_LINK: "create", _TOPIC: "create"})
    engine.wait_until_caught_up(name, old)
    topic_id = engine.mirror(name).topic_id

    engine.stop()
    topics.delete(new.bootstrap_servers, engine.state_topic)
    engine.start()
    write(old, 5)
    terraform.write(config("adopt = true"))
    terraform.apply()
    assert assert_differ_as_stored(engine, old, new, name) == []
    terraform.expect_no_changes()

    write(new, 1)
    wait_for_state(engine, [name], "FAILED")
    write(old, 6)
    repairing = config('on_failed = "REPAIR"')
    terraform.step(repairing, {_TOPIC: "update"})
    assert len(assert_differ_as_stored(engine, old, new, name)) == 1
    write(new, 2)
    wait_until(lambda: len(stored(engine, name)) == 2, "a repair without a person")
    write(old, 7)
    terraform.expect_no_changes()

    terraform.write(repairing + action("repair", differences="trim") + action("failover") + action("undo_failover"))
    invoke(terraform, "repair")
    assert assert_differ_as_stored(engine, old, new, name) == []
    invoke(terraform, "failover")
    write(old, 8)
    assert "continues where it is" in invoke(terraform, "undo_failover").output
    assert (assert_differ_as_stored(engine, old, new, name), engine.mirror(name).topic_id) == ([], topic_id)
    terraform.step(repairing, {_TOPIC: "update"})  # It records that the failover is over.
