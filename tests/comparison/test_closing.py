"""A flaw of librdkafka when a consumer closes, which a failback could be blamed for. No engine takes part."""

import time
from contextlib import closing

import pytest
from confluent_kafka import Consumer, Producer

from tests.support import groups, topics


@pytest.mark.nightly
@pytest.mark.parametrize(("stores_by_itself", "committed"), [(True, 4), (False, 1)], ids=["default", "remedy"])
def test_a_consumer_that_closes_skips_a_fetched_transaction(source_cluster, topic_name, stores_by_itself, committed):
    """The records have the offsets 0 and 2. When this test fails, remove the flaw from `docs/client-flaws.toml`."""
    bootstrap = source_cluster.bootstrap_servers
    topics.create(bootstrap, topic_name, 1, is_empty=True)
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": topic_name})
    producer.init_transactions(60)
    for _ in range(2):
        producer.begin_transaction()
        producer.produce(topic_name, b"payment")
        producer.commit_transaction(60)
    settings = {"bootstrap.servers": bootstrap, "group.id": topic_name, "auto.offset.reset": "earliest"}
    settings |= {"enable.auto.offset.store": stores_by_itself}
    with closing(Consumer(settings)) as consumer:
        consumer.subscribe([topic_name])
        first = consumer.poll(60)
        assert first.offset() == 0
        if not stores_by_itself:
            consumer.store_offsets(first)
        time.sleep(2)  # Lets the library fetch the rest. To ask it would read the next record.
    assert groups.offsets(bootstrap, topic_name) == {(topic_name, 0): committed}
