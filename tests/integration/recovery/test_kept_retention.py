"""A source that becomes the mirror keeps its older records, and the retention that its owner chose."""

import pytest

from tests.support import aging, reading, topics
from tests.support.cutover import add_records, wait_for_state
from tests.support.waiting import wait_until

_DAY = 86_400_000
_PRIMARY = {"retention.ms": str(30 * _DAY), "retention.bytes": "5000000000"}


def _offsets(cluster, topic):
    return [offset for _, offset in reading.visible(cluster.bootstrap_servers, topic)]


def _wait_for_retention(cluster, topic, wanted):
    wait_until(lambda: topics.settings(cluster.bootstrap_servers, topic).items() >= wanted.items(), f"{wanted}")


def _mirrored(source, engine, topic, *options, start="earliest"):
    topics.create(source.bootstrap_servers, topic, config=_PRIMARY)
    add_records(source, topic, 70)
    remote = ("--remote-bootstrap-server", source.bootstrap_servers)
    engine.run(
        "link", "create", "dr", *remote, "--mode", "BIDIRECTIONAL", "--config", f"mirror.start.offset.spec={start}"
    )
    engine.run("mirror", "create", topic, "--link", "dr", *options)
    wait_for_state(engine, [topic], "ACTIVE")
    return engine


def _copy(engine, topic, source, mirror):
    """Write to the source, and wait until the mirror has that."""
    add_records(source, topic, 5)
    end = topics.log_ends(source.bootstrap_servers, topic)
    wait_until(lambda: topics.log_ends(mirror.bootstrap_servers, topic) == end, "the new records")
    wait_for_state(engine, [topic], "ACTIVE")


@pytest.mark.change
def test_a_reverse_keeps_the_records_that_the_mirror_never_had(
    source_cluster, destination_cluster, start_engine, topic_name
):
    engine = _mirrored(source_cluster, start_engine(), topic_name, start="latest")
    older = _offsets(source_cluster, topic_name)
    engine.run("mirror", "reverse-and-start", topic_name)
    _copy(engine, topic_name, destination_cluster, source_cluster)
    assert _offsets(source_cluster, topic_name) == older + _offsets(destination_cluster, topic_name)
    assert "retention.ms=2592000000" in engine.run("mirror", "describe", topic_name).stdout
    _wait_for_retention(source_cluster, topic_name, _PRIMARY)
    engine.verify("dr", "--at-rest")

    engine.run("mirror", "reverse-and-start", topic_name, "--direction", "REMOTE_TO_LOCAL")
    _copy(engine, topic_name, source_cluster, destination_cluster)
    assert topics.log_starts(source_cluster.bootstrap_servers, topic_name) == {0: aging.LOG_START}
    assert not engine.mirror(topic_name).kept_retention
    assert not engine.mirror(topic_name).warnings
    engine.verify("dr", "--at-rest")
    _wait_for_retention(source_cluster, topic_name, _PRIMARY)


@pytest.mark.nightly
@pytest.mark.parametrize(("retention", "milliseconds"), [("10d", 10 * _DAY), ("forever", -1)])
def test_each_cluster_keeps_its_retention(
    source_cluster, destination_cluster, start_engine, topic_name, retention, milliseconds
):
    engine = _mirrored(source_cluster, start_engine(), topic_name, "--retention", retention)
    there_and_back = [(destination_cluster, source_cluster), (source_cluster, destination_cluster)]

    def check(source, mirror):
        _copy(engine, topic_name, source, mirror)
        _wait_for_retention(source_cluster, topic_name, _PRIMARY)
        _wait_for_retention(
            destination_cluster, topic_name, {"retention.ms": str(milliseconds), "retention.bytes": "-1"}
        )

    for direction, (source, mirror) in zip(("LOCAL_TO_REMOTE", "REMOTE_TO_LOCAL"), there_and_back, strict=True):
        engine.run("mirror", "reverse-and-start", topic_name, "--direction", direction)
        check(source, mirror)
        engine.kill()
        engine.start()
    engine.run("mirror", "failover", topic_name, "--yes")
    engine.run("mirror", "truncate-and-restore", topic_name, "--yes")
    check(*there_and_back[0])
    engine.run("mirror", "reverse-and-start", topic_name, "--direction", "REMOTE_TO_LOCAL")
    check(*there_and_back[1])


@pytest.mark.nightly
def test_a_retention_that_was_raised_after_a_reverse_stays(
    source_cluster, destination_cluster, start_engine, topic_name
):
    engine = _mirrored(source_cluster, start_engine(), topic_name, "--retention", "10d")
    engine.run("mirror", "reverse-and-start", topic_name)
    topics.alter(destination_cluster.bootstrap_servers, topic_name, _PRIMARY)
    _wait_for_retention(destination_cluster, topic_name, _PRIMARY)
    engine.run("mirror", "reverse-and-start", topic_name, "--direction", "REMOTE_TO_LOCAL")
    _copy(engine, topic_name, source_cluster, destination_cluster)
    assert engine.mirror(topic_name).kept_retention == _PRIMARY
    _wait_for_retention(destination_cluster, topic_name, _PRIMARY)

    engine.run("mirror", "update", topic_name, "--retention", "20d", code=2)
    engine.run("mirror", "update", topic_name, "--retention", "20d", "--yes")
    _wait_for_retention(destination_cluster, topic_name, {"retention.ms": str(20 * _DAY), "retention.bytes": "-1"})


@pytest.mark.nightly
def test_a_fault_of_the_engine_is_stopped_by_the_gate_and_shown_by_status(
    source_cluster, destination_cluster, start_engine, topic_name
):
    engine = _mirrored(source_cluster, start_engine(), topic_name, "--retention", "forever")
    engine.crash_at("wrong_retention")
    wait_until(lambda: "engine refuses" in str(engine.status().problems), "the refusal")
    assert "refuses to set retention.ms" in " ".join(engine.run("status", "--verbose", code=1).stdout.split())
    assert topics.settings(destination_cluster.bootstrap_servers, topic_name)["retention.ms"] == "-1"
