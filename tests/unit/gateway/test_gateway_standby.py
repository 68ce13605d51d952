"""Responses of a synchronous route wait for the standby."""

import asyncio
import itertools
from functools import partial

import pytest
from kafka.protocol.consumer.fetch import FetchRequest, FetchResponse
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
from tests.support.gateway import batch, frame_of, produce, produced
from tests.support.gateway_scene import gateway_scene, read_frame, runs, soon


def _exchange(route, client, request, response, meanwhile=lambda: None, version=3):
    rule = exchange_of(Request(frame_of(request, version), 10), route, client)
    step, frame = next(rule), bytes(frame_of(response, version))
    meanwhile()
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


_SYNCHRONOUS = {"active": v1.ROUTE_SIDE_REMOTE, "protected_topics": ["t"], "protection_revision": 1}


def _mirror(scene, end):
    scene.gateway.route.standby.take([v1.MirrorEnd(topic="t", end=end)])
    scene.gateway.wake()


def _fetch_response(records):
    topic = FetchResponse.FetchableTopicResponse
    part = topic.PartitionData(high_watermark=7, last_stable_offset=5, records=records)
    return FetchResponse(responses=[topic(topic="t", partitions=[part])])


def _fetched(records):
    return frame_of(_fetch_response(records), 12)


@pytest.mark.parametrize("name", ["x", None])
def test_only_a_plain_write_waits_if_its_topic_becomes_protected_before_the_response(name):
    route, client = RouteView(lambda: 0.0), Client("app")
    orders = partial(v1.GatewayOrders, advertise="h:1", topics=[v1.RouteTopic(name="t")])
    route.follow(orders(active=v1.ROUTE_SIDE_REMOTE))
    protect = partial(route.follow, orders(**_SYNCHRONOUS))
    _exchange(route, client, produce(batch(5), name=name), produced({0: 0}), protect, version=9)
    assert bool(client.awaited) == (name is None)


def _after_a_short_log(*, writes, before, meanwhile):
    """Return the standby and what a response awaits, with ends of the mirror from before and during its request."""
    messages = (produce(batch(-1)), produced({0: 0})) if writes else (FetchRequest(), _fetch_response(b""))
    route, client = RouteView(itertools.count().__next__), Client("app")
    route.follow(v1.GatewayOrders(advertise="h:1", topics=[v1.RouteTopic(name="t")], **_SYNCHRONOUS))
    route.standby.take([v1.MirrorEnd(topic="t", end=end) for end in before])
    take = partial(route.standby.take, [v1.MirrorEnd(topic="t", end=end) for end in meanwhile])
    _exchange(route, client, *messages, take, version=9)
    return route.standby, client.awaited


@pytest.mark.parametrize("writes", [True, False])
@pytest.mark.parametrize(("before", "meanwhile"), [([9], []), ([], [9]), ([9], [9])])
@pytest.mark.parametrize(("source_end", "passes"), [(9, True), (8, False)])
def test_a_source_that_seems_shorter_than_its_mirror_is_read_again(writes, before, meanwhile, source_end, passes):
    standby, awaited = _after_a_short_log(writes=writes, before=before, meanwhile=meanwhile)
    assert not standby.lets_pass(awaited, 0)
    standby.reading.ends = {"t": [source_end]}
    assert standby.lets_pass(awaited, 0) == passes


@pytest.mark.parametrize("writes", [True, False])
def test_a_mirror_that_overtakes_a_response_needs_no_reading(writes):
    standby, awaited = _after_a_short_log(writes=writes, before=[0], meanwhile=[9])
    assert standby.lets_pass(awaited, 0)


@runs
async def test_requests_go_on_behind_a_held_response_and_need_all_replicas():
    async with gateway_scene() as scene:
        await scene.follow(**_SYNCHRONOUS)
        _mirror(scene, 0)
        reader, _ = await scene.client(bytes(frame_of(produce(batch(-1), acks=1), 9)) * 3)
        await soon(lambda: len(scene.requests) == 3 and scene.gateway.held_requests)
        assert scene.requests == [frame_of(produce(batch(-1), acks=-1), 9)[4:]] * 3
        assert (scene.gateway.traffic.sent_bytes, scene.gateway.route.witness.ends) == (0, {"t": []})
        _mirror(scene, 1)
        assert all([await read_frame(reader) for _ in range(3)])
        assert scene.gateway.route.witness.ends == {"t": [1]}


@runs
async def test_a_consumer_of_committed_records_does_not_wait_for_an_open_transaction():
    async with gateway_scene() as scene:
        await scene.follow(**_SYNCHRONOUS)
        _mirror(scene, 0)
        scene.fetched = _fetched(b"")
        await scene.client(frame_of(FetchRequest(isolation_level=0), 12))
        reader, _ = await scene.client(frame_of(FetchRequest(isolation_level=1), 12))
        await soon(lambda: scene.gateway.held_requests == 2)
        _mirror(scene, 5)
        assert await read_frame(reader)
        assert scene.gateway.held_requests == 1


@runs
async def test_held_responses_slow_clients_down_and_close_no_connection():
    limit = 4 * 1024 * 1024
    async with gateway_scene(max_buffered_bytes=limit) as scene:
        await scene.follow(**_SYNCHRONOUS)
        _mirror(scene, 0)
        scene.fetched = _fetched(bytes(limit // 4))
        clients = [await scene.client(frame_of(FetchRequest(), 12)) for _ in range(100)]
        await soon(lambda: len(scene.requests) == len(clients) and scene.gateway.buffered_bytes >= limit // 2)
        _mirror(scene, 7)
        responses = await asyncio.gather(*(read_frame(reader) for reader, _ in clients))
        assert set(responses) == {bytes(scene.fetched[4:])}


@pytest.mark.parametrize("is_synchronous", [False, True])
def test_a_topic_without_a_mirror_is_reported_until_it_is_stored_although_none_is_protected_yet(is_synchronous):
    route = RouteView(lambda: 0.0)
    desired = partial(v1.GatewayOrders, advertise="h:1", has_waiting_clients=is_synchronous)
    route.follow(desired())
    _exchange(route, Client("app"), produce(batch(-1)), produced({0: Code.NONE}))
    route.follow(desired())
    assert route.report().unmirrored_topics == ["t"] * is_synchronous
    route.follow(desired(unmirrored_topics=["t"]))
    assert not route.report().unmirrored_topics


@pytest.mark.parametrize("isolation", [0, 1])
@pytest.mark.parametrize("protected", [["t"], []])
def test_a_record_beyond_the_watermark_of_its_response_waits_and_counts_as_seen(isolation, protected):
    route, client = RouteView(itertools.count().__next__), Client("app")
    desired = _SYNCHRONOUS | {"protected_topics": protected}
    route.follow(v1.GatewayOrders(advertise="h:1", topics=[v1.RouteTopic(name="t")], **desired))
    take = partial(route.standby.take, [v1.MirrorEnd(topic="t", end=end) for end in (0, 7)])
    response = _fetch_response((7).to_bytes(8) + bytes(batch(-1))[8:])
    _exchange(route, client, FetchRequest(isolation_level=isolation), response, take, version=12)
    assert route.standby.lets_pass(client.awaited, 0) == (not protected)
    route.standby.take([v1.MirrorEnd(topic="t", end=8)])
    assert route.standby.lets_pass(client.awaited, 0)
    assert route.witness.ends == {"t": [8]}
