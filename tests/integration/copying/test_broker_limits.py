"""Settings of the destination's brokers that would refuse a batch, or let the next one take its place."""

import time

import pytest
from confluent_kafka import Producer

from clusterlink_engine.model.topic_settings import FORCED, MAX_DECOMPRESSED
from clusterlink_proto import v1
from tests.support import produce, raw, topics
from tests.support.clusters import DESTINATION
from tests.support.compare import assert_mirrors
from tests.support.waiting import MAX_WAIT, wait_until

pytestmark = pytest.mark.change


def test_a_refused_batch_after_the_producer_has_expired(source_cluster, start_cluster, start_engine, topic_name):
    """The broker accepts any sequence then, so a second batch in flight would take the offsets of the first."""
    expiry = {"producer.id.expiration.ms": 1000, "producer.id.expiration.check.interval.ms": 100}
    destination = start_cluster(settings=expiry, past=DESTINATION)
    there, here = source_cluster.bootstrap_servers, destination.bootstrap_servers
    topics.create(there, topic_name, is_empty=True)
    raw.write(there, topic_name, raw.keyed([b"first"], int(time.time() * 1000)), 1)
    engine = start_engine(here)
    engine.create_link("link", there)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    time.sleep(2)

    topics.alter(here, topic_name, {"max.message.bytes": "5000"})
    writer = Producer({"bootstrap.servers": there, "transactional.id": topic_name})
    writer.init_transactions(MAX_WAIT)
    writer.begin_transaction()  # So the engine gets both batches in one response.
    for size in (20_000, 10):
        writer.produce(topic_name, bytes(size))
        writer.flush(MAX_WAIT)
    writer.commit_transaction(MAX_WAIT)
    wait_until(lambda: "MESSAGE_TOO_LARGE" in engine.log(), "the refusal")
    topics.alter(here, topic_name, {"max.message.bytes": FORCED["max.message.bytes"]})
    wait_until(lambda: topics.log_ends(here, topic_name)[0] > 1, "the next append")
    assert engine.state(topic_name) != "FAILED"
    engine.wait_until_caught_up(topic_name, source_cluster)
    assert_mirrors(there, here, topic_name, records=3)


def test_a_limit_of_decompressed_records_is_lifted_until_the_promote(start_cluster, start_engine, topic_name):
    source = start_cluster("4.4.0")
    destination = start_cluster("4.4.0", settings={MAX_DECOMPRESSED: 10_000}, past=DESTINATION)
    there, here = source.bootstrap_servers, destination.bootstrap_servers
    topics.create(there, topic_name, config={MAX_DECOMPRESSED: "500000"}, is_empty=True)
    large = [produce.Record(b"key", bytes(200_000))]
    produce.write(there, topic_name, large, "zstd")
    engine = start_engine(here)
    engine.create_link("link", there, topic_config_sync=v1.TopicConfigSync(interval_ms=1000))
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source)

    topics.alter(here, topic_name, {MAX_DECOMPRESSED: "10000"})
    produce.write(there, topic_name, large, "zstd")
    engine.wait_until_caught_up(topic_name, source)
    assert_mirrors(there, here, topic_name, records=2)

    engine.promote(topic_name)
    wait_until(lambda: engine.state(topic_name) == "STOPPED", "the promote")
    assert topics.settings(here, topic_name)[MAX_DECOMPRESSED] == "500000"
