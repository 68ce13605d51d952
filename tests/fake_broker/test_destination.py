"""Writing to a remote cluster that makes up new brokers for ever."""

import asyncio
from collections.abc import Iterable

from clusterlink_engine.base.aio import Tasks
from clusterlink_engine.base.errors import Side
from clusterlink_engine.replication.destination import Destination
from clusterlink_engine.replication.gap_strategy import GapFillingMethod, GapProducers, GapStrategy
from clusterlink_engine.security.connection import Security
from clusterlink_engine.settings import Replication
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.metadata import Metadata, PartitionInfo, TopicInfo
from tests.fake_broker.broker import TOPIC_ID
from tests.fake_broker.mirroring import cursor
from tests.support.waiting import until

_PARTITIONS = 8
_READINGS = 30


class _Restless(Cluster):
    """A cluster that has one broker, with another id at each reading."""

    readings = 0

    async def metadata(self, topics: Iterable[str]) -> Metadata:
        self.readings += 1
        node = self.readings
        partitions = {index: PartitionInfo(node, node, (node,)) for index in range(_PARTITIONS)}
        found = {name: TopicInfo(name, TOPIC_ID, partitions, 0) for name in topics}
        return Metadata("restless", {node: ("127.0.0.1", 1)}, found)


async def test_brokers_that_are_gone_take_nothing() -> None:
    errors: list[BaseException] = []
    tasks = Tasks(errors.append)
    cluster, settings = _Restless(Side.REMOTE, ["127.0.0.1:1"], Security()), Replication()
    gaps = GapStrategy(cluster, settings, tasks, GapProducers(lambda: None), "link")
    gaps.method = GapFillingMethod.MARKERS
    destination = Destination(cluster, settings, tasks, gaps, lambda _: None)
    cursors = [cursor(index) for index in range(_PARTITIONS)]
    for each in cursors:
        destination.add(each)
    before = len(asyncio.all_tasks())
    destination.start()
    running: set[int] = set()

    def has_read() -> bool:
        destination.watch.refresh_soon()
        running.add(len(asyncio.all_tasks()) - before)
        return cluster.readings >= _READINGS

    await until(has_read, "many readings")
    # The metadata, a sink with its connections, a gap writer and a prober; while they end, those of one more broker.
    assert max(running) <= 1 + 2 * (settings.produce_connections + settings.seed_connections + 3)
    assert all(each.prober is not None and each.write.sink is not None for each in cursors)
    await tasks.cancel()
    assert not errors
