"""The former source of a STOPPED mirror topic is watched for records that are not here."""

import pytest

from clusterlink_engine.lifecycle.status.former_sources import EVENT_STATE
from tests.support import cutover, produce, topics
from tests.support.cutover import add_records, as_json, linked, wait_for_state
from tests.support.waiting import wait_until


def _wait_for(engine, name, records, unacknowledged):
    def is_seen():
        found = engine.mirror(name).former_source
        return found.HasField("as_of") and (found.records, found.unacknowledged_records) == (records, unacknowledged)

    wait_until(is_seen, f"{records} records at the former source of {name}, {unacknowledged} unacknowledged")
    return engine.mirror(name).former_source


def test_a_split_brain_shows_while_the_link_is_paused(source_cluster, start_engine, topic_name):
    engine = linked(source_cluster, start_engine(), topic_name, [topic_name])
    assert "is not STOPPED" in engine.run("mirror", "acknowledge", topic_name, code=1).stderr
    engine.failover(topic_name)
    wait_for_state(engine, [topic_name], "STOPPED")
    engine.run("link", "pause", "link")
    add_records(source_cluster, topic_name, 7)
    assert _wait_for(engine, topic_name, 7, 7).HasField("since")
    assert "has 7 offsets that this topic lacks" in engine.run("mirror", "describe", topic_name).stdout
    metric = f'clusterlink_former_source_unacknowledged_offsets{{link="link",topic="{topic_name}"'
    assert [line.split()[-1] for line in engine.metrics().splitlines() if line.startswith(metric)] == ["7.0"]
    wait_until(lambda: EVENT_STATE in engine.run("events").stdout, "the event")
    engine.run("mirror", "acknowledge", topic_name, "--dry-run")
    _wait_for(engine, topic_name, 7, 7)
    assert "1 mirror topic acknowledged" in engine.run("mirror", "acknowledge", "--link", "link", "--all").stderr
    _wait_for(engine, topic_name, 7, 0)
    assert "unchanged" in engine.run("mirror", "acknowledge", topic_name).stdout
    assert not cutover.logged_errors(engine)


@pytest.mark.nightly
def test_an_acknowledgement_survives_a_crash_and_covers_no_later_records(source_cluster, start_engine, topic_name):
    source = source_cluster.bootstrap_servers
    engine = linked(source_cluster, start_engine(), topic_name, [topic_name])
    engine.promote(topic_name)
    wait_for_state(engine, [topic_name], "STOPPED")
    assert not _wait_for(engine, topic_name, 0, 0).growing
    add_records(source_cluster, topic_name, 5)
    assert _wait_for(engine, topic_name, 5, 5).growing
    (result,) = as_json(engine, "mirror", "acknowledge", topic_name)["results"]
    assert result["mirror_topic"]["former_source"]["unacknowledged_records"] == 0
    engine.kill()
    engine.start()
    _wait_for(engine, topic_name, 5, 0)
    topics.grow(source, topic_name, 2)
    wait_until(lambda: len(topics.leaders(source, topic_name)) == 2, "the new partition")
    produce.write(source, topic_name, produce.varied(6, 2))
    assert _wait_for(engine, topic_name, 11, 6).growing

    (broker,) = source_cluster.nodes
    broker.suspend()
    try:
        wait_until(lambda: engine.mirror(topic_name).former_source.error, "the reason")
        _wait_for(engine, topic_name, 11, 6)
    finally:
        broker.resume()

    topics.delete(source, topic_name)
    topics.create(source, topic_name, is_empty=True)
    add_records(source_cluster, topic_name, 200)
    _wait_for(engine, topic_name, 200, 200)  # The acknowledgement was for another topic.
    assert not cutover.logged_errors(engine)
