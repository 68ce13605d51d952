"""What a link does for consumer groups when its user has chosen nothing."""

import pytest

from tests.support import cutover, groups
from tests.support.clusters import DESTINATION
from tests.support.cutover import linked, offset_errors
from tests.support.waiting import wait_until


def test_a_promote_waits_for_a_group_that_was_rolled_back(
    source_cluster, destination_cluster, start_engine, topic_name
):
    here, there = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    engine = linked(source_cluster, start_engine(), topic_name, [topic_name])
    groups.commit(there, topic_name, topic_name, {0: 30})
    groups.commit(here, topic_name, topic_name, {0: 90})
    wait_until(lambda: "CONSUMER_GROUP_IN_USE_ERROR" in offset_errors(engine), "the report")
    preview = engine.run("mirror", "promote", topic_name, "--dry-run").stderr
    assert f"would repeat records: {topic_name} 60" in preview
    assert "yet" not in preview
    engine.run("mirror", "promote", topic_name, "--no-wait")
    cutover.wait_for_detail(engine, topic_name, "60 records behind the source")
    groups.delete(there, topic_name)
    cutover.wait_for_state(engine, [topic_name], "STOPPED")
    assert groups.committed(there, topic_name, topic_name, 1) == {0: 90}


@pytest.mark.nightly
def test_copied_offsets_do_not_expire_during_a_pause_or_an_outage(start_cluster, start_engine, topic_name):
    """The cluster of the mirror forgets offsets after a minute."""
    settings = {"offsets.retention.minutes": 1, "offsets.retention.check.interval.ms": 1000}
    source, there = start_cluster(), start_cluster(settings=settings, past=DESTINATION).bootstrap_servers
    engine = linked(source, start_engine(there), topic_name, [topic_name])
    rests, deleted = f"{topic_name}-rests", f"{topic_name}-deleted"

    def copied(group):
        return groups.committed(there, group, topic_name, 1)

    for group in (rests, deleted):
        groups.commit(source.bootstrap_servers, group, topic_name, {0: 20}, "bits")
    wait_until(lambda: copied(rests) == copied(deleted) == {0: 20}, "the copies")
    groups.delete(source.bootstrap_servers, deleted)
    wait_until(lambda: deleted not in engine.run("mirror", "failover", topic_name, "--dry-run").stderr, "the next run")
    engine.run("link", "pause", "link")
    source.nodes[0].kill()
    groups.commit(there, "later", topic_name, {0: 20})

    def has_expired():
        assert copied(rests) == {0: 20}
        return not copied("later") and not copied(deleted)

    wait_until(has_expired, "the other groups to expire", deadline=180)
    assert groups.metadata(there, rests, topic_name, 1) == {0: ("bits", None)}
