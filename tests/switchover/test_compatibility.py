"""The checks compare what clients use with what the target accepts, between Kafka 3.9 and 4."""

import json
import time
from contextlib import contextmanager

import pytest
from confluent_kafka import Producer
from kafka.protocol.consumer.fetch import FetchRequest, FetchResponse
from kafka.protocol.metadata.api_versions import ApiVersionsRequest, ApiVersionsResponse
from kafka.protocol.sasl import (
    SaslAuthenticateRequest,
    SaslAuthenticateResponse,
    SaslHandshakeRequest,
    SaslHandshakeResponse,
)

from clusterlink_engine.base.address import parse_address
from clusterlink_engine.devkit import kafka
from clusterlink_engine.gateway.messages import ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse
from clusterlink_engine.wire.error_codes import Code
from tests.support import calls, cutover, raw, topics, ways
from tests.support.clusters import DESTINATION, SOURCE, AgedCluster
from tests.support.waiting import wait_until
from tests.switchover.drill import ROUTE
from tests.switchover.findings import commit, finds

pytestmark = pytest.mark.nightly

_PLAIN = {"LOGIN_NOT_COMPARED": ["PLAIN", '"app"']}


@pytest.fixture(scope="module")
def clusters(log_directory):
    """Provide an old cluster with more users and SASL mechanisms than the new one. The user "stranger" may do nothing."""
    settings = {"super.users": "User:ANONYMOUS;User:app;User:admin"}
    options = {"users": dict.fromkeys(("app", "stranger"), ways.PASSWORD), "log_directory": log_directory}
    old = AgedCluster("3.9.2", 1, settings, past=SOURCE, name="compared-old", **options)
    settings |= {"sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256"}
    new = AgedCluster(kafka.DEFAULT_VERSION, 1, settings, past=DESTINATION, name="compared-new", **options)
    with kafka.running(old, new):
        yield old, new


@pytest.fixture
def drill(clusters, new_drill):
    """Provide a route whose clients must log in."""
    created = new_drill(*clusters)
    created.link()
    sections = (
        f'[{side}_cluster]\nbootstrap_servers = ["{cluster.sasl_bootstrap_servers}"]\n'
        for side, cluster in created.clusters.items()
    )
    (created.directory / "gateway-0.toml").write_text("".join(sections))
    created.serve()
    return created


def _login(name, user="app", mechanism="SCRAM-SHA-256"):
    settings = {"client.id": name, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": mechanism}
    return settings | {"sasl.username": user, "sasl.password": ways.PASSWORD}


def _producer(drill, settings):
    """Return a producer that has written a record. With a transactional id, its transaction is still open."""
    producer = Producer({"bootstrap.servers": drill.bootstrap, "log_level": 0, "enable.idempotence": True, **settings})
    if "transactional.id" in settings:
        producer.init_transactions(60)
        producer.begin_transaction()
    producer.produce(drill.inputs[0], "value")
    assert producer.flush(60) == 0
    return producer


@contextmanager
def _connection(drill, user):
    with raw.Connection(*parse_address(drill.bootstrap)) as connection:
        connection.call(SaslHandshakeRequest(mechanism="PLAIN"), SaslHandshakeResponse, 1)
        token = SaslAuthenticateRequest(auth_bytes=f"\0{user}\0{ways.PASSWORD}".encode())
        assert not connection.call(token, SaslAuthenticateResponse, 1).error_code
        yield connection


def _fetch(connection, topic, offset):
    kind = FetchRequest.FetchTopic
    read = [
        kind(topic=topic, partitions=[kind.FetchPartition(partition=0, fetch_offset=offset, partition_max_bytes=1)])
    ]
    return connection.call(FetchRequest(topics=read), FetchResponse, 4).responses[0].partitions[0].error_code


@contextmanager
def _newer_member(drill, group):
    """Be a member of a KIP-848 group. librdkafka cannot, because Kafka 3.9 limits the route to version 0."""
    with _connection(drill, "app") as connection:

        def heartbeat(**fields):
            request = ConsumerGroupHeartbeatRequest(group_id=group, member_id="newer", **fields)
            return connection.call(request, ConsumerGroupHeartbeatResponse, 0).error_code

        joining = {"rebalance_timeout_ms": 60_000, "subscribed_topic_names": drill.inputs, "topic_partitions": []}
        wait_until(lambda: not heartbeat(member_epoch=0, **joining), "the member to join")
        yield
        assert not heartbeat(member_epoch=-1)


def _offered_versions(drill):
    with _connection(drill, "app") as connection:
        offered = connection.call(ApiVersionsRequest(), ApiVersionsResponse, 0).api_keys
    return {api.api_key: api.max_version for api in offered}


def _clients(drill):
    return cutover.as_json(drill.engine, "route", "clients", ROUTE)["clients"]


@contextmanager
def _draining(drill):
    """Keep a switchover between its checks and its hold, and wait for its end afterwards."""
    slow = _producer(drill, _login("slow") | {"transactional.id": f"{drill.name}-slow"})
    drill.command("local", "--no-wait", max_pause="60s")
    wait_until(lambda: drill.route()["phase"] == "DRAINING", "the phase DRAINING")
    yield
    slow.commit_transaction(60)
    wait_until(lambda: drill.route()["phase"] == "READY", "the end of the switchover")


def test_a_version_that_the_target_lacks_counts_only_for_an_accepted_client(drill):
    topic, group = drill.inputs[0], f"{drill.name}-group"
    end = topics.log_ends(drill.clusters["remote"].bootstrap_servers, topic)[0]
    calls.coordinator_of(drill.clusters["remote"], group, calls.GROUP)  # Creates the topic of the coordinators.
    with _connection(drill, "stranger") as stranger, _connection(drill, "app") as reader:
        assert _fetch(stranger, topic, end) == Code.TOPIC_AUTHORIZATION_FAILED
        assert commit(stranger, group, topic, 1) == Code.GROUP_AUTHORIZATION_FAILED
        assert _fetch(reader, topic, end) == Code.NONE
        finds(drill, asks=_PLAIN | {"VERSIONS_NOT_COMPARED": ['"compare"', "ListOffsets from version 1"]})
        with _draining(drill), _connection(drill, "app") as committer:
            wait_until(lambda: not commit(committer, group, topic, 1), "the commit")
        ended = drill.route()["switchover"]
        assert ended["result"] == "ROLLED_BACK"
        assert "OffsetCommit version 1" in ended["message"]
        refusal = {"REQUEST_VERSION_MISSING": ['"compare" at 127.0.0.1', "OffsetCommit version 1", "Upgrade"]}
        finds(drill, refuses=refusal, asks=_PLAIN | {"VERSIONS_NOT_COMPARED": []})


def test_logins_are_compared_or_asked_about(drill, clusters):
    clusters[0].set_password("admin", ways.PASSWORD)
    logins = _login("tool", "admin"), _login("plain", mechanism="PLAIN"), _login("long", mechanism="SCRAM-SHA-512")
    producers = [_producer(drill, login) for login in logins]
    refusals = {"USER_MISSING": ['"admin"', '"tool" at'], "GATEWAY_CANNOT_USE_TARGET": ["SCRAM-SHA-512", '("long" at']}
    try:
        found = json.dumps(wait_until(lambda: len(listed := _clients(drill)) == 3 and listed, "the clients"))
        assert "login admin (SCRAM-SHA-256)" in drill.engine.run("route", "clients", ROUTE).stdout
        finds(drill, refuses=refusals, asks={"LOGIN_NOT_COMPARED": ['"app"', '"plain" at']}, ignores={"USER_MISSING"})
    finally:
        clusters[1].set_password("admin", ways.PASSWORD)
    producers.pop()
    finds(drill, asks=_PLAIN)
    assert "--yes" in drill.engine.run("switchover", ROUTE, "--to", "local", code=2).stderr
    assert ways.PASSWORD not in found + drill.gateways[0].log()


def test_a_late_risk_is_named_and_a_newer_group_protocol_prevents_the_failback(drill):
    with _draining(drill):
        hasty = _producer(drill, _login("hasty") | {"enable.idempotence": False, "acks": 0})
        wait_until(lambda: any(client["uses_acks_zero"] for client in _clients(drill)), "the producer")
    ended = drill.route()["switchover"]
    assert ended["result"] == "COMPLETED"
    assert ['after the checks: The client "hasty"' in text for text in ended["warnings"]] == [True]
    del hasty
    offered = _offered_versions(drill)
    assert offered[ConsumerGroupHeartbeatRequest.API_KEY] == 0
    group = f"{drill.name}-newer"
    with _newer_member(drill, group):
        refusal = {"GROUP_PROTOCOL_MISSING": [group, '"compare"', "group.protocol=classic"]}
        finds(drill, "remote", refuses=refusal, asks=_PLAIN)
    finds(drill, "remote")


def test_a_transactional_producer_that_has_ended_did_not_bypass_the_gateway(drill):
    _producer(drill, _login("job") | {"transactional.id": f"{drill.name}-job"}).commit_transaction(60)
    wait_until(lambda: _clients(drill), "the producer")
    until = time.monotonic() + 15  # A gateway forgets other clients after 10 s.
    while time.monotonic() < until:
        assert not json.loads(drill.command("local", "--dry-run").stdout)["findings"]
