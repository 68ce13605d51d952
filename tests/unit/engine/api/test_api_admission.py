"""Which callers the API admits: tokens and roles."""

import asyncio
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import grpc
import pytest
from google.protobuf.message_factory import GetMessageClass
from grpc_health.v1 import health_pb2, health_pb2_grpc

from clusterlink_engine.api.access import METHODS, hash_of
from clusterlink_engine.settings import Role
from clusterlink_proto import v1
from clusterlink_proto.channel import open_channel
from clusterlink_proto.rpc import Stub
from tests.support.api_server import ADMITTED, OWN_METHODS, TOKENS, WRONG, Pki, asked, known, serving
from tests.support.waiting import wait_until


@pytest.mark.parametrize("role", [*Role, None])
async def test_every_method_for_each_role_and_without_a_role(directory: Path, role: Role | None) -> None:
    async with serving(directory, tokens=known(*Role)) as server:
        for method in OWN_METHODS:
            code, said = await asked(server.address, method, token=TOKENS[role] if role is not None else "")
            needed = METHODS[method]
            if role is None:
                assert code is grpc.StatusCode.UNAUTHENTICATED, method
            elif role.includes(needed):
                assert (code, said) == ADMITTED, method
            else:
                name = method.rpartition("/")[2]
                assert code is grpc.StatusCode.PERMISSION_DENIED, method
                assert said == f'{name} needs the role {needed}; the token "the-{role}" has the role {role}.'


async def test_the_status_has_the_role_of_its_caller(directory: Path) -> None:
    async def status(_: v1.GetStatusRequest) -> v1.Status:
        return v1.Status(problem_count=1)

    def role(endpoint: str, token: str) -> str:
        with open_channel(endpoint, token=token) as channel:
            service = Stub(channel, v1.DESCRIPTOR, "EngineService")
            found: v1.Status = service.GetStatus(v1.GetStatusRequest(), timeout=20)
            return found.role

    async with serving(directory, tokens=known(*Role)) as server:
        server.calls.lead({"EngineService": {"GetStatus": status}})
        readers = [Role.VIEWER, Role.OPERATOR, Role.ADMIN]
        assert [await asyncio.to_thread(role, server.address, TOKENS[each]) for each in readers] == readers


async def test_who_only_checks_needs_to_be_a_viewer(directory: Path) -> None:
    """So a viewer can plan."""
    async with serving(directory, tokens=known(Role.VIEWER)) as server:
        for method, (service, name) in OWN_METHODS.items():
            kind = service.methods_by_name[name].input_type
            if "validate_only" in kind.fields_by_name:
                request = GetMessageClass(kind)(validate_only=True)
                assert await asked(server.address, method, request=request, token=TOKENS[Role.VIEWER]) == ADMITTED
                code, _ = await asked(server.address, method, request=request)
                assert code is grpc.StatusCode.UNAUTHENTICATED


async def test_a_wrong_token_is_refused_and_in_no_log(directory: Path, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("DEBUG")
    pause = "/clusterlink.v1.LinkService/PauseLink"
    async with serving(directory, tokens=known(Role.ADMIN)) as server:
        code, said = await asked(server.address, pause, token=WRONG)
        assert (code, said) == (
            grpc.StatusCode.UNAUTHENTICATED,
            "Authentication failed: the token is unknown. Check it against api.tokens.",
        )
        assert await asked(server.address, pause, token=TOKENS[Role.ADMIN]) == ADMITTED
    assert f'{pause} by the token "the-admin"' in caplog.text
    for secret in (WRONG, TOKENS[Role.ADMIN], hash_of(TOKENS[Role.ADMIN])):
        assert secret not in caplog.text


async def test_without_callers_in_the_settings_all_users_of_this_machine_may_do_everything(directory: Path) -> None:
    async with serving(directory) as server:
        for token in ("", "whatever"):
            assert await asked(server.address, "/clusterlink.v1.LinkService/DeleteLink", token=token) == ADMITTED


async def test_health_needs_no_token(directory: Path) -> None:
    def check(address: str) -> Any:
        with open_channel(address) as channel:
            health: Any = health_pb2_grpc.HealthStub(channel)
            watched = next(health.Watch(health_pb2.HealthCheckRequest(), timeout=20))
            assert watched == health.Check(health_pb2.HealthCheckRequest(), timeout=20)
            return watched.status

    async with serving(directory, tokens=known(Role.ADMIN)) as server:
        assert await asyncio.to_thread(check, server.address) == health_pb2.HealthCheckResponse.SERVING


@pytest.mark.parametrize("remote", [False, True])
async def test_reflection_is_offered_on_this_machine_only(directory: Path, remote: bool, pki: Pki) -> None:
    def reflect(address: str) -> grpc.StatusCode:
        with open_channel(address, tls=pki.client() if remote else None) as channel:
            streams: Any = channel.stream_stream
            call = streams("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo")
            try:
                list(call(iter([b""]), timeout=20))
            except grpc.RpcError as error:
                status: Any = error
                return grpc.StatusCode(status.code())
            return grpc.StatusCode.OK

    # Of the loopback network, but not the address that counts as this machine's own.
    settings = {"listen": "127.0.0.2:0", "tls": pki.files(clients=False), "tokens": known(Role.ADMIN)} if remote else {}
    async with serving(directory, **settings) as server:
        responded = await asyncio.to_thread(reflect, server.address)
        assert (responded is grpc.StatusCode.UNIMPLEMENTED) is remote


async def test_reflection_has_the_limits_of_a_caller(directory: Path) -> None:
    """Each request costs work, and one stream may bring any number of them."""
    refused = grpc.StatusCode.RESOURCE_EXHAUSTED
    let_go = threading.Event()

    def silent() -> Iterator[bytes]:
        let_go.wait(20)
        yield b""

    def reflect(address: str) -> None:
        with open_channel(address) as channel:
            streams: Any = channel.stream_stream
            method = streams("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo")
            with pytest.raises(grpc.RpcError) as caught:
                list(method(iter([b""] * 1000), timeout=20))
            status: Any = caught.value
            assert (status.code(), status.details()[:26]) == (refused, "More than 5 calls per seco")
            calls = [method(silent(), timeout=20) for _ in range(5)]
            ended = wait_until(lambda: [call for call in calls if call.done()], "a stream to be refused")
            assert {call.code() for call in ended} == {refused}
            let_go.set()

    async with serving(directory, max_calls_per_second=5) as server:
        await asyncio.to_thread(reflect, server.address)
