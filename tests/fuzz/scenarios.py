"""Everything that the engine asks brokers over its own connections, in pieces that can be recorded and replayed."""

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from uuid import UUID

from clusterlink_engine.admin import (
    acls,
    brokers,
    clients,
    consumer_groups,
    destruction,
    group_membership,
    group_offsets,
    group_settings,
    log_dirs,
    open_transactions,
    own_producer,
    partitions,
    permission_probe,
    reassignments,
    share_offsets,
    single_batches,
    topic_creation,
    transactions,
)
from clusterlink_engine.admin.group_membership import GROUP, GroupConnection
from clusterlink_engine.admin.markers import may_write_markers
from clusterlink_engine.base.errors import BrokerRefusedError, KafkaError
from clusterlink_engine.model.acls import Acl
from clusterlink_engine.wire.capabilities import ClusterRole
from clusterlink_engine.wire.connection import choose_version
from clusterlink_engine.wire.protocol import fetch, produce, write_txn_markers
from clusterlink_engine.wire.records import record
from clusterlink_engine.wire.records.batch import patch
from tests.fuzz.replay import SCRAM, AskedCluster

NODE = 1
TOPIC = "fuzzed"  # of two partitions, with records in both
GROUP_ID = "fuzzed-group"
KEY = b"a key that no record has"
_PARTITIONS = [(TOPIC, 0), (TOPIC, 1)]

Scenario = Callable[[AskedCluster], Awaitable[object]]


async def _metadata(cluster: AskedCluster) -> None:
    found = await cluster.metadata([TOPIC])
    for topic in found.topics.values():
        int(topic.topic_id, 16)
        for partition in topic.partitions.values():
            assert partition.leader < 2**31
    (await cluster.open(NODE)).close()


async def _ends(cluster: AskedCluster) -> None:
    for ask in (partitions.log_ends, partitions.high_watermarks, partitions.log_starts, partitions.last_stable_offsets):
        await ask(cluster, NODE, _PARTITIONS)
    await partitions.offsets_at(cluster, NODE, _PARTITIONS, 0)


async def _producers(cluster: AskedCluster) -> None:
    await own_producer.producer_states(cluster, NODE, dict.fromkeys(_PARTITIONS, 7))
    await own_producer.init_producer_id(cluster)


async def _topics(cluster: AskedCluster) -> None:
    made = (await topic_creation.create_topics(cluster, {"made": topic_creation.NewTopic(1, 1, {})}))["made"]
    if isinstance(made, KafkaError):
        raise made  # As callers do. The damage can be in the error code.
    await destruction.delete_topic(cluster, UUID(made).hex, destruction.NeverWritten(UUID(made).hex, {}))


async def _records(cluster: AskedCluster) -> None:
    at = single_batches.LogOffset(TOPIC, cluster.topic_id, 0, 1)
    await single_batches.batches_at(cluster, NODE, [at])
    await single_batches.find_key(cluster, NODE, at._replace(offset=0), 2, KEY)
    await destruction.delete_records(cluster, NODE, {(TOPIC, 1): (1, destruction.Fillers(1))})


async def _produce(cluster: AskedCluster) -> None:
    connection = await cluster.open(NODE)
    version = choose_version(connection, produce.API_KEY, produce.LOWEST, produce.HIGHEST)
    made = record.tombstones(0, 3, b"key", 1)
    patch(made.view, -1, -1, -1)
    body = produce.encode(version, [produce.ProducePartition(TOPIC, cluster.topic_id, 0, made.view)], timeout_ms=1000)
    response = await connection.send(produce.API_KEY, version, body, flexible=True)
    try:
        produce.decode(version, response, 1)
    except Exception as error:
        raise connection.violated(repr(error)) from error


async def _fetch(cluster: AskedCluster) -> None:
    connection = await cluster.open(NODE)
    version = choose_version(connection, fetch.API_KEY, fetch.LOWEST, fetch.HIGHEST)
    wanted = [fetch.FetchPartition(TOPIC, cluster.topic_id, index, 0, 1 << 20) for index in (0, 1)]
    body = fetch.encode(version, wanted, max_wait_ms=0, min_bytes=0, max_bytes=1 << 20)
    response = await connection.send(fetch.API_KEY, version, [body], flexible=version >= fetch.FLEXIBLE)
    try:
        fetch.decode(version, response, 2)
    except Exception as error:
        raise connection.violated(repr(error)) from error


async def _groups(cluster: AskedCluster) -> None:
    node = await group_membership.find_coordinator(cluster, GROUP_ID, GROUP)
    await group_membership.find_coordinators(cluster, [GROUP_ID], GROUP)
    member = GroupConnection(await cluster.open(node), GROUP_ID, "clusterlink")
    joined = await member.join("", {"test": b"about"}, session_seconds=6, rebalance_seconds=6)
    await member.sync(joined, {joined.member_id: b"work"})
    await member.heartbeat(joined)
    await member.leave(joined.member_id)


async def _offsets(cluster: AskedCluster) -> None:
    connection = await cluster.open(NODE)
    wanted = dict.fromkeys(_PARTITIONS, group_offsets.Committed(1, "text"))
    codes = await group_offsets.commit_offsets(connection, GROUP_ID, wanted)
    assert codes.keys() <= wanted.keys()
    await consumer_groups.list_groups(cluster, NODE)
    found, errors = await group_offsets.fetch_offsets(cluster, NODE, [GROUP_ID])
    assert {*found, *errors} <= {GROUP_ID}
    await group_offsets.delete_offsets(connection, GROUP_ID, _PARTITIONS)


async def _share_groups(cluster: AskedCluster) -> None:
    connection = await cluster.open(NODE)
    wanted = dict.fromkeys(_PARTITIONS, group_offsets.Committed(1, ""))
    codes = await share_offsets.alter_start_offsets(connection, "shared", wanted)
    assert codes.keys() == wanted.keys()
    found, errors = await share_offsets.fetch_start_offsets(cluster, NODE, ["shared"])
    assert {*found, *errors} <= {"shared"}
    assert (
        await group_settings.alter_settings(cluster, {"shared": {"share.auto.offset.reset": "earliest"}})
    ).keys() <= {"shared"}
    settings, errors = await group_settings.own_settings(cluster, ["shared"])
    assert {*settings, *errors} <= {"shared"}


async def _members(cluster: AskedCluster) -> None:
    found = await consumer_groups.groups_with_members(cluster, TOPIC)
    assert all(has_partitions in (False, True) for has_partitions in found.values())


async def _acls(cluster: AskedCluster) -> None:
    names = ("TOPIC", TOPIC, "LITERAL", "User:x", "*", "WRITE", "DENY")
    acl = Acl(**dict(zip(Acl.model_fields, names, strict=True)))
    await acls.create_acls(cluster, [acl])
    await acls.describe_acls(cluster)
    await acls.delete_acls(cluster, [acl])
    await acls.may_describe(cluster, NODE, TOPIC)
    await acls.may_be_open(cluster, NODE)


async def _markers(cluster: AskedCluster) -> None:
    connection = await cluster.open(NODE)
    version = choose_version(connection, write_txn_markers.API_KEY, write_txn_markers.LOWEST, write_txn_markers.HIGHEST)
    body = write_txn_markers.encode([write_txn_markers.Marker(7, 1, 1, tuple(_PARTITIONS))])
    response = await connection.send(write_txn_markers.API_KEY, version, [body], flexible=True)
    try:
        write_txn_markers.decode(response, _PARTITIONS)
    except Exception as error:
        raise connection.violated(repr(error)) from error
    await may_write_markers(cluster, TOPIC)


async def _attempts(cluster: AskedCluster) -> None:
    for resource_type, operation in permission_probe.ATTEMPTED:
        codes = await permission_probe.attempt(cluster, resource_type, operation, ["attempted"])
        assert all(isinstance(code, int) for code in codes.values())
    await permission_probe.cluster_operations(cluster)


async def _brokers(cluster: AskedCluster) -> None:
    await brokers.broker_settings(cluster, NODE, ["auto.create.topics.enable"])
    await brokers.topic_settings(cluster, [TOPIC], ["cleanup.policy"])
    with suppress(BrokerRefusedError):  # without the right
        await brokers.controller_time(cluster)
    (await cluster.capabilities()).refusal(ClusterRole.DESTINATION)
    sizes = await log_dirs.log_sizes(cluster, NODE, TOPIC, [0, 1])
    assert sizes is None or sizes.keys() <= {0, 1}


async def _replicas(cluster: AskedCluster) -> None:
    topic = (await cluster.metadata([TOPIC])).topics.get(TOPIC)
    if topic is not None:
        assert (await reassignments.after_moves(cluster, topic)).partitions.keys() == topic.partitions.keys()
    assert all(isinstance(rack, str) for rack in (await reassignments.racks(cluster)).values())


async def _transactions(cluster: AskedCluster) -> None:
    producer = await transactions.init_producer(cluster, "fuzzed-id")
    await transactions.add_partitions(cluster, producer, _PARTITIONS)
    found = await open_transactions.open_transactions(cluster)
    assert all(isinstance(name, str) for names in found.values() for name in names)
    await transactions.end_transaction(cluster, producer)


async def _clients(cluster: AskedCluster) -> None:
    await clients.scram_users(cluster)
    await clients.quotas(cluster)


async def _everything(cluster: AskedCluster) -> None:
    await cluster.topic_names()


async def _scram(cluster: AskedCluster) -> None:
    with suppress(KafkaError):  # the recorded broker responds with another nonce, always
        await cluster.metadata([])


SCENARIOS: Mapping[str, Scenario] = {
    "metadata": _metadata,
    "topic names": _everything,
    "log ends": _ends,
    "producers": _producers,
    "topics": _topics,
    "records": _records,
    "produce": _produce,
    "fetch": _fetch,
    "groups": _groups,
    "offsets": _offsets,
    "share groups": _share_groups,
    "members": _members,
    "acls": _acls,
    "markers": _markers,
    "transactions": _transactions,
    "attempts": _attempts,
    "brokers": _brokers,
    "replicas": _replicas,
    "clients": _clients,
    SCRAM: _scram,
}
