"""The engine reports what is true now, also if another client has changed it."""

import socket
import threading
from contextlib import contextmanager, suppress

import grpc
import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, TopicPartition

from clusterlink_proto import v1
from tests.support import groups, produce, topics
from tests.support.cutover import RECORDS, add_records, linked
from tests.support.waiting import wait_until

pytestmark = pytest.mark.change


def _problems(engine):
    return {problem.code for problem in engine.status().problems}


def _not_ready(engine):
    found = engine.links.GetLinkReadiness(v1.GetLinkReadinessRequest(link="link"), timeout=60).findings
    return {each.code: each.text for each in found if each.status == v1.READINESS_STATUS_NOT_READY}


@contextmanager
def _forwarded(port):
    """Provide a second address of a port, which ends with all its connections."""
    server, sockets = socket.create_server(("127.0.0.1", 0)), []

    def carry(one, other):
        with suppress(OSError):
            while data := one.recv(65536):
                other.sendall(data)

    def accept():
        with suppress(OSError):
            while True:
                sockets.extend(pair := (server.accept()[0], socket.create_connection(("127.0.0.1", port))))
                for ends in (pair, pair[::-1]):
                    threading.Thread(target=carry, args=ends, daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    yield f"127.0.0.1:{server.getsockname()[1]}"
    for each in (server, *sockets):
        with each, suppress(OSError):
            each.shutdown(socket.SHUT_RDWR)


@pytest.fixture
def engine(source_cluster, start_engine, topic_name):
    return linked(source_cluster, start_engine(), topic_name, [topic_name], mode=v1.LINK_MODE_BIDIRECTIONAL)


@pytest.fixture
def here(destination_cluster):
    return destination_cluster.bootstrap_servers


@pytest.fixture
def there(source_cluster):
    return source_cluster.bootstrap_servers


def test_records_that_a_drill_has_deleted_are_missing_until_a_rebuild(engine, source_cluster, here, there, topic_name):
    name, lacking = topic_name, RECORDS - topics.log_starts(there, topic_name)[0]
    engine.run("failover", "link", "--yes")
    topics.delete_records(here, name, {0: RECORDS})
    undone = engine.run("failover", "link", "--undo", "--differences", "keep", "--yes", "--verbose")
    assert f"`clusterlink mirror rebuild {name}` copies them" in undone.stdout + undone.stderr
    assert _problems(engine) == {"STARTS_LATER"}
    assert (engine.mirror(name).lag.left_out, engine.mirror(name).lag.deleted) == (lacking, lacking)
    assert "STARTS_LATER" in _not_ready(engine)
    preview = engine.run("failover", "link", "--dry-run", "--verbose")
    assert f"lacks up to {lacking} older records" in preview.stdout + preview.stderr
    assert "No records are missing" not in preview.stdout + preview.stderr

    engine.run("mirror", "rebuild", name, "--yes")
    engine.wait_until_caught_up(name, source_cluster)
    assert _problems(engine) == set()
    assert "STARTS_LATER" not in _not_ready(engine)


@pytest.mark.nightly
def test_a_deletion_on_a_working_mirror_is_found_and_ends_with_that_of_the_source(engine, here, there, topic_name):
    topics.delete_records(here, topic_name, {0: RECORDS - 5})
    wait_until(lambda: _problems(engine) == {"STARTS_LATER"}, "the problem")
    topics.delete_records(there, topic_name, {0: RECORDS - 5})
    wait_until(lambda: not _problems(engine) and not engine.mirror(topic_name).lag.left_out, "its end")


def test_a_failback_names_older_records_that_production_lacks_and_promises_no_guard(engine, there, topic_name):
    engine.run("failover", "link", "--yes")
    topics.delete_records(there, topic_name, {0: RECORDS - 10})
    printed = engine.run("failback", "link", "--dry-run", "--verbose")
    said = printed.stdout + printed.stderr
    assert "older offsets that only the source has. Applications will not find them there." in said
    assert "refuses their writes" not in said
    assert "is acknowledged, never reaches the remote cluster" in said


def test_a_first_copy_is_not_ready(source_cluster, start_engine, there, topic_name):
    engine = start_engine()
    topics.create(there, topic_name, is_empty=True)
    produce.write(there, topic_name, produce.random_bytes(2000), settings={"batch.num.messages": 10})
    engine.create_link("link", there, config={"cluster.link.io.max.bytes.per.second": "20000"})
    engine.create_mirror("link", topic_name)
    wait_until(lambda: 0 < engine.mirror(topic_name).lag.records < 2000, "the first records")
    assert topic_name in _not_ready(engine)["INCOMPLETE_TOPICS"]
    engine.links.UpdateLink(
        v1.UpdateLinkRequest(link=v1.Link(name="link"), update_mask={"paths": ["config"]}), timeout=60
    )
    engine.wait_until_caught_up(topic_name, source_cluster)
    assert not _not_ready(engine)


@pytest.mark.nightly
def test_groups_that_have_not_passed_a_range_are_named(
    engine, source_cluster, destination_cluster, there, here, topic_name
):
    name, (nightly, quiet) = topic_name, (f"{topic_name}-{kind}" for kind in ("nightly", "quiet"))
    groups.commit(there, nightly, name, {0: RECORDS - 20})
    groups.commit(there, quiet, name, {0: RECORDS})
    wait_until(lambda: all(groups.committed(here, group, name, 1) for group in (nightly, quiet)), "the offsets")
    engine.run("failover", "link", "--yes")
    add_records(destination_cluster, name, 10)
    engine.run("failover", "link", "--undo", "--differences", "keep", "--yes")
    wait_until(lambda: nightly in _not_ready(engine).get("GROUP_OFFSETS", ""), "the group that would read test records")
    assert quiet not in _not_ready(engine)["GROUP_OFFSETS"]

    add_records(source_cluster, name, 4)
    wait_until(lambda: f"{quiet} 4" in _not_ready(engine)["GROUP_OFFSETS"], "the group that would skip new records")
    add_records(source_cluster, name, 30)
    for group in (nightly, quiet):
        groups.commit(there, group, name, topics.log_ends(there, name))
    wait_until(lambda: "GROUP_OFFSETS" not in _not_ready(engine), "both groups to pass the range")


def test_a_block_that_another_tool_has_lifted_is_reported(engine, there, topic_name):
    engine.run("mirror", "promote", topic_name, "--block-producers", "--yes")
    assert engine.mirror(topic_name).producers_blocked
    topics.alter(there, topic_name, {"max.message.bytes": "1000000"})
    wait_until(lambda: _problems(engine) == {"BLOCK_LIFTED"}, "the problem")
    assert not engine.mirror(topic_name).producers_blocked
    assert "blocked at the source" not in engine.run("mirror", "describe", topic_name).stdout
    engine.run("mirror", "unblock-producers", topic_name)
    wait_until(lambda: not _problems(engine), "a healthy status")


@pytest.mark.nightly
@pytest.mark.parametrize("side", ["remote", "local"])
def test_retired_bootstrap_servers_are_reported_before_a_restart(
    source_cluster, destination_cluster, start_engine, topic_name, side
):
    cluster = source_cluster if side == "remote" else destination_cluster
    # The broker advertises its own address, so the engine needs this one only for its start.
    with _forwarded(cluster.nodes[0].port) as retired:
        engine = start_engine(retired if side == "local" else "")
        linked(source_cluster, engine, topic_name, [topic_name], bootstrap=retired if side == "remote" else "")
    code = "BOOTSTRAP_DOWN" if side == "remote" else "LOCAL_BOOTSTRAP_DOWN"
    wait_until(lambda: _problems(engine) == {code}, "the problem", deadline=90)
    assert f"Its brokers are {cluster.bootstrap_servers}." in engine.status().problems[0].reason
    if side == "remote":
        engine.run("link", "update", "link", "--remote-bootstrap-server", cluster.bootstrap_servers)
        wait_until(lambda: not _problems(engine), "a healthy status")


@pytest.mark.nightly
def test_dead_groups_do_not_crowd_out_the_living_one(start_cluster, start_engine, here, topic_name):
    source, name = start_cluster(), topic_name
    there, living = source.bootstrap_servers, f"{name}-zpayments"
    engine = linked(source, start_engine(), name, [name])
    engine.pause(name)
    admin = topics.admin(there)
    for first in range(0, 21_500, 500):
        asked = (
            ConsumerGroupTopicPartitions(f"{name}-{number}", [TopicPartition(name, 0, 50)])
            for number in range(first, first + 500)
        )
        for done in [future for each in asked for future in admin.alter_consumer_group_offsets([each]).values()]:
            done.result(60)
    with groups.member(there, living, name) as member:
        member.commit(offsets=[TopicPartition(name, 0, RECORDS)], asynchronous=False)
        engine.resume(name)
        wait_until(lambda: groups.committed(here, living, name, 1) == {0: RECORDS}, "its offset", deadline=120)
    wait_until(lambda: "Left out" in str(engine.status()), "the limit", deadline=120)
    with pytest.raises(grpc.RpcError, match="repeat the command with --ignore-groups"):
        engine.promote(name)
    assert engine.state(name) == "ACTIVE"
