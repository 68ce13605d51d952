"""Commands as events: the real caller, the result, and no secrets."""

import asyncio
import tempfile
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import grpc
import pytest
from google.protobuf.message_factory import GetMessageClass

from clusterlink_engine.api.access import hash_of, is_command
from clusterlink_engine.api.audit import audited
from clusterlink_engine.api.gate import Gate
from clusterlink_engine.api.peers.service import Peers
from clusterlink_engine.api.peers.transport import PeerTransport
from clusterlink_engine.api.server import Server
from clusterlink_engine.base.errors import (
    ClusterUnavailableError,
    InvalidArgumentError,
    NotFoundError,
    PermissionDeniedError,
    Side,
    UnfinishedError,
)
from clusterlink_engine.events.journal import Journal
from clusterlink_engine.model.events import Event, EventKind, encode
from clusterlink_engine.settings import Api
from clusterlink_engine.settings import Peers as PeerSettings
from clusterlink_proto import v1
from clusterlink_proto.channel import PROVIDER, open_channel
from clusterlink_proto.rpc import Stub
from tests.support.waiting import MAX_WAIT
from tests.support.web import serving

_TOKENS = [{"name": name, "role": name, "sha256": hash_of(name)} for name in ("viewer", "admin")]


@pytest.fixture
def directory() -> Iterator[Path]:
    """Not below pytest's directory, whose name may be too long for a socket."""
    with tempfile.TemporaryDirectory(prefix="cl-") as path:
        yield Path(path)


@asynccontextmanager
async def process(directory: Path, leader_place: str = "") -> AsyncIterator[tuple[Server, Journal, PeerTransport]]:
    """Provide a process with an API. It forwards calls to the leader at a place."""
    api = Api.model_validate({"listen": "127.0.0.1:0", "peer_directory": str(directory), "tokens": _TOKENS})
    transport, journal = PeerTransport(str(directory), PeerSettings()), Journal()
    server = Server(api, transport, Peers(lambda: None, journal.add), lambda: leader_place, journal)
    await server.start()
    try:
        await server.listen()
        yield server, journal, transport
    finally:
        await server.stop()


def call(server: Server, token: str, method: str, request: Any) -> None:
    """Call a method, and claim to be another client else."""
    with open_channel(server.address, token=token, options=[PROVIDER]) as channel:
        metadata = (("clusterlink-caller-bin", b"another client else"), ("clusterlink-client-bin", b"other"))
        getattr(Stub(channel, v1.DESCRIPTOR, "LinkService"), method)(request, timeout=20, metadata=metadata)


def commands(journal: Journal) -> list[tuple[str, str, str, str]]:
    return [(event.caller, event.method, event.link, event.state) for event in journal.waiting()[1]]


async def test_the_leader_knows_the_caller_of_a_forwarded_command(directory: Path) -> None:
    """No caller can pretend to be another one, and a refusal is recorded where it happens."""
    async with process(directory) as (leader, journal, transport):
        parts: Any = SimpleNamespace(journal=journal, state=SimpleNamespace(mirrors={}))

        async def pause(request: v1.PauseLinkRequest) -> v1.Link:
            return v1.Link(name=request.name, state=v1.LINK_STATE_PAUSED)

        leader.calls.lead({"LinkService": audited("LinkService", {"PauseLink": pause}, parts)})
        async with process(directory, transport.socket) as (other, others, _):
            for server in (leader, other):
                await asyncio.to_thread(call, server, "admin", "PauseLink", v1.PauseLinkRequest(name="dr"))
            assert commands(journal) == [('the token "admin"', "PauseLink", "dr", "PAUSED")] * 2
            assert [event.client for event in journal.waiting()[1]] == ["Terraform"] * 2
            with pytest.raises(grpc.RpcError):
                await asyncio.to_thread(call, other, "viewer", "PauseLink", v1.PauseLinkRequest(name="dr"))
            assert commands(others) == [('the token "viewer"', "PauseLink", "dr", "PERMISSION_DENIED")]


async def test_a_call_that_waits_for_events_does_not_delay_the_end_of_a_process(directory: Path) -> None:
    async with process(directory) as (leader, _, transport):
        is_waiting = asyncio.Event()

        async def wait(_: v1.ListEventsRequest) -> v1.ListEventsResponse:
            is_waiting.set()
            await asyncio.Event().wait()
            return v1.ListEventsResponse()

        leader.calls.lead({"EngineService": {"ListEvents": wait}})
        async with process(directory, transport.socket) as (other, _, _):

            def follow() -> grpc.StatusCode:
                with open_channel(other.address, token="viewer") as channel:  # noqa: S106
                    try:
                        stub = Stub(channel, v1.DESCRIPTOR, "EngineService")
                        stub.ListEvents(v1.ListEventsRequest(wait_ms=30_000), timeout=MAX_WAIT)
                    except grpc.RpcError as error:
                        failure: Any = error
                        code: grpc.StatusCode = failure.code()
                        return code
                return grpc.StatusCode.OK

            following = asyncio.create_task(asyncio.to_thread(follow))
            await is_waiting.wait()
            await other.refuse(MAX_WAIT)
            assert await following is grpc.StatusCode.UNAVAILABLE


async def test_a_command_that_is_refused_over_http_has_its_caller() -> None:
    """The context of a request also reaches the engine's event loop, which is in another thread."""
    async with serving(tokens=_TOKENS) as web:
        for token in ("admin", "viewer"):
            await web.post("LinkService/PauseLink", {"name": "dr"}, Authorization=f"Bearer {token}")
        assert web.callers == ['the token "admin"']
        assert [(event.caller, event.state) for event in web.events] == [('the token "viewer"', "PERMISSION_DENIED")]


async def reported(service: str, method: str, request: Any, response: Any) -> list[Event]:
    """Return the events of a command that returns or raises `response`."""
    found: list[Event] = []
    mirrors = {name: SimpleNamespace(link=link) for name, link in (("orders", "dr"), ("bills", "dr"), ("far", "eu"))}
    routes = {"apps": SimpleNamespace(name="apps", link="dr")}
    journal = SimpleNamespace(add=lambda event, _: found.append(event))
    leader: Any = SimpleNamespace(journal=journal, state=SimpleNamespace(mirrors=mirrors, routes=routes, sets={}))

    async def run(_: Any) -> Any:
        if isinstance(response, BaseException):
            raise response
        return response

    with suppress(NotFoundError, InvalidArgumentError, asyncio.CancelledError):
        await audited(service, {method: run}, leader)[method](request)
    return found


async def test_secrets_of_a_link_are_not_in_its_events() -> None:
    request = v1.UpdateLinkRequest(link=v1.Link(name="dr"))
    request.link.remote_cluster.sasl.password = "secret"  # noqa: S105
    request.update_mask.paths.append("remote_cluster.sasl")
    (event,) = await reported("LinkService", "UpdateLink", request, request.link)
    assert "secret" not in str(event)
    assert (event.link, event.message) == ("dr", "Changed the link. Changed fields: remote_cluster.sasl.")


async def test_the_result_of_a_command_is_part_of_its_event() -> None:
    request = v1.ChangeMirrorTopicsRequest(
        action=v1.MIRROR_TOPIC_ACTION_DELETE, names=["orders"], topic_disposal=v1.TOPIC_DISPOSAL_KEEP_TOPIC
    )
    response = v1.ChangeMirrorTopicsResponse(results=[{"name": "orders"}])
    (done,) = await reported("MirrorTopicService", "ChangeMirrorTopics", request, response)
    assert (done.kind, done.link, done.mirror_topics) == (EventKind.COMMAND, "dr", ("orders",))
    assert done.message == "Deleted the mirror topic. The topic remains."
    missing = NotFoundError("There is none.", reason="MIRROR_TOPIC_NOT_FOUND")
    (refused,) = await reported("MirrorTopicService", "ChangeMirrorTopics", request, missing)
    assert (refused.state, refused.message) == ("MIRROR_TOPIC_NOT_FOUND", "Refused: There is none.")
    (interrupted,) = await reported("MirrorTopicService", "ChangeMirrorTopics", request, asyncio.CancelledError())
    assert interrupted.state == "INTERNAL"


@pytest.mark.parametrize(
    ("result", "state", "message"),
    [
        ({"mirror_topic": {"state": v1.MIRROR_TOPIC_STATE_ACTIVE}}, "ACTIVE", "Rebuilt the mirror topic."),
        ({"mirror_topic": {"note": "it is healthy"}}, "", "Rebuild had no effect: it is healthy."),
        ({"reason": "TOPIC_REPLACED", "message": "It is new."}, "TOPIC_REPLACED", "Rebuild had no effect: It is new."),
        (
            {"reason": "INVALID_ARGUMENT", "message": "secret"},
            "INVALID_ARGUMENT",
            "Rebuild had no effect: INVALID_ARGUMENT.",
        ),
    ],
)
async def test_the_event_for_one_mirror_topic_says_why_nothing_happened(result, state, message) -> None:
    request = v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_REBUILD, names=["orders"])
    response = v1.ChangeMirrorTopicsResponse(results=[{"name": "orders", **result}])
    (event,) = await reported("MirrorTopicService", "ChangeMirrorTopics", request, response)
    assert (event.link, event.mirror_topics, event.state, event.message) == ("dr", ("orders",), state, message)


async def test_every_command_is_an_event() -> None:
    for service in v1.DESCRIPTOR.services_by_name.values():
        for method in service.methods:
            request = GetMessageClass(method.input_type)(**({"id": "a"} if method.name == "ReadRecordSet" else {}))
            if is_command(f"/{service.full_name}/{method.name}", request):
                assert await reported(service.name, method.name, request, NotFoundError("None.")), method.name


async def test_a_change_that_continues_is_no_refusal() -> None:
    away = ClusterUnavailableError("Away.", side=Side.REMOTE).of_stored_change("b")
    results = [
        v1.MirrorTopicResult(name="a", reason="UNFINISHED", is_pending=UnfinishedError.is_pending),
        v1.MirrorTopicResult(name="b", reason=away.reason, message=str(away), is_pending=away.is_pending),
    ]
    request = v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_DELETE, link="dr", all=True)
    response = v1.ChangeMirrorTopicsResponse(results=results)
    (event,) = await reported("MirrorTopicService", "ChangeMirrorTopics", request, response)
    assert event.message.endswith(f" 2 of 2 are still being changed: a (UNFINISHED), b ({away.reason}).")
    assert "not changed" not in event.message


async def test_a_change_of_many_mirror_topics_is_one_event_that_names_the_refusals() -> None:
    results = [
        v1.MirrorTopicResult(name="a"),
        v1.MirrorTopicResult(name="b", reason="MIRROR_TOPIC_FAILED", message="It has failed."),
    ]
    response = v1.ChangeMirrorTopicsResponse(results=results)
    for name, action in v1.MirrorTopicAction.items():
        if not action:
            continue
        request = v1.ChangeMirrorTopicsRequest(action=action, link="dr", all=True)
        (event,) = await reported("MirrorTopicService", "ChangeMirrorTopics", request, response)
        assert (event.link, event.mirror_topics) == ("dr", ("a", "b")), name
        assert event.message.endswith(" 1 of 2 were not changed: b (MIRROR_TOPIC_FAILED)."), name


async def test_a_command_for_named_mirror_topics_is_in_the_history_of_each_of_their_links() -> None:
    """`clusterlink mirror failover orders` names no link, but `clusterlink events --link dr` has to show it."""

    async def links(*names: str) -> list[tuple[str, tuple[str, ...]]]:
        request = v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_FAILOVER, names=names)
        response = v1.ChangeMirrorTopicsResponse(results=[v1.MirrorTopicResult(name=name) for name in names])
        events = await reported("MirrorTopicService", "ChangeMirrorTopics", request, response)
        return [(event.link, event.mirror_topics) for event in events]

    assert await links("orders") == [("dr", ("orders",))]
    assert await links("orders", "far", "bills") == [("dr", ("orders", "bills")), ("eu", ("far",))]
    assert await links("missing") == [("", ("missing",))]


async def test_an_operator_cannot_hide_a_command_behind_other_names() -> None:
    """Names that are not stored take the place of others, or make the event too large for the topic."""
    junk = ["x" * 300, *(f"{number}" + "\x01" * 400 for number in range(5_000))]
    refused = [*junk, *(f"missing-{number}" for number in range(1_000))]
    results = [v1.MirrorTopicResult(name=name, reason="MIRROR_TOPIC_NOT_FOUND") for name in refused]
    response = v1.ChangeMirrorTopicsResponse(results=[*results, v1.MirrorTopicResult(name="orders")])
    request = v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_FAILOVER, names=[*refused, "orders"])
    (event,) = await reported("MirrorTopicService", "ChangeMirrorTopics", request, response)
    assert event.mirror_topics[0] == "orders"
    # With large events, a few calls would push out the event of an earlier command before it is written.
    assert len(encode(event)) < 10_000
    contradictory = InvalidArgumentError("`topic_disposal` is not allowed.")
    (event,) = await reported("MirrorTopicService", "ChangeMirrorTopics", request, contradictory)
    assert len(encode(event)) < 10_000


def test_a_viewer_cannot_fill_the_history() -> None:
    """Each event could have the size of a request."""
    journal = Journal()
    gate = Gate(Api.model_validate({"tokens": _TOKENS}), lambda: 0.0, journal.add)
    caller = gate.identify("Bearer viewer", (), "")
    for number in range(1_500):
        names = [f"{'x' * 200}-{number}-{index}" for index in range(1_000 if number < 20 else 1)]
        request = v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_PAUSE, link=f"l{number}", names=names)
        with pytest.raises(PermissionDeniedError):
            gate.authorize(caller, "/clusterlink.v1.MirrorTopicService/ChangeMirrorTopics", request)
    found = journal.waiting()[1]
    assert sum(len(encode(event)) for event in found) < 20_000
    assert (found[0].link, found[0].method, len(found[0].mirror_topics)) == ("l0", "ChangeMirrorTopics", 10)
    assert found[-1].message.endswith(" 1,494 more events like this one followed.")


async def test_calls_that_change_nothing_are_not_events() -> None:
    assert await reported("MirrorTopicService", "GetMirrorTopic", v1.GetMirrorTopicRequest(), v1.MirrorTopic()) == []
    many = v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_FAILOVER, validate_only=True)
    assert await reported("MirrorTopicService", "ChangeMirrorTopics", many, v1.ChangeMirrorTopicsResponse()) == []


async def test_commands_for_routes_name_the_route_and_its_link():
    request = v1.SwitchoverRequest(name="apps", accept_risks=True)
    (event,) = await reported("RouteService", "Switchover", request, v1.SwitchoverResponse(is_started=True))
    assert (event.link, event.mirror_topics) == ("dr", ())
    assert event.message == 'Route "apps": Started a switchover. Risks that the checks find are accepted.'
    (event,) = await reported("RouteService", "Switchover", request, v1.SwitchoverResponse(findings=[{"code": "X"}]))
    assert event.message == 'Route "apps": Started no switchover: the checks found X.'
    creation = v1.CreateRouteRequest(route={"name": "new", "link": "eu"})
    (event,) = await reported("RouteService", "CreateRoute", creation, v1.Route())
    assert (event.link, event.message) == ("eu", 'Route "new": Created the route.')
    assert await reported("RouteService", "SyncGateway", v1.GatewayReport(route="apps"), v1.GatewayOrders()) == []
