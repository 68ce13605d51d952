"""What a gateway does for a failover: its witness, lost transactions, and held joins."""

from itertools import count
from uuid import uuid4

import pytest
from kafka.protocol.consumer.group import HeartbeatResponse, JoinGroupRequest
from kafka.protocol.producer.produce import ProduceResponse
from kafka.protocol.producer.transaction import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
    EndTxnRequest,
    EndTxnResponse,
    InitProducerIdRequest,
    InitProducerIdResponse,
    TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
)

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.sequences import MovedBatch, Verdict
from clusterlink_engine.model.producer_ids import virtual_id
from clusterlink_engine.wire.error_codes import Code
from clusterlink_proto import v1
from tests.support.gateway import Talk, batch, orders, produce, produced, route_with
from tests.support.gateway_scene import WRITE, gateway_scene, read_frame, runs, soon

_OLD = virtual_id(7, 1)
_LAST = v1.MovedTransactionalId(name="tx", shown_id=_OLD, shown_epoch=3)
_JAVA = "apache-kafka-java 4.1.2"
_DOUBT_IDS = count(1)
_REMOTE = {"active": v1.ROUTE_SIDE_REMOTE, "generation": 1}


def _failed_over(**fields):
    return route_with(failover_generation=2, lost_transactional_ids=[_LAST], **fields)


def _witness(route):
    return route.report().witness


def test_the_witness_has_the_offset_after_an_acknowledged_batch():
    route, response = route_with(**_REMOTE), produced({0: Code.NONE, 1: Code.NOT_LEADER_OR_FOLLOWER})
    response.responses[0].partition_responses[0].base_offset = 40
    Talk(route, produce(batch(-1, count=3), batch(-1)), 9).respond(response)
    assert [(seen.topic, list(seen.ends)) for seen in _witness(route).topics] == [("t", [43])]


@pytest.mark.parametrize("change", [{"processes": "others"}, {"topics": [v1.RouteTopic(name=name) for name in "tu"]}])
def test_the_witness_needs_the_log_ends_again_after_a_change(change):
    route, ends = route_with(**_REMOTE, processes="some"), v1.RouteEnds(topics=[v1.SeenEnds(topic="t", ends=[5])])
    asked_in = route.witness.scope
    route.follow(orders(**_REMOTE | {"processes": "some"} | change))
    route.witness.cover(asked_in, ends)
    assert (_witness(route).is_complete, route.witness.needs_ends) == (False, True)
    route.witness.cover(route.witness.scope, ends)
    assert (_witness(route).is_complete, route.witness.needs_ends) == (True, False)


@pytest.mark.parametrize(
    ("client_id", "epoch", "commits", "error"),
    [
        ("app", 3, True, Code.UNKNOWN_PRODUCER_ID),
        ("app", 3, False, Code.NONE),
        ("app", 2, True, Code.PRODUCER_FENCED),
        ("words-StreamThread-1-producer", 3, True, Code.PRODUCER_FENCED),
    ],
)
def test_a_lost_transaction_can_only_be_aborted(client_id, epoch, commits, error):
    request = EndTxnRequest(transactional_id="tx", producer_id=_OLD, producer_epoch=epoch, committed=commits)
    talk = Talk(_failed_over(), request, 3, client_id=client_id)
    talk.respond(EndTxnResponse(error_code=Code.INVALID_PRODUCER_ID_MAPPING))
    assert talk.got(EndTxnResponse).error_code == error


@pytest.mark.parametrize(
    ("software", "epoch", "error"),
    [
        ("kgo v1.22.4", 3, Code.TRANSACTION_ABORTABLE),
        ("kgo v1.100.0", 3, Code.TRANSACTION_ABORTABLE),
        ("kgo v1.22.4", 2, Code.PRODUCER_FENCED),
        ("kgo v1.22.0", 3, Code.UNKNOWN_PRODUCER_ID),
        ("kgo unknown", 3, Code.UNKNOWN_PRODUCER_ID),
        ("sarama v1.62.0", 3, Code.UNKNOWN_PRODUCER_ID),
    ],
)
def test_a_lost_commit_gets_an_error_from_which_its_library_recovers(software, epoch, error):
    client = Client("10.0.0.1")
    client.software = software
    request = EndTxnRequest(transactional_id="tx", producer_id=_OLD, producer_epoch=epoch, committed=True)
    talk = Talk(_failed_over(), request, 3, client).respond(EndTxnResponse(error_code=Code.INVALID_PRODUCER_ID_MAPPING))
    assert talk.got(EndTxnResponse).error_code == error


@pytest.mark.parametrize(
    ("software", "client_id", "epoch", "error"),
    [
        (_JAVA, "app", 3, Code.NONE),
        (_JAVA, "app", 2, Code.ILLEGAL_GENERATION),
        (_JAVA, "app-StreamThread-1-producer", 3, Code.ILLEGAL_GENERATION),
        ("kgo v1.22.4", "app", 3, Code.ILLEGAL_GENERATION),
        ("", "app", 3, Code.ILLEGAL_GENERATION),
    ],
)
def test_no_offset_of_a_lost_transaction_reaches_the_cluster(software, client_id, epoch, error):
    client, kind = Client("10.0.0.1"), TxnOffsetCommitRequest.TxnOffsetCommitRequestTopic
    client.software = software
    topic = kind(name="t", partitions=[kind.TxnOffsetCommitRequestPartition(partition_index=1, committed_offset=5)])
    request = TxnOffsetCommitRequest(
        transactional_id="tx", group_id="g", producer_id=_OLD, producer_epoch=epoch, topics=[topic]
    )
    (result,) = Talk(_failed_over(), request, 3, client, client_id=client_id).got(TxnOffsetCommitResponse).topics
    assert [(result.name, part.partition_index, part.error_code) for part in result.partitions] == [("t", 1, error)]


def _add_partition(client, index, epoch=3, refusal=Code.INVALID_PRODUCER_ID_MAPPING):
    request = AddPartitionsToTxnRequest(
        v3_and_below_transactional_id="tx",
        v3_and_below_producer_id=_OLD,
        v3_and_below_producer_epoch=epoch,
        v3_and_below_topics=[AddPartitionsToTxnRequest.AddPartitionsToTxnTopic(name="t", partitions=[index])],
    )
    kind = AddPartitionsToTxnResponse.AddPartitionsToTxnTopicResult
    topic = kind(results_by_partition=[kind.AddPartitionsToTxnPartitionResult(partition_error_code=refusal)])
    talk = Talk(_failed_over(), request, 3, client)
    talk.respond(AddPartitionsToTxnResponse(results_by_topic_v3_and_below=[topic]))
    (result,) = talk.got(AddPartitionsToTxnResponse).results_by_topic_v3_and_below
    return Code(result.results_by_partition[0].partition_error_code).name


@pytest.mark.parametrize(
    ("software", "epoch", "partitions", "errors"),
    [
        (_JAVA, 3, (0, 0), "CONCURRENT_TRANSACTIONS UNKNOWN_PRODUCER_ID"),
        (_JAVA, 3, (0, 1, 0, 0), "CONCURRENT_TRANSACTIONS NONE CONCURRENT_TRANSACTIONS UNKNOWN_PRODUCER_ID"),
        (_JAVA, 2, (0,), "PRODUCER_FENCED"),
        ("kgo v1.22.4", 3, (0,), "UNKNOWN_PRODUCER_ID"),
    ],
)
def test_java_learns_of_its_lost_transaction_at_its_last_queued_request(software, epoch, partitions, errors):
    client = Client("10.0.0.1")
    client.software = software
    assert [_add_partition(client, index, epoch) for index in partitions] == errors.split()


def test_an_error_of_the_coordinator_does_not_replace_the_retry_of_java():
    client = Client("10.0.0.1")
    client.software = _JAVA
    errors = [_add_partition(client, 0, refusal=Code.COORDINATOR_NOT_AVAILABLE) for _ in range(2)]
    assert errors == ["CONCURRENT_TRANSACTIONS", "COORDINATOR_NOT_AVAILABLE"]


def test_no_batch_of_a_lost_transaction_reaches_the_cluster():
    talk = Talk(_failed_over(), produce(batch(_OLD, epoch=3), name="tx"), 9)
    assert talk.got(ProduceResponse).responses[0].partition_responses[0].error_code == Code.UNKNOWN_PRODUCER_ID


@pytest.mark.parametrize(
    ("is_exact", "sequences", "verdicts"),
    [
        (False, (14, 16, 14), "AGAIN IN_DOUBT SEND"),
        (False, (10, 12), "SEND IN_DOUBT"),
        (False, (14, 16, 10), "AGAIN IN_DOUBT SEND"),
        (False, (14, 12, 14, 12), "AGAIN AGAIN IN_DOUBT SEND"),
        (True, (14, 14, 10), "IN_DOUBT IN_DOUBT SEND"),
    ],
)
def test_a_batch_after_a_gap_goes_first_only_if_it_cannot_have_overtaken_another(is_exact, sequences, verdicts):
    entry = v1.ProducerSequence(topic="t", producer_id=_OLD, last_sequence=9)
    table, found = _failed_over(sequences=[entry], has_exact_sequences=is_exact).sequences, []
    for doubt_id, sequence in enumerate(sequences, start=1):
        moved = MovedBatch(("t", 0, _OLD), 0, sequence, 2, is_transactional=False)
        found.append(table.judge(moved, doubt_id).name)
        assert table.judge(moved, doubt_id).name == found[-1]
    assert found == verdicts.split()


@pytest.mark.parametrize(("is_exact", "verdicts"), [(False, "AGAIN AGAIN SEND"), (True, "AGAIN AGAIN OUT_OF_ORDER")])
def test_only_a_repeated_first_batch_can_be_out_of_order(is_exact, verdicts):
    table, found = _failed_over(has_exact_sequences=is_exact).sequences, []
    for doubt_id, sequence in enumerate((14, 16, 14), start=1):
        table.follow([v1.ProducerSequence(topic="t", producer_id=_OLD, last_sequence=9, doubt_id=doubt_id)])
        found.append(table.judge(MovedBatch(("t", 0, _OLD), 0, sequence, 2, is_transactional=False), doubt_id).name)
    assert found == verdicts.split()


def _verdicts(route, *batches, producer_id=_OLD):
    moved = [MovedBatch(("t", 0, producer_id), *batch, 2, is_transactional=False) for batch in batches]
    return " ".join(route.sequences.judge(batch, next(_DOUBT_IDS)).name for batch in moved)


@pytest.mark.parametrize("generation", [2, 3])
@pytest.mark.parametrize(
    ("batches", "verdicts"),
    [
        ([(0, 14), (0, 16), (0, 16), (0, 14)], "AGAIN AGAIN AGAIN SEND"),
        ([(0, 14), (0, 12), (0, 14), (0, 12)], "AGAIN AGAIN AGAIN SEND"),
        ([(0, 2), (0, 0), (0, 2)], "AGAIN SEND AGAIN"),
        ([(0, 2**31 - 2), (0, 0)], "AGAIN AGAIN"),
        ([(0, 14), (1, 0), (0, 14), (1, 14)], "AGAIN SEND AGAIN AGAIN"),
    ],
)
def test_a_producer_without_an_entry_stays_in_order_until_it_has_written(generation, batches, verdicts):
    route = _failed_over(generation=generation, has_exact_sequences=True)
    assert _verdicts(route, *batches) == verdicts
    route.sequences.note_written([("t", 0, _OLD)])
    route.sequences.follow([])
    assert _verdicts(route, (1, 20)) == "SEND"


def test_only_a_producer_from_before_a_failover_has_to_repeat_its_first_batch():
    assert _verdicts(_failed_over(), (0, 14), producer_id=virtual_id(7, 2)) == "SEND"
    assert _verdicts(route_with(), (0, 14)) == "SEND"


@pytest.mark.parametrize("entries", [[], [v1.ProducerSequence(topic="t", producer_id=_OLD, last_sequence=9)]])
def test_a_lowest_batch_that_is_not_repeated_blocks_the_others_only_for_a_while(entries):
    now = [100.0]
    route = _failed_over(clock=lambda: now[0], sequences=entries)
    for _ in range(3):
        assert "SEND" not in _verdicts(route, (0, 14), (0, 16), (0, 16)).split()[1:]
        now[0] += 19
    assert "SEND" not in _verdicts(route, (0, 16), (0, 16))
    now[0] += 1
    assert _verdicts(route, (0, 16), (0, 16)) == "AGAIN SEND"


def test_more_producers_than_there_is_room_for_go_on_in_turns():
    table, waiting = _failed_over().sequences, [("t", index, _OLD) for index in range(51_000)]
    left = []
    for _ in range(4):
        batches = (MovedBatch(key, 0, 14, 2, is_transactional=False) for key in waiting)
        table.note_written([batch.key for batch in batches if table.judge(batch, next(_DOUBT_IDS)) is Verdict.SEND])
        waiting = [key for key in waiting if key not in table.continued]
        left.append(len(waiting))
    assert left == [51_000, 1000, 1000, 0]


def test_a_lost_producer_gets_a_new_id_unless_it_is_a_zombie():
    def init(epoch):
        return Talk(
            _failed_over(), InitProducerIdRequest(transactional_id="tx", producer_id=_OLD, producer_epoch=epoch), 4
        )

    assert (init(3).sent.producer_id, init(3).sent.producer_epoch) == (-1, -1)
    assert init(2).got(InitProducerIdResponse).error_code == Code.PRODUCER_FENCED


@pytest.mark.parametrize(("other", "has_arrived"), [("other", True), ("app", False)])
def test_a_member_without_its_id_arrives_if_its_client_id_is_unique(other, has_arrived):
    members = [f"{name}-{uuid4()}" for name in ("app", other)]
    route = _failed_over(handovers=[v1.GroupHandover(group="g", guests=members)])
    talk = Talk(route, JoinGroupRequest(group_id="g", member_id="", protocol_type="consumer"), 5)
    assert talk.respond(HeartbeatResponse(error_code=Code.UNKNOWN_MEMBER_ID)).is_held
    assert route.arrived_members == set(members[:has_arrived])


@runs
async def test_a_client_that_connects_behind_the_fence_is_served_after_the_switch():
    async with gateway_scene() as scene:
        await scene.follow("FENCING")
        reader, _ = await scene.client(WRITE)
        await soon(lambda: scene.gateway.buffered_bytes == len(WRITE))
        assert scene.keys == []
        await scene.follow("SETTLING", generation=3)
        assert await read_frame(reader)
