"""Transactional producers that show themselves neither by a connection nor by a record."""

import time

import pytest
from confluent_kafka import Producer

from tests.support import topics
from tests.support.waiting import MAX_WAIT

pytestmark = pytest.mark.nightly


def _producer(bootstrap, name):
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": name, "log_level": 0})
    producer.init_transactions(MAX_WAIT)
    return producer


def _commit(producer, topic, value):
    producer.begin_transaction()
    producer.produce(topic, value, partition=0)
    producer.commit_transaction(MAX_WAIT)


def _restart_gateway(drill):
    """Make the gateway forget its clients, as it does some seconds after their idle connections have ended."""
    # The engine reads the ids every 3 s, and shows them nowhere.
    time.sleep(6)
    drill.gateways[0].kill()
    drill.gateways[0].start()


def test_a_standby_is_moved_and_a_producer_that_has_left_is_not_fenced(drill):
    topic, elsewhere = drill.inputs[0], f"{drill.name}-elsewhere"
    standby, leaving = (_producer(drill.bootstrap, f"{drill.name}-{name}") for name in ("standby", "leaving"))
    _restart_gateway(drill)
    drill.command("local")
    _commit(standby, topic, b"standby:0")

    del leaving
    local = drill.clusters["local"].bootstrap_servers
    topics.create(local, elsewhere, 1)
    direct = _producer(local, f"{drill.name}-leaving")
    for side in ("remote", "local"):
        drill.command(side)
    _commit(direct, elsewhere, b"leaving:0")
    _commit(standby, topic, b"standby:1")
    assert [record.value for record in drill.log("local", topic)] == ["standby:0", "standby:1"]
    topics.delete(local, elsewhere)
