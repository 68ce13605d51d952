"""Each acknowledged record that the active topic lacks is set aside at once, and replayed once, whatever the cause."""

from collections import Counter

import pytest

from clusterlink_proto import v1
from tests.support import cutover, groups, produce, set_aside, topics
from tests.support.cutover import RECORDS, as_json, linked, logged_errors, offset_errors, wait_for_state
from tests.support.produce import Record
from tests.support.set_aside import in_topic
from tests.support.waiting import wait_until


@pytest.fixture
def old(source_cluster):
    return source_cluster


@pytest.fixture
def new(destination_cluster):
    return destination_cluster


@pytest.fixture
def engine(old, start_engine, topic_name):
    yield (engine := linked(old, start_engine(), topic_name, [topic_name], mode=v1.LINK_MODE_BIDIRECTIONAL))
    assert all("FAILED FOREIGN_WRITE" in line for line in logged_errors(engine))


def write(cluster, name, *values):
    """Write records whose values begin with their keys."""
    produce.write(cluster.bootstrap_servers, name, [Record(value[:1].encode(), value.encode()) for value in values])


def written(cluster, name):
    """Count the values of `write` in a topic."""
    return Counter(each.value.decode() for each in in_topic(cluster, name) if each.value[:1] == each.key)


def waiting(engine):
    parts = (part for each in as_json(engine, "set-aside", "list").get("sets", []) for part in each["parts"])
    return sum(part["records"] for part in parts if part["status"] == "REPLAYABLE")


def wait_for(engine, records):
    wait_until(lambda: waiting(engine) == records, f"{records} records to be replayable")


def follow_the_advice(engine):
    (problem,) = (each for each in as_json(engine, "status", code=1)["problems"] if each["code"] == "RECORDS_WAITING")
    return engine.run(*problem["actions"][0]["command"].split()[1:], "--yes").stdout


def wait_until_healthy(engine):
    wait_until(lambda: not engine.status().problem_count, "a healthy status")


def test_a_tail_outlives_its_source_and_needs_no_failback(old, new, engine, topic_name):
    name = topic_name
    engine.run("failover", "link", "--yes")
    write(old, name, "a1", "b1")
    write(new, name, "c1")
    wait_for(engine, 2)
    topics.delete_records(old.bootstrap_servers, name, {0: RECORDS + 2})
    assert topics.settings(new.bootstrap_servers, set_aside.topic_of(engine))["retention.ms"] == "-1"
    assert "Replayed 2 records." in follow_the_advice(engine)
    wait_until(lambda: "unchanged" in engine.run("mirror", "acknowledge", name, "--dry-run").stdout, "a settled tail")
    write(old, name, "d1")
    wait_for(engine, 1)
    engine.run("failback", "link", "--yes")
    assert "Replayed 1 record." in follow_the_advice(engine)
    wait_until_healthy(engine)
    assert written(old, name) == Counter(["a1", "b1", "c1", "d1"])


@pytest.mark.change
def test_a_producer_is_forgotten_after_a_promote(old, new, start_engine, topic_name):
    name = f"east.{topic_name}"
    topics.create(old.bootstrap_servers, topic_name)
    engine = start_engine()
    engine.create_link("link", old.bootstrap_servers, topic_prefix="east.")
    engine.create_mirror("link", topic_name)
    wait_for_state(engine, [name], "ACTIVE")
    engine.run("mirror", "promote", name, "--yes")
    write(old, topic_name, "a1", "b1")
    wait_for(engine, 2)
    engine.kill()
    engine.start()
    follow_the_advice(engine)
    wait_until_healthy(engine)

    write(old, topic_name, "dropped")
    wait_for(engine, 1)
    engine.run("set-aside", "drop", "link", "--all", "--yes")
    write(old, topic_name, "c1")
    wait_for(engine, 1)
    follow_the_advice(engine)
    wait_until_healthy(engine)
    assert [each.value for each in set_aside.replayed(new, name)] == [b"a1", b"b1", b"c1"]


@pytest.mark.nightly(but="replay-rebuild|replay-failover")
@pytest.mark.change
@pytest.mark.parametrize("order", ["replay-rebuild", "rebuild-replay", "replay-failover", "failover-replay"])
def test_a_write_to_a_mirror_reaches_production_once(old, new, engine, topic_name, order):
    name = topic_name
    write(new, name, "stray1", "stray2")
    write(old, name, "a1", "b1", "c1")
    wait_for_state(engine, [name], "FAILED")
    wait_for(engine, 2)
    if order.startswith("replay"):
        assert "Replayed 2 records." in follow_the_advice(engine)
    if "rebuild" in order:
        engine.run("mirror", "rebuild", name, "--yes")
    else:
        engine.run("failover", "link", "--yes")
        engine.run("failback", "link", "--yes")
    if waiting(engine):
        follow_the_advice(engine)
    wait_until_healthy(engine)
    assert written(old, name) == Counter(["stray1", "stray2", "a1", "b1", "c1"])


@pytest.mark.change
def test_an_undo_after_a_replay_doubles_nothing(old, new, engine, topic_name):
    name = topic_name
    engine.run("failover", "link", "--yes")
    write(old, name, "a1", "b1")
    write(new, name, "c1")
    wait_for(engine, 2)
    follow_the_advice(engine)
    engine.run("failover", "link", "--undo", "--yes")
    assert "Replayed 1 record." in follow_the_advice(engine)
    wait_until_healthy(engine)
    assert written(old, name) == Counter(["a1", "b1", "c1"])


@pytest.mark.change
def test_a_failover_offers_the_source_side_of_a_kept_range(old, new, engine, topic_name):
    name = topic_name
    write(new, name, "stray1", "stray2")
    wait_for_state(engine, [name], "FAILED")
    engine.run("mirror", "repair", name, "--differences", "keep", "--yes")
    write(old, name, "a1", "b1", "c1")
    wait_until(lambda: len(set_aside.aside(engine, new, name)) == 4 and "c1" in written(new, name), "both sides")
    engine.run("failover", "link", "--yes")
    wait_for(engine, 2)
    follow_the_advice(engine)
    assert [each.value for each in set_aside.replayed(new, name)] == [b"a1", b"b1"]


@pytest.mark.change
def test_a_compacted_topic_gets_the_newest_values_and_its_configs_back(old, new, start_engine, topic_name):
    name = topic_name
    topics.create(old.bootstrap_servers, name, config={"cleanup.policy": "compact"}, is_empty=True)
    engine = start_engine()
    engine.create_link("link", old.bootstrap_servers)
    engine.create_mirror("link", name)
    wait_for_state(engine, [name], "ACTIVE")
    engine.run("failover", "link", "--yes")
    own = topics.own_settings(new.bootstrap_servers, name)
    write(old, name, "a1", "a2", "b1")
    write(new, name, "b2")
    wait_for(engine, 3)
    printed = " ".join(follow_the_advice(engine).split())
    assert "Replayed 1 record. Left out 2 records whose keys have newer values" in printed
    write(old, name, "a3")
    wait_for(engine, 1)
    follow_the_advice(engine)
    assert [each.value for each in sorted(in_topic(new, name))] == [b"b2", b"a2", b"a3"]
    wait_until(lambda: topics.own_settings(new.bootstrap_servers, name) == own, "the owner's configs")


@pytest.mark.change
def test_status_says_when_the_bound_is_reached(old, new, start_engine, topic_name):
    name = topic_name
    engine = linked(old, start_engine(settings={"set_aside": {"max_bytes": 2000}}), name, [name])
    engine.run("failover", "link", "--yes")
    produce.write(old.bootstrap_servers, name, produce.random_bytes(5))
    wait_for(engine, 5)
    write(old, name, "a1")
    wait_until(lambda: "set_aside.max_bytes" in engine.run("status", code=1).stdout, "the bound to be named")
    assert "Replayed 5 records." in follow_the_advice(engine)
    wait_for(engine, 1)


@pytest.mark.nightly(but="recopy")
@pytest.mark.change
@pytest.mark.parametrize("choice", ["recopy", "keep", "trim"])
def test_the_records_of_a_drill_are_not_owed_and_have_their_own_file(new, engine, topic_name, tmp_path, choice):
    engine.run("failover", "link", "--drill", "--yes")
    write(new, topic_name, "test1")
    engine.run("failover", "link", "--undo", "--differences", choice, "--yes")
    assert "1 test record" in engine.run("set-aside", "save", "link", str(tmp_path)).stderr
    assert ([path.name for path in tmp_path.iterdir()], waiting(engine)) == ([f"{topic_name}~drill.jsonl"], 0)


@pytest.mark.change
def test_a_topic_that_both_sites_have_created_returns_with_all_records(old, new, start_engine, topic_name):
    twin = f"{topic_name}-twin"
    topics.create(old.bootstrap_servers, topic_name, is_empty=True)
    engine = start_engine()
    engine.run(
        "link",
        "create",
        "link",
        "--remote-bootstrap-server",
        old.bootstrap_servers,
        "--include-topics",
        f"{topic_name}*",
    )
    wait_until(lambda: engine.status().links[0].mirror_topics == {"ACTIVE": 1}, "the mirror topic")
    engine.run("link", "pause", "link")
    engine.run("failover", "link", "--yes")
    for cluster, value in ((old, "a1"), (new, "b1")):
        topics.create(cluster.bootstrap_servers, twin, is_empty=True)
        write(cluster, twin, value)
    engine.run("failback", "link", "--yes")
    follow_the_advice(engine)
    wait_until_healthy(engine)
    assert written(old, twin) == Counter(["a1", "b1"])


@pytest.mark.change
def test_a_failback_returns_new_records_at_offsets_that_the_old_source_has_deleted(old, new, engine, topic_name):
    name = topic_name
    engine.run("failover", "link", "--yes")
    write(old, name, "a1", "b1")
    write(new, name, "c1", "d1")
    wait_for(engine, 2)
    topics.delete_records(old.bootstrap_servers, name, {0: RECORDS + 2})
    engine.run("failback", "link", "--yes")
    follow_the_advice(engine)
    assert written(old, name) == Counter(["a1", "b1", "c1", "d1"])


@pytest.mark.change
def test_an_acknowledgement_does_not_cover_the_topic_that_replaces_the_old_source(old, engine, topic_name):
    name = topic_name
    engine.run("failover", "link", "--yes")
    write(old, name, "a1", "b1")
    wait_for(engine, 2)
    engine.run("mirror", "acknowledge", name, "--yes")
    wait_until_healthy(engine)
    engine.run("replay", "link", "--yes")
    topics.delete(old.bootstrap_servers, name)
    topics.create(old.bootstrap_servers, name, is_empty=True)
    write(old, name, "c1")
    wait_for(engine, 1)
    assert "Replayed 1 record." in follow_the_advice(engine)


@pytest.mark.change
def test_offsets_wait_for_the_records_of_a_topic_that_was_failed_over_alone(old, new, start_engine, topic_name):
    inbox, output = f"{topic_name}-in", f"{topic_name}-out"
    engine = linked(old, start_engine(), topic_name, [inbox, output])
    engine.run("mirror", "failover", output, "--yes")
    write(old, output, "a1")
    groups.commit(old.bootstrap_servers, topic_name, inbox, {0: 7})
    wait_for(engine, 1)
    engine.run("mirror", "acknowledge", output, "--yes")
    groups.commit(old.bootstrap_servers, topic_name, inbox, {0: 8})
    wait_until(lambda: "OUTPUT_LEFT_BEHIND" in offset_errors(engine), "the offsets to wait")
    assert groups.committed(new.bootstrap_servers, topic_name, inbox, 1).get(0) not in (7, 8)
    engine.run("replay", "link", "--yes")
    wait_until(lambda: groups.committed(new.bootstrap_servers, topic_name, inbox, 1) == {0: 8}, "the offsets")


@pytest.mark.nightly(but="undo")
@pytest.mark.change
@pytest.mark.parametrize("cause", ["undo", "promote"])
def test_a_compacted_topic_gets_a_lost_value_that_is_newer_than_its_own(old, new, start_engine, topic_name, cause):
    name = topic_name
    topics.create(old.bootstrap_servers, name, config={"cleanup.policy": "compact"}, is_empty=True)
    write(old, name, "z0")
    engine = start_engine()
    engine.create_link("link", old.bootstrap_servers)
    engine.create_mirror("link", name)
    engine.wait_until_caught_up(name, old)
    active, other = (old, new) if cause == "undo" else (new, old)
    engine.run("mirror", "failover" if cause == "undo" else "promote", name, "--yes")
    write(active, name, "k1")
    write(other, name, "k2")
    if cause == "undo":
        engine.run("failover", "link", "--undo", "--yes")
    wait_for(engine, 1)
    assert "Replayed 1 record." in follow_the_advice(engine)
    assert [each.value for each in sorted(in_topic(active, name))] == [b"z0", b"k1", b"k2"]


@pytest.mark.change
def test_a_mirror_topic_whose_records_wait_is_not_deleted_without_a_question(old, engine, topic_name):
    engine.run("failover", "link", "--yes")
    write(old, topic_name, "a1")
    wait_for(engine, 1)
    refused = engine.run("mirror", "delete", topic_name, code=2)
    assert "First: clusterlink replay link" in " ".join(refused.stderr.split())
    follow_the_advice(engine)
    engine.run("mirror", "delete", topic_name)


@pytest.mark.change
def test_a_write_to_a_paused_mirror_is_a_problem(old, new, engine, topic_name):
    engine.run("link", "pause", "link")
    write(new, topic_name, "stray1")
    wait_until(lambda: [each.code for each in engine.status().problems] == ["WRITTEN_IN_PAUSE"], "the problem")
    engine.run("link", "resume", "link")
    wait_for(engine, 1)
    follow_the_advice(engine)
    assert written(old, topic_name) == Counter(["stray1"])


@pytest.mark.nightly
def test_topics_share_the_bound(old, start_engine, topic_name):
    names = [f"{topic_name}-{number}" for number in range(4)]
    engine = linked(old, start_engine(settings={"set_aside": {"max_bytes": 8_000_000}}), topic_name, names)
    engine.run("failover", "link", "--yes")
    engine.stop()
    for name in names:
        produce.write(old.bootstrap_servers, name, produce.random_bytes(1000, size=10_000))
    engine.start()
    wait_until(lambda: "set_aside.max_bytes" in engine.run("status", code=None).stdout, "the bound to be named")
    assert 800 <= wait_until(lambda: waiting(engine), "the sets") < 1600


@pytest.mark.nightly
def test_replayed_records_do_not_count_against_the_bound(old, start_engine, topic_name):
    name = topic_name
    engine = linked(old, start_engine(settings={"set_aside": {"max_bytes": 100_000}}), name, [name])
    engine.run("failover", "link", "--yes")
    engine.stop()
    producer = cutover.transactional(old, name)
    producer.begin_transaction()
    producer.produce(name, b"waits")
    producer.commit_transaction(30)
    produce.write(old.bootstrap_servers, name, produce.random_bytes(20, size=10_000))
    engine.start()
    wait_until(lambda: "Replayed 20 records" in engine.run("replay", "link", "--yes", code=None).stdout, "the replay")
    write(old, name, "a1")
    wait_for(engine, 1)
