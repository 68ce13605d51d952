"""Debezium's schema history, which reads its topic until it has a record at the last offset: see `History.java`."""

import tempfile
from pathlib import Path

import pytest

from clusterlink_engine.devkit import jars
from tests.applications import endings, programs
from tests.support import topics

pytestmark = [pytest.mark.nightly, pytest.mark.empty_topics]

_VERSION = "3.7.1.Final"
_TABLES = [f"CREATE TABLE {name} (id INT)" for name in ("orders", "payments", "customers")]


class ConnectorFailedError(Exception):
    """Failure of a start. The message is the log."""


@pytest.fixture
def connector(topic_name, log_directory):
    """Provide a function that starts on a cluster, adds statements, and returns those that it has recovered before."""
    libraries = jars.class_path(_VERSION, "debezium-storage-kafka", "io.debezium")
    classes = programs.compiled(Path(__file__).with_name("History.java"), libraries)

    def run(cluster, *statements):
        directory = Path(tempfile.mkdtemp(prefix="debezium-", dir=log_directory))
        arguments = (cluster.bootstrap_servers, topic_name, *statements)
        if programs.Program(directory, f"{classes}:{libraries}", "History", *arguments).wait():
            raise ConnectorFailedError((directory / "log").read_text())
        return (directory / "out").read_text().splitlines()

    return run


@pytest.fixture
def engine(source_cluster, start_engine, topic_name, connector):
    """Provide an engine that mirrors a history."""
    topics.create(source_cluster.bootstrap_servers, topic_name)
    connector(source_cluster, *_TABLES)
    engine = start_engine()
    endings.mirror(engine, source_cluster, topic_name)
    return engine


def test_the_history_is_recovered_after_a_promote(destination_cluster, engine, topic_name, connector):
    endings.promote(engine, topic_name)
    assert connector(destination_cluster) == _TABLES


def test_the_history_is_recovered_after_each_reverse(
    source_cluster, destination_cluster, engine, topic_name, connector
):
    endings.reverse(engine, topic_name, destination_cluster)
    assert connector(destination_cluster, "DROP TABLE orders") == _TABLES
    endings.reverse(engine, topic_name, source_cluster)
    assert connector(source_cluster) == [*_TABLES, "DROP TABLE orders"]


def test_the_history_is_recovered_after_a_crash_and_a_failover(
    source_cluster, destination_cluster, engine, topic_name, connector
):
    endings.fail_over_after_a_crash(engine, source_cluster, destination_cluster, topic_name)
    assert connector(destination_cluster) == _TABLES
