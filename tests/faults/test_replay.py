"""A replay gives applications each record that a failover has lost, once, whatever happens to the engine."""

import os
import re
import signal
import time
from pathlib import Path

import pytest

from clusterlink_proto import v1
from tests.support import groups, produce, sources, topics
from tests.support.cutover import as_json, linked, wait_for_state
from tests.support.produce import Record
from tests.support.set_aside import in_topic, replayed
from tests.support.waiting import wait_until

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


@pytest.mark.slow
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
    assert "`clusterlink failback link` does that" in _replay(engine, name).stderr
    _write(new, name, 100, seed=3, partitions=3)
    read(new)
    acknowledged |= {each.value for each in in_topic(new, name)}
    old.nodes[0].start()
    printed = engine.run("failback", "link", "--yes").stderr
    assert f"Give them back to the applications: clusterlink replay link --topic {name}" in printed
    read(old)
    assert len(acknowledged - seen) == 311

    assert re.match(
        rf'311 records that the failover of \d+ \w+ \d+ lost are appended to "{name}" on the remote cluster, after its newer',
        _replay(engine, name, "--dry-run").stdout,
    )
    assert _replay(engine, name).stdout == "Replayed: 311 records of 1 topic.\n"
    read(old)
    assert (seen, len(group.seen)) == (acknowledged, 311)
    engine.wait_until_caught_up(name, old)
    engine.verify("link")


@pytest.mark.slow_except("recopy")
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
    assert "clusterlink replay link --topic" in engine.run("status", code=int(differences == "keep")).stdout

    assert f'to "{name}" on the local cluster' in _replay(engine, name, "--dry-run").stdout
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


@pytest.mark.slow_except("replay:4:after")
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


def _start(engine, name):
    """Start a replay without following it, and return the call."""
    change = v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_REPLAY, link="link", names=[name])
    preview = engine.operations.StartOperation(v1.StartOperationRequest(change=change, validate_only=True))
    assert preview.preview, preview
    return engine.operations.StartOperation.future(
        v1.StartOperationRequest(change=change, confirmation=preview.confirmation)
    )


@pytest.mark.slow
def test_a_frozen_leader_doubles_nothing_when_it_wakes(old, new, engine, start_engine, topic_name):
    name = topic_name
    lost = _lose(old, new, engine, name, produce.random_bytes(3000))
    engine.crash_at("replay:2:frozen")
    call = _start(engine, name)
    wait_until(lambda: "T (stopped)" in Path(f"/proc/{engine.pid}/status").read_text(), "the frozen process")
    other = start_engine(state_topic=engine.state_topic)
    wait_until(lambda: len(replayed(new, name)) == len(lost), "the replay by the next leader")
    os.kill(engine.pid, signal.SIGCONT)
    call.exception()
    _replay(other, name)
    assert replayed(new, name) == lost


@pytest.mark.slow
def test_a_refused_write_can_be_corrected(old, new, engine, topic_name):
    """A record that was accepted only with compression fits again."""
    name = topic_name
    records = [*produce.random_bytes(3), Record(b"large", b"x" * 3_000_000), *produce.random_bytes(2, 50_000)]
    lost = _lose(old, new, engine, name, records, codec="gzip")
    topics.alter(new.bootstrap_servers, name, {"max.message.bytes": "20000"})
    assert "repeat the replay" in _replay(engine, name, code=1).stderr
    assert replayed(new, name) == lost[:4]
    topics.alter(new.bootstrap_servers, name, {"max.message.bytes": "100000"})
    _replay(engine, name)
    assert replayed(new, name) == lost


@pytest.mark.slow
def test_what_is_not_replayed(old, new, start_engine, topic_name):
    compacted, internal, drilled = names = [f"{topic_name}-{end}" for end in ("table", "repartition", "drill")]
    engine = linked(old, start_engine(), topic_name, names, mode=BOTH_WAYS)
    engine.run("failover", "link", "--yes")
    for name, cluster in zip(names, (old, old, new), strict=True):
        _write(cluster, name, 3, seed=1)
    engine.run("mirror", "truncate-and-restore", compacted, internal, "--yes")
    engine.run("failover", "link", "--undo", "--keep-diverged", "--yes")
    topics.alter(new.bootstrap_servers, compacted, {"cleanup.policy": "compact"})
    wait_for_state(engine, [internal], "ACTIVE")

    assert (
        "is compacted, and an old value would replace a newer one. To save them"
        in _replay(engine, compacted, code=1).stderr
    )
    assert "is an internal topic of Kafka Streams" in _replay(engine, internal, code=1).stderr
    assert "its sets have no records beyond the end of its mirror" in _replay(engine, drilled).stderr
    assert f'Did you mean "{drilled}"' in _replay(engine, f"{drilled}x", code=1).stderr
    assert not any(replayed(cluster, name) for cluster in (old, new) for name in names)


@pytest.mark.slow
def test_a_drill_and_a_short_retention_do_not_use_the_records_up(old, new, engine, topic_name):
    name, two_hours_ago = topic_name, int(time.time() * 1000) - 7_200_000
    lost = _lose(old, new, engine, name, [Record(b"k", b"lost", timestamp=two_hours_ago)] * 3)
    engine.run("failback", "link", "--yes")
    engine.run("failover", "link", "--yes")
    assert "First fail back, or undo the failover" in _replay(engine, name, code=1).stderr
    engine.run("failover", "link", "--undo", "--yes")
    topics.alter(old.bootstrap_servers, name, {"retention.ms": "3600000"})
    assert "may delete them at once" in _replay(engine, name, code=1).stderr
    topics.alter(old.bootstrap_servers, name, {"retention.ms": "-1"})
    _replay(engine, name)
    assert replayed(old, name) == lost


@pytest.mark.slow
def test_a_replay_goes_on_after_its_first_records_were_deleted(old, new, engine, topic_name):
    name = topic_name
    lost = _lose(old, new, engine, name, [*produce.random_bytes(20), *produce.random_bytes(2, 50_000)])
    topics.alter(new.bootstrap_servers, name, {"max.message.bytes": "30000"})
    _replay(engine, name, code=1)
    topics.alter(new.bootstrap_servers, name, {"max.message.bytes": "100000"})
    topics.delete_records(new.bootstrap_servers, name, topics.log_ends(new.bootstrap_servers, name))
    _replay(engine, name)
    assert replayed(new, name) == lost[20:]


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_a_replay_waits_for_a_set_that_is_still_being_filled(old, new, engine, topic_name):
    name, count = topic_name, 2_000_000
    engine.pause(name)
    produce.write(old.bootstrap_servers, name, (Record(None, b"%d" % number) for number in range(count)))
    engine.run("failover", "link", "--yes")
    engine.run("mirror", "truncate-and-restore", name, "--yes", "--differences", "keep")
    before = topics.log_ends(new.bootstrap_servers, name)[0]
    change = v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_REPLAY, link="link", names=[name])
    request = v1.StartOperationRequest(change=change, validate_only=True)
    preview = wait_until(lambda: engine.operations.StartOperation(request).preview, "the whole set", deadline=300)
    assert preview[0].startswith("2,000,000 records")
    _start(engine, name).result()
    wait_until(lambda: not engine.status().operations, "the replay", deadline=300)
    assert topics.log_ends(new.bootstrap_servers, name)[0] - before == count
