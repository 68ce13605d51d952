"""A restore or rebuild is refused while a producer runs, or if records have come since its own preview."""

import threading
from contextlib import contextmanager

import pytest

from clusterlink_engine.cli import main
from clusterlink_engine.cli.mirror import commands, restore
from clusterlink_engine.cli.shared import brief
from clusterlink_proto import v1
from tests.support import produce, set_aside, topics
from tests.support.cutover import RECORDS, add_records, as_json, linked, transactional, wait_for_state
from tests.support.waiting import wait_until

pytestmark = pytest.mark.change


@contextmanager
def _producer(cluster, topic):
    stop, written = threading.Event(), []

    def write():
        while not stop.is_set():
            add_records(cluster, topic, 1)
            written.append(1)
            stop.wait(0.2)

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield written
    finally:
        stop.set()
        thread.join()


def _linked(source, engine, *names):
    return linked(source, engine, names[0], names, mode=v1.LINK_MODE_BIDIRECTIONAL)


def test_a_failback_after_a_drill_deletes_nothing(source_cluster, start_engine, topic_name):
    quiet, busy = names = f"{topic_name}-a", f"{topic_name}-b"
    engine = _linked(source_cluster, start_engine(), *names)
    with _producer(source_cluster, busy) as written:
        wait_until(lambda: engine.mirror(busy).HasField("last_write_at"), "a write")
        first = engine.run("failover", "link", "--yes", "--verbose").stderr.splitlines()[0]
        assert first.startswith("The source still responds, and receives about")
        wait_until(lambda: len(written) > 3, "more writes")
        refusal = f'The topic "{busy}" of the remote cluster was not deleted'
        assert refusal in engine.run("failback", "link", "--yes", "--verbose", code=1).stderr
        assert (
            refusal in engine.run("mirror", "truncate-and-restore", "--link", "link", "--all", "--yes", code=1).stderr
        )
    assert engine.state(quiet) == engine.state(busy) == "STOPPED"
    assert topics.log_ends(source_cluster.bootstrap_servers, busy) == {0: RECORDS + len(written)}


def test_a_record_between_the_preview_and_the_confirmation_is_kept(
    source_cluster, destination_cluster, start_engine, topic_name, monkeypatch, capsys
):
    engine = _linked(source_cluster, start_engine(), topic_name)

    def refuses(module, cluster, *words):
        monkeypatch.setattr(module, "is_confirmed", lambda *_: not add_records(cluster, topic_name, 1))
        assert main.main([*words, "--engine", engine.endpoint]) == 1
        assert "has received records since the preview" in capsys.readouterr().err

    with _producer(destination_cluster, topic_name):
        wait_for_state(engine, [topic_name], "FAILED")
        assert "was not deleted" in engine.run("mirror", "rebuild", topic_name, "--yes", code=1).stderr
    refuses(commands, destination_cluster, "mirror", "rebuild", topic_name)
    engine.run("failover", "link", "--yes")
    refuses(restore, source_cluster, "mirror", "truncate-and-restore", topic_name)
    refuses(brief, source_cluster, "failback", "link")
    assert topics.log_ends(source_cluster.bootstrap_servers, topic_name) == {0: RECORDS + 2}


@pytest.mark.nightly
def test_a_record_after_the_command_is_set_aside_by_the_next_engine(
    source_cluster, destination_cluster, start_engine, topic_name
):
    engine = _linked(source_cluster, start_engine(), topic_name)
    engine.run("failover", "link", "--yes")
    producer = transactional(source_cluster, topic_name)
    producer.begin_transaction()
    producer.produce(topic_name, b"shown")
    producer.flush()
    engine.restore(topic_name)  # It waits for the transaction.
    engine.kill()
    producer.produce(topic_name, b"later")
    producer.commit_transaction()
    engine.start()
    wait_for_state(engine, [topic_name], "ACTIVE")
    assert {each.value for each in set_aside.aside(engine, destination_cluster, topic_name)} == {b"shown", b"later"}


def test_a_preview_of_another_call_does_not_count(source_cluster, start_engine, topic_name):
    engine = _linked(source_cluster, start_engine(), topic_name)
    engine.run("failover", "link", "--yes")
    assert engine.restore(topic_name, validate_only=True).messages_truncated == 0
    add_records(source_cluster, topic_name, 30)
    assert engine.restore(topic_name).messages_truncated == 30
    wait_for_state(engine, [topic_name], "ACTIVE")
    assert [each["records"] for each in as_json(engine, "set-aside", "list")["sets"]] == [30]


def test_a_record_in_a_working_partition_prevents_a_rebuild(
    source_cluster, destination_cluster, start_engine, topic_name, monkeypatch, capsys
):
    def write(partition):
        record = produce.Record(b"key", b"stray", partition=partition)
        return produce.write(destination_cluster.bootstrap_servers, topic_name, [record]) or True

    topics.create(source_cluster.bootstrap_servers, topic_name, 3, is_empty=True)
    engine = linked(source_cluster, start_engine(settings={"replication": {"watch_interval_ms": 2000}}), topic_name, [])
    topic_id = engine.create_mirror("link", topic_name).topic_id
    write(0)
    wait_for_state(engine, [topic_name], "FAILED")
    monkeypatch.setattr(commands, "is_confirmed", lambda *_: write(1))
    assert main.main(["mirror", "rebuild", topic_name, "--engine", engine.endpoint]) == 1
    assert "has received records since the preview" in "".join(capsys.readouterr())
    assert engine.mirror(topic_name).topic_id == topic_id
