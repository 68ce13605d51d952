"""The topic of a schema registry. The registry is a member of its group here, which is all that the engine sees of it."""

import json
from contextlib import contextmanager

import pytest
from kafka.protocol.consumer import (
    JoinGroupRequest,
    JoinGroupResponse,
    LeaveGroupRequest,
    LeaveGroupResponse,
    SyncGroupRequest,
    SyncGroupResponse,
)

from tests.support import groups, produce, raw, topics
from tests.support.equality import assert_becomes_equal
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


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
    started.create_link("link", source_cluster.bootstrap_servers, mode="LINK_MODE_BIDIRECTIONAL")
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
        assert refusal in "".join(vars(engine.run("failback", "link", "--yes", code=1)).values())
    with _registry(destination_cluster, may_write=True):
        assert refusal in "".join(vars(engine.run("failover", "link", "--undo", "--yes", code=1)).values())
    engine.run("failback", "link", "--yes")


def test_missing_schemas_are_named_and_a_promote_waits_for_them(engine, source_cluster, topic_name):
    topics.create(source_cluster.bootstrap_servers, topic_name)
    engine.create_mirror("link", topic_name)
    assert "gives an id out twice" in " ".join(engine.run("link", "readiness", "link", code=None).stdout.split())
    engine.create_mirror("link", "_schemas")
    engine.wait_until_caught_up("_schemas", source_cluster)
    engine.pause("_schemas")
    produce.write(source_cluster.bootstrap_servers, "_schemas", produce.varied(1))
    for command in (("link", "readiness", "link"), ("failover", "link", "--dry-run")):
        assert "gives their ids out a second time" in " ".join(engine.run(*command, code=None).stdout.split())
    engine.promote(topic_name)
    wait_until(lambda: "may lack the schemas" in str(engine.mirror(topic_name)), "the promote to wait")
    engine.resume("_schemas")
    wait_until(lambda: engine.state(topic_name) == "STOPPED", "the promote")
