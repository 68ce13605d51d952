"""The API as JSON: the same methods, roles and limits as over gRPC, and no commands of other websites."""

import asyncio
import gzip
import itertools
import json
import time
from typing import Any

import pytest
from google.protobuf.message import Message
from grpc import StatusCode

from clusterlink_engine.api.access import METHODS, hash_of
from clusterlink_engine.api.errors import FailedCall, refusal_of
from clusterlink_engine.api.plain import to_json
from clusterlink_engine.base.errors import (
    ClusterlinkError,
    FailedPreconditionError,
    InvalidArgumentError,
    NotFoundError,
)
from clusterlink_engine.settings import Role
from clusterlink_engine.web import json_api
from clusterlink_proto import v1
from tests.support.event_loop import longest_step
from tests.support.web import FakeProcess, serving

TOKENS = {role: f"token-of-{role}" for role in Role}
KNOWN = [{"name": f"the-{role}", "role": role, "sha256": hash_of(token)} for role, token in TOKENS.items()]
GET = "EngineService/GetEngine"


def bearer(role: Role) -> str:
    return f"Bearer {TOKENS[role]}"


async def test_a_method_is_called_with_json() -> None:
    async with serving() as process:
        process.response = v1.Link(name='<script>alert("ü")</script>', state=v1.LINK_STATE_ACTIVE, mirror_topic_count=7)
        response = await process.post("LinkService/GetLink", {"name": "l"})
        assert (response.status, response.headers["Content-Type"]) == (200, "application/json")
        assert response.headers["Cache-Control"] == "no-store"
        found = response.json
        assert (found["name"], found["state"]) == ('<script>alert("ü")</script>', "ACTIVE")
        assert found["mirror_topic_count"] == 7
        assert process.asked == [("LinkService", "GetLink", v1.GetLinkRequest(name="l"))]


async def test_lists_are_complete() -> None:
    async with serving() as process:
        names = [f"topic-{number}" for number in range(3000)]
        process.response = v1.ListMirrorTopicsResponse(mirror_topics=[v1.MirrorTopic(name=name) for name in names])
        response = await process.post("MirrorTopicService/ListMirrorTopics")
        assert [topic["name"] for topic in response.json["mirror_topics"]] == names
        compressed = await process.post("MirrorTopicService/ListMirrorTopics", Accept_Encoding="gzip")
        assert gzip.decompress(compressed.body) == response.body
        assert len(compressed.body) < len(response.body) / 10
        process.response = v1.ListMirrorTopicsResponse()
        assert (await process.post("MirrorTopicService/ListMirrorTopics")).json == {"mirror_topics": []}


@pytest.mark.parametrize("role", [*Role, None])
async def test_every_method_for_each_role_and_without_a_role(role: Role | None) -> None:
    async with serving(tokens=KNOWN) as process:
        for method, needed in METHODS.items():
            service, name = method.removeprefix("/clusterlink.v1.").split("/")
            token = bearer(role) if role is not None else ""
            response = await process.post(f"{service}/{name}", Authorization=token)
            if role is None:
                assert (response.status, response.headers["WWW-Authenticate"]) == (401, "Bearer"), method
                assert response.json["code"] == "UNAUTHENTICATED"
            elif role.includes(needed):
                assert response.status == 200, method
            else:
                assert (response.status, response.json["code"]) == (403, "PERMISSION_DENIED"), method
                assert response.json["message"] == (
                    f'{name} needs the role {needed}; the token "the-{role}" has the role {role}.'
                )
        allowed = [method for method, needed in METHODS.items() if role is not None and role.includes(needed)]
        assert len(process.asked) == len(allowed)


async def test_a_refused_command_is_in_the_history() -> None:
    async with serving(tokens=KNOWN) as process:
        await process.post("LinkService/DeleteLink", {"name": "l"}, Authorization=bearer(Role.VIEWER))
        (event,) = process.events
        assert (event.method, event.link, event.caller) == ("DeleteLink", "l", 'the token "the-viewer"')


async def test_a_viewer_may_check_changes() -> None:
    async with serving(tokens=KNOWN) as process:
        request = {"action": "FAILOVER", "names": ["t"], "link": "l", "validate_only": True}
        viewer = bearer(Role.VIEWER)
        assert (
            await process.post("MirrorTopicService/ChangeMirrorTopics", request, Authorization=viewer)
        ).status == 200


async def test_other_websites_cannot_send_commands() -> None:
    """A page may send text to every address, and the browser adds who it is."""
    async with serving() as process:
        own = process.server.address
        assert (await process.post(GET, Origin=own)).status == 200
        assert (await process.post(GET, Origin="http://localhost:1", Host="localhost:1")).status == 200
        process.asked.clear()
        other = "http://localhost:3000"
        for origin in ("https://evil.example", other, "null", "", "http://127.0.0.1", f"{own}.evil.example"):
            refused = await process.post(GET, Origin=origin)
            assert (refused.status, refused.json["reason"]) == (403, "OTHER_ORIGIN"), origin
            assert "Access-Control-Allow-Origin" not in refused.headers
        for kind in ("text/plain", "application/x-www-form-urlencoded", "multipart/form-data", ""):
            refused = await process.post(GET, Content_Type=kind)
            assert (refused.status, refused.json["code"]) == (400, "INVALID_ARGUMENT"), kind
        assert (await process.get(f"/api/{GET}")).status == 405
        assert not process.asked


async def test_a_call_with_a_token_may_come_through_a_proxy_with_another_name() -> None:
    async with serving(tokens=KNOWN) as process:
        token, origin = bearer(Role.VIEWER), "https://kafka.example"
        assert (await process.post(GET, Authorization=token, Origin=origin, Host="engine:7172")).status == 200


@pytest.mark.parametrize(
    ("error", "status", "expected"),
    [
        (NotFoundError("gone"), 404, {"code": "NOT_FOUND", "reason": "NOT_FOUND", "message": "gone", "field": ""}),
        (
            InvalidArgumentError("bad", field="link.name", reason="TOO_LARGE"),
            400,
            {"code": "INVALID_ARGUMENT", "reason": "TOO_LARGE", "message": "bad", "field": "link.name"},
        ),
        (
            FailedPreconditionError("not now"),
            409,
            {
                "code": "FAILED_PRECONDITION",
                "reason": "FAILED_PRECONDITION",
                "message": "not now",
                "field": "",
            },
        ),
    ],
)
async def test_errors(error: ClusterlinkError, status: int, expected: dict[str, str]) -> None:
    async with serving() as process:
        process.response = refusal_of(error)
        response = await process.post(GET)
        assert (response.status, response.json) == (status, expected)


async def test_an_error_without_details() -> None:
    """As gRPC has it if the leader does not respond."""
    async with serving() as process:
        process.response = FailedCall(StatusCode.UNAVAILABLE, "connection lost")
        response = await process.post(GET)
        assert (response.status, response.json["message"], response.json["reason"]) == (503, "connection lost", "")


@pytest.mark.parametrize(
    ("body", "said"),
    [
        (b"{", "The request is not valid JSON"),
        (b"\xff", "The request is not valid JSON"),
        (b"[" * 100_000, "The request is not valid JSON"),
        (b'{"name": ' + b"9" * 10_000 + b"}", "The request is not valid JSON"),
        (b"[]", "request: expected an object, but found a list."),
        (b'{"names": "x"}', "names: there is no such field. Did you mean name?"),
        (b'{"name": 1}', "name: expected a string, but found a number."),
        (json.dumps({"name": "x" * 2000}).encode(), "`name` has 2,000 characters; at most 1,024 are allowed."),
        (b" " * 600_000, "The request is larger than 524,288 bytes (api.max_message_bytes)."),
    ],
)
async def test_requests_that_are_wrong(body: bytes, said: str) -> None:
    async with serving() as process:
        response = await process.post("LinkService/GetLink", body)
        assert (response.status, response.json["code"]) == (400, "INVALID_ARGUMENT")
        assert response.json["message"].startswith(said)
        assert not process.asked


async def test_a_method_that_does_not_exist() -> None:
    async with serving() as process:
        for method in ("LinkService/Get", "Link/GetLink", "LinkService/GetLink/x", "LinkService"):
            assert (await process.post(method)).status == 404


async def test_callers_have_limits() -> None:
    async with serving(tokens=KNOWN, max_calls_per_second=1) as process:
        viewer = bearer(Role.VIEWER)
        responses = [await process.post(GET, Authorization=viewer) for _ in range(30)]
        refused = [response for response in responses if response.status == 429]
        assert refused
        assert refused[0].json["reason"] == "TOO_MANY_CALLS"
        assert (await process.post(GET, Authorization=bearer(Role.ADMIN))).status == 200


async def test_an_unexpected_error_is_in_the_log_only(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    async def fail(*_: Any) -> Message:
        raise RuntimeError("a detail")

    monkeypatch.setattr(FakeProcess, "execute", fail)
    async with serving(tokens=KNOWN) as process:
        response = await process.post(GET, Authorization=bearer(Role.ADMIN))
        assert response.status == 500
        assert "a detail" not in response.text
        assert "a detail" in caplog.text
        assert TOKENS[Role.ADMIN] not in caplog.text


async def test_large_requests_and_responses_do_not_delay_the_engine() -> None:
    """They are converted in the thread of the server. The rule for the event loop of the engine is 50 ms."""
    async with serving() as process:
        topics = [v1.MirrorTopic(name=f"topic-{number}", config={"a": "b"}) for number in range(10_000)]
        process.response = v1.ListMirrorTopicsResponse(mirror_topics=topics)
        request = {"names": ["x"] * 100_000}
        with longest_step() as longest:
            assert (await process.post("MirrorTopicService/ListMirrorTopics")).status == 200
            assert (await process.post("MirrorTopicService/ChangeMirrorTopics", request)).json["reason"] == "TOO_LARGE"
        assert longest.seconds < 0.1


async def test_conversions_rest_as_long_as_they_have_worked(monkeypatch: pytest.MonkeyPatch) -> None:
    """The thread of the server would otherwise take the processor from the mirroring, with lists that a viewer asks for."""
    turns: list[tuple[float, float]] = []

    def convert(message: Message) -> str:
        began = time.monotonic()
        time.sleep(0.03)  # Stands for a long list.
        turns.append((began, time.monotonic()))
        return to_json(message)

    monkeypatch.setattr(json_api, "to_json", convert)
    async with serving() as process:
        await asyncio.gather(*(process.post("EngineService/GetEngine") for _ in range(4)))
    assert len(turns) == 4
    for (began, ended), (next_began, _) in itertools.pairwise(turns):
        assert next_began - ended >= 0.9 * (ended - began)
