"""The guide "Migrate without downtime", carried out as it is written, and what it says about a dead cluster."""

import json
import re
import shlex

import pytest

from clusterlink_engine.devkit import kafka
from tests.support import cutover, groups, topics
from tests.support.clusters import pair
from tests.support.runbooks import Runbook
from tests.support.waiting import wait_until
from tests.switchover import roles
from tests.switchover.applications import PARTITIONS, Librdkafka
from tests.switchover.drill import ROUTE
from tests.switchover.gateway import GatewayProcess

pytestmark = pytest.mark.nightly


@pytest.fixture(scope="module")
def clusters(log_directory):
    """Provide clusters without the topics of other tests, because the guide mirrors all topics."""
    both = pair(name="guide", log_directory=log_directory)
    with kafka.running(*both):
        yield both


def _follow(guide, number):
    (section,) = (heading for heading in guide.steps if heading.startswith(f"{number}. "))
    guide.follow(section)


def test_a_migration_ends_with_ordinary_topics_on_the_new_cluster(clusters, new_drill, tmp_path):
    remote, local = clusters
    drill = new_drill(remote, local)
    drill.inputs = [f"{drill.name}-0"]
    names = [*drill.inputs, drill.output]
    drill.create(*names)
    settings = topics.settings(remote.bootstrap_servers, names[0])
    real = {"old-1:9092": remote.bootstrap_servers, "kafka.example.com:9192": drill.bootstrap}
    guide = Runbook("../../how-to/migrate-without-downtime", drill.engine, tmp_path, real)

    _follow(guide, 1)
    cutover.wait_for_state(drill.engine, names, "ACTIVE")
    gateway = GatewayProcess(ROUTE, "gateway", drill.bootstrap, drill.engine, drill.directory)
    drill.gateways.append(gateway)
    gateway.start()
    applications = Librdkafka((roles.IDEMPOTENT, roles.COPY, roles.EAGER), drill.directory)
    drill.start(applications)
    _follow(guide, 3)
    _follow(guide, 4)
    drill.switch("local")
    drill.finish("local")
    ends = topics.log_ends(local.bootstrap_servers, names[0])
    wait_until(lambda: topics.log_ends(remote.bootstrap_servers, names[0]) == ends, "the old cluster to follow")
    applications.kill()
    gateway.stop()
    _follow(guide, 5)

    assert cutover.as_json(drill.engine, "link", "list")["links"] == []
    assert sorted(drill.records("remote", names[:1])) == sorted(drill.records("local", names[:1]))
    assert groups.committed(local.bootstrap_servers, f"{drill.name}-librdkafka-copy", names[0], PARTITIONS) == ends
    assert topics.settings(local.bootstrap_servers, names[0]) == settings
    cutover.add_records(local, names[0], 1)
    assert not cutover.logged_errors(drill.engine)


def test_a_switchover_away_from_a_dead_cluster_is_refused_and_points_to_a_failover(clusters, new_drill):
    remote, local = clusters
    drill = new_drill(remote, local)
    drill.link()
    drill.serve()
    names = [*drill.inputs, drill.output]
    cutover.add_records(remote, names[0], 10)
    drill.engine.wait_until_caught_up(names[0], remote)
    remote.nodes[0].kill()
    try:
        (finding,) = json.loads(drill.command("local", code=1).stdout)["findings"]
        assert (finding["code"], finding["refuses"]) == ("ACTIVE_CLUSTER_UNAVAILABLE", True)
        assert (drill.route()["phase"], drill.route()["generation"]) == ("READY", 1)
        (command,) = re.findall("`clusterlink (route failover.*?)`", finding["message"])
        drill.engine.run(*shlex.split(command), "--yes")
        cutover.wait_for_state(drill.engine, names, "STOPPED")
        cutover.add_records(local, names[0], 1)
    finally:
        remote.nodes[0].start()
