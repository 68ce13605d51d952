"""A failback on a link that was not made for one, without losing the records that only the former source has."""

import base64
import json

import pytest

from clusterlink_proto import v1
from tests.support import aging, cutover, produce, reading, set_aside, topics
from tests.support.cutover import RECORDS, add_records, as_json, linked, wait_for_state
from tests.support.waiting import wait_until

pytestmark = pytest.mark.change


def _confirmed_restore(engine, name):
    """Return the request that starts a restore as its preview shows it now."""
    change = v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_TRUNCATE_AND_RESTORE, names=[name])
    preview = engine.operations.StartOperation(v1.StartOperationRequest(change=change, validate_only=True), timeout=60)
    return v1.StartOperationRequest(change=change, confirmation=preview.confirmation)


def _saved(path):
    def decoded(text):
        return None if text is None else base64.b64decode(text)

    return [
        (line["offset"], decoded(line["key"]), decoded(line["value"]), line["timestamp"],
         [(header["key"], decoded(header["value"])) for header in line["headers"]])
        for line in map(json.loads, path.read_text().splitlines())
    ]  # fmt: skip


def _consumed(bootstrap, topic, start):
    found = []
    with reading.consumer(bootstrap, "read_committed") as reader:
        reader.assign([cutover.TopicPartition(topic, 0, start)])
        while (message := reader.poll(30)).error() is None:
            found.append(
                (message.offset(), message.key(), message.value(), message.timestamp()[1], message.headers() or [])
            )
    return found


def test_a_link_becomes_bidirectional_after_a_failover_and_discarded_records_are_saved(
    source_cluster, destination_cluster, start_engine, topic_name, tmp_path
):
    diverged, same = names = [f"{topic_name}-a", f"{topic_name}-b"]
    here = source_cluster.bootstrap_servers
    engine = linked(source_cluster, start_engine(), topic_name, names)
    hint = "clusterlink link update link --mode BIDIRECTIONAL"
    assert hint in engine.run("mirror", "failover", *names).stderr
    produce.write_every_kind(here, diverged, 300)
    produce.write(here, diverged, produce.random_bytes(2500), "lz4")  # several responses
    producer = cutover.transactional(source_cluster, topic_name)
    for end in (producer.abort_transaction, producer.commit_transaction):
        producer.begin_transaction()
        producer.produce(diverged, end.__name__.encode(), headers=[("empty", None), ("ä", b"\xff")])
        producer.flush(30)
        end(60)
    add_records(destination_cluster, diverged, 9)
    restore = ["mirror", "truncate-and-restore", "--link", "link", "--all", "--yes"]
    assert hint in engine.run(*restore, code=1).stderr
    engine.run("link", "update", "link", "--mode", "BIDIRECTIONAL")
    assert "cannot become DESTINATION" in engine.run("link", "update", "link", "--mode", "DESTINATION", code=1).stderr

    start = _confirmed_restore(engine, diverged)
    add_records(source_cluster, diverged, 1)
    watch = v1.WatchOperationRequest(id=engine.operations.StartOperation(start, timeout=60).id)
    wait_until(
        lambda: engine.operations.WatchOperation(watch, timeout=30).state == v1.OPERATION_STATE_FAILED, "a refusal"
    )
    assert engine.operations.WatchOperation(watch, timeout=30).changes.results[0].reason == "TOPIC_STILL_WRITTEN"

    expected, folder = _consumed(here, diverged, RECORDS), tmp_path / "saved"
    assert {engine.state(name) for name in names} == {"STOPPED"}
    assert [one["mirror_topic"]["state"] for one in as_json(engine, *restore)["results"]] == ["ACTIVE"] * 2
    (tmp_path / "file").touch()
    assert "none was lost" in engine.run("set-aside", "save", "link", str(tmp_path / "file"), code=2).stderr
    for _ in range(2):
        engine.run("set-aside", "save", "link", str(folder))
    assert sorted(path.name for path in folder.iterdir()) == [f"{diverged}.jsonl"], "the same records are saved once"
    assert _saved(folder / f"{diverged}.jsonl") == expected
    for name in names:
        engine.wait_until_caught_up(name, destination_cluster)
    assert "it was restored already" in engine.run("mirror", "truncate-and-restore", same).stderr
    engine.run("mirror", "reverse-and-start", *names, "--together", "--direction", "REMOTE_TO_LOCAL")
    assert not cutover.logged_errors(engine)


def test_a_link_is_deleted_by_detaching_its_automatic_mirror_topics(
    source_cluster, destination_cluster, start_engine, topic_name
):
    names = [f"{topic_name}-auto-{number}" for number in range(3)]
    topics.create_many(source_cluster.bootstrap_servers, names)
    automatic = v1.AutoCreateMirrorTopics(
        enable=True, filters=[v1.Filter(name=f"{topic_name}-auto", pattern_type="PREFIXED")]
    )
    engine = linked(source_cluster, start_engine(), topic_name, [topic_name], auto_create_mirror_topics=automatic)
    wait_until(lambda: len(as_json(engine, "mirror", "list")["mirror_topics"]) == 4, "the automatic mirror topics")
    wait_for_state(engine, names, "ACTIVE")
    assert f"has 1 mirror topic ({topic_name})" in engine.run("link", "delete", "link", "--detach", code=1).stderr
    assert as_json(engine, "link", "describe", "link")["auto_create_mirror_topics"]["enable"]
    engine.delete_mirror(topic_name)
    assert "--detach" in engine.run("link", "delete", "link", code=1).stderr
    assert "3 topics keep their data" in engine.run("link", "delete", "link", "--detach").stderr
    assert not as_json(engine, "link", "list")["links"]
    assert all(topics.exists(destination_cluster.bootstrap_servers, name) for name in names)


@pytest.mark.nightly
def test_old_records_that_the_other_topic_never_had_are_saved(source_cluster, start_engine, topic_name, tmp_path):
    engine, here = start_engine(), source_cluster.bootstrap_servers
    topics.create(here, topic_name)
    add_records(source_cluster, topic_name, 100)
    older, start = [offset for _, offset in reading.visible(here, topic_name)], aging.LOG_END + 100
    engine.create_link("link", here, mirror_start_offset="latest", mode=v1.LINK_MODE_BIDIRECTIONAL)
    engine.create_mirror("link", topic_name)
    wait_for_state(engine, [topic_name], "ACTIVE")
    add_records(source_cluster, topic_name, 5)
    engine.wait_until_caught_up(topic_name, source_cluster)
    engine.run("mirror", "failover", topic_name)
    add_records(source_cluster, topic_name, 2)
    run = engine.run("mirror", "truncate-and-restore", topic_name, "--yes")
    engine.run("set-aside", "save", "link", str(tmp_path))
    assert f"has {len(older) + 2} records that only the remote cluster has" in run.stderr
    assert sorted(line[0] for line in _saved(tmp_path / f"{topic_name}.jsonl")) == [*older, start + 5, start + 6]


@pytest.mark.nightly
def test_records_that_arrive_after_a_client_has_saved_are_set_aside(
    source_cluster, destination_cluster, start_engine, topic_name, tmp_path
):
    engine = linked(source_cluster, start_engine(), topic_name, [topic_name], mode=v1.LINK_MODE_BIDIRECTIONAL)
    engine.run("mirror", "failover", topic_name)
    add_records(source_cluster, topic_name, 3)
    wait_until(lambda: [each.records for each in engine.status().record_sets] == [3], "the set")
    engine.run("set-aside", "save", "link", str(tmp_path))
    engine.kill()
    add_records(source_cluster, topic_name, 50)
    engine.start()
    engine.run("mirror", "truncate-and-restore", topic_name, "--yes")
    assert len(set_aside.aside(engine, destination_cluster, topic_name)) == 53
    engine.run("set-aside", "save", "link", str(tmp_path))
    assert sorted(len(_saved(file)) for file in tmp_path.iterdir()) == [3, 50]
