"""Upgrade a running engine of the last release, as `docs/operations/upgrade.md` says.

With CLUSTERLINK_TEST_SAVE_STATE=1, the test of unfinished work also writes its state into `states/`.
"""

import os
from contextlib import ExitStack

import pytest
from confluent_kafka import Producer

from clusterlink_engine.devkit import ports
from clusterlink_engine.model.migrations import STATE_FORMAT
from clusterlink_engine.schemas.versions import RESERVATIONS
from clusterlink_proto import v1
from tests.support import cutover, groups, produce, registries, set_aside, sources, topics
from tests.support.clusters import DESTINATION
from tests.support.compare import compare_compacted
from tests.support.equality import assert_becomes_equal, caught_up
from tests.support.fake_registry import FakeRegistry
from tests.support.load import Load
from tests.support.outages import frozen
from tests.support.waiting import wait_until
from tests.switchover.gateway import GatewayProcess
from tests.upgrade import release, saved

pytestmark = pytest.mark.change


@pytest.fixture(scope="module")
def released(tmp_path_factory):
    return release.unpack(release.COMMIT, tmp_path_factory.mktemp("release"))


@pytest.fixture
def stack():
    with ExitStack() as entered:
        yield entered


@pytest.fixture
def start_released(released, log_directory, stack):
    def start(cluster, state_topic):
        engine = release.ReleasedEngine(released, cluster.bootstrap_servers, log_directory, state_topic=state_topic)
        stack.callback(engine.close)
        engine.start()
        assert f"engine {release.VERSION} for cluster" in engine.log()
        return engine

    return start


def _formats(cluster, engine):
    return {record["version"] for record in saved.records_of(cluster, engine.state_topic).values()}


def _wait_for_more_records(cluster, topic):
    before = topics.log_ends(cluster.bootstrap_servers, topic)
    wait_until(lambda: topics.log_ends(cluster.bootstrap_servers, topic) != before, f"new records in {topic}")


@pytest.mark.parametrize("ending", ["stop", "kill"])
def test_processes_are_replaced_while_records_are_in_flight(
    source_cluster, destination_cluster, start_released, start_engine, topic_name, stack, ending
):
    source, state_topic = source_cluster.bootstrap_servers, f"_{topic_name}"
    load = stack.enter_context(Load(source, topic_name, 1))
    old = [start_released(destination_cluster, state_topic) for _ in range(2)]
    old[0].create_link("link", source)
    for topic in load.topics:
        old[0].create_mirror("link", topic)
    for topic in load.topics:
        old[0].wait_until_caught_up(topic, source_cluster)
    old[0].wait_for_shares(old[1])
    load.start()

    new = []
    for process in old:
        _wait_for_more_records(destination_cluster, load.topics[0])
        getattr(process, ending)()
        new.append(start_engine(state_topic=state_topic))
        wait_until(lambda: new[-1].http("/readyz")[0] == 200, "the new process to be ready")
    new[0].wait_for_shares(new[1])
    _wait_for_more_records(destination_cluster, load.topics[0])
    load.stop()

    for topic in load.topics:
        if topic in load.compacted:
            wait_until(lambda: caught_up(source_cluster, destination_cluster, topic), topic)  # noqa: B023 - called here
            assert not compare_compacted(source, destination_cluster.bootstrap_servers, topic)
        else:
            assert_becomes_equal(source_cluster, destination_cluster, topic, raw=False)
    new[0].run("verify", "link")
    assert {new[0].state(topic) for topic in load.topics} == {"ACTIVE"}
    assert _formats(destination_cluster, new[0]) == {STATE_FORMAT}
    assert "CreateLink" in {event["method"] for event in cutover.as_json(new[0], "events", "--limit", "1000")}


def _write(cluster, topic, text, count=3):
    records = [produce.Record(b"key", f"{text} {number}".encode()) for number in range(count)]
    produce.write(cluster.bootstrap_servers, topic, records)


def _link(engine, source, name, **fields):
    """Create a link with one mirror topic of the same name, which has 20 records."""
    topics.create(source.bootstrap_servers, name, is_empty=True)
    _write(source, name, "first", 20)
    engine.create_link(name, source.bootstrap_servers, mode=v1.LINK_MODE_BIDIRECTIONAL, **fields)
    engine.create_mirror(name, name)
    engine.wait_until_caught_up(name, source)


def _leave_a_seal(engine, source, destination):
    """Version 0.5.0 ends this mirror with a fencing marker."""
    _link(engine, source, "sealed")
    engine.kill()
    with frozen(source):
        engine.start()
        engine.run("failover", "sealed", "--yes")
    cut = engine.mirror("sealed").cut_offsets[0]
    assert topics.log_ends(destination.bootstrap_servers, "sealed") == {0: cut + 1}


def _leave_a_set(engine, source):
    _link(engine, source, "lost")
    engine.run("mirror", "pause", "lost")
    _write(source, "lost", "lost")
    engine.run("failover", "lost", "--yes")
    engine.run("failback", "lost", "--yes")


def _leave_a_drill(engine, source, destination):
    _link(engine, source, "drilled")
    engine.run("failover", "drilled", "--drill", "--yes")
    _write(destination, "drilled", "test")


def _leave_a_failback_that_waits_with_a_diverged_range(engine, source, destination, stack):
    every_group = v1.ConsumerOffsetSync(enable=True, interval_ms=1000, group_filters=[v1.Filter(name="*")])
    _link(engine, source, "diverged", consumer_offset_sync=every_group)
    groups.commit(source.bootstrap_servers, "readers", "diverged", {0: 7})
    wait_until(lambda: groups.offsets(destination.bootstrap_servers, "readers"), "the offsets of the group")
    engine.run("failover", "diverged", "--yes")
    _write(source, "diverged", "late")
    _write(destination, "diverged", "moved", 5)
    stack.enter_context(groups.member(destination.bootstrap_servers, "readers", "diverged"))
    engine.run("failback", "diverged", "--differences", "keep", "--yes", code=3)


def _leave_a_route(engine, source, directory, stack):
    """Return the address of a route that has moved to the local cluster, its gateway, and a producer that uses it."""
    _link(engine, source, "routed")
    address = f"127.0.0.1:{ports.free_ports(4).start}"
    engine.run("route", "create", "apps", "--link", "routed", "--advertise", address)
    gateway = release.ReleasedGateway("apps", "gateway", address, engine, directory)
    stack.callback(gateway.kill)
    gateway.start()
    producer = Producer({"bootstrap.servers": address, "enable.idempotence": True, "log_level": 0})
    _produce(producer, "before the switchover")
    engine.run("switchover", "apps", "--to", "local", "--yes")
    return address, gateway, producer


def _produce(producer, text):
    results = []
    producer.produce("routed", text, "key", on_delivery=lambda error, _: results.append(error))
    producer.flush(60)
    assert results == [None]


def _leave_secrets_and_a_schema_sync(engine, source, stack):
    """Return both registries."""
    servers = FakeRegistry(), FakeRegistry()
    for server in servers:
        server.start()
        stack.callback(server.stop)
    remote, local = map(registries.Api, servers)
    first = remote.register("secured-value", registries.avro("Order", "first"))
    sync = registries.schema_sync(remote, local)
    sync.remote.MergeFrom(v1.SchemaRegistry(username="alice", password="password of the registry"))  # noqa: S106
    login = v1.Sasl(mechanism="PLAIN", username="alice", password="password-of-alice")  # noqa: S106
    cluster = v1.RemoteCluster(
        bootstrap_servers=[source.sasl_bootstrap_servers], security_protocol="SASL_PLAINTEXT", sasl=login
    )
    link = v1.Link(name="secured", remote_cluster=cluster, schema_sync=sync)
    engine.links.CreateLink(v1.CreateLinkRequest(link=link), timeout=60)
    topics.create(source.bootstrap_servers, "secured")
    engine.create_mirror("secured", "secured")
    wait_until(lambda: local.schema(first) and local.mode() == "IMPORT", "the schema and the lock")
    engine.wait_until_caught_up("secured", source)
    return remote, local


def _leave_a_first_copy(engine, source, destination):
    sources.many_holes(source, "compacted", 200_000)
    engine.create_link("compacted", source.bootstrap_servers)
    engine.create_mirror("compacted", "compacted")
    wait_until(lambda: topics.log_ends(destination.bootstrap_servers, "compacted")[0] > 100_000, "fillers")
    assert engine.state("compacted") == "SEEDING"


def test_unfinished_work_goes_on(start_cluster, start_released, log_directory, stack):
    source = start_cluster(settings={"log.cleaner.backoff.ms": 200})
    # A cluster of its own, because a failover of any link from the same one would unlock the local registry.
    secured = start_cluster(users={"alice": "password-of-alice"}, settings={"allow.everyone.if.no.acl.found": True})
    destination = start_cluster(past=DESTINATION, settings={"log.flush.start.offset.checkpoint.interval.ms": 1000})
    engine = start_released(destination, "_state")
    _leave_a_seal(engine, source, destination)
    _leave_a_set(engine, source)
    _leave_a_drill(engine, source, destination)
    address, gateway, producer = _leave_a_route(engine, source, log_directory, stack)
    remote, local = _leave_secrets_and_a_schema_sync(engine, secured, stack)
    with ExitStack() as consumers:
        _leave_a_failback_that_waits_with_a_diverged_range(engine, source, destination, consumers)
        _leave_a_first_copy(engine, source, destination)
        engine.kill()
    placeholders = local.ids(RESERVATIONS)
    if os.environ.get("CLUSTERLINK_TEST_SAVE_STATE"):
        saved.save(f"format_{release.FORMAT}", engine, source, destination, map(local.schema, placeholders.values()))
    assert max(_formats(destination, engine)) == release.FORMAT

    engine.upgrade()
    engine.start()
    assert _formats(destination, engine) == {STATE_FORMAT}

    _produce(producer, "through the gateway of the release")
    gateway.stop()
    gateway = GatewayProcess("apps", "gateway", address, engine, log_directory)
    stack.callback(gateway.kill)
    gateway.start()
    engine.run("switchover", "apps", "--to", "remote", "--yes")
    _produce(producer, "after the switchover back")
    assert len(set_aside.in_topic(source, "routed")) == 23

    assert [each.kind for each in engine.status().operations] == ["FAILBACK"]
    groups.delete(destination.bootstrap_servers, "readers")
    engine.run("failback", "diverged", "--differences", "keep", "--yes")
    kept = {each.value for each in set_aside.aside(engine, destination, "diverged")}
    assert kept == {f"{text} {number}".encode() for text in ("late", "moved") for number in range(3)}

    engine.run("replay", "lost", "--yes")
    assert [each.value for each in set_aside.replayed(source, "lost")] == [b"lost 0", b"lost 1", b"lost 2"]

    assert "DRILL" in {problem.code for problem in engine.status().problems}
    engine.run("failover", "drilled", "--undo", "--yes")

    engine.run("failback", "sealed", "--yes")

    second = remote.register("secured-value", registries.avro("Order", "first", "second"))
    wait_until(lambda: local.schema(second), "a new schema")
    assert (local.ids(RESERVATIONS), local.mode()) == (placeholders, "IMPORT")

    links = dict.fromkeys(("routed", "lost", "drilled", "sealed", "compacted"), source) | {"secured": secured}
    for name, cluster in links.items():
        _write(cluster, name, "last")
        engine.wait_until_caught_up(name, cluster)
        engine.run("verify", name)
    assert not cutover.logged_errors(engine)
