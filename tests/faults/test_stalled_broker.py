"""The path to one of two local brokers stalls. The engine runs on, and so does what needs only the other broker."""

import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

from clusterlink_engine.devkit import ports
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.wire.protocol.api_names import API_NAMES
from tests.support import aging, produce, topics
from tests.support.clusters import DESTINATION
from tests.support.compare import compare_topics
from tests.support.engine import EngineProcess
from tests.support.proxy import PRODUCE, Proxy
from tests.support.waiting import wait_until

StartEngine = Callable[..., EngineProcess]

_PARTITIONS = 4
# What waits for one partition is many times as much as the engine may hold.
_MEMORY_BYTES = 2 << 20
_FETCH = {"replica.fetch.max.bytes": "131072", "replica.fetch.response.max.bytes": "262144"}
_RECORDS, _VALUE_BYTES = 24_000, 1000
_STALL_SECONDS = 40  # Longer than a session.


@pytest.fixture
def two_nodes(start_cluster: Callable[..., KafkaCluster]) -> Iterator[tuple[KafkaCluster, dict[int, Proxy]]]:
    """Return a cluster of two brokers, and a proxy before each of them, by node id."""
    cluster = start_cluster(nodes=2, past=DESTINATION)
    before = {node.port: ports.free_port() for node in cluster.nodes}
    with ExitStack() as stack:
        yield (
            cluster,
            {
                node.node_id: stack.enter_context(Proxy(node.port, 1, own_port=before[node.port], others=before))
                for node in cluster.nodes
            },
        )


@pytest.mark.nightly
def test_the_partitions_of_the_other_broker_go_on(
    source_cluster: KafkaCluster,
    two_nodes: tuple[KafkaCluster, dict[int, Proxy]],
    start_engine: StartEngine,
    topic_name: str,
) -> None:
    """A backlog is copied to its end where the broker works, and is far from it where it does not; then all becomes equal."""
    destination, proxies = two_nodes
    source = source_cluster.bootstrap_servers
    topics.create(source, topic_name, partitions=_PARTITIONS)
    settings = {"replication": {"buffer_bytes": _MEMORY_BYTES}}
    engine = start_engine(",".join(proxy.bootstrap_servers for proxy in proxies.values()), settings=settings)
    engine.create_link("link", source, config=_FETCH)
    engine.create_mirror("link", topic_name)
    leaders = topics.leaders(destination.bootstrap_servers, topic_name)
    (keeper,) = topics.leaders(
        destination.bootstrap_servers, engine.state_topic
    ).values()  # the engine's own state is written there
    stalled = [number for number, leader in leaders.items() if leader != keeper]
    others = [number for number in leaders if number not in stalled]
    assert stalled, leaders
    assert others, leaders
    # All of them have begun: from here on only the broker makes a difference.
    produce.write(source, topic_name, produce.random_bytes(_PARTITIONS, partitions=_PARTITIONS, seed=1))
    engine.wait_until_caught_up(topic_name, source_cluster)
    for node, proxy in proxies.items():
        if node != keeper:
            proxy.stall(frozenset({PRODUCE}))
    produce.write(source, topic_name, produce.random_bytes(_RECORDS, _VALUE_BYTES, _PARTITIONS, seed=2))
    wanted = topics.log_ends(source, topic_name)

    def there() -> bool:
        ends = topics.log_ends(destination.bootstrap_servers, topic_name)
        return all(ends[number] == wanted[number] for number in others)

    wait_until(there, f"partitions {others} to be copied while {stalled} stall")
    ends = topics.log_ends(destination.bootstrap_servers, topic_name)
    for number in stalled:
        assert ends[number] == aging.LOG_END + 1, f"partition {number} did not stall"
    for proxy in proxies.values():
        proxy.heal()
    engine.wait_until_caught_up(topic_name, source_cluster)
    found = compare_topics(source, destination.bootstrap_servers, topic_name, raw=True)
    assert found.equal, str(found)
    assert engine.state(topic_name) == "ACTIVE"


@pytest.mark.nightly
def test_processes_outlive_their_sessions(source_cluster, two_nodes, start_engine, topic_name):
    """One of the brokers coordinates the engine's group, so one of the two stalls makes it drop both processes."""
    destination, proxies = two_nodes
    source, local = source_cluster.bootstrap_servers, ",".join(proxy.bootstrap_servers for proxy in proxies.values())
    topics.create(source, topic_name, partitions=_PARTITIONS)
    first = start_engine(local)
    second = start_engine(local, state_topic=first.state_topic)
    first.create_link("link", source)
    first.create_mirror("link", topic_name)
    first.wait_for_shares(second)
    first.wait_until_caught_up(topic_name, source_cluster)
    writer = produce.Writer(source, topic_name, _PARTITIONS, b"%d")
    try:
        for proxy in proxies.values():
            proxy.stall(frozenset(API_NAMES))
            ends_at = time.monotonic() + _STALL_SECONDS
            while time.monotonic() < ends_at:
                for engine in (first, second):
                    assert engine.running, engine.log()
                    shown = engine.run("status", "--verbose", code=None)
                    assert "the engine at" not in shown.stderr, shown.stderr
                time.sleep(2)
            proxy.heal()
            wait_until(lambda: not first.status().problems, "the engine to recover")
    finally:
        writer.stop()
    wait_until(lambda: all("joins the engine again" in engine.log() for engine in (first, second)), "new sessions")
    first.wait_for_shares(second)
    first.wait_until_caught_up(topic_name, source_cluster)
    found = compare_topics(source, destination.bootstrap_servers, topic_name, raw=False)
    assert found.equal, str(found)
    assert "Traceback" not in first.log() + second.log()
