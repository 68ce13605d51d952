"""A process is paused while its batches are on their way. They arrive after the mirroring has ended.

`test_late_batches.py` has the failover, after which the broker accepts them.
"""

import pytest

from tests.support import produce, topics
from tests.support.compare import assert_mirrors
from tests.support.proxy import PRODUCE, Proxy
from tests.support.waiting import wait_until

_PARTITIONS = 16


def _write(cluster, topic):
    produce.write(cluster.bootstrap_servers, topic, produce.random_bytes(10 * _PARTITIONS, partitions=_PARTITIONS))


@pytest.mark.nightly
@pytest.mark.parametrize("verb", ["promote", "reverse-and-start"])
def test_late_batches_of_a_paused_process_are_refused(
    source_cluster, destination_cluster, start_engine, topic_name, verb
):
    """The successor has copied the records again, so the broker takes the batches for duplicates."""
    here, there = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    topics.create(here, topic_name, partitions=_PARTITIONS)
    with Proxy(destination_cluster.nodes[0].port, 1) as network:
        other = start_engine()
        other.run("link", "create", "link", "--remote-bootstrap-server", here, "--mode", "BIDIRECTIONAL")
        other.create_mirror("link", topic_name)
        sleeper = start_engine(network.bootstrap_servers, state_topic=other.state_topic)
        other.wait_for_shares(sleeper)
        _write(source_cluster, topic_name)
        other.wait_until_caught_up(topic_name, source_cluster)
        network.stall(frozenset({PRODUCE}))
        _write(source_cluster, topic_name)
        wait_until(lambda: network.held, "a batch to be on its way")
        with sleeper.asleep():
            other.wait_for_shares()
            other.run("mirror", verb, topic_name, "--yes")
            released = network.responses[PRODUCE]
            network.heal()
            wait_until(lambda: network.responses[PRODUCE] > released, "the broker to respond to the late batch")
        wait_until(lambda: "joins the engine again" in sleeper.log(), "the sleeper to give up its session")
        assert topics.log_ends(there, topic_name) == topics.log_ends(here, topic_name)
        assert_mirrors(here, there, topic_name, raw=False)
