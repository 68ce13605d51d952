"""Chains to a destination that is 60 ms away stay exact, whatever breaks them."""

import re
from contextlib import contextmanager

import pytest
from confluent_kafka import ElectionType, TopicPartition
from confluent_kafka.admin import AclOperation, ResourcePatternType, ResourceType

from benchmarks import delay_line
from clusterlink_engine.devkit.settings import Listener
from clusterlink_engine.model.properties import CHAINED_WRITES
from tests.support import produce, quotas, raw, rights, topics, ways
from tests.support.clusters import DESTINATION
from tests.support.compare import assert_mirrors
from tests.support.segments import Shape, plant
from tests.support.waiting import wait_until
from tests.support.working_ahead import WorkingAheadProxy

_STEP = 6  # Offsets of a transaction with its marker.
_ALTER = (ResourceType.BROKER, "kafka-cluster", ResourcePatternType.LITERAL, AclOperation.ALTER)


@contextmanager
def _far(start_cluster, start_engine, name, transactions, nodes=1, way=None):
    """Yield a source with transactions of five, a distant destination, and a function that starts an engine."""
    source, addresses = start_cluster(), delay_line.far_addresses(nodes)
    shape = Shape(records=5 * transactions, batch=5, is_transactional=True, partitions=1, abort_every=7)
    topics.create(source.bootstrap_servers, name, is_empty=True)
    plant(source, {name: shape})
    listener, options = Listener("PLAINTEXT", advertised=addresses), {}
    if way is not None:
        issued = ways.AUTHORITY.issue("broker", "127.0.0.1")
        listener = Listener("SASL_SSL", issued.certificate, issued.key, advertised=addresses)
        options = {"users": {"alice": "s"}, "settings": {"replica.lag.time.max.ms": 3000}}
    destination = start_cluster(nodes=nodes, past=DESTINATION, listeners={"FAR": listener}, **options)
    with delay_line.before(destination, "FAR", addresses, 0.06):
        settings = way.settings() if way else {}
        yield source, destination, lambda: start_engine(addresses, state_topic=f"_{name}", settings=settings)


def _log(cluster, name, end):
    """Return the batches that consumers get below an offset. They are read without the engine's code."""
    found = raw.batches(raw.leaders(cluster.bootstrap_servers, name)[0], name, 0, 0, end)
    return [
        (raw.base_offset(each), raw.comparable(each)) for each in raw.committed((each for _, each in found), until=end)
    ]


def _end(cluster, name):
    return wait_until(lambda: topics.log_ends(cluster.bootstrap_servers, name), "the log end")[0]


@pytest.mark.change
def test_transactions_are_chained_unless_the_link_says_no(start_cluster, start_engine, topic_name):
    with _far(start_cluster, start_engine, topic_name, 1500) as (source, destination, start):
        engine = start()
        engine.create_link("link", source.bootstrap_servers, config={CHAINED_WRITES: "0"})
        engine.create_mirror("link", topic_name)
        wait_until(lambda: _end(destination, topic_name) > 5 * _STEP, "the first transactions")
        assert f"because {CHAINED_WRITES} is 0" in engine.run("link", "describe", "link").stdout
        assert "cluster are chained" not in engine.log()

        engine.run("link", "update", "link", "--config", f"{CHAINED_WRITES}=1")
        engine.wait_until_caught_up(topic_name, source)
        assert "local cluster: chained" in engine.run("link", "describe", "link").stdout
        assert "a chain has broken" not in engine.log()
        assert_mirrors(source.bootstrap_servers, destination.bootstrap_servers, topic_name, records=6000)


@pytest.mark.nightly
def test_a_broker_that_has_worked_ahead_once_gets_no_chain(start_cluster, start_engine, topic_name):
    source, destination = start_cluster(), start_cluster(past=DESTINATION)
    topics.create(source.bootstrap_servers, topic_name, is_empty=True)
    plant(source, {topic_name: Shape(records=2500, batch=5, is_transactional=True, partitions=1, abort_every=7)})
    with WorkingAheadProxy(int(destination.bootstrap_servers.rpartition(":")[2]), delay=0.02) as proxy:
        engine = start_engine(proxy.bootstrap_servers, state_topic=f"_{topic_name}")
        engine.create_link("link", source.bootstrap_servers)
        engine.create_mirror("link", topic_name)
        wait_until(lambda: "are not chained, because it goes on" in engine.log(), "the test to fail")
        proxy.is_in_order = True
        engine.wait_until_caught_up(topic_name, source)
        assert "has failed their test" in engine.run("link", "describe", "link").stdout
        assert "cluster are chained" not in engine.log()
    assert_mirrors(source.bootstrap_servers, destination.bootstrap_servers, topic_name, records=2000)


@pytest.mark.nightly
def test_a_foreign_write_into_a_chain_fails_the_partition_at_its_offset(start_cluster, start_engine, topic_name):
    with _far(start_cluster, start_engine, topic_name, 40_000) as (source, destination, start):
        engine = start()
        engine.create_link("link", source.bootstrap_servers)
        engine.create_mirror("link", topic_name)
        wait_until(lambda: _end(destination, topic_name) > 300 * _STEP, "a chain")
        produce.write(destination.bootstrap_servers, topic_name, [produce.Record(b"foreign", b"record")])
        wait_until(lambda: engine.state(topic_name) == "FAILED", "the failure")
        offset = int(engine.mirror(topic_name).error_message.partition("at offset ")[2].split()[0])
        mirrored = _log(destination, topic_name, _end(destination, topic_name))
        (foreign,) = (base for base, batch in mirrored if b"foreign" in batch)
        assert offset <= foreign < offset + _STEP
        named = re.search(r"those of the source's offsets \d+ to (\d+)", engine.mirror(topic_name).error_message)
        assert int(named[1]) + 1 == mirrored[-1][0] + 4, "the last batch, which is shifted by one, ends the range"
        _assert_beginning(source, topic_name, [each for each in mirrored if each[0] < offset])


def _assert_beginning(source, name, mirrored):
    assert mirrored == _log(source, name, mirrored[-1][0] + 2 * _STEP)[: len(mirrored)]


@pytest.mark.nightly
@pytest.mark.timeout(900)
def test_every_fault_leaves_the_log_exact(start_cluster, start_engine, topic_name):
    """Three brokers with TLS and an authorizer."""
    name, way = topic_name, ways.Way("FAR", "SASL_SSL", ways.TRUSTED, ways.plain_text("alice", "s").sasl)
    with _far(start_cluster, start_engine, name, 100_000, nodes=3, way=way) as (source, destination, start):
        here = destination.bootstrap_servers
        rights.grant(here, "alice", [*rights.local(name, f"_{name}"), _ALTER])
        engines = [start()]
        engines[0].create_link("link", source.bootstrap_servers)
        engines[0].create_mirror("link", name, replication_factor=3)

        def breaks():
            return sum(engine.log().count("a chain has broken") for engine in engines)

        def goes_on(gaps=150):
            """Wait for more gaps than the writer that waits would fill until the next chain begins."""
            before = _end(destination, name)
            wait_until(lambda: _end(destination, name) > before + gaps * _STEP, "the copy to go on", deadline=120)

        def brokers():
            leader = topics.leaders(here, name)[0]
            return sorted(destination.nodes, key=lambda node: node.node_id != leader)

        def until_broken(cause, heal):
            before = breaks()
            cause()
            wait_until(lambda: breaks() > before, "the chain to break")
            heal()

        def until_replaced(node, cause, heal):
            others = ",".join(each.address for each in destination.nodes if each is not node)
            cause()
            wait_until(
                lambda: node.node_id not in _partition(others, name).isrs, "the broker to be replaced", pause=0.5
            )
            heal()
            wait_until(lambda: len(_partition(here, name).isrs) == 3, "all replicas", pause=0.5)

        def setting(key, value):
            return lambda: topics.alter(here, name, {key: value})

        def too_few_replicas():
            follower = brokers()[1]
            setting("min.insync.replicas", "3")()
            until_broken(follower.stop, follower.start)

        def move_leader():
            client = topics.admin(here)
            client.elect_leaders(ElectionType.PREFERRED, [TopicPartition(name, 0)]).result(30)

        def quota():
            quotas.set_quota(destination, "producer_byte_rate", 10_000)
            goes_on(30)
            engines[-1].kill()
            engines.append(start())
            quotas.set_quota(destination, "producer_byte_rate", None)

        def takeover():
            engines.append(start())
            engines[-1].wait_for_shares(engines[-2])
            goes_on()
            engines[-2].kill()
            engines[-1].wait_for_shares()

        faults = {
            "segments roll": setting("segment.bytes", "1048576"),
            "leader killed": lambda: until_replaced(node := brokers()[0], node.kill, node.start),
            "leader moved": move_leader,
            "leader frozen": lambda: until_replaced(node := brokers()[0], node.suspend, node.resume),
            "follower frozen": lambda: until_replaced(node := brokers()[1], node.suspend, node.resume),
            "too few replicas": too_few_replicas,
            "batch refused": lambda: until_broken(
                setting("max.message.bytes", "200"), setting("max.message.bytes", "1048588")
            ),
            "permission revoked": lambda: until_broken(
                lambda: rights.take_away(here, "alice", _ALTER), lambda: rights.grant(here, "alice", [_ALTER])
            ),
            "quota and kill": quota,
            "takeover": takeover,
        }
        for title, fault in faults.items():
            goes_on()
            fault()
            print(title, breaks(), _end(destination, name), flush=True)  # noqa: T201
        goes_on()

        # The chain is parked at its Fetch when the failover begins.
        follower = brokers()[1]
        setting("min.insync.replicas", "3")()
        until_broken(follower.stop, lambda: engines[-1].run("mirror", "failover", name, "--yes", "--no-wait"))
        follower.start()
        wait_until(lambda: engines[-1].state(name) == "STOPPED", "the failover")
        end = _end(destination, name)
        produce.write(here, name, [produce.Record(b"after", b"the failover")])
        *mirrored, last = _log(destination, name, _end(destination, name))
        assert (last[0], _end(destination, name)) == (end, end + 1)
        _assert_beginning(source, name, mirrored)


def _partition(bootstrap, name):
    return topics.admin(bootstrap).list_topics(name, timeout=5).topics[name].partitions[0]
