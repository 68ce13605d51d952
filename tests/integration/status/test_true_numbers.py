"""What an operator sees before a decision is true, also when something has failed or was left out."""

import logging
import re
import time
from contextlib import ExitStack

import pytest

from clusterlink_proto import v1
from tests.support import clusters, groups, produce, topics
from tests.support.cutover import RECORDS, add_records, as_json, linked, transactional, wait_for_detail, wait_for_state
from tests.support.quotas import set_quota
from tests.support.waiting import wait_until
from tests.switchover.drill import Drill

pytestmark = pytest.mark.change


def _link(engine, name, source, *options):
    remote = ("--remote-bootstrap-server", source.bootstrap_servers)
    return engine.run("link", "create", name, *remote, "--config", "metadata.max.age.ms=500", *options)


def _new_topic(cluster, name, records):
    topics.create(cluster.bootstrap_servers, name, is_empty=True)
    add_records(cluster, name, records)


def _wait_for_copy(engine, source, *names):
    for name in names:
        wait_until(lambda name=name: name in engine.run("mirror", "list").stdout, f"a mirror topic for {name}")
        engine.wait_until_caught_up(name, source)


def _codes(engine):
    return [problem.code for problem in engine.status().causes]


def test_foreign_records_are_not_copied_ones(source_cluster, destination_cluster, start_engine, topic_name):
    failed, paused, _ = names = [f"{topic_name}-{suffix}" for suffix in "abc"]
    engine = linked(source_cluster, start_engine(), topic_name, names)
    engine.pause(paused)
    for name in (failed, paused):
        add_records(destination_cluster, name, 500)
    wait_for_state(engine, [failed], "FAILED")
    add_records(source_cluster, failed, 300)
    add_records(source_cluster, paused, 20)
    topics.grow(source_cluster.bootstrap_servers, paused, 2)
    produce.write(source_cluster.bootstrap_servers, paused, produce.random_bytes(2, partitions=2))

    expected = "322 records of 3 partitions are missing"
    preview = engine.run("failover", "link", "--dry-run", "--verbose").stdout
    assert expected in preview
    assert "That includes 300 records of 1 failed mirror topic" in preview
    assert engine.mirror(failed).partitions[0].source_high_watermark == RECORDS + 300
    assert "At risk are 322 known records" in engine.run("link", "readiness", "link", code=1).stdout
    wait_until(lambda: engine.status().links[0].lag.records == 322, "the status to have the same number")
    wait_until(lambda: "Failed" in engine.status().links[0].not_ready_reason, "the status to show the readiness")
    assert sum(map(float, re.findall(r"(?m)^clusterlink_mirror_lag_offsets.* (\S+)$", engine.metrics()))) == 322
    assert expected in engine.run("failover", "link", "--yes", "--verbose").stdout


def test_latest_leaves_out_only_what_is_older_than_the_link(
    source_cluster, destination_cluster, start_engine, topic_name
):
    old, young = f"{topic_name}-old", f"{topic_name}-young"
    _new_topic(source_cluster, old, 30)
    engine = start_engine()
    _link(engine, "link", source_cluster, "--config", "mirror.start.offset.spec=latest")
    _new_topic(source_cluster, young, 50)
    topics.grow(source_cluster.bootstrap_servers, old, 2)
    produce.write(source_cluster.bootstrap_servers, old, produce.random_bytes(10, partitions=2))
    engine.run("link", "update", "link", "--include-topics", f"{topic_name}-*")
    _wait_for_copy(engine, source_cluster, old, young)
    wait_for_state(engine, [old], "ACTIVE")
    assert topics.log_starts(destination_cluster.bootstrap_servers, young) == {0: 0}
    assert topics.log_starts(destination_cluster.bootstrap_servers, old) == {0: 35, 1: 0}
    assert (
        "left out up to 35 older records on purpose" in engine.run("failover", "link", "--dry-run", "--verbose").stdout
    )


def test_a_link_continues_the_automatic_topics_of_the_one_that_it_replaces(source_cluster, start_engine, topic_name):
    kept, unwanted = names = f"{topic_name}-a", f"{topic_name}-connect-offsets"
    for name in names:
        _new_topic(source_cluster, name, 10)
    engine, filters = start_engine(), ("--include-topics", f"{topic_name}-*")
    assert f"the same tool here: {unwanted}." in _link(engine, "old", source_cluster, *filters).stderr
    _wait_for_copy(engine, source_cluster, *names)
    assert [said["code"] for said in as_json(engine, "link", "check", "old")["consequences"]] == ["UNWISE_TOPICS"]
    topic_id = engine.mirror(kept).topic_id
    engine.run("mirror", "update", kept, "--retention", "30d", "--yes")
    engine.run("mirror", "delete", unwanted, "--yes")
    engine.run("link", "delete", "old", "--detach")
    add_records(source_cluster, kept, 10)

    _link(engine, "new", source_cluster, *filters)
    _wait_for_copy(engine, source_cluster, kept)
    assert (engine.mirror(kept).topic_id, engine.mirror(kept).retention_ms) == (topic_id, 30 * 86_400_000)
    wait_until(lambda: f"detached: {unwanted}" in str(as_json(engine, "link", "task", "list", "new")), "a note")
    assert _codes(engine) == []
    engine.pause(kept)
    assert _codes(engine) == ["TOPICS_NOT_COPIED"]


def test_a_new_link_does_not_take_foreign_records_for_copied_ones(
    source_cluster, destination_cluster, start_engine, topic_name
):
    _new_topic(source_cluster, topic_name, 100)
    engine, filters = start_engine(), ("--include-topics", f"{topic_name}*")
    _link(engine, "old", source_cluster, *filters)
    _wait_for_copy(engine, source_cluster, topic_name)
    engine.run("link", "pause", "old")
    add_records(destination_cluster, topic_name, 20)
    engine.run("link", "delete", "old", "--detach")
    _link(engine, "new", source_cluster, *filters)
    wait_until(lambda: _codes(engine) == ["TASK_FAILING"], "the status to name the topic")
    assert "100 instead of 120" in engine.status().causes[0].reason


def test_a_preview_says_that_it_does_not_count_a_source_that_was_created_again(
    source_cluster, start_engine, topic_name
):
    engine = linked(source_cluster, start_engine(), topic_name, [topic_name])
    topics.delete(source_cluster.bootstrap_servers, topic_name)
    wait_until(lambda: not topics.exists(source_cluster.bootstrap_servers, topic_name), "the deletion")
    _new_topic(source_cluster, topic_name, 300)
    wait_for_state(engine, [topic_name], "FAILED")
    assert "all its records are missing too" in engine.run("failover", "link", "--dry-run", "--verbose").stdout


@pytest.mark.nightly
def test_the_numbers_of_a_route_include_what_its_gateways_have_not_seen(
    source_cluster, destination_cluster, start_engine, log_directory, topic_name
):
    (directory := log_directory / topic_name).mkdir()
    with ExitStack() as stack:
        drill = Drill(topic_name, source_cluster, destination_cluster, engine := start_engine(), directory, stack)
        stack.callback(drill.kill)
        drill.link()
        drill.serve()
        topic = drill.inputs[0]
        produce.write(drill.bootstrap, topic, produce.random_bytes(100, size=10))
        engine.wait_until_caught_up(topic, source_cluster)
        engine.pause(topic)
        link = engine.mirror(topic).link
        assert "No acknowledged record is missing" in engine.run("failover", link, "--dry-run", "--verbose").stdout
        add_records(source_cluster, topic, 300)
        assert "count too: 300 records" in engine.run("failover", link, "--dry-run", "--verbose").stdout
        assert "count too: 300 records" in engine.run("failover", link, "--yes", "--verbose").stdout


@pytest.mark.nightly
def test_records_are_set_aside_under_a_quota(start_cluster, start_engine, topic_name, tmp_path):
    source = start_cluster()
    engine = linked(source, start_engine(), topic_name, [topic_name], mode=v1.LINK_MODE_BIDIRECTIONAL)
    engine.run("failover", "link", "--yes")
    set_quota(source, "consumer_byte_rate", 500_000)
    produce.write(source.bootstrap_servers, topic_name, produce.random_bytes(12_000))
    wait_until(lambda: [each.records for each in engine.status().record_sets] == [12_000], "the set")
    saving = engine.run("set-aside", "save", "link", str(tmp_path))
    assert "Saved 12,000 records" in saving.stderr


@pytest.mark.nightly
def test_two_sites_without_a_prefix_are_healthy(source_cluster, destination_cluster, start_engine, topic_name):
    east, west = start_engine(source_cluster.bootstrap_servers), start_engine()
    for engine, cluster, name in ((east, destination_cluster, "west"), (west, source_cluster, "east")):
        _new_topic(cluster, f"{topic_name}-{name}", 1)
        _link(engine, "link", cluster, "--include-topics", f"{topic_name}-*")
        _wait_for_copy(engine, cluster, f"{topic_name}-{name}")
    assert _codes(west) == []


@pytest.mark.nightly
def test_a_chain_says_what_it_cannot_know(source_cluster, destination_cluster, start_cluster, start_engine, topic_name):
    linked(source_cluster, start_engine(), topic_name, [topic_name])
    last = start_engine(start_cluster(past=clusters.DESTINATION).bootstrap_servers)
    _link(last, "link", destination_cluster, "--include-topics", f"{topic_name}*")
    wait_until(lambda: _codes(last) == ["TOPICS_NOT_COPIED"], "the status to name the topic")
    assert f"mirror topics themselves: {topic_name}" in str(as_json(last, "link", "task", "list", "link"))
    last.create_mirror("link", topic_name)
    last.wait_until_caught_up(topic_name, destination_cluster)
    assert "The source is itself a mirror" in last.run("mirror", "promote", topic_name, "--dry-run").stderr


def test_two_active_sites_say_what_they_cannot_know(source_cluster, destination_cluster, start_engine, topic_name):
    linked(
        destination_cluster,
        east := start_engine(source_cluster.bootstrap_servers),
        topic_name,
        [],
        topic_prefix="west.",
    )
    linked(source_cluster, west := start_engine(), topic_name, [], topic_prefix="east.")
    for engine, cluster in ((east, destination_cluster), (west, source_cluster)):
        _new_topic(cluster, topic_name, 10)
        engine.create_mirror("link", topic_name)
    for name in (topic_name, f"west.{topic_name}"):
        groups.commit(source_cluster.bootstrap_servers, topic_name, name, {0: 10})
    preview = west.run("failover", "link", "--dry-run", "--verbose").stdout
    assert f"offsets on west.{topic_name} are not copied back" in preview
    assert "also read topics without a mirror" not in preview


def test_only_committed_records_behind_a_transaction_delay_groups(
    source_cluster, destination_cluster, start_engine, topic_name
):
    held, other = names = f"{topic_name}-a", f"{topic_name}-b"
    linked(source_cluster, start_engine(), topic_name, names)
    slow, exact = (transactional(source_cluster, name) for name in names)
    slow.begin_transaction()
    slow.produce(held, b"open")
    slow.flush()

    def copied():
        return groups.committed(destination_cluster.bootstrap_servers, topic_name, other, 1).get(0)

    groups.commit(source_cluster.bootstrap_servers, topic_name, other, {0: 50})
    wait_until(lambda: copied() == 50, "the offset to pass the open transaction", deadline=40)
    exact.begin_transaction()
    exact.produce(held, b"result")
    exact.commit_transaction()
    exact.begin_transaction()
    exact.produce(held, b"next")
    exact.flush()
    groups.commit(source_cluster.bootstrap_servers, topic_name, other, {0: 60})
    time.sleep(5)  # Several rounds of the offset sync. No event shows that a round has held an offset back.
    assert copied() == 50
    slow.commit_transaction()
    wait_until(lambda: copied() == 60, "the offset to follow its result", deadline=40)
    exact.abort_transaction()


def test_the_log_start_follows_a_source_without_a_cleanup_policy(
    source_cluster, destination_cluster, start_engine, topic_name
):
    source, destination = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers

    def set_policy(policy):
        topics.alter(source, topic_name, {"cleanup.policy": policy})
        wait_until(lambda: topics.settings(source, topic_name)["cleanup.policy"] == policy, "the policy")

    topics.create(source, topic_name, config={"cleanup.policy": ""}, is_empty=True)
    engine = linked(source_cluster, start_engine(), topic_name, [topic_name])
    engine.pause(topic_name)
    set_policy("delete")
    topics.delete_records(source, topic_name, {0: 40})
    set_policy("")
    engine.resume(topic_name)
    wait_until(lambda: topics.log_starts(destination, topic_name) == {0: 40}, "the log start to follow")
    assert engine.state(topic_name) == "ACTIVE"
    engine.run("failover", "link", "--yes")
    wait_until(lambda: not topics.settings(destination, topic_name)["cleanup.policy"], "the topic's own policy")


@pytest.mark.nightly
@pytest.mark.parametrize("seconds", [0, 50])
@pytest.mark.parametrize(("side", "quota"), [("remote", "consumer_byte_rate"), ("local", "producer_byte_rate")])
def test_a_quota_is_named_and_lets_no_batch_follow_a_failover(
    start_cluster, start_engine, topic_name, side, quota, seconds
):
    source, destination = start_cluster(), start_cluster(past=clusters.DESTINATION)
    engine = linked(source, start_engine(destination.bootstrap_servers), topic_name, [f"{topic_name}-quiet"])
    topics.create(source.bootstrap_servers, topic_name, 4, is_empty=True)
    produce.write(source.bootstrap_servers, topic_name, produce.random_bytes(160_000, partitions=4))
    set_quota(source if side == "remote" else destination, quota, 500_000)
    engine.create_mirror("link", topic_name)
    wait_for_detail(engine, topic_name, f"a quota of the {side} cluster")
    wait_until(lambda: _codes(engine) == ["QUOTA_EXCEEDED"], "the status to name the quota")
    for _ in range(seconds):
        time.sleep(1)  # The cause must stay the same for longer than the timeout of a request.
        assert _codes(engine) == ["QUOTA_EXCEEDED"]
    assert quota in engine.status().causes[0].reason

    began = time.monotonic()
    engine.run("failover", "link", "--yes")
    logging.getLogger(__name__).warning("failover under %s: %.1f s", quota, time.monotonic() - began)
    mirror = engine.mirror(topic_name)
    assert not mirror.state_detail
    assert "did not respond in time" not in engine.log()
    # A throttled broker may read batches that the engine has given up much later, and nothing shows when it has.
    time.sleep(0 if seconds or side == "remote" else 60)
    assert topics.log_ends(destination.bootstrap_servers, topic_name) == dict(mirror.cut_offsets)
    assert mirror.missing_at_failover.records == 160_000 - sum(mirror.cut_offsets.values())
