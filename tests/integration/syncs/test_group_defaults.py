"""What a link does for consumer groups when its user has chosen nothing."""

from tests.support import cutover, groups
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
