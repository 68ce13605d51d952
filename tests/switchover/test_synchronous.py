"""A route whose clients wait for the standby loses nothing that was acknowledged or read."""

import signal
from contextlib import closing

import pytest
from confluent_kafka import Producer

from clusterlink_engine.wire.error_codes import Code
from tests.support import cutover, topics
from tests.support.waiting import wait_until
from tests.switchover import disaster, roles
from tests.switchover.applications import PARTITIONS, Librdkafka
from tests.switchover.drill import LINK, ROUTE
from tests.switchover.raw_producer import PASSING, RawProducer

pytestmark = pytest.mark.change


_ROLES = (roles.IDEMPOTENT, roles.TRANSACTIONAL, roles.EAGER, roles.KIP_848, roles.ASSIGN)
_PRODUCE = 9


@pytest.fixture
def new_synchronous(new_drill, destination_cluster):
    def create(source, *arguments, **options):
        drill = new_drill(source, destination_cluster, **options)
        drill.link()
        drill.serve()
        disaster.protect(drill, *arguments)
        return drill

    return create


def _send(drill, value=b"x"):
    """Send a record with acks=1, and return a function that tells its offset once it is acknowledged."""
    producer, offsets = Producer({"bootstrap.servers": drill.bootstrap, "acks": 1, "linger.ms": 0, "log_level": 0}), []
    producer.produce(
        drill.inputs[0], value, partition=0, on_delivery=lambda error, sent: offsets.append(error or sent.offset())
    )
    return lambda seconds: producer.flush(seconds) == 0 and isinstance(offsets[0], int)


def test_a_disaster_loses_nothing_although_the_gateway_dies_too(new_synchronous, start_cluster):
    drill = new_synchronous(start_cluster())
    drill.allows_reading_again = True
    drill.start(Librdkafka(_ROLES, drill.directory))
    for command in (("link", "pause", LINK), ("mirror", "pause", drill.inputs[0])):
        assert "would stall the clients" in str(drill.engine.run(*command, code=1))
    limit = ("--config", "cluster.link.io.max.bytes.per.second=1000000")
    assert "would stall the clients" in drill.engine.run("link", "update", LINK, *limit, code=1).stderr
    with drill.measuring():
        with drill.engine.asleep():
            wait_until(lambda: max(drill.gateways[0].metric("sync_wait_seconds")) >= 1, "a held response")
            drill.clusters["remote"].nodes[0].kill()
            drill.gateways[0].kill()
        drill.gateways[0].start()
        result = disaster.fail_over(drill)
    assert result["loss"]["summary"].startswith("No acknowledged record was lost.")  # Held ones may follow.
    assert disaster.finish(drill, "local") == []
    assert disaster.read_and_gone(drill, "local") == []


def test_no_batch_overtakes_another_after_a_disaster(new_synchronous, start_cluster):
    # librdkafka takes the success of a batch for that of all earlier ones.
    drill = new_synchronous(start_cluster())
    producer = RawProducer(drill.inputs[0], drill.ports.start)

    def send(sequence):
        return producer.send({0: (sequence, 1)}, _PRODUCE)[0][:2]

    _, offset = send(0)
    unknown = RawProducer(drill.inputs[0], drill.ports.start)  # The engine has seen none of its batches.
    unknown.passing = [code for code in PASSING if code != Code.REQUEST_TIMED_OUT]
    drill.clusters["remote"].nodes[0].kill()
    disaster.fail_over(drill)
    assert [send(2)[0], send(2)[0]] == [Code.OUT_OF_ORDER_SEQUENCE_NUMBER] * 2
    assert [send(1), send(2)] == [(Code.NONE, offset + 1), (Code.NONE, offset + 2)]
    found = [unknown.send({0: (sequence, 1)}, _PRODUCE)[0][:2] for sequence in (8, 7, 8, 7, 8)]
    assert found == [(Code.REQUEST_TIMED_OUT, -1)] * 3 + [(Code.NONE, offset + 3), (Code.NONE, offset + 4)]


@pytest.mark.nightly
def test_many_producers_get_their_repeated_batches_confirmed_after_a_disaster(new_synchronous, start_cluster):
    drill = new_synchronous(start_cluster())
    producers = [RawProducer(drill.inputs[0], drill.ports.start) for _ in range(1100 // PARTITIONS)]

    def send_all():
        responses = [producer.send(dict.fromkeys(range(PARTITIONS), (0, 1)), _PRODUCE) for producer in producers]
        return [{index: fields[:2] for index, fields in response.items()} for response in responses]

    written = send_all()
    assert {code for response in written for code, _ in response.values()} == {Code.NONE}
    drill.clusters["remote"].nodes[0].kill()
    disaster.fail_over(drill)
    # A batch after a gap makes the engine store a lookup, which must not displace the batches of other producers.
    assert producers[-1].send({0: (2, 1)}, _PRODUCE)[0][0] == Code.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert send_all() == written


@pytest.mark.nightly
def test_clients_wait_for_the_engine_until_a_release_or_a_timeout(new_synchronous, source_cluster):
    drill = new_synchronous(source_cluster)
    assert _send(drill)(30)
    with drill.engine.asleep():
        is_acknowledged = _send(drill)
        drill.gateways[0].signal(signal.SIGUSR1)
        assert not is_acknowledged(2)
    assert is_acknowledged(30)
    assert "no client was released" in drill.gateways[0].log()

    disaster.protect(drill, "--allow-release")
    with drill.engine.asleep():
        is_acknowledged = _send(drill)
        assert not is_acknowledged(1)
        drill.gateways[0].signal(signal.SIGUSR1)
        assert is_acknowledged(2)

    disaster.protect(drill, "--sync-timeout", "1s")
    with drill.engine.asleep():
        assert _send(drill)(3)
    disaster.protect(drill)
    assert "IN_SYNC" in drill.engine.run("status", "--verbose").stdout
    assert "not allowed, so clients stop" in drill.engine.run("route", "describe", ROUTE).stdout
    log = drill.gateways[0].log()
    assert log.count("go on without the standby") == log.count("the release of the clients has ended") == 2


@pytest.mark.nightly
def test_clients_wait_for_a_standby_that_is_dead(new_drill, source_cluster, start_cluster):
    drill = new_drill(source_cluster, start_cluster())
    drill.link()
    drill.serve()
    disaster.protect(drill)
    assert _send(drill)(30)
    drill.clusters["local"].nodes[0].kill()
    is_acknowledged = _send(drill)
    assert not is_acknowledged(3)
    drill.clusters["local"].nodes[0].start()
    assert is_acknowledged(90)


@pytest.mark.nightly
def test_the_protection_returns_after_a_killed_engine_and_two_switchovers(new_synchronous, source_cluster):
    drill = new_synchronous(source_cluster, workers=2)
    drill.start(Librdkafka(_ROLES, drill.directory))
    with drill.measuring():
        drill.engine.kill()
        drill.engine.start()
    drill.switch("local")
    assert drill.route()["protection"]["state"] == "DEGRADED"
    drill.switch("remote")
    wait_until(lambda: drill.route()["protection"]["state"] == "IN_SYNC", "the protection")
    assert disaster.finish(drill, "remote") == []


def _protection(drill):
    return drill.route()["protection"]


@pytest.mark.nightly
def test_a_rolling_restart_of_the_engine_keeps_the_protection(new_synchronous, source_cluster):
    drill = new_synchronous(source_cluster)
    drill.start(Librdkafka(_ROLES, drill.directory))
    with closing(drill.engine.twin()) as twin:
        disaster.start_beside(twin)
        with drill.measuring():
            disaster.restart_in_turn(drill.engine, twin)
        disaster.wait_until_in_sync(drill)
        drill.finish("remote")
        assert not cutover.logged_errors(twin)


@pytest.mark.nightly
def test_a_source_topic_that_is_re_created_without_the_engine_gets_no_acknowledgement(new_synchronous, source_cluster):
    drill = new_synchronous(source_cluster)
    for _ in range(3):
        assert _send(drill)(30)
    with drill.engine.asleep():
        topics.delete(source_cluster.bootstrap_servers, drill.inputs[0])
        topics.create_many(source_cluster.bootstrap_servers, drill.inputs)
        is_acknowledged = _send(drill)
        wait_until(lambda: max(drill.gateways[0].metric("sync_wait_seconds")) > 0, "a held response")
    wait_until(lambda: "failed mirror" in str(_protection(drill)), "the mirror to fail")
    assert (_protection(drill)["state"], is_acknowledged(1)) in {("WAITING", False), ("DEGRADED", False)}


@pytest.mark.nightly
def test_a_record_that_is_deleted_before_its_copy_degrades_the_route(new_synchronous, source_cluster):
    drill, bootstrap = new_synchronous(source_cluster), source_cluster.bootstrap_servers
    assert _send(drill)(30)
    drill.engine.stop()
    is_acknowledged = _send(drill)
    wait_until(lambda: max(drill.gateways[0].metric("sync_wait_seconds")) > 0, "a held response")
    topics.delete_records(bootstrap, drill.inputs[0], {0: topics.log_ends(bootstrap, drill.inputs[0])[0]})
    drill.engine.start()
    assert is_acknowledged(60)
    wait_until(lambda: _protection(drill)["state"] != "WAITING", "the next report of the gateway")
    found = _protection(drill)
    assert (found["state"], "deleted before they were copied" in found["reason"]) == ("DEGRADED", True), found
    wait_until(lambda: "A failover may lose records" in drill.engine.run("events").stdout, "an event")
    assert "The loss is unknown" in drill.engine.run("route", "failover", ROUTE, "--dry-run").stderr


@pytest.mark.nightly
def test_an_open_transaction_and_the_limit_of_the_engine_do_not_keep_a_topic_from_protection(
    new_drill, source_cluster, destination_cluster
):
    limit = {"replication": {"max_bytes_per_second": 10_000, "session_ms": 10_000}}
    drill = new_drill(source_cluster, destination_cluster, settings=limit)
    drill.link()
    drill.serve()
    producer = cutover.transactional(source_cluster, drill.name)
    producer.begin_transaction()
    producer.produce(drill.inputs[0], b"open", partition=1)
    producer.flush()
    cutover.wait_for_detail(drill.engine, drill.inputs[0], "transaction")
    drill.engine.run("route", "update", ROUTE, "--acknowledge", "sync")
    wait_until(lambda: not _protection(drill)["unprotected"], "all topics to be protected")
    assert _protection(drill)["state"] == "DEGRADED"  # A consumer may have seen the open transaction.
    producer.commit_transaction()
    disaster.wait_until_in_sync(drill)
    # At that limit, each would take a minute and a half.
    assert all(_send(drill, bytes(900_000))(30) for _ in range(2))


@pytest.mark.nightly
def test_a_topic_without_a_mirror_is_named_after_its_producer_has_gone(new_synchronous, source_cluster, topic_name):
    drill = new_synchronous(source_cluster)
    topics.create(source_cluster.bootstrap_servers, topic_name)
    with Producer({"bootstrap.servers": drill.bootstrap}) as producer:
        producer.produce(topic_name, b"x")
        assert producer.flush(30) == 0
    wait_until(lambda: topic_name in _protection(drill)["reason"], "the topic to be named")
    wait_until(lambda: not drill.route()["gateways"][0]["connections"], "the producer to be gone")
    drill.engine.stop()
    drill.engine.start()
    # Until the engine has stored the topic, only the gateway knows it.
    wait_until(lambda: "heard_at" in drill.route()["gateways"][0], "the gateway's first report")
    assert topic_name in _protection(drill)["reason"]
    assert "The loss is unknown" in drill.engine.run("route", "failover", ROUTE, "--dry-run").stderr
    drill.engine.create_mirror(LINK, topic_name)
    disaster.wait_until_in_sync(drill)
