"""`clusterlink verify` finds no difference in a mirror that changes while it is read, but still finds damage."""

import json
import random
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event

import pytest
from confluent_kafka import Producer

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.verify.reading import UNCOMMITTED, Clients, Topic
from clusterlink_proto import v1
from tests.support import aging, groups, produce, sources, topics
from tests.support.engine import EngineProcess
from tests.support.waiting import MAX_WAIT, wait_until

pytestmark = pytest.mark.change


StartEngine = Callable[..., EngineProcess]

_KINDS = {
    "trimmed": {},
    "transactions": {},
    "compacted": {**sources.COMPACTED, "segment.ms": "100", "delete.retention.ms": "1000"},
}
_MAX_SECONDS = 900.0
_MAX_PARTITIONS = 3


class Changes:
    """Writers that change source topics in every way that can disturb a verification."""

    def __init__(self, bootstrap: str, prefix: str) -> None:
        self.names = {kind: f"{prefix}-{kind}" for kind in _KINDS}
        self._bootstrap = bootstrap
        self._settings = {"bootstrap.servers": bootstrap, "linger.ms": 0, "log_level": 0}
        self._ending = Event()
        for kind, config in _KINDS.items():
            topics.create(bootstrap, self.names[kind], config=config)

    @contextmanager
    def running(self) -> Iterator[None]:
        with ThreadPoolExecutor() as pool:
            writers = [pool.submit(write) for write in (self._records, self._transactions, self._retention)]
            try:
                yield
            finally:
                self._ending.set()
            for writer in writers:
                writer.result()

    def _rounds(self, pause: float) -> Iterator[int]:
        deadline, number = time.monotonic() + _MAX_SECONDS, 0
        while not self._ending.wait(pause) and time.monotonic() < deadline:
            yield (number := number + 1)

    def _records(self) -> None:
        producer, randomness = Producer({**self._settings, "topic.metadata.refresh.interval.ms": 500}), random.Random(0)
        for number in self._rounds(0.005):
            producer.produce(self.names["trimmed"], b"%d" % number, b"%d" % number)
            value = None if randomness.random() < 0.2 else b"%d" % number
            producer.produce(self.names["compacted"], value, b"%d" % randomness.randrange(300))
            producer.poll(0)  # Otherwise the delivery reports fill its queue.
        assert producer.flush(MAX_WAIT) == 0

    def _transactions(self) -> None:
        name = self.names["transactions"]
        producer = Producer({**self._settings, "transactional.id": name})
        producer.init_transactions(60)
        for number in self._rounds(0.01):
            producer.begin_transaction()
            producer.produce(name, b"%d" % number)
            producer.flush(30)
            time.sleep(0.05)
            (producer.commit_transaction if number % 3 else producer.abort_transaction)(30)

    def _retention(self) -> None:
        name = self.names["trimmed"]
        for number in self._rounds(0.3):
            end = topics.log_ends(self._bootstrap, name)[0]
            topics.delete_records(self._bootstrap, name, {0: max(end - 300, 0)})
            if number % 5 == 0 and number // 5 < _MAX_PARTITIONS:
                topics.grow(self._bootstrap, name, number // 5 + 1)


@pytest.mark.parametrize("count", [3, pytest.param(200, marks=[pytest.mark.nightly, pytest.mark.timeout(1000)])])
def test_only_damage_is_found_under_load(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    topic_name: str,
    count: int,
) -> None:
    changes = Changes(source_cluster.bootstrap_servers, topic_name)
    names = list(changes.names.values())
    engine = start_engine()
    engine.create_link("link", source_cluster.bootstrap_servers)
    for name in names:
        engine.create_mirror("link", name)
    for name in names:
        engine.wait_until_caught_up(name, source_cluster)
    with changes.running():
        records = 0
        for number in range(count):
            name = names[number % len(names)]
            if number % 20 == 19:
                found = engine.verify_by_engine("link", name)
                assert found.state == v1.VERIFICATION_STATE_EQUAL, found
            else:
                (topic,) = json.loads(engine.verify("link", name, "-o", "json").stdout)["topics"]
                records += sum(partition["records"] for partition in topic["partitions"])
        assert records

        if count > 3:  # Each confirmation waits for the paused mirror, which takes too long for the short form.
            damaged = changes.names["compacted"]
            engine.pause(damaged)
            produce.write(destination_cluster.bootstrap_servers, damaged, [produce.Record(b"foreign", b"foreign")])
            assert "last record of a key" in engine.verify("link", damaged, code=1).stdout
        damaged = changes.names["transactions"]
        engine.pause(damaged)
        produce.write(destination_cluster.bootstrap_servers, damaged, [produce.Record(b"0", b"foreign")])
        engine.verify("link", damaged, code=1)


def test_a_partition_is_read_after_its_leader_epoch_has_risen(source_cluster: KafkaCluster, topic_name: str) -> None:
    """The same broker leads again, so it refuses only the epoch that the client remembers."""
    topics.create(source_cluster.bootstrap_servers, topic_name)
    topic = Topic("source", topic_name, Clients({"bootstrap.servers": source_cluster.bootstrap_servers}))
    assert topic.partitions() == [0]
    before = topic.bounds(0, UNCOMMITTED)
    aging.raise_leader_epochs(source_cluster, topic_name, 2)
    assert topic.bounds(0, UNCOMMITTED) == before


@pytest.mark.nightly
def test_purged_records_of_kafka_streams_are_no_difference_at_rest(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    source, name = source_cluster.bootstrap_servers, f"{topic_name}-repartition"
    topics.create(source, name, config={"retention.ms": "-1"})
    produce.write(source, name, produce.varied(20))
    engine = start_engine()
    sync = v1.ConsumerOffsetSync(enable=True, interval_ms=1000, group_filters=[v1.Filter(name=topic_name)])
    engine.create_link("link", source, consumer_offset_sync=sync)
    engine.create_mirror("link", name)
    engine.wait_until_caught_up(name, source_cluster)
    topics.delete_records(source, name, {0: aging.LOG_END + 15})
    engine.verify("link", "--at-rest")
    mirror = destination_cluster.bootstrap_servers
    assert topics.log_starts(mirror, name) == {0: aging.LOG_START}
    groups.commit(source, topic_name, name, {0: aging.LOG_END + 15})
    wait_until(lambda: topics.log_starts(mirror, name) == {0: aging.LOG_END + 15}, "the purge to follow the offset")


@pytest.mark.nightly
def test_retention_and_new_partitions_at_rest(
    source_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    source = source_cluster.bootstrap_servers
    topics.create(source, topic_name, config={"retention.ms": "-1"})
    produce.write(source, topic_name, produce.varied(20))
    engine = start_engine()
    engine.create_link("link", source)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    for start in (5, 10, 15):
        topics.delete_records(source, topic_name, {0: start})
        engine.verify("link", "--at-rest")

    assert engine.stop() == 0
    topics.grow(source, topic_name, 2)
    produce.write(source, topic_name, [produce.Record(b"key", b"value", partition=1)])
    engine.verify("link")
    assert "mirror no such partition" in engine.verify("link", "--at-rest", code=1).stdout
