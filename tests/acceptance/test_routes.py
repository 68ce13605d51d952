"""The life of a route in Terraform, with a real engine, a real gateway and running applications."""

import pytest

from clusterlink_provider.engine_client import EngineClient
from tests.acceptance.terraform import Terraform
from tests.support.waiting import wait_until
from tests.switchover import roles
from tests.switchover.applications import Librdkafka
from tests.switchover.conftest import new_drill  # noqa: F401 - a fixture
from tests.switchover.drill import LINK, ROUTE
from tests.switchover.gateway import GatewayProcess

pytestmark = [pytest.mark.slow, pytest.mark.terraform]

APPS = "clusterlink_route.apps"


class _Gateway(GatewayProcess):
    def leave(self):
        self._process.terminate()
        wait_until(lambda: not self.running, 60, "the gateway to leave")


@pytest.fixture
def drill(new_drill, source_cluster, destination_cluster):  # noqa: F811 - a fixture
    """Provide an engine with a link and its mirror topics."""
    created = new_drill(source_cluster, destination_cluster)
    created.link()
    return created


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
    terraform.step(remote, {APPS: "create"})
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
    assert terraform.plan().actions == {APPS: "update"}
    drill.finish("local")

    terraform.apply("-destroy", check=False).error("ROUTE_HAS_GATEWAYS")
    applications.kill()
    gateway.leave()
    terraform.destroy()
    assert client.get_route(ROUTE) is None
