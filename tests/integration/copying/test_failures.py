"""What cannot be mirrored exactly ends in FAILED, with what and where in the reason; nothing shifted is ever written."""

import re
import time
from collections.abc import Callable

import pytest

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from tests.support import aging, produce, topics
from tests.support.engine import EngineProcess
from tests.support.equality import assert_becomes_equal
from tests.support.waiting import wait_until

pytestmark = pytest.mark.change


StartEngine = Callable[..., EngineProcess]

# Log end of a source topic after a test has written 20 records.
_END = aging.LOG_END + 20


def _assert_fails(engine: EngineProcess, topic: str, error: str, message: str) -> None:
    """Wait until the mirror is FAILED, check why, and check that a restart changes nothing."""
    wait_until(lambda: engine.state(topic) == "FAILED", f"{topic} to fail")
    for _ in range(2):
        mirror = engine.mirror(topic)
        assert mirror.error == error
        assert re.search(message, mirror.error_message), mirror.error_message
        engine.kill()
        engine.start()
        assert engine.state(topic) == "FAILED"
        wait_until(lambda: _tells_of_failure(engine, topic), "the metrics to tell of it")


def _tells_of_failure(engine: EngineProcess, topic: str) -> bool:
    return bool(re.search(rf'clusterlink_mirror_failed\{{[^}}]*topic="{topic}"\}} 1.0', engine.metrics()))


def test_a_foreign_write_to_an_idle_mirror(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """It is noticed without anything to copy, and named with its offsets."""
    topics.create(source_cluster.bootstrap_servers, topic_name)
    engine = start_engine()
    engine.create_link("link", source_cluster.bootstrap_servers)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(20))
    assert_becomes_equal(source_cluster, destination_cluster, topic_name)
    foreign = [produce.Record(b"k", b"foreign")] * 3
    produce.write(destination_cluster.bootstrap_servers, topic_name, foreign)
    _assert_fails(
        engine, topic_name, "FOREIGN_WRITE", f"Another client wrote offsets {_END} to {_END + 2} of {topic_name}-0"
    )


@pytest.mark.nightly
def test_a_foreign_write_while_the_engine_is_away(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """It is noticed before anything is written after it; also if the broker has forgotten the link's producer."""
    for age_ms in (0, 2 * 24 * 3600 * 1000):
        topic = f"{topic_name}-{age_ms}"
        topics.create(source_cluster.bootstrap_servers, topic, config={"retention.ms": "-1"})
        engine = start_engine()
        engine.create_link("link", source_cluster.bootstrap_servers)
        engine.create_mirror("link", topic)
        engine.wait_until_caught_up(topic, source_cluster)
        now = int(time.time() * 1000)
        old = [produce.Record(b"k", b"v", timestamp=now - age_ms)] * 20
        produce.write(source_cluster.bootstrap_servers, topic, old)
        assert_becomes_equal(source_cluster, destination_cluster, topic)
        engine.kill()
        produce.write(destination_cluster.bootstrap_servers, topic, [produce.Record(b"k", b"foreign")])
        produce.write(source_cluster.bootstrap_servers, topic, old)
        if age_ms:
            destination_cluster.nodes[0].restart()  # the producer's state is read again, and has expired
        engine.start()
        _assert_fails(engine, topic, "FOREIGN_WRITE", f"Another client wrote offset {_END} of {topic}-0")
        assert topics.log_ends(destination_cluster.bootstrap_servers, topic) == {0: _END + 1}


def test_a_foreign_write_while_records_are_copied(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """At most what was in flight is shifted, and the partition stops."""
    topics.create(source_cluster.bootstrap_servers, topic_name)
    settings = {"batch.num.messages": 5, "linger.ms": 1}
    engine = start_engine()
    engine.create_link("link", source_cluster.bootstrap_servers)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(2000), settings=settings)
    produce.write(destination_cluster.bootstrap_servers, topic_name, [produce.Record(b"k", b"foreign")])
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(2000), settings=settings)
    wait_until(lambda: engine.state(topic_name) == "FAILED", "the mirror to fail")
    assert engine.mirror(topic_name).error == "FOREIGN_WRITE"
    stopped = topics.log_ends(destination_cluster.bootstrap_servers, topic_name)
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(2000), settings=settings)
    assert topics.log_ends(destination_cluster.bootstrap_servers, topic_name) == stopped


def test_the_source_topic_is_re_created(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """Two topics of the same name are never mixed."""
    topics.create(source_cluster.bootstrap_servers, topic_name)
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(20))
    engine = start_engine()
    config = {"cluster.link.retry.timeout.ms": "500", "metadata.max.age.ms": "200"}
    engine.create_link("link", source_cluster.bootstrap_servers, config=config)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    assert_becomes_equal(source_cluster, destination_cluster, topic_name)
    topics.delete(source_cluster.bootstrap_servers, topic_name)
    topics.create(source_cluster.bootstrap_servers, topic_name)
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(40))
    _assert_fails(engine, topic_name, "SOURCE_TOPIC_ID_CHANGED", "was re-created")
    assert topics.log_ends(destination_cluster.bootstrap_servers, topic_name) == {0: _END}


@pytest.mark.nightly
def test_the_source_topic_is_deleted(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """After the retry time-out of the link the mirror says so, and keeps its data."""
    topics.create(source_cluster.bootstrap_servers, topic_name)
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(20))
    engine = start_engine()
    config = {"cluster.link.retry.timeout.ms": "500", "metadata.max.age.ms": "200"}
    engine.create_link("link", source_cluster.bootstrap_servers, config=config)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    assert_becomes_equal(source_cluster, destination_cluster, topic_name)
    topics.delete(source_cluster.bootstrap_servers, topic_name)
    _assert_fails(engine, topic_name, "SOURCE_TOPIC_MAY_BE_DELETED", "is missing")
    assert topics.log_ends(destination_cluster.bootstrap_servers, topic_name) == {0: _END}


@pytest.mark.nightly
def test_a_deleted_source_topic_does_not_look_like_a_source_that_is_down(
    source_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """Operators see which topic is missing, and no advice to fail over the whole link."""
    topics.create(source_cluster.bootstrap_servers, topic_name)
    engine = start_engine()
    engine.create_link("link", source_cluster.bootstrap_servers)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    wait_until(lambda: engine.mirror(topic_name).HasField("lag"), "the source to be heard")
    topics.delete(source_cluster.bootstrap_servers, topic_name)
    wait_until(lambda: engine.mirror(topic_name).lag.age_ms > 15_000, "the lag to be old")
    problem, *others = engine.status().problems
    assert (problem.kind, problem.name, problem.state) == ("mirror topic", topic_name, "SOURCE_UNAVAILABLE")
    assert "is missing. It may be deleted. The mirror topic fails if this lasts for 5 min." in problem.reason
    assert {other.kind for other in others} <= {"task"}
    assert "clusterlink_link_last_heard_seconds{" not in engine.metrics()


@pytest.mark.nightly
@pytest.mark.parametrize("recreated", [False, True])
def test_the_mirror_topic_is_deleted_by_another_client(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    topic_name: str,
    recreated: bool,
) -> None:
    """It is never refilled silently, and a new topic of the same name is neither written to nor deleted."""
    topics.create(source_cluster.bootstrap_servers, topic_name)
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(20))
    engine = start_engine()
    engine.create_link("link", source_cluster.bootstrap_servers)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    assert_becomes_equal(source_cluster, destination_cluster, topic_name)
    topics.delete(destination_cluster.bootstrap_servers, topic_name)
    if recreated:
        topics.create(destination_cluster.bootstrap_servers, topic_name)
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(20))
    _assert_fails(
        engine,
        topic_name,
        "MIRROR_TOPIC_CHANGED",
        f"Another client {'re-created' if recreated else 'deleted'} the mirror topic",
    )
    assert topics.exists(destination_cluster.bootstrap_servers, topic_name) == recreated
    engine.delete_mirror(topic_name)
    assert topics.exists(destination_cluster.bootstrap_servers, topic_name) == recreated
    if recreated:
        assert topics.log_ends(destination_cluster.bootstrap_servers, topic_name) == {0: 0}


@pytest.mark.nightly
def test_the_source_comes_and_goes(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """SOURCE_UNAVAILABLE comes and goes by itself."""
    topics.create(source_cluster.bootstrap_servers, topic_name)
    engine = start_engine()
    engine.create_link("link", source_cluster.bootstrap_servers)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    source_cluster.nodes[0].kill()
    try:
        wait_until(lambda: engine.state(topic_name) == "SOURCE_UNAVAILABLE", "the source to be missed")
        link = engine.links.GetLink(v1.GetLinkRequest(name="link"))
        assert link.state == v1.LINK_STATE_UNAVAILABLE
        assert link.error == "BOOTSTRAP_TCP_CONNECTION_FAILED_ERROR"
        assert source_cluster.bootstrap_servers in link.error_message
    finally:
        source_cluster.nodes[0].start()
    wait_until(lambda: engine.state(topic_name) == "ACTIVE", "the source to be back")
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(20))
    assert_becomes_equal(source_cluster, destination_cluster, topic_name)
