"""Commands for routes and switchovers, against an engine whose responses the test writes."""

import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

import grpc
import pytest

from clusterlink_engine.cli.shared import waiting
from clusterlink_proto import rpc, v1
from tests.support.commands import no_terminal, on_sleep, run, terminal
from tests.support.completion import completions
from tests.support.fake_engine import FakeEngine, Fault

Output = pytest.CaptureFixture[str]

RISK = v1.SwitchoverFinding(code="ACKS_ZERO", message="The client clicks uses acks=0.")
OBSTACLE = v1.SwitchoverFinding(code="CLIENT_PAST_GATEWAY", message="billing bypasses the gateways.", refuses=True)
TO_LOCAL = ("switchover", "apps", "--to", "local")


def holding(attempt: int = 1) -> v1.Route:
    switchover = v1.Switchover(
        attempt=attempt, to=v1.ROUTE_SIDE_LOCAL, result=v1.SWITCHOVER_RESULT_RUNNING, message="orders lags"
    )
    return v1.Route(name="apps", active=v1.ROUTE_SIDE_REMOTE, phase=v1.ROUTE_PHASE_HOLDING, switchover=switchover)


def completed(*warnings: str) -> v1.Route:
    switchover = v1.Switchover(
        attempt=1, to=v1.ROUTE_SIDE_LOCAL, result=v1.SWITCHOVER_RESULT_COMPLETED, pause_ms=1850, warnings=warnings
    )
    return v1.Route(name="apps", active=v1.ROUTE_SIDE_LOCAL, phase=v1.ROUTE_PHASE_READY, switchover=switchover)


def rolled_back() -> v1.Route:
    route = holding()
    route.phase = v1.ROUTE_PHASE_READY
    route.switchover.result, route.switchover.pause_ms = v1.SWITCHOVER_RESULT_ROLLED_BACK, 5000
    return route


@dataclass
class ScriptedEngine(FakeEngine):
    """An engine with one route. After a start or a cancellation, each read returns the next state of `script`."""

    route: v1.Route = field(default_factory=lambda: v1.Route(name="apps", active=v1.ROUTE_SIDE_REMOTE))
    script: list[v1.Route] = field(default_factory=lambda: [holding(), completed()])
    findings: list[v1.SwitchoverFinding] = field(default_factory=list)
    clients: list[v1.RouteClient] = field(default_factory=list)
    requests: list[Any] = field(default_factory=list)

    def start(self) -> "ScriptedEngine":
        super().start()
        assert self.server is not None
        service = v1.DESCRIPTOR.services_by_name["RouteService"]
        names = (
            method.name
            for method in service.methods
            if method.name not in ("SyncGateway", "ReadRouteEnds", "WatchMirrorEnds")
        )
        self.server.add_generic_rpc_handlers((rpc.handlers(service, self._methods(*names)),))
        return self

    def _is_running(self) -> bool:
        return self.route.switchover.result == v1.SWITCHOVER_RESULT_RUNNING

    def _create_route(self, request: v1.CreateRouteRequest | v1.UpdateRouteRequest) -> v1.Route:
        self.requests.append(request)
        return request.route

    _update_route = _create_route

    def _delete_route(self, request: v1.DeleteRouteRequest) -> v1.DeleteRouteResponse:
        self.requests.append(request)
        return v1.DeleteRouteResponse()

    def _get_route(self, _: v1.GetRouteRequest) -> v1.Route:
        if self._is_running() and self.script:
            self.route = self.script.pop(0)
        return self.route

    def _list_routes(self, _: v1.ListRoutesRequest) -> v1.ListRoutesResponse:
        return v1.ListRoutesResponse(routes=[self.route])

    def _list_route_clients(self, _: v1.ListRouteClientsRequest) -> v1.ListRouteClientsResponse:
        return v1.ListRouteClientsResponse(clients=self.clients)

    def _switchover(self, request: v1.SwitchoverRequest) -> v1.SwitchoverResponse:
        self.requests.append(request)
        is_blocked = any(
            finding.refuses or not (request.accept_risks or finding.code in request.accepted_codes)
            for finding in self.findings
        )
        starts = not (request.validate_only or is_blocked or self._is_running() or self.route.active == request.to)
        if starts:
            self.route = holding()
        return v1.SwitchoverResponse(route=self.route, findings=self.findings, is_started=starts)

    def _failover_route(self, request: v1.FailoverRouteRequest) -> v1.FailoverRouteResponse:
        loss = v1.RouteLoss(records=18, summary="At most 18 acknowledged records of 2 partitions are missing.")
        if request.validate_only:
            return v1.FailoverRouteResponse(route=self.route, expected_loss=loss)
        ended = v1.Switchover(attempt=1, result=v1.SWITCHOVER_RESULT_COMPLETED, is_failover=True, loss=loss)
        self.route = v1.Route(name=request.name, active=v1.ROUTE_SIDE_LOCAL, switchover=ended)
        return v1.FailoverRouteResponse(route=self.route, is_started=True)

    def _cancel_switchover(self, _: v1.CancelSwitchoverRequest) -> v1.Route:
        return self.route


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> Iterator[ScriptedEngine]:
    engine = ScriptedEngine().start()
    monkeypatch.setenv("CLUSTERLINK_ENDPOINT", engine.endpoint)
    on_sleep(monkeypatch, lambda _: None)
    no_terminal(monkeypatch)
    yield engine
    engine.stop()


def words(text: str) -> list[str]:
    return [" ".join(line.split()) for line in text.splitlines()]


def test_a_route_is_created_and_deleted(engine: ScriptedEngine, capsys: Output) -> None:
    create = "route create shop --link dr --advertise kafka.example.com:9192 -t a -t b --max-pause 1.5s"
    assert run(*create.split(), "--dry-run") == 0
    assert capsys.readouterr().err.startswith("Dry run: nothing was changed.")
    assert run(*create.split()) == 0
    assert run("route", "delete", "shop", "--force") == 0
    route = v1.Route(name="shop", link="dr", advertise="kafka.example.com:9192", topics=["a", "b"], max_pause_ms=1500)
    assert engine.requests == [
        v1.CreateRouteRequest(route=route, validate_only=True),
        v1.CreateRouteRequest(route=route),
        v1.DeleteRouteRequest(name="shop", force=True),
    ]


@pytest.mark.parametrize(
    ("option", "path", "topics"),
    [("--max-pause=9s", "max_pause_ms", []), ("--topic=a", "topics", ["a"]), ("--all-topics", "topics", [])],
)
def test_an_update_changes_only_what_it_names(
    engine: ScriptedEngine, option: str, path: str, topics: list[str]
) -> None:
    assert run("route", "update", "apps", option) == 0
    (request,) = engine.requests
    assert (request.update_mask.paths, request.route.topics) == ([path], topics)


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("route update apps", "nothing to change"),
        ("route update apps --topic a --all-topics", "contradict"),
        ("switchover apps", "add --to local or --to remote"),
        ("switchover apps --cancel --dry-run", "cannot be combined"),
    ],
)
def test_wrong_arguments_reach_no_engine(engine: ScriptedEngine, capsys: Output, line: str, message: str) -> None:
    assert run(*line.split()) == 2
    assert message in capsys.readouterr().err
    assert not engine.calls


def test_a_pause_of_zero_does_not_become_the_default(capsys: Output) -> None:
    with pytest.raises(SystemExit, match="2"):
        run(*TO_LOCAL, "--max-pause", "0")
    assert '"0" is too short' in capsys.readouterr().err


def test_a_route_is_shown_with_its_ports_gateways_and_last_switchover(engine: ScriptedEngine, capsys: Output) -> None:
    gateways = [v1.Gateway(name="one", connections=3), v1.Gateway(name="two", is_silent=True)]
    engine.route = completed("A member of billing did not join.")
    engine.route.MergeFrom(
        v1.Route(link="dr", advertise="kafka.example.com:9192", broker_ports={1: 9194, 7: 9193}, gateways=gateways)
    )
    assert run("route", "list") == 0
    assert words(capsys.readouterr().out)[1] == "apps dr kafka.example.com:9192 local READY 2 (1 silent)"
    assert run("route", "describe", "apps") == 0
    assert words(capsys.readouterr().out)[3:] == [
        "broker ports 9193 (broker 7), 9194 (broker 1)",
        "topics all mirror topics of the link",
        "active cluster local",
        "phase READY",
        "gateway one: 3 connections",
        "gateway two: silent",
        "switchover to local: COMPLETED, writes held for 1.85 s",
        "warning A member of billing did not join.",
    ]


def test_clients_that_bypass_the_gateways_come_first(engine: ScriptedEngine, capsys: Output) -> None:
    engine.clients = [
        v1.RouteClient(gateway="one", client_id="a\x1b", host="h1", written_topics=["orders"], uses_acks_zero=True),
        v1.RouteClient(client_id="billing", host="h2", groups=["bills"]),
    ]
    assert run("route", "clients", "apps") == 0
    printed = capsys.readouterr()
    assert words(printed.out)[1:] == ["BYPASSED billing h2 group bills", "one a\\x1b h1 writes orders; acks=0"]
    assert "bypass the gateways (1 now)" in printed.err


@pytest.mark.usefixtures("engine")
@pytest.mark.parametrize(("line", "found"), [("switchover a", "apps"), ("switchover apps --to l", "local")])
def test_routes_and_sides_are_completed(line: str, found: str) -> None:
    assert completions(line) == [found]


def test_the_result_names_the_pause_and_the_warnings(engine: ScriptedEngine, capsys: Output) -> None:
    engine.script = [holding(), holding(), completed("A member of billing did not join.")]
    assert run(*TO_LOCAL, "--max-pause", "3s", "--dead-gateway", "two") == 0
    printed = capsys.readouterr()
    assert printed.out == "The route apps has moved to the local cluster. Writes were held for 1.85 s.\n"
    assert printed.err.splitlines() == [
        "HOLDING: orders lags",
        "clusterlink: warning: A member of billing did not join.",
    ]
    assert engine.requests[-1] == v1.SwitchoverRequest(
        name="apps", to=v1.ROUTE_SIDE_LOCAL, max_pause_ms=3000, dead_gateways=["two"]
    )


@pytest.mark.usefixtures("engine")
def test_a_switchover_can_be_repeated(capsys: Output) -> None:
    for is_started in (True, False):
        assert run(*TO_LOCAL, "-o", "json") == 0
        shown = json.loads(capsys.readouterr().out)
        assert (shown["is_started"], shown["route"]["active"]) == (is_started, "LOCAL")
        assert shown["route"]["switchover"]["pause_ms"] == 1850
    assert run(*TO_LOCAL) == 0
    assert capsys.readouterr().out == "The route apps is on the local cluster already.\n"


def test_an_abort_is_a_failure_with_its_reason(engine: ScriptedEngine, capsys: Output) -> None:
    engine.script = [rolled_back()]
    assert run(*TO_LOCAL) == 1
    assert capsys.readouterr().out == (
        "Aborted: the route apps stays on the remote cluster. Writes were held for 5 s. Reason: orders lags\n"
    )


@pytest.mark.parametrize("option", ["--yes", "--dry-run"])
def test_a_refusal_cannot_be_overruled(engine: ScriptedEngine, capsys: Output, option: str) -> None:
    engine.findings = [RISK, OBSTACLE]
    assert run(*TO_LOCAL, option) == 1
    assert words(capsys.readouterr().out)[1:] == [
        "CLIENT_PAST_GATEWAY refuses billing bypasses the gateways.",
        "ACKS_ZERO asks The client clicks uses acks=0.",
    ]
    assert "Switchover" not in engine.calls


def test_a_risk_needs_a_confirmation(engine: ScriptedEngine, capsys: Output, monkeypatch: pytest.MonkeyPatch) -> None:
    engine.findings = [RISK]
    assert run(*TO_LOCAL, "--dry-run") == 0
    assert "if you accept the risks" in capsys.readouterr().err
    assert run(*TO_LOCAL) == 2
    assert RISK.message in capsys.readouterr().err
    terminal(monkeypatch, "n\n")
    assert run(*TO_LOCAL) == 1
    assert "Switchover" not in engine.calls
    terminal(monkeypatch, "y\n")
    assert run(*TO_LOCAL) == 0


@pytest.mark.parametrize(("options", "code"), [((), 1), (("--yes",), 0)])
def test_a_risk_that_appears_after_the_preview_is_shown(
    engine: ScriptedEngine, capsys: Output, options: tuple[str, ...], code: int
) -> None:
    engine.findings = [RISK]
    engine.inject("Switchover(validate_only)", Fault(change=lambda found: v1.SwitchoverResponse(route=found.route)))
    assert run(*TO_LOCAL, *options) == code
    printed = "".join(capsys.readouterr())
    assert RISK.message in printed
    assert ("run the command again" in printed) == bool(code)


def test_the_wait_can_be_left_out_limited_and_taken_up_again(engine: ScriptedEngine, capsys: Output) -> None:
    assert run(*TO_LOCAL, "--no-wait") == 0
    assert "is running (HOLDING: orders lags)" in capsys.readouterr().out
    assert run(*TO_LOCAL, "--timeout", "0") == waiting.EXIT_WAITING
    assert "In progress already." in capsys.readouterr().err
    assert run(*TO_LOCAL) == 0
    assert engine.route == completed()


@pytest.mark.usefixtures("engine")
def test_an_interrupt_says_how_to_abort(capsys: Output, monkeypatch: pytest.MonkeyPatch) -> None:
    def interrupt(_: float) -> None:
        raise KeyboardInterrupt

    on_sleep(monkeypatch, interrupt)
    assert run(*TO_LOCAL) == 1
    assert "`clusterlink switchover apps --cancel` aborts it" in capsys.readouterr().err


def test_a_gateway_names_all_options_that_it_lacks(capsys: Output) -> None:
    with pytest.raises(SystemExit, match="2"):
        run("gateway", "serve", "--engine", "unix:/nowhere")
    assert "add --route and --listen" in capsys.readouterr().err


def test_a_program_without_the_method_is_named_as_the_reason(fake_engine: FakeEngine, capsys: Output) -> None:
    for line in (TO_LOCAL, ("route", "describe", "apps", "-o", "json")):
        assert run(*line, "--engine", fake_engine.endpoint) == 1
        printed = capsys.readouterr()
        assert (printed.out, "does not know this command" in printed.err) == ("", True)


def test_an_absent_engine_is_waited_for(engine: ScriptedEngine, capsys: Output) -> None:
    engine.inject("GetRoute", *[Fault(grpc.StatusCode.UNAVAILABLE)] * 2)
    assert run(*TO_LOCAL) == 0
    assert "waiting for the engine" in capsys.readouterr().err


def test_the_result_of_a_later_switchover_is_not_taken_for_its_own(engine: ScriptedEngine, capsys: Output) -> None:
    engine.script = [holding(attempt=2)]
    assert run(*TO_LOCAL) == 1
    assert "another switchover has started" in capsys.readouterr().err


def test_a_cancellation_waits_for_the_abort(engine: ScriptedEngine, capsys: Output) -> None:
    engine.route, engine.script = holding(), [holding(), holding(), rolled_back()]
    assert run("switchover", "apps", "--cancel") == 0
    assert capsys.readouterr().out.startswith("Aborted")
    assert run("switchover", "apps", "--cancel") == 0
    assert capsys.readouterr().out == "No switchover of the route apps is running.\n"


def test_a_failover_shows_its_loss_and_needs_a_confirmation(engine: ScriptedEngine, capsys: Output) -> None:
    assert run("route", "failover", "apps", "--dry-run") == 0
    assert run("route", "failover", "apps") == 2
    assert capsys.readouterr().err.count("would lead to the local cluster. At most 18") == 2
    assert engine.route.active == v1.ROUTE_SIDE_REMOTE
    assert run("route", "failover", "apps", "--yes") == 0
    assert capsys.readouterr().out.startswith('The route "apps" leads to the local cluster. At most 18 acknowledged')
