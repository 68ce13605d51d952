"""A failback, an undo, a repair and an adoption continue existing topics, and copy only what is missing."""

import json

import pytest

from clusterlink_engine.cli import main
from clusterlink_proto import v1
from tests.support import groups, produce, sources, topics
from tests.support.cutover import RECORDS, add_records, linked, transactional, wait_for_detail, wait_for_state
from tests.support.ranges import assert_differ_as_stored, differences, stored
from tests.support.waiting import wait_until

pytestmark = pytest.mark.change


BOTH_WAYS = v1.LINK_MODE_BIDIRECTIONAL


def write(cluster, name, count, seed, partitions=1):
    produce.write(cluster.bootstrap_servers, name, produce.random_bytes(count, 100, partitions, seed))


def ids(engine, name):
    return {engine.mirror(name).topic_id, engine.mirror(name).source_topic_id}


def offset_of(cluster, group, name):
    return groups.committed(cluster.bootstrap_servers, group, name, 1).get(0)


def test_a_failback_keeps_each_topic_without_a_tail(
    source_cluster, destination_cluster, start_engine, topic_name, tmp_path
):
    old, new, group = source_cluster, destination_cluster, f"{topic_name}-group"
    whole, longer = names = [f"{topic_name}-whole", f"{topic_name}-longer"]
    engine = linked(old, start_engine(), topic_name, names)
    groups.commit(old.bootstrap_servers, "not-copied-" + group, whole, {0: 7})
    before, settings = {name: ids(engine, name) for name in names}, topics.settings(old.bootstrap_servers, whole)
    engine.run("failover", "link", "--yes")
    write(old, longer, 3, seed=1)
    groups.commit(old.bootstrap_servers, group, whole, {0: RECORDS})
    for name in names:
        write(new, name, 20, seed=2)
    groups.commit(new.bootstrap_servers, group, whole, {0: RECORDS - 10})

    preview = engine.run("failback", "link", "--dry-run", "--verbose").stdout
    assert f"1 topic ({whole}) continues where it is: " in preview
    assert f"1 topic ({longer}) has 3 records that only the remote cluster has." in preview
    assert f"1 topic ({longer}) differs from the local cluster. It is deleted on the remote cluster" in preview
    assert "with only one copy" in preview
    assert "--differences keep would delete nothing, and copy" in preview
    assert "Then 3 offsets differ between the clusters for ever" in preview
    engine.run("failback", "link", "--yes")
    engine.run("set-aside", "save", "link", str(tmp_path))

    assert (ids(engine, whole) == before[whole], ids(engine, longer) == before[longer]) == (True, False)
    assert len((tmp_path / f"{longer}.jsonl").read_text().splitlines()) == 3
    assert [assert_differ_as_stored(engine, old, new, name) for name in names] == [[], []]
    assert (offset_of(old, group, whole), offset_of(old, "not-copied-" + group, whole)) == (RECORDS - 10, 7)
    assert topics.settings(old.bootstrap_servers, whole).items() >= settings.items()
    engine.verify("link")


def test_a_kept_tail_is_never_silent_and_no_group_skips_it(
    source_cluster, destination_cluster, start_engine, topic_name
):
    old, new, name, group = source_cluster, destination_cluster, topic_name, f"{topic_name}-group"
    engine = linked(old, start_engine(), name, [name], mode=BOTH_WAYS)
    before = ids(engine, name)
    engine.run("failover", "link", "--yes")
    write(old, name, 30, seed=1)
    write(new, name, 5, seed=2)
    groups.commit(new.bootstrap_servers, group, name, {0: RECORDS})

    waiting = engine.run("failback", "link", "--yes", "--differences", "keep", "--verbose", code=3).stdout
    assert f'the group "{group}" has not passed offset {RECORDS + 30}' in waiting
    assert assert_differ_as_stored(engine, new, old, name) == [(0, RECORDS, RECORDS + 30)]
    assert topics.log_ends(new.bootstrap_servers, name) == {0: RECORDS + 30}, "the idle source was filled"
    assert (
        f"offsets {RECORDS} to {RECORDS + 29} of partition 0, for ever"
        in engine.run("status", "--verbose", code=1).stdout
    )
    assert "diverged range" in engine.verify("link", code=1).stdout
    assert "up to 30 records of the source" in engine.run("mirror", "failover", name, "--dry-run").stderr
    assert "diverged ranges" in engine.run("mirror", "clear-warnings", name).stdout
    engine.run("mirror", "reverse-and-start", name, "--no-wait", "--direction", "REMOTE_TO_LOCAL")
    wait_for_detail(engine, name, "has not passed")

    groups.commit(new.bootstrap_servers, group, name, {0: RECORDS + 5})
    engine.run("failback", "link", "--yes", "--differences", "keep")
    assert offset_of(old, group, name) == RECORDS, "it has read none of the records that this cluster has in the range"
    engine.kill()
    engine.start()
    write(old, name, 10, seed=3)
    assert assert_differ_as_stored(engine, old, new, name) == [(0, RECORDS, RECORDS + 30)]

    # The second disaster.
    engine.run("failover", "link", "--yes")
    write(old, name, 2, seed=4)
    write(new, name, 9, seed=5)
    groups.delete(new.bootstrap_servers, group)
    engine.run("failback", "link", "--yes", "--differences", "keep")
    end = topics.log_ends(old.bootstrap_servers, name)[0]
    assert assert_differ_as_stored(engine, old, new, name) == [
        (0, RECORDS, RECORDS + 30),
        (0, RECORDS + 40, RECORDS + 42),
    ]
    assert ids(engine, name) == before
    topics.delete_records(old.bootstrap_servers, name, {0: end - 1})
    wait_for_state(engine, [name], "ACTIVE")


@pytest.mark.parametrize("choice", ["", "--differences=keep", "--differences=trim"])
def test_an_undo_only_reads_the_primary(source_cluster, destination_cluster, start_engine, topic_name, choice):
    old, new, group = source_cluster, destination_cluster, f"{topic_name}-group"
    quiet, tested = names = [f"{topic_name}-quiet", f"{topic_name}-tested"]
    engine = linked(old, start_engine(), topic_name, names)
    before = {name: ids(engine, name) for name in names}
    engine.run("failover", "link", "--yes")
    write(new, tested, 8, seed=1)
    write(old, quiet, 50, seed=2)
    write(old, tested, 3, seed=2)
    for name in names:
        groups.commit(old.bootstrap_servers, group, name, {0: RECORDS - 20})
        groups.commit(new.bootstrap_servers, group, name, {0: RECORDS})
    wait_until(
        lambda: engine.mirror(quiet).former_source.records, "the engine to notice the records of the former source"
    )
    write(old, quiet, 1, seed=6)
    wait_until(lambda: engine.mirror(quiet).former_source.growing, "the engine to notice that it gets more")
    wait_until(lambda: main.main(["status", "--engine", engine.endpoint]), "the next overview")
    assert "--undo" not in engine.run("status", "--verbose", code=1).stdout, "only a declared drill gets that advice"
    undo = ["failover", "link", "--undo", "--yes", *filter(None, [choice])]
    with groups.member(new.bootstrap_servers, f"other-{group}", tested):
        assert "consumer groups are active" in engine.run(*undo, code=1).stderr
    assert [engine.state(name) for name in names] == ["STOPPED", "STOPPED"]

    direct = v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_UNDO_FAILOVER, names=[tested])
    assert engine.mirror_topics.ChangeMirrorTopics(direct, timeout=60).results[0].reason == "NOT_CONFIRMED"

    engine.run(*undo)
    assert topics.log_ends(old.bootstrap_servers, tested) == {0: RECORDS + 3}
    assert (ids(engine, quiet) == before[quiet], ids(engine, tested) == before[tested]) == (True, bool(choice))
    parts = [(each.mirror_topic, part) for each in engine.status().record_sets for part in each.parts]
    assert [(name, part.records) for name, part in parts if part.status == "REPLAYABLE"] == [(tested, 8)]
    write(old, tested, 2, seed=3)
    write(old, tested, 20, seed=4)  # One batch reaches across the end of the range.
    assert assert_differ_as_stored(engine, old, new, quiet) == []
    assert assert_differ_as_stored(engine, old, new, tested) == [(0, RECORDS, RECORDS + 8)] * (
        choice == "--differences=keep"
    )
    assert topics.log_starts(new.bootstrap_servers, tested)[0] == (
        RECORDS + 8 if choice == "--differences=trim" else topics.log_starts(old.bootstrap_servers, tested)[0]
    )
    wait_until(lambda: offset_of(new, group, quiet) == RECORDS - 20, "the lower offset of the source")
    engine.verify("link", code=int(choice == "--differences=keep"))
    assert "no mirror topics that were failed over" in engine.run(*undo).stderr


def test_a_repair_continues_the_failed_partition_alone(source_cluster, destination_cluster, start_engine, topic_name):
    old, new, name, engine = source_cluster, destination_cluster, topic_name, start_engine()
    topics.create(old.bootstrap_servers, name, partitions=2, config={"retention.ms": "604800000"}, is_empty=True)
    write(old, name, 200, seed=1, partitions=2)
    engine.create_link("link", old.bootstrap_servers)
    engine.create_mirror("link", name)
    engine.wait_until_caught_up(name, old)
    write(new, name, 1, seed=2)
    wait_for_state(engine, [name], "FAILED")
    write(old, name, 40, seed=3, partitions=2)
    assert f"mirror repair --differences recopy {name}" in engine.run("status", "--verbose", code=1).stdout
    assert "differs from its source from offset 100 on" in engine.run("mirror", "repair", name, "--yes", code=1).stderr
    wait_until(lambda: topics.log_ends(new.bootstrap_servers, name)[1] == 120, "the working partition")

    asked = engine.run("mirror", "repair", name, "--differences", "keep", "--dry-run").stderr
    assert "Then 1 offset differs between the clusters until about" in asked
    engine.run("mirror", "repair", name, "--differences", "keep", "--yes")
    assert assert_differ_as_stored(engine, old, new, name) == [(0, 100, 101)]
    engine.run("mirror", "delete", name, "--yes")
    engine.run("mirror", "create", name, "--link", "link")
    assert stored(engine, name) == [(0, 100, 101)], "a detach keeps the range"

    engine.run("mirror", "repair", name, "--differences", "trim", "--yes")
    assert assert_differ_as_stored(engine, old, new, name) == []
    assert topics.log_starts(new.bootstrap_servers, name) == {0: 101, 1: 0}
    engine.verify("link")
    engine.run("mirror", "delete", name, "--yes")
    engine.run("mirror", "create", name, "--link", "link")
    write(old, name, 2, seed=7, partitions=2)
    assert assert_differ_as_stored(engine, old, new, name) == [], "a detach keeps the trim"

    engine.run("link", "update", "link", "--config", "mirror.topic.auto.repair=1")
    write(new, name, 2, seed=4)
    write(old, name, 40, seed=5, partitions=2)
    wait_until(lambda: stored(engine, name), "the automatic repair")
    write(old, name, 40, seed=6, partitions=2)
    assert [first for _, first, _ in assert_differ_as_stored(engine, old, new, name)] == [121]
    wait_until(
        lambda: "REPAIRED" in {event["state"] for event in json.loads(engine.run("events", "-o", "json").stdout)},
        "the event",
    )


def test_an_adoption_compares_everything_and_deletes_nothing(
    source_cluster, destination_cluster, start_engine, topic_name
):
    old, new = source_cluster, destination_cluster
    first, second, third, shifted, inside = (f"{topic_name}-{word}" for word in ("a", "b", "c", "shifted", "inside"))
    lost = linked(old, start_engine(), topic_name, [first, second, third])
    before = {name: ids(lost, name) for name in (first, second, third)}
    lost.close()
    same = [produce.Record(b"key", b"%d" % number, timestamp=2_000_000_000_000 - 10**12) for number in range(3000)]
    for name, copy in ((shifted, same[5:]), (inside, [*same[:9], same[0], *same[10:]])):
        for cluster, records in ((old, same), (new, copy)):
            topics.create(
                cluster.bootstrap_servers,
                name,
                config={"retention.ms": "-1", "message.timestamp.type": "CreateTime"},
                is_empty=True,
            )
            produce.write(cluster.bootstrap_servers, name, records)
    settings = topics.settings(new.bootstrap_servers, inside)
    write(old, first, 10, seed=1)
    engine = start_engine()
    engine.create_link("link", old.bootstrap_servers)

    assert "adopt it (--adopt" in engine.run("mirror", "create", first, "--link", "link", code=1).stderr
    assert "removed" not in engine.run("mirror", "create", first, "--link", "link", "--adopt", "--dry-run").stderr
    assert "ACTIVE" in engine.run("mirror", "create", first, "--link", "link", "--adopt").stdout
    assert "differs at offset 0" in engine.run("mirror", "create", shifted, "--link", "link", "--adopt", code=1).stderr
    assert "at offset 9 (value)" in engine.run("mirror", "create", inside, "--link", "link", "--adopt", code=1).stderr
    assert topics.settings(new.bootstrap_servers, inside) == settings

    engine.run("link", "update", "link", "--include-topics", f"{topic_name}-*")
    printed = engine.run("mirror", "adopt", "--link", "link", "--all", "--yes", code=1)
    assert (f'"{shifted}" was not adopted' in printed.stderr, second in printed.stdout) == (True, True)
    assert {name: ids(engine, name) for name in before} == before
    assert [assert_differ_as_stored(engine, old, new, name) for name in before] == [[], [], []]
    assert engine.mirror(second).automatic
    assert differences(old, new, inside) == {(0, 9)}


def test_a_running_producer_or_an_open_transaction_changes_nothing(
    source_cluster, destination_cluster, start_engine, topic_name
):
    old, new, name = source_cluster, destination_cluster, topic_name
    engine = linked(old, start_engine(), name, [name], mode=BOTH_WAYS)
    settings, keep = (
        topics.settings(old.bootstrap_servers, name),
        ["failback", "link", "--yes", "--differences", "keep"],
    )
    engine.run("failover", "link", "--yes")
    add_records(destination_cluster, name, 5)
    writer = produce.Writer(old.bootstrap_servers, name, 1, b"production %d")
    try:
        assert "was not deleted or changed" in engine.run(*keep, code=1).stderr
    finally:
        writer.stop()
    assert (writer.refused, engine.state(name), topics.settings(old.bootstrap_servers, name)) == (
        0,
        "STOPPED",
        settings,
    )

    producer = transactional(old, name)
    producer.begin_transaction()
    producer.produce(name, b"undecided")
    producer.flush(30)
    assert "because of a transaction" in engine.run(*keep, "--timeout", "8", code=3).stdout
    producer.abort_transaction(30)
    end = topics.log_ends(old.bootstrap_servers, name)[0]
    engine.run(*keep)
    assert assert_differ_as_stored(engine, old, new, name) == [(0, RECORDS, end)]


@pytest.mark.parametrize(
    "kind",
    [
        pytest.param(kind, marks=[pytest.mark.nightly] * (kind.name != "compacted-transactional"), id=kind.name)
        for kind in sources.SOURCES
    ],
)
def test_every_kind_of_log_continues_in_each_use(source_cluster, destination_cluster, start_engine, topic_name, kind):
    old, new, name, engine = source_cluster, destination_cluster, topic_name, start_engine()
    kind.make(old, name)
    engine.create_link("link", old.bootstrap_servers, mode=BOTH_WAYS)
    engine.create_mirror("link", name)

    def check(seed):
        write(old, name, 30, seed)
        return assert_differ_as_stored(engine, old, new, name, is_compacted=kind.compacted)

    assert check(1) == []
    before = ids(engine, name)
    for seed, back in enumerate((["failover", "link", "--undo"], ["failback", "link"]), 2):
        engine.run("failover", "link", "--yes")
        write(old if "--undo" in back else new, name, 30, 10 + seed)
        engine.run(*back, "--yes")
        assert (check(seed), ids(engine, name)) == ([], before)
    engine.close()
    engine = start_engine()
    engine.create_link("link", old.bootstrap_servers)
    engine.run("mirror", "create", name, "--link", "link", "--adopt")
    assert (check(4), ids(engine, name)) == ([], before)
    write(new, name, 1, seed=5)
    wait_for_state(engine, [name], "FAILED")
    repair = engine.run("mirror", "repair", name, "--differences", "keep", "--yes", code=int(kind.compacted))
    assert "it is compacted" in repair.stderr if kind.compacted else len(check(6)) == 1
