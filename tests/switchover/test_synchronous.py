"""A route whose clients wait for the standby loses nothing that was acknowledged or read."""

import signal

import pytest
from confluent_kafka import Producer

from tests.support.waiting import wait_until
from tests.switchover import disaster, roles
from tests.switchover.applications import Librdkafka
from tests.switchover.drill import LINK

pytestmark = pytest.mark.kafka

_ROLES = (roles.IDEMPOTENT, roles.TRANSACTIONAL, roles.EAGER, roles.KIP_848, roles.ASSIGN)


@pytest.fixture
def new_synchronous(new_drill, destination_cluster):
    def create(source, *arguments, **options):
        drill = new_drill(source, destination_cluster, **options)
        drill.link()
        drill.serve()
        disaster.protect(drill, *arguments)
        return drill

    return create


def _send(drill):
    """Send a record with acks=1, and return a function that tells its offset once it is acknowledged."""
    producer, offsets = Producer({"bootstrap.servers": drill.bootstrap, "acks": 1, "linger.ms": 0, "log_level": 0}), []
    producer.produce(
        drill.inputs[0], b"x", partition=0, on_delivery=lambda error, sent: offsets.append(error or sent.offset())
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
            wait_until(lambda: max(drill.gateways[0].metric("sync_wait_seconds")) >= 1, 60, "a held response")
            drill.clusters["remote"].nodes[0].kill()
            drill.gateways[0].kill()
        drill.gateways[0].start()
        result = disaster.fail_over(drill)
    assert result["loss"]["summary"] == "No acknowledged record was lost."
    assert disaster.finish(drill, "local") == []
    assert disaster.read_and_gone(drill, "local") == []


@pytest.mark.slow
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
    assert "IN_SYNC" in drill.engine.run("status").stdout


@pytest.mark.slow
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


@pytest.mark.slow
def test_the_protection_returns_after_a_killed_engine_and_two_switchovers(new_synchronous, source_cluster):
    drill = new_synchronous(source_cluster, workers=2)
    drill.start(Librdkafka(_ROLES, drill.directory))
    with drill.measuring():
        drill.engine.kill()
        drill.engine.start()
    drill.switch("local")
    assert drill.route()["protection"]["state"] == "DEGRADED"
    drill.switch("remote")
    wait_until(lambda: drill.route()["protection"]["state"] == "IN_SYNC", 60, "the protection")
    assert disaster.finish(drill, "remote") == []
