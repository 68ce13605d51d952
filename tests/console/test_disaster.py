"""A disaster from the first second to the failback, as an operator sees it: the source fails under load, and returns."""

import json
import logging
import re
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from threading import Event, Thread

import pytest
from confluent_kafka import Consumer, Producer

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from engine.deploy.monitoring import generate
from tests.support import aging, groups, produce, topics
from tests.support.browser import Browser
from tests.support.engine import EngineProcess
from tests.support.prometheus import Prometheus, needs_prometheus, scraping
from tests.support.waiting import wait_until

StartEngine = Callable[..., EngineProcess]

log = logging.getLogger(__name__)

_RECORDS = 40  # Log end of each topic before the load.
_AT = 25  # Offset at which the consumers stop at the source.
_BACKLOG = 10


@contextmanager
def _load(bootstrap: str, names: list[str]) -> Iterator[None]:
    """Write to all topics in turn. Records that the cluster does not accept are dropped."""
    producer = Producer({"bootstrap.servers": bootstrap, "message.timeout.ms": 2000, "linger.ms": 20, "log_level": 0})
    stop = Event()

    def write() -> None:
        number = 0
        while not stop.wait(0.01):
            producer.produce(names[number % len(names)], b"load", partition=0)
            producer.poll(0)
            number += 1

    thread = Thread(target=write, name="load")
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
        producer.flush(30)


def _wait_for_all(engine: EngineProcess, names: list[str], direction: "v1.MirrorDirection.ValueType") -> None:
    def is_done() -> bool:
        found = engine.mirror_topics.ListMirrorTopics(v1.ListMirrorTopicsRequest(link="primary"), timeout=60)
        states = {mirror.name: (mirror.state, mirror.direction) for mirror in found.mirror_topics}
        others = {name: states[name] for name in names if states[name] != (v1.MIRROR_TOPIC_STATE_ACTIVE, direction)}
        assert not others, others
        return True

    wait_until(is_done, "all mirror topics to be ACTIVE")


def _next_offset(bootstrap: str, group: str, topic: str) -> int | None:
    """Return the offset of the first record that a new member of a group receives."""
    consumer = Consumer(
        {"bootstrap.servers": bootstrap, "group.id": group, "auto.offset.reset": "error", "log_level": 0}
    )
    try:
        consumer.subscribe([topic])
        (message,) = wait_until(lambda: consumer.consume(1, 0.2), f"a record of {topic}")
        assert message.error() is None, message.error()
        return message.offset()
    finally:
        consumer.close()


def _wait_until_shown(engine: EngineProcess, prometheus: Prometheus, browser: Browser) -> None:
    """Wait until everything that an operator can look at shows that the source does not respond.

    The status and the console come first: as soon as a new connection has timed out, they show that error instead.
    """
    text = "has not responded for"
    wait_until(lambda: text in engine.run("status", "--verbose", code=1).stdout, "the status to show the silence")
    wait_until(lambda: text in browser.text, "the console to show the silence")
    wait_until(lambda: "ClusterlinkSourceSilent" in prometheus.alerts(), "the alert")
    assert prometheus.query("max(clusterlink_link_last_heard_seconds) > 5")


@needs_prometheus
@pytest.mark.nightly  # Another outage runs with each change.
@pytest.mark.parametrize("count", [3, 50])
def test_the_source_fails_under_load_and_returns(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    topic_name: str,
    browser: Browser,
    tmp_path: Path,
    count: int,
) -> None:
    source, destination = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    names = [f"{topic_name}-{number}" for number in range(count)]
    late, group = names[0], f"{topic_name}-group"
    for name in names:
        topics.create(source, name)
        produce.write(source, name, produce.varied(_RECORDS - aging.LOG_END))
        groups.commit(source, group, name, {0: _AT})
    engine = start_engine()
    engine.create_link(
        "primary",
        source,
        mode=v1.LINK_MODE_BIDIRECTIONAL,
        consumer_offset_sync=v1.ConsumerOffsetSync(
            enable=True, interval_ms=1000, group_filters=[v1.Filter(name=group)]
        ),
        auto_create_mirror_topics=v1.AutoCreateMirrorTopics(
            enable=True, filters=[v1.Filter(name=topic_name, pattern_type="PREFIXED")]
        ),
    )
    for name in names:
        engine.wait_until_caught_up(name, source_cluster)
        wait_until(lambda name=name: groups.committed(destination, group, name, 1) == {0: _AT}, "the group")  # type: ignore[misc]
    engine.run("status")

    # One mirror topic has a backlog, so the failover loses records.
    engine.pause(late)
    produce.write(source, late, produce.varied(_BACKLOG))
    wait_until(lambda: engine.mirror(late).lag.records == _BACKLOG, "the backlog to be known")

    rules = tmp_path / "alerts.yaml"
    rules.write_text(re.sub(r"(?m)^(    for:) .*", r"\1 1s", (generate.FOLDER / "alerts.yaml").read_text()))
    browser.open(engine.http_address)
    browser.wait_for("primary")
    with scraping([engine.http_address.removeprefix("http://")], rules, tmp_path) as prometheus:
        (broker,) = source_cluster.nodes
        with _load(source, names[1:]):
            broker.suspend()
            began = time.monotonic()
            try:
                _wait_until_shown(engine, prometheus, browser)
                log.warning("the truth was on all screens after %.1f s", time.monotonic() - began)

                # Nothing happens without --yes, and the preview names the loss.
                preview = engine.run("mirror", "failover", "--link", "primary", "--all", "--dry-run").stdout
                assert re.search(r"\d+ records", preview), preview
                began = time.monotonic()
                engine.run("mirror", "failover", "--link", "primary", "--all", "--yes")
                log.warning("%d mirror topics were failed over in %.1f s", count, time.monotonic() - began)
            finally:
                broker.resume()

    # Consumers continue where they were, and producers can write.
    for name in names[:3]:
        assert _next_offset(destination, group, name) == _AT
    for name in names:
        produce.write(destination, name, produce.varied(5))

    # The loss is counted, and is not higher than what the source has.
    ends = wait_until(lambda: {name: topics.log_ends(source, name)[0] for name in names}, "the source to respond")
    for name in names:
        lost = engine.mirror(name).missing_at_failover.records
        assert (_BACKLOG if name == late else 0) <= lost <= ends[name] - _RECORDS, (name, lost, ends)

    # The source returns, and everything goes back.
    for name in names:
        engine.run("mirror", "truncate-and-restore", name, "--yes", "--no-wait")
    _wait_for_all(engine, names, v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE)
    engine.run("mirror", "reverse-and-start", "--link", "primary", "--all", "--yes", "--direction", "REMOTE_TO_LOCAL")
    _wait_for_all(engine, names, v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL)
    for name in names:
        produce.write(source, name, produce.varied(5))
        engine.wait_until_caught_up(name, source_cluster)
    engine.verify("primary")

    # The history tells the story.
    events = json.loads(engine.run("events", "--link", "primary", "--limit", "1000", "-o", "json").stdout)
    commands = " ".join(event["message"] for event in events if event["kind"] == "COMMAND")
    for begin in ("Created the link", "Paused the mirror topic", "Started a failover", "Started to restore"):
        assert begin in commands
    assert sum(event["records_lost"] for event in events if event["kind"] == "DATA_LOSS") >= _BACKLOG
    browser.open("about:blank")
    assert engine.stop() == 0
