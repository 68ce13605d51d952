"""Without WriteTxnMarkers the engine fills gaps with empty transactions, and a coordinator may write their markers twice."""

import asyncio
import itertools
import threading
from dataclasses import replace

import pytest
from kio.schema.describe_producers.v0.request import DescribeProducersRequest, TopicRequest
from kio.schema.write_txn_markers.v1.request import WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest

from tests.profiles.proxy import ProfileProxy
from tests.profiles.scenario import KINDS
from tests.profiles.test_limited_destinations import NO_MARKERS
from tests.support import calls, cutover, produce, sources, topics
from tests.support.compare import assert_mirrors, compare_topics
from tests.support.waiting import MAX_WAIT, wait_until

pytestmark = pytest.mark.nightly

# The marker is repeated during this fill of the engine. It lies well inside the gap, also after the gaps of the past.
_GAP, _HELD_FILL = 100, 20

_WITHOUT_DESCRIBE = replace(NO_MARKERS, versions={**NO_MARKERS.versions, "DescribeTransactions": None})


def _holding_a_fill(is_held, may_pass):
    """Return a kind of proxy that holds the end of one empty transaction, so that the engine stays inside its gap."""
    fills = itertools.count(1)

    class Holding(ProfileProxy):
        async def respond(self, name, version, request, forward):
            if name == "EndTxn" and b"-gaps-" in request and next(fills) == _HELD_FILL:
                is_held.set()
                await asyncio.to_thread(may_pass.wait, MAX_WAIT)
            return await super().respond(name, version, request, forward)

    return Holding


def _repeat_marker(cluster, topic):
    """Write the last marker of an empty transaction to partition 0 again, as its coordinator may."""
    broker = calls.address_of(cluster)
    described = calls.call(broker, DescribeProducersRequest(topics=(TopicRequest(name=topic, partition_indexes=(0,)),)))
    without_records = [one for one in described.topics[0].partitions[0].active_producers if one.last_sequence < 0]
    producer = max(without_records, key=lambda one: one.last_timestamp)
    marker = WritableTxnMarker(
        producer_id=producer.producer_id,
        producer_epoch=producer.producer_epoch,
        transaction_result=False,
        topics=(WritableTxnMarkerTopic(name=topic, partition_indexes=(0,)),),
        coordinator_epoch=producer.coordinator_epoch,
    )
    calls.call(broker, WriteTxnMarkersRequest(markers=(marker,)))


def _one_partition(cluster, topic):
    topics.create(cluster.bootstrap_servers, topic)
    cutover.add_records(cluster, topic, 10)
    return 10


def _disturb_a_gap(limited_destination, disturb):
    """Call `disturb` with the destination and the topic while a gap is filled. Return the scenario after the gap."""
    is_held, may_pass = threading.Event(), threading.Event()
    scenario = limited_destination(replace(_WITHOUT_DESCRIBE, nodes=1), _holding_a_fill(is_held, may_pass))
    source, engine, topic = scenario.source, scenario.engine, scenario.topic("gap")
    scenario.create_sources({"gap": _one_partition})
    scenario.create_link()
    scenario.mirror()
    try:
        sources.abort(source.bootstrap_servers, topic, partitions=1, records=_GAP)
        assert is_held.wait(MAX_WAIT), "the engine does not fill the gap"
        disturb(scenario.destination, topic)
    finally:
        may_pass.set()
    cutover.add_records(source, topic, 10)
    wait_until(lambda: engine.state(topic) == "FAILED" or engine.is_caught_up(topic, source), "the end of the gap")
    return scenario, topic


def test_a_marker_that_is_repeated_inside_a_gap_is_harmless(limited_destination):
    scenario, topic = _disturb_a_gap(limited_destination, _repeat_marker)
    mirror = scenario.engine.mirror(topic)
    assert not mirror.error, mirror.error_message
    there, here = scenario.source.bootstrap_servers, scenario.destination.bootstrap_servers
    assert_mirrors(there, here, topic, raw=False, records=20)
    assert scenario.engine.state(topic) == "ACTIVE"


def test_a_foreign_record_between_the_markers_of_a_gap_fails_the_partition(limited_destination):
    def disturb(cluster, topic):
        produce.write(cluster.bootstrap_servers, topic, [produce.Record(b"key", b"foreign")])
        _repeat_marker(cluster, topic)

    scenario, topic = _disturb_a_gap(limited_destination, disturb)
    mirror = scenario.engine.mirror(topic)
    assert mirror.error == "FOREIGN_WRITE"
    assert "where the source has no records" in mirror.error_message


def test_after_a_rolling_restart_each_partition_is_exact_or_has_failed(limited_destination):
    scenario = limited_destination(NO_MARKERS)
    scenario.create_sources({"transactional": KINDS["transactional"]})
    scenario.create_link()
    scenario.mirror()
    there, here = scenario.source.bootstrap_servers, scenario.destination.bootstrap_servers
    engine, topic = scenario.engine, scenario.topic("transactional")
    for seed, node in enumerate(scenario.destination.nodes):
        sources.write_transactions(there, topic, partitions=2, rounds=30, seed=seed)
        sources.abort(there, topic, partitions=2, records=300)  # The gap is being filled while the broker stops.
        node.stop()
        sources.write_transactions(there, topic, partitions=2, rounds=30, seed=10 + seed)
        node.start()
        wait_until(lambda: _is_in_sync(scenario.destination), "all replicas to be in sync", pause=0.5)

    def settled_mirror():
        mirror, ends = engine.mirror(topic), topics.log_ends(there, topic)
        failed = {one.partition for one in mirror.partitions if one.error}
        copied = {one.partition for one in mirror.partitions if one.log_end_offset == ends[one.partition]}
        assert failed | copied == ends.keys(), mirror
        found = compare_topics(there, here, topic, raw=False)
        assert not found.differences, str(found)
        assert {one.partition for one in found.partitions if one.count} <= failed, str(found)
        return mirror

    mirror = wait_until(settled_mirror, "each partition to be exact or FAILED", pause=0.5, deadline=300)
    if errors := {one.error for one in mirror.partitions if one.error}:
        assert (engine.state(topic), errors) == ("FAILED", {"FOREIGN_WRITE"}), mirror
    else:
        scenario.finish()


def _is_in_sync(cluster):
    found = topics.admin(cluster.bootstrap_servers).list_topics(timeout=10).topics.values()
    return all(len(each.isrs) == len(cluster.nodes) for topic in found for each in topic.partitions.values())
