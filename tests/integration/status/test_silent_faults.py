"""Situations without an error of any broker, in which a mirror topic is not healthy."""

from contextlib import ExitStack, closing

import pytest
from kafka import KafkaAdminClient, TopicPartition

from clusterlink_engine.devkit import ports
from tests.support import produce, topics
from tests.support.cutover import RECORDS, add_records, as_json, linked
from tests.support.request_faults import NO_EFFECT, FaultyProxy
from tests.support.waiting import wait_until


def _wait_for(engine, *codes):
    wait_until(
        lambda: [problem.code for problem in engine.status().problems] == list(codes),
        f"the problems {codes}",
        pause=0.5,
    )


def _move(cluster, topic, partition, node):
    with closing(KafkaAdminClient(bootstrap_servers=cluster.bootstrap_servers.split(","))) as admin:
        admin.alter_partition_reassignments({TopicPartition(topic, partition): [node]})
    wait_until(lambda: topics.leaders(cluster.bootstrap_servers, topic)[partition] == node, "the new leader")


def test_records_that_were_lost_to_retention(source_cluster, start_engine, topic_name):
    engine = linked(source_cluster, start_engine(), topic_name, [topic_name])
    engine.pause(topic_name)
    add_records(source_cluster, topic_name, 50)
    topics.delete_records(source_cluster.bootstrap_servers, topic_name, {0: RECORDS + 40})
    engine.resume(topic_name)
    _wait_for(engine, "RECORDS_LOST")
    (problem,) = as_json(engine, "status", code=1)["problems"]
    assert "40 offsets" in problem["reason"]
    assert 'clusterlink_problems{code="RECORDS_LOST",link="link"} 1' in engine.metrics()
    engine.run(*problem["actions"][-1]["command"].split()[1:])
    engine.run("status")


def test_status_shows_a_failover_as_soon_as_it_has_ended(source_cluster, destination_cluster, start_engine, topic_name):
    engine = linked(source_cluster, start_engine(), topic_name, [topic_name])
    engine.run("status")
    engine.run("mirror", "failover", topic_name)
    shown = engine.run("status", "--verbose").stdout
    assert "1 STOPPED" in shown
    assert f"start consumers and then producers at {destination_cluster.bootstrap_servers}," in " ".join(shown.split())


@pytest.mark.nightly
def test_a_mirror_with_more_partitions_than_its_source(source_cluster, destination_cluster, start_engine, topic_name):
    engine = linked(source_cluster, start_engine(), topic_name, [topic_name])
    topics.grow(destination_cluster.bootstrap_servers, topic_name, 3)
    _wait_for(engine, "EXTRA_PARTITIONS")
    assert engine.mirror(topic_name).problem.reason == "The topic has 3 partitions, but its source has 1."
    topics.grow(source_cluster.bootstrap_servers, topic_name, 3)
    _wait_for(engine)


@pytest.mark.nightly
def test_a_source_broker_that_is_cut_off_from_its_cluster(start_cluster, start_engine, topic_name):
    """It goes on naming itself as the leader, and has no new records."""
    source = start_cluster(nodes=3)
    before = {node.port: ports.free_port() for node in source.nodes}
    with ExitStack() as stack:
        proxies = {
            node.node_id: stack.enter_context(FaultyProxy(node.port, own_port=before[node.port], others=before))
            for node in source.nodes
        }
        topics.create(source.bootstrap_servers, topic_name, 3)
        engine = linked(
            source,
            start_engine(),
            topic_name,
            [topic_name],
            bootstrap=proxies[min(proxies)].bootstrap_servers,
            config={"metadata.max.age.ms": "200"},
        )
        wait_until(lambda: max(proxy.seen["Metadata"] for proxy in proxies.values()) > 60, "a broker for metadata")
        node = max(proxies, key=lambda node: proxies[node].seen["Metadata"])
        (partition,) = [
            index for index, leader in topics.leaders(source.bootstrap_servers, topic_name).items() if leader == node
        ]
        proxies[node].replay_metadata()
        proxies[node].break_requests("Fetch", NO_EFFECT)
        _move(source, topic_name, partition, next(other for other in proxies if other != node))
        produce.write(source.bootstrap_servers, topic_name, [produce.Record(b"key", b"late", partition=partition)])
        engine.wait_until_caught_up(topic_name, source)
