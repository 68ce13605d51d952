"""Every operation on a mirror topic ends, whatever a cluster refuses and whichever broker is gone."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager

import grpc
import pytest
from confluent_kafka.admin import AclBinding, AclOperation, AclPermissionType

from clusterlink_engine.admin.transactions import TransactionalProducer, add_partitions, end_transaction, init_producer
from clusterlink_engine.base.errors import Side
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.security.connection import Security
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_proto import v1
from tests.support import produce, reading, rights, sources, topics, ways
from tests.support.clusters import DESTINATION
from tests.support.engine import EngineProcess
from tests.support.equality import assert_becomes_equal
from tests.support.mirrored import PARTITIONS, StartEngine, mirrored, refused, write
from tests.support.proxy import Proxy
from tests.support.waiting import wait_until

_SECONDS = 60.0


def _wait_for(engine: EngineProcess, topic: str, state: str) -> v1.MirrorTopic:
    wait_until(lambda: engine.state(topic) == state, f"the mirror topic to be {state}")
    return engine.mirror(topic)


@pytest.mark.nightly
def test_neither_a_detach_nor_a_failover_waits_for_a_partition_without_a_leader(
    source_cluster: KafkaCluster,
    start_cluster: Callable[..., KafkaCluster],
    start_engine: StartEngine,
    topic_name: str,
) -> None:
    """Producers can write to the others at once. After a failover, any engine finishes it when its broker is back.

    Producers may be quicker. Their records do not count as records of the source.

    A detached topic can be taken up again, unless another client has written to the partition by then.
    """
    cluster = start_cluster(nodes=3, settings={"auto.leader.rebalance.enable": False}, past=DESTINATION)
    here = cluster.bootstrap_servers
    engine = start_engine(here)
    config = {"retention.ms": "8640000000000"}
    topics.create(source_cluster.bootstrap_servers, topic_name, partitions=PARTITIONS, config=config)
    detached, changed, late = f"{topic_name}-detached", f"{topic_name}-changed", f"{topic_name}-late"
    for topic in (detached, changed, late):
        topics.create(source_cluster.bootstrap_servers, topic, partitions=3)  # one for each broker
    engine.create_link("link", source_cluster.bootstrap_servers, mode=v1.LINK_MODE_BIDIRECTIONAL)
    for topic in (topic_name, detached, changed, late):
        write(source_cluster, topic, 1)
        engine.create_mirror("link", topic, replication_factor=1)
    for topic in (topic_name, detached, changed, late):
        engine.wait_until_caught_up(topic, source_cluster)
    ends = topics.log_ends(here, topic_name)
    leaders = {
        index: part.leader
        for index, part in topics.admin(here).list_topics(topic_name).topics[topic_name].partitions.items()
    }
    gone = [index for index, leader in leaders.items() if leader == leaders[0]]
    node = next(node for node in cluster.nodes if node.node_id == leaders[0])
    node.kill()
    for topic in (detached, changed):
        engine.delete_mirror(topic, keep=True)
    (lost,) = (
        index
        for index, part in topics.admin(here).list_topics(changed).topics[changed].partitions.items()
        if part.leader < 0
    )
    (unwritten,) = (
        index for index, part in topics.admin(here).list_topics(late).topics[late].partitions.items() if part.leader < 0
    )
    missing = [produce.Record(b"k", b"missing", partition=unwritten)] * 3
    late_end = topics.log_ends(source_cluster.bootstrap_servers, late)[unwritten]
    produce.write(source_cluster.bootstrap_servers, late, missing)
    engine.kill()
    engine.start()
    for topic in (topic_name, late):
        engine.failover(topic)
    _wait_for(engine, late, "STOPPED")
    stopped = _wait_for(engine, topic_name, "STOPPED")
    assert f"partition {gone[0]} has no leader" in stopped.state_detail
    assert topics.settings(here, topic_name)["retention.ms"] == "8640000000000"
    healthy = [index for index in leaders if index not in gone]
    produce.write(here, topic_name, [produce.Record(b"k", b"v", partition=index) for index in healthy])
    engine.kill()
    node.start()
    produce.write(here, late, [produce.Record(b"k", b"new", partition=unwritten)] * 7)
    engine.start()
    for topic in (topic_name, late):
        wait_until(lambda topic=topic: not engine.mirror(topic).state_detail, "the partition to be finished")  # type: ignore[misc]
    discarded = engine.restore(late, validate_only=True).partitions[unwritten]
    assert (discarded.offset_truncated_to, discarded.messages_truncated) == (late_end, len(missing))
    assert topics.log_ends(here, topic_name) == {index: end + (index in healthy) for index, end in ends.items()}
    produce.write(here, changed, [produce.Record(b"k", b"v", partition=lost)])
    with pytest.raises(grpc.RpcError) as refusal:
        engine.create_mirror("link", changed)
    assert f"partition {lost} differs from its source" in (refusal.value.details() or "")
    write(source_cluster, detached, 2)
    engine.create_mirror("link", detached)
    assert_becomes_equal(source_cluster, cluster, detached, raw=False)


def test_a_mirror_topic_that_cannot_be_created_can_be_deleted(
    source_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """The source is gone for good before anything was copied, so there is nothing to fail over to."""
    topics.create(source_cluster.bootstrap_servers, topic_name)
    engine = start_engine()
    with Proxy(int(source_cluster.bootstrap_servers.rpartition(":")[2]), seed=1) as proxy:
        engine.create_link("link", proxy.bootstrap_servers)
        engine.crash_at("write:1:after")
        with pytest.raises(grpc.RpcError):
            engine.create_mirror("link", topic_name)
        engine.wait(_SECONDS)
    engine.start()
    wait_until(lambda: engine.mirror(topic_name).state_detail, "the reason")
    assert engine.state(topic_name) == "CREATING"
    with refused("MIRROR_TOPIC_NOT_READY"):
        engine.failover(topic_name)
    engine.delete_mirror(topic_name, keep=True)
    assert not engine.mirror_topics.ListMirrorTopics(v1.ListMirrorTopicsRequest()).mirror_topics


@pytest.fixture
def secured(
    secured_clusters: tuple[KafkaCluster, KafkaCluster], start_engine: StartEngine, topic_name: str
) -> tuple[EngineProcess, KafkaCluster, KafkaCluster]:
    """Provide an engine that is not a super user on the destination, and mirrors a topic."""
    source, destination = secured_clusters
    state_topic = f"_state-{topic_name}"
    granted = [*rights.local(topic_name, state_topic), rights.MARKERS]
    rights.grant(destination.bootstrap_servers, "alice", granted)
    as_user = ways.plain_text("alice", "s").settings()
    engine = start_engine(destination.sasl_bootstrap_servers, state_topic=state_topic, settings=as_user)
    return mirrored(source, destination, engine, topic_name), source, destination


@contextmanager
def _denied(cluster: KafkaCluster, topic: str, *operations: AclOperation) -> Iterator[None]:
    """Take rights on a topic from the engine for a while."""
    denials: list[AclBinding] = [
        rights.acl(topic, "User:alice", operation, AclPermissionType.DENY) for operation in operations
    ]
    rights.create(cluster.bootstrap_servers, *denials)
    yield
    for denial in denials:
        rights.delete(cluster.bootstrap_servers, denial)


@pytest.mark.nightly
def test_a_refused_deletion_changes_nothing_and_refused_settings_do_not_delay_a_promote(
    secured: tuple[EngineProcess, KafkaCluster, KafkaCluster], topic_name: str
) -> None:
    engine, source, destination = secured
    with _denied(destination, topic_name, AclOperation.DELETE):
        with refused("TOPIC_AUTHORIZATION_FAILED"):
            engine.delete_mirror(topic_name)
        assert engine.state(topic_name) == "ACTIVE"
        write(source, topic_name, 2)
        assert_becomes_equal(source, destination, topic_name, raw=False)
    with _denied(destination, topic_name, AclOperation.ALTER_CONFIGS):
        engine.promote(topic_name)
        stopped = _wait_for(engine, topic_name, "STOPPED")
        assert [warning.code for warning in stopped.warnings] == ["SETTINGS_REFUSED"]
        assert "retention.ms" in stopped.state_detail
    write(destination, topic_name, 3)


@pytest.mark.nightly
def test_a_refused_rebuild_leaves_the_mirror_as_it_was(
    secured: tuple[EngineProcess, KafkaCluster, KafkaCluster], topic_name: str
) -> None:
    engine, source, destination = secured
    produce.write(destination.bootstrap_servers, topic_name, [produce.Record(b"k", b"foreign", partition=0)])
    failed = _wait_for(engine, topic_name, "FAILED")
    with _denied(destination, topic_name, AclOperation.DELETE):
        with refused("TOPIC_AUTHORIZATION_FAILED"):
            engine.rebuild(topic_name)
        found = engine.mirror(topic_name)
        assert (found.topic_id, found.error) == (failed.topic_id, failed.error)
    engine.rebuild(topic_name)
    assert_becomes_equal(source, destination, topic_name, raw=False)


async def _begin(bootstrap: str, topic: str) -> TransactionalProducer:
    """Add a partition to a transaction without writing to it, as a producer does whose batch is refused."""
    with closing(Cluster(Side.REMOTE, bootstrap.split(","), Security())) as cluster:
        await cluster.metadata([])
        producer = await init_producer(cluster, f"{topic}-app")
        assert not any((await add_partitions(cluster, producer, [(topic, 0)])).values())
        return producer


async def _end(bootstrap: str, producer: TransactionalProducer) -> None:
    with closing(Cluster(Side.REMOTE, bootstrap.split(","), Security())) as cluster:
        await cluster.metadata([])
        await end_transaction(cluster, producer)


@contextmanager
def _waited_for(engine: EngineProcess, cluster: KafkaCluster, topic: str) -> Iterator[None]:
    """Keep a transaction open on a topic until the engine says that it waits for it. Then write its marker."""
    producer = asyncio.run(_begin(cluster.bootstrap_servers, topic))
    yield
    name = producer.transactional_id
    wait_until(lambda: name in engine.mirror(topic).state_detail, "the transaction to be waited for")
    asyncio.run(_end(cluster.bootstrap_servers, producer))


@pytest.mark.nightly
def test_a_reverse_and_a_restore_wait_for_transactions_that_have_not_ended(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """The markers that end them would be written to the new mirror, which would be FAILED."""
    engine = mirrored(source_cluster, destination_cluster, start_engine(), topic_name, mode=v1.LINK_MODE_BIDIRECTIONAL)
    own = topics.log_ends(source_cluster.bootstrap_servers, topic_name)
    with _waited_for(engine, source_cluster, topic_name):
        engine.reverse(topic_name)
    wait_until(lambda: engine.mirror(topic_name).direction == v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE, "the turn")
    _wait_for(engine, topic_name, "ACTIVE")
    write(destination_cluster, topic_name, 2)
    assert_becomes_equal(destination_cluster, source_cluster, topic_name, raw=False, own_until=own)
    engine.failover(topic_name)
    _wait_for(engine, topic_name, "STOPPED")
    with _waited_for(engine, destination_cluster, topic_name):
        engine.restore(topic_name)
    _wait_for(engine, topic_name, "ACTIVE")
    assert_becomes_equal(source_cluster, destination_cluster, topic_name, raw=False)


@pytest.mark.nightly
@pytest.mark.parametrize("before", ["SEEDING", "ACTIVE"])
def test_a_failover_shows_no_filler_although_the_source_is_gone(
    start_cluster: Callable[..., KafkaCluster],
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    topic_name: str,
    before: str,
) -> None:
    """The source dies during the first copy, or while the mirror gets over what the source's retention has deleted."""
    source, here = start_cluster(), destination_cluster.bootstrap_servers
    engine = start_engine()
    engine.create_link("link", source.bootstrap_servers)
    if before == "ACTIVE":
        topics.create(source.bootstrap_servers, topic_name, config={"retention.ms": "-1", "compression.type": "lz4"})
        produce.write(source.bootstrap_servers, topic_name, produce.varied(500))
        engine.create_mirror("link", topic_name)
        engine.wait_until_caught_up(topic_name, source)
        engine.pause(topic_name)
        sources.leap(source, topic_name, 20_000_000)
        engine.resume(topic_name)
    else:
        sources.high_head(source, topic_name, 20_000_000, 100)
        topics.alter(source.bootstrap_servers, topic_name, {"compression.type": "lz4"})
        engine.create_mirror("link", topic_name)
    _wait_for(engine, topic_name, "SEEDING")
    source.nodes[0].kill()
    engine.kill()
    engine.start()
    engine.failover(topic_name)
    _wait_for(engine, topic_name, "STOPPED")
    ends = topics.log_ends(here, topic_name)
    with reading.consumer(here, "read_uncommitted") as reader:
        start = topics.log_starts(here, topic_name)[0]
        assert not list(reading.records(reader, topic_name, 0, start, ends[0]))
    assert topics.settings(here, topic_name)["compression.type"] == "lz4"
    produce.write(here, topic_name, produce.varied(10))
