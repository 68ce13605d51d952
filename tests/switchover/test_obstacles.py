"""A switchover that cannot be exact does not happen, and the applications go on."""

import json

import pytest
from confluent_kafka import Consumer, Producer

from tests.support.waiting import wait_until
from tests.switchover import roles
from tests.switchover.applications import Librdkafka

pytestmark = pytest.mark.nightly

_ROLES = (roles.IDEMPOTENT, roles.TRANSACTIONAL, roles.EAGER, roles.KIP_848)


def test_an_open_transaction_rolls_the_switchover_back(drill):
    drill.start(Librdkafka(_ROLES, drill.directory))
    name = f"{drill.name}-lingering"
    producer = Producer({"bootstrap.servers": drill.bootstrap, "transactional.id": name, "log_level": 0})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(drill.output, "lingering none 0 0", partition=0)
    assert producer.flush(60) == 0

    with drill.measuring():
        route = json.loads(drill.command("local", max_pause="2s", code=1).stdout)["route"]
    assert (route["active"], route["switchover"]["result"]) == ("REMOTE", "ROLLED_BACK")
    assert name in route["switchover"]["message"]

    producer.commit_transaction(60)
    drill.engine.wait_until_caught_up(drill.output, drill.clusters["remote"])
    drill.switch("local")
    drill.finish("local")
    assert [record.value for record in drill.log("local", drill.output)] == ["lingering none 0 0"]


def test_a_client_past_the_gateway_is_named(drill):
    drill.start(Librdkafka(_ROLES, drill.directory))
    settings = {"group.id": f"{drill.name}-forgotten", "client.id": "forgotten-client", "log_level": 0}
    consumer = Consumer({"bootstrap.servers": drill.clusters["remote"].bootstrap_servers, **settings})
    try:
        consumer.subscribe(drill.inputs)
        wait_until(lambda: consumer.poll(0.1), "the consumer to read")
        findings = json.loads(drill.command("local", code=1).stdout)["findings"]
    finally:
        consumer.close()
    (refusal,) = (finding for finding in findings if finding["refuses"])
    assert refusal["code"] == "CLIENT_PAST_GATEWAY"
    assert "forgotten-client" in refusal["message"]
    assert drill.route()["generation"] == 1

    drill.switch("local")
    drill.finish("local")
