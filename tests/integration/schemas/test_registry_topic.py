"""The topic of a schema registry. The registry is a member of its group here, which is all that the engine sees of it."""

import json
from contextlib import contextmanager

import pytest
from confluent_kafka.admin import AclOperation, ResourcePatternType, ResourceType
from kafka.protocol.consumer import (
    JoinGroupRequest,
    JoinGroupResponse,
    LeaveGroupRequest,
    LeaveGroupResponse,
    SyncGroupRequest,
    SyncGroupResponse,
)

from clusterlink_proto import v1
from tests.support import groups, produce, raw, rights, topics, ways
from tests.support.equality import assert_becomes_equal
from tests.support.waiting import wait_until

pytestmark = pytest.mark.nightly

_BOTH_WAYS = "LINK_MODE_BIDIRECTIONAL"


@contextmanager
def _registry(cluster, *, may_write):
    groups.offsets(cluster.bootstrap_servers, "schema-registry")  # The coordinator has started after that.
    identity = json.dumps({"host": "registry", "port": 8081, "master_eligibility": may_write, "version": 1}).encode()
    protocol = JoinGroupRequest.JoinGroupRequestProtocol(name="v0", metadata=identity)
    times = {"session_timeout_ms": 120_000, "rebalance_timeout_ms": 10_000}
    join = JoinGroupRequest(group_id="schema-registry", member_id="", protocol_type="sr", protocols=[protocol], **times)
    with raw.Connection("127.0.0.1", cluster.nodes[0].port) as connection:
        joined = connection.call(join, JoinGroupResponse, 3)
        member = {"group_id": "schema-registry", "member_id": joined.member_id}
        sync = SyncGroupRequest(**member, generation_id=joined.generation_id, assignments=[])
        assert connection.call(sync, SyncGroupResponse, 2).error_code == 0
        try:
            yield
        finally:
            connection.call(LeaveGroupRequest(**member), LeaveGroupResponse, 2)


@pytest.fixture
def engine(start_engine, source_cluster, destination_cluster):
    topics.create(source_cluster.bootstrap_servers, "_schemas")
    produce.write(source_cluster.bootstrap_servers, "_schemas", produce.varied(3))
    started = start_engine()
    started.create_link("link", source_cluster.bootstrap_servers, mode=_BOTH_WAYS)
    yield started
    started.close()
    for cluster in (source_cluster, destination_cluster):
        topics.delete(cluster.bootstrap_servers, "_schemas")


def test_no_topic_becomes_a_mirror_under_a_registry_that_may_write(engine, source_cluster, destination_cluster):
    create, refusal = ("mirror", "create", "_schemas", "--link", "link"), "leader.eligibility=false"
    with _registry(destination_cluster, may_write=True):
        assert refusal in engine.run(*create, code=1).stderr
    with _registry(destination_cluster, may_write=False):
        engine.run(*create)
    assert_becomes_equal(source_cluster, destination_cluster, "_schemas")
    engine.wait_until_caught_up("_schemas", source_cluster)
    with _registry(source_cluster, may_write=True):
        assert (
            refusal in engine.run("mirror", "reverse-and-start", "_schemas", "--link", "link", "--yes", code=1).stderr
        )
        engine.run("failover", "link", "--yes")
        assert refusal in "".join(vars(engine.run("failback", "link", "--yes", "--verbose", code=1)).values())
    with _registry(destination_cluster, may_write=True):
        assert refusal in "".join(vars(engine.run("failover", "link", "--undo", "--yes", "--verbose", code=1)).values())
    engine.run("failback", "link", "--yes")


def test_missing_schemas_are_named_and_a_promote_waits_for_them(engine, source_cluster, topic_name):
    topics.create(source_cluster.bootstrap_servers, topic_name)
    engine.create_mirror("link", topic_name)
    readiness = " ".join(engine.run("link", "readiness", "link", code=None).stdout.split())
    assert "The topic _schemas of a schema registry has no mirror" in readiness
    assert "of the link, or mirror the topic" in readiness
    engine.create_mirror("link", "_schemas")
    engine.wait_until_caught_up("_schemas", source_cluster)
    engine.pause("_schemas")
    produce.write(source_cluster.bootstrap_servers, "_schemas", produce.varied(1))
    for command in (("link", "readiness", "link"), ("failover", "link", "--dry-run", "--verbose")):
        assert "gives their ids out a second time" in " ".join(engine.run(*command, code=None).stdout.split())
    engine.promote(topic_name)
    wait_until(lambda: "may lack the schemas" in str(engine.mirror(topic_name)), "the promote to wait")
    engine.resume("_schemas")
    wait_until(lambda: engine.state(topic_name) == "STOPPED", "the promote")


def test_a_registry_that_the_engine_may_not_see_gives_a_warning(secured_clusters, start_engine, topic_name):
    (old, _), name = secured_clusters, f"{topic_name}._schemas"
    topics.create(old.bootstrap_servers, name)
    granted = [*rights.remote(name), *rights.failback(name, name)]
    rights.grant(old.bootstrap_servers, "alice", [right for right in granted if right[0] != ResourceType.BROKER])
    marking = (ResourceType.BROKER, "kafka-cluster", ResourcePatternType.LITERAL, AclOperation.CLUSTER_ACTION)
    rights.grant(old.bootstrap_servers, "alice", [marking])
    engine = start_engine()
    link = v1.Link(name="link", remote_cluster=ways.plain_text("alice", "s").remote(old), mode=_BOTH_WAYS)
    engine.links.CreateLink(v1.CreateLinkRequest(link=link), timeout=60)
    engine.create_mirror("link", name)
    engine.wait_until_caught_up(name, old)
    engine.run("failover", "link", "--yes")

    def warns():
        printed = engine.run("failback", "link", "--dry-run", "--verbose")
        return "It is unknown whether a schema registry may write" in " ".join(
            (printed.stdout + printed.stderr).split()
        )

    assert warns()
    rights.grant(old.bootstrap_servers, "alice", [(*marking[:3], AclOperation.DESCRIBE)])
    wait_until(lambda: not warns(), "the warning to end")
