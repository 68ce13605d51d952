"""The life of a route in Terraform, with a real engine, a real gateway and running applications."""

import json
import shutil

import pytest
from confluent_kafka import Producer

from clusterlink_provider.engine_client import EngineClient
from tests.acceptance.terraform import Terraform
from tests.acceptance.test_examples import EXAMPLES
from tests.support import cutover, topics
from tests.support.waiting import wait_until
from tests.switchover import disaster, roles
from tests.switchover.applications import Librdkafka
from tests.switchover.conftest import new_drill  # noqa: F401 - a fixture
from tests.switchover.drill import LINK, ROUTE
from tests.switchover.gateway import GatewayProcess

pytestmark = pytest.mark.nightly

APPS = "clusterlink_route.apps"


class _Gateway(GatewayProcess):
    def leave(self):
        self._process.terminate()
        wait_until(lambda: not self.running, "the gateway to leave")


@pytest.fixture
def unlinked(new_drill, source_cluster, destination_cluster):  # noqa: F811 - a fixture
    """Provide an engine without a link."""
    return new_drill(source_cluster, destination_cluster)


@pytest.fixture
def drill(unlinked):
    """Provide an engine with a link and its mirror topics."""
    unlinked.link()
    return unlinked


def _config(drill, extra=""):
    return f"""
resource "clusterlink_route" "apps" {{
  name      = "{ROUTE}"
  link      = "{LINK}"
  advertise = "{drill.bootstrap}"
  max_pause = "0.5m"
  {extra}
}}
action "clusterlink_switchover" "drill" {{
  config {{
    route = "{ROUTE}"
    to    = "LOCAL"
  }}
}}
"""


def _titles(run):
    return {warning["summary"] for warning in run.diagnostics("warning")}


def test_life_of_a_route(drill, tmp_path, resident, binary):
    terraform = Terraform(tmp_path / "work", tmp_path / "no-plugins", drill.engine.endpoint, resident.reattach, binary)
    client = EngineClient(drill.engine.endpoint)
    remote, local = (_config(drill, f'active = "{side}"') for side in ("REMOTE", "LOCAL"))

    def expect(side, generation):
        for found in (terraform.state[APPS], drill.route()):
            assert (found["active"], found["generation"]) == (side, generation)

    terraform.write(local)
    terraform.apply(check=False).error("New route cannot switch over")
    assert client.get_route(ROUTE) is None
    client.set_link_paused(LINK, True, seconds=30)
    terraform.step(remote, {APPS: "create"})
    client.set_link_paused(LINK, False, seconds=30)
    created = terraform.state[APPS]
    assert created["broker_ports"] == {str(key): port for key, port in client.get_route(ROUTE).broker_ports.items()}
    assert created["broker_ports"]

    terraform.run("state", "rm", APPS)
    terraform.run("import", "-input=false", APPS, ROUTE)
    assert terraform.state[APPS] == created | {"max_pause": "30s"}

    drill.engine.run("route", "update", ROUTE, "--max-pause", "1500ms", "--topic", drill.output)
    terraform.step(remote, {APPS: "update"})
    assert (client.get_route(ROUTE).max_pause_ms, list(client.get_route(ROUTE).topics)) == (30_000, [])

    # Without a gateway, the plan warns and the apply fails.
    terraform.write(local)
    refused = terraform.apply(check=False)
    assert "Switchover would be refused" in _titles(refused)
    refused.error("Switchover is refused", "gateway")
    expect("REMOTE", 1)

    gateway = _Gateway(ROUTE, "gateway", drill.bootstrap, drill.engine, drill.directory)
    drill.gateways.append(gateway)
    gateway.start()
    applications = Librdkafka((roles.IDEMPOTENT, roles.KIP_848), drill.directory)
    drill.start(applications)
    assert "READ on groups of a route's clients" in drill.engine.run("link", "check", LINK).stdout
    for generation, (side, config) in enumerate((("LOCAL", local), ("REMOTE", remote)), start=2):
        with drill.measuring():
            assert _titles(terraform.step(config, {APPS: "update"})) == {"Clients move to the other cluster"}
        expect(side, generation)

    # A switchover from outside is drift only if `active` is set.
    terraform.step(_config(drill), {})
    with drill.measuring():
        assert "has moved to the LOCAL cluster" in terraform.apply("-invoke=action.clusterlink_switchover.drill").output
    assert "LOCAL cluster already" in terraform.apply("-invoke=action.clusterlink_switchover.drill").output
    terraform.step(_config(drill), {})
    expect("LOCAL", 4)
    terraform.write(remote)
    terraform.plan().error("Apply would undo a change from outside", 'active = "LOCAL"')
    terraform.provider_settings = '  failover_managed_by = "OPERATORS"\n'
    assert _titles(terraform.step(remote, {})) == {f"Operators have changed the link {LINK}"}
    terraform.step(remote.replace("0.5m", "40s"), {APPS: "update"})
    expect("LOCAL", 4)
    terraform.provider_settings = ""
    terraform.step(local, {APPS: "update"})
    expect("LOCAL", 4)
    drill.finish("local")

    terraform.apply("-destroy", check=False).error("Route has gateways")
    applications.kill()
    gateway.leave()
    terraform.destroy()
    assert client.get_route(ROUTE) is None


def test_the_example_with_its_link_and_mirror_topics(unlinked, tmp_path, resident, binary):
    drill = unlinked
    terraform = Terraform(tmp_path / "work", tmp_path / "no-plugins", drill.engine.endpoint, resident.reattach, binary)
    shutil.copytree(EXAMPLES / "switchover", terraform.directory, dirs_exist_ok=True)
    terraform.run("init", "-no-color")
    topic, remote = f"{drill.name}-orders", drill.clusters["remote"].bootstrap_servers
    topics.create(remote, topic)
    mirror = f'clusterlink_mirror_topic.moved["{topic}"]'
    values = {"engine_endpoint": drill.engine.endpoint, "old_bootstrap_servers": [remote], "topics": [topic]}
    values |= {"gateway_address": drill.bootstrap, "max_pause": "30s"}

    def set_values(**more):
        (terraform.directory / "terraform.tfvars.json").write_text(json.dumps(values | more))

    def expect_at(side, direction):
        """Check that neither the route nor its mirror topic plans anything."""
        cutover.wait_for_state(drill.engine, [topic], "ACTIVE")
        applied = terraform.apply()
        assert (applied.actions, _titles(applied)) == ({}, set())
        assert (terraform.state[APPS]["active"], terraform.state[mirror]["direction"]) == (side, direction)

    set_values()
    created = terraform.apply()
    assert created.actions == dict.fromkeys(("clusterlink_link.old", mirror, APPS), "create")
    assert _titles(created) == {"Mirror topic not checked yet"}
    expect_at("REMOTE", "REMOTE_TO_LOCAL")
    gateway = _Gateway(ROUTE, "gateway", drill.bootstrap, drill.engine, drill.directory)
    drill.gateways.append(gateway)
    gateway.start()

    # A producer without idempotence is a risk.
    producer = Producer({"bootstrap.servers": drill.bootstrap})
    producer.produce(topic, b"before")
    assert not producer.flush(30)
    wait_until(lambda: "no idempotence" in drill.engine.run("route", "clients", ROUTE).stdout, "the gateway's report")
    set_values(active="LOCAL")
    refused = terraform.apply(check=False)
    assert "Switchover has risks" in _titles(refused)
    refused.error("Switchover is refused", "accept_risks = true")
    assert terraform.state[APPS]["active"] == "REMOTE"
    set_values(active="LOCAL", accept_risks=True)
    assert terraform.apply().actions == {APPS: "update"}
    expect_at("LOCAL", "LOCAL_TO_REMOTE")

    # The command moves the clients back, which is drift of the route alone.
    drill.command("remote")
    assert terraform.plan().error("Apply would undo a change from outside", 'active = "REMOTE"')["address"] == APPS
    set_values(accept_risks=True)
    adopted = terraform.apply()
    assert (adopted.actions, _titles(adopted)) == ({APPS: "update"}, {"Apply records a change from outside"})
    expect_at("REMOTE", "REMOTE_TO_LOCAL")
    _expect_found(terraform, tmp_path)

    refused = terraform.apply("-destroy", check=False)
    assert "Route has gateways" in {error["summary"] for error in refused.diagnostics()}
    assert terraform.state.keys() == created.actions.keys()
    terraform.plan(f"-replace={mirror}").error("Mirror topic is in use by a route")
    cutover.wait_for_state(drill.engine, [topic], "ACTIVE")
    del producer
    gateway.leave()
    terraform.destroy()
    for cluster in drill.clusters.values():
        topics.delete(cluster.bootstrap_servers, topic)


def test_a_refused_destroy_of_imported_objects_changes_nothing(drill, tmp_path, resident, binary):
    """Generated configuration has no references, so nothing makes Terraform destroy the route first."""
    terraform = Terraform(tmp_path / "work", tmp_path / "no-plugins", drill.engine.endpoint, resident.reattach, binary)
    client = EngineClient(drill.engine.endpoint)
    names = [topic.name for topic in client.list_mirror_topics()]
    mirror = "clusterlink_mirror_topic.one"
    ids = {"clusterlink_link.one": LINK, mirror: f"{LINK}/{names[0]}"}
    terraform.write(
        _config(drill) + "".join(f'import {{\n  to = {to}\n  id = "{id_}"\n}}\n' for to, id_ in ids.items())
    )
    terraform.run("plan", "-input=false", "-generate-config-out=generated.tf")
    terraform.apply()
    gateway = _Gateway(ROUTE, "gateway", drill.bootstrap, drill.engine, drill.directory)
    drill.gateways.append(gateway)
    gateway.start()
    refused = terraform.apply("-destroy", check=False)
    assert {error["address"] for error in refused.diagnostics()} == {APPS, *ids}
    assert refused.error("Mirror topic is in use by a route")["address"] == mirror
    assert [topic.name for topic in client.list_mirror_topics()] == names
    gateway.leave()


def _expect_found(terraform, tmp_path):
    """Check that another workspace reads and lists the route, and imports it by identity."""
    other = Terraform(tmp_path / "other", tmp_path / "no-plugins", terraform.endpoint, binary=terraform.binary)
    other.environment = terraform.environment
    other.write(f'data "clusterlink_route" "one" {{\n  name = "{ROUTE}"\n}}\ndata "clusterlink_routes" "all" {{}}\n')
    shutil.copy(EXAMPLES.parent / "list-resources/clusterlink_route/list-resource.tfquery.hcl", other.directory)
    other.run("query", "-generate-config-out=generated.tf")
    assert "identity" in (other.directory / "generated.tf").read_text()
    assert list(other.apply().actions.values()) == ["import"]
    other.expect_no_changes()
    one, (listed,) = other.state["data.clusterlink_route.one"], other.state["data.clusterlink_routes.all"]["routes"]
    assert listed.items() <= one.items()
    assert (one["active"], one["phase"], one["generation"]) == ("REMOTE", "READY", 3)
    assert [(gateway["name"], gateway["is_silent"]) for gateway in one["gateways"]] == [("gateway", False)]
    assert (one["switchover"]["to"], one["switchover"]["result"]) == ("REMOTE", "COMPLETED")


def test_actions_fail_a_route_over_and_back(drill, tmp_path, resident, binary):
    terraform = Terraform(tmp_path / "work", tmp_path / "no-plugins", drill.engine.endpoint, resident.reattach, binary)
    drill.serve()
    terraform.write((EXAMPLES.parent / "actions/clusterlink_route_failover/action.tf").read_text())
    invoke = "-invoke=action.clusterlink_route_failover.example"
    assert "Clients leave the remote cluster" in _titles(terraform.plan(invoke))
    assert drill.route()["active"] == "REMOTE"
    for _ in range(2):
        assert "leads to the LOCAL cluster. No acknowledged record is missing." in terraform.apply(invoke).output
    assert (drill.route()["active"], drill.route()["generation"]) == ("LOCAL", 2)

    terraform.write(
        (EXAMPLES.parent / "actions/clusterlink_failback/action.tf").read_text().replace("from-primary", LINK)
    )
    invoke = "-invoke=action.clusterlink_failback.example"
    assert f"Failback of the link {LINK}" in _titles(terraform.plan(invoke))
    assert "has failed back" in terraform.apply(invoke).output
    assert (drill.route()["active"], drill.route()["generation"]) == ("REMOTE", 3)
    assert "nothing to fail back" in terraform.apply(invoke).output


def test_a_route_becomes_synchronous_and_asynchronous_again(drill, tmp_path, resident, binary):
    terraform = Terraform(tmp_path / "work", tmp_path / "no-plugins", drill.engine.endpoint, resident.reattach, binary)
    read = f'data "clusterlink_route" "apps" {{\n  name = "{ROUTE}"\n}}\n'
    synchronous = _config(drill, 'acknowledge = "SYNC"\n  sync_timeout = "0.5m"')
    terraform.step(synchronous, {APPS: "create"})
    gateway = _Gateway(ROUTE, "gateway", drill.bootstrap, drill.engine, drill.directory)
    drill.gateways.append(gateway)
    gateway.start()
    disaster.wait_until_in_sync(drill)
    assert drill.route()["sync_timeout_ms"] == 30_000
    terraform.step(synchronous + read, {})
    assert terraform.state[f"data.{APPS}"]["protection"] == "IN_SYNC"

    drill.engine.run("route", "update", ROUTE, "--acknowledge", "async")
    terraform.step(synchronous, {APPS: "update"})
    disaster.wait_until_in_sync(drill)
    terraform.write(_config(drill))
    assert "Route loses its protection" in _titles(terraform.plan())
    terraform.step(_config(drill), {APPS: "update"})
    assert drill.route()["protection"]["state"] == "ASYNC"
    gateway.leave()
