"""No step deletes the last copy of a record: it is on the other cluster, it is set aside, or the request says so."""

import base64
import json
import re
import time

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AclPermissionType

from clusterlink_engine.cli import main
from clusterlink_engine.cli.mirror import commands
from clusterlink_engine.model.topic_settings import BLOCK, FINAL_BLOCK
from clusterlink_proto import v1
from tests.support import groups, produce, rights, set_aside, sources, topics, ways
from tests.support.cutover import RECORDS, as_json, linked, transactional, wait_for_state
from tests.support.mirrored import refused
from tests.support.produce import Record
from tests.support.rest import Rest
from tests.support.set_aside import Found, in_topic
from tests.support.waiting import wait_until

pytestmark = pytest.mark.change


BOTH_WAYS = v1.LINK_MODE_BIDIRECTIONAL
DAY_MS = 86_400_000


def write(cluster, name, count, seed):
    produce.write(cluster.bootstrap_servers, name, produce.random_bytes(count, 100, 1, seed))


def sets_of(engine):
    return as_json(engine, "set-aside", "list").get("sets", [])


def saved(file):
    def decoded(text):
        return None if text is None else base64.b64decode(text)

    return [
        Found(
            *(line["partition"], line["offset"], decoded(line["key"]), decoded(line["value"])),
            tuple((header["key"], decoded(header["value"])) for header in line["headers"]),
            line["timestamp"],
        )
        for line in map(json.loads, file.read_text().splitlines())
    ]


@pytest.fixture
def old(source_cluster):
    return source_cluster


@pytest.fixture
def new(destination_cluster):
    return destination_cluster


@pytest.fixture
def engine(old, new, start_engine, topic_name):
    return linked(old, start_engine(), topic_name, [topic_name], mode=BOTH_WAYS)


def test_a_failback_sets_aside_what_a_slow_producer_has_written(old, new, engine, topic_name, tmp_path):
    name, group = topic_name, f"{topic_name}-group"
    engine.pause(name)
    odd = [Record(None, None), Record(b"", b"", [("a", None), ("a", b"1"), ("clusterlink.set", b"mine")], 1)]
    produce.write(old.bootstrap_servers, name, [*odd, *produce.varied(50)], "gzip")
    sources.write_transactions(old.bootstrap_servers, name, partitions=1, rounds=5, seed=1)
    engine.run("failover", "link", "--yes")
    write(old, name, 3, seed=1)
    only_old = in_topic(old, name) - in_topic(new, name)
    write(new, name, 10, seed=2)
    groups.commit(new.bootstrap_servers, group, name, {0: RECORDS + 5})

    printed = engine.run("failback", "link", "--yes", "--verbose").stderr
    count = len(only_old)
    assert f"1 topic ({name}) has {count} records that only the remote cluster has. 3 are newer than" in printed
    assert re.search(r"the last from \d\d:\d\d UTC", printed)
    assert f"The remote cluster gets 10 new records and the offsets of 1 group ({group})." in printed
    assert re.search(
        rf"{count} records of 1 topic were set aside. Replay \d+ records: clusterlink replay link", printed
    )
    assert set_aside.aside(engine, new, name) == only_old
    assert in_topic(old, name) == in_topic(new, name)

    assert f"{count} records of {name} (link, remote cluster): " in engine.run("status", "--verbose", code=1).stdout
    (found,) = sets_of(engine)
    assert (found["cause"], found["records"], found["newer_records"]) == ("RESTORE", count, 3)
    for _ in range(2):
        engine.run("set-aside", "save", "link", str(tmp_path / "saved"))
    (file,) = (tmp_path / "saved").iterdir()
    assert saved(file) == sorted(only_old)
    engine.run("set-aside", "drop", "link", "--yes", code=2)
    own = ["mirror", "create", set_aside.topic_of(engine), "--link", "link", "--direction", "LOCAL_TO_REMOTE"]
    assert "neither a source nor a mirror" in engine.run(*own, code=1).stderr
    engine.run("set-aside", "drop", "link", "--topic", name, "--yes")
    assert (sets_of(engine), set_aside.aside(engine, new, name)) == ([], set())
    wait_until(lambda: f"set aside. Sets: {found['id']}." in engine.run("events", "--link", "link").stdout, "the drop")
    assert not any(event["records_lost"] for event in as_json(engine, "events") if event["kind"] == "COMMAND")


@pytest.mark.nightly(but="--differences=keep")
@pytest.mark.parametrize("choice", ["", "--differences=keep", "--differences=trim", "--discard"])
def test_after_a_drill_every_record_has_a_second_copy(old, new, engine, topic_name, choice, tmp_path):
    """Production goes on, and its owner deletes records while the mirror does not follow."""
    name = topic_name
    engine.run("failover", "link", "--yes")
    write(new, name, 10, seed=1)
    write(old, name, 4, seed=2)
    topics.delete_records(old.bootstrap_servers, name, {0: 30})
    before = in_topic(new, name) - in_topic(old, name)
    printed = engine.run("failover", "link", "--undo", "--yes", *filter(None, [choice]), "--verbose").stderr
    assert f"has {len(before)} records that only the local cluster has." in printed
    write(old, name, 20, seed=3)
    engine.wait_until_caught_up(name, old) if choice != "--differences=keep" else wait_for_state(
        engine, [name], "DEGRADED"
    )
    wait_until(lambda: topics.log_starts(new.bootstrap_servers, name)[0] >= 30, "the mirror to follow its source")

    if choice == "--differences=trim":
        removed = RECORDS + 10 - min(record.offset for record in before)
        assert f"below offset {RECORDS + 10}: {removed} offsets" in printed
        assert printed.splitlines()[0].split()[-1] == "REMOVED"
    if choice == "--differences=keep":
        wait_until(
            lambda: in_topic(old, name) <= in_topic(new, name) | set_aside.aside(engine, new, name),
            "each record of production to have a second copy",
        )
        assert len(set_aside.aside(engine, new, name) - before) == 10
        assert set_aside.aside(engine, new, name) >= before
        assert "were set aside." in printed
        engine.run("set-aside", "save", "link", str(tmp_path))
        assert set(saved(tmp_path / f"{name}~remote.jsonl")) <= in_topic(old, name)
    else:
        # The undo has withdrawn a set with production's records, but Kafka may still have them.
        staying = {each["id"] for each in sets_of(engine)}
        found = set_aside.with_places(new, set_aside.topic_of(engine))
        kept = {record for place, record in found if place["set"] in staying}
        assert kept == (set() if choice == "--discard" else before)


def test_a_rebuild_keeps_the_records_of_a_source_that_was_created_again(old, new, engine, topic_name):
    name, before = topic_name, in_topic(new, topic_name)
    topics.delete(old.bootstrap_servers, name)
    topics.create(old.bootstrap_servers, name, is_empty=True)
    write(old, name, RECORDS + 5, seed=1)
    wait_for_state(engine, [name], "FAILED")
    printed = engine.run("mirror", "rebuild", name, "--yes").stderr
    assert f"has {len(before)} records that only the local cluster has. They are set aside: " in printed
    engine.wait_until_caught_up(name, old)
    assert set_aside.aside(engine, new, name) == before


@pytest.mark.nightly
def test_status_counts_the_records_of_a_former_source_that_was_created_again(old, engine, topic_name):
    topics.delete(old.bootstrap_servers, topic_name)
    topics.create(old.bootstrap_servers, topic_name, is_empty=True)
    write(old, topic_name, 25, seed=1)
    engine.run("failover", "link", "--yes")
    wait_until(
        lambda: engine.mirror(topic_name).former_source.unacknowledged_records == 25, "the records to be counted"
    )
    engine.run("mirror", "acknowledge", topic_name, "--yes")
    wait_until(lambda: not engine.mirror(topic_name).former_source.unacknowledged_records, "the acknowledgement")


@pytest.mark.nightly(but="attach")
@pytest.mark.parametrize("how", ["attach", "adopt"])
def test_a_topic_that_begins_to_follow_keeps_what_its_source_has_deleted(
    old, new, engine, start_engine, topic_name, how
):
    name, before = topic_name, in_topic(new, topic_name)
    engine.delete_mirror(name, keep=True)
    start = min(record.offset for record in before) + 2
    topics.delete_records(old.bootstrap_servers, name, {0: start})
    if how == "adopt":
        engine.stop()
        engine = start_engine()
        engine.create_link("link", old.bootstrap_servers)
    engine.run("mirror", "create", name, "--link", "link", *["--adopt"] * (how == "adopt"))
    wait_until(lambda: topics.log_starts(new.bootstrap_servers, name) == {0: start}, "the mirror to follow its source")
    assert set_aside.aside(engine, new, name) == before - in_topic(old, name) != set()


@pytest.mark.nightly
def test_records_whose_retention_has_ended_are_not_set_aside(old, new, start_engine, topic_name):
    name, now = topic_name, int(time.time() * 1000)
    topics.create(old.bootstrap_servers, name, config={"retention.ms": str(DAY_MS)}, is_empty=True)
    times = [now - 3 * DAY_MS] * 5 + [now] * 5
    produce.write(old.bootstrap_servers, name, [Record(b"k", b"v", timestamp=at) for at in times])
    engine = linked(old, start_engine(), name, [name])
    engine.delete_mirror(name, keep=True)
    topics.delete_records(old.bootstrap_servers, name, {0: 7})
    engine.create_mirror("link", name)
    wait_until(lambda: topics.log_starts(new.bootstrap_servers, name) == {0: 7}, "the mirror to follow its source")
    assert sorted(record.offset for record in set_aside.aside(engine, new, name)) == [5, 6]


def test_a_default_of_the_cluster_does_not_shorten_the_retention_at_a_failover(old, new, start_engine, topic_name):
    names = {f"{topic_name}-long": 30 * DAY_MS, f"{topic_name}-short": 6 * DAY_MS}
    for name, retention in names.items():
        topics.create(old.bootstrap_servers, name, config={"retention.ms": str(retention)}, is_empty=True)
    sync = v1.TopicConfigSync(include=["segment.ms"])
    engine = linked(old, start_engine(), topic_name, list(names), topic_config_sync=sync)
    engine.run("failover", "link", "--yes")
    wanted = [str(30 * DAY_MS), str(7 * DAY_MS)]
    wait_until(
        lambda: [topics.settings(new.bootstrap_servers, name)["retention.ms"] for name in names] == wanted,
        "the longer of the source's retention and the default",
    )


@pytest.mark.nightly
def test_a_rebuild_does_not_lose_what_its_preview_has_promised_to_set_aside(
    old, secured_clusters, start_engine, topic_name, monkeypatch, capsys
):
    (_, local), state_topic, name = secured_clusters, f"_state-{topic_name}", topic_name
    granted = rights.local(name, state_topic)
    rights.grant(local.bootstrap_servers, "alice", granted)
    settings = ways.plain_text("alice", "s").settings()
    engine = start_engine(local.sasl_bootstrap_servers, state_topic=state_topic, settings=settings)
    linked(old, engine, name, [name])
    write(local, name, 3, seed=1)
    wait_for_state(engine, [name], "FAILED")
    before = in_topic(local, name)

    def revoke(_, preview):
        for right in (right for right in granted if right[1].endswith("-set-aside")):
            rights.take_away(local.bootstrap_servers, "alice", right)
        return "They are set aside: " in preview

    monkeypatch.setattr(commands, "is_confirmed", revoke)
    assert main.main(["mirror", "rebuild", name, "--engine", engine.endpoint]) == 1
    assert ("cannot be set aside" in capsys.readouterr().err, in_topic(local, name)) == (True, before)


def test_without_the_permission_a_confirmation_deletes_nothing(old, secured_clusters, start_engine, topic_name):
    (_, local), state_topic, name = secured_clusters, f"_state-{topic_name}", topic_name
    needed = rights.local(name, state_topic)
    withheld = [right for right in needed if right[1].endswith("-set-aside")]
    rights.grant(local.bootstrap_servers, "alice", [right for right in needed if right not in withheld])
    settings = ways.plain_text("alice", "s").settings()
    engine = start_engine(local.sasl_bootstrap_servers, state_topic=state_topic, settings=settings)
    linked(old, engine, name, [name], mode=BOTH_WAYS)
    lacking = f'the engine lacks CREATE, WRITE, READ, DESCRIBE_CONFIGS on the local topic "{state_topic}-set-aside"'
    assert lacking in engine.run("link", "readiness", "link", code=2).stdout
    engine.run("failover", "link", "--yes")
    write(old, name, 3, seed=1)
    before = in_topic(old, name)

    with refused("CANNOT_SET_ASIDE"):
        engine.restore(name)
    assert (engine.state(name), in_topic(old, name)) == ("STOPPED", before)
    for command in (("mirror", "truncate-and-restore", name), ("failback", "link")):
        shown = engine.run(*command, "--yes", code=1).stderr
        assert (lacking in shown, "--discard" in shown) == (True, True), shown
        assert (engine.state(name), in_topic(old, name)) == ("STOPPED", before)
    wait_until(lambda: lacking in " ".join(engine.run("status", code=None).stdout.split()), "status to say why")

    rights.grant(local.bootstrap_servers, "alice", withheld)
    wait_until(lambda: sets_of(engine), "the engine to go on by itself")
    engine.run("failback", "link", "--yes", "--ignore-transactions")
    assert set_aside.aside(engine, local, name) == before - in_topic(old, name) != set()


@pytest.mark.nightly
def test_users_who_could_read_too_much_in_the_sets_are_named(old, secured_clusters, start_engine, topic_name):
    (_, local), name = secured_clusters, topic_name
    here = local.bootstrap_servers
    engine = linked(old, start_engine(here), name, [name], mode=BOTH_WAYS)
    acls = [rights.acl("*", f"User:{user}") for user in ("reports", "audit")]
    acls.append(rights.acl(name, "User:reports", permission=AclPermissionType.DENY))
    rights.create(here, *acls)
    try:
        warning = 'which gets records of topics that they may not read: "User:reports". Deny'
        assert warning in " ".join(engine.run("link", "check", "link", code=None).stdout.split())
        engine.run("failover", "link", "--yes")
        write(old, name, 3, seed=1)
        assert warning in " ".join(
            "".join(vars(engine.run("failback", "link", "--dry-run", "--verbose")).values()).split()
        )
    finally:
        for acl in acls:
            rights.delete(here, acl)


@pytest.mark.parametrize(("block", "passing"), [(BLOCK, True), (FINAL_BLOCK, False)], ids=["reverse", "deletion"])
def test_the_block_before_a_deletion_stops_the_smallest_record(old, topic_name, block, passing):
    servers = old.bootstrap_servers
    topics.create(servers, topic_name, is_empty=True)
    open_one = transactional(old, topic_name)
    open_one.begin_transaction()
    open_one.produce(topic_name, b"before the block")
    open_one.flush()
    topics.alter(servers, topic_name, block)
    wait_until(lambda: block.items() <= topics.settings(servers, topic_name).items(), "the block")

    def passes(value):
        errors = []
        producer = Producer({"bootstrap.servers": servers, "retries": 0, "log_level": 0})
        producer.produce(topic_name, value, on_delivery=lambda error, _: errors.append(error))
        producer.flush(30)
        return errors[0] is None

    wait_until(lambda: not passes(b"x" * 100), "the leader to apply the block")
    assert passes(b"") == passing
    open_one.commit_transaction(30)


@pytest.mark.nightly(but="restore")
@pytest.mark.parametrize("way", ["restore", "restore with a tail", "attach"])
def test_a_compacted_topic_is_no_copy_of_one_that_is_not(old, new, start_engine, topic_name, way):
    name = topic_name
    topics.create(old.bootstrap_servers, name, config={"retention.ms": "-1"}, is_empty=True)
    engine = linked(old, start_engine(), name, [name], mode=BOTH_WAYS)
    if way == "attach":
        engine.delete_mirror(name, keep=True)
        own, other = new, old
    else:
        engine.run("failover", "link", "--yes")
        own, other = old, new
    if way == "restore with a tail":
        write(own, name, 1, seed=1)
    before = in_topic(own, name)
    topics.alter(other.bootstrap_servers, name, {"cleanup.policy": "compact"})
    wait_until(lambda: topics.settings(other.bootstrap_servers, name)["cleanup.policy"] == "compact", "the policy")
    if way == "attach":
        engine.create_mirror("link", name)
    else:
        assert f"has {len(before)} records" in engine.run("mirror", "truncate-and-restore", name, "--yes").stderr
    wait_for_state(engine, [name], "ACTIVE")
    assert set_aside.aside(engine, new, name) == before


def test_a_repair_keeps_what_the_source_has_deleted_since_the_failure(old, new, engine, topic_name):
    name = topic_name
    write(new, name, 3, seed=1)
    wait_for_state(engine, [name], "FAILED")
    topics.delete_records(old.bootstrap_servers, name, {0: 60})
    before = in_topic(new, name) - in_topic(old, name)
    assert f"has {len(before)} records" in engine.run("mirror", "repair", name, "--differences", "keep", "--yes").stderr
    wait_until(lambda: topics.log_starts(new.bootstrap_servers, name)[0] == 60, "the mirror to follow its source")
    assert set_aside.aside(engine, new, name) == before


@pytest.mark.nightly
def test_a_range_is_set_aside_again_if_another_client_deletes_from_its_set(old, new, engine, topic_name, tmp_path):
    name = topic_name
    engine.run("failover", "link", "--yes")
    write(new, name, 10, seed=1)
    before = in_topic(new, name) - in_topic(old, name)
    engine.run("failover", "link", "--undo", "--differences", "keep", "--yes")
    (first,) = sets_of(engine)
    topics.delete_records(new.bootstrap_servers, set_aside.topic_of(engine), {0: 4})
    saving = ["set-aside", "save", "link", str(tmp_path), "--set", first["id"]]
    assert "4 records could not be saved" in engine.run(*saving, code=1).stderr
    wait_until(lambda: set_aside.aside(engine, new, name) == before, "a new set")
    wait_until(lambda: "was partly deleted" in engine.run("events").stdout, "the event")


@pytest.mark.nightly(but="failback-refuse|repair-recopy")
@pytest.mark.parametrize(
    "case",
    [f"{verb}-{choice}" for verb in ("failback", "undo", "repair") for choice in ("refuse", "keep", "trim", "recopy")],
)
def test_each_choice_for_a_topic_that_differs(old, new, engine, topic_name, case):
    (verb, choice), name = case.split("-"), topic_name
    own, other = (old, new) if verb == "failback" else (new, old)
    command = {"failback": ("failback", "link"), "undo": ("failover", "link", "--undo")}.get(
        verb, ("mirror", "repair", name)
    )
    if verb != "repair":
        engine.run("failover", "link", "--yes")
    write(own, name, 3, seed=1)
    if verb == "repair":
        wait_for_state(engine, [name], "FAILED")
    write(other, name, 10, seed=2)
    before, theirs = in_topic(own, name), in_topic(other, name)
    topic_id = topics.topic_id(own.bootstrap_servers, name)

    engine.run(*command, "--yes", "--differences", choice, code=int(choice == "refuse"))
    tail = before - theirs
    behind = {record for record in theirs if record.offset >= RECORDS + 3}
    expected = {"refuse": before, "keep": before | behind, "trim": behind, "recopy": theirs}[choice]
    wait_until(lambda: in_topic(own, name) == expected, "the records")
    assert (topics.topic_id(own.bootstrap_servers, name) != topic_id) == (choice == "recopy")
    if choice != "refuse":
        assert tail <= set_aside.aside(engine, new, name)
    elif verb == "undo":  # The active topic has them.
        assert not tail & set_aside.aside(engine, new, name)
    else:
        wait_until(lambda: tail <= set_aside.aside(engine, new, name), "the engine to set them aside by itself")


@pytest.mark.nightly
def test_kafka_rest_deletes_only_five_topics_at_once_and_survives_its_leader(old, new, start_engine, topic_name):
    names = [f"{topic_name}-{number}" for number in range(8)]
    engine = linked(old, start_engine(), topic_name, names, mode=BOTH_WAYS)
    engine.run("failover", "link", "--yes")
    for name in names:
        write(old, name, 1, seed=1)
        produce.write(new.bootstrap_servers, name, produce.random_bytes(2000))
    ids = {name: topics.topic_id(old.bootstrap_servers, name) for name in names}
    engine.run("link", "update", "link", "--config", "cluster.link.io.max.bytes.per.second=100000")

    def deleted():
        return [name for name in names if topics.topic_id(old.bootstrap_servers, name) != ids[name]]

    route = "POST /links/link/mirrors:truncate-and-restore"
    results = Rest(engine.http_address, old.cluster_id).ok(route, {"mirror_topic_names": names})["data"]
    assert not any(result["error_code"] for result in results)
    wait_until(lambda: len(deleted()) >= 5, "five deletions")
    engine.kill()
    engine.start()
    wait_until(lambda: sum("turn" in engine.mirror(name).state_detail for name in names) == 3, "three that wait")
    assert len(deleted()) == 5
    engine.run("link", "update", "link", "--config", "cluster.link.io.max.bytes.per.second=0")
    wait_for_state(engine, names, "ACTIVE")
    assert all(in_topic(old, name) == in_topic(new, name) for name in names)


@pytest.mark.nightly
def test_a_refused_failback_does_not_change_the_link(old, start_engine, topic_name):
    engine = linked(old, start_engine(), topic_name, [topic_name])
    engine.run("failover", "link", "--yes")
    write(old, topic_name, 3, seed=1)
    for option in ("--dry-run", "--yes"):
        assert (
            "differs from its source"
            in engine.run("failback", "link", "--differences", "refuse", option, "--verbose", code=1).stderr
        )
    assert as_json(engine, "link", "describe", "link")["mode"].endswith("DESTINATION")
