"""Records are set aside although the engine dies, the source goes down, a permission is missing, or they are many."""

import base64
import hashlib
import json
import random
from pathlib import Path

import pytest

from clusterlink_proto import v1
from tests.support import produce, set_aside, topics
from tests.support.cutover import RECORDS, as_json, linked, transactional, wait_for_detail, wait_for_state
from tests.support.produce import Record
from tests.support.set_aside import in_topic
from tests.support.waiting import wait_until

BOTH_WAYS = v1.LINK_MODE_BIDIRECTIONAL
_POINTS = [
    *("set_aside:1:before", "set_aside:2:after", "write_set:1:after", "write_set:2:after"),
    *("write_block:1:after", "delete_topic:1:before", "delete_topic:1:after"),
]


def _saved_offsets(engine, folder):
    engine.run("set-aside", "save", "link", str(folder))
    return [json.loads(line)["offset"] for file in sorted(folder.iterdir()) for line in file.read_text().splitlines()]


def _restore(engine, name):
    wait_until(lambda: sum(each.records for each in engine.status().record_sets) >= 3000, "the set")
    engine.restore(name)


@pytest.mark.change
@pytest.mark.nightly(but="set_aside:2:after")
@pytest.mark.parametrize("point", _POINTS)
def test_the_engine_is_killed(source_cluster, destination_cluster, start_engine, topic_name, tmp_path, point):
    old, new, name = source_cluster, destination_cluster, topic_name
    engine = linked(old, start_engine(), name, [name], mode=BOTH_WAYS)
    engine.run("failover", "link", "--yes")
    engine.crash_at(point)
    wait_for_state(engine, [name], "STOPPED")
    produce.write(old.bootstrap_servers, name, produce.random_bytes(3000))
    only_old = in_topic(old, name) - in_topic(new, name)
    needs_command = not point.startswith(("set_aside", "write_set"))
    if needs_command:
        _restore(engine, name)
    engine.wait()
    if point.startswith(("set_aside", "write")):  # Producers are not blocked yet.
        produce.write(old.bootstrap_servers, name, produce.random_bytes(2, seed=1))
        only_old = in_topic(old, name) - in_topic(new, name)
    elif point.endswith("before"):
        assert topics.settings(old.bootstrap_servers, name)["max.message.bytes"] == "78"
    engine.start()
    if not needs_command:
        _restore(engine, name)
    wait_for_state(engine, [name], "ACTIVE")
    assert in_topic(old, name) == in_topic(new, name)
    assert set_aside.aside(engine, new, name) == only_old
    assert _saved_offsets(engine, tmp_path) == sorted(record.offset for record in only_old), "each record once"
    engine.run("set-aside", "drop", "link", "--all", "--yes")
    wait_until(
        lambda: not set_aside.aside(engine, new, name), "the deletion, also of an interrupted write", deadline=20
    )


@pytest.mark.change
def test_sets_stay_until_they_are_dropped_in_any_order(source_cluster, destination_cluster, start_engine, topic_name):
    here = destination_cluster.bootstrap_servers
    first, second, third = names = [f"{topic_name}-{number}" for number in range(3)]
    engine = linked(source_cluster, start_engine(), topic_name, names)
    topic = set_aside.topic_of(engine)
    engine.run("failover", "link", "--yes")
    for count, name in enumerate(names, 1):
        produce.write(source_cluster.bootstrap_servers, name, produce.random_bytes(1))
        wait_until(lambda count=count: len(engine.status().record_sets) == count, "the set")
    engine.stop()
    topics.alter(here, topic, {"retention.ms": str(30 * 86_400_000)})
    engine.start()
    wait_until(lambda: topics.settings(here, topic)["retention.ms"] == "-1", "the time limit to go")

    for dropped, left in ((second, names), (first, [third]), (third, [])):
        engine.run("set-aside", "drop", "link", "--topic", dropped, "--yes")
        assert [place["topic"] for place, _ in set_aside.with_places(destination_cluster, topic)] == left
    engine.run("failback", "link", "--yes")
    assert topics.log_starts(here, topic) == topics.log_ends(here, topic) == {0: 3}, "none is set aside again"


@pytest.mark.nightly
def test_a_deletion_is_taken_back_if_the_source_goes_down(start_cluster, destination_cluster, start_engine, topic_name):
    """The topic is needed for a failover then, so it must take records again."""
    old, new, name = start_cluster(), destination_cluster, topic_name
    engine = linked(old, start_engine(), name, [name])
    engine.run("failover", "link", "--yes")
    produce.write(new.bootstrap_servers, name, produce.random_bytes(3))
    before, settings = in_topic(new, name), topics.settings(new.bootstrap_servers, name)
    engine.crash_at("delete_topic:1:before")
    engine.run("failover", "link", "--undo", "--yes", "--timeout", "0", code=3)
    engine.wait()
    old.nodes[0].kill()
    engine.start()
    wait_for_state(engine, [name], "STOPPED")
    assert (in_topic(new, name), topics.settings(new.bootstrap_servers, name)) == (before, settings)
    assert not as_json(engine, "set-aside", "list").get("sets")
    wait_until(lambda: "cannot be compared with its source" in engine.run("events").stdout, "the event")


@pytest.mark.nightly
def test_an_undo_that_waits_for_a_transaction_ends_if_the_source_goes_down(
    start_cluster, destination_cluster, start_engine, topic_name
):
    old, name = start_cluster(), topic_name
    engine = linked(old, start_engine(), name, [name])
    engine.run("failover", "link", "--yes")
    producer = transactional(destination_cluster, name)
    producer.begin_transaction()
    producer.produce(name, b"open")
    producer.flush()
    engine.run("failover", "link", "--undo", "--yes", "--timeout", "0", code=3)
    wait_for_detail(engine, name, "transaction")
    old.nodes[0].kill()
    wait_for_state(engine, [name], "STOPPED")
    producer.commit_transaction()


@pytest.mark.nightly
def test_a_transaction_that_commits_after_the_command_is_set_aside(
    source_cluster, destination_cluster, start_engine, topic_name
):
    old, new, name = source_cluster, destination_cluster, topic_name
    engine = linked(old, start_engine(), name, [name], mode=BOTH_WAYS)
    engine.run("failover", "link", "--yes")
    producer = transactional(old, name)
    producer.begin_transaction()
    producer.produce(name, b"late")
    producer.flush()
    engine.restore(name)
    wait_for_detail(engine, name, "transaction")
    producer.commit_transaction()
    wait_for_state(engine, [name], "ACTIVE")
    assert [record.value for record in set_aside.aside(engine, new, name)] == [b"late"]


def _digest(offset, key, value):
    return offset, key, value and hashlib.sha256(value).digest()


@pytest.mark.nightly
@pytest.mark.whole_machine
@pytest.mark.timeout(900)
def test_a_gigabyte_of_a_topic_that_was_created_again(
    source_cluster, destination_cluster, start_engine, topic_name, tmp_path
):
    old, name, size = source_cluster, topic_name, 30_000_000
    topics.create(old.bootstrap_servers, name, config={"max.message.bytes": str(size + 100)}, is_empty=True)
    engine = linked(old, start_engine(), name, [name])
    expected = [_digest(record.offset, record.key, record.value) for record in sorted(in_topic(old, name))]

    def records():
        randomness = random.Random(1)
        for number, length in enumerate([size, None, 0, *[10_000] * 94_000, size]):
            value = None if length is None else randomness.randbytes(length)
            record = Record(None if number % 2 else b"%d" % number, value)
            expected.append(_digest(RECORDS + number, record.key, record.value))
            yield record

    produce.write(
        old.bootstrap_servers, name, records(), settings={"message.max.bytes": size + 1000, "batch.size": 900_000}
    )
    engine.wait_until_caught_up(name, old)
    topics.delete(old.bootstrap_servers, name)
    topics.create(old.bootstrap_servers, name, is_empty=True)
    wait_for_state(engine, [name], "FAILED")
    engine.stop()
    engine.start()  # The peak of its memory is then that of setting aside.
    assert "has about" in engine.run("mirror", "rebuild", name, "--yes").stderr
    wait_until(lambda: engine.state(name) == "ACTIVE", "the new copy", deadline=600)
    (found,) = as_json(engine, "set-aside", "list")["sets"]
    assert (found["records"], found["bytes"] > 1e9) == (len(expected), True)

    engine.run("set-aside", "save", "link", str(tmp_path))
    status = Path(f"/proc/{engine.pid}/status").read_text()
    assert int(status.partition("VmHWM:")[2].split()[0]) < 700_000, "kilobytes, for records of 30 MB"
    with (tmp_path / f"{name}.jsonl").open() as file:
        lines = map(json.loads, file)
        assert [_digest(line["offset"], _decoded(line["key"]), _decoded(line["value"])) for line in lines] == expected
    (tmp_path / f"{name}.jsonl").unlink()
    engine.run("set-aside", "drop", "link", "--all", "--yes")


def _decoded(text):
    return None if text is None else base64.b64decode(text)
