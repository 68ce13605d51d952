"""What concerns several resources of one run: the order of a destroy, equal warnings, and Ctrl-C."""

import json
import signal

import pytest

from clusterlink_proto import v1
from clusterlink_provider.engine_client import EngineClient
from tests.acceptance.terraform import require_generated_configuration
from tests.support.waiting import wait_until

DESTROY = ("destroy", "-json", "-auto-approve", "-input=false")


def config(engine, names, *, link="", mirror=""):
    return f"""
resource "clusterlink_link" "dr" {{
  name           = "dr"
  remote_cluster = {{ bootstrap_servers = ["{engine.remote_bootstrap}"] }}
  {link}
}}
resource "clusterlink_mirror_topic" "copy" {{
  for_each     = toset({json.dumps(names)})
  link         = clusterlink_link.dr.name
  source_topic = each.key
  {mirror}
}}
"""


def mirrored(engine):
    return sorted(topic.name for topic in EngineClient(engine.endpoint).list_mirror_topics())


@pytest.mark.change
def test_generated_configuration_is_destroyed_in_one_run_or_not_at_all(shell_terraform, engine):
    client, names = EngineClient(engine.endpoint), ["audit", "orders", "payments", "refunds"]
    link = v1.Link(name="dr", remote_cluster=v1.RemoteCluster(bootstrap_servers=[engine.remote_bootstrap]))
    client.create_link(link, token="", seconds=30)
    for name in names:
        engine.create_source_topic(name, is_empty=True)
        client.create_mirror_topic(v1.MirrorTopic(link="dr", source_topic=name), token="", seconds=30)
    engine.wait_until_active()
    targets = {"clusterlink_link.dr": "dr"} | {f"clusterlink_mirror_topic.{name}": f"dr/{name}" for name in names[1:]}
    require_generated_configuration()
    shell_terraform.write("".join(f'import {{\n  to = {to}\n  id = "{found}"\n}}\n' for to, found in targets.items()))
    shell_terraform.run("plan", "-generate-config-out=generated.tf")
    shell_terraform.apply()

    error = shell_terraform.run(*DESTROY, check=False).error("Link cannot be destroyed", "the mirror topic audit.")
    assert "orders" not in error["detail"]
    assert mirrored(engine) == names

    client.delete_mirror_topic("audit", "dr", v1.TOPIC_DISPOSAL_KEEP_TOPIC, seconds=30)
    (warning,) = shell_terraform.run(*DESTROY).diagnostics("warning")
    assert warning["summary"] == "Topic keeps unlimited retention"
    assert "The same applies to 2 other mirror topics" in warning["detail"]
    assert (shell_terraform.state, list(client.list_links())) == ({}, [])


@pytest.mark.nightly
def test_a_destroy_deletes_nothing_if_the_link_has_automatic_mirror_topics(shell_terraform, engine):
    for name in ("orders", "found.events"):
        engine.create_source_topic(name, is_empty=True)
    filters = '[{ name = "found.", pattern_type = "PREFIXED", filter_type = "INCLUDE" }]'
    automatic = f"auto_create_mirror_topics = {{ enable = true, filters = {filters} }}"
    shell_terraform.write(config(engine, ["orders"], link=automatic))
    shell_terraform.apply()
    wait_until(lambda: mirrored(engine) == ["found.events", "orders"], "the automatic mirror topic")
    shell_terraform.run(*DESTROY, check=False).error("Link cannot be destroyed", "the mirror topic found.events.")
    assert mirrored(engine) == ["found.events", "orders"]
    shell_terraform.write(config(engine, ["orders"], link=f'{automatic}\n  on_destroy = "DETACH"'))
    shell_terraform.apply()
    shell_terraform.destroy()


def test_200_equal_warnings_are_one(shell_terraform, engine):
    shell_terraform.write(config(engine, [f"shop.t{number}" for number in range(200)]))
    (warning,) = shell_terraform.plan().diagnostics("warning")
    assert warning["summary"] == "Mirror topic not checked yet"
    assert "The same applies to 199 other mirror topics" in warning["detail"]


@pytest.mark.nightly
def test_without_parallelism_a_warning_stands_twice_but_each_deleted_topic_is_named(shell_terraform, engine):
    names = ["audit", "orders", "payments", "refunds"]
    for name in names:
        engine.create_source_topic(name, is_empty=True)
    shell_terraform.write(config(engine, names, mirror='on_destroy = "DELETE_TOPIC"'))
    _, last = shell_terraform.plan("-parallelism=1").diagnostics("warning")
    assert "not repeated" in last["detail"]
    shell_terraform.apply()
    (warning,) = shell_terraform.plan("-destroy").diagnostics("warning")
    assert all(name in warning["detail"] for name in names)
    warnings = shell_terraform.run(*DESTROY, "-parallelism=1").diagnostics("warning")
    assert sorted(warning["summary"] for warning in warnings) == [f"Topic {name} will be deleted" for name in names]


@pytest.mark.nightly
def test_ctrl_c_ends_an_apply_whose_creates_take_every_thread(shell_terraform, engine):
    shell_terraform.write(config(engine, [f"missing{number}" for number in range(100)]))
    applying = shell_terraform.start("apply", "-json", "-auto-approve", "-parallelism=100")
    # Terraform reports progress after 10 s. The creates wait 30 s for their sources.
    assert any('"type":"apply_progress"' in line for line in applying.stdout)
    applying.send_signal(signal.SIGINT)
    details = [error.get("detail", "") for error in shell_terraform.finish(applying).diagnostics()]
    assert any("interrupted while it waited" in detail for detail in details)
    assert not any("Apply waited" in detail for detail in details)
    assert list(shell_terraform.state) == ["clusterlink_link.dr"]
