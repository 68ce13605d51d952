"""The machine of an engine process is stopped by its hypervisor, which no clock of the machine shows.

The destination forgets the producers of old records within a second, instead of within ten minutes. So it does not refuse
the batches of a process that was replaced.
"""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import closing

import pytest
from kafka.protocol.admin import DescribeProducersRequest, DescribeProducersResponse

from clusterlink_engine.base.errors import Side
from clusterlink_engine.devkit import kafka
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.security.connection import Security
from clusterlink_engine.wire.cluster import Cluster
from tests.support import produce, topics
from tests.support.clusters import DESTINATION, AgedCluster
from tests.support.compare import assert_mirrors
from tests.support.engine import EngineProcess
from tests.support.waiting import wait_until

StartEngine = Callable[..., EngineProcess]

_PARTITIONS = 16
_IN_1971 = 40_000_000_000


@pytest.fixture(scope="module")
def forgetful(log_directory: object) -> Iterator[KafkaCluster]:
    """Return a cluster that looks for producers to forget each second."""
    cluster = AgedCluster(
        name="forgetful",
        past=DESTINATION,
        settings={"producer.id.expiration.check.interval.ms": 1000},
        log_directory=log_directory,  # type: ignore[arg-type]
    )
    with kafka.running(cluster):
        yield cluster


@pytest.mark.nightly
def test_a_process_whose_machine_was_stopped_sends_nothing_to_brokers_that_forgot_it(
    source_cluster: KafkaCluster, forgetful: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """New records arrive at the stopped machine. When it continues, its successor has copied them and was forgotten, too."""
    here, there = source_cluster.bootstrap_servers, forgetful.bootstrap_servers
    topics.create(here, topic_name, partitions=_PARTITIONS, config={"retention.ms": "-1"})
    other = start_engine(there, has_own_machine=True)
    other.create_link("link", here)
    other.create_mirror("link", topic_name)
    for number in range(3):
        sleeper = start_engine(there, state_topic=other.state_topic, has_own_machine=True)
        other.wait_for_shares(sleeper)
        _write(here, topic_name)
        other.wait_until_caught_up(topic_name, source_cluster)
        with sleeper.asleep(notices=False):
            _write(here, topic_name)
            other.wait_for_shares()
            other.wait_until_caught_up(topic_name, source_cluster)
            wait_until(lambda: not asyncio.run(_producers(there, topic_name)), "the producers to be forgotten")
        wait_until(lambda sleeper=sleeper: "joins the engine again" in sleeper.log(), f"sleeper {number} to rejoin")
        assert sleeper.stop() == 0
        assert_mirrors(here, there, topic_name, raw=False)
        assert other.state(topic_name) == "ACTIVE"
    assert other.stop() == 0


async def _producers(bootstrap: str, topic: str) -> int:
    """Return how many producers the partitions of a topic remember."""
    with closing(Cluster(Side.LOCAL, bootstrap.split(","), Security())) as cluster:
        (node,) = (await cluster.metadata([])).brokers
        asked = DescribeProducersRequest.TopicRequest(name=topic, partition_indexes=list(range(_PARTITIONS)))
        request = DescribeProducersRequest(topics=[asked])
        (response,) = (await cluster.call(node, request, DescribeProducersResponse, (0, 0))).topics
        return sum(len(partition.active_producers) for partition in response.partitions)


def _write(bootstrap: str, topic: str) -> None:
    records = [
        produce.Record(b"%d" % item, b"old", timestamp=_IN_1971, partition=item % _PARTITIONS)
        for item in range(10 * _PARTITIONS)
    ]
    produce.write(bootstrap, topic, records)
