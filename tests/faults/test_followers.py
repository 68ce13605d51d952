"""With `client.rack`, records come from a follower. Whenever it fails or falls behind, they come from the leader."""

import os
from contextlib import ExitStack

import pytest
from confluent_kafka.cimpl import NewTopic

from benchmarks import delay_line
from clusterlink_engine.devkit import ports
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.devkit.settings import Listener
from clusterlink_engine.model.properties import MAX_BYTES_PER_SECOND
from tests.exactness.test_deleted_keys import live, write
from tests.support import produce, raw, sources, topics
from tests.support.compare import assert_mirrors
from tests.support.proxy import FETCH, Proxy
from tests.support.waiting import wait_until

_RECORDS, _RECORD_BYTES = 500, 1000


class Zones:
    """A source with one topic, whose leader is in the zone "a", and whose only follower is in "b".

    Attributes:
        seen: Proxies through which the engine reaches the brokers.
        replication: Proxy through which the follower reaches the leader.
    """

    def __init__(self, stack, log_directory, topic):
        between = delay_line.far_addresses(3)
        settings = {"inter.broker.listener.name": "BETWEEN", "replica.lag.time.max.ms": 2000}
        listeners = {"BETWEEN": Listener("PLAINTEXT", advertised=between)}
        self.source = KafkaCluster(
            nodes=3, settings=settings, listeners=listeners, racks="abc", name="zones", log_directory=log_directory
        )
        stack.callback(self.source.close)
        self.source.launch()
        self.leader, self.follower, self.third = nodes = self.source.nodes
        own = [int(address.rpartition(":")[2]) for address in between.split(",")]
        inner = [stack.enter_context(Proxy(node.ports["BETWEEN"], 0, own_port=own[node.node_id % 3])) for node in nodes]
        self.replication = inner[0]
        self.source.wait_ready()
        outer = {node.port: ports.free_port() for node in nodes}
        self.seen = [stack.enter_context(Proxy(port, 0, own_port=own, others=outer)) for port, own in outer.items()]
        self.topic = topic
        config = {"unclean.leader.election.enable": "true", "min.insync.replicas": "1"}
        new = NewTopic(topic, 1, replica_assignment=[[self.leader.node_id, self.follower.node_id]], config=config)
        client = topics.admin(self.source.bootstrap_servers)
        client.create_topics([new])[topic].result(30)

    def mirror(self, engine, **config):
        self.engine = engine
        engine.create_link("link", ",".join(proxy.bootstrap_servers for proxy in self.seen), config=config)
        engine.create_mirror("link", self.topic)

    def write(self):
        records = produce.random_bytes(_RECORDS, _RECORD_BYTES, 1, 0)
        produce.write(self.source.bootstrap_servers, self.topic, records)

    def serving_zone(self):
        """Write records, wait for their copy, and return the zone from which the engine has got them."""
        before = [proxy.fetched for proxy in self.seen]
        self.write()
        self.engine.wait_until_caught_up(self.topic, self.source)
        fetched = [proxy.fetched - old for proxy, old in zip(self.seen, before, strict=True)]
        return "".join(zone for zone, size in zip("abc", fetched, strict=True) if size > _RECORDS * _RECORD_BYTES / 10)

    def wait_for_follower(self):
        wait_until(lambda: self.serving_zone() == "b", "the follower to be read")


@pytest.fixture
def zones(log_directory, topic_name):
    with ExitStack() as stack:
        yield Zones(stack, log_directory, topic_name)


@pytest.mark.change
def test_the_follower_is_read_until_it_falls_behind(zones, start_engine, destination_cluster):
    engine, topic = start_engine(), zones.topic
    source, destination = zones.source.bootstrap_servers, destination_cluster.bootstrap_servers
    zones.mirror(engine)
    assert zones.serving_zone() == "a"

    engine.run("link", "update", "link", "--config", "client.rack=b")
    zones.wait_for_follower()
    engine.create_link("other", source)  # Any change of the state lets the processes align their cursors.
    assert zones.serving_zone() == "b"
    stable = topics.log_ends(source, topic)
    with sources.open_transaction(source, topic):
        zones.write()
        responses = zones.seen[1].responses[FETCH]
        wait_until(lambda: zones.seen[1].responses[FETCH] > responses + 3, "further fetches")
        assert topics.log_ends(destination, topic) == stable
    sources.abort(source, topic, partitions=1, records=5)
    topics.delete_records(source, topic, {0: 100})
    wait_until(lambda: topics.log_starts(destination, topic) == {0: 100}, "the log start to follow")
    assert zones.serving_zone() == "b"

    # The follower still responds, and the metadata still names it as in sync.
    for proxy in zones.seen:
        proxy.replay_metadata()
    zones.replication.stall(frozenset({FETCH}))
    zones.write()
    wait_until(lambda: "because it is behind its leader" in engine.log(), "the engine to notice")
    engine.wait_until_caught_up(topic, zones.source)
    assert zones.serving_zone() == "a"
    assert_mirrors(source, destination, topic, raw=False)


@pytest.mark.nightly
@pytest.mark.parametrize("fault", ["kill", "suspend"])
def test_the_leader_is_read_while_the_follower_is_gone(zones, start_engine, destination_cluster, fault):
    zones.mirror(start_engine(settings={"replication": {"rack": "b"}}))
    zones.wait_for_follower()
    getattr(zones.follower, fault)()
    zones.write()
    wait_until(lambda: "reading from the leader instead" in zones.engine.log(), "the engine to notice")
    zones.follower.start() if fault == "kill" else zones.follower.resume()
    assert zones.serving_zone() == "a"
    zones.wait_for_follower()
    zones.write()
    zones.engine.promote(zones.topic)
    wait_until(lambda: zones.engine.state(zones.topic) == "STOPPED", "the promote")
    assert_mirrors(zones.source.bootstrap_servers, destination_cluster.bootstrap_servers, zones.topic, raw=False)


@pytest.mark.nightly
def test_an_unclean_election_is_noticed(zones, start_engine):
    """The follower that was read dies, misses records, and comes back as the leader."""
    first, second = zones.leader, zones.follower
    first.kill()
    first.start()  # Now it follows.
    zones.mirror(start_engine(), **{"client.rack": "a"})
    wait_until(lambda: zones.serving_zone() == "a", "the follower to be read")
    first.kill()
    zones.write()
    zones.engine.wait_until_caught_up(zones.topic, zones.source)
    second.kill()
    first.launch()
    wait_until(lambda: zones.engine.state(zones.topic) == "FAILED", "the mirror to stop")
    assert zones.engine.mirror(zones.topic).error == "UNEXPECTED_TRUNCATION"


@pytest.mark.nightly
def test_a_tombstone_that_only_the_follower_has_removed(zones, start_engine, destination_cluster):
    source, topic = zones.source, zones.topic
    topics.alter_broker(source.bootstrap_servers, zones.leader.node_id, {"log.cleaner.backoff.ms": "3600000"})
    topics.alter(source.bootstrap_servers, topic, {**sources.COMPACTED, "delete.retention.ms": "1000"})
    write(source, topic, [(b"deleted", b"value")])
    zones.mirror(start_engine(), **{"client.rack": "b", MAX_BYTES_PER_SECOND: "400000"})
    zones.engine.wait_until_caught_up(topic, source)
    zones.engine.pause(topic)
    # The mirror needs ten seconds for this backlog, so it has moved to the follower before it reaches the tombstone.
    write(source, topic, [(b"%d" % number, os.urandom(10_000)) for number in range(400)])
    first = topics.log_ends(source.bootstrap_servers, topic)[0]
    write(source, topic, [(b"deleted", None)])

    def has_tombstone(node):
        end = topics.log_ends(source.bootstrap_servers, topic)[0]
        batches = raw.batches(("127.0.0.1", node.port), topic, 0, first, end - 1)
        return any(b"deleted" in bytes(batch) for _, batch in batches)

    def is_removed():
        write(source, topic, [(b"clock", os.urandom(50_000))])  # Enough to make the log worth cleaning.
        return not has_tombstone(zones.follower)

    wait_until(is_removed, "the follower to remove the tombstone")
    assert has_tombstone(zones.leader)
    # The leader now keeps it for long, so the search for deleted keys does not expect it to vanish.
    topics.alter(source.bootstrap_servers, topic, {"delete.retention.ms": "86400000"})
    zones.engine.resume(topic)
    zones.engine.wait_until_caught_up(topic, source)
    assert zones.seen[1].fetched > 1_000_000
    assert live(destination_cluster, topic) == live(source, topic)
