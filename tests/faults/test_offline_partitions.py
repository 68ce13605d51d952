"""A mirror partition goes offline during an empty transaction, and the other partitions of the transaction continue."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing

import pytest

from clusterlink_engine.admin.group_membership import GROUP, find_coordinator
from clusterlink_engine.base.errors import Side
from clusterlink_engine.devkit import ports
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.security.connection import Security
from clusterlink_engine.wire.cluster import Cluster
from tests.support import produce, sources, topics
from tests.support.clusters import DESTINATION
from tests.support.engine import EngineProcess
from tests.support.equality import assert_becomes_equal
from tests.support.proxy import END_TRANSACTION, FETCH, INIT_PRODUCER_ID, Proxy
from tests.support.waiting import wait_until

_NODES = 3
_SECONDS = 90


@pytest.fixture
def destination(start_cluster: Callable[..., KafkaCluster]) -> KafkaCluster:
    return start_cluster(nodes=_NODES, past=DESTINATION)


@pytest.fixture
def proxies(destination: KafkaCluster) -> Iterator[list[Proxy]]:
    """Return a proxy for each broker of the destination."""
    before = {node.port: ports.free_port() for node in destination.nodes}
    with ExitStack() as stack:
        yield [stack.enter_context(Proxy(port, 1, own_port=own, others=before)) for port, own in before.items()]


@pytest.fixture
def source_proxy(source_cluster: KafkaCluster) -> Iterator[Proxy]:
    with Proxy(source_cluster.nodes[0].port, 1) as proxy:
        yield proxy


def _needed_by(engine: EngineProcess, cluster: KafkaCluster) -> set[int]:
    """Return the brokers whose loss can end the engine's session."""

    async def coordinator() -> int:
        with closing(Cluster(Side.LOCAL, [cluster.nodes[0].address], Security(), timeout=_SECONDS)) as client:
            return await find_coordinator(client, f"clusterlink-{engine.state_topic}", GROUP)

    return {asyncio.run(coordinator()), *topics.leaders(cluster.bootstrap_servers, engine.state_topic).values()}


@pytest.mark.nightly
@pytest.mark.parametrize("commit", ["lost", "delayed"])
def test_the_other_partitions_of_the_transaction_continue(
    source_cluster: KafkaCluster,
    source_proxy: Proxy,
    destination: KafkaCluster,
    proxies: list[Proxy],
    start_engine: Callable[..., EngineProcess],
    topic_name: str,
    commit: str,
) -> None:
    """Kafka refuses to hand out the transactional id again until the offline partition has its marker."""
    source = source_cluster.bootstrap_servers
    addresses = ",".join(proxy.bootstrap_servers for proxy in proxies)
    engine = start_engine(addresses, settings={"replication": {"gap_filling": "transactions"}})
    engine.create_link("link", source_proxy.bootstrap_servers)
    replicated = f"{topic_name}-replicated"
    for name, replicas in ((topic_name, 1), (replicated, _NODES)):
        topics.create(source, name, partitions=_NODES)
        produce.write(source, name, produce.varied(30, _NODES))
        engine.create_mirror("link", name, replication_factor=replicas)
        engine.wait_until_caught_up(name, source_cluster)
    needed = _needed_by(engine, destination)
    victim = next(node for node in destination.nodes if node.node_id not in needed)
    online = [
        index
        for index, leader in topics.leaders(destination.bootstrap_servers, topic_name).items()
        if leader != victim.node_id
    ]
    assert len(online) == _NODES - 1
    assert victim.node_id in topics.leaders(destination.bootstrap_servers, replicated).values(), (
        "one partition gets a new leader"
    )

    # All gaps arrive in one response, so they are filled by one transaction.
    source_proxy.stall(frozenset({FETCH}))
    wait_until(lambda: source_proxy.held, "a fetch to be held")
    for name in (topic_name, replicated):
        sources.abort(source, name, partitions=_NODES, records=1)
        produce.write(source, name, produce.varied(30, _NODES))
    for proxy in proxies:
        if commit == "lost":
            proxy.make_faults(frozenset({END_TRANSACTION, INIT_PRODUCER_ID}), cut_request=1.0)
        else:
            proxy.stall(frozenset({END_TRANSACTION}))
    source_proxy.heal()
    wait_until(lambda: any(proxy.faults or proxy.held for proxy in proxies), "the commit to be sent")
    victim.kill()
    for proxy in proxies:
        proxy.heal()

    def have_caught_up() -> bool:
        mirrored = {partition.partition: partition.log_end_offset for partition in engine.mirror(topic_name).partitions}
        ends = topics.log_ends(source, topic_name)
        return all(mirrored.get(index) == ends[index] for index in online)

    wait_until(have_caught_up, "the partitions that are online to catch up")
    engine.wait_until_caught_up(replicated, source_cluster)
    victim.start()
    for name in (topic_name, replicated):
        assert_becomes_equal(source_cluster, destination, name, raw=False)
        assert engine.state(name) == "ACTIVE"
