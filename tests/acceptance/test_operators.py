"""With `failover_managed_by = "OPERATORS"`, a pipeline keeps applying one configuration while operators do their work."""

import json

import pytest

from tests.acceptance.terraform import Terraform
from tests.acceptance.test_recovery import primary, process, standby  # noqa: F401 - fixtures
from tests.support import cutover, produce, topics
from tests.support.waiting import wait_until

OPERATORS = '  failover_managed_by = "OPERATORS"\n'
LINK, CHANGED = "clusterlink_link.dr", "Operators have changed the link dr"
POSTPONED = "New mirror topics of the link dr are postponed"


def copy(name):
    return f'clusterlink_mirror_topic.copy["{name}"]'


def config(servers, names, link="", mirror=""):
    return f"""
resource "clusterlink_link" "dr" {{
  name           = "dr"
  remote_cluster = {{ bootstrap_servers = ["{servers}"] }}
  {link}
}}
resource "clusterlink_mirror_topic" "copy" {{
  for_each     = toset({json.dumps(names)})
  link         = clusterlink_link.dr.name
  source_topic = each.key
  {mirror}
}}
"""


def titles(run):
    return sorted(warning["summary"] for warning in run.diagnostics("warning"))


def runs_idle(pipeline, *warnings):
    """Apply as a pipeline does, and check that nothing is planned, and that there are just these warnings."""
    applied = pipeline.apply()
    assert (applied.actions, titles(applied)) == ({}, sorted(warnings)), applied.output
    return applied


def test_a_failover_needs_no_edit_and_gives_one_warning(terraform, engine):
    for name in ("orders", "payments", "refunds"):
        engine.create_source_topic(name)
    servers, both = engine.remote_bootstrap, ["orders", "payments"]
    terraform.step(config(servers, both), {LINK: "create", copy("orders"): "create", copy("payments"): "create"})
    engine.wait_until_active()
    engine.fail_over("dr")
    errors = terraform.apply(check=False).diagnostics()
    assert len(errors) == 2
    assert all(
        "clusterlink failback dr" in found["detail"] and OPERATORS.strip() in found["detail"] for found in errors
    )

    terraform.provider_settings = OPERATORS
    terraform.write(config(servers, both))
    (warning,) = runs_idle(terraform, CHANGED).diagnostics("warning")
    assert "failed over 2 mirror topics (orders, payments)" in warning["detail"]
    assert terraform.state[copy("orders")]["status"] == "FAILED_OVER"

    timeouts = 'timeouts = { update = "3m" }'
    changes = {copy("orders"): "update", copy("payments"): "update", copy("refunds"): "create"}
    terraform.step(config(servers, [*both, "refunds"], mirror=timeouts), changes)
    engine.wait_until_active("refunds")
    assert [terraform.state[copy(name)]["observed_status"] for name in both] == ["STOPPED"] * 2

    terraform.write(config(servers, [*both, "refunds"], mirror='status = "FAILED_OVER"'))
    terraform.plan().error("Operators own the failover", "dr/refunds")


@pytest.fixture
def pipeline(process, tmp_path, resident):  # noqa: F811 - a fixture
    terraform = Terraform(tmp_path / "work", tmp_path / "no-plugins", process.endpoint, resident.reattach)
    terraform.provider_settings = OPERATORS
    return terraform


def fail_over(engine):
    engine.run("failover", "dr", "--yes")
    cutover.wait_for_state(engine, ["orders"], "STOPPED")


@pytest.mark.nightly
def test_a_disaster_with_a_new_topic_and_its_failback(pipeline, process, primary, standby):  # noqa: F811 - fixtures
    servers = primary.bootstrap_servers
    topics.create(servers, "later", 2)
    pipeline.step(config(servers, ["orders"]), {LINK: "create", copy("orders"): "create"})
    process.wait_until_caught_up("orders", primary)
    primary.nodes[0].kill()
    fail_over(process)
    produce.write(standby.bootstrap_servers, "orders", produce.varied(20, 2))
    runs_idle(pipeline, CHANGED)
    assert f"nothing, if the provider has {OPERATORS.strip()}" in process.run("status", "--verbose", code=1).stdout

    topics.create(standby.bootstrap_servers, "born-here", 1)
    everything = config(servers, ["orders", "later", "born-here"])
    pipeline.step(everything, {copy("later"): "create", copy("born-here"): "create"})
    runs_idle(pipeline, CHANGED, POSTPONED)
    assert pipeline.state[copy("later")]["observed_status"] == "POSTPONED"

    primary.nodes[0].start()
    wait_until(lambda: pipeline.plan().actions == {copy("later"): "create"}, "the source to be back")
    pipeline.step(everything, {copy("later"): "create"})
    process.wait_until_caught_up("later", primary)
    process.run("link", "update", "dr", "--mode", "BIDIRECTIONAL")
    process.run("mirror", "truncate-and-restore", "orders", "--link", "dr", "--yes")
    runs_idle(pipeline, POSTPONED)
    process.run("mirror", "create", "born-here", "--link", "dr", "--direction", "LOCAL_TO_REMOTE")
    process.wait_until_caught_up("born-here", standby)
    runs_idle(pipeline)

    # An update of the link must not make the next plan forget who has changed its mode.
    edited = config(servers, ["orders", "later", "born-here"], link='timeouts = { update = "3m" }')
    pipeline.step(edited, {LINK: "update"})
    process.run("failback", "dr", "--yes")
    process.run("mirror", "reverse-and-start", "born-here", "--link", "dr", "--yes", "--direction", "REMOTE_TO_LOCAL")
    runs_idle(pipeline)
    mirrors = [pipeline.state[copy(name)] for name in ("orders", "later", "born-here")]
    assert {(mirror["status"], mirror["direction"]) for mirror in mirrors} == {("ACTIVE", "REMOTE_TO_LOCAL")}
    assert pipeline.state[LINK]["mode"] == "BIDIRECTIONAL"
    process.verify("dr")
    pipeline.destroy()


@pytest.mark.nightly
def test_a_drill_and_plans_that_were_saved_during_it(pipeline, process, primary):  # noqa: F811 - fixtures
    servers = primary.bootstrap_servers
    pipeline.step(config(servers, ["orders"]), {LINK: "create", copy("orders"): "create"})
    process.wait_until_caught_up("orders", primary)

    pipeline.write(config(servers, ["orders"], mirror="retention_ms = 864000000"))
    pipeline.run("plan", "-out=before.tfplan")
    fail_over(process)
    pipeline.run("apply", "before.tfplan")
    process.run("link", "pause", "dr")
    runs_idle(pipeline, CHANGED)
    assert pipeline.state[LINK]["paused"]
    process.run("link", "resume", "dr")

    last = config(servers, ["orders"], mirror="retention_ms = 432000000")
    pipeline.write(last)
    pipeline.run("plan", "-out=during.tfplan")
    process.run("failover", "dr", "--undo", "--yes")
    cutover.wait_for_state(process, ["orders"], "ACTIVE")
    pipeline.run("apply", "during.tfplan")
    pipeline.step(last, {copy("orders"): "update"})
    runs_idle(pipeline)
    produce.write(servers, "orders", produce.varied(20, 2))
    process.wait_until_caught_up("orders", primary)

    process.run("mirror", "pause", "orders", "--link", "dr")  # Ordinary drift is still repaired.
    pipeline.step(last, {copy("orders"): "update"})
    process.verify("dr")


@pytest.mark.nightly
def test_a_primary_that_was_built_again(pipeline, process, primary, start_cluster):  # noqa: F811 - fixtures
    unchanged = config(primary.bootstrap_servers, ["orders"], link='mode = "DESTINATION"')
    pipeline.step(unchanged, {LINK: "create", copy("orders"): "create"})
    process.wait_until_caught_up("orders", primary)
    primary.close()
    fail_over(process)
    rebuilt = start_cluster()
    process.run(
        "link",
        "update",
        "dr",
        "--remote-bootstrap-server",
        rebuilt.bootstrap_servers,
        "--remote-cluster",
        rebuilt.cluster_id,
    )
    runs_idle(pipeline, CHANGED)
    process.run("failback", "dr", "--yes")
    (warning,) = runs_idle(pipeline, CHANGED).diagnostics("warning")
    assert rebuilt.bootstrap_servers in warning["detail"]
    assert 'mode = "BIDIRECTIONAL"' in warning["detail"]
    process.verify("dr")
    pipeline.step(config(rebuilt.bootstrap_servers, ["orders"], link='mode = "BIDIRECTIONAL"'), {LINK: "update"})
    runs_idle(pipeline)
