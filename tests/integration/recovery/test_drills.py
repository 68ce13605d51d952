"""A declared drill leaves production alone, and ends exact."""

import time

import pytest

from clusterlink_proto import v1
from tests.support import groups, topics
from tests.support.cutover import RECORDS, add_records, as_json, linked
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
    groups.commit(east.bootstrap_servers, group, tested, {0: 5})
    wait_until(lambda: groups.offsets(west.bootstrap_servers, group), "the copied offset")
    untouched_id = topics.topic_id(west.bootstrap_servers, untouched)
    for number in range(rounds):
        production = [Writer(east.bootstrap_servers, name, 1, b"%d-%%d" % number) for name in names]
        try:
            assert "The drill has begun for 2 topics." in engine.run("failover", "link", "--drill", "--yes").stdout
            add_records(west, tested, 7)
            groups.MovingGroup(group, tested, 1).read(west.bootstrap_servers)
            wait_until(lambda: "again:" in _status(engine, 1), "the cost of the undo")
            status = _status(engine, 1)
            assert status.startswith("link: DRILL since ")
            assert f"Test data 7 records of {tested}. The undo deletes that topic" in status
            assert status.endswith("clusterlink failover link --undo")
            assert "is in a drill" in engine.run("failback", "link", "--yes", code=1).stderr
            undone = engine.run("failover", "link", "--undo", "--yes")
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
        wait_until(lambda: groups.offsets(west.bootstrap_servers, group) == {(tested, 0): 5}, "production's offset")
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
    assert f"MAY SKIP RECORDS: {group}" in question
    assert "Left behind about 11 records" in question
    assert as_json(engine, "status", code=1)["links"][0]["recovery"]["stage"] == "FAILED_OVER"
    east.nodes[0].start()
    wait_until(lambda: engine.status().links[0].disaster.is_source_up, "the return of the source")
    assert "newer than the failover" not in engine.run("failback", "link", "--yes").stderr
    engine.run("replay", "link", "--yes")
    assert {each.value for each in in_topic(east, untouched)} == acknowledged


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
