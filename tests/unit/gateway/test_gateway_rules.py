"""Each protocol rule of the gateway, as a conversation between a client, the rules and a broker."""

from itertools import islice

import pytest
from kafka.protocol.admin import CreateTopicsRequest
from kafka.protocol.admin.cluster import DescribeClusterRequest, DescribeClusterResponse
from kafka.protocol.consumer import fetch, group, offsets
from kafka.protocol.metadata.api_versions import ApiVersionsRequest, ApiVersionsResponse
from kafka.protocol.metadata.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from kafka.protocol.metadata.metadata import MetadataRequest, MetadataResponse
from kafka.protocol.producer import transaction as txn

from clusterlink_engine.gateway.clients import Client, described
from clusterlink_engine.gateway.exchange import Held, RefusalError, Request
from clusterlink_engine.gateway.messages import ConsumerGroupHeartbeatRequest as Beat
from clusterlink_engine.gateway.messages import ConsumerGroupHeartbeatResponse as Beaten
from clusterlink_engine.gateway.rules.requests import APIS, exchange_of
from clusterlink_engine.model.producer_ids import virtual_id, writer_of
from clusterlink_engine.model.routes import HOLDING_WRITES, SELF_RELEASING, RoutePhase
from clusterlink_engine.wire.error_codes import Code
from clusterlink_proto import v1
from tests.support.gateway import ACTIVE, SHOWN, Talk, batch, orders, produce, produced, producer_of, route_with

OLD = virtual_id(5, 1)
LAST = [v1.ProducerSequence(topic="t", partition=0, producer_id=OLD, epoch=3, last_sequence=9)]
MOVED = [
    v1.MovedTransactionalId(name="x", shown_id=OLD, shown_epoch=3, active_id=8, active_epoch=1, has_committed=True)
]


def _client(software):
    client = Client("10.0.0.1")
    client.software = software
    return client


def _metadata(cluster_id="second"):
    broker, topic = MetadataResponse.MetadataResponseBroker, MetadataResponse.MetadataResponseTopic
    partition = topic.MetadataResponsePartition(leader_id=1, leader_epoch=4, replica_nodes=[1], isr_nodes=[1])
    return MetadataResponse(
        cluster_id=cluster_id,
        brokers=[broker(node_id=1, host="real", port=9092), broker(node_id=2, host="new", port=9092)],
        topics=[topic(name="t", topic_id=ACTIVE, partitions=[partition])],
    )


def _written(talk):
    return [producer_of(part.records) for topic in talk.sent.topic_data for part in topic.partition_data]


def _add_partitions(name="x", producer_id=OLD, epoch=3):
    return txn.AddPartitionsToTxnRequest(
        v3_and_below_transactional_id=name, v3_and_below_producer_id=producer_id, v3_and_below_producer_epoch=epoch
    )


def _commit(member="moving", offset=5):
    topic = group.OffsetCommitRequest.OffsetCommitRequestTopic
    partitions = [topic.OffsetCommitRequestPartition(committed_offset=offset, committed_leader_epoch=4)]
    return group.OffsetCommitRequest(
        group_id="g", member_id=member, generation_id_or_member_epoch=9, topics=[topic(name="t", partitions=partitions)]
    )


def _committed(error):
    topic = group.OffsetCommitResponse.OffsetCommitResponseTopic
    partitions = [topic.OffsetCommitResponsePartition(error_code=error)]
    return group.OffsetCommitResponse(topics=[topic(name="t", partitions=partitions)])


def _commit_in_transaction(**fields):
    topic = txn.TxnOffsetCommitRequest.TxnOffsetCommitRequestTopic
    partitions = [topic.TxnOffsetCommitRequestPartition(committed_offset=5, committed_leader_epoch=4)]
    return txn.TxnOffsetCommitRequest(topics=[topic(name="t", partitions=partitions)], **fields)


def _asked(error=Code.UNKNOWN_MEMBER_ID):
    """Return the response to the gateway's question whether the client can be a member at this broker."""
    return group.HeartbeatResponse(error_code=error)


def _handover(**fields):
    return [v1.GroupHandover(group="g", guests=["moving"], **fields)]


# Addresses, versions, fixed ids and epochs.


@pytest.mark.parametrize("version", [4, 9, 12])
def test_metadata_show_the_gateway_the_first_ids_and_no_epoch(version):
    route = route_with()
    got = Talk(route, MetadataRequest(), version).respond(_metadata()).got(MetadataResponse)
    assert [(one.node_id, one.host, one.port) for one in got.brokers] == [(1, "gateway", 9193)]
    assert (got.cluster_id, got.topics[0].partitions[0].leader_epoch) == ("first", -1)
    assert got.topics[0].topic_id == (SHOWN if version >= 10 else None)
    assert route.active_brokers[1] == ("real", 9092)


@pytest.mark.parametrize("version", [0, 12])
@pytest.mark.parametrize(("generation", "ports"), [(1, {1: 9193}), (2, {1: 9193, 7: 9194})])
def test_no_broker_id_vanishes_in_a_switchover(version, generation, ports):
    route = route_with(broker_ports={1: 9193, 7: 9194}, generation=generation)
    got = Talk(route, MetadataRequest(topics=[]), version).respond(_metadata()).got(MetadataResponse)
    assert {one.node_id: one.port for one in got.brokers} == ports
    assert 7 not in route.active_brokers


def test_a_topic_is_found_by_the_id_that_clients_know():
    asked = MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(topic_id=SHOWN, name=None)])
    assert Talk(route_with(), asked, 12).sent.topics[0].topic_id == ACTIVE


def test_brokers_of_another_cluster_are_never_used():
    route = route_with()
    with pytest.raises(RefusalError, match='"third", not to "second"'):
        Talk(route, MetadataRequest(), 12).respond(_metadata("third"))
    assert not route.active_brokers


def test_a_cluster_id_that_has_swallowed_other_fields_is_not_quoted():
    with pytest.raises(RefusalError, match='belongs to another cluster, not to "second"'):
        Talk(route_with(), MetadataRequest(), 12).respond(_metadata("third\0\fconfidential"))


@pytest.mark.parametrize(("node", "shown"), [(1, (0, "gateway", 9193)), (2, (Code.COORDINATOR_NOT_AVAILABLE, "", -1))])
@pytest.mark.parametrize("version", [2, 4])
def test_no_real_address_of_a_coordinator_is_shown(version, node, shown):
    real = {"node_id": node, "host": "real", "port": 9092}
    response = FindCoordinatorResponse(coordinators=[FindCoordinatorResponse.Coordinator(key="g", **real)], **real)
    got = Talk(route_with(), FindCoordinatorRequest(), version).respond(response).got(FindCoordinatorResponse)
    found = got.coordinators[0] if version >= 4 else got
    assert (found.error_code, found.host, found.port) == shown


def test_a_described_cluster_has_the_gateways_addresses():
    brokers = [DescribeClusterResponse.DescribeClusterBroker(broker_id=1, host="real", port=1)]
    talk = Talk(route_with(), DescribeClusterRequest(), 0)
    got = talk.respond(DescribeClusterResponse(cluster_id="second", brokers=brokers)).got(DescribeClusterResponse)
    assert (got.cluster_id, got.brokers[0].host) == ("first", "gateway")


def test_only_known_requests_of_both_clusters_are_offered_and_no_feature():
    ranges = [v1.ApiRange(api_key=key, max_version=most) for key, most in ((0, 13), (3, 9), (23, 4))]
    response = ApiVersionsResponse(
        api_keys=[ApiVersionsResponse.ApiVersion(api_key=key, max_version=13) for key in (0, 1, 3, 23)],
        finalized_features=[ApiVersionsResponse.FinalizedFeatureKey(name="transaction.version", max_version_level=2)],
    )
    talk = Talk(route_with(apis=ranges), ApiVersionsRequest(client_software_name="a", client_software_version="1"), 4)
    got = talk.respond(response).got(ApiVersionsResponse)
    assert [(api.api_key, api.max_version) for api in got.api_keys] == [(0, 9), (3, 9)]
    assert not got.finalized_features
    assert talk.client.software == "a 1"


def test_no_version_is_offered_that_the_other_cluster_has_dropped():
    ranges = [v1.ApiRange(api_key=key, min_version=lowest, max_version=17) for key, lowest in ((0, 3), (1, 13))]
    response = ApiVersionsResponse(api_keys=[ApiVersionsResponse.ApiVersion(api_key=n, max_version=17) for n in (0, 1)])
    got = Talk(route_with(apis=ranges), ApiVersionsRequest(), 2).respond(response).got(ApiVersionsResponse)
    assert [(api.api_key, api.min_version, api.max_version) for api in got.api_keys] == [(0, 3, 9)]


def test_no_offered_version_has_real_addresses_or_ids_in_its_data_or_newer_transactions():
    last_without = {0: 9, 1: 12, 3: 12, 8: 9, 9: 9, 18: 4, 22: 4, 24: 3, 25: 3, 26: 3, 28: 3}
    assert {key: APIS[key].highest for key in last_without} == last_without


def test_an_unknown_request_is_refused():
    with pytest.raises(RefusalError, match="version 4 of the request 23"):
        Talk(route_with(), offsets.OffsetForLeaderEpochRequest(), 4)


def test_a_newer_version_of_api_versions_is_refused_by_the_gateway_itself():
    request = Request(bytearray(b"\0\0\0\x0a\0\x12\0\x05\0\0\0\7\xff\xff"), 0)
    with pytest.raises(StopIteration) as end:
        next(exchange_of(request, route_with(), Client("")))
    got = ApiVersionsResponse.decode(end.value.value, version=0, header=True, framed=True)
    assert (got.error_code, got.api_keys[0].max_version) == (Code.UNSUPPORTED_VERSION, 4)


def test_a_request_that_is_not_offered_is_refused():
    with pytest.raises(RefusalError, match="version 10 of the request 0"):
        Talk(route_with(), produce(batch(OLD)), 10)


@pytest.mark.parametrize("version", range(4, 13))
def test_a_fetch_loses_its_epochs_and_nothing_else(version):
    def asked(epoch):
        topic = fetch.FetchRequest.FetchTopic
        fields = {"current_leader_epoch": epoch, "last_fetched_epoch": epoch, "fetch_offset": 77}
        parts = [topic.FetchPartition(partition=index, **fields) for index in range(2)]
        return fetch.FetchRequest(topics=[topic(topic=name, partitions=parts) for name in "tu"], rack_id="r")

    talk = Talk(route_with("COPYING_GROUPS"), asked(0), version)
    assert talk.sent.encode(version=version) == asked(-1).encode(version=version)


def test_other_requests_lose_their_epochs():
    topic = offsets.ListOffsetsRequest.ListOffsetsTopic
    asked = offsets.ListOffsetsRequest(topics=[topic(partitions=[topic.ListOffsetsPartition(current_leader_epoch=0)])])
    assert Talk(route_with(), asked, 7).sent.topics[0].partitions[0].current_leader_epoch == -1
    for commit, version in ((_commit(), 8), (_commit_in_transaction(), 3)):
        assert Talk(route_with(), commit, version).sent.topics[0].partitions[0].committed_leader_epoch == -1


# Holds.

_KINDS = {
    "new transaction": (_add_partitions("new"), 3),
    "open transaction": (_add_partitions("open"), 3),
    "end": (txn.EndTxnRequest(transactional_id="open"), 3),
    "produce": (produce(batch(OLD, 3, 10)), 9),
    "first batch": (produce(batch(OLD, 3, 10)), 9),
    "producer id": (txn.InitProducerIdRequest(), 4),
    "offsets in a transaction": (_commit_in_transaction(), 3),
    "new topic": (CreateTopicsRequest(), 6),
    "commit": (_commit(), 8),
    "heartbeat of KIP-848": (Beat(group_id="g"), 1),
    "join": (group.JoinGroupRequest(group_id="g"), 5),
    "heartbeat": (group.HeartbeatRequest(group_id="g"), 4),
}
_WRITES = list(_KINDS)[: list(_KINDS).index("commit")]


@pytest.mark.parametrize(
    ("phase", "held"),
    [
        ("PREPARING", []),
        ("DRAINING", ["new transaction"]),
        *((phase, _WRITES) for phase in ("HOLDING", "COMMITTING", "ROLLING_BACK", "REVERSING")),
        ("COPYING_GROUPS", [*_WRITES, "commit", "heartbeat of KIP-848", "join"]),
        ("SETTLING", []),
    ],
)
def test_what_each_phase_holds(phase, held):
    route = route_with(phase)
    route.open_transactions.add("open")
    talks = {name: Talk(route, *request) for name, request in _KINDS.items()}
    assert [name for name, talk in talks.items() if talk.is_held] == held
    route.follow(orders("READY"))
    assert all(talks[name].wake().sent is not None for name in held)


@pytest.mark.parametrize("name", _WRITES)
def test_each_write_counts_as_in_flight_for_a_hold(name):
    route = route_with(sequences=LAST)
    route.holds.in_flight[Talk(route, *_KINDS[name]).step.kind] += 1
    route.follow(orders("HOLDING"))
    assert not route.confirms


def test_a_transaction_that_has_a_partition_may_add_more_while_new_ones_are_held():
    route, kind = route_with(), txn.AddPartitionsToTxnResponse
    topic = kind.AddPartitionsToTxnTopicResult(
        results_by_partition=[kind.AddPartitionsToTxnTopicResult.AddPartitionsToTxnPartitionResult()]
    )
    Talk(route, _add_partitions(), 3).respond(kind(results_by_topic_v3_and_below=[topic]))
    route.follow(orders("DRAINING"))
    assert not Talk(route, _add_partitions(), 3).is_held


def test_a_transaction_is_open_from_its_first_accepted_request_to_its_end():
    route = route_with()
    adding = txn.AddOffsetsToTxnRequest(transactional_id="x", group_id="g")
    Talk(route, adding, 3).respond(txn.AddOffsetsToTxnResponse(error_code=Code.CONCURRENT_TRANSACTIONS))
    assert "x" not in route.open_transactions
    Talk(route, adding, 3).respond(txn.AddOffsetsToTxnResponse())
    assert "x" in route.open_transactions
    Talk(route, txn.EndTxnRequest(transactional_id="x"), 3).respond(txn.EndTxnResponse())
    assert "x" not in route.open_transactions


@pytest.mark.parametrize("phase", RoutePhase)
def test_gateways_and_the_engine_agree_in_which_phases_writes_are_held_and_released(phase):
    holds = route_with(phase).holds
    assert bool(list(islice(holds.wait(Held.NEW_TRANSACTIONS), 1))) is (phase in HOLDING_WRITES)
    assert (holds.release_at < float("inf")) is (phase in SELF_RELEASING)


def test_a_hold_is_confirmed_only_without_writes_in_flight():
    route = route_with("HOLDING")
    route.holds.in_flight.update([Held.WRITES, Held.GROUP_CHANGES])
    assert not route.confirms
    route.holds.in_flight[Held.WRITES] -= 1
    assert route.confirms


def test_a_gateway_measures_the_pause_of_each_switchover():
    holds = route_with("PREPARING").holds
    for phase, now, seconds in (("DRAINING", 1, 0), ("REVERSING", 2, 0), ("SETTLING", 4, 3), ("READY", 9, 3)):
        holds.follow(orders(phase), now)
        assert holds.pause_seconds == seconds
    holds.follow(orders("PREPARING", attempt=2), 10)
    assert holds.pause_seconds == 0


def test_a_gateway_that_has_released_never_promises_and_one_that_has_promised_never_releases():
    route = route_with("HOLDING")
    assert route.holds.release_at == 105
    route.holds.release()
    route.follow(orders("COMMITTING"))
    assert not route.confirms
    assert not Talk(route, produce(batch(OLD)), 9).is_held
    route.follow(orders("COMMITTING", attempt=2))
    assert route.confirms
    assert route.holds.release_at == float("inf")


# Producers.


def test_producers_of_two_generations_never_share_an_id():
    def id_in(generation):
        talk = Talk(route_with(generation=generation), txn.InitProducerIdRequest(transactional_id=None), 4)
        return talk.respond(txn.InitProducerIdResponse(producer_id=5)).got(txn.InitProducerIdResponse).producer_id

    assert len({5, id_in(1), id_in(2)}) == 3


@pytest.mark.parametrize("version", [3, 7, 9])
def test_a_producer_writes_with_another_id_in_each_generation(version):
    written = [_written(Talk(route_with(generation=n), produce(batch(OLD, 3, 10)), version))[0] for n in (1, 3)]
    assert written[0][0] != written[1][0]
    assert (writer_of(written[1][0], 3), *written[1][1:]) == (OLD, 3, 10)


def test_a_damaged_batch_stays_damaged():
    talk = Talk(route_with(), produce(batch(OLD)[:-1] + b"?"), 9)
    with pytest.raises(AssertionError):
        _written(talk)


def test_a_moved_transactional_producer_continues_with_the_new_pair_from_sequence_0():
    route = route_with(sequences=LAST, transactional_ids=MOVED)
    added = Talk(route, _add_partitions(), 3).sent
    assert (added.v3_and_below_producer_id, added.v3_and_below_producer_epoch) == (8, 1)
    assert _written(Talk(route, produce(batch(OLD, 3, 10), batch(OLD, 3, 0), name="x"), 9)) == [(8, 1, 0), (8, 1, 0)]


@pytest.mark.parametrize(
    "kind", [txn.InitProducerIdRequest, txn.AddOffsetsToTxnRequest, txn.TxnOffsetCommitRequest, txn.EndTxnRequest]
)
def test_each_request_of_a_moved_transactional_producer_has_the_new_pair(kind):
    sent = Talk(
        route_with(transactional_ids=MOVED), kind(transactional_id="x", producer_id=OLD, producer_epoch=3), 3
    ).sent
    assert (sent.producer_id, sent.producer_epoch) == (8, 1)


def test_a_zombie_is_not_translated_and_a_new_producer_has_its_own_pair():
    route = route_with(transactional_ids=MOVED)
    assert _written(Talk(route, produce(batch(OLD, 2), name="x"), 9)) == [(OLD, 2, 0)]
    assert _written(Talk(route, produce(batch(virtual_id(5, 2), 3), name="x"), 9)) == [(5, 3, 0)]


@pytest.mark.parametrize(("committed", "error"), [(True, Code.NONE), (False, Code.INVALID_TXN_STATE)])
def test_the_end_of_a_transaction_whose_response_was_lost_can_be_repeated(committed, error):
    ending = txn.EndTxnRequest(transactional_id="x", producer_id=OLD, producer_epoch=3, committed=committed)
    talk = Talk(route_with(transactional_ids=MOVED), ending, 3)
    assert (
        talk.respond(txn.EndTxnResponse(error_code=Code.INVALID_TXN_STATE)).got(txn.EndTxnResponse).error_code == error
    )


def test_only_what_a_broker_has_accepted_is_reported():
    route, client = route_with(), Client("10.0.0.1")
    refused = txn.InitProducerIdResponse(error_code=Code.TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
    Talk(route, txn.InitProducerIdRequest(transactional_id="foreign"), 4, client).respond(refused)
    talk = Talk(route, produce(batch(-1), acks=0), 9, client)
    assert described([client], "a") == ([], False)
    talk.respond(produced({0: 0}))
    expected = v1.RouteClient(client_id="app", host="10.0.0.1", gateway="a", written_topics=["t"])
    expected.uses_acks_zero = expected.lacks_idempotence = True
    expected.request_versions[:] = [9, 2204]
    assert described([client], "a") == ([expected], False)


# Groups.


def test_a_classic_migrating_member_commits_as_the_placeholder_and_joins_with_a_new_id():
    route = route_with("SETTLING", handovers=_handover(seat_member_id="placeholder", seat_generation=1))
    beat = Talk(route, group.HeartbeatRequest(group_id="g", member_id="moving"), 4)
    assert beat.respond(_asked()).got(group.HeartbeatResponse).error_code == Code.REBALANCE_IN_PROGRESS
    sync = Talk(route, group.SyncGroupRequest(group_id="g", member_id="moving"), 5)
    assert sync.respond(_asked()).got(group.SyncGroupResponse).error_code == Code.REBALANCE_IN_PROGRESS
    committed = Talk(route, _commit(), 8).sent
    assert (committed.member_id, committed.generation_id_or_member_epoch) == ("placeholder", 1)
    assert Talk(route, _commit("other"), 8).sent.member_id == "other"
    join = Talk(route, group.JoinGroupRequest(group_id="g", member_id="moving"), 7)
    assert (join.sent.member_id, route.arrived_members) == ("", set())
    join.respond(group.JoinGroupResponse(error_code=Code.MEMBER_ID_REQUIRED, member_id="new"))
    assert (join.sent.member_id, route.arrived_members) == ("new", {"moving"})
    assert not join.respond(group.JoinGroupResponse(member_id="new")).got(group.JoinGroupResponse).error_code


@pytest.mark.parametrize("error", [Code.UNKNOWN_MEMBER_ID, Code.ILLEGAL_GENERATION])
@pytest.mark.parametrize("member", ["moving", "other"])
def test_a_classic_migrating_member_keeps_its_partitions_if_it_commits_after_the_placeholder_has_left(member, error):
    route = route_with(handovers=_handover(is_complete=True))
    got = Talk(route, _commit(member), 8).respond(_committed(error)).got(group.OffsetCommitResponse)
    assert got.topics[0].partitions[0].error_code == (Code.REBALANCE_IN_PROGRESS if member == "moving" else error)


@pytest.mark.parametrize(
    ("member", "error", "sent"), [("moving", 0, 517), ("moving", Code.NOT_COORDINATOR, 515), ("other", 0, 515)]
)
def test_a_repeated_commit_of_a_migrating_member_does_not_undo_a_newer_one(member, error, sent):
    route, client = route_with("SETTLING", handovers=_handover()), Client("10.0.0.1")
    Talk(route, _commit(member, 517), 9, client).respond(_committed(error))
    assert Talk(route, _commit(member, 515), 9, client).sent.topics[0].partitions[0].committed_offset == sent
    assert Talk(route, _commit(member, 518), 9, client).sent.topics[0].partitions[0].committed_offset == 518


@pytest.mark.parametrize(("member", "sent"), [("moving", (None, -1)), ("other", ("other", 4))])
def test_a_migrating_member_reads_its_offsets_without_its_member_id(member, sent):
    asked = group.OffsetFetchRequest.OffsetFetchRequestGroup(group_id="g", member_id=member, member_epoch=4)
    (got,) = Talk(route_with(handovers=_handover()), group.OffsetFetchRequest(groups=[asked]), 9).sent.groups
    assert (got.member_id, got.member_epoch) == sent


@pytest.mark.parametrize("has_gone", [False, True])
def test_a_new_member_leaves_if_its_migrating_member_has_not_learned_the_id(has_gone):
    route = route_with("SETTLING", handovers=_handover())
    talk = Talk(route, group.JoinGroupRequest(group_id="g", member_id="moving"), 7)
    talk.respond(group.JoinGroupResponse(error_code=Code.MEMBER_ID_REQUIRED, member_id="new"))
    talk.client.has_gone = has_gone
    talk.respond(group.JoinGroupResponse(member_id="new"))
    assert isinstance(talk.sent, group.LeaveGroupRequest) == has_gone
    assert not has_gone or talk.sent.member_id == "new"


@pytest.mark.parametrize(
    ("error", "classic"),
    [
        (Code.NOT_COORDINATOR, Code.NOT_COORDINATOR),
        (Code.COORDINATOR_NOT_AVAILABLE, Code.COORDINATOR_NOT_AVAILABLE),
        (Code.COORDINATOR_LOAD_IN_PROGRESS, Code.NONE),  # A broker responds to a classic heartbeat in this way too.
    ],
)
def test_a_migrating_member_keeps_its_partitions_while_no_coordinator_can_store_its_offsets(error, classic):
    route = route_with("SETTLING", handovers=_handover())
    beat = Talk(route, group.HeartbeatRequest(group_id="g", member_id="moving"), 4).respond(_asked(classic))
    assert beat.got(group.HeartbeatResponse).error_code == classic
    route = route_with("SETTLING", handovers=_handover(uses_consumer_protocol=True))
    got = Talk(route, Beat(group_id="g", member_id="moving", member_epoch=4), 1).respond(_asked(classic)).got(Beaten)
    assert (got.error_code, got.assignment) == (error, None)


def test_a_static_migrating_member_arrives_only_at_its_coordinator():
    route = route_with("SETTLING", handovers=_handover())
    joining = group.JoinGroupRequest(group_id="g", member_id="moving", group_instance_id="i")
    wrong = Talk(route, joining, 7).respond(_asked(Code.NOT_COORDINATOR))
    assert (wrong.got(group.JoinGroupResponse).error_code, route.arrived_members) == (Code.NOT_COORDINATOR, set())
    join = Talk(route, joining, 7).respond(_asked())
    assert (join.sent.member_id, route.arrived_members) == ("", {"moving"})


def test_a_static_migrating_member_that_was_restarted_arrives_with_its_instance_id():
    route = route_with("SETTLING", handovers=_handover(instances={"i": "moving"}))
    joining = group.JoinGroupRequest(group_id="g", member_id="", group_instance_id="i")
    join = Talk(route, joining, 7).respond(_asked())
    assert (join.sent.member_id, route.arrived_members) == ("", {"moving"})
    route = route_with("SETTLING", handovers=_handover(instances={"i": "moving"}, uses_consumer_protocol=True))
    assert (
        Talk(route, Beat(group_id="g", member_id="new", member_epoch=0, instance_id="i"), 1).respond(_asked()).is_held
    )
    assert route.arrived_members == {"moving"}


def test_members_that_leave_just_before_the_switch_are_not_waited_for():
    route = route_with("COPYING_GROUPS")
    Talk(route, group.LeaveGroupRequest(group_id="g", member_id="classic"), 1).respond(_asked())
    Talk(route, Beat(group_id="h", member_id="newer", member_epoch=-1), 1).respond(_asked())
    Talk(route, group.LeaveGroupRequest(group_id="own", member_id="staying"), 1).respond(_asked())
    handovers = [
        v1.GroupHandover(group="g", guests=["classic", "staying"]),
        v1.GroupHandover(group="h", guests=["newer"]),
    ]
    route.follow(orders("SETTLING", generation=3, handovers=handovers))
    assert route.arrived_members == {"classic", "newer"}


@pytest.mark.parametrize("version", [1, 5])
def test_a_migrating_member_that_leaves_is_not_waited_for(version):
    route, kind = route_with("SETTLING", handovers=_handover()), group.LeaveGroupRequest
    leave = Talk(
        route, kind(group_id="g", member_id="moving", members=[kind.MemberIdentity(member_id="moving")]), version
    )
    assert (leave.respond(_asked()).got(group.LeaveGroupResponse).error_code, route.arrived_members) == (0, {"moving"})


@pytest.mark.parametrize(("is_complete", "member"), [(False, ""), (True, "moving")])
def test_a_migrating_member_commits_in_a_transaction_only_during_the_handover(is_complete, member):
    asked = txn.TxnOffsetCommitRequest(transactional_id="x", group_id="g", member_id="moving", generation_id=9)
    assert Talk(route_with(handovers=_handover(is_complete=is_complete)), asked, 3).sent.member_id == member


def test_a_migrating_member_of_the_consumer_protocol_gives_up_its_partitions_before_any_member_joins():
    route = route_with("SETTLING", handovers=_handover(uses_consumer_protocol=True))
    got = Talk(route, Beat(group_id="g", member_id="moving", member_epoch=4), 1).respond(_asked()).got(Beaten)
    assert (got.member_epoch, got.assignment.topic_partitions, route.arrived_members) == (4, [], set())
    committed = Talk(route, _commit(), 9).sent
    assert (committed.member_id, committed.generation_id_or_member_epoch) == ("", -1)
    newcomer = Talk(route, Beat(group_id="g", member_id="new", topic_partitions=[]), 1).respond(_asked())
    Talk(route, Beat(group_id="g", member_id="moving", member_epoch=4, topic_partitions=[]), 1).respond(_asked())
    assert route.arrived_members == {"moving"}
    assert newcomer.wake().is_held
    route.follow(orders("SETTLING", handovers=_handover(uses_consumer_protocol=True, is_complete=True)))
    assert newcomer.wake().sent.member_id == "new"
    fenced = Talk(route, Beat(group_id="g", member_id="moving", member_epoch=4), 1)
    assert fenced.respond(Beaten(error_code=Code.GROUP_ID_NOT_FOUND)).got(Beaten).error_code == Code.FENCED_MEMBER_EPOCH


def test_heartbeats_have_the_topic_ids_of_their_receiver():
    owned = [Beat.TopicPartitions(topic_id=SHOWN, partitions=[0])]
    talk = Talk(route_with(), Beat(group_id="g", member_id="m", member_epoch=1, topic_partitions=owned), 0)
    assert talk.sent.topic_partitions[0].topic_id == ACTIVE
    assignment = Beaten.Assignment(
        topic_partitions=[Beaten.Assignment.TopicPartitions(topic_id=ACTIVE, partitions=[0])]
    )
    assert talk.respond(Beaten(assignment=assignment)).got(Beaten).assignment.topic_partitions[0].topic_id == SHOWN


def test_librdkafka_gets_a_short_interval_only_while_it_has_no_partitions():
    route, client = route_with("PREPARING"), _client("confluent-kafka-python 2.16.0-rdkafka-2.16.0")

    def interval(*partitions):
        topics = [Beaten.Assignment.TopicPartitions(topic_id=ACTIVE, partitions=some) for some in partitions]
        response = Beaten(
            heartbeat_interval_ms=5000, assignment=Beaten.Assignment(topic_partitions=topics) if topics else None
        )
        talk = Talk(route, Beat(group_id="g", member_id="m", member_epoch=1), 1, client)
        return talk.respond(response).got(Beaten).heartbeat_interval_ms

    assert [interval(), interval([]), interval(), interval([0]), interval()] == [5000, 300, 300, 5000, 5000]


@pytest.mark.parametrize(("software", "first"), [("librdkafka 2.16.0", 5000), ("kgo v1.22.4", 300)])
def test_a_migrating_member_has_time_for_its_last_commit(software, first):
    route, client = route_with("SETTLING", handovers=_handover(uses_consumer_protocol=True)), _client(software)
    beats = [
        Beat(group_id="g", member_id="moving", member_epoch=4, topic_partitions=owned) for owned in (None, [], None)
    ]
    talks = [Talk(route, beat, 1, client).respond(_asked()) for beat in beats]
    assert [talk.got(Beaten).heartbeat_interval_ms for talk in talks] == [first, 300, 300]


def test_the_preparation_lasts_until_all_heartbeats_are_frequent():
    now = [100.0]
    route = route_with(clock=lambda: now[0])
    route.tried_attempt = 1

    def interval():
        talk = Talk(route, Beat(group_id="g", member_id="m", member_epoch=1), 1, _client("apache-kafka-java 4.4.0"))
        return talk.respond(Beaten(heartbeat_interval_ms=5000)).got(Beaten).heartbeat_interval_ms

    assert interval() == 5000
    route.follow(orders("PREPARING"))
    assert (interval(), route.confirms) == (300, False)
    now[0] += 5
    assert route.confirms
    route.follow(orders("SETTLING", generation=3))
    route.follow(orders(generation=3))
    assert interval() == 300
    now[0] += 10
    assert interval() == 5000


def test_a_member_whose_session_ended_before_the_switchover_gets_no_fatal_error():
    talk = Talk(route_with(), Beat(group_id="g", member_id="late", member_epoch=4), 1)
    assert talk.respond(Beaten(error_code=Code.GROUP_ID_NOT_FOUND)).got(Beaten).error_code == Code.FENCED_MEMBER_EPOCH


def test_a_large_first_batch_passes():
    assert Talk(route_with(sequences=LAST), produce(batch(OLD, 3, 10) + bytes(9 << 20)), 9).sent is not None


@pytest.mark.parametrize(("software", "may_be_stuck"), [("any wrapper 1.0", True), ("apache-kafka-java 4.4.0", False)])
def test_only_the_first_offsets_of_a_connection_may_leave_librdkafka_stuck(software, may_be_stuck):
    route, client = route_with(), _client(software)
    adding, stuck = txn.AddOffsetsToTxnRequest(transactional_id="x", group_id="g"), []
    for _ in range(2):
        Talk(route, adding, 3, client).respond(txn.AddOffsetsToTxnResponse())
        stuck.append(client.may_be_stuck)
        Talk(route, txn.EndTxnRequest(transactional_id="x"), 3, client).respond(txn.EndTxnResponse())
        stuck.append(client.may_be_stuck)
    assert stuck == [may_be_stuck, False, False, False]
