"""A backlog is throttled for a client of the destination, but live traffic and a promote do not."""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from threading import Event, Thread

import pytest
from confluent_kafka import Producer

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.model.properties import CLIENT_BUDGET_MS, CLIENTS_FIRST, MAX_BYTES_PER_SECOND
from clusterlink_proto import v1
from tests.support import aging, produce, segments, topics
from tests.support.engine import EngineProcess
from tests.support.equality import assert_becomes_equal
from tests.support.waiting import wait_until

_PARTITIONS = 4
_RECORDS = 400_000
# With this limit, the backlog lasts long enough on any machine. It is above the minimum rate of a backlog.
_RATE = 8_000_000
# No broker keeps the first budget, and each keeps the second.
_TIGHT, _GENEROUS = ({CLIENT_BUDGET_MS: value} for value in ("1", "60000"))


@contextmanager
def _client(servers: str, topic: str) -> Iterator[None]:
    """Write a hundred records per second, for at most five minutes."""
    topics.create(servers, topic, partitions=1)
    producer, stop = Producer({"bootstrap.servers": servers, "linger.ms": 0}), Event()

    def write() -> None:
        for _ in range(30_000):
            producer.produce(topic, b"client")
            producer.poll(0)
            if stop.wait(0.01):
                return

    thread = Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
        producer.flush(30)


def _slowed_seconds(engine: EngineProcess) -> float:
    return float(re.findall(r'(?m)^clusterlink_link_slowed_seconds_total\{link="link"\} (\S+)$', engine.metrics())[0])


def _slowed_partitions(engine: EngineProcess) -> int:
    return engine.status().links[0].slowed_partitions


def _configure(engine: EngineProcess, config: dict[str, str]) -> None:
    request = v1.UpdateLinkRequest(
        link=v1.Link(name="link", config={MAX_BYTES_PER_SECOND: str(_RATE), **_TIGHT, **config})
    )
    request.update_mask.paths.append("config")
    engine.links.UpdateLink(request, timeout=60)


def _assert_not_slowed(engine: EngineProcess, copied: Callable[[], int]) -> None:
    """Check that nothing waits for clients while a part of the backlog is copied."""
    before, goal = _slowed_seconds(engine), copied() + 10_000
    assert goal < _RECORDS
    wait_until(lambda: copied() >= goal, "more of the backlog")
    assert (_slowed_seconds(engine), _slowed_partitions(engine)) == (before, 0)


@pytest.mark.nightly
def test_a_backlog_is_throttled_for_a_client_until_a_promote_waits(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: Callable[..., EngineProcess],
    topic_name: str,
) -> None:
    source, destination = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    live = f"{topic_name}-live"
    topics.create(source, live, partitions=1)
    topics.create(source, topic_name, partitions=_PARTITIONS)
    produce.write(source, topic_name, produce.random_bytes(_RECORDS, 1000, partitions=_PARTITIONS, seed=1))
    engine = start_engine()
    engine.create_link("link", source, config={MAX_BYTES_PER_SECOND: str(_RATE), **_TIGHT})
    engine.create_mirror("link", live)

    def copied() -> int:
        return sum(topics.log_ends(destination, topic_name).values())

    engine.create_mirror("link", topic_name)
    wait_until(lambda: copied() > 30_000, "some seconds of copying")
    assert _slowed_seconds(engine) == 0, "there is no client yet"

    with _client(destination, f"{topic_name}-client"):
        wait_until(lambda: _slowed_partitions(engine) == _PARTITIONS, "the status to show the slowed backlog")
        wait_until(lambda: _slowed_seconds(engine) > 0, "the metric to show it")
        assert not engine.status().problem_count

        produce.write(source, live, produce.random_bytes(10, 1000, partitions=1, seed=2))
        assert_becomes_equal(source_cluster, destination_cluster, live)

        _configure(engine, {CLIENTS_FIRST: "0"})
        wait_until(lambda: not _slowed_partitions(engine), "the property to take effect")
        _assert_not_slowed(engine, copied)

        _configure(engine, {})
        wait_until(lambda: _slowed_partitions(engine) > 0, "the backlog to be slowed again")
        _configure(engine, _GENEROUS)
        wait_until(lambda: not _slowed_partitions(engine), "the larger budget to take effect")
        _assert_not_slowed(engine, copied)

        _configure(engine, {})
        wait_until(lambda: _slowed_partitions(engine) > 0, "the backlog to be slowed again")
        engine.promote(topic_name)
        wait_until(lambda: not _slowed_partitions(engine), "the promote to take effect")
        _configure(engine, {})
        _assert_not_slowed(engine, copied)
        _configure(engine, {MAX_BYTES_PER_SECOND: "0"})
        wait_until(lambda: engine.state(topic_name) == "STOPPED", "the promote to end")
    assert copied() == _RECORDS + _PARTITIONS * aging.LOG_END


@pytest.mark.nightly
def test_fillers_are_throttled_for_a_client(start_cluster, destination_cluster, start_engine, topic_name) -> None:
    source, destination, live = start_cluster(), destination_cluster.bootstrap_servers, f"{topic_name}-live"
    topics.create(source.bootstrap_servers, topic_name, _PARTITIONS, is_empty=True)
    topics.create(source.bootstrap_servers, live, is_empty=True)
    segments.plant(source, {topic_name: segments.Shape(records=1000, start=10**9)})
    engine = start_engine()
    engine.create_link("link", source.bootstrap_servers, config=_TIGHT)
    for name in (live, topic_name):
        engine.create_mirror("link", name)
    wait_until(lambda: min(topics.log_ends(destination, topic_name).values()) > 10**6, "fillers everywhere")
    produce.write(source.bootstrap_servers, live, produce.varied(10))
    assert_becomes_equal(source, destination_cluster, live)
    assert _slowed_seconds(engine) == 0, "there is no client yet"
    with _client(destination, f"{topic_name}-client"):
        wait_until(lambda: _slowed_partitions(engine) == _PARTITIONS, "the status to show the slowed seeding")
        goal = max(topics.log_ends(destination, topic_name).values()) + 300_000
        wait_until(lambda: min(topics.log_ends(destination, topic_name).values()) > goal, "all to continue")
        assert _slowed_seconds(engine) > 0
    wait_until(lambda: not _slowed_partitions(engine), "the throttle to end with the client")
    engine.delete_mirror(topic_name, with_data=True)
