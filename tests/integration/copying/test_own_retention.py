"""A mirror keeps what its owner expects: its own retention, its replicas, and the retention of the first source of a chain."""

import pytest

from tests.support import aging, compare, reading, topics
from tests.support.clusters import DESTINATION
from tests.support.cutover import RECORDS, add_records, linked, wait_for_detail, wait_for_state
from tests.support.mirrored import refused
from tests.support.waiting import wait_until

pytestmark = pytest.mark.nightly


def _offsets(cluster, topic):
    return [offset for _, offset in reading.visible(cluster.bootstrap_servers, topic)]


def _with_retention(source, engine, topic, retention):
    """Mirror a new topic that ends at `RECORDS`."""
    linked(source, engine, topic, [])
    topics.create(source.bootstrap_servers, topic)
    add_records(source, topic, RECORDS - aging.LOG_END)
    engine.run("mirror", "create", topic, "--link", "link", "--retention", retention)
    engine.wait_until_caught_up(topic, source)
    return engine


def test_an_archive_keeps_what_its_source_deletes(source_cluster, destination_cluster, start_engine, topic_name):
    here, there = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    engine = _with_retention(source_cluster, start_engine(), topic_name, "90d")
    first = _offsets(source_cluster, topic_name)
    topics.delete_records(here, topic_name, {0: 60})
    add_records(source_cluster, topic_name, 10)
    engine.wait_until_caught_up(topic_name, source_cluster)
    engine.verify("link", "--at-rest")
    wait_until(lambda: not engine.status().problems, "no problems")

    # The source overtakes the mirror, and the engine dies in between.
    engine.kill()
    add_records(source_cluster, topic_name, 500)
    topics.delete_records(here, topic_name, {0: 600})
    engine.start()
    engine.wait_until_caught_up(topic_name, source_cluster)
    kept = [*first, *range(RECORDS, RECORDS + 10), *range(600, 610)]
    assert _offsets(destination_cluster, topic_name) == kept
    assert engine.mirror(topic_name).partitions[0].offsets_lost == 490
    engine.verify("link")

    engine.delete_mirror(topic_name, keep=True)
    with refused("RETENTION_NEEDED"):
        engine.create_mirror("link", topic_name)
    engine.create_mirror("link", topic_name, retention_ms=90 * 86_400_000)
    engine.run("mirror", "promote", topic_name)
    assert _offsets(destination_cluster, topic_name) == kept
    assert topics.settings(there, topic_name)["retention.ms"] == str(90 * 86_400_000)


def test_an_archive_is_saved_after_its_source_is_lost(start_cluster, destination_cluster, start_engine, topic_name):
    source, there = start_cluster(settings={"log.retention.bytes": 1 << 30}), destination_cluster.bootstrap_servers
    engine = _with_retention(source, start_engine(), topic_name, "7d")
    source.nodes[0].stop()
    engine.run("mirror", "update", topic_name, "--retention", "forever")
    wait_until(lambda: topics.settings(there, topic_name)["retention.ms"] == "-1", "the longer retention")
    engine.run("mirror", "failover", topic_name, "--yes")
    settings = topics.settings(there, topic_name)
    assert (settings["retention.ms"], settings["retention.bytes"]) == ("-1", "-1")


def test_only_a_retention_below_that_of_the_source_needs_a_confirmation(source_cluster, start_engine, topic_name):
    engine = linked(source_cluster, start_engine(), topic_name, [])
    topics.create(source_cluster.bootstrap_servers, topic_name, config={"retention.ms": str(2 * 86_400_000)})
    engine.run("mirror", "create", topic_name, "--link", "link")
    engine.wait_until_caught_up(topic_name, source_cluster)
    assert "may delete old records" in engine.run("mirror", "update", topic_name, "--retention", "1d", code=2).stderr
    assert "90 days" in engine.run("mirror", "update", topic_name, "--retention", "90d").stdout
    assert "RETENTION_SHORTENED" not in engine.run("events", "-o", "json").stdout


def test_an_archive_that_follows_its_source_again(source_cluster, destination_cluster, start_engine, topic_name):
    there = destination_cluster.bootstrap_servers
    engine = _with_retention(source_cluster, start_engine(), topic_name, "forever")
    topics.delete_records(source_cluster.bootstrap_servers, topic_name, {0: 60})
    assert (
        "may delete old records" in engine.run("mirror", "update", topic_name, "--retention", "source", code=2).stderr
    )
    assert topics.log_starts(there, topic_name) == {0: aging.LOG_START}
    engine.run("mirror", "update", topic_name, "--retention", "source", "--yes")
    wait_until(lambda: topics.log_starts(there, topic_name) == {0: 60}, "the log start of the source")


def test_a_shorter_retention_is_no_damage(source_cluster, start_cluster, start_engine, topic_name):
    destination = start_cluster(
        settings={"log.retention.check.interval.ms": 500, "log.initial.task.delay.ms": 500}, past=DESTINATION
    )
    engine = _with_retention(source_cluster, start_engine(destination.bootstrap_servers), topic_name, "2s")
    for end in (RECORDS, 2 * RECORDS):
        wait_until(
            lambda end=end: topics.log_starts(destination.bootstrap_servers, topic_name) == {0: end}, "retention"
        )
        add_records(source_cluster, topic_name, RECORDS)
        engine.wait_until_caught_up(topic_name, source_cluster)
    engine.verify("link")
    wait_until(lambda: not engine.status().problems, "no problems")
    engine.run("mirror", "update", topic_name, "--retention", "forever")
    wait_until(lambda: topics.settings(destination.bootstrap_servers, topic_name)["retention.ms"] == "-1", "no limit")


def test_a_mirror_has_at_least_the_replicas_of_its_source(start_cluster, start_engine, topic_name):
    cluster = start_cluster(nodes=3, settings={"default.replication.factor": 1})
    servers = cluster.bootstrap_servers
    engine = start_engine(servers)
    engine.create_link("like", servers, topic_prefix="like.")
    engine.create_link("three", servers, topic_prefix="three.", config={"mirror.topic.replication.factor": "3"})
    for replicas in (1, 2):
        name = f"{topic_name}-{replicas}"
        topics.create(servers, name, replicas=replicas)
        assert engine.create_mirror("like", name).replication_factor == replicas
        assert engine.create_mirror("three", name).replication_factor == 3


def test_a_chain_and_a_fan_out(source_cluster, destination_cluster, start_cluster, start_engine, topic_name):
    third = start_cluster(past=DESTINATION)
    a, b, c = (cluster.bootstrap_servers for cluster in (source_cluster, destination_cluster, third))
    # The old records of the source must not expire during the test.
    limits = {"retention.ms": str(30 * 86_400_000), "retention.bytes": "5000000000"}
    topics.create(a, topic_name, config=limits)
    at_b = linked(source_cluster, start_engine(), topic_name, [topic_name])
    at_c = start_engine(c)
    at_c.create_link("chain", b)
    at_c.create_link("direct", a, topic_prefix="a.")
    names = [at_c.create_mirror(link, topic_name).name for link in ("chain", "direct")]
    wait_for_state(at_c, names, "ACTIVE")
    add_records(source_cluster, topic_name, 50)
    mark = "message.timestamp.after.max.ms"
    before = topics.settings(b, topic_name)[mark]
    limits["retention.ms"] = str(60 * 86_400_000)
    topics.alter(a, topic_name, limits)
    wait_until(
        lambda: topics.settings(b, topic_name)[mark] == topics.settings(c, names[1])[mark] != before, "the change"
    )
    at_b.wait_until_caught_up(topic_name, source_cluster)
    at_c.run("mirror", "promote", *names, "--no-wait")
    wait_for_detail(at_c, topic_name, "its source is itself a mirror")
    at_c.run("mirror", "failover", topic_name, "--yes")
    wait_for_state(at_c, names, "STOPPED")
    offsets = _offsets(source_cluster, topic_name)
    assert len(offsets) == aging.VISIBLE_RECORDS + RECORDS + 50
    for name in names:
        assert _offsets(third, name) == offsets
        assert topics.settings(c, name).items() >= limits.items()
        assert int(topics.settings(c, name)[mark]) not in range(2**62, 2**63 - 1)
    compare.assert_mirrors(a, b, topic_name)
