"""Sources from Kafka 2.4 on: without topic ids, without diverging epochs, and with old message formats."""

from collections.abc import Callable, Iterator
from pathlib import Path

import grpc
import pytest

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from tests.support import groups, produce, raw, sources, topics
from tests.support.compare import compare_compacted
from tests.support.engine import EngineProcess
from tests.support.equality import assert_becomes_equal, caught_up
from tests.support.waiting import wait_until
from tests.support.zookeeper import ZooKeeperCluster

StartEngine = Callable[..., EngineProcess]

_CLUSTERS = {
    "2.4": ("2.4.1", {}),
    "2.7-without-sessions": ("2.7.2", {"max.incremental.fetch.session.cache.slots": 0}),
    "2.8": ("2.8.2", {}),
    # It offers to fetch by topic id, but its topics have none.
    "3.9-without-ids": ("3.9.2", {"inter.broker.protocol.version": "2.7"}),
}
_FORMATS = {0: "0.9.0", 1: "0.10.2"}


@pytest.fixture(scope="module", params=_CLUSTERS)
def old(request: pytest.FixtureRequest, log_directory: Path) -> Iterator[KafkaCluster]:
    version, settings = _CLUSTERS[request.param]
    settings = {**settings, "log.cleaner.backoff.ms": 200}
    with ZooKeeperCluster(version, settings=settings, name=f"old-{version}", log_directory=log_directory) as cluster:
        yield cluster


def _linked(start_engine: StartEngine, source: KafkaCluster, *names: str, **fields: object) -> EngineProcess:
    engine = start_engine()
    engine.create_link("link", source.bootstrap_servers, **fields)
    for name in names:
        engine.create_mirror("link", name)
    return engine


def _plain(count: int, value: bytes) -> list[produce.Record]:
    return [produce.Record(b"%d" % (number % 50), value + b"%d" % number) for number in range(count)]


@pytest.mark.change
@pytest.mark.nightly(but="2.4$")
def test_records_and_groups_are_mirrored_and_promoted(
    old: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    topic_name: str,
    tried: Callable[..., None],
) -> None:
    tried(kafka_as_source=old.version)
    here, there = old.bootstrap_servers, destination_cluster.bootstrap_servers
    topics.create(here, topic_name, partitions=2)
    produce.write_every_kind(here, topic_name, 1000, partitions=2)
    sources.write_with_gaps(old, topic_name, partitions=2, seed=1)
    topics.delete_records(here, topic_name, {0: 33})
    names = [f"{topic_name}-{number}" for number in range(3)]
    for number, name in enumerate(names):
        groups.commit(here, name, topic_name, {0: 40 + number, 1: number})
    filters = [v1.Filter(name=name) for name in (*names, "unused")]
    sync = v1.ConsumerOffsetSync(enable=True, interval_ms=1000, group_filters=filters)
    engine = _linked(start_engine, old, topic_name, consumer_offset_sync=sync)
    engine.wait_until_caught_up(topic_name, old)
    engine.kill()
    sources.write_with_gaps(old, topic_name, partitions=2, seed=2)
    engine.start()
    assert_becomes_equal(old, destination_cluster, topic_name, raw=False)
    assert "does not offer" not in engine.run("link", "check", "link").stdout
    wait_until(lambda: groups.committed(there, names[2], topic_name, 2) == {0: 42, 1: 2}, "the offsets")
    wait_until(lambda: not engine.status().problems, "no problems")
    engine.verify("link")
    groups.commit(here, names[0], topic_name, {0: 99})
    engine.promote(topic_name)
    wait_until(lambda: engine.state(topic_name) == "STOPPED", "the promote")
    assert groups.committed(there, names[0], topic_name, 2) == {0: 99, 1: 0}


@pytest.mark.nightly
@pytest.mark.parametrize("count", [100, 150])
def test_a_topic_that_is_re_created_during_a_pause_is_not_mixed_in(
    old: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str, count: int
) -> None:
    here = old.bootstrap_servers
    topics.create(here, topic_name)
    produce.write(here, topic_name, _plain(100, b"first"))
    engine = _linked(start_engine, old, topic_name)
    engine.wait_until_caught_up(topic_name, old)
    engine.pause(topic_name)
    topics.delete(here, topic_name)
    wait_until(lambda: topics.create(here, topic_name) is None, "the end of the deletion")
    produce.write(here, topic_name, _plain(count, b"second"))
    engine.resume(topic_name)
    wait_until(lambda: engine.state(topic_name) == "FAILED", "the mirror topic to fail")
    assert "re-created" in engine.mirror(topic_name).error_message
    assert topics.log_ends(destination_cluster.bootstrap_servers, topic_name) == {0: 100}
    engine.rebuild(topic_name)
    assert_becomes_equal(old, destination_cluster, topic_name)


@pytest.mark.nightly
def test_old_message_formats_are_converted(
    old: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """Each topic is upgraded to the next format, so one log has all three."""
    here, stamped, compacted = old.bootstrap_servers, f"{topic_name}-stamped", f"{topic_name}-compacted"
    settings = {topic_name: {}, stamped: {"message.timestamp.type": "LogAppendTime"}, compacted: sources.COMPACTED}
    for name, config in settings.items():
        topics.create(here, name, config={**config, "message.format.version": _FORMATS[0]})

    def write() -> None:
        for name in settings:
            for codec in ("none", "gzip", "snappy", "lz4"):
                produce.write(here, name, _plain(230, codec.encode()), codec, {"batch.num.messages": 70})
        produce.write(here, topic_name, [produce.Record(None, None), produce.Record(b"", b"")])

    def upgrade(version: str) -> None:
        for name in settings:
            topics.alter(here, name, {"message.format.version": version})

    write()
    upgrade(_FORMATS[1])
    write()
    topics.delete_records(here, topic_name, {0: 250})  # inside a compressed message
    assert _formats(old, topic_name) == {0, 1}
    engine = _linked(start_engine, old, *settings)
    for name in settings:
        engine.wait_until_caught_up(name, old)
    engine.kill()
    write()
    upgrade("2.4")
    write()
    assert _formats(old, topic_name) == {0, 1, 2}
    engine.start()
    for name in (topic_name, stamped):
        assert_becomes_equal(old, destination_cluster, name, raw=False)
    wait_until(lambda: caught_up(old, destination_cluster, compacted), "the compacted topic")
    assert not compare_compacted(here, destination_cluster.bootstrap_servers, compacted)
    engine.verify("link")


def _formats(cluster: KafkaCluster, topic: str) -> set[int]:
    """Return the formats of everything in the files of a partition."""
    data = b"".join(path.read_bytes() for path in sorted(cluster.directory.glob(f"*/data/{topic}-0/*.log")))
    return {batch[16] for _, batch in raw.split(data)}


@pytest.mark.nightly
@pytest.mark.parametrize("old", ["2.4", "2.7-without-sessions"], indirect=True)  # Later versions have all requests.
def test_a_reverse_needs_a_remote_cluster_that_can_be_a_destination(
    old: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    topics.create(old.bootstrap_servers, topic_name)
    engine = _linked(start_engine, old, topic_name, mode=v1.LINK_MODE_BIDIRECTIONAL)
    assert "Kafka 2.8" in " ".join(engine.run("link", "check", "link", code=1).stdout.split())
    with pytest.raises(grpc.RpcError, match=r"DescribeProducers.*Kafka 2\.8"):
        engine.reverse(topic_name)
