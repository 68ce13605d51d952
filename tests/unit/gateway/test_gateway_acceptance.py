"""Only what a broker has accepted counts as use or as an arrival, and everything that is remembered has a bound."""

import pytest
from kafka.protocol.consumer import group
from kafka.protocol.consumer.fetch import FetchRequest, FetchResponse
from kafka.protocol.metadata.find_coordinator import FindCoordinatorRequest
from kafka.protocol.producer import transaction as txn

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import RefusalError, Request
from clusterlink_engine.gateway.messages import ConsumerGroupHeartbeatRequest as Beat
from clusterlink_engine.gateway.messages import ConsumerGroupHeartbeatResponse as Beaten
from clusterlink_engine.gateway.recent_names import MAX_RECENT_NAMES, RecentNames
from clusterlink_engine.gateway.route import MigratingOffsets
from clusterlink_engine.gateway.rules.addresses import MAX_COORDINATORS
from clusterlink_engine.gateway.rules.requests import exchange_of
from clusterlink_engine.wire.error_codes import Code
from clusterlink_proto import v1
from tests.support.gateway import Talk, frame_of, orders, route_with

_DENIED = Code.GROUP_AUTHORIZATION_FAILED
_HANDOVERS = [v1.GroupHandover(group="g", guests=["moving"], instances={"pod": "moving"})]
_MEMBER = {"group_id": "g", "member_id": "moving"}
_LEAVE = group.LeaveGroupRequest(**_MEMBER, members=[group.LeaveGroupRequest.MemberIdentity(member_id="moving")])


def _fetch(*topics):
    return FetchRequest(topics=[FetchRequest.FetchTopic(topic=name, partitions=[]) for name in topics])


def _fetched(**errors):
    topic = FetchResponse.FetchableTopicResponse
    return FetchResponse(
        responses=[
            topic(topic=name, partitions=[topic.PartitionData(error_code=code, records=b"") for code in codes])
            for name, codes in errors.items()
        ]
    )


def _deny(talk, response):
    """Refuse the gateway's question and the request itself, as a broker does."""
    while talk.sent is not None:
        is_question = isinstance(talk.sent, group.HeartbeatRequest)
        talk.respond((group.HeartbeatResponse if is_question else response)(error_code=_DENIED))
    return talk


@pytest.mark.parametrize("version", range(4, 13))
@pytest.mark.parametrize("size", [1, 1000])
def test_only_the_topics_that_a_broker_has_served_count_as_read(version, size):
    talk = Talk(route_with(), _fetch("denied", "served", "unknown"), version)
    denied, unknown = Code.TOPIC_AUTHORIZATION_FAILED, Code.UNKNOWN_TOPIC_OR_PARTITION
    frame = bytes(frame_of(_fetched(denied=[denied], served=[unknown, 0], unknown=[unknown]), version))
    assert b"".join(talk.step.rewrite(frame[at : at + size]) for at in range(0, len(frame), size)) == frame
    assert talk.client.read_topics == {"served"}


def test_a_topic_of_a_session_counts_when_it_is_served_later():
    client = Talk(route_with(), _fetch("t"), 12).respond(_fetched(t=[Code.NOT_LEADER_OR_FOLLOWER])).client
    assert not client.read_topics
    assert Talk(route_with(), _fetch(), 12, client).respond(_fetched(t=[0])).client.read_topics == {"t"}


@pytest.mark.parametrize(("error", "names"), [(_DENIED, 0), (Code.NONE, 1)])
@pytest.mark.parametrize(
    ("asked", "kind", "version"),
    [
        *((group.OffsetCommitRequest, group.OffsetCommitResponse, version) for version in range(10)),
        *((txn.TxnOffsetCommitRequest, txn.TxnOffsetCommitResponse, version) for version in range(4)),
    ],
)
def test_a_group_counts_only_after_an_accepted_commit(asked, kind, version, error, names):
    topic = getattr(kind, f"{kind.__name__}Topic")
    partitions = [getattr(topic, f"{kind.__name__}Partition")(error_code=code) for code in (_DENIED, error)]
    talk = Talk(route_with(), asked(group_id="g"), version).respond(kind(topics=[topic(partitions=partitions)]))
    assert list(talk.client.members) == ["g"] * names


@pytest.mark.parametrize(
    ("asked", "version", "kind"),
    [
        (group.HeartbeatRequest(**_MEMBER), 4, group.HeartbeatResponse),
        (group.SyncGroupRequest(**_MEMBER), 5, group.SyncGroupResponse),
        (group.JoinGroupRequest(**_MEMBER), 2, group.JoinGroupResponse),
        (group.JoinGroupRequest(**_MEMBER), 7, group.JoinGroupResponse),
        (group.JoinGroupRequest(group_id="g", group_instance_id="pod"), 9, group.JoinGroupResponse),
        (_LEAVE, 1, group.LeaveGroupResponse),
        (_LEAVE, 5, group.LeaveGroupResponse),
        (Beat(**_MEMBER, member_epoch=4, topic_partitions=[]), 1, Beaten),
        (Beat(**_MEMBER, member_epoch=-1), 1, Beaten),
        (Beat(group_id="g", member_id="new", member_epoch=0, instance_id="pod"), 1, Beaten),
    ],
)
def test_a_login_without_the_permission_gets_the_error_and_does_not_arrive(asked, version, kind):
    route = route_with("SETTLING", handovers=_HANDOVERS)
    talk = _deny(Talk(route, asked, version), kind)
    assert (talk.got(kind).error_code, route.arrived_members, talk.client.names) == (_DENIED, set(), 0)


@pytest.mark.parametrize("is_member", [False, True])
@pytest.mark.parametrize(
    ("asked", "kind"), [(_LEAVE, group.LeaveGroupResponse), (Beat(**_MEMBER, member_epoch=-1), Beaten)]
)
def test_only_a_permitted_client_leaves_just_before_the_switch(asked, kind, is_member):
    route, client = route_with("COPYING_GROUPS"), Client("")
    if is_member:
        client.uses_group("g", "moving")
    talk = Talk(route, asked, 1, client)
    if not is_member:
        _deny(talk, kind)
    route.follow(orders("SETTLING", generation=3, handovers=_HANDOVERS))
    assert route.arrived_members == ({"moving"} if is_member else set())


@pytest.mark.parametrize(
    ("kind", "version"),
    [
        (group.JoinGroupRequest, 9),
        (group.SyncGroupRequest, 5),
        (group.HeartbeatRequest, 4),
        (group.LeaveGroupRequest, 5),
        (group.OffsetCommitRequest, 9),
        (group.OffsetFetchRequest, 9),
        (Beat, 1),
        (txn.InitProducerIdRequest, 4),
        (txn.AddPartitionsToTxnRequest, 3),
        (txn.AddOffsetsToTxnRequest, 3),
        (txn.TxnOffsetCommitRequest, 3),
        (txn.EndTxnRequest, 3),
    ],
)
def test_an_ordinary_request_is_passed_without_being_encoded_again(kind, version):
    request = Request(frame_of(kind(), version), 0)
    step = next(exchange_of(request, route_with(handovers=_HANDOVERS), Client("")))
    assert step.frame is request.frame


def test_too_many_coordinators_are_refused():
    with pytest.raises(RefusalError, match="more than 20,000 coordinators"):
        Talk(route_with(), FindCoordinatorRequest(coordinator_keys=["g"] * (MAX_COORDINATORS + 1)), 4)


def test_long_names_count_as_several():
    client = Client("")
    for _ in range(2):
        client.uses_group("g" * 3000, "m" * 3000)
        client.uses_transactional_id("x" * 3000)
    assert client.names == 32
    client.leaves_group("g" * 3000)
    assert client.names == 11


def test_only_the_latest_names_are_kept():
    names = RecentNames()
    for number in range(MAX_RECENT_NAMES + 1):
        names.add(str(number))
    assert ("0" in names, "1" in names, str(MAX_RECENT_NAMES) in names) == (False, True, True)


def test_the_offsets_of_migrating_members_have_a_limit():
    offsets, metadata = MigratingOffsets(), "m" * 4096
    for partition in [*range(10_000), 0]:
        offsets.note(("moving", "t", partition), 5, metadata)
    assert (offsets.get(("moving", "t", 0)), offsets.get(("moving", "t", 9999))) == ((5, metadata), None)


def test_offsets_are_forgotten_after_the_handover():
    route = route_with("SETTLING", handovers=_HANDOVERS)
    route.migrating_offsets.note(("moving", "t", 0), 5, None)
    route.follow(orders("SETTLING", handovers=_HANDOVERS))
    assert route.migrating_offsets.get(("moving", "t", 0)) == (5, None)
    route.follow(orders())
    assert route.migrating_offsets.get(("moving", "t", 0)) is None


def test_brokers_without_a_port_and_former_clusters_are_forgotten():
    route = route_with()
    route.learn_brokers({1: ("a", 1), 2: ("b", 1)})
    route.learn_brokers({3: ("c", 1)})
    assert route.active_brokers.keys() == {1, 3}
    route.follow(orders(active_cluster_id="third"))
    assert "second" not in route.brokers
