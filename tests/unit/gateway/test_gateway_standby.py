"""What a commit of a synchronous route waits for."""

import pytest
from kafka.protocol.producer.transaction import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
    EndTxnRequest,
    EndTxnResponse,
)

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import Request
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.gateway.rules.requests import exchange_of
from clusterlink_engine.wire.error_codes import Code
from clusterlink_proto import v1
from tests.support.gateway import frame_of


def _exchange(route, client, request, response):
    rule = exchange_of(Request(frame_of(request, 3), 10), route, client)
    step, frame = next(rule), bytes(frame_of(response, 3))
    with pytest.raises(StopIteration):
        rule.send(step.rewrite(frame) if step.rewrite else frame)


def _add(route, client, index, error=Code.NONE):
    topics = [AddPartitionsToTxnRequest.AddPartitionsToTxnTopic(name="t", partitions=[index])]
    kind = AddPartitionsToTxnResponse.AddPartitionsToTxnTopicResult
    part = kind.AddPartitionsToTxnPartitionResult(partition_index=index, partition_error_code=error)
    response = AddPartitionsToTxnResponse(results_by_topic_v3_and_below=[kind(name="t", results_by_partition=[part])])
    _exchange(
        route,
        client,
        AddPartitionsToTxnRequest(v3_and_below_transactional_id="x", v3_and_below_topics=topics),
        response,
    )


def _commit(route, client):
    _exchange(route, client, EndTxnRequest(transactional_id="x", committed=True), EndTxnResponse())
    return client.awaited.pop().partitions


@pytest.mark.parametrize(
    ("error", "awaited"), [(Code.CONCURRENT_TRANSACTIONS, {("t", 0), ("t", 1)}), (Code.NOT_COORDINATOR, None)]
)
def test_a_commit_waits_for_all_partitions_unless_its_connection_has_seen_the_whole_transaction(error, awaited):
    route, client = RouteView(lambda: 0.0), Client("app")
    route.follow(v1.GatewayOrders(advertise="h:1", protected_topics=["t"], protection_revision=1))
    _add(route, client, 0)
    assert _commit(route, client) is None
    _add(route, client, 0, error)
    _add(route, client, 1)
    assert _commit(route, client) == awaited
