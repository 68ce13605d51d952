"""A declared drill leaves production alone, and ends exact."""

import time

import pytest

from clusterlink_proto import v1
from tests.support import groups, topics
from tests.support.cutover import RECORDS, add_records, as_json, linked, wait_for_detail, wait_for_state
from tests.support.produce import Writer
from tests.support.set_aside import in_topic
from tests.support.waiting import wait_until


@pytest.fixture
def names(topic_name):
    return f"{topic_name}-tested", f"{topic_name}-untouched"


def _status(engine, code):
    return " ".join(engine.run("status", code=code).stdout.split())


@pytest.mark.nightly(but="1")
@pytest.mark.parametrize("rounds", [1, 3])
def test_a_drill_with_test_traffic_ends_exact(
    source_cluster, destination_cluster, start_engine, topic_name, names, rounds
):
    east, west = source_cluster, destination_cluster
    tested, untouched = names
    engine = linked(east, start_engine(), topic_name, names)
    group = f"{topic_name}-billing"
    testers, reader = f"{topic_name}-testers", f"reader-of-{topic_name}"
    for name in names:
        groups.commit(east.bootstrap_servers, group, name, {0: 5})
        groups.commit(west.bootstrap_servers, reader, name, {0: 50})
    wait_until(lambda: len(groups.offsets(west.bootstrap_servers, group)) == 2, "the copied offsets")
    engine.run("link", "pause", "link")
    assert "link resume link" in engine.run("failover", "link", "--drill", "--yes", code=1).stderr
    engine.run("link", "resume", "link")
    engine.run("link", "update", "link", "--config", "consumer.offset.sync.ms=300000")
    untouched_id = topics.topic_id(west.bootstrap_servers, untouched)
    for number in range(rounds):
        production = [Writer(east.bootstrap_servers, name, 1, b"%d-%%d" % number) for name in names]
        try:
            assert "The drill has begun for 2 topics." in engine.run("failover", "link", "--drill", "--yes").stdout
            add_records(west, tested, 7)
            for name in names:
                groups.MovingGroup(group, name, 1).read(west.bootstrap_servers)
                groups.commit(west.bootstrap_servers, testers, name, {0: 60})
                groups.commit(east.bootstrap_servers, group, name, {0: 6 + number})
            wait_until(lambda: "again:" in _status(engine, 1), "the cost of the undo")
            status = _status(engine, 1)
            assert status.startswith("link: DRILL since ")
            assert f"Test data 7 records of {tested}. The undo deletes that topic" in status
            assert status.endswith("clusterlink failover link --undo")
            assert "is in a drill" in engine.run("failback", "link", "--yes", code=1).stderr
            undone = engine.run("failover", "link", "--undo", "--yes")
            assert groups.offsets(west.bootstrap_servers, group) == {(name, 0): 6 + number for name in names}
            assert groups.offsets(west.bootstrap_servers, reader) == {(name, 0): 50 for name in names}
            assert groups.offsets(west.bootstrap_servers, testers) == {}
            assert (undone.stdout, f"Deletes        {tested}" in undone.stderr) == (
                "Undone: the link mirrors 2 topics again.\n",
                True,
            )
        finally:
            for writer in production:
                writer.stop()
        assert not any(writer.refused for writer in production)
        for name in names:
            engine.wait_until_caught_up(name, east)
        engine.run("verify", "link")
        wait_until(lambda: _status(engine, 0).startswith("Everything is healthy."), "a healthy link")
        assert "Set aside" not in _status(engine, 0)
    assert topics.topic_id(west.bootstrap_servers, untouched) == untouched_id
    assert "DATA_LOSS" not in engine.run("events").stdout


@pytest.mark.nightly
def test_a_drill_becomes_real(start_cluster, destination_cluster, start_engine, topic_name, names):
    east, west = start_cluster(), destination_cluster
    tested, untouched = names
    engine = linked(east, start_engine(), topic_name, names, mode=v1.LINK_MODE_BIDIRECTIONAL)
    group = f"{topic_name}-billing"
    groups.commit(east.bootstrap_servers, group, tested, {0: 5})
    wait_until(lambda: groups.offsets(west.bootstrap_servers, group), "the copied offset")
    engine.run("failover", "link", "--drill", "--yes")
    engine.kill()
    engine.start()
    add_records(west, tested, 7)
    groups.commit(west.bootstrap_servers, group, tested, {0: RECORDS})
    add_records(east, untouched, 11)
    acknowledged = {each.value for each in in_topic(east, untouched)}
    written_at = time.time()
    wait_until(lambda: engine.mirror(untouched).former_source.as_of.ToSeconds() > written_at, "the new log ends")
    east.nodes[0].kill()
    wait_until(lambda: "SOURCE DOWN" in _status(engine, 1), "the outage")
    assert "Not copied about 11 records" in _status(engine, 1)

    question = " ".join(engine.run("failover", "link", "--yes").stderr.split())
    assert f"have test records, which applications will get like real ones: {tested} (7)." in question
    assert groups.offsets(west.bootstrap_servers, group) == {(tested, 0): 5}
    assert "Left behind about 11 records" in question
    assert as_json(engine, "status", code=1)["links"][0]["recovery"]["stage"] == "FAILED_OVER"
    east.nodes[0].start()
    wait_until(lambda: engine.status().links[0].disaster.is_source_up, "the return of the source")
    assert "newer than the failover" not in engine.run("failback", "link", "--yes").stderr
    engine.run("replay", "link", "--yes")
    assert {each.value for each in in_topic(east, untouched)} == acknowledged


def _chain(east, west, start_engine, name):
    """Return the engines of the middle and of the end of a chain. The end is the first cluster again, with a prefix."""
    middle = linked(east, start_engine(), name, [name])
    end = start_engine(east.bootstrap_servers)
    selected = [v1.Filter(name=name, pattern_type="PREFIXED")]
    sync = v1.ConsumerOffsetSync(enable=True, interval_ms=1000, group_filters=selected, group_prefix=True)
    end.create_link("link", west.bootstrap_servers, topic_prefix="end.", consumer_offset_sync=sync)
    end.create_mirror("link", name)
    groups.commit(east.bootstrap_servers, f"{name}-billing", name, {0: 5})
    wait_until(lambda: groups.offsets(east.bootstrap_servers, f"end.{name}-billing"), "the offset at the end")
    return middle, end


@pytest.mark.nightly(but="undo")
@pytest.mark.parametrize("ending", ["undo", "real"])
def test_a_link_further_down_waits_for_the_end_of_a_drill(
    source_cluster, destination_cluster, start_engine, topic_name, ending
):
    east, west, name, copy = source_cluster, destination_cluster, topic_name, f"end.{topic_name}"
    middle, end = _chain(east, west, start_engine, name)
    billing, before, copy_id = f"{name}-billing", in_topic(east, name), topics.topic_id(east.bootstrap_servers, copy)
    middle.run("failover", "link", "--drill", "--yes")
    add_records(west, name, 7)
    groups.commit(west.bootstrap_servers, billing, name, {0: RECORDS})
    add_records(east, name, 30)
    wait_until(lambda: end.mirror(copy).problem.code == "SOURCE_IN_DRILL", "the end of the chain to stop")
    end.kill()
    end.start()
    wait_until(lambda: "test data of a drill" in _status(end, 1), "its reason")
    assert "SOURCE_IN_DRILL" in end.run("link", "readiness", "link", code=1).stdout
    assert in_topic(east, copy) == before
    assert groups.offsets(east.bootstrap_servers, f"end.{billing}") == {(copy, 0): 5}

    if ending == "undo":
        middle.run("failover", "link", "--undo", "--yes")
    else:
        with groups.member(west.bootstrap_servers, billing, name):
            middle.failover(name)
            wait_for_detail(middle, name, "Stop its consumers")
            middle.kill()
        middle.start()
        wait_for_state(middle, [name], "STOPPED")
    assert groups.offsets(west.bootstrap_servers, billing) == {(name, 0): 5}
    wait_until(lambda: in_topic(east, copy) == in_topic(west, name), "the end of the chain to go on")
    assert (in_topic(west, name) == in_topic(east, name)) is (ending == "undo")
    assert topics.topic_id(east.bootstrap_servers, copy) == copy_id
    assert groups.offsets(east.bootstrap_servers, f"end.{billing}") == {(copy, 0): 5}
    wait_for_state(end, [copy], "ACTIVE")
    assert "FAILURE" not in end.run("events").stdout


@pytest.mark.nightly
def test_a_messy_drill_ends_exact(source_cluster, destination_cluster, start_engine, topic_name):
    """Production deletes a topic, a test application deletes records, and one topic is really failed over."""
    east, west = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    deleted, purged, real = names = [f"{topic_name}-{end}" for end in ("deleted", "purged", "real")]
    engine = linked(source_cluster, start_engine(), topic_name, names)
    engine.run("failover", "link", "--drill", "--yes")
    topics.delete(east, deleted)
    topics.delete_records(west, purged, {0: RECORDS - 1})
    wait_until(lambda: _status(engine, 1).endswith(f"clusterlink mirror delete {deleted}"), "the advice")
    engine.run("mirror", "delete", deleted, "--yes")
    engine.run("mirror", "failover", real, "--yes")
    add_records(destination_cluster, real, 3)
    before = in_topic(destination_cluster, real)

    wait_until(lambda: "clusterlink failover link --undo --drill" in _status(engine, 1), "the advice")
    for _ in range(2):
        engine.run("failover", "link", "--undo", "--drill", "--yes")
    assert (engine.state(real), in_topic(destination_cluster, real)) == ("STOPPED", before)
    engine.wait_until_caught_up(purged, source_cluster)
    assert in_topic(destination_cluster, purged) == in_topic(source_cluster, purged)


@pytest.mark.nightly
def test_no_drill_begins_while_the_source_is_down(start_cluster, start_engine, topic_name):
    east = start_cluster()
    engine = linked(east, start_engine(), topic_name, [topic_name])
    east.nodes[0].kill()
    wait_until(lambda: "refused" in engine.status().links[0].disaster.cause, "the outage")
    assert "fail over without a drill" in engine.run("failover", "link", "--drill", "--yes", code=1).stderr
    assert engine.state(topic_name) != "STOPPED"
