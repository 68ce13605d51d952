"""The first copy of a compacted topic has the records of its source, its tombstones too, and no control batch."""

import itertools
import random
import time

import pytest
from confluent_kafka import Producer

from tests.exactness.test_kinds_of_source import assert_exact
from tests.support import produce, raw, reading, topics
from tests.support.clusters import DESTINATION
from tests.support.waiting import wait_until
from tests.support.zookeeper import ZooKeeperCluster

_CLEANING = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0", "segment.ms": "1"}
_DEFAULTS = {"min.cleanable.dirty.ratio": "0.5", "segment.ms": "604800000", "min.compaction.lag.ms": "0"}
_KEYS = 20


def _now():
    return time.time_ns() // 1_000_000


def _write_and_clean(bootstrap, topic, *, gap=50, key_bytes=8, name=b"key"):
    """Add keys that are each written `gap` times. Every fifth ends as a tombstone. The cleaner leaves one record of each."""
    topics.alter(bootstrap, topic, _CLEANING | {"min.compaction.lag.ms": "0"})
    first = topics.log_ends(bootstrap, topic)[0]
    keys = [(b"%s-%d" % (name, number)).ljust(key_bytes) for number in range(_KEYS)]
    at = _now() - 10
    for number, key in enumerate(keys):
        # Each record is replaced by the next one, but only the last needs the key, so that the source is cleaned quickly.
        raw.write(bootstrap, topic, raw.repeated(min(gap, 10_000), b"again", b"old", at), max(gap // 10_000, 1))
        raw.write(bootstrap, topic, raw.repeated(1, key, None if number % 5 == 0 else b"new", at), 1)
    raw.write(bootstrap, topic, raw.repeated(1, b"again", b"last", at + 5), 1)
    raw.write(bootstrap, topic, raw.repeated(1, b"closer", b"new", _now() + 2), 1)
    end = topics.log_ends(bootstrap, topic)[0]
    wait_until(lambda: _records_in(bootstrap, topic, first, end) == _KEYS + 2, "the cleaner of the source")
    topics.alter(bootstrap, topic, _DEFAULTS)
    return keys


def _batches(bootstrap, topic, first=None, end=None):
    first = topics.log_starts(bootstrap, topic)[0] if first is None else first
    end = topics.log_ends(bootstrap, topic)[0] if end is None else end
    return (batch for _, batch in raw.batches(raw.leaders(bootstrap, topic)[0], topic, 0, first, end))


def _records_in(bootstrap, topic, first, end):
    return sum(int.from_bytes(batch[57:61]) for batch in _batches(bootstrap, topic, first, end))


def _source(cluster, topic, **shape):
    """Create a cleaned log whose tail replaces some of its records, and some of its own."""
    bootstrap = cluster.bootstrap_servers
    topics.create(bootstrap, topic, config={"cleanup.policy": "compact"}, is_empty=True)
    keys = _write_and_clean(bootstrap, topic, **shape)
    time.sleep(0.5)  # The broker applies the settings.
    for value in (b"tail", b"end"):
        produce.write(bootstrap, topic, [produce.Record(key, value) for key in keys[:3]])
    return keys


def _mirror(engine, source, *names):
    engine.create_link("link", source.bootstrap_servers)
    for name in names:
        engine.create_mirror("link", name)


def _assert_no_marker(cluster, engine, topic):
    assert not any(raw.attributes(batch) & raw.CONTROL for batch in _batches(cluster.bootstrap_servers, topic))
    assert "copied again" not in engine.log()


def _assert_equal(source, destination, engine, topic, visible=_KEYS + 8):
    assert_exact(source, destination, engine, topic, visible)
    _assert_no_marker(destination, engine, topic)


def test_a_small_topic_keeps_its_tombstones_and_its_uncleaned_tail(
    source_cluster, destination_cluster, start_engine, topic_name
):
    _source(source_cluster, topic_name)
    engine = start_engine()
    _mirror(engine, source_cluster, topic_name)
    _assert_equal(source_cluster, destination_cluster, engine, topic_name)


def _with_equal_timestamps(cluster, topic):
    """Create a log whose segment was closed by its size, because all its records have one timestamp."""
    bootstrap = cluster.bootstrap_servers
    topics.create(bootstrap, topic, config=_CLEANING | {"segment.bytes": str(1 << 20)}, is_empty=True)
    at = _now()
    raw.write(bootstrap, topic, raw.repeated(1, b"first", b"", at), 1)
    for _ in range(60):
        produce.write(bootstrap, topic, [produce.Record(b"again", bytes(20_000), timestamp=at)], "none")
    wait_until(lambda: len(reading.visible(bootstrap, topic)) < 20, "the cleaner of the source")
    topics.alter(bootstrap, topic, _DEFAULTS)
    return 3


def _with_a_head(cluster, topic):
    _source(cluster, topic)
    topics.alter(cluster.bootstrap_servers, topic, {"cleanup.policy": "compact,delete"})
    time.sleep(0.5)  # The broker applies the setting.
    topics.delete_records(cluster.bootstrap_servers, topic, {0: 120})
    return _KEYS + 6


def _with_a_last_batch_of_two_megabytes(cluster, topic):
    """Create a log whose only batch that can close the segment is larger than the smallest segment that Kafka allows."""
    bootstrap = cluster.bootstrap_servers
    topics.create(bootstrap, topic, config=_CLEANING | {"max.message.bytes": "3000000"}, is_empty=True)
    raw.write(bootstrap, topic, raw.repeated(100, b"again", b"value", _now() - 1000), 1)
    raw.write(bootstrap, topic, raw.repeated(1, b"large", random.Random(0).randbytes(2_000_000), _now()), 1)
    wait_until(lambda: len(reading.visible(bootstrap, topic)) == 2, "the cleaner of the source")
    topics.alter(bootstrap, topic, _DEFAULTS)
    return 2


def _never_cleaned(cluster, topic):
    topics.create(cluster.bootstrap_servers, topic, config={"cleanup.policy": "compact"}, is_empty=True)
    raw.write(cluster.bootstrap_servers, topic, raw.repeated(10, b"again", b"value", _now()), 5)
    return 50


@pytest.mark.change
@pytest.mark.parametrize(
    ("version", "nodes"),
    [
        (None, 1),
        pytest.param("3.9.2", 3, marks=pytest.mark.nightly),
        pytest.param("4.4.0", 1, marks=pytest.mark.nightly),
    ],
)
def test_unusual_logs(source_cluster, destination_cluster, start_cluster, start_engine, topic_name, version, nodes):
    destination = start_cluster(version, nodes=nodes, past=DESTINATION) if version else destination_cluster
    _copy_unusual_logs(source_cluster, destination, start_engine, topic_name)


@pytest.mark.nightly
def test_unusual_logs_on_a_cluster_without_delete_horizons(source_cluster, start_engine, log_directory, topic_name):
    with ZooKeeperCluster("2.8.2", name="no-horizons", log_directory=log_directory) as destination:
        _copy_unusual_logs(source_cluster, destination, start_engine, topic_name)


def _copy_unusual_logs(source_cluster, destination, start_engine, topic_name):
    kinds = (_with_equal_timestamps, _with_a_head, _with_a_last_batch_of_two_megabytes, _never_cleaned)
    visible = {topic_name + kind.__name__: kind(source_cluster, topic_name + kind.__name__) for kind in kinds}
    for name, shape in {"long-keys": {"key_bytes": 1000, "gap": 20_000}, "long-gaps": {"gap": 20_000}}.items():
        _source(source_cluster, f"{topic_name}-{name}", **shape)
        visible[f"{topic_name}-{name}"] = _KEYS + 8
    engine = start_engine(destination.bootstrap_servers)
    _mirror(engine, source_cluster, *visible)
    for name, count in visible.items():
        _assert_equal(source_cluster, destination, engine, name, count)


@pytest.mark.change
def test_a_source_that_is_cleaned_during_the_copy(source_cluster, destination_cluster, start_engine, topic_name):
    _source(source_cluster, topic_name, gap=100_000)
    engine = start_engine()
    _mirror(engine, source_cluster, topic_name)
    wait_until(lambda: topics.log_ends(destination_cluster.bootstrap_servers, topic_name)[0], "the first fillers")
    engine.pause(topic_name)
    _write_and_clean(source_cluster.bootstrap_servers, topic_name)  # This replaces the records behind those fillers.
    engine.resume(topic_name)
    _assert_equal(source_cluster, destination_cluster, engine, topic_name, _KEYS + 2)


@pytest.mark.change
def test_a_source_that_is_cleaned_all_the_time(source_cluster, destination_cluster, start_engine, topic_name):
    """It gets new holes while the mirror waits for its segment to be closed."""
    bootstrap = source_cluster.bootstrap_servers
    _source(source_cluster, topic_name, gap=10_000)
    topics.alter(bootstrap, topic_name, _CLEANING | {"segment.ms": "1000"})
    engine, producer, numbers = start_engine(), Producer({"bootstrap.servers": bootstrap}), itertools.count()
    _mirror(engine, source_cluster, topic_name)

    def write_until_active():
        for number in itertools.islice(numbers, 10):
            producer.produce(topic_name, b"%d" % number, b"live-%d" % (number % 3))
        return not producer.flush(60) and engine.state(topic_name) == "ACTIVE"

    wait_until(write_until_active, "the seeding to end")
    assert_exact(source_cluster, destination_cluster, engine, topic_name, 0, strict=False)
    _assert_no_marker(destination_cluster, engine, topic_name)
    mirrored = reading.keys_and_values(destination_cluster.bootstrap_servers, topic_name)
    assert not [key for key, value in mirrored if not value and not key.startswith(b"key")]


@pytest.mark.change
@pytest.mark.parametrize(
    "setting",
    [None, ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0.0")],
    ids=["filling", "closing", "cleaning"],
)
def test_the_engine_is_killed(source_cluster, destination_cluster, start_engine, topic_name, setting):
    mirror = destination_cluster.bootstrap_servers
    _source(source_cluster, topic_name, gap=50 if setting else 100_000)
    engine = start_engine()
    _mirror(engine, source_cluster, topic_name)
    if setting:
        wait_until(lambda: setting in topics.settings(mirror, topic_name).items(), f"the setting {setting}")
    else:
        wait_until(lambda: topics.log_ends(mirror, topic_name)[0], "the first fillers")
    engine.kill()
    engine.start()
    _assert_equal(source_cluster, destination_cluster, engine, topic_name)


@pytest.mark.change
def test_a_source_that_is_cleaned_while_segments_close_and_then_idle(
    source_cluster, destination_cluster, start_engine, topic_name
):
    mirror = destination_cluster.bootstrap_servers
    _source(source_cluster, topic_name)
    engine = start_engine()
    _mirror(engine, source_cluster, topic_name)
    wait_until(lambda: topics.settings(mirror, topic_name)["segment.ms"] == "1", "the closing")
    engine.pause(topic_name)
    _write_and_clean(source_cluster.bootstrap_servers, topic_name, name=b"later")
    engine.resume(topic_name)
    _assert_equal(source_cluster, destination_cluster, engine, topic_name, 2 * _KEYS + 2)


@pytest.mark.nightly
@pytest.mark.parametrize("stage", ["filling", "closing"])
def test_each_replica_is_cleaned_although_its_broker_was_away(
    source_cluster, start_cluster, start_engine, topic_name, stage
):
    """A follower got the cleaned log behind its own fillers, or got the closing batch too late to close its segment."""
    destination = start_cluster(nodes=3, past=DESTINATION, settings={"default.replication.factor": 3})
    mirror = destination.bootstrap_servers
    _source(source_cluster, topic_name, gap=100_000)
    engine = start_engine(mirror)
    _mirror(engine, source_cluster, topic_name)
    wait_until(lambda: topics.log_ends(mirror, topic_name)[0], "the first fillers")
    follower = next(node for node in destination.nodes if node.node_id != topics.leaders(mirror, topic_name)[0])
    if stage == "closing":
        wait_until(lambda: topics.settings(mirror, topic_name)["segment.ms"] == "1", "the closing")
    follower.kill()
    wait_until(lambda: f"broker {follower.node_id}" in engine.mirror(topic_name).state_detail.lower(), "the reason")
    follower.start()
    _assert_equal(source_cluster, destination, engine, topic_name)
    for folder in destination.directory.glob(f"node-*/data/{topic_name}-0"):
        batches = [batch for log in folder.glob("*.log") for _, batch in raw.split(log.read_bytes())]
        assert sum(int.from_bytes(batch[57:61]) for batch in batches) == _KEYS + 8, folder
    assert len(list(destination.directory.glob(f"node-*/data/{topic_name}-0"))) == 3


@pytest.mark.change
def test_a_failover_before_the_cleaner_shows_the_right_state(source_cluster, start_cluster, start_engine, topic_name):
    destination = start_cluster(settings={"log.cleaner.backoff.ms": 3_600_000}, past=DESTINATION)
    source, mirror = source_cluster.bootstrap_servers, destination.bootstrap_servers
    _source(source_cluster, topic_name, gap=10_000)
    engine = start_engine(mirror)
    engine.create_link("link", source, topic_config_sync={"include": ["delete.retention.ms"]})
    engine.create_mirror("link", topic_name)
    wait_until(lambda: topics.log_ends(mirror, topic_name) == topics.log_ends(source, topic_name), "the copy")
    assert engine.state(topic_name) == "SEEDING"
    engine.run("mirror", "failover", topic_name, "--link", "link", "--yes")
    assert dict(reading.keys_and_values(mirror, topic_name)) == dict(reading.keys_and_values(source, topic_name))
    assert topics.settings(mirror, topic_name).items() >= (_DEFAULTS | {"segment.jitter.ms": "0"}).items()
