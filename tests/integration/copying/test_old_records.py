"""What becomes of a mirror when old records go: at the source, by its cleaner, or from the mirror by another client."""

import time
from collections.abc import Callable

import pytest

from clusterlink_engine.devkit.kafka import KafkaCluster
from tests.support import aging, produce, raw, topics
from tests.support.engine import EngineProcess
from tests.support.equality import assert_becomes_equal, caught_up
from tests.support.reading import keys_and_values, visible
from tests.support.sources import COMPACTED
from tests.support.waiting import wait_until

StartEngine = Callable[..., EngineProcess]


def test_records_that_another_client_deletes_from_a_mirror_are_reported(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """The mirror is idle, and nothing else would tell; it goes on, and an engine that starts again knows it still."""
    source, mirror = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    topics.create(source, topic_name)
    produce.write(source, topic_name, produce.varied(100))
    engine = start_engine()
    engine.create_link("link", source)
    engine.create_mirror("link", topic_name)
    assert_becomes_equal(source_cluster, destination_cluster, topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    topics.delete_records(mirror, topic_name, {0: 40})
    wait_until(lambda: engine.state(topic_name) == "DEGRADED", "the mirror to be DEGRADED")
    (warning,) = engine.mirror(topic_name).warnings
    assert warning.code == "RECORDS_MAY_BE_MISSING"
    said = f"{topic_name}-0: the mirror starts at offset 40, but its source starts at offset {aging.LOG_START}"
    assert said in warning.message
    engine.kill()
    engine.start()
    produce.write(source, topic_name, produce.varied(10))
    wait_until(lambda: caught_up(source_cluster, destination_cluster, topic_name), "the mirror to go on")
    assert engine.state(topic_name) == "DEGRADED"
    assert engine.mirror(topic_name).warnings == [warning]


@pytest.mark.nightly
def test_a_source_that_comes_back_with_records_it_had_deleted(
    start_cluster: Callable[..., KafkaCluster],
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    topic_name: str,
) -> None:
    """Kafka writes log starts to disk once a minute. The engine remembers that it moved the mirror's log start itself."""
    # The first checkpoint follows the initial delay, whatever the interval is.
    delays = ("log.initial.task.delay.ms", "log.flush.start.offset.checkpoint.interval.ms")
    source_cluster = start_cluster(settings=dict.fromkeys(delays, 24 * 3600 * 1000))
    source = source_cluster.bootstrap_servers
    topics.create(source, topic_name)
    produce.write(source, topic_name, produce.varied(100))
    engine = start_engine()
    engine.create_link("link", source)
    engine.create_mirror("link", topic_name)
    assert_becomes_equal(source_cluster, destination_cluster, topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    topics.delete_records(source, topic_name, {0: 50})
    there = destination_cluster.bootstrap_servers
    wait_until(lambda: topics.log_starts(there, topic_name) == {0: 50}, "the mirror's log start to follow")
    source_cluster.nodes[0].kill()
    source_cluster.nodes[0].start()
    starts = wait_until(lambda: topics.log_starts(source, topic_name), "the source to respond again")
    assert starts == {0: 0}
    engine.kill()
    engine.start()
    produce.write(source, topic_name, produce.varied(10))
    wait_until(lambda: caught_up(source_cluster, destination_cluster, topic_name), "the mirror to go on")
    wait_until(lambda: engine.state(topic_name) == "ACTIVE", "the mirror to be ACTIVE")


@pytest.mark.nightly
@pytest.mark.parametrize("how", ["kill", "pause"])
def test_a_compacted_source_whose_hole_spans_a_leader_epoch(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    topic_name: str,
    how: str,
) -> None:
    """The engine is interrupted while it fills the hole, where no leader epoch can be compared."""
    source, mirror = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    hole = range(aging.LOG_END + 100, aging.LOG_END + 12_100)
    topics.create(source, topic_name, config={**COMPACTED, "segment.ms": "1000", "delete.retention.ms": "86400000"})
    produce.write(source, topic_name, [produce.Record(b"a%d" % number, b"v") for number in range(100)])
    source_cluster.nodes[0].restart()  # the next leader epoch
    produce.write(source, topic_name, [produce.Record(b"hot", b"v")] * len(hole))
    source_cluster.nodes[0].restart()

    def is_compacted() -> bool:
        produce.write(source, topic_name, [produce.Record(b"hot", b"v")])  # closes a segment, sooner or later
        return not any(offset in hole for _, offset in visible(source, topic_name))

    wait_until(is_compacted, "the source's cleaner")
    engine = start_engine()
    engine.create_link("link", source)
    engine.create_mirror("link", topic_name)

    def is_within_the_hole() -> bool:
        return hole.start < topics.log_ends(mirror, topic_name).get(0, 0) < hole.stop

    wait_until(is_within_the_hole, "the hole to be filled in part")
    if how == "kill":
        engine.kill()
        engine.start()
    else:
        engine.pause(topic_name)
        engine.resume(topic_name)
    wait_until(lambda: caught_up(source_cluster, destination_cluster, topic_name), "the mirror to catch up")
    wait_until(lambda: engine.state(topic_name) == "ACTIVE", "the mirror to be ACTIVE")
    assert dict(keys_and_values(mirror, topic_name)) == dict(keys_and_values(source, topic_name))


@pytest.mark.nightly
def test_a_mirror_that_retention_overtook_has_no_filler_left_after_a_failover_without_the_source(
    start_cluster: Callable[..., KafkaCluster],
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    topic_name: str,
) -> None:
    """The source dies while fillers are being written, and the engine starts again."""
    source_cluster = start_cluster()
    source, mirror = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    topics.create(source, topic_name)
    produce.write(source, topic_name, produce.varied(1000))
    engine = start_engine()
    engine.create_link("link", source)
    engine.create_mirror("link", topic_name)
    assert_becomes_equal(source_cluster, destination_cluster, topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    engine.pause(topic_name)
    raw.write(source, topic_name, raw.repeated(100_000, None, None, int(time.time() * 1000)), 150)
    topics.delete_records(source, topic_name, topics.log_ends(source, topic_name))
    engine.resume(topic_name)
    wait_until(lambda: topics.log_ends(mirror, topic_name)[0] > aging.LOG_END + 1000, "fillers to be written")
    source_cluster.nodes[0].kill()
    engine.kill()
    engine.start()
    engine.failover(topic_name)
    wait_until(lambda: engine.state(topic_name) == "STOPPED", "the failover")
    assert keys_and_values(mirror, topic_name) == []
