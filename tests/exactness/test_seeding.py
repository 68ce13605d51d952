"""Heads and holes that are too many for markers: fillers that are gone once the mirror is ACTIVE."""

import itertools
import re
import time
from collections.abc import Callable

import pytest
from confluent_kafka import Producer

from clusterlink_engine.devkit.kafka import KafkaCluster
from tests.exactness.test_kinds_of_source import assert_exact
from tests.support import aging, produce, raw, reading, sources, topics
from tests.support.clusters import DESTINATION
from tests.support.engine import EngineProcess
from tests.support.waiting import wait_until

StartEngine = Callable[..., EngineProcess]


@pytest.mark.parametrize("start", [300_000, pytest.param(50_000_000, marks=pytest.mark.nightly)])
def test_a_high_head(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    topic_name: str,
    start: int,
) -> None:
    """The mirror's log starts where the source's does."""
    sources.high_head(source_cluster, topic_name, start, 500)
    engine = start_engine()
    engine.create_link("link", source_cluster.bootstrap_servers)
    engine.create_mirror("link", topic_name)
    assert_exact(source_cluster, destination_cluster, engine, topic_name, 500)
    assert topics.log_starts(destination_cluster.bootstrap_servers, topic_name) == {0: start}


@pytest.mark.nightly
def test_fillers_do_not_come_back_when_the_only_replica_crashes(
    source_cluster: KafkaCluster, start_cluster: Callable[..., KafkaCluster], start_engine: StartEngine, topic_name: str
) -> None:
    """A broker writes log starts to disk once a minute. Here it is killed as soon as the mirrors are ACTIVE."""
    destination = start_cluster(past=DESTINATION)
    empty = f"{topic_name}-empty"
    sources.high_head(source_cluster, topic_name, 200_000, 100)
    sources.high_head(source_cluster, empty, 100_000, 0)
    engine = start_engine(destination.bootstrap_servers)
    engine.create_link("link", source_cluster.bootstrap_servers)
    for topic in (topic_name, empty):
        engine.create_mirror("link", topic)
    for topic in (topic_name, empty):
        engine.wait_until_caught_up(topic, source_cluster)
    engine.stop()
    destination.nodes[0].kill()
    destination.nodes[0].start()
    assert topics.log_starts(destination.bootstrap_servers, topic_name) == {0: 200_000}
    assert topics.log_starts(destination.bootstrap_servers, empty) == {0: 100_000}
    engine.start()
    assert_exact(source_cluster, destination, engine, topic_name, 100)


@pytest.mark.nightly
def test_an_overtaken_mirror_is_not_active_before_its_deletion_is_on_disk_although_the_engine_starts_again(
    source_cluster: KafkaCluster, start_cluster: Callable[..., KafkaCluster], start_engine: StartEngine, topic_name: str
) -> None:
    """The source deletes records that were never mirrored; the broker writes the mirror's new log start to disk later."""
    # The first checkpoint after a start of the broker comes after the initial delay, which is half of the interval by default.
    settings = {"log.flush.start.offset.checkpoint.interval.ms": 10_000, "log.initial.task.delay.ms": 5000}
    destination = start_cluster(settings=settings, past=DESTINATION)
    source, mirror = source_cluster.bootstrap_servers, destination.bootstrap_servers
    topics.create(source, topic_name)
    produce.write(source, topic_name, produce.varied(100))
    engine = start_engine(mirror)
    engine.create_link("link", source)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    engine.pause(topic_name)
    produce.write(source, topic_name, produce.varied(100))
    start = topics.log_ends(source, topic_name)
    topics.delete_records(source, topic_name, start)
    produce.write(source, topic_name, produce.varied(10))
    engine.resume(topic_name)
    wait_until(lambda: topics.log_starts(mirror, topic_name) == start, "the fillers to be deleted")
    engine.kill()
    engine.start()
    wait_until(lambda: engine.state(topic_name) == "ACTIVE", "the mirror to be ACTIVE")
    engine.stop()
    destination.nodes[0].kill()
    destination.nodes[0].start()
    assert topics.log_starts(mirror, topic_name) == start


@pytest.mark.parametrize(
    "holes", [200_000, pytest.param(20_000_000, marks=[pytest.mark.nightly, pytest.mark.whole_machine])]
)
def test_a_compacted_topic_with_many_holes(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    topic_name: str,
    holes: int,
) -> None:
    """No filler is left when the mirror is ACTIVE, and everything that the source has is there."""
    visible = sources.many_holes(source_cluster, topic_name, holes)
    engine = start_engine()
    engine.create_link("link", source_cluster.bootstrap_servers)
    mirror = engine.create_mirror("link", topic_name)
    assert mirror.state
    assert_exact(source_cluster, destination_cluster, engine, topic_name, visible, strict=False)


@pytest.mark.nightly
def test_a_tail_that_is_one_hole_waits_for_a_cleaner_that_runs_rarely(
    source_cluster: KafkaCluster, start_cluster: Callable[..., KafkaCluster], start_engine: StartEngine, topic_name: str
) -> None:
    """The whole hole was filled before the first cleaning, so nothing closed a segment for the second one."""
    destination = start_cluster(settings={"log.cleaner.backoff.ms": 15_000}, past=DESTINATION)  # Kafka's default.
    visible = sources.many_holes(source_cluster, topic_name, 200_000)
    engine = start_engine(destination.bootstrap_servers)
    engine.create_link("link", source_cluster.bootstrap_servers)
    engine.create_mirror("link", topic_name)
    assert_exact(source_cluster, destination, engine, topic_name, visible, strict=False)


@pytest.mark.nightly
def test_three_replicas_are_cleaned_before_the_mirror_is_active(
    source_cluster: KafkaCluster, start_cluster: Callable[..., KafkaCluster], start_engine: StartEngine, topic_name: str
) -> None:
    """Each replica cleans for itself."""
    destination = start_cluster(nodes=3, past=DESTINATION)
    visible = sources.many_holes(source_cluster, topic_name, 100_000)
    engine = start_engine(destination.bootstrap_servers)
    engine.create_link("link", source_cluster.bootstrap_servers)
    engine.create_mirror("link", topic_name)
    assert_exact(source_cluster, destination, engine, topic_name, visible, strict=False)


@pytest.mark.nightly
def test_retention_overtakes_a_paused_mirror(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """The mirror goes on where the source's log starts now, and says how many offsets it lost."""
    topics.create(source_cluster.bootstrap_servers, topic_name)
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(300))
    engine = start_engine()
    engine.create_link("link", source_cluster.bootstrap_servers)
    engine.create_mirror("link", topic_name)
    assert_exact(source_cluster, destination_cluster, engine, topic_name, 300)
    engine.pause(topic_name)
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(700, seed=1))
    topics.delete_records(source_cluster.bootstrap_servers, topic_name, {0: aging.LOG_END + 900})
    engine.resume(topic_name)
    assert_exact(source_cluster, destination_cluster, engine, topic_name, 100)
    assert engine.mirror(topic_name).partitions[0].offsets_lost == 600


def test_a_log_start_that_moves_moves_the_mirrors(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """After DeleteRecords at the source, also of everything."""
    topics.create(source_cluster.bootstrap_servers, topic_name)
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(300))
    engine = start_engine()
    engine.create_link("link", source_cluster.bootstrap_servers)
    engine.create_mirror("link", topic_name)
    assert_exact(source_cluster, destination_cluster, engine, topic_name, 300)
    for start in (aging.LOG_END + 120, aging.LOG_END + 300):
        topics.delete_records(source_cluster.bootstrap_servers, topic_name, {0: start})
        moved = {0: start}
        wait_until(
            lambda moved=moved: topics.log_starts(destination_cluster.bootstrap_servers, topic_name) == moved,  # type: ignore[misc]
            "the log start to follow",
        )
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(50, seed=2))
    assert_exact(source_cluster, destination_cluster, engine, topic_name, 50)


@pytest.mark.parametrize("where", ["latest", "2023-11-14T22:13:21Z"])
def test_a_mirror_that_begins_later(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    topic_name: str,
    where: str,
) -> None:
    """From the end of the source's log on, or from a time on (the second second of these records)."""
    # The records of a past are newer than this time, so the mirror would begin with them.
    topics.create(
        source_cluster.bootstrap_servers, topic_name, config={"retention.ms": "-1"}, is_empty=where != "latest"
    )
    records = [produce.Record(b"k", b"%d" % number, timestamp=1_700_000_000_000 + number * 10) for number in range(500)]
    produce.write(source_cluster.bootstrap_servers, topic_name, records, settings={"batch.num.messages": 7})
    engine = start_engine()
    engine.create_link("link", source_cluster.bootstrap_servers, mirror_start_offset=where)
    engine.create_mirror("link", topic_name)
    first, end = (aging.LOG_END + 500, aging.LOG_END + 550) if where == "latest" else (100, 550)
    wait_until(lambda: topics.log_starts(destination_cluster.bootstrap_servers, topic_name) == {0: first}, "the head")
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(50))
    engine.wait_until_caught_up(topic_name, source_cluster)
    for isolation in ("read_committed", "read_uncommitted"):
        with reading.consumer(source_cluster.bootstrap_servers, isolation) as original:
            wanted = list(reading.records(original, topic_name, 0, first, end))
        with reading.consumer(destination_cluster.bootstrap_servers, isolation) as copy:
            assert list(reading.records(copy, topic_name, 0, first, end)) == wanted
        assert len(wanted) == end - first


@pytest.mark.nightly
def test_a_compacted_topic_without_timestamps(source_cluster, destination_cluster, start_engine, topic_name):
    bootstrap = source_cluster.bootstrap_servers
    topics.create(bootstrap, topic_name, config=sources.COMPACTED, is_empty=True)
    raw.write(bootstrap, topic_name, raw.repeated(30_000, b"again", b"v", -1), 1)
    for first in range(0, 11_000, 1000):
        time.sleep(0.12)  # what segments are rolled by
        raw.write(bootstrap, topic_name, raw.keyed([b"%d" % key for key in range(first, first + 1000)], -1), 1)
    wait_until(lambda: len(reading.visible(bootstrap, topic_name)) < 12_000, "the cleaner")
    engine = start_engine()
    engine.create_link("link", bootstrap)
    engine.create_mirror("link", topic_name)
    assert_exact(source_cluster, destination_cluster, engine, topic_name, 11_001, strict=False)
    assert "copied again" not in engine.log()


@pytest.mark.nightly
def test_seeding_ends_although_the_cleaner_never_runs(source_cluster, start_cluster, start_engine, topic_name):
    destination = start_cluster(settings={"log.cleaner.backoff.ms": 3_600_000}, past=DESTINATION)
    visible = sources.many_holes(source_cluster, topic_name, 100_000)
    engine = start_engine(destination.bootstrap_servers)
    engine.create_link("link", source_cluster.bootstrap_servers)
    engine.create_mirror("link", topic_name)
    wait_until(lambda: "copied again" in engine.log(), "the seeding to give up", deadline=500)
    assert_exact(source_cluster, destination, engine, topic_name, visible, strict=False)


@pytest.mark.nightly
def test_a_short_partition_closes_no_segments_while_a_long_one_is_cleaned(
    source_cluster, destination_cluster, start_engine, topic_name
):
    bootstrap, engine = source_cluster.bootstrap_servers, start_engine()
    sources.many_holes(source_cluster, topic_name, 200_000)
    topics.grow(bootstrap, topic_name, 2)
    topics.alter(bootstrap, topic_name, {"segment.ms": "3600000"})
    engine.create_link("link", bootstrap)
    engine.create_mirror("link", topic_name)
    producer, keys = Producer({"bootstrap.servers": bootstrap}), itertools.count()

    def write_until_active():
        producer.produce(topic_name, b"live", b"%d" % next(keys), partition=1)
        return not producer.flush(60) and engine.state(topic_name) == "ACTIVE"

    wait_until(write_until_active, "the seeding to end")
    engine.wait_until_caught_up(topic_name, source_cluster)
    assert topics.log_ends(destination_cluster.bootstrap_servers, topic_name)[1] == next(keys)
    assert not re.findall(rf"={topic_name}-1,.*Rolled new log", destination_cluster.nodes[0].log_file.read_text())
