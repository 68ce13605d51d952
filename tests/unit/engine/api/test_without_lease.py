"""A process without a lease is no leader: it passes calls on, ends those that wait, and says why if none leads."""

import asyncio
from contextlib import AsyncExitStack

import pytest

from clusterlink_engine.api.calls import LeaseStatus
from clusterlink_engine.api.errors import plain_error
from clusterlink_engine.api.peers.service import Peers
from clusterlink_engine.api.peers.transport import PeerTransport
from clusterlink_engine.api.server import Server
from clusterlink_engine.events.journal import Journal
from clusterlink_engine.settings import Api
from clusterlink_engine.settings import Peers as PeerSettings
from clusterlink_proto import v1


@pytest.fixture
async def hosts():
    """Provide the calls of three processes that each believe that they lead, and the names of those without a lease."""
    lost, transports, calls = set(), {name: PeerTransport("", PeerSettings()) for name in "abc"}, {}
    async with AsyncExitStack() as stack:
        for name, transport in transports.items():

            async def describe(_, name=name):
                return v1.Engine(instance_id=name)

            standing = LeaseStatus(
                lambda name=name: f"{name} has lost the local cluster." * (name in lost),
                lambda name=name: [other.socket for key, other in transports.items() if key != name],
            )
            server = Server(Api(), transport, Peers(lambda: None, Journal().add), str, Journal(), standing)
            await server.start()
            stack.push_async_callback(server.stop)
            server.calls.lead(
                {"EngineService": {"GetEngine": describe, "ListEvents": lambda _: asyncio.Event().wait()}}
            )
            calls[name] = server.calls
        yield calls, lost


async def test_a_call_goes_on_to_a_process_with_a_lease(hosts):
    calls, lost = hosts
    found = []
    for name in ("", "a", "b"):
        lost.add(name)
        found.append((await calls["a"].execute("EngineService", "GetEngine", v1.GetEngineRequest())).instance_id)
    assert found == ["a", "b", "c"]


async def test_without_any_lease_only_status_responds(hosts):
    calls, lost = hosts
    lost.update("abc")
    assert (
        plain_error(await calls["a"].execute("EngineService", "GetEngine", v1.GetEngineRequest()))["reason"]
        == "NO_LEADER"
    )
    (problem,) = (await calls["a"].execute("EngineService", "GetStatus", v1.GetStatusRequest())).problems
    assert (problem.code, problem.reason.startswith("a has lost the local cluster.")) == ("NO_LEADER", True)


async def test_a_waiting_call_ends_with_the_lease(hosts):
    calls, lost = hosts
    watching = asyncio.create_task(calls["a"].watch_lease())
    waiting = asyncio.create_task(
        calls["a"].execute("EngineService", "ListEvents", v1.ListEventsRequest(wait_ms=60_000))
    )
    assert not (await asyncio.wait([waiting], timeout=0.1))[0]
    lost.add("a")
    assert plain_error(await asyncio.wait_for(waiting, 30))["reason"] == "NO_LEADER"
    watching.cancel()
