"""One of three local brokers hangs, restarts or is lost. With default settings, no engine process ends."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import grpc
import pytest
from confluent_kafka import KafkaException

from clusterlink_engine.settings import Replication
from clusterlink_proto import v1
from tests.support import calls, groups, produce, topics
from tests.support.clusters import DESTINATION
from tests.support.compare import assert_mirrors
from tests.support.waiting import wait_until

pytestmark = pytest.mark.nightly

_PARTITIONS = 6
_DEFAULTS = {"replication": Replication().model_dump(include={"watch_interval_ms", "grace_ms", "session_ms"})}
_BROKER_DEFAULTS = {"broker.session.timeout.ms": 9000, "broker.heartbeat.interval.ms": 2000}
_FAULTS = {"frozen": ("suspend", "resume"), "lost": ("kill", "start"), "restarted": ("stop", "start")}


@pytest.mark.timeout(600)
@pytest.mark.parametrize("fault", _FAULTS)
def test_work_goes_on_whatever_roles_the_broker_has(source_cluster, start_cluster, start_engine, topic_name, fault):
    """The fault hits the coordinator of the engine's group, then that of its transactions, then the leader of its state."""
    cluster, there, name = (
        start_cluster(nodes=3, settings=_BROKER_DEFAULTS, past=DESTINATION),
        source_cluster.bootstrap_servers,
        topic_name,
    )
    first = start_engine(cluster.bootstrap_servers, settings=_DEFAULTS)
    second = start_engine(cluster.bootstrap_servers, state_topic=first.state_topic, settings=_DEFAULTS)
    topics.create(there, name, _PARTITIONS)
    sync = v1.ConsumerOffsetSync(enable=True, interval_ms=1000, group_filters=[v1.Filter(name=name)])
    first.create_link("link", there, consumer_offset_sync=sync)
    first.create_mirror("link", name, replication_factor=3)
    first.wait_for_shares(second)
    first.wait_until_caught_up(name, source_cluster)
    own, by_id = f"clusterlink-{first.state_topic}", {node.node_id: node for node in cluster.nodes}
    roles = {
        "group": lambda: calls.coordinator_of(cluster, own, calls.GROUP),
        "transactions": lambda: calls.coordinator_of(cluster, own, calls.TRANSACTION),
        "state": lambda: (None, by_id[topics.leaders(cluster.bootstrap_servers, first.state_topic)[0]].port),
    }
    for number, (role, address) in enumerate(roles.items(), 1):
        port = address()[1]
        (victim,) = (node for node in cluster.nodes if node.port == port)
        others = ",".join(node.address for node in cluster.nodes if node is not victim)
        getattr(victim, _FAULTS[fault][0])()
        try:
            seconds = _seconds_until_all_works(first, there, others, name, number)
        finally:
            getattr(victim, _FAULTS[fault][1])()
        print(f"\n{fault} {role}: {seconds}")  # noqa: T201
        assert "did not respond in time" not in first.log() + second.log(), "a request has waited for its time limit"
        wait_until(lambda: _is_in_sync(cluster), "all replicas to be in sync", pause=0.5)
        assert len(first.shards()) == 2, "a process has ended"
    assert first.running
    assert second.running
    assert_mirrors(there, cluster.bootstrap_servers, name, raw=False)


def _seconds_until_all_works(engine, there, here, name, number):
    began = time.monotonic()
    produce.write(there, name, produce.random_bytes(60, partitions=_PARTITIONS, seed=number))
    ends = topics.log_ends(there, name)
    groups.commit(there, name, name, ends)

    def has_records():
        return {each.partition: each.log_end_offset for each in engine.mirror(name).partitions} == ends

    def has_offsets():
        # A new client asks only after Kafka has replaced the broker, so that it does not wait for it.
        brokers = topics.admin(here).list_topics(name, timeout=1).brokers
        return len(brokers) == 2 and groups.committed(here, name, name, _PARTITIONS) == ends

    def stores_a_change():
        link = v1.Link(name="link", config={"failover.max.unprotected.ms": str(number * 10**9)})
        return engine.links.UpdateLink(v1.UpdateLinkRequest(link=link, update_mask={"paths": ["config"]}), timeout=60)

    def seconds(works):
        def attempt():
            with suppress(grpc.RpcError, KafkaException):
                return works()

        wait_until(attempt, works.__name__, pause=0.2)
        return round(time.monotonic() - began, 1)

    with ThreadPoolExecutor(3) as pool:
        return dict(
            zip(
                ("records", "offsets", "command"),
                pool.map(seconds, (has_records, has_offsets, stores_a_change)),
                strict=True,
            )
        )


def _is_in_sync(cluster):
    found = topics.admin(cluster.bootstrap_servers).list_topics(timeout=10).topics.values()
    return all(len(each.isrs) == len(each.replicas) for topic in found for each in topic.partitions.values())
