"""`status` knows a dead source behind a pause and after a restart, and a link whose two sides are one cluster."""

import pytest

from clusterlink_proto import v1
from tests.support import topics
from tests.support.cutover import add_records, as_json, linked, wait_for_state
from tests.support.set_aside import in_topic
from tests.support.waiting import wait_until


def _codes(engine):
    return [problem.code for problem in engine.status().problems]


@pytest.mark.change
@pytest.mark.nightly(but="True")
@pytest.mark.parametrize("is_paused", [True, False])
def test_an_outage_is_known_behind_a_pause_and_after_a_restart(
    start_cluster, destination_cluster, start_engine, topic_name, is_paused
):
    source = start_cluster()
    engine = linked(source, start_engine(), topic_name, [topic_name])
    missing = 7 if is_paused else 0
    if is_paused:
        engine.run("link", "pause", "link")
        add_records(source, topic_name, missing)
        wait_until(lambda: engine.status().links[0].lag.records == missing, "the lag")
    source.nodes[0].kill()

    def outage():
        wait_until(
            lambda: "SOURCE_DOWN" in _codes(engine) and engine.status().links[0].lag.HasField("as_of"), "the outage"
        )
        return engine.status().links[0].disaster

    before = outage()
    printed = engine.run("status", code=1).stdout
    assert ("SOURCE DOWN" in printed, "clusterlink failover link" in printed) == (True, True)
    wait_until(
        lambda: b"contact/link" in {each.key for each in in_topic(destination_cluster, engine.state_topic)},
        "the last contact to be stored",
    )
    engine.kill()
    engine.start()
    after = outage()
    assert (after.records.records, after.records.as_of, after.since) == (missing, before.records.as_of, before.since)
    engine.run("failover", "link", "--yes")
    assert "is DOWN" in engine.run("status", code=1).stdout
    assert engine.mirror(topic_name).missing_at_failover.records == missing


def test_a_link_to_the_engines_own_cluster_is_a_problem(destination_cluster, start_engine, topic_name):
    engine, servers = start_engine(), destination_cluster.bootstrap_servers
    link = v1.Link(name="link", topic_prefix="east.", remote_cluster=v1.RemoteCluster(bootstrap_servers=[servers]))
    request = v1.CreateLinkRequest(link=link, validate_only=True, contact_remote_cluster=True)
    assert "ONE_CLUSTER" in [each.code for each in engine.links.CreateLink(request, timeout=30).consequences]
    topics.create(servers, topic_name, is_empty=True)
    engine.create_link("link", servers, topic_prefix="east.")
    engine.create_mirror("link", topic_name)
    wait_for_state(engine, [f"east.{topic_name}"], "ACTIVE")
    assert _codes(engine) == ["ONE_CLUSTER"]
    assert "ONE_CLUSTER" in [each["code"] for each in as_json(engine, "link", "readiness", "link", code=1)["findings"]]
    assert "is the local cluster itself" in " ".join(engine.run("link", "check", "link", code=None).stdout.split())
