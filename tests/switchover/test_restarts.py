"""Gateways stop and start while their clients work, and have workers."""

import json
import os
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import pytest
from confluent_kafka import OFFSET_END, Consumer, Producer, TopicPartition

from tests.support.waiting import MAX_WAIT, wait_until
from tests.switchover import roles
from tests.switchover.applications import Librdkafka


@contextmanager
def _suspended(cluster):
    (broker,) = cluster.nodes
    broker.suspend()
    try:
        yield
    finally:
        broker.resume()


@pytest.fixture
def linked(new_drill, source_cluster, destination_cluster):
    drill = new_drill(source_cluster, destination_cluster)
    drill.link()
    return drill


def _writer(drill):
    """Return a producer without idempotence, whose first record is acknowledged, and the errors of its records."""
    errors = []
    settings = {"bootstrap.servers": drill.bootstrap, "enable.idempotence": False, "log_level": 0}
    producer = Producer({**settings, "on_delivery": lambda error, _: error and errors.append(error)})
    producer.produce(drill.inputs[0], "before", partition=0)
    assert producer.flush(MAX_WAIT) == 0
    return producer, errors


def _values(drill, side):
    return [record.value for record in drill.log(side, drill.inputs[0])]


@pytest.mark.parametrize(
    ("settings", "copies"),
    [
        ("drain_ms = 120000", 1),
        pytest.param("drain_ms = 120000\nworkers = 2", 1, marks=pytest.mark.nightly),
        pytest.param("drain_ms = 500", 2, marks=pytest.mark.nightly),
    ],
    ids=["one process", "workers", "the broker is too late"],
)
def test_a_restart_doubles_no_record_that_gets_its_response_in_time(linked, settings, copies):
    (linked.directory / "gateway-0.toml").write_text(settings)
    linked.serve()
    (gateway,) = linked.gateways
    producer, errors = _writer(linked)
    sent = sum(gateway.metric("requests_total", api="Produce"))
    assert sum(gateway.metric("added_latency_seconds_count")) >= sent > 0
    assert min(sum(gateway.metric(f"{way}_bytes_total")) for way in ("sent", "received")) > 0

    with _suspended(linked.clusters["remote"]):
        producer.produce(linked.inputs[0], "in flight", partition=0)
        gateway.reached("requests_total", sent + 1, api="Produce")
        gateway.terminate()
        if copies == 1:
            wait_until(lambda: "stopping" in gateway.log(), "the gateway to drain")
            assert (gateway.status("/readyz"), gateway.status("/healthz")) == (503, 200)
            producer.produce(linked.inputs[0], "after", partition=0)
        else:
            gateway.exit_code()
    assert gateway.exit_code() == 0, gateway.log()
    assert linked.route()["gateways"] == []

    gateway.start()
    assert (producer.flush(MAX_WAIT), errors) == (0, [])
    expected = ["before", "in flight", "after" if copies == 1 else "in flight"]
    assert _values(linked, "remote") == expected


@pytest.mark.nightly
def test_a_gateway_follows_a_switchover_while_it_drains(linked):
    """A consumer's long poll keeps it draining. The switchover needs its confirmations, and ends the poll."""
    (linked.directory / "gateway-0.toml").write_text("drain_ms = 600000")
    linked.serve(gateways=2)
    draining, other = linked.gateways
    other.stop()
    long_poll = {"fetch.wait.max.ms": 280_000, "socket.timeout.ms": 300_000, "fetch.min.bytes": 10**6}
    with closing(
        Consumer({"bootstrap.servers": linked.bootstrap, "group.id": "none", "log_level": 0, **long_poll})
    ) as reader:
        reader.assign([TopicPartition(linked.inputs[0], 0, OFFSET_END)])
        draining.reached("requests_total", 1, api="Fetch")
        draining.terminate()
        other.start()
        producer, errors = _writer(linked)
        assert draining.running
        linked.command("local")
        assert draining.exit_code() == 0
        assert "active is LOCAL" in draining.log()
    producer.produce(linked.inputs[0], "after", partition=0)
    assert (producer.flush(MAX_WAIT), errors) == (0, [])
    assert _values(linked, "local") == ["before", "after"]
    assert [gateway["name"] for gateway in linked.route()["gateways"]] == [other.name]


@pytest.mark.nightly
def test_applications_move_through_two_workers_of_which_one_is_killed(linked):
    linked.serve(options=["--workers=2"])
    (gateway,) = linked.gateways
    linked.start(
        Librdkafka((roles.IDEMPOTENT, roles.TRANSACTIONAL, roles.COOPERATIVE, roles.KIP_848), linked.directory)
    )
    assert [*map(bool, gateway.metric("received_bytes_total"))] == [True, True]
    linked.switch("local")

    with ThreadPoolExecutor(1) as pool:
        holds = gateway.log().count("DRAINING") + gateway.log().count("HOLDING")
        attempt = pool.submit(linked.attempt, "remote")
        wait_until(
            lambda: gateway.log().count("DRAINING") + gateway.log().count("HOLDING") > holds, "the hold", pause=0.005
        )
        os.kill(gateway.workers()[0], signal.SIGKILL)
        attempt.result()
    linked.wait_for_progress()
    wait_until(
        lambda: json.loads(linked.command("remote").stdout)["route"]["active"] == "REMOTE", "the failback", pause=1
    )
    linked.wait_for_progress()
    linked.finish("remote", allows_errors=True)

    assert [each["name"] for each in linked.route()["gateways"]] == ["gateway-0/1", "gateway-0/2"]
    assert "gateway-0/2" in linked.engine.run("route", "describe", "apps").stdout
