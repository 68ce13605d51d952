"""Keys that a compacted source deletes while its mirror is behind are deleted on the mirror, too."""

import time
from collections.abc import Callable, Iterable

import pytest

from clusterlink_engine.devkit.kafka import KafkaCluster
from tests.support import produce, raw, reading, sources, topics
from tests.support.engine import EngineProcess
from tests.support.waiting import wait_until

StartEngine = Callable[..., EngineProcess]

# Tombstones are there for a second, where a day is the default. The broker's cleaner looks each 200 ms (conftest).
_SHORT = {**sources.COMPACTED, "delete.retention.ms": "1000"}


def live(cluster: KafkaCluster, topic: str) -> dict[bytes | None, bytes]:
    """Return the last records that a consumer of partition 0 sees."""
    end = topics.log_ends(cluster.bootstrap_servers, topic)[0]
    start = topics.log_starts(cluster.bootstrap_servers, topic)[0]
    state: dict[bytes | None, bytes | None] = {}
    with reading.consumer(cluster.bootstrap_servers, "read_committed") as reader:
        for _, (key, value, *_) in reading.records(reader, topic, 0, start, end):
            state[key] = value
    return {key: value for key, value in state.items() if value is not None}


def write(cluster: KafkaCluster, topic: str, records: Iterable[tuple[bytes, bytes | None]]) -> None:
    """Write records of these keys and values."""
    produce.write(cluster.bootstrap_servers, topic, [produce.Record(key, value) for key, value in records])


def delete_for_good(cluster: KafkaCluster, topic: str, keys: set[bytes]) -> None:
    """Delete keys, and return when their tombstones are gone, too; their records go before these."""
    first = topics.log_ends(cluster.bootstrap_servers, topic)[0]
    write(cluster, topic, [(key, None) for key in sorted(keys)])
    number = 0

    def are_forgotten() -> bool:
        nonlocal number
        number += 1
        write(cluster, topic, [(b"clock", b"%d" % number)])  # closes a segment, so that the cleaner has something to do
        end = topics.log_ends(cluster.bootstrap_servers, topic)[0]
        with reading.consumer(cluster.bootstrap_servers, "read_uncommitted") as reader:
            return not any(key in keys for _, (key, *_) in reading.records(reader, topic, 0, first, end))

    wait_until(are_forgotten, "the source to forget the keys")


def assert_equal(source: KafkaCluster, destination: KafkaCluster, engine: EngineProcess, topic: str) -> None:
    """Wait until a mirror is ACTIVE with everything, and compare it by the product's means and by others."""
    engine.wait_until_caught_up(topic, source)
    assert live(destination, topic) == live(source, topic)
    engine.verify("link", topic)
    assert not engine.mirror(topic).warnings


def test_keys_that_are_deleted_while_a_mirror_is_paused(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """In a topic with transactions; the engine is killed while it writes the lost tombstones."""
    bootstrap = source_cluster.bootstrap_servers
    topics.create(bootstrap, topic_name, config=_SHORT)
    write(source_cluster, topic_name, [(b"key-%d" % number, b"value") for number in range(3000)])
    engine = start_engine()
    engine.create_link("link", bootstrap)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    engine.pause(topic_name)
    # The first hole is inside a batch. Without a key, it waited for the search, which waited for the holes behind it.
    raw.write(bootstrap, topic_name, raw.keyed([b"a", b"b", b"b", b"c"], time.time_ns() // 1_000_000), 1)
    sources.write_transactions(bootstrap, topic_name, partitions=1, rounds=20, seed=5)
    deleted = {b"key-%d" % number for number in range(0, 3000, 2)}
    delete_for_good(source_cluster, topic_name, deleted)
    write(source_cluster, topic_name, [(b"key-0", b"again")])
    assert b"key-2" in live(destination_cluster, topic_name)
    engine.resume(topic_name)
    before = topics.log_ends(destination_cluster.bootstrap_servers, topic_name)
    wait_until(
        lambda: topics.log_ends(destination_cluster.bootstrap_servers, topic_name) != before, "the mirror to go on"
    )
    engine.kill()
    engine.start()
    assert_equal(source_cluster, destination_cluster, engine, topic_name)
    assert live(destination_cluster, topic_name)[b"key-0"] == b"again"


@pytest.mark.nightly(effort=2)
def test_more_deleted_keys_than_fit_into_memory(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """The engine was away; its keys are compared in several passes."""
    # In a log of this size, the few records of `delete_for_good` are less than the usual dirty ratio.
    config = {**_SHORT, "segment.ms": "1000", "min.cleanable.dirty.ratio": "0"}
    topics.create(source_cluster.bootstrap_servers, topic_name, config=config)
    count = 1_200_000
    write(source_cluster, topic_name, ((b"key-%d" % number, b"v") for number in range(count)))
    engine = start_engine()
    engine.create_link("link", source_cluster.bootstrap_servers)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    engine.stop()
    delete_for_good(source_cluster, topic_name, {b"key-%d" % number for number in range(0, count, 100)})
    engine.start()
    wait_until(lambda: engine.is_caught_up(topic_name, source_cluster), "the deleted keys", deadline=600)
    assert_equal(source_cluster, destination_cluster, engine, topic_name)
