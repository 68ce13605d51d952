"""Callers with several addresses of the engine, and with its CA in the environment."""

import asyncio
import socket
import threading
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import grpc
import pytest

from clusterlink_engine.api.errors import details_of, refusal_of
from clusterlink_engine.base.errors import NotLeadingError
from clusterlink_engine.cli.main import main
from clusterlink_engine.gateway.engine_calls import EngineChannel
from clusterlink_engine.security.renewal import CertificateFiles
from clusterlink_proto import rpc, v1
from clusterlink_proto.channel import CredentialsError, NoAddressError, Tls, open_channel
from clusterlink_provider.framework.diagnostics import DiagnosticError
from tests.support.api_server import serving
from tests.support.certificates import Authority
from tests.support.fake_engine import FakeEngine
from tests.unit.provider.test_configuring import configure

_AUTHORITY = Authority("authority")
_NO_LEADER = NotLeadingError("There is no leader.")
_FEW_SECONDS = 10  # Three are needed, the others are for a busy machine. Without the options it takes 20 or more.


class _Host:
    """Process of an engine. Its version is its address."""

    def __init__(self) -> None:
        self.calls = Counter[str]()
        self.refusal: Any = None
        self.problem = ""
        self.is_called, self.may_respond = threading.Event(), threading.Event()
        self.may_respond.set()
        methods = {"GetEngine": self._engine, "GetStatus": self._status}
        handlers = [rpc.handlers(v1.DESCRIPTOR.services_by_name["EngineService"], methods)]
        self.server = grpc.server(ThreadPoolExecutor(2), handlers)
        self.address = f"127.0.0.1:{self.server.add_insecure_port('127.0.0.1:0')}"
        self.server.start()

    def _engine(self, _: Any, context: Any) -> v1.Engine:
        self.calls["engine"] += 1
        self.is_called.set()
        self.may_respond.wait(30)
        if self.refusal:
            code, message, metadata = self.refusal
            context.set_trailing_metadata(metadata)
            context.abort(code, message)
        return v1.Engine(version=self.address)

    def _status(self, *_: Any) -> v1.Status:
        return v1.Status(role=self.address, problems=[v1.Problem(code=self.problem)])


@pytest.fixture
def hosts() -> Iterator[tuple[_Host, _Host]]:
    both = _Host(), _Host()
    yield both
    for host in both:
        host.may_respond.set()
        host.server.stop(0).wait()


@pytest.fixture
def closed() -> Iterator[Callable[[], str]]:
    """Provide addresses that refuse connections."""
    with ExitStack() as stack:

        def address() -> str:
            bound = stack.enter_context(socket.socket())
            bound.bind(("127.0.0.1", 0))
            return f"127.0.0.1:{bound.getsockname()[1]}"

        yield address


@asynccontextmanager
async def _relay(target: str, is_silent: threading.Event) -> AsyncIterator[str]:
    """Provide an address that leads to another, and drops all bytes once the event is set."""
    connections: list[Any] = []

    async def pump(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(ConnectionError):
            while data := await reader.read(65536):
                if not is_silent.is_set():
                    writer.write(data)
        writer.close()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connections.append(asyncio.current_task())
        back, forth = await asyncio.open_connection("127.0.0.1", int(target.rpartition(":")[2]))
        await asyncio.gather(pump(reader, forth), pump(back, writer))

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    try:
        yield f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
    finally:
        server.close()
        await asyncio.wait_for(asyncio.gather(*connections), 30)


def _stub(channel: grpc.Channel) -> Any:
    return rpc.Stub(channel, v1.DESCRIPTOR, "EngineService")


def _who(channel: grpc.Channel, seconds: float = 30) -> str:
    return str(_stub(channel).GetEngine(v1.GetEngineRequest(), timeout=seconds).version)


def test_a_caller_leaves_a_process_without_a_leader_and_stays_with_the_next(
    hosts: tuple[_Host, _Host], closed: Callable[[], str]
) -> None:
    first, second = hosts
    first.refusal = refusal_of(_NO_LEADER)
    with open_channel(f"{closed()}, {first.address},,{second.address},") as channel:
        assert _who(channel) == second.address
        first.refusal = None
        assert _who(channel) == second.address
        assert first.calls["engine"] == 1
        second.refusal = refusal_of(_NO_LEADER)
        assert _who(channel) == first.address


def test_other_refusals_are_final(hosts: tuple[_Host, _Host]) -> None:
    first, second = hosts
    error = NotLeadingError("The source said NO_LEADER.")
    error.reason = "REMOTE_UNAVAILABLE"  # type: ignore[misc] # any other reason
    first.refusal = grpc.StatusCode.UNAVAILABLE, str(error), details_of(error)
    with open_channel(f"{first.address},{second.address}") as channel, pytest.raises(grpc.RpcError, match="The source"):
        _who(channel)
    assert not second.calls


def test_the_error_names_each_address_with_its_cause(hosts: tuple[_Host, _Host], closed: Callable[[], str]) -> None:
    host, dead = hosts[0], closed()
    host.refusal = refusal_of(_NO_LEADER)
    with open_channel(f"{host.address},{dead}") as channel, pytest.raises(NoAddressError) as caught:
        _who(channel)
    assert f"({host.address}: There is no leader; {dead}: the connection was refused)" in caught.value.details()
    assert b"NO_LEADER" in dict(caught.value.trailing_metadata())[rpc.DETAILS_KEY]


def test_a_status_without_a_leader_is_the_last_choice(hosts: tuple[_Host, _Host], closed: Callable[[], str]) -> None:
    first, second = hosts
    first.problem, second.problem = "NO_LEADER", "PROCESS_GONE"
    for other, expected in ((second.address, second), (closed(), first)):
        with open_channel(f"{first.address},{other}") as channel:
            assert _stub(channel).GetStatus(v1.GetStatusRequest(), timeout=30).role == expected.address


def test_a_process_that_hangs_loses_the_next_call_but_a_cancelled_call_changes_nothing(
    hosts: tuple[_Host, _Host],
) -> None:
    first, second = hosts
    first.may_respond.clear()
    with open_channel(f"{first.address},{second.address}") as channel:
        call = _stub(channel).GetEngine.future(v1.GetEngineRequest(), timeout=30)
        assert first.is_called.wait(30)
        assert call.cancel()
        with pytest.raises(grpc.RpcError, match="DEADLINE_EXCEEDED"):
            _who(channel, 0.3)
        assert not second.calls
        assert _who(channel) == second.address


@pytest.mark.parametrize("is_in_call", [False, True])
async def test_a_silent_host_costs_a_few_seconds(hosts: tuple[_Host, _Host], is_in_call: bool) -> None:
    (first, second), is_silent = hosts, threading.Event()
    first.may_respond.clear()
    if not is_in_call:
        is_silent.set()
    async with _relay(first.address, is_silent) as address:
        with open_channel(f"{address},{second.address}", token="token") as channel:  # noqa: S106
            call = asyncio.ensure_future(asyncio.to_thread(_who, channel))
            if is_in_call:
                assert await asyncio.to_thread(first.is_called.wait, 30)
                await asyncio.sleep(0.3)  # The pings that follow a new connection must have their responses.
                is_silent.set()
            began = time.monotonic()
            assert await call == second.address
            assert time.monotonic() - began < _FEW_SECONDS


async def test_the_engine_permits_the_pings_of_a_long_call(tmp_path: Path, closed: Callable[[], str]) -> None:
    async def slowly(_: Any) -> v1.ListRoutesResponse:
        await asyncio.sleep(6)  # By default, a server closes the connection at the fourth ping.
        return v1.ListRoutesResponse()

    async with serving(tmp_path) as server:
        server.calls.lead({"RouteService": {"ListRoutes": slowly}})
        with open_channel(f"{server.address},{closed()}") as channel:
            stub = rpc.Stub(channel, v1.DESCRIPTOR, "RouteService")
            await asyncio.to_thread(stub.ListRoutes, v1.ListRoutesRequest(), timeout=30)


@pytest.fixture
def engine() -> Iterator[FakeEngine]:
    engine = FakeEngine(certificate=_AUTHORITY.issue("api", "127.0.0.1")).start()
    yield engine
    engine.stop()


async def test_a_gateway_checks_each_address_against_its_own_name(
    engine: FakeEngine, closed: Callable[[], str]
) -> None:
    other_name = engine.endpoint.replace("127.0.0.1", "localhost")
    with open_channel(f"{other_name},{engine.endpoint}", tls=Tls(_AUTHORITY.pem)) as channel:
        await EngineChannel(channel, CertificateFiles("engine", None), lambda: channel).call(v1.ListRoutesRequest())
        assert engine.calls == ["ListRoutes"]
        assert _who(channel)
    with (
        open_channel(f"{other_name},{closed()}", tls=Tls(_AUTHORITY.pem)) as channel,
        pytest.raises(NoAddressError, match=f"{other_name}: the engine's certificate is for another host name"),
    ):
        _who(channel)


def test_a_token_needs_tls_if_any_address_is_on_another_machine() -> None:
    with pytest.raises(CredentialsError, match=r"not sent to engine\.invalid:7171 without TLS"):
        open_channel("127.0.0.1:7171,engine.invalid:7171", token="token")  # noqa: S106


def test_the_command_line_takes_a_list_and_the_ca_from_the_environment(
    engine: FakeEngine,
    closed: Callable[[], str],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    file, dead = tmp_path / "ca.pem", closed()
    file.write_text(_AUTHORITY.pem)
    monkeypatch.setenv("CLUSTERLINK_ENDPOINT", f"{dead}, {engine.endpoint}")
    monkeypatch.setenv("CLUSTERLINK_CA_FILE", str(file))
    assert main(["link", "list"]) == 0
    assert main(["link", "list", "--tls"]) == 1
    causes = f"{dead}: the connection was refused; {engine.endpoint}: the engine's certificate is not trusted"
    assert causes in capsys.readouterr().err
    for wrong in (",", f"{dead} {engine.endpoint}"):
        assert main(["link", "list", "--engine", wrong]) == 2
        assert "is not a list of addresses" in capsys.readouterr().err
    monkeypatch.setenv("CLUSTERLINK_CA_FILE", str(tmp_path / "missing"))
    assert main(["link", "list", "--ca-file", str(file)]) == 0
    assert main(["link", "list"]) == 2
    assert f'$CLUSTERLINK_CA_FILE is "{tmp_path}/missing"' in capsys.readouterr().err


def test_the_provider_takes_a_list_and_the_ca_from_the_environment(
    engine: FakeEngine, closed: Callable[[], str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("clusterlink_provider.resources.provider._CONNECT_SECONDS", 2.0)
    file, dead = tmp_path / "ca.pem", closed()
    file.write_text(_AUTHORITY.pem)
    both, missing = f"{dead}, {engine.endpoint}", {"CLUSTERLINK_CA_FILE": str(tmp_path / "missing")}
    assert configure({"CLUSTERLINK_CA_FILE": str(file)}, endpoint=both)
    assert configure(missing, endpoint=both, tls={"ca_pem": _AUTHORITY.pem})
    with pytest.raises(DiagnosticError, match=r"CLUSTERLINK_CA_FILE is .*missing.*cannot be read"):
        configure(missing, endpoint=both)
    with pytest.raises(DiagnosticError, match=f"{dead}: the connection was refused; {engine.endpoint}: the engine"):
        configure({}, endpoint=both)
    for wrong in (",", f"{dead} {engine.endpoint}", f"{dead},host"):
        with pytest.raises(DiagnosticError, match="with commas between"):
            configure({"CLUSTERLINK_ENDPOINT": wrong})
