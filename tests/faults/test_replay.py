"""A replay gives applications each record that a failover has lost, once, whatever happens to the engine."""

import os
import signal
import time
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer

from clusterlink_proto import v1
from tests.support import groups, produce, reading, sources, topics
from tests.support.cutover import as_json, linked, transactional, wait_for_state
from tests.support.produce import Record
from tests.support.set_aside import aside, in_topic, replayed, topic_of
from tests.support.waiting import wait_until

pytestmark = pytest.mark.change


BOTH_WAYS = v1.LINK_MODE_BIDIRECTIONAL


def _write(cluster, name, count, seed, size=100, partitions=1):
    produce.write(cluster.bootstrap_servers, name, produce.random_bytes(count, size, partitions, seed))


def _lose(old, new, engine, name, records, *options, **writing):
    """Fail over without some records and fail back. Return them in the order of their log."""
    engine.pause(name)
    produce.write(old.bootstrap_servers, name, records, **writing)
    engine.run("failover", "link", "--yes")
    lost = sorted(in_topic(old, name) - in_topic(new, name))
    _write(new, name, 5, seed=99)
    engine.run("mirror", "truncate-and-restore", name, "--yes", *options)
    return lost


def _replay(engine, name, *options, code=0):
    return engine.run("replay", "link", "--topic", name, *options or ["--yes"], code=code)


@pytest.fixture
def old(source_cluster):
    return source_cluster


@pytest.fixture
def new(destination_cluster):
    return destination_cluster


@pytest.fixture
def engine(old, start_engine, topic_name):
    return linked(old, start_engine(), topic_name, [topic_name], mode=BOTH_WAYS)


@pytest.mark.nightly
def test_a_group_sees_every_acknowledged_record_after_a_disaster(start_cluster, new, start_engine, topic_name):
    old, name = start_cluster(), topic_name
    topics.create(old.bootstrap_servers, name, partitions=3, is_empty=True)
    engine, group, seen = start_engine(), groups.MovingGroup(f"{name}-group", name, 3), set()
    sync = v1.ConsumerOffsetSync(enable=True, interval_ms=1000, group_filters=[v1.Filter(name="*")])
    engine.create_link("link", old.bootstrap_servers, consumer_offset_sync=sync)
    engine.create_mirror("link", name)

    def read(cluster):
        group.seen.clear()
        group.read(cluster.bootstrap_servers)
        seen.update(each.value for each in in_topic(cluster, name) if each[:2] in set(group.seen))

    _write(old, name, 300, seed=1, partitions=3)
    read(old)
    wait_until(lambda: group.places(new.bootstrap_servers) == group.places(old.bootstrap_servers), "the offsets")
    engine.pause(name)
    _write(old, name, 311, seed=2, partitions=3)
    acknowledged = {each.value for each in in_topic(old, name)}
    old.nodes[0].kill()
    engine.run("failover", "link", "--yes")
    assert "as soon as it can read its former source" in _replay(engine, name).stderr
    _write(new, name, 100, seed=3, partitions=3)
    read(new)
    acknowledged |= {each.value for each in in_topic(new, name)}
    old.nodes[0].start()
    printed = engine.run("failback", "link", "--yes", "--verbose").stderr
    assert "Replay 311 records: clusterlink replay link" in printed
    read(old)
    assert len(acknowledged - seen) == 311

    preview = _replay(engine, name, "--dry-run", "--verbose").stdout
    assert preview.startswith(f'311 records are appended to "{name}" on the remote cluster, after its newer')
    assert engine.run("replay", "link", "--yes").stdout == "Replayed 311 records.\n"
    read(old)
    assert (seen, len(group.seen)) == (acknowledged, 311)
    engine.wait_until_caught_up(name, old)
    engine.verify("link")


@pytest.mark.nightly(but="recopy")
@pytest.mark.parametrize("differences", ["recopy", "keep", "trim"])
def test_only_lost_records_are_appended_as_they_were(old, new, engine, topic_name, differences):
    name = topic_name
    engine.pause(name)
    sources.write_transactions(old.bootstrap_servers, name, partitions=1, rounds=5, seed=1)
    odd = [Record(None, None), Record(b"", b"", [("a", None), ("clusterlink.original.offset", b"mine")], 1)]
    produce.write(old.bootstrap_servers, name, [*odd, *produce.varied(50)], "gzip")
    engine.run("failover", "link", "--yes")
    lost = sorted(in_topic(old, name) - in_topic(new, name))
    _write(new, name, 5, seed=1)
    topics.delete_records(new.bootstrap_servers, name, {0: 30})  # Those before are set aside too, but were not lost.
    engine.run("mirror", "truncate-and-restore", name, "--yes", "--differences", differences)
    assert "replayable" in engine.run("status", "--verbose", code=1).stdout

    assert f'to "{name}" on the local cluster' in _replay(engine, name, "--dry-run", "--verbose").stdout
    _replay(engine, name, "--timeout", "60", code=2)  # It asks first.
    assert replayed(new, name) == []
    _replay(engine, name)
    assert "its lost records were replayed already" in _replay(engine, name).stderr
    assert replayed(new, name) == lost
    assert sum(each["replayed_records"] for each in as_json(engine, "set-aside", "list")["sets"]) == len(lost)
    wait_until(lambda: f"The local cluster has got {len(lost)} records" in engine.run("events").stdout, "the event")


_POINTS = [
    "write_set:1:after",
    "replay:1:after",
    "replay:2:before",
    "write_set:2:before",
    "write_set:2:after",
    "replay:4:after",
]


@pytest.mark.nightly(but="replay:4:after")
@pytest.mark.parametrize("point", _POINTS)
def test_the_engine_is_killed(old, new, engine, topic_name, point):
    name = topic_name
    lost = _lose(old, new, engine, name, produce.random_bytes(3000))
    engine.crash_at(point)
    _start(engine, name).exception()
    engine.wait()
    assert len(replayed(new, name)) < len(lost)
    engine.start()
    if point != "write_set:2:before":  # Otherwise the engine goes on without a client.
        _replay(engine, name)
    wait_until(lambda: not engine.status().record_sets, "the end of the replay")
    _replay(engine, name)
    assert replayed(new, name) == lost


def _start_with_limit(cluster, engine, name, max_bytes):
    """Lower the size limit of a topic just before the first write of its replay, and return the failed operation."""
    engine.crash_at("replay:1:frozen")
    call = _start(engine, name)
    engine.wait_until_frozen()
    topics.alter(cluster.bootstrap_servers, name, {"max.message.bytes": str(max_bytes)})
    os.kill(engine.pid, signal.SIGCONT)
    request = v1.GetOperationRequest(id=call.result().id)
    wait_until(lambda: engine.operations.GetOperation(request).state == v1.OPERATION_STATE_FAILED, "the refusal")
    return engine.operations.GetOperation(request)


def _start(engine, name):
    """Start a replay without following it, and return the call."""
    change = v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_REPLAY, link="link", names=[name])
    preview = engine.operations.StartOperation(v1.StartOperationRequest(change=change, validate_only=True))
    assert preview.preview, preview
    return engine.operations.StartOperation.future(
        v1.StartOperationRequest(change=change, confirmation=preview.confirmation)
    )


@pytest.mark.nightly
def test_a_frozen_leader_doubles_nothing_when_it_wakes(old, new, engine, start_engine, topic_name):
    name = topic_name
    lost = _lose(old, new, engine, name, produce.random_bytes(3000))
    engine.crash_at("replay:2:frozen")
    call = _start(engine, name)
    engine.wait_until_frozen()
    other = start_engine(state_topic=engine.state_topic)
    wait_until(lambda: len(replayed(new, name)) == len(lost), "the replay by the next leader")
    os.kill(engine.pid, signal.SIGCONT)
    call.exception()
    _replay(other, name)
    assert replayed(new, name) == lost


@pytest.mark.nightly
def test_a_refused_write_can_be_corrected(old, new, engine, topic_name):
    """A record that was accepted only with compression fits again."""
    name = topic_name
    records = [*produce.random_bytes(3), Record(b"large", b"x" * 3_000_000), *produce.random_bytes(2, 50_000)]
    lost = _lose(old, new, engine, name, records, codec="gzip")
    assert "Raise that to" in _start_with_limit(new, engine, name, 20_000).text
    assert replayed(new, name) == lost[:4]
    assert "too large for the max.message.bytes" in _replay(engine, name, code=1).stderr
    topics.alter(new.bootstrap_servers, name, {"max.message.bytes": "120000"})
    _replay(engine, name)
    assert replayed(new, name) == lost


@pytest.mark.nightly
def test_what_is_not_replayed(old, new, start_engine, topic_name):
    compacted, internal, drilled = names = [
        f"{topic_name}-{end}" for end in ("store-changelog", "repartition", "drill")
    ]
    engine = linked(old, start_engine(), topic_name, names, mode=BOTH_WAYS)
    engine.run("failover", "link", "--drill", "--yes")
    engine.run("mirror", "failover", compacted, internal, "--yes")
    for name, cluster in zip(names, (old, old, new), strict=True):
        _write(cluster, name, 3, seed=1)
    engine.run("mirror", "truncate-and-restore", compacted, internal, "--yes")
    engine.run("failover", "link", "--undo", "--differences", "keep", "--yes")
    topics.alter(new.bootstrap_servers, compacted, {"cleanup.policy": "compact"})
    wait_for_state(engine, [internal], "ACTIVE")

    assert "is an internal topic of Kafka Streams. To save them" in _replay(engine, compacted, code=1).stderr
    assert "is an internal topic of Kafka Streams" in _replay(engine, internal, code=1).stderr
    assert "its sets have no records that applications lack" in _replay(engine, drilled).stderr
    assert f'Did you mean "{drilled}"' in _replay(engine, f"{drilled}x", code=1).stderr
    assert "has no records to replay" in engine.run("replay", "link", "--yes").stdout
    assert not any(replayed(cluster, name) for cluster in (old, new) for name in names)


@pytest.mark.nightly
def test_a_drill_and_a_short_retention_do_not_use_the_records_up(old, new, engine, topic_name):
    name, two_hours_ago = topic_name, int(time.time() * 1000) - 7_200_000
    lost = _lose(old, new, engine, name, [Record(b"k", b"lost", timestamp=two_hours_ago)] * 3)
    engine.run("failback", "link", "--yes")
    engine.run("failover", "link", "--drill", "--yes")
    assert "it is in a drill. First undo that" in _replay(engine, name, code=1).stderr
    engine.run("failover", "link", "--undo", "--yes")
    topics.alter(old.bootstrap_servers, name, {"retention.ms": "3600000"})
    assert "may delete them at once" in _replay(engine, name, code=1).stderr
    topics.alter(old.bootstrap_servers, name, {"retention.ms": "-1"})
    _replay(engine, name)
    assert replayed(old, name) == lost


@pytest.mark.nightly
def test_a_replay_goes_on_after_its_first_records_were_deleted(old, new, engine, topic_name):
    name = topic_name
    lost = _lose(old, new, engine, name, [*produce.random_bytes(20, 1000), *produce.random_bytes(2, 50_000)])
    topics.alter(
        new.bootstrap_servers, name, {"max.message.bytes": "60000"}
    )  # So the large ones have their own batches.
    assert "repeat the replay" in _start_with_limit(new, engine, name, 30_000).text
    topics.alter(new.bootstrap_servers, name, {"max.message.bytes": "100000"})
    topics.delete_records(new.bootstrap_servers, name, topics.log_ends(new.bootstrap_servers, name))
    _replay(engine, name)
    assert replayed(new, name) == lost[20:]


@pytest.mark.nightly
@pytest.mark.timeout(600)
def test_a_replay_of_a_set_that_is_still_being_filled_misses_and_doubles_nothing(old, new, engine, topic_name):
    name, count = topic_name, 2_000_000
    engine.run("failover", "link", "--yes")
    before = topics.log_ends(new.bootstrap_servers, name)[0]
    engine.stop()
    produce.write(old.bootstrap_servers, name, (Record(None, b"%d" % number) for number in range(count)))
    engine.start()
    assert wait_until(lambda: engine.status().record_sets, "the first records of the set")[0].records < count

    def is_replayed():
        _replay(engine, name)
        return topics.log_ends(new.bootstrap_servers, name)[0] - before >= count

    wait_until(is_replayed, "the replay of all records", deadline=400)
    wait_until(lambda: not engine.status().problem_count, "the end of the account")
    with reading.consumer(new.bootstrap_servers, "read_committed") as reader:
        end = topics.log_ends(new.bootstrap_servers, name)[0]
        values = [int(content[1]) for _, content in reading.records(reader, name, 0, before, end)]
    assert values == list(range(count))


def _status(engine, code=1):
    return " ".join(engine.run("status", code=code).stdout.split())


def _wait_until_healthy(engine):
    wait_until(lambda: "Everything is healthy." in _status(engine, None), "a healthy link")
    engine.run("status")


def test_transactions_are_left_out_unless_their_topic_is_named(old, new, engine, topic_name):
    name = topic_name
    engine.pause(name)
    producer = Producer({"bootstrap.servers": old.bootstrap_servers, "transactional.id": name})
    producer.init_transactions(60)
    for seed in (1, 2):
        producer.begin_transaction()
        for number in range(5):
            producer.produce(name, b"%d" % number, b"transactional", partition=0)
        producer.commit_transaction(30)
        produce.write(old.bootstrap_servers, name, [Record(b"plain", b"%d" % seed)])
    lost = _lose(old, new, engine, name, [])
    plain = [each for each in lost if each.key == b"plain"]

    assert f"clusterlink replay link --topic {name}" in engine.run("replay", "link", "--yes").stdout
    assert replayed(new, name) == plain
    assert "has no records to replay" in engine.run("replay", "link", "--yes").stdout
    assert f"Replayed {len(lost) - len(plain)} records." in _replay(engine, name).stdout
    assert replayed(new, name) == plain + [each for each in lost if each not in plain]


@pytest.mark.nightly
@pytest.mark.parametrize("old_topic", ["is lost", "returns"])
def test_a_replay_that_was_not_mirrored_is_offered_again(old, new, engine, topic_name, old_topic):
    name = topic_name
    lost = _lose(old, new, engine, name, produce.random_bytes(10))
    engine.run("failback", "link", "--yes")
    engine.pause(name)
    engine.run("replay", "link", "--yes")
    assert "replayed, but not mirrored yet" in _status(engine)
    engine.run("failover", "link", "--yes")
    if old_topic == "is lost":
        topics.delete(old.bootstrap_servers, name)
    engine.run("failback", "link", "--yes")
    assert replayed(old, name) == []

    assert "10 records are set aside" in _status(engine)
    assert engine.run("replay", "link", "--yes").stdout == "Replayed 10 records.\n"
    assert [each.value for each in replayed(old, name)] == [each.value for each in lost]
    _wait_until_healthy(engine)


@pytest.mark.nightly
def test_the_preview_knows_limits_of_time_and_added_partitions(old, new, engine, topic_name):
    name = topic_name
    two_hours_ago = int(time.time() * 1000) - 7_200_000
    lost = _lose(old, new, engine, name, [Record(b"k", b"old", timestamp=two_hours_ago), Record(b"k", b"new")])
    topics.alter(new.bootstrap_servers, name, {"message.timestamp.before.max.ms": "3600000"})
    topics.grow(new.bootstrap_servers, name, 2)
    assert "message.timestamp.before.max.ms" in engine.run("replay", "link", "--yes").stdout
    assert replayed(new, name) == []
    topics.alter(new.bootstrap_servers, name, {"message.timestamp.before.max.ms": "86400000"})
    assert "Partitions were added" in engine.run("replay", "link", "--yes").stderr
    assert replayed(new, name) == lost


@pytest.mark.nightly
@pytest.mark.parametrize("rest", ["is replayed", "goes too"])
def test_a_set_that_loses_records_is_not_forgotten(old, new, engine, topic_name, rest):
    name = topic_name
    _lose(old, new, engine, name, produce.random_bytes(10))
    engine.run("failback", "link", "--yes")
    topics.delete_records(new.bootstrap_servers, topic_of(engine), {0: 4})
    wait_until(lambda: "6 records are set aside" in _status(engine), "the new count")
    assert "GONE 4 records" in _status(engine)
    if rest == "is replayed":
        engine.run("replay", "link", "--yes")
        wait_until(lambda: "Acknowledged records are lost. GONE 4 records" in _status(engine), "the end of the replay")
    else:
        topics.delete_records(new.bootstrap_servers, topic_of(engine), {0: 10})
        wait_until(lambda: "GONE 10 records" in _status(engine), "the loss")
    engine.kill()
    engine.start()
    _accept_the_loss(engine)


def _accept_the_loss(engine):
    advice = wait_until(lambda: _status(engine).partition("Accept the loss: clusterlink ")[2], "the advice")
    engine.run(*advice.split(), "--yes")
    _wait_until_healthy(engine)


@pytest.mark.nightly
def test_what_the_old_source_has_deleted_is_not_forgotten(old, engine, topic_name):
    name = topic_name
    engine.run("failover", "link", "--yes")
    engine.stop()
    _write(old, name, 10, seed=1)
    topics.delete_records(old.bootstrap_servers, name, {0: topics.log_ends(old.bootstrap_servers, name)[0] - 6})
    engine.start()
    engine.run("failback", "link", "--yes")
    assert engine.run("replay", "link", "--yes").stdout.startswith("Replayed 6 records.")
    assert "GONE 4 records" in _status(engine)
    _accept_the_loss(engine)


@pytest.mark.nightly
@pytest.mark.parametrize("then", ["failback", "undo"])
def test_records_are_set_aside_while_a_failback_waits(old, new, engine, topic_name, then):
    name = topic_name
    engine.pause(name)
    _write(old, name, 10, seed=1)
    lost = sorted(in_topic(old, name) - in_topic(new, name))
    forgotten = Consumer({"bootstrap.servers": old.bootstrap_servers, "group.id": name, "log_level": 0})
    with closing(forgotten):
        forgotten.subscribe([name])
        wait_until(lambda: forgotten.poll(0.1) or forgotten.assignment(), "the assignment")
        engine.run("failover", "link", "--yes")
        assert "Not yet: " in engine.run("failback", "link", "--dry-run").stdout
        engine.run("failback", "link", "--yes", "--timeout", "3", code=3)
        wait_until(lambda: [each.records for each in engine.status().record_sets] == [10], "the set")
        assert f"NOW Stop group {name} at" in _status(engine)
        if then == "undo":
            engine.run("cancel", engine.status().operations[0].id)
        else:
            topics.delete_records(old.bootstrap_servers, name, topics.log_ends(old.bootstrap_servers, name))
    engine.run(*(["failback", "link"] if then == "failback" else ["failover", "link", "--undo"]), "--yes")
    engine.run("replay", "link", "--yes")
    assert replayed(old, name) == (lost if then == "failback" else [])
    _wait_until_healthy(engine)


@pytest.mark.nightly
def test_a_record_with_a_copied_header_does_not_pass_for_a_replayed_one(old, new, engine, topic_name):
    name = topic_name
    lost = _lose(old, new, engine, name, produce.random_bytes(10))
    engine.crash_at("replay:1:before")
    _start(engine, name).exception()
    engine.wait()
    derived = [Record(each.key, b"derived", [("clusterlink.original.offset", b"%d" % each.offset)]) for each in lost]
    produce.write(new.bootstrap_servers, name, derived)
    engine.start()
    _replay(engine, name)
    assert [each for each in replayed(new, name) if each.value != b"derived"] == lost


@pytest.mark.nightly
def test_a_deleted_link_names_its_sets(old, new, engine, topic_name, tmp_path):
    name = topic_name
    _lose(old, new, engine, name, produce.random_bytes(10))
    engine.run("failback", "link", "--yes")
    assert "These sets have 10 records" in engine.run("mirror", "delete", name, "--dry-run").stderr
    engine.run("mirror", "delete", name, "--yes")
    assert "These sets have 10 records" in engine.run("link", "delete", "link").stderr
    assert _status(engine).startswith("link: DELETED. 10 records are set aside")
    assert _status(engine).endswith(f"clusterlink set-aside save link saved/ --topic {name}")
    engine.run("set-aside", "save", "link", str(tmp_path))
    assert "Everything is healthy." in _status(engine, 0)


# Compacted topics.


@pytest.fixture
def table(old, start_engine, topic_name, request):
    """Return an engine that mirrors a compacted topic, whose key `older` is on both clusters."""
    config = {"cleanup.policy": "compact", **getattr(request, "param", {})}
    topics.create(old.bootstrap_servers, topic_name, config=config, is_empty=True)
    produce.write(old.bootstrap_servers, topic_name, _keyed(older="0"))
    return linked(old, start_engine(), topic_name, [topic_name], mode=BOTH_WAYS)


def _keyed(**values):
    return [Record(key.encode(), value and value.encode()) for key, value in values.items()]


def _values(cluster, name):
    """Return what a consumer makes of the keys that these tests write."""
    newest = {each.key.decode(): each.value for each in sorted(in_topic(cluster, name))}
    return {key: value.decode() for key, value in newest.items() if value and not key.isdigit()}


def test_a_compacted_topic_gets_the_last_lost_record_of_each_key_without_a_newer_one(old, new, table, topic_name):
    name = topic_name
    lost = [*_keyed(twice="1", changed="1", deleted="1", older=None), *_keyed(twice="2", only_lost="1")]
    _lose(old, new, table, name, lost)
    produce.write(new.bootstrap_servers, name, _keyed(changed="2", deleted=None))

    printed = " ".join(table.run("replay", "link", "--yes").stdout.split())
    assert printed.startswith("Replayed 3 records. Left out 3 records whose keys have newer values")
    assert _values(new, name) == {"twice": "2", "changed": "2", "only_lost": "1"}
    assert "has no records to replay" in table.run("replay", "link", "--yes").stdout


@pytest.mark.nightly(but="frozen$")
@pytest.mark.parametrize("how", ["frozen", "frozen_then_killed"])
def test_a_producer_wins_that_writes_a_key_between_the_check_and_the_append(old, new, table, topic_name, how):
    name = topic_name
    _lose(old, new, table, name, _keyed(raced="lost", other="lost"))
    table.crash_at(f"replay:1:{how}")
    call = _start(table, name)
    wait_until(lambda: "T (stopped)" in Path(f"/proc/{table.pid}/status").read_text(), "the frozen process")
    produce.write(new.bootstrap_servers, name, _keyed(raced="newer"))
    os.kill(table.pid, signal.SIGCONT)
    call.exception()
    if how == "frozen_then_killed":
        table.wait()
        assert _values(new, name)["raced"] == "lost"
        table.start()
    wait_until(lambda: not table.status().operations, "the end of the replay")
    assert _values(new, name) == {"older": "0", "raced": "newer", "other": "lost"}


@pytest.mark.nightly
def test_the_sets_of_two_failovers_leave_the_newest_value(old, new, table, topic_name):
    name = topic_name
    for value in ("first", "second"):
        _lose(old, new, table, name, _keyed(both=value, **{value: value}))
        table.run("failback", "link", "--yes")
    table.run("replay", "link", "--yes")
    assert _values(old, name) == {"older": "0", "both": "second", "first": "first", "second": "second"}


@pytest.mark.nightly
def test_the_test_values_of_a_drill_that_became_real_are_not_newer(old, new, table, topic_name):
    name = topic_name
    table.run("failover", "link", "--drill", "--yes")
    produce.write(new.bootstrap_servers, name, _keyed(price="test", older=None, changed="test"))
    produce.write(old.bootstrap_servers, name, _keyed(price="real", older="real", changed="real"))
    table.run("failover", "link", "--yes")
    produce.write(new.bootstrap_servers, name, _keyed(changed="newer"))
    table.run("failback", "link", "--yes")
    table.run("replay", "link", "--yes")
    assert _values(old, name) == {"price": "real", "older": "real", "changed": "newer"}


@pytest.mark.nightly
def test_a_newer_value_counts_also_in_a_partition_that_was_added(old, new, table, topic_name):
    name = topic_name
    table.pause(name)
    produce.write(old.bootstrap_servers, name, _keyed(moved="lost", stays="lost"))
    table.run("failover", "link", "--yes")
    for cluster in (old, new):
        topics.grow(cluster.bootstrap_servers, name, 3)
    produce.write(new.bootstrap_servers, name, [Record(b"moved", b"newer", partition=2)])
    table.run("failback", "link", "--yes")
    assert " ".join(_replay(table, name).stdout.split()).startswith("Replayed 1 record. Left out 1 record")
    assert _values(old, name) == {"older": "0", "moved": "newer", "stays": "lost"}


_EAGER = {
    "delete.retention.ms": "1",
    "segment.ms": "100",
    "min.cleanable.dirty.ratio": "0",
    "max.compaction.lag.ms": "100",
}


@pytest.mark.nightly
@pytest.mark.parametrize("table", [_EAGER], indirect=True)
def test_a_key_whose_tombstone_is_gone_does_not_come_back(old, new, table, topic_name):
    name = topic_name
    _lose(old, new, table, name, _keyed(deleted="lost", older="lost"))
    produce.write(new.bootstrap_servers, name, _keyed(deleted=None))

    def is_cleaned():
        _write(new, name, 1, seed=1)
        return all(each.key != b"deleted" for each in in_topic(new, name))

    wait_until(is_cleaned, "the cleaner", pause=1)
    assert "Save 1 record" in table.run("replay", "link", "--yes").stdout
    assert _values(new, name) == {"older": "lost"}


def _lags(cluster, name):
    own = topics.own_settings(cluster.bootstrap_servers, name)
    return {config: value for config, value in own.items() if config.endswith(".compaction.lag.ms")}


def _wait_for_the_cleaner(cluster, name, control):
    """Write to two topics, so that their segments roll, until the cleaner has compacted the control topic thrice."""

    def is_cleaned(value):
        for each in (name, control):
            produce.write(cluster.bootstrap_servers, each, [Record(b"0", b"roll")])
        return all(each.value != value for each in in_topic(cluster, control))

    for value in (b"first", b"second", b"third"):
        produce.write(cluster.bootstrap_servers, control, [Record(b"0", value)])
        wait_until(partial(is_cleaned, value), "the cleaner", pause=0.5)


@pytest.mark.nightly(but="replay")
@pytest.mark.parametrize("then", ["replay", "failover"])
@pytest.mark.parametrize("table", [_EAGER], indirect=True, ids=["eager"])
def test_the_cleaner_stays_away_from_an_interrupted_replay(old, new, table, topic_name, then):
    name, control = topic_name, f"{topic_name}-control"
    topics.create(old.bootstrap_servers, control, config={"cleanup.policy": "compact", **_EAGER}, is_empty=True)
    # With an older record, a key is known not to have been deleted.
    _lose(old, new, table, name, _keyed(older="lost"))
    table.run("failback", "link", "--yes")
    table.wait_until_caught_up(name, old)
    of_owner, of_mirror = _lags(old, name), _lags(new, name)
    effective = {"min.compaction.lag.ms": "0", "max.compaction.lag.ms": _EAGER["max.compaction.lag.ms"]}
    table.crash_at("replay:1:frozen_then_killed")
    call = _start(table, name)
    table.wait_until_frozen()
    produce.write(old.bootstrap_servers, name, _keyed(older="newer"))
    os.kill(table.pid, signal.SIGCONT)
    call.exception()
    table.wait()
    _wait_for_the_cleaner(old, name, control)
    assert [each.value for each in sorted(in_topic(old, name)) if each.key == b"older"][-2:] == [b"newer", b"lost"]

    # An open transaction keeps the replay waiting, while the engine copies the configs of the held topic.
    producer = transactional(old, name)
    producer.begin_transaction()
    producer.produce(name, b"open", b"0")
    producer.flush(30)
    topics.alter(old.bootstrap_servers, name, {"delete.retention.ms": "777"})
    table.start()
    wait_until(lambda: topics.settings(new.bootstrap_servers, name)["delete.retention.ms"] == "777", "a config sync")
    assert (_lags(old, name) != of_owner, _lags(new, name)) == (True, of_mirror)
    if then == "replay":
        producer.commit_transaction(30)
        wait_until(lambda: not table.status().operations, "the end of the replay")
        assert _values(old, name) == {"older": "newer"}
        wait_until(lambda: _lags(old, name) == of_owner, "the owner's configs")
        table.wait_until_caught_up(name, old)
    table.run("failover", "link", "--yes")
    assert topics.settings(new.bootstrap_servers, name).items() >= effective.items()
    if then == "failover":
        producer.commit_transaction(30)
        wait_until(lambda: any(each.value == b"open" for each in aside(table, new, name)), "the end of the transaction")
        table.run("failback", "link", "--yes")
        table.run("replay", "link", "--topic", name, "--yes")
        wait_until(lambda: _lags(old, name) == of_owner, "the owner's configs")
    assert _values(old, name) == {"older": "newer"}


@pytest.mark.nightly
def test_a_topic_of_connect_is_known_by_its_keys(old, new, table, topic_name):
    _lose(old, new, table, topic_name, [Record(b'["files",{"filename":"a.txt"}]', b'{"position":7}')])
    assert "is an internal topic of Kafka Connect" in _replay(table, topic_name, code=1).stderr
