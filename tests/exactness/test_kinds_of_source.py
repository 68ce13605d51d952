"""Every kind of source topic is mirrored exactly: equal in both isolation levels, with the same log start and log end."""

from collections.abc import Callable

import pytest

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from tests.support import sources, topics
from tests.support.clusters import DESTINATION
from tests.support.compare import compare_compacted, compare_topics
from tests.support.engine import EngineProcess
from tests.support.waiting import wait_until

StartEngine = Callable[..., EngineProcess]

# Holds the mirror's cleaner off, so that compacted mirrors can be compared strictly.
_NO_CLEANING = {"min.compaction.lag.ms": "9223372036854775807"}


def test_every_kind_of_source(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    mirror_everything(source_cluster, destination_cluster, start_engine, topic_name)


@pytest.mark.change
def test_every_kind_of_source_with_the_python_modules(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    topic_name: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """They are what runs on a machine without a compiled wheel and without a C compiler."""
    monkeypatch.delenv("PYTHONPATH", raising=False)  # `make test` has the compiled engine there.

    def start(bootstrap: str) -> EngineProcess:
        engine = start_engine(bootstrap, settings={"replication": {"record_code": "python"}})
        with engine.api() as api:
            assert api.engine.GetEngine(v1.GetEngineRequest(), timeout=30).modules == "python"
        return engine

    mirror_everything(source_cluster, destination_cluster, start, topic_name)


@pytest.mark.nightly
@pytest.mark.parametrize(
    ("source", "destination"),
    [
        ("3.3.2", "3.9.2"),
        ("3.3.2", "4.4.0"),
        ("3.9.2", "4.1.2"),
        ("3.9.2", "4.3.2"),
        ("4.4.0", "3.9.2"),
        ("4.4.0", "4.4.0"),
    ],
)
def test_every_kind_of_source_between_versions(
    start_cluster: Callable[..., KafkaCluster],
    start_engine: StartEngine,
    topic_name: str,
    tried: Callable[..., None],
    source: str,
    destination: str,
) -> None:
    tried(kafka_as_source=source, kafka_as_destination=destination)
    original = start_cluster(source, settings={"log.cleaner.backoff.ms": 200})
    copy = start_cluster(destination, past=DESTINATION)
    mirror_everything(original, copy, start_engine, topic_name)


def mirror_everything(source: KafkaCluster, destination: KafkaCluster, start_engine: StartEngine, prefix: str) -> None:
    """Create every kind of source topic, mirror all of them with one link, and compare them."""
    made = {f"{prefix}-{kind.name}": kind for kind in sources.SOURCES}
    visible = {topic: kind.make(source, topic) for topic, kind in made.items()}
    engine = start_engine(destination.bootstrap_servers)
    engine.create_link("link", source.bootstrap_servers, topic_config_sync={"include": ["segment.bytes"]})
    for topic, kind in made.items():
        engine.create_mirror("link", topic, config=_NO_CLEANING if kind.compacted else {})
    for topic in made:
        assert_exact(source, destination, engine, topic, visible[topic])
    assert engine.stop() == 0


def assert_exact(
    source: KafkaCluster,
    destination: KafkaCluster,
    engine: EngineProcess,
    topic: str,
    visible: int,
    *,
    strict: bool = True,
) -> None:
    """Wait until a mirror is ACTIVE and equal to its source."""

    def is_there() -> bool:
        mirror = engine.mirror(topic)
        assert not mirror.error, f"{mirror.error}: {mirror.error_message}"
        ends = topics.log_ends(destination.bootstrap_servers, topic)
        return engine.state(topic) == "ACTIVE" and ends == topics.log_ends(source.bootstrap_servers, topic)

    wait_until(is_there, f"{topic} to be mirrored")
    if not strict:
        wrong = compare_compacted(source.bootstrap_servers, destination.bootstrap_servers, topic)
        assert not wrong, f"{len(wrong)} differences: {wrong[:10]}"
        return
    found = compare_topics(source.bootstrap_servers, destination.bootstrap_servers, topic, raw=False)
    assert found.equal, str(found)
    assert found.records >= 2 * visible, f"expected {visible} records:\n{found}"
