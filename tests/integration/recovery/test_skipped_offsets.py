"""A failover without a gateway uses no offset twice, if it is asked to skip some."""

from tests.support import cutover, topics
from tests.support.proxy import FETCH, LIST_OFFSETS, LOG_ENDS, Proxy
from tests.support.waiting import wait_until


def test_a_stored_offset_is_below_all_new_records(source_cluster, destination_cluster, start_engine, topic_name):
    engine = start_engine()
    with Proxy(source_cluster.nodes[0].port, 1) as line:
        cutover.linked(source_cluster, engine, topic_name, [topic_name], bootstrap=line.bootstrap_servers)
        line.stall(frozenset({FETCH, LIST_OFFSETS, LOG_ENDS}))
        wait_until(lambda: line.held, "the engine to lose its source")
        cutover.add_records(source_cluster, topic_name, 30)
        assert "use 0 to" in engine.run("mirror", "failover", topic_name, "--skip-offsets", "-1", code=1).stderr
        printed = engine.run("mirror", "failover", topic_name, "--skip-offsets", "700")
    assert f"cut at partition:offset 0:{cutover.RECORDS}" in printed.stdout
    assert topics.log_ends(destination_cluster.bootstrap_servers, topic_name) == {0: cutover.RECORDS + 700}
    assert not engine.mirror(topic_name).warnings
