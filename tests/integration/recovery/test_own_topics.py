"""A recovery returns everything, and deletes only its own topics."""

import threading
import time
from contextlib import contextmanager, suppress

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import AclOperation, AclPermissionType, NewTopic

from clusterlink_proto import v1
from tests.support import clusters, groups, produce, reading, rights, set_aside, topics, ways
from tests.support.cutover import add_records, as_json, linked
from tests.support.waiting import wait_until

pytestmark = pytest.mark.change

_HOUR, _MONTH = "3600000", "2592000000"
_PAUSE_SECONDS = 15


def _words(printed):
    return " ".join((printed.stdout + printed.stderr).split())


def _failed_over(source, engine, *names):
    linked(source, engine, names[0], names)
    engine.run("failover", "link", "--yes")
    return engine


def _write(cluster, name, partition, value):
    produce.write(cluster.bootstrap_servers, name, [produce.Record(b"key", value, partition=partition)])


@contextmanager
def _creating(cluster, partitions, config):
    """Create topics again as soon as they are gone, as the broker does for a client that asks for them."""
    stop, admin = threading.Event(), topics.admin(cluster.bootstrap_servers)

    def create():
        while not stop.wait(0.02):
            wanted = [NewTopic(name, count, config=config) for name, count in partitions.items()]
            for future in admin.create_topics(wanted).values():
                with suppress(KafkaException):
                    future.result()

    thread = threading.Thread(target=create)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def test_a_failback_returns_new_topics_partitions_and_the_longer_retention(
    source_cluster, destination_cluster, start_engine, topic_name
):
    old, new = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    grown, wider, recreated, of_others, created, by_hand = (f"{topic_name}-{suffix}" for suffix in "abcdef")
    topics.create(old, recreated, config={"retention.ms": _MONTH})
    topics.create(new, of_others)
    engine = _failed_over(source_cluster, start_engine(), grown, wider, recreated)
    topics.grow(old, grown, 2)
    _write(source_cluster, grown, 1, b"lost")
    topics.grow(new, wider, 3)
    _write(destination_cluster, wider, 2, b"new")
    topics.alter(new, wider, {"retention.ms": "-1"})
    topics.delete(old, recreated)
    topics.create(old, recreated, 2, config={"retention.ms": _HOUR}, is_empty=True)
    for name in (created, by_hand):
        topics.create(new, name)
        add_records(destination_cluster, name, 20)
    topics.create(old, created, is_empty=True)
    groups.commit(new, grown, created, {0: 7})
    engine.run("link", "update", "link", "--mode", "BIDIRECTIONAL")
    engine.run("mirror", "create", by_hand, "--link", "link", "--direction", "LOCAL_TO_REMOTE")

    question = _words(engine.run("failback", "link", "--yes"))
    assert f"Takes along {created}, new at" in question
    assert f"{grown} to 2" in question
    assert "Failed back 5 topics" in question
    engine.run("replay", "link", "--yes")
    for name, count in {grown: 2, wider: 3, recreated: 1, created: 1, by_hand: 1}.items():
        assert engine.mirror(name).direction == v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL
        engine.wait_until_caught_up(name, source_cluster)
        assert len(topics.log_ends(old, name)) == len(topics.log_ends(new, name)) == count
    engine.verify("link", "--at-rest")
    assert (topics.log_ends(old, grown)[1], topics.log_ends(old, wider)[2]) == (1, 1)
    assert [topics.settings(old, name)["retention.ms"] for name in (recreated, wider)] == [_MONTH, "-1"]
    assert groups.committed(old, grown, created, 1) == {0: 7}
    assert not topics.exists(old, of_others)


def test_topics_that_a_client_creates_again_and_again_are_taken_over(
    source_cluster, destination_cluster, start_engine, topic_name
):
    old = source_cluster.bootstrap_servers
    narrow, wide = names = f"{topic_name}-a", f"{topic_name}-b"
    for name in names:
        topics.create(old, name, 3)
    engine = _failed_over(source_cluster, start_engine(), *names)
    for name in names:
        add_records(source_cluster, name, 5)
    config = {"message.timestamp.type": "LogAppendTime", "retention.ms": _HOUR, "segment.jitter.ms": "5"}
    with _creating(source_cluster, {narrow: 1, wide: 5}, config):
        engine.run("failback", "link", "--yes", "--timeout", "60")
    for name in names:
        assert len(topics.log_ends(old, name)) == 3
        assert config.items().isdisjoint(topics.own_settings(old, name).items())
    engine.verify("link", "--at-rest")


def test_records_of_a_topic_that_a_producer_has_created_are_set_aside(
    source_cluster, destination_cluster, start_engine, topic_name
):
    old = source_cluster.bootstrap_servers
    engine = _failed_over(source_cluster, start_engine(), topic_name)
    _write(source_cluster, topic_name, 0, b"lost")
    engine.crash_at("delete_topic:1:after")
    engine.run("link", "update", "link", "--mode", "BIDIRECTIONAL")
    engine.restore(topic_name)
    engine.wait()
    wait_until(lambda: not topics.exists(old, topic_name), "the deletion")
    topics.create(old, topic_name, is_empty=True)
    _write(source_cluster, topic_name, 0, b"stray")
    engine.start()
    engine.run("failback", "link", "--yes")
    engine.run("replay", "link", "--yes")
    assert {value for _, value in reading.keys_and_values(old, topic_name)[-2:]} == {b"lost", b"stray"}


@pytest.mark.nightly
def test_a_failback_waits_for_a_slow_producer(source_cluster, destination_cluster, start_engine, topic_name):
    engine = _failed_over(source_cluster, start_engine(), topic_name)
    _write(destination_cluster, topic_name, 0, b"first")
    time.sleep(_PAUSE_SECONDS)  # The pause is the input of this test.
    _write(destination_cluster, topic_name, 0, b"second")
    engine.kill()
    engine.start()
    third = threading.Timer(_PAUSE_SECONDS, _write, (destination_cluster, topic_name, 0, b"third"))
    third.start()
    try:
        assert f"producers of {topic_name}" in _words(engine.run("failback", "link", "--yes", code=3))
    finally:
        third.join()
    assert "which has had pauses of" in _words(engine.run("failback", "link", "--yes"))
    assert reading.keys_and_values(source_cluster.bootstrap_servers, topic_name)[-1] == (b"key", b"third")


def test_no_topic_is_deleted_without_a_producer_block_unless_the_request_says_so(
    source_cluster, secured_clusters, start_engine, topic_name
):
    local, state_topic = secured_clusters[1], f"_state-{topic_name}"
    granted = rights.local(topic_name, state_topic)
    rights.grant(local.bootstrap_servers, "alice", granted)
    settings = ways.plain_text("alice", "s").settings()
    engine = start_engine(local.sasl_bootstrap_servers, state_topic=state_topic, settings=settings)
    topics.create(source_cluster.bootstrap_servers, topic_name, is_empty=True)  # Its copy then needs no settings.
    _failed_over(source_cluster, engine, topic_name)
    _write(local, topic_name, 0, b"test")
    topic_id = topics.topic_id(local.bootstrap_servers, topic_name)
    denial = rights.acl(topic_name, "User:alice", AclOperation.ALTER_CONFIGS, permission=AclPermissionType.DENY)
    rights.create(local.bootstrap_servers, denial)
    undo = ("failover", "link", "--undo", "--yes")
    wait_until(lambda: "cannot be blocked" in _words(engine.run(*undo, "--dry-run", code=None)), "the denial")
    assert "--discard" in _words(engine.run(*undo, code=1))
    assert topics.topic_id(local.bootstrap_servers, topic_name) == topic_id
    engine.run(*undo, "--discard", "--timeout", "60")
    assert b"test" not in dict(reading.keys_and_values(local.bootstrap_servers, topic_name)).values()


@pytest.mark.parametrize("has_tail", [False, pytest.param(True, marks=pytest.mark.nightly)])
def test_a_second_standby_does_not_fail_back_over_the_first(
    source_cluster, destination_cluster, start_cluster, start_engine, topic_name, has_tail
):
    other_cluster = start_cluster(past=clusters.DESTINATION)
    first = linked(source_cluster, start_engine(), topic_name, [topic_name])
    second = linked(source_cluster, start_engine(other_cluster.bootstrap_servers), topic_name, [])
    second.create_mirror("link", topic_name)
    second.wait_until_caught_up(topic_name, source_cluster)
    for engine in (first, second):
        engine.run("failover", "link", "--yes")
    add_records(source_cluster, topic_name, 3 * has_tail)
    _write(destination_cluster, topic_name, 0, b"first")
    _write(other_cluster, topic_name, 0, b"second")
    first.run("failback", "link", "--yes")
    production = topics.topic_id(source_cluster.bootstrap_servers, topic_name)

    assert "brought back by another recovery" in _words(second.run("failback", "link", "--yes", code=1))
    assert as_json(second, "link", "describe", "link")["mode"] != "BIDIRECTIONAL"
    wait_until(lambda: "clusterlink failover link --undo" in _words(second.run("status", code=1)), "the advice")
    second.run("failover", "link", "--undo", "--yes")
    assert topics.topic_id(source_cluster.bootstrap_servers, topic_name) == production
    second.verify("link", "--at-rest")
    assert b"second" in {each.value for each in set_aside.aside(second, other_cluster, topic_name)}


def test_the_end_of_a_chain_fails_back_only_after_the_middle_has_failed_over(
    source_cluster, destination_cluster, start_cluster, start_engine, topic_name
):
    last_cluster = start_cluster(past=clusters.DESTINATION)
    middle = linked(source_cluster, start_engine(), topic_name, [topic_name])
    last = linked(destination_cluster, start_engine(last_cluster.bootstrap_servers), topic_name, [])
    last.create_mirror("link", topic_name)
    last.wait_until_caught_up(topic_name, destination_cluster)
    last.run("failover", "link", "--yes")
    _write(source_cluster, topic_name, 0, b"late")
    _write(last_cluster, topic_name, 0, b"new")
    middle.wait_until_caught_up(topic_name, source_cluster)

    assert "is the mirror of another link" in _words(last.run("failback", "link", "--yes", code=1))
    wait_until(lambda: "First fail that link over" in _words(last.run("status", code=1)), "the advice")
    assert "clusterlink failback" not in _words(last.run("status", "--verbose", code=1))
    assert middle.state(topic_name) == "ACTIVE"

    middle.run("failover", "link", "--yes")
    last.run("failback", "link", "--yes")
    middle.run("failback", "link", "--yes")
    middle.run("replay", "link", "--yes")
    values = [value for _, value in reading.keys_and_values(source_cluster.bootstrap_servers, topic_name)]
    assert values[-2:] == [b"new", b"late"]


def test_a_user_chooses_the_silence_of_a_failback(source_cluster, destination_cluster, start_engine, topic_name):
    engine = _failed_over(source_cluster, start_engine(), topic_name)
    _write(destination_cluster, topic_name, 0, b"last")
    patient = ("failback", "link", "--yes", "--quiet-for", "1h", "--timeout", "5s")
    wait_until(lambda: "for another write to" in _words(engine.run(*patient, code=3)), "the chosen wait")
    assert engine.mirror(topic_name).direction == v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE
    engine.run("failback", "link", "--yes", "--quiet-for", "2s")
    assert engine.mirror(topic_name).direction == v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL
    assert set_aside.in_topic(source_cluster, topic_name) == set_aside.in_topic(destination_cluster, topic_name)
