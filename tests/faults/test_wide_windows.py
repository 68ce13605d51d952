"""Ordinary batches to a destination that is 60 ms away, with far more of them in flight than a broker deduplicates."""

import re
import time
from contextlib import contextmanager

import pytest

from benchmarks import delay_line
from clusterlink_engine.core.send_window import MAX_IN_FLIGHT
from clusterlink_engine.devkit.settings import Listener
from tests.support import produce, raw, topics
from tests.support.clusters import DESTINATION
from tests.support.compare import assert_mirrors
from tests.support.proxy import PRODUCE, Proxy
from tests.support.segments import Shape, plant
from tests.support.waiting import wait_until

_BATCH = 5
_SHAPE = Shape(records=400_000, batch=_BATCH, partitions=1)


class Copy:
    """A running copy of 80,000 batches that are not merged."""

    def __init__(self, source, destination, engine, topic):
        self.source, self.destination, self.engine, self.topic = source, destination, engine, topic

    @property
    def end(self):
        return wait_until(lambda: topics.log_ends(self.destination.bootstrap_servers, self.topic), "the log end")[0]

    def wait_for_full_window(self):
        begin = self.end
        wait_until(lambda: self.end > begin + 4 * MAX_IN_FLIGHT * _BATCH, "the window to open")
        assert self.end < _SHAPE.end, "the copy has ended before the fault"

    def assert_exact(self):
        # A busy machine needs minutes for this many requests, so only a copy that stands still fails.
        while (reached := self.end) < _SHAPE.end:
            wait_until(lambda: self.end > reached, f"the copy to go on from offset {reached}", pause=1, deadline=60)
            time.sleep(1)
        self.engine.wait_until_caught_up(self.topic, self.source)
        assert self.engine.state(self.topic) == "ACTIVE"
        assert_mirrors(self.source.bootstrap_servers, self.destination.bootstrap_servers, self.topic)


@contextmanager
def _copy(start_cluster, start_engine, topic, shape=_SHAPE, nodes=1, **settings):
    source, addresses = start_cluster(), delay_line.far_addresses(nodes)
    topics.create(source.bootstrap_servers, topic, is_empty=True, config={"retention.ms": "-1"})
    plant(source, {topic: shape})
    listeners = {"FAR": Listener("PLAINTEXT", advertised=addresses)}
    destination = start_cluster(nodes=nodes, past=DESTINATION, listeners=listeners, settings=settings)
    with delay_line.before(destination, "FAR", addresses, 0.06):
        engine = start_engine(addresses, state_topic=f"_{topic}", settings={"replication": {"merge_batches": "off"}})
        engine.create_link("link", source.bootstrap_servers)
        engine.create_mirror("link", topic, replication_factor=nodes)
        yield Copy(source, destination, engine, topic)


@pytest.mark.change
def test_the_engine_and_the_broker_are_killed(start_cluster, start_engine, topic_name):
    with _copy(start_cluster, start_engine, topic_name) as copy:
        for victim in (copy.engine, copy.destination.nodes[0]):
            copy.wait_for_full_window()
            victim.kill()
            victim.start()
        copy.assert_exact()


@pytest.mark.nightly
def test_a_broker_that_keeps_forgetting_the_producer(start_cluster, start_engine, topic_name):
    """The records are days old, so each check of the broker expires the producer id."""
    old = Shape(records=_SHAPE.records, batch=_BATCH, partitions=1, pace_ms=60_000)
    settings = {"producer.id.expiration.check.interval.ms": 100}
    with _copy(start_cluster, start_engine, topic_name, old, **settings) as copy:
        for victim in (copy.engine, copy.destination.nodes[0], copy.engine):
            copy.wait_for_full_window()
            victim.kill()
            victim.start()
        copy.assert_exact()


@pytest.mark.nightly
def test_the_leader_of_three_replicas_is_killed_and_stopped(start_cluster, start_engine, topic_name):
    with _copy(start_cluster, start_engine, topic_name, nodes=3) as copy:
        for fault in ("kill", "stop"):
            copy.wait_for_full_window()
            leader = topics.leaders(copy.destination.bootstrap_servers, topic_name)[0]
            (node,) = (node for node in copy.destination.nodes if node.node_id == leader)
            getattr(node, fault)()
            node.start()
        copy.assert_exact()


@pytest.mark.change
def test_a_foreign_write_shifts_one_window_at_most(start_cluster, start_engine, topic_name):
    with _copy(start_cluster, start_engine, topic_name) as copy:
        copy.wait_for_full_window()
        produce.write(copy.destination.bootstrap_servers, topic_name, produce.varied(1))
        wait_until(lambda: copy.engine.state(topic_name) == "FAILED", "the write to be noticed")
        mirror = copy.engine.mirror(topic_name)
        assert mirror.error == "FOREIGN_WRITE"
        exact_end = int(re.search(r"exact below offset (\d+)", mirror.error_message)[1])
        assert 0 <= copy.end - exact_end - 1 <= MAX_IN_FLIGHT * _BATCH
        assert f"to {copy.end - 1}. That shifts {copy.end - exact_end - 1:,} records." in mirror.error_message
        problem = wait_until(lambda: copy.engine.status().problems, "the next overview")[0]
        assert (problem.code, problem.actions[0].code) == ("WRONG_RECORDS", "REPAIR")


@pytest.mark.change
def test_a_shift_whose_responses_were_lost_is_found_in_the_log(
    source_cluster, destination_cluster, start_engine, topic_name
):
    """The producer state shows one offset too many, but not that it lies before the link's last batches."""
    there, here = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    topics.create(there, topic_name, is_empty=True)
    produce.write(there, topic_name, produce.random_bytes(100))
    with Proxy(destination_cluster.nodes[0].port, 0) as proxy:
        engine = start_engine(proxy.bootstrap_servers, settings={"replication": {"watch_interval_ms": 600_000}})
        engine.create_link("link", there)
        engine.create_mirror("link", topic_name)
        engine.wait_until_caught_up(topic_name, source_cluster)
        produce.write(here, topic_name, produce.varied(1))
        proxy.make_faults(frozenset({PRODUCE}), lose_response=1)
        raw.write(there, topic_name, raw.repeated(50, b"key", b"value", int(time.time() * 1000)), 1)
        wait_until(lambda: topics.log_ends(here, topic_name)[0] == 151, "the shifted batch")
        proxy.heal()
        wait_until(lambda: engine.state(topic_name) == "FAILED", "the failure")
        assert (
            "the source's offsets 100 to 149 went to later ones, up to 150. That shifts 50 records. The mirror is exact "
            "below offset 100."
        ) in engine.mirror(topic_name).error_message
        engine.kill()
