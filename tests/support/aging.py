"""Do in milliseconds what years do to a cluster: change leaders, use up ids, raise epochs, leave old records behind.

The requests are sent directly, because a client library needs a second for its first transaction.
"""

import itertools
import struct
import time
import uuid
from contextlib import contextmanager
from datetime import timedelta

from kafka.record.default_records import DefaultRecordBatchBuilder
from kio.schema.add_partitions_to_txn.v1.request import AddPartitionsToTxnRequest, AddPartitionsToTxnTopic
from kio.schema.allocate_producer_ids.v0.request import AllocateProducerIdsRequest
from kio.schema.alter_partition_reassignments.v0 import request as reassignment
from kio.schema.api_versions.v4.request import ApiVersionsRequest
from kio.schema.broker_registration.v3 import request as registration
from kio.schema.consumer_group_heartbeat.v0.request import ConsumerGroupHeartbeatRequest
from kio.schema.delete_records.v1 import request as deletion
from kio.schema.end_txn.v1.request import EndTxnRequest
from kio.schema.init_producer_id.v1.request import InitProducerIdRequest
from kio.schema.join_group.v3.request import JoinGroupRequest, JoinGroupRequestProtocol
from kio.schema.leave_group.v1.request import LeaveGroupRequest
from kio.schema.metadata.v7.request import MetadataRequest, MetadataRequestTopic
from kio.schema.produce.v8.request import PartitionProduceData, ProduceRequest, TopicProduceData
from kio.schema.unregister_broker.v0.request import UnregisterBrokerRequest

from tests.support.calls import GROUP, TRANSACTION, address_of, call, coordinator_of, send
from tests.support.waiting import wait_until

OLD = "old"
"""Start of the key and the value of each record in the past of a topic. Both are `old:OFFSET`."""

LOG_START, LOG_END, VISIBLE_RECORDS = 3, 10, 4
"""What `write_past` leaves in each partition."""

_TIMEOUT = timedelta(seconds=30)
_DAY_MS = 24 * 3600 * 1000
_NO_PRODUCER = (-1, -1)
_retired_ids = itertools.count(900)


def is_old(text):
    """Return whether a key or a value belongs to the past of a topic."""
    return text.startswith(f"{OLD}:")


def use_producer_ids(cluster, thousands):
    """Give out producer ids, so that later producers get higher ones."""
    with _retired_broker(cluster) as (controller, broker_id, epoch):
        for _ in range(thousands):
            call(controller, AllocateProducerIdsRequest(broker_id=broker_id, broker_epoch=epoch))


def raise_leader_epochs(cluster, topic, by):
    """Raise the leader epoch of each partition, and leave leaders and replicas as they are.

    A cancelled reassignment starts a new epoch, also in a cluster of one broker.
    """
    before = _partitions(address_of(cluster), topic)
    with _retired_broker(cluster) as (controller, broker_id, _):
        for is_cancelled in (False, True) * by:
            moves = tuple(
                reassignment.ReassignablePartition(
                    partition_index=index, replicas=None if is_cancelled else (*partition.replica_nodes, broker_id)
                )
                for index, (partition, _) in before.items()
            )
            topics = (reassignment.ReassignableTopic(name=topic, partitions=moves),)
            call(controller, reassignment.AlterPartitionReassignmentsRequest(topics=topics))

    def has_learned(node):
        now = _partitions(("127.0.0.1", node.port), topic)
        return all(
            now[index][0].leader_epoch >= partition.leader_epoch + by and broker_id not in now[index][0].replica_nodes
            for index, (partition, _) in before.items()
        )

    wait_until(lambda: all(has_learned(node) for node in cluster.nodes if node.running), "the epochs", pause=0.005)


def leader_epochs(cluster, topic):
    """Return the leader epoch of each partition."""
    return {index: partition.leader_epoch for index, (partition, _) in _partitions(address_of(cluster), topic).items()}


def write_past(cluster, topic):
    """Write deleted records, records of last week, a committed and an aborted transaction to each partition."""
    partitions = _partitions(address_of(cluster), topic)
    leaders = {}
    for index, (_, leader) in partitions.items():
        leaders.setdefault(leader, []).append(index)

    def write(offsets, days, producer=_NO_PRODUCER, sequence=-1, transactional_id=None):
        batch = _batch(offsets, days, producer, sequence, is_transactional=transactional_id is not None)
        for leader, indexes in leaders.items():
            data = tuple(PartitionProduceData(index=index, records=batch) for index in indexes)
            request = ProduceRequest(
                transactional_id=transactional_id,
                acks=-1,
                timeout=_TIMEOUT,
                topic_data=(TopicProduceData(name=topic, partition_data=data),),
            )
            call(leader, request)

    identity = f"{OLD}-{uuid.uuid4().hex}"
    coordinator = coordinator_of(cluster, identity, TRANSACTION)
    producer = _init_producer(coordinator, identity)
    write(range(LOG_START), days=20)
    write(range(LOG_START, 5), days=8)  # Older than the default retention of Kafka, and of a destination.
    for sequence, (offset, is_committed) in enumerate([(5, True), (7, False)]):
        topics = (AddPartitionsToTxnTopic(name=topic, partitions=tuple(partitions)),)
        request = AddPartitionsToTxnRequest(
            v3_and_below_transactional_id=identity,
            v3_and_below_producer_id=producer[0],
            v3_and_below_producer_epoch=producer[1],
            v3_and_below_topics=topics,
        )
        call(coordinator, request)
        write([offset], 3, producer, sequence, identity)
        end = EndTxnRequest(
            transactional_id=identity, producer_id=producer[0], producer_epoch=producer[1], committed=is_committed
        )
        call(coordinator, end)
    # A new epoch waits for the markers. They have the present time, so the producer would look active without a later record.
    write([LOG_END - 1], 2, _init_producer(coordinator, identity), 0)
    for leader, indexes in leaders.items():
        starts = tuple(deletion.DeleteRecordsPartition(partition_index=index, offset=LOG_START) for index in indexes)
        topics = (deletion.DeleteRecordsTopic(name=topic, partitions=starts),)
        call(leader, deletion.DeleteRecordsRequest(topics=topics, timeout=_TIMEOUT))


def raise_producer_epoch(cluster, transactional_id, by):
    """Start a transactional producer some times, and return its last producer id and epoch."""
    coordinator = coordinator_of(cluster, transactional_id, TRANSACTION)
    return max(_init_producer(coordinator, transactional_id) for _ in range(by))


def raise_group_epoch(cluster, group, by, *, is_classic=True):
    """Let a member join and leave a group some times."""
    coordinator = coordinator_of(cluster, group, GROUP)
    for _ in range(by):
        (_join_and_leave if is_classic else _heartbeat_and_leave)(coordinator, group)


def _join_and_leave(coordinator, group):
    without_topics = struct.pack(">hii", 0, 0, -1)
    request = JoinGroupRequest(
        group_id=group,
        session_timeout=_TIMEOUT,
        rebalance_timeout=_TIMEOUT,
        member_id="",
        protocol_type="consumer",
        protocols=(JoinGroupRequestProtocol(name="range", metadata=without_topics),),
    )
    call(coordinator, LeaveGroupRequest(group_id=group, member_id=call(coordinator, request).member_id))


def _heartbeat_and_leave(coordinator, group):
    member = {"group_id": group, "member_id": uuid.uuid4().hex, "topic_partitions": ()}
    joining = {"member_epoch": 0, "rebalance_timeout": _TIMEOUT, "subscribed_topic_names": (OLD,)}
    call(coordinator, ConsumerGroupHeartbeatRequest(**member, **joining))
    call(coordinator, ConsumerGroupHeartbeatRequest(**member, member_epoch=-1))


@contextmanager
def _retired_broker(cluster):
    """Register a broker that never runs. Provide the active controller, the broker's id and its epoch."""
    broker_id = next(_retired_ids)
    versions = call(address_of(cluster), ApiVersionsRequest(client_software_name=OLD, client_software_version="1"))
    request = registration.BrokerRegistrationRequest(
        broker_id=broker_id,
        cluster_id=cluster.cluster_id,
        incarnation_id=uuid.uuid4(),
        listeners=(registration.Listener(name="PLAINTEXT", host="127.0.0.1", port=1, security_protocol=0),),
        features=tuple(
            registration.Feature(
                name=feature.name, min_supported_version=feature.min_version, max_supported_version=feature.max_version
            )
            for feature in versions.supported_features
        ),
        rack=None,
        log_dirs=(uuid.uuid4(),),
    )
    controllers = itertools.cycle(("127.0.0.1", node.controller_port) for node in cluster.nodes if node.running)

    def register():
        controller = next(controllers)
        response = send(controller, request)
        assert not response.error_code, response
        return controller, response.broker_epoch

    controller, epoch = wait_until(register, "the active controller", pause=0.005)
    try:
        yield controller, broker_id, epoch
    finally:
        call(controller, UnregisterBrokerRequest(broker_id=broker_id))


def _batch(offsets, days, producer, sequence, *, is_transactional):
    builder = DefaultRecordBatchBuilder(2, 0, is_transactional, *producer, sequence, 1 << 20)
    for index, offset in enumerate(offsets):
        text = f"{OLD}:{offset}".encode()
        builder.append(index, int(time.time() * 1000) - days * _DAY_MS, text, text, [])
    return bytes(builder.build())


def _partitions(broker, topic):
    """Return the metadata of each partition, and the address of its leader."""
    request = MetadataRequest(topics=(MetadataRequestTopic(name=topic),), allow_auto_topic_creation=False)
    response = call(broker, request)
    brokers = {each.node_id: (each.host, each.port) for each in response.brokers}
    return {each.partition_index: (each, brokers[each.leader_id]) for each in response.topics[0].partitions}


def _init_producer(coordinator, transactional_id):
    request = InitProducerIdRequest(transactional_id=transactional_id, transaction_timeout=_TIMEOUT)
    response = call(coordinator, request)
    return response.producer_id, response.producer_epoch
