"""A process is paused while its batches are on their way. They arrive after the mirroring has ended."""

import pytest

from tests.support import aging, produce, topics
from tests.support.compare import assert_mirrors
from tests.support.proxy import FETCH, PRODUCE, Proxy
from tests.support.waiting import wait_until

_PARTITIONS = 16


def _write(cluster, topic):
    produce.write(cluster.bootstrap_servers, topic, produce.random_bytes(10 * _PARTITIONS, partitions=_PARTITIONS))


@pytest.mark.nightly
@pytest.mark.parametrize("verb", ["promote", "reverse-and-start", "failover"])
def test_late_batches_of_a_paused_process_are_refused(
    source_cluster, destination_cluster, start_engine, topic_name, verb
):
    """Only the failover needs seals, because the successor could not copy the records again."""
    here, there = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    topics.create(here, topic_name, partitions=_PARTITIONS)
    with Proxy(source_cluster.nodes[0].port, 1) as source, Proxy(destination_cluster.nodes[0].port, 1) as network:
        other = start_engine()
        other.run(
            "link", "create", "link", "--remote-bootstrap-server", source.bootstrap_servers, "--mode", "BIDIRECTIONAL"
        )
        other.create_mirror("link", topic_name)
        sleeper = start_engine(network.bootstrap_servers, state_topic=other.state_topic)
        other.wait_for_shares(sleeper)
        _write(source_cluster, topic_name)
        other.wait_until_caught_up(topic_name, source_cluster)
        network.stall(frozenset({PRODUCE}))
        _write(source_cluster, topic_name)
        wait_until(lambda: network.held, "a batch to be on its way")
        with sleeper.asleep():
            if verb == "failover":
                source.stall(frozenset({FETCH}))
            other.wait_for_shares()
            result = other.run("mirror", verb, topic_name, "--yes").stderr
            ends, sealed = topics.log_ends(there, topic_name), other.mirror(topic_name).sealed_partitions
            released = network.responses[PRODUCE]
            network.heal()
            wait_until(lambda: network.responses[PRODUCE] > released, "the broker to respond to the late batch")
        assert sleeper.wait() == 1
        assert topics.log_ends(there, topic_name) == ends
        if verb == "failover":
            assert f"end with a seal: {topic_name}-{sealed[0]}" in result
            assert {index for index, end in ends.items() if end == aging.LOG_END + 11} <= set(sealed)
        else:
            assert not sealed
            assert ends == topics.log_ends(here, topic_name)
            assert_mirrors(here, there, topic_name, raw=False)
