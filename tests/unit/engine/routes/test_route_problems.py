"""What needs attention on a route, as `GetStatus`, `clusterlink status` and the alerts report it."""

import json
import re
from unittest.mock import patch

import pytest

from clusterlink_engine.api import convert_routes
from clusterlink_engine.base.errors import Side
from clusterlink_engine.checks.facts.status import EngineStatus
from clusterlink_engine.checks.problems import find
from clusterlink_engine.checks.rules.status_routes import STUCK_MS
from clusterlink_engine.cli import main, status
from clusterlink_engine.lifecycle.status.overview import Snapshot
from clusterlink_engine.model.mirrors import Phase
from clusterlink_engine.model.routes import HOLDING_WRITES, RoutePhase
from clusterlink_engine.state import records
from clusterlink_proto import v1
from clusterlink_proto.operations.table import Verb
from engine.deploy.monitoring.alerts import ALERTS
from tests.support.routes import route_now
from tests.unit.engine.checks.test_problems import NOW_MS, link, topic

_WARNED = {"result": "COMPLETED", "warnings": ["A member has not arrived."]}


def of_route(now):
    return convert_routes.route(now).problems


@pytest.mark.parametrize(
    ("now", "codes"),
    [
        (route_now(), []),
        (route_now(gateways=()), []),
        (route_now(silent=["gateway-1"]), ["GATEWAY_SILENT"]),
        (route_now("PREPARING", seconds=59), []),
        (route_now("PREPARING", seconds=70), ["SWITCHOVER_WAITING"]),
        (route_now("HOLDING"), ["WRITES_HELD"]),
        (route_now("ROLLING_BACK", seconds=31), ["SWITCHOVER_STUCK"]),
        (route_now("REVERSING", seconds=31, silent=["gateway-0"]), ["SWITCHOVER_STUCK", "GATEWAY_SILENT"]),
        (route_now("SETTLING", seconds=50), []),
        (route_now("SETTLING", seconds=70), ["SWITCHOVER_WAITING"]),
        (route_now(result="COMPLETED"), []),
        (route_now(result="ROLLED_BACK", message="Too slow."), []),
        (route_now(**_WARNED, seconds=29 * 60), ["SWITCHOVER_WARNINGS"]),
        (route_now(**_WARNED, seconds=31 * 60), []),
    ],
)
def test_the_problems_of_a_route(now, codes):
    assert [problem.code for problem in of_route(now)] == codes


def test_it_is_worse_if_all_gateways_are_silent():
    (one,), (both,) = (of_route(route_now(silent=names)) for names in (["gateway-1"], ["gateway-0", "gateway-1"]))
    assert (one.severity, both.severity) == (v1.SEVERITY_DOUBTFUL, v1.SEVERITY_STOPPED)
    assert one.reason == "The gateway gateway-1 does not report. 1 other gateway does."
    assert one.since.ToMilliseconds() == NOW_MS - 70_000
    assert "clients may be unable to connect to kafka.example:9192" in both.reason


def test_a_route_remembers_that_it_had_gateways():
    now = route_now("HOLDING")
    left = records.decode("route/apps", records.encode("route/apps", route_now().route.with_gateways({})))
    assert [problem.code for problem in of_route(now._replace(route=left.changed()))] == ["NO_GATEWAY"]


@pytest.mark.parametrize(("phase", "can_cancel"), [("HOLDING", True), ("ROLLING_BACK", False), ("REVERSING", False)])
def test_a_cancel_is_advised_only_while_it_is_possible(phase, can_cancel):
    route = convert_routes.route(route_now(phase, seconds=2.5))
    assert (route.switchover.pause_ms, route.switchover.holds_writes) == (2500, True)
    assert route.switchover.can_cancel is can_cancel
    assert ("clusterlink switchover apps --cancel" in [one.command for one in route.problems[0].actions]) is can_cancel


def test_the_topics_of_a_stuck_switchover_are_not_reported_again_unless_they_fail():
    reversing = {"phase": Phase.PROMOTING, "stop": Verb.REVERSE_AND_START}
    topics = [topic(name, "PENDING_SYNCHRONIZE", **reversing) for name in ("moving", "other")]
    snapshot = Snapshot(NOW_MS, [link(*topics, topic("bad", "FAILED"))])
    routes = [route_now("COMMITTING", seconds=600, topics=("moving", "bad"))]
    found = filter(None, find(EngineStatus(snapshot), lambda _: {}, routes))
    assert {problem.name: problem.finding.code for problem in found} == {
        "apps": "SWITCHOVER_STUCK",
        "other": "WAITING",
        "bad": "FOREIGN_WRITE",
    }


def test_the_alert_and_the_status_agree_on_a_stuck_switchover():
    (alert,) = (one for one in ALERTS if one.name == "ClusterlinkSwitchoverHoldsClients")
    working = re.search(r'phase!~"(.*?)"', alert.expression)[1].split("|")
    assert (set(RoutePhase) - set(working), alert.lasts) == (HOLDING_WRITES, f"{STUCK_MS // 1000}s")


def test_the_command_shows_routes_and_their_problems(capsys):
    route = convert_routes.route(route_now("HOLDING", seconds=2, silent=["gateway-1"], message="a transaction is open"))
    shown = v1.Status(problems=route.problems, problem_count=2, causes=route.problems, cause_count=2, routes=[route])
    with patch.object(status, "ask", return_value=shown):
        assert main.main(["status", "-o", "json"]) == 1
        assert json.loads(capsys.readouterr().out)["routes"][0]["gateways"][1]["is_silent"]
        assert main.main(["status"]) == 1
    text = " ".join(capsys.readouterr().out.split())
    assert (
        "HOLDING route apps of link dr, since 2027-01-15 07:59:58 UTC The switchover to the local cluster has held the "
        "producers for 2 s: a transaction is open."
    ) in text
    assert (
        "ROUTE LINK ADDRESS ACTIVE PHASE GATEWAYS PROTECTION apps dr kafka.example:9192 remote HOLDING 2 (1 silent) ASYNC"
        in text
    )


def test_a_gateway_that_cannot_connect_is_a_problem_unless_its_report_is_old():
    unusable = {Side.REMOTE: {"gateway-0": "of TLS"}, Side.LOCAL: {"gateway-0": "of a port"}}
    active, target = of_route(route_now()._replace(unusable=unusable))
    assert (active.severity, target.severity) == (v1.SEVERITY_STOPPED, v1.SEVERITY_DOUBTFUL)
    assert active.reason.endswith("remote cluster: gateway-0. Their clients cannot work, because of TLS.")
    old = route_now(silent=["gateway-0"])._replace(unusable=unusable)
    assert [problem.code for problem in of_route(old)] == ["GATEWAY_SILENT"]
