"""Connections that break in the middle of a request or a response, responses that are lost after the append, and slow ones."""

import asyncio
import time
from collections.abc import Callable, Iterator
from contextlib import closing

import pytest

from clusterlink_engine.admin.transactions import add_partitions, end_transaction, init_producer
from clusterlink_engine.base.errors import Side
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.replication.gap_strategy import transactional_ids
from clusterlink_engine.security.connection import Security
from clusterlink_engine.wire.cluster import Cluster
from tests.support import produce, sources, topics
from tests.support.clusters import DESTINATION, AgedCluster
from tests.support.compare import compare_topics
from tests.support.engine import EngineProcess
from tests.support.proxy import (
    END_TRANSACTION,
    FETCH,
    INIT_PRODUCER_ID,
    LIST_OFFSETS,
    LOG_ENDS,
    METADATA,
    PRODUCE,
    WRITE_MARKERS,
    Proxy,
)
from tests.support.waiting import wait_until

pytestmark = pytest.mark.change


StartEngine = Callable[..., EngineProcess]

_WRITING = frozenset({PRODUCE, WRITE_MARKERS})
_READING = frozenset({FETCH, LIST_OFFSETS, LOG_ENDS})
# As many as bring the faults that a test is about: how many requests there are depends on how much goes into one.
_ROUNDS, _MAX_ROUNDS, _FAULTS = 5, 25, 3

# Topic id, is internal, number of partitions, error code and index, in a Metadata response of version 12.
_BEFORE_LEADER_BYTES = 16 + 1 + 1 + 2 + 4
# Longer than the interval at which the engine reads the destination's metadata.
_READING_SECONDS = 2.5

_LONGEST_BACKOFF_SECONDS = 5

# Longer than the engine leaves a connection alone.
_IDLE_SECONDS = 40


@pytest.fixture
def behind(source_cluster: KafkaCluster, destination_cluster: KafkaCluster) -> Iterator[Callable[[str, int], Proxy]]:
    """Put one of the clusters behind a proxy."""
    proxies: list[Proxy] = []

    def start(role: str, seed: int) -> Proxy:
        cluster = source_cluster if role == "source" else destination_cluster
        proxies.append(Proxy(cluster.nodes[0].port, seed).__enter__())
        return proxies[-1]

    yield start
    for proxy in proxies:
        proxy.__exit__(None, None, None)


FAULTS: dict[str, tuple[str, frozenset[int], dict[str, float]]] = {
    "requests cut": ("destination", _WRITING, {"cut_request": 0.05}),
    "responses cut": ("destination", _WRITING, {"cut_response": 0.05}),
    "responses lost after the append": ("destination", _WRITING, {"lose_response": 0.05}),
    "slow": ("destination", _WRITING | _READING, {"delay": 0.05}),
    "markers lost": ("destination", frozenset({WRITE_MARKERS}), {"lose_response": 0.2, "cut_request": 0.1}),
    "fetches cut": ("source", _READING, {"cut_response": 0.1, "cut_request": 0.05}),
}


@pytest.mark.nightly(but="lost")
@pytest.mark.parametrize("fault", FAULTS)
def test_a_bad_connection(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    behind: Callable[[str, int], Proxy],
    topic_name: str,
    fault: str,
) -> None:
    """Plain records and transactions are written all the while; afterwards everything is equal, and nothing FAILED."""
    role, keys, what = FAULTS[fault]
    proxy = behind(role, 1)
    addresses = {"source": source_cluster.bootstrap_servers, "destination": destination_cluster.bootstrap_servers}
    addresses[role] = proxy.bootstrap_servers
    topics.create(source_cluster.bootstrap_servers, topic_name, partitions=3)
    engine = start_engine(addresses["destination"])
    engine.create_link("link", addresses["source"])
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    proxy.make_faults(keys, **what)
    for seed in range(_MAX_ROUNDS):
        if seed >= _ROUNDS and (proxy.faults >= _FAULTS or "delay" in what):
            break
        records = produce.varied(600, 3, seed=seed)
        produce.write(source_cluster.bootstrap_servers, topic_name, records, settings={"batch.num.messages": 10})
        sources.write_transactions(source_cluster.bootstrap_servers, topic_name, partitions=3, rounds=12, seed=seed)
    proxy.heal()
    engine.wait_until_caught_up(topic_name, source_cluster)
    found = compare_topics(
        source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers, topic_name, raw=False
    )
    assert found.equal, str(found)
    assert proxy.faults >= _FAULTS or "delay" in what, f"only {proxy.faults} faults"


def _hide_leader(proxy: Proxy, topic: str) -> None:
    """Let the metadata say for a moment that the only partition of a topic has no leader."""
    readings = 0

    def without_leader(_: object, key: int, frame: bytes) -> bytes:
        nonlocal readings
        name = bytes([len(topic) + 1]) + topic.encode()
        if key != METADATA or name not in frame:
            return frame
        readings += 1
        at = frame.index(name) + len(name) + _BEFORE_LEADER_BYTES
        return frame[:at] + b"\xff" * 4 + frame[at + 4 :]

    proxy.damage(1.0, without_leader)
    time.sleep(_READING_SECONDS)  # Several parts of the engine read metadata.
    proxy.damage(0.0, without_leader)
    assert readings


@pytest.mark.nightly(but="another connection")
@pytest.mark.parametrize("fault", ["another connection ends", "no leader for a moment"])
def test_a_marker_that_is_delayed_on_an_open_connection_is_written_once(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    behind: Callable[[str, int], Proxy],
    topic_name: str,
    fault: str,
) -> None:
    """The partition was probed meanwhile, its gap was filled again, and it was FAILED (FOREIGN_WRITE)."""
    source, other, proxy = source_cluster.bootstrap_servers, f"other-{topic_name}", behind("destination", 1)
    engine = start_engine(proxy.bootstrap_servers)
    engine.create_link("link", source)
    for topic in (topic_name, other):
        topics.create(source, topic)
        produce.write(source, topic, produce.varied(10))
        engine.create_mirror("link", topic)
        engine.wait_until_caught_up(topic, source_cluster)
    proxy.stall(frozenset({WRITE_MARKERS}))
    sources.abort(source, topic_name, partitions=1, records=1)
    wait_until(lambda: proxy.held, "the marker to be sent")
    if fault == "another connection ends":
        proxy.make_faults(frozenset({PRODUCE}), lose_response=1.0)
        produce.write(source, other, produce.varied(1))
        wait_until(lambda: proxy.faults, "the connection to end")
        proxy.make_faults(frozenset())
    else:
        _hide_leader(proxy, topic_name)
    time.sleep(_READING_SECONDS + 1)  # Time in which the partition could be probed.
    proxy.heal()
    produce.write(source, topic_name, produce.varied(10))
    engine.wait_until_caught_up(topic_name, source_cluster)
    found = compare_topics(source, destination_cluster.bootstrap_servers, topic_name, raw=False)
    assert found.equal, str(found)


@pytest.mark.nightly
def test_an_interrupted_transaction_fills_its_gap_once(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    behind: Callable[[str, int], Proxy],
    topic_name: str,
) -> None:
    """Another transactional id filled the gap, and later the abort of the first transaction wrote a marker, too."""
    source, proxy = source_cluster.bootstrap_servers, behind("destination", 1)
    engine = start_engine(proxy.bootstrap_servers, settings={"replication": {"gap_filling": "transactions"}})
    engine.create_link("link", source)
    topics.create(source, topic_name)
    produce.write(source, topic_name, produce.varied(10))
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    proxy.make_faults(frozenset({END_TRANSACTION, INIT_PRODUCER_ID}), cut_request=1.0)
    sources.abort(source, topic_name, partitions=1, records=1)
    wait_until(lambda: proxy.faults, "the end of the transaction to be cut")
    proxy.make_faults(frozenset({INIT_PRODUCER_ID}), cut_request=1.0)
    produce.write(source, topic_name, produce.varied(10))
    time.sleep(3)  # Time in which the partition could be probed, and its gap filled.
    proxy.heal()
    time.sleep(_LONGEST_BACKOFF_SECONDS)  # Time in which the first transaction is aborted.
    produce.write(source, topic_name, produce.varied(10))
    engine.wait_until_caught_up(topic_name, source_cluster)
    found = compare_topics(source, destination_cluster.bootstrap_servers, topic_name, raw=False)
    assert found.equal, str(found)


def test_a_connection_can_break_after_transactions_have_filled_the_first_gap(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    behind: Callable[[str, int], Proxy],
    topic_name: str,
) -> None:
    """The broker still reports the producer as it was before the gap, so the markers looked like foreign records."""
    source, proxy = source_cluster.bootstrap_servers, behind("destination", 1)
    engine = start_engine(proxy.bootstrap_servers, settings={"replication": {"gap_filling": "transactions"}})
    engine.create_link("link", source)
    topics.create(source, topic_name, is_empty=True)  # Old records would bring an earlier gap.
    produce.write(source, topic_name, produce.varied(3))
    sources.abort(source, topic_name, partitions=1, records=1)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    proxy.make_faults(frozenset({PRODUCE}), cut_request=1.0)
    produce.write(source, topic_name, produce.varied(1))
    wait_until(lambda: proxy.faults, "the next batch to be cut")
    proxy.heal()
    engine.wait_until_caught_up(topic_name, source_cluster)
    found = compare_topics(source, destination_cluster.bootstrap_servers, topic_name, raw=False)
    assert found.equal, str(found)


async def _repeat_marker(destination, engine, topic, times):
    with closing(Cluster(Side.LOCAL, [destination.bootstrap_servers], Security())) as cluster:
        await cluster.metadata([])
        for _ in range(times):
            # This waits for the marker of the previous transaction.
            producer = await init_producer(cluster, transactional_ids(engine.state_topic, 0)[0])
            await add_partitions(cluster, producer, [(topic, 0)])
            await end_transaction(cluster, producer)


def test_the_next_process_compares_all_markers_at_the_log_end(
    source_cluster, destination_cluster, start_engine, topic_name
):
    """In both topics, the last marker lies in a gap of the source. In one, an earlier marker covers a record."""
    source, destination = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    engine = start_engine(settings={"replication": {"gap_filling": "transactions"}})
    engine.create_link("link", source)
    names = covered, harmless = f"{topic_name}-covered", f"{topic_name}-harmless"
    for name in names:
        topics.create(source, name)
        engine.create_mirror("link", name)
    for name in names:
        engine.wait_until_caught_up(name, source_cluster)
    engine.stop()
    end = topics.log_ends(source, covered)[0]
    produce.write(source, covered, produce.varied(1))
    for name in names:
        sources.abort(source, name, partitions=1, records=8)
        produce.write(source, name, produce.varied(3))
        asyncio.run(_repeat_marker(destination_cluster, engine, name, 6))
    engine.start()
    wait_until(lambda: engine.state(covered) == "FAILED", "the markers to be noticed")
    assert f"marker at offset {end}, where the source has a record" in engine.log()
    engine.wait_until_caught_up(harmless, source_cluster)
    found = compare_topics(source, destination, harmless, raw=False)
    assert found.equal, str(found)


def test_a_surplus_marker_is_noticed_although_the_broker_does_not_know_the_producer(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    behind: Callable[[str, int], Proxy],
    topic_name: str,
) -> None:
    """The marker has a producer id of the engine, so it was accepted, and the record at its offset was skipped."""
    source, proxy = source_cluster.bootstrap_servers, behind("source", 1)
    engine = start_engine(
        destination_cluster.bootstrap_servers, settings={"replication": {"gap_filling": "transactions"}}
    )
    engine.create_link("link", proxy.bootstrap_servers)
    topics.create(source, topic_name, is_empty=True)  # Old records would make the producer known.
    sources.abort(source, topic_name, partitions=1, records=1)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    proxy.stall(frozenset({FETCH}))
    wait_until(lambda: proxy.held, "a fetch to be held")
    produce.write(source, topic_name, produce.varied(3))
    asyncio.run(_repeat_marker(destination_cluster, engine, topic_name, 1))
    wait_until(lambda: engine.state(topic_name) == "FAILED", "the marker to be noticed")
    assert "Another client wrote offset 2 of" in engine.log()


@pytest.mark.nightly
def test_a_broker_that_ends_idle_connections(
    source_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """A gap that comes after a long time does not put in doubt what is copied meanwhile."""
    busy, rare = f"{topic_name}-busy", f"{topic_name}-rare"
    settings = {"connections.max.idle.ms": _IDLE_SECONDS * 1000}
    with AgedCluster(settings=settings, name="impatient", past=DESTINATION) as impatient:
        for topic in (busy, rare):
            topics.create(source_cluster.bootstrap_servers, topic)
        engine = start_engine(impatient.bootstrap_servers)
        engine.create_link("link", source_cluster.bootstrap_servers)
        for topic in (busy, rare):
            engine.create_mirror("link", topic)
        sources.abort(source_cluster.bootstrap_servers, rare, partitions=1, records=5)
        engine.wait_until_caught_up(rare, source_cluster)
        began = time.monotonic()
        number = 0
        while time.monotonic() < began + 2.5 * _IDLE_SECONDS:
            produce.write(source_cluster.bootstrap_servers, busy, produce.varied(10, seed=number))
            number += 1
            time.sleep(0.2)
        sources.abort(source_cluster.bootstrap_servers, rare, partitions=1, records=5)
        for topic in (busy, rare):
            engine.wait_until_caught_up(topic, source_cluster)
            found = compare_topics(source_cluster.bootstrap_servers, impatient.bootstrap_servers, topic, raw=False)
            assert found.equal, str(found)
        assert "closed the connection" not in engine.log()
        engine.stop()
