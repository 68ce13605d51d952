"""What operators see of the lag while the source does not respond, and while a mirror topic is paused."""

import re
import time
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from clusterlink_provider.engine_client import EngineClient
from clusterlink_provider.framework.provider import Context
from clusterlink_provider.resources.data_sources.mirror_topic import MirrorTopicDataSource
from tests.support import produce, topics
from tests.support.engine import EngineProcess
from tests.support.waiting import wait_until

StartEngine = Callable[..., EngineProcess]


def _figures(lag: v1.MirrorLag) -> tuple[int, ...]:
    return lag.records, lag.partitions, lag.unknown_partitions, lag.age_ms, lag.lag_ms


def _metric(engine: EngineProcess, name: str, labels: str) -> float:
    """Return the highest value of a metric's series with these labels."""
    return max(float(value) for value in re.findall(rf"(?m)^{name}\{{{labels}[^}}]*\}} (\S+)$", engine.metrics()))


def test_an_engine_that_wakes_up_does_not_claim_to_know_what_the_source_received_meanwhile(
    source_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """The response to the last fetch waits in the socket of the frozen engine, and the source is gone when it wakes."""
    topics.create(source_cluster.bootstrap_servers, topic_name, partitions=1)
    engine = start_engine()
    engine.create_link("link", source_cluster.bootstrap_servers)
    engine.create_mirror("link", topic_name)
    wait_until(lambda: _figures(engine.mirror(topic_name).lag) == (0, 0, 0, 0, 0), "nothing to be behind")
    (broker,) = source_cluster.nodes
    try:
        with engine.asleep():
            # The long poll of 500 ms must end before the write, or its response would have the records. A frozen
            # engine cannot report that end, so there is no condition to wait for.
            time.sleep(1)
            written_at = time.time() * 1000
            produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(10, 1))
            broker.suspend()
        # The time must never be wrong, so it is sampled while the engine processes the old response.
        for _ in range(10):
            for lag in (engine.mirror(topic_name).lag, engine.status().links[0].lag):
                assert lag.records == 0
                assert lag.as_of.ToMilliseconds() < written_at
            time.sleep(0.1)
    finally:
        broker.resume()
    wait_until(lambda: engine.mirror(topic_name).lag.as_of.ToMilliseconds() > written_at, "a later response")


@pytest.mark.nightly
def test_the_lag_of_a_silent_source_has_an_age_that_grows(
    source_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """The broker is frozen, so its connections stay open."""
    topics.create(source_cluster.bootstrap_servers, topic_name, partitions=2)
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(100, 2))
    engine = start_engine()
    engine.create_link("link", source_cluster.bootstrap_servers)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    wait_until(lambda: _figures(engine.mirror(topic_name).lag) == (0, 0, 0, 0, 0), "nothing to be behind")
    status = engine.status()
    assert (status.problem_count, status.role) == (0, "admin")
    assert [(link.name, dict(link.mirror_topics)) for link in status.links] == [("link", {"ACTIVE": 1})]

    (broker,) = source_cluster.nodes
    broker.suspend()
    try:
        wait_until(lambda: engine.mirror(topic_name).lag.age_ms > 6000, "the lag to have an age")
        before = engine.mirror(topic_name)
        assert before.lag.lag_ms >= before.lag.age_ms > 6000
        assert min(partition.lag_ms for partition in before.partitions) > 6000

        listed = engine.run("mirror", "list", "--link", "link").stdout.splitlines()[1]
        assert re.search(r"0 records, \d+ s ago", listed), listed
        assert re.search(r"\nlag +0 records, \d+ s ago", engine.run("mirror", "describe", topic_name).stdout)

        assert _metric(engine, "clusterlink_mirror_lag_seconds", f'link="link",partition="0",topic="{topic_name}"') > 6
        assert _metric(engine, "clusterlink_link_last_heard_seconds", 'link="link"') > 6

        context: Context[Any] = Context(SimpleNamespace(client=EngineClient(engine.endpoint)))
        shown: Any = MirrorTopicDataSource().read(context, {"link": "link", "name": topic_name})
        assert shown["lag"] == 0
        assert shown["lag_seconds"] > 6
        assert shown["lag_as_of"] == before.lag.as_of.ToJsonString()

        assert engine.mirror(topic_name).lag.lag_ms > before.lag.lag_ms

        wait_until(lambda: engine.mirror(topic_name).lag.age_ms > 10_000, "the source to count as silent")
        wait_until(lambda: engine.status().problem_count, "the status to show it")
        assert "No records are missing as of" in engine.run("status", "--verbose", code=1).stdout
        for names in ({}, {"link": "link"}, {"mirror_topic": topic_name}):
            wait_until(lambda names=names: engine.history(**names)[-1].lag_ms > 0, "the history to show the lag")  # type: ignore[misc]
        assert re.search("unavailable|has not responded since", engine.promote(topic_name).state_detail)
        engine.cancel_promote(topic_name)
    finally:
        broker.resume()
    wait_until(lambda: engine.mirror(topic_name).lag.lag_ms == 0, "the source to respond again")
    wait_until(lambda: "healthy" in engine.run("status", "--verbose").stdout, "the status to be healthy")
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(100, 2))
    wait_until(lambda: engine.status().links[0].records_per_second > 0, "the throughput to be shown")
    wait_until(lambda: engine.history()[-1].records_per_second > 0, "the history to show the throughput")


@pytest.mark.nightly
def test_a_paused_mirror_topic_shows_its_backlog(
    source_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    topics.create(source_cluster.bootstrap_servers, topic_name, partitions=2)
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(100, 2))
    engine = start_engine()
    engine.create_link("link", source_cluster.bootstrap_servers)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    engine.pause(topic_name)
    lag = engine.mirror(topic_name).lag
    assert (lag.records, lag.unknown_partitions) == (0, 0)
    produce.write(source_cluster.bootstrap_servers, topic_name, [produce.Record(b"k", b"v", partition=1)] * 7)
    wait_until(lambda: engine.mirror(topic_name).lag.records == 7, "the backlog to be shown")
    mirror = engine.mirror(topic_name)
    assert [(partition.lag, partition.state) for partition in mirror.partitions] == [(0, "PAUSED"), (7, "PAUSED")]
    assert "7 records" in engine.run("mirror", "list", "--link", "link").stdout
    assert _metric(engine, "clusterlink_mirror_lag_offsets", f'link="link",partition="1",topic="{topic_name}"') == 7
    engine.resume(topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
