"""What a route's topics keep through a switchover and back: their mirrors, their older records, and new neighbours."""

import pytest

from tests.support import cutover, produce, reading, topics
from tests.support.waiting import wait_until
from tests.switchover.drill import LINK

pytestmark = pytest.mark.nightly


def test_the_mirroring_of_a_topic_that_gateways_use_ends_only_by_force(drill):
    (name,) = drill.inputs
    for verb in ("delete", "promote"):
        assert "gateways of the route" in drill.engine.run("mirror", verb, name, "--yes", code=1).stderr
    assert drill.engine.state(name) == "ACTIVE"
    drill.engine.run("mirror", "delete", name, "--force")
    drill.engine.run("mirror", "promote", drill.output, "--force")


def test_a_topic_that_is_created_after_a_switchover_returns_with_the_clients(drill):
    remote, local = (drill.clusters[side] for side in ("remote", "local"))
    older, new = f"{drill.name}-dlq-older", f"{drill.name}-dlq-new"
    drill.engine.run("link", "update", LINK, "--include-topics", f"{drill.name}-dlq-*")
    topics.create(local.bootstrap_servers, older)
    ends = topics.log_ends(remote.bootstrap_servers, drill.output)
    drill.command("local")
    topics.create(local.bootstrap_servers, new)
    produce.write(drill.bootstrap, new, produce.random_bytes(100))
    wait_until(lambda: new in drill.engine.run("mirror", "list").stdout, "the new mirror topic")
    cutover.wait_for_state(drill.engine, [new], "ACTIVE")
    assert f"stay behind: {older}." in drill.command("remote", "--dry-run").stdout
    drill.command("remote")
    assert len(reading.visible(remote.bootstrap_servers, new)) == 100
    assert drill.engine.mirror(new).direction == drill.engine.mirror(drill.output).direction
    assert topics.log_ends(remote.bootstrap_servers, drill.output) == ends


def test_a_switchover_keeps_the_older_records_and_the_retention(new_drill, source_cluster, destination_cluster):
    drill, here = new_drill(source_cluster, destination_cluster), source_cluster.bootstrap_servers
    topics.create(here, drill.name, config={"retention.ms": "2592000000"})
    cutover.add_records(source_cluster, drill.name, 70)
    records = reading.visible(here, drill.name)
    drill.engine.run(
        *("link", "create", LINK, "--remote-bootstrap-server", here, "--mode", "BIDIRECTIONAL"),
        *("--config", "mirror.start.offset.spec=latest"),
    )
    drill.engine.run("mirror", "create", drill.name, "--link", LINK, "--retention", "1d")
    cutover.wait_for_state(drill.engine, [drill.name], "ACTIVE")
    drill.serve()
    drill.command("local")
    cutover.add_records(destination_cluster, drill.name, 5)
    drill.engine.wait_until_caught_up(drill.name, destination_cluster)
    drill.command("remote")
    assert reading.visible(here, drill.name)[:-5] == records
    assert topics.settings(here, drill.name)["retention.ms"] == "2592000000"
