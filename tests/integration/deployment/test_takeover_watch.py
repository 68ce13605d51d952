"""The watch for a successor, with a real broker and a state topic that is written all the time."""

import asyncio
import time

from confluent_kafka import Producer

from clusterlink_engine.base.errors import Side
from clusterlink_engine.coordination.takeover_watch import TakeoverWatch
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.replication.lease import Lease
from clusterlink_engine.security.connection import Security
from clusterlink_engine.wire.cluster import Cluster
from tests.support import topics
from tests.support.waiting import MAX_WAIT, wait_until


async def test_a_busy_state_topic_rarely_puts_the_lease_in_doubt(
    destination_cluster: KafkaCluster, topic_name: str
) -> None:
    """If each record did, the coordinator's confirmation would always be outdated, and nothing would be mirrored."""
    servers = destination_cluster.bootstrap_servers
    topics.create(servers, topic_name, partitions=1)
    producer = Producer({"bootstrap.servers": servers, "linger.ms": 0})
    cluster, lease = Cluster(Side.LOCAL, servers.split(","), Security()), Lease()
    task = asyncio.create_task(TakeoverWatch(cluster, topic_name, lease).run())
    try:
        await asyncio.wait_for(lease.doubted.wait(), MAX_WAIT)
        began, doubts = time.monotonic(), 0
        for _ in range(200):
            lease.doubted.clear()
            producer.produce(topic_name, b"progress")
            assert await asyncio.to_thread(producer.flush, MAX_WAIT) == 0
            doubts += lease.doubted.is_set()
        assert 1 <= doubts <= 5 + 2 * (time.monotonic() - began)

        # The event loop stands still from here on, as if the machine were stopped. A successor writes once.
        producer.produce(topic_name, b"successor")
        assert producer.flush(MAX_WAIT) == 0
        wait_until(lease.has_news, "the response to arrive")
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        cluster.close()
