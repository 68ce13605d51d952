"""The clusters of the tests are old and unlike each other, as real ones are."""

import time

import pytest
from confluent_kafka.cimpl import NewTopic

from tests.support import aging, cutover, groups, reading, topics
from tests.support.clusters import NEWBORN
from tests.support.equality import assert_becomes_equal
from tests.support.waiting import wait_until

_DEFAULTS = ("retention.ms", "segment.bytes", "message.timestamp.type", "compression.type")


def _defaults(cluster, topic):
    client = topics.admin(cluster.bootstrap_servers)
    client.create_topics([NewTopic(topic)])[topic].result(30)
    partitions = wait_until(lambda: topics.log_ends(cluster.bootstrap_servers, topic), "the topic")
    settings = topics.settings(cluster.bootstrap_servers, topic)
    return [cluster.nodes[0].node_id, len(partitions), *(settings[name] for name in _DEFAULTS)]


def test_the_clusters_differ_in_their_ids_and_defaults(source_cluster, destination_cluster, topic_name):
    clusters = source_cluster, destination_cluster
    assert all(a != b for a, b in zip(*(_defaults(each, topic_name) for each in clusters), strict=True))
    for each in clusters:
        producer_id, epoch = aging.raise_producer_epoch(each, topic_name, each.past.client_epochs)
        assert producer_id >= each.past.producer_ids * 1000 > 0
        assert epoch == each.past.client_epochs - 1


def test_a_source_topic_has_a_past_that_is_mirrored(source_cluster, destination_cluster, start_engine, topic_name):
    source = source_cluster.bootstrap_servers
    topics.create(source, topic_name, partitions=2)
    assert topics.log_starts(source, topic_name) == dict.fromkeys((0, 1), aging.LOG_START)
    assert topics.log_ends(source, topic_name) == dict.fromkeys((0, 1), aging.LOG_END)
    with reading.consumer(source, "read_committed") as reader:
        records = dict(reading.records(reader, topic_name, 0, aging.LOG_START, aging.LOG_END))
    assert [value for _, value, *_ in records.values()] == [b"old:3", b"old:4", b"old:5", b"old:9"]
    assert all(timestamp / 1000 < time.time() - 24 * 3600 for *_, timestamp in records.values())

    engine = start_engine()
    engine.create_link("link", source)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    assert_becomes_equal(source_cluster, destination_cluster, topic_name)
    assert aging.leader_epochs(source_cluster, topic_name) == {0: 4, 1: 4}
    assert aging.leader_epochs(destination_cluster, topic_name) == {0: 0, 1: 0}


@pytest.mark.nightly(but="higher")
@pytest.mark.parametrize("changes", [0, 9], ids=["lower", "higher"])
def test_a_group_continues_on_a_mirror_with_other_leader_epochs(
    source_cluster, destination_cluster, start_engine, topic_name, changes
):
    """The committed leader epoch of the source would look like a truncation of the mirror's log."""
    engine = cutover.linked(source_cluster, start_engine(), topic_name, [topic_name])
    destination_cluster.change_leaders(topic_name, changes)
    cutover.add_records(source_cluster, topic_name, 50)
    group = groups.MovingGroup(topic_name, topic_name, 1)
    group.read(source_cluster.bootstrap_servers, most=120)
    engine.run("mirror", "promote", topic_name)
    there = destination_cluster.bootstrap_servers
    cutover.add_records(destination_cluster, topic_name, 10)
    group.read(there)
    assert group.seen == reading.visible(there, topic_name)
    assert group.places(there) == topics.log_ends(there, topic_name)


@pytest.mark.empty_topics
def test_a_test_can_ask_for_empty_topics(source_cluster, topic_name):
    topics.create(source_cluster.bootstrap_servers, topic_name)
    assert topics.log_ends(source_cluster.bootstrap_servers, topic_name) == {0: 0}
    assert aging.leader_epochs(source_cluster, topic_name) == {0: 4}


@pytest.mark.nightly
def test_a_test_can_ask_for_a_newborn_cluster(start_cluster, topic_name):
    cluster = start_cluster(past=NEWBORN)
    topics.create(cluster.bootstrap_servers, topic_name)
    assert topics.log_ends(cluster.bootstrap_servers, topic_name) == aging.leader_epochs(cluster, topic_name) == {0: 0}
