"""A failover and a failback end in the same state from the command line, Terraform and the console."""

from contextlib import ExitStack

import pytest

from clusterlink_proto import v1
from tests.acceptance.resident import ResidentProvider
from tests.acceptance.terraform import Terraform, find_binary
from tests.acceptance.test_actions import action, invoke
from tests.support import topics
from tests.support.cutover import add_records, wait_for_state
from tests.support.waiting import wait_until
from tests.switchover.drill import LINK, Drill


class _CommandLine:
    def __init__(self, engine, **_):
        self._engine = engine

    def fail_over(self):
        self._engine.run("failover", LINK, "--yes")

    def fail_back(self):
        self._engine.run("failback", LINK, "--yes")


class _Terraform:
    def __init__(self, engine, stack, folder, **_):
        reattach = stack.enter_context(ResidentProvider()).reattach
        self._terraform = Terraform(folder / "work", folder / "none", engine.endpoint, reattach, find_binary((1, 14)))
        self._terraform.write(action("failover", link=LINK) + action("failback", link=LINK, accept_risks=True))

    def fail_over(self):
        invoke(self._terraform, "failover")

    def fail_back(self):
        invoke(self._terraform, "failback")


class _Console:
    def __init__(self, engine, browser, **_):
        self._browser = browser
        browser.open(f"{engine.http_address}/#/links/{LINK}")

    def fail_over(self):
        self._browser.click("Fail over all …")
        self._browser.wait_for("This cannot be undone")
        self._browser.driver.find_element("css selector", "dialog button.main").click()

    def fail_back(self):
        self._browser.click("Fail back …")
        self._browser.evaluate("document.getElementById('field-accept_risks').click()")
        self._browser.wait_for("moves its running clients to the remote cluster")
        self._browser.click("Fail back")
        self._browser.wait_for("has failed back")


@pytest.mark.nightly
@pytest.mark.parametrize("client", [_CommandLine, _Terraform, _Console])
def test_mirrors_in_both_directions_and_a_route(
    source_cluster, destination_cluster, start_engine, log_directory, topic_name, browser, tmp_path, client
):
    (directory := log_directory / topic_name).mkdir()
    direct, outbound = f"direct-{topic_name}", f"outbound-{topic_name}"
    with ExitStack() as stack:
        drill = Drill(topic_name, source_cluster, destination_cluster, engine := start_engine(), directory, stack)
        stack.callback(drill.kill)
        drill.link()
        routed = [*drill.inputs, drill.output]
        drill.serve(only=routed)
        for name, cluster, way in (
            (direct, source_cluster, "REMOTE_TO_LOCAL"),
            (outbound, destination_cluster, "LOCAL_TO_REMOTE"),
        ):
            topics.create(cluster.bootstrap_servers, name, is_empty=True)
            add_records(cluster, name, 10)
            engine.run("mirror", "create", name, "--link", LINK, "--direction", way)
        wait_for_state(engine, [direct, outbound], "ACTIVE")
        user = client(engine, stack=stack, folder=tmp_path, browser=browser)

        user.fail_over()
        wait_for_state(engine, [*routed, direct], "STOPPED")
        wait_until(lambda: not engine.status().operations, "the end of the failover")
        assert engine.state(outbound) == "ACTIVE", "the mirror towards the lost cluster goes on when that returns"
        assert [route.active for route in engine.status().routes] == [v1.ROUTE_SIDE_LOCAL]

        user.fail_back()
        assert [route.active for route in engine.status().routes] == [v1.ROUTE_SIDE_REMOTE]
        found = {name: (engine.state(name), engine.mirror(name).direction) for name in [*routed, direct, outbound]}
        inbound = dict.fromkeys([*routed, direct], ("ACTIVE", v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL))
        assert found == {**inbound, outbound: ("ACTIVE", v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE)}
