"""Requests for the controller, in a cluster whose other brokers do not forward them."""

import asyncio
from uuid import UUID

import pytest
from kafka.protocol.admin.topics import DeleteTopicsResponse

from clusterlink_engine.admin.destruction import NeverWritten, delete_topic
from clusterlink_engine.base.errors import BrokerRefusedError
from clusterlink_engine.wire import cluster as clusters
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code
from tests.fake_broker.broker import TOPIC_ID, FakeBroker, Request, frame

_DELETE_TOPICS = 20


def _returning(broker: FakeBroker, *codes: int) -> None:
    """Respond with these error codes one after another, and then with the last one."""

    async def handle(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        code = codes[min(broker.count(_DELETE_TOPICS), len(codes)) - 1]
        result = DeleteTopicsResponse.DeletableTopicResult(name=None, topic_id=UUID(TOPIC_ID), error_code=code)
        body = DeleteTopicsResponse(throttle_time_ms=0, responses=[result]).encode(version=request.version)
        writer.write(frame(request.correlation, b"\0" + bytes(body)))

    broker.offered[_DELETE_TOPICS] = (6, 6)
    broker.handlers[_DELETE_TOPICS] = handle


async def test_a_request_is_repeated_until_the_controller_is_active(broker: FakeBroker, cluster: Cluster) -> None:
    _returning(broker, Code.NOT_CONTROLLER, Code.NOT_CONTROLLER, Code.NONE)
    await delete_topic(cluster, TOPIC_ID, NeverWritten(TOPIC_ID, {}))
    opened = broker.opened
    await delete_topic(cluster, TOPIC_ID, NeverWritten(TOPIC_ID, {}))
    assert (broker.count(_DELETE_TOPICS), broker.opened) == (4, opened)


async def test_other_errors_are_not_repeated(broker: FakeBroker, cluster: Cluster) -> None:
    _returning(broker, Code.REQUEST_TIMED_OUT)
    with pytest.raises(BrokerRefusedError, match="REQUEST_TIMED_OUT"):
        await delete_topic(cluster, TOPIC_ID, NeverWritten(TOPIC_ID, {}))
    assert broker.count(_DELETE_TOPICS) == 1


async def test_a_cluster_without_a_controller_is_reported(
    broker: FakeBroker, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(clusters, "_CONTROLLER_SECONDS", 0.2)
    _returning(broker, Code.NOT_CONTROLLER)
    with pytest.raises(BrokerRefusedError, match="NOT_CONTROLLER") as raised:
        await delete_topic(cluster, TOPIC_ID, NeverWritten(TOPIC_ID, {}))
    assert raised.value.retriable
