"""Runbooks, carried out on real clusters as they are written."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import pytest
from confluent_kafka import Producer

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from tests.support import aging, groups, produce, set_aside, topics
from tests.support.certificates import Authority
from tests.support.engine import EngineProcess
from tests.support.runbooks import FOLDER, Runbook
from tests.support.waiting import wait_until

StartEngine = Callable[..., EngineProcess]


@pytest.fixture
def shop(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> EngineProcess:
    """Provide an engine with the link `shop`, whose mirror topic `orders` has this test's name for a topic."""
    source = source_cluster.bootstrap_servers
    topics.create(source, topic_name, partitions=2)
    # Commands of the pages name offset 50 as the end of a partition.
    produce.write(source, topic_name, produce.varied(2 * (50 - aging.LOG_END), 2))
    groups.commit(source, f"{topic_name}-billing", topic_name, {0: 7, 1: 9})
    engine = start_engine()
    filters = [v1.Filter(name=f"{topic_name}-billing")]
    sync = v1.ConsumerOffsetSync(enable=True, interval_ms=1000, group_filters=filters)
    engine.create_link("shop", source, consumer_offset_sync=sync, mode=v1.LINK_MODE_BIDIRECTIONAL)
    engine.create_mirror("shop", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)

    def is_synced() -> bool:
        return groups.committed(destination_cluster.bootstrap_servers, f"{topic_name}-billing", topic_name, 2) == {
            0: 7,
            1: 9,
        }

    wait_until(is_synced, "the offsets of the group")
    return engine


@pytest.fixture
def names(source_cluster: KafkaCluster, destination_cluster: KafkaCluster, topic_name: str) -> Mapping[str, str]:
    """Provide the real names that the names of the runbooks stand for."""
    return {
        "remote-1:9092": source_cluster.bootstrap_servers,
        "local-1:9092": destination_cluster.bootstrap_servers,
        "orders": topic_name,
        "billing": f"{topic_name}-billing",
        "billing-writer": f"{topic_name}-writer",
    }


def test_every_runbook_is_carried_out() -> None:
    files = Path(__file__), Path(__file__).parents[2] / "switchover/test_operations.py"
    tests = "".join(file.read_text(encoding="utf-8") for file in files)
    assert [page.stem for page in FOLDER.glob("*.md") if page.stem != "README" and f'"{page.stem}"' not in tests] == []


def _follow_all(book: Runbook) -> None:
    for section in list(book.steps):
        book.follow(section)


@contextmanager
def _open_transaction(cluster: KafkaCluster, topic: str, count: int) -> Iterator[None]:
    """Write records whose transaction stays open, so that they are at the source and cannot be copied."""
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "transactional.id": f"{topic}-writer"})
    producer.init_transactions()
    producer.begin_transaction()
    for _ in range(count):
        producer.produce(topic, b"value", partition=0)
    producer.flush()
    yield


@pytest.mark.nightly
def test_the_source_is_down(
    source_cluster: KafkaCluster, shop: EngineProcess, names: Mapping[str, str], tmp_path: Path, topic_name: str
) -> None:
    (broker,) = source_cluster.nodes
    with _open_transaction(source_cluster, topic_name, 40):
        wait_until(lambda: shop.mirror(topic_name).lag.records == 40, "the lag")
        broker.kill()
        try:
            _follow_all(Runbook("source-is-down", shop, tmp_path, names))
            assert shop.state(topic_name) == "STOPPED"
        finally:
            broker.start()


@pytest.mark.nightly
def test_a_certificate_expires(start_engine: StartEngine, tmp_path: Path) -> None:
    issued = Authority("authority").issue("console", "127.0.0.1", days=3)
    (certificate := tmp_path / "console.crt").write_text(issued.certificate)
    (key := tmp_path / "console.key").write_text(issued.key)
    engine = start_engine(settings={"http": {"tls": {"certificate_file": str(certificate), "key_file": str(key)}}})
    _follow_all(Runbook("certificate-expires", engine, tmp_path, {}))


@pytest.mark.nightly
def test_a_mirror_topic_has_failed(
    destination_cluster: KafkaCluster, shop: EngineProcess, names: Mapping[str, str], tmp_path: Path, topic_name: str
) -> None:
    local = destination_cluster.bootstrap_servers
    produce.write(local, topic_name, [produce.Record(None, b"a misdirected record")])
    book = Runbook("mirror-has-failed", shop, tmp_path, names)
    for section in list(book.steps):
        if "DEGRADED" in section:
            topics.alter(local, topic_name, {"message.timestamp.type": "LogAppendTime"})
        book.follow(section)


@pytest.mark.nightly
def test_the_lag_grows(
    source_cluster: KafkaCluster, shop: EngineProcess, names: Mapping[str, str], tmp_path: Path, topic_name: str
) -> None:
    shop.run("link", "update", "shop", "--config", "cluster.link.io.max.bytes.per.second=1000")
    with _open_transaction(source_cluster, topic_name, 1):
        _follow_all(Runbook("lag-grows", shop, tmp_path, names))


@pytest.mark.nightly
def test_the_engine_is_down(shop: EngineProcess, names: Mapping[str, str], tmp_path: Path) -> None:
    shop.kill()
    machine = {
        "systemctl start clusterlink@1": shop.start,
        "journalctl --unit 'clusterlink@*' --lines 20": shop.log,
    }
    _follow_all(Runbook("engine-is-down", shop, tmp_path, names, machine))


@pytest.mark.nightly
def test_the_state_topic_is_lost(
    destination_cluster: KafkaCluster, shop: EngineProcess, names: Mapping[str, str], tmp_path: Path
) -> None:
    shop.stop()
    topics.delete(destination_cluster.bootstrap_servers, shop.state_topic)
    shop.start()
    _follow_all(Runbook("state-topic-is-lost", shop, tmp_path, {**names, "_clusterlink": shop.state_topic}))


@pytest.mark.nightly
def test_a_sync_has_errors(
    destination_cluster: KafkaCluster, shop: EngineProcess, names: Mapping[str, str], tmp_path: Path, topic_name: str
) -> None:
    groups.commit(destination_cluster.bootstrap_servers, names["billing"], topic_name, {0: 30})
    _follow_all(Runbook("sync-has-errors", shop, tmp_path, names))


@pytest.mark.nightly
def test_go_back_after_a_disaster(
    source_cluster: KafkaCluster, shop: EngineProcess, names: Mapping[str, str], tmp_path: Path, topic_name: str
) -> None:
    shop.pause(topic_name)
    produce.write(source_cluster.bootstrap_servers, topic_name, [produce.Record(b"key", b"lost")] * 40)
    shop.failover(topic_name)
    wait_until(lambda: shop.state(topic_name) == "STOPPED", "the failover")
    _follow_all(Runbook("failback-after-a-disaster", shop, tmp_path, names))
    guide = Runbook("../../how-to/survive-a-disaster", shop, tmp_path, names)
    del guide.steps["Survive a disaster"]  # test_one_screen.py compares this transcript, which needs 200 topics.
    _follow_all(guide)
    assert len((tmp_path / "saved" / f"{topic_name}.jsonl").read_text().splitlines()) == 40
    assert len(set_aside.replayed(source_cluster, topic_name)) == 40


@pytest.mark.nightly
def test_the_former_source_has_records(
    source_cluster: KafkaCluster, shop: EngineProcess, names: Mapping[str, str], tmp_path: Path, topic_name: str
) -> None:
    shop.failover(topic_name)
    wait_until(lambda: shop.state(topic_name) == "STOPPED", "the failover")
    shop.run("link", "pause", "shop")
    produce.write(source_cluster.bootstrap_servers, topic_name, [produce.Record(b"key", b"astray")] * 40)
    _follow_all(Runbook("former-source-has-records", shop, tmp_path, names))
