"""What a link does for consumer groups when its user has chosen nothing."""

import pytest
from confluent_kafka.admin import AclOperation, ResourcePatternType, ResourceType

from clusterlink_proto import v1
from tests.support import cutover, groups, rights, topics, ways
from tests.support.clusters import DESTINATION
from tests.support.cutover import linked, offset_errors
from tests.support.waiting import wait_until


def test_a_link_with_only_an_address_copies_the_groups_of_its_mirror_topics(
    source_cluster, destination_cluster, start_engine, topic_name
):
    here, there = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    other, engine = f"{topic_name}-other", start_engine()
    for servers, topic in ((here, topic_name), (here, other), (there, other)):
        topics.create(servers, topic)
    cutover.add_records(source_cluster, topic_name, 100)
    for topic in (topic_name, other):
        groups.commit(here, topic_name, topic, {0: 40})
    engine.run("link", "create", "link", "--remote-bootstrap-server", here)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    engine.run("mirror", "promote", topic_name)
    assert groups.offsets(there, topic_name) == {(topic_name, 0): 40}


@pytest.mark.change
def test_a_link_says_that_it_may_not_see_the_groups(secured_clusters, start_engine, topic_name):
    source, engine = secured_clusters[0], start_engine()
    topics.create(source.bootstrap_servers, topic_name)
    groups.commit(source.bootstrap_servers, topic_name, topic_name, {0: 5})
    rights.grant(source.bootstrap_servers, "alice", rights.remote(topic_name))
    remote = ways.plain_text("alice", "s", "PLAIN").remote(source)
    link = v1.Link(name="link", remote_cluster=remote, consumer_offset_sync={"interval_ms": 1000})
    engine.links.CreateLink(v1.CreateLinkRequest(link=link), timeout=30)
    engine.create_mirror("link", topic_name)
    wait_until(
        lambda: "Grant DESCRIBE on the group *" in offset_errors(engine).get("AUTHORIZATION_ERROR", ""), "the error"
    )
    assert "AUTHORIZATION_ERROR" in [problem.state for problem in engine.status().problems]
    checks = engine.links.CheckLink(v1.CheckLinkRequest(name="link"), timeout=60).checks
    assert "consumer offset sync" in [check.needed_by for check in checks if check.status == v1.CHECK_STATUS_MISSING]
    rights.grant(
        source.bootstrap_servers,
        "alice",
        [(ResourceType.GROUP, "*", ResourcePatternType.LITERAL, AclOperation.DESCRIBE)],
    )
    wait_until(lambda: not offset_errors(engine), "the error to end")


def test_a_promote_waits_for_a_group_that_was_rolled_back(
    source_cluster, destination_cluster, start_engine, topic_name
):
    here, there = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    engine = linked(source_cluster, start_engine(), topic_name, [topic_name])
    groups.commit(there, topic_name, topic_name, {0: 30})
    groups.commit(here, topic_name, topic_name, {0: 90})
    wait_until(lambda: "CONSUMER_GROUP_IN_USE_ERROR" in offset_errors(engine), "the report")
    preview = engine.run("mirror", "promote", topic_name, "--dry-run").stderr
    assert f"would repeat records: {topic_name} 60" in preview
    assert "yet" not in preview
    engine.run("mirror", "promote", topic_name, "--no-wait")
    cutover.wait_for_detail(engine, topic_name, "60 records behind the source")
    groups.delete(there, topic_name)
    cutover.wait_for_state(engine, [topic_name], "STOPPED")
    assert groups.committed(there, topic_name, topic_name, 1) == {0: 90}


@pytest.mark.nightly
def test_copied_offsets_do_not_expire_during_a_pause_or_an_outage(start_cluster, start_engine, topic_name):
    """The cluster of the mirror forgets offsets after a minute."""
    settings = {"offsets.retention.minutes": 1, "offsets.retention.check.interval.ms": 1000}
    source, there = start_cluster(), start_cluster(settings=settings, past=DESTINATION).bootstrap_servers
    engine = linked(source, start_engine(there), topic_name, [topic_name])
    rests, deleted = f"{topic_name}-rests", f"{topic_name}-deleted"

    def copied(group):
        return groups.committed(there, group, topic_name, 1)

    for group in (rests, deleted):
        groups.commit(source.bootstrap_servers, group, topic_name, {0: 20}, "bits")
    wait_until(lambda: copied(rests) == copied(deleted) == {0: 20}, "the copies")
    groups.delete(source.bootstrap_servers, deleted)
    wait_until(lambda: deleted not in engine.run("mirror", "failover", topic_name, "--dry-run").stderr, "the next run")
    engine.run("link", "pause", "link")
    source.nodes[0].kill()
    groups.commit(there, "later", topic_name, {0: 20})

    def has_expired():
        assert copied(rests) == {0: 20}
        return not copied("later") and not copied(deleted)

    wait_until(has_expired, "the other groups to expire", deadline=180)
    assert groups.metadata(there, rests, topic_name, 1) == {0: ("bits", None)}
