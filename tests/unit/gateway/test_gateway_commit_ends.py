"""A commit on a synchronous route waits only for its own partitions: from the gateway's feed to the engine's requests."""

import asyncio
import time
from contextlib import asynccontextmanager
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from clusterlink_engine.admin import partitions
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.api.routes import gateway_methods
from clusterlink_engine.base.errors import ClusterUnavailableError, Side
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.gateway.standby_feed import StandbyFeed
from clusterlink_engine.model.links import Direction
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_proto import v1
from tests.support.gateway_scene import soon


@asynccontextmanager
async def _route(monkeypatch, respond, *, is_old=False):
    """Yield a standby and a source whose partition N ends at 10 + N on broker N. `respond` returns a broker's error code."""

    async def log_ends(_, node, keys):
        error = await respond(node)
        return {key: partitions.LogEnd(10 + key[1], error) for key in keys}

    async def call(request):
        if isinstance(request, v1.WatchMirrorEndsRequest):
            await asyncio.Future()
        if is_old:
            request.ClearField("partitions")
        return await gateway_methods(routing)["ReadRouteEnds"](request)

    monkeypatch.setattr(partitions, "log_ends", log_ends)
    source = TopicInfo("t", "id", {index: SimpleNamespace(leader=index) for index in range(3)}, 0)
    mirror = SimpleNamespace(name="t", source_topic="t", source_topic_id="id", direction=Direction.REMOTE_TO_LOCAL)
    route, routing, topics = RouteView(time.monotonic), Mock(), Topics(Mock(), Mock())
    route.follow(v1.GatewayOrders(advertise="h:1", protected_topics=["t"], protection_revision=1))
    topics.find = AsyncMock(return_value=source)
    routing.parts.flow_from().source.topics = topics
    routing.parts.state.route.return_value = Mock(active=Side.REMOTE, generation=0, mirrors_among=lambda _: [mirror])
    feed = asyncio.create_task(StandbyFeed("apps", route, call, lambda: None).run())
    try:
        yield route.standby, source
    finally:
        feed.cancel()
        await asyncio.wait([feed])


@pytest.mark.parametrize("fault", ["offline", "hangs", "refuses", "down", "unknown"])
def test_a_partition_that_cannot_be_read_stalls_only_its_own_commits(monkeypatch, fault):
    async def run():
        repaired = asyncio.Event()

        async def respond(node):
            if node != 1 or repaired.is_set():
                return Code.NONE
            if fault == "down":
                raise ClusterUnavailableError("down", side=Side.REMOTE)
            if fault == "hangs":
                await repaired.wait()
            return Code.NOT_LEADER_OR_FOLLOWER

        async with _route(monkeypatch, respond) as (standby, source):
            source.partitions[1].leader = -1 if fault == "offline" else 1
            if fault == "unknown":
                del source.partitions[1]
            stalled = []
            for _ in range(10):
                await asyncio.sleep(0.005)
                stalled.append(standby.source_ends(frozenset({("t", 1)})))
            whole, other = standby.source_ends(None), standby.source_ends(frozenset({("t", 2)}))
            await soon(lambda: other.is_read)
            assert other.offsets() == [("t", 2, 12)]
            assert not any(commit.is_read for commit in (whole, *stalled))
            source.partitions[1] = SimpleNamespace(leader=1)
            repaired.set()
            await soon(lambda: all(commit.is_read for commit in (whole, *stalled)))
            assert [offset.end for offset in whole.offsets()] == [10, 11, 12]
            assert all(commit.offsets() == [("t", 1, 11)] for commit in stalled)

    asyncio.run(run())


@pytest.mark.parametrize(("is_old", "leaders"), [(False, [0, 2]), (True, [0, 1, 2])])
def test_the_leaders_are_read_in_parallel_also_if_one_side_knows_only_topics(monkeypatch, is_old, leaders):
    async def run():
        together, asked = asyncio.Barrier(len(leaders)), []

        async def respond(node):
            asked.append(node)
            await together.wait()
            return Code.NONE

        async with _route(monkeypatch, respond, is_old=is_old) as (standby, _):
            commit = standby.source_ends(frozenset({("t", 0), ("t", 2)}))
            await soon(lambda: commit.is_read)
            assert (commit.offsets(), sorted(asked)) == ([("t", 0, 10), ("t", 2, 12)], leaders)

    asyncio.run(run())
