"""Plans and applies of routes whose switchovers go wrong, or that change meanwhile. The engine is in memory."""

from collections.abc import Iterable, Iterator
from contextlib import nullcontext
from itertools import product
from typing import Any

import grpc
import pytest

from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.model.protection import check_spec
from clusterlink_engine.model.route_rules import check_route
from clusterlink_engine.model.routes import Acknowledge, RouteSpec
from clusterlink_proto import v1
from clusterlink_proto.generated import tfplugin6_pb2 as pb
from clusterlink_provider.framework.cty import UNKNOWN, SetValue
from clusterlink_provider.resources import durations
from clusterlink_provider.resources.actions import running
from clusterlink_provider.resources.provider import ClusterlinkProvider
from tests.support.fake_engine import FakeEngine, Fault
from tests.support.fake_routes import FakeRoutes
from tests.support.provider_calls import ProviderCalls
from tests.support.terraform_core import Object, Stored, TerraformCore

_RUNNING = v1.Switchover(result=v1.SWITCHOVER_RESULT_RUNNING)
_COMPLETED = v1.Switchover(result=v1.SWITCHOVER_RESULT_COMPLETED)
_MOVES = "Clients move to the other cluster"


class _Workspace:
    """A route in Terraform's state, and its engine."""

    def __init__(self, engine: FakeEngine) -> None:
        self.engine, self.routes = engine, FakeRoutes(engine)
        self.provider = ProviderCalls(ClusterlinkProvider({}))
        self.core = TerraformCore(self.provider, "clusterlink_route", engine.endpoint, returns_plans=True)
        self.stored = Stored()
        assert self.apply(active="REMOTE") == []

    def config(self, **given: Any) -> Object:
        return dict.fromkeys(self.core.attributes) | {"name": "apps", "link": "dr", "advertise": "kafka:9192"} | given

    def plan(self, **given: Any) -> tuple[str, list[str]]:
        plan = self.core.plan(self.stored, self.config(**given))
        return plan.action, _titles(plan.diagnostics)

    def apply(self, **given: Any) -> list[str]:
        config = self.config(**given)
        self.stored, diagnostics = self.core.apply(self.core.plan(self.stored, config), config)
        return _titles(diagnostics)

    def values(self, *names: str) -> tuple[Any, ...]:
        assert self.stored.value is not None
        return tuple(self.stored.value[name] for name in names)

    def interrupt_after(self, method: str) -> None:
        def stop(response: Any) -> Any:
            self.provider.call("StopProvider")
            return response

        self.engine.inject(method, Fault(change=stop))


def _titles(diagnostics: Iterable[pb.Diagnostic]) -> list[str]:
    return [item.summary for item in diagnostics]


@pytest.fixture
def work(monkeypatch: pytest.MonkeyPatch) -> Iterator[_Workspace]:
    monkeypatch.setattr(running, "_LOOK_SECONDS", 0.01)
    engine = FakeEngine().start()
    engine.links["dr"] = v1.Link(name="dr", mode=v1.LINK_MODE_BIDIRECTIONAL)
    yield _Workspace(engine)
    engine.stop()


def test_only_a_switchover_makes_the_side_or_the_generation_unknown(work: _Workspace) -> None:
    for given, expected in (
        ({"max_pause": "9s"}, ("REMOTE", 1)),
        ({"active": "LOCAL"}, ("LOCAL", UNKNOWN)),
        ({"active": UNKNOWN}, (UNKNOWN, UNKNOWN)),
    ):
        planned = work.core.plan(work.stored, work.config(**given)).planned
        assert planned is not None
        assert (planned["active"], planned["generation"]) == expected


def test_after_an_abort_the_state_has_the_old_side_and_the_other_changes(work: _Workspace) -> None:
    work.routes.outcome = v1.Switchover(result=v1.SWITCHOVER_RESULT_ROLLED_BACK, message="A transaction is open.")
    assert work.apply(active="LOCAL", max_pause="0.5m") == ["Switchover was aborted"]
    assert work.values("active", "generation", "max_pause") == ("REMOTE", 1, "0.5m")
    assert work.plan(active="LOCAL", max_pause="0.5m") == ("update", [_MOVES])


def test_a_completed_switchover_is_in_the_state_although_the_last_read_fails(work: _Workspace) -> None:
    plan = work.core.plan(work.stored, work.config(active="LOCAL"))
    work.engine.inject("GetRoute", Fault(), Fault())
    work.engine.always["GetRoute"] = Fault(grpc.StatusCode.INTERNAL)
    work.stored, diagnostics = work.core.apply(plan, work.config(active="LOCAL"))
    assert _titles(diagnostics) == ["Cannot read the route apps"]
    assert work.values("active", "generation") == ("LOCAL", 2)


def test_no_switchover_starts_after_an_interrupt(work: _Workspace) -> None:
    work.interrupt_after("UpdateRoute")
    assert work.apply(active="LOCAL", max_pause="9s") == ["Switchover was not started"]
    assert "Switchover" not in work.engine.calls
    assert work.values("active", "max_pause") == ("REMOTE", "9s")


def test_an_interrupted_switchover_is_shown_by_the_next_plan_and_joined_by_its_apply(work: _Workspace) -> None:
    work.routes.outcome = _RUNNING
    work.interrupt_after("Switchover")
    assert work.apply(active="LOCAL") == ["Switchover is still running"]
    assert work.values("active") == ("REMOTE",)
    assert work.plan(active="LOCAL") == ("update", ["Switchover is running", _MOVES])

    def complete(response: Any) -> Any:
        work.routes.end("apps", _COMPLETED)
        return response

    work.engine.inject("Switchover", Fault(change=complete))
    assert work.apply(active="LOCAL") == []
    assert work.values("active", "generation") == ("LOCAL", 2)


def test_a_switchover_that_ends_after_its_apply_is_not_taken_for_drift(work: _Workspace) -> None:
    work.routes.outcome = _RUNNING
    work.interrupt_after("Switchover")
    work.apply(active="LOCAL")
    work.routes.end("apps", _COMPLETED)
    assert work.plan(active="LOCAL") == ("no-op", [])
    assert work.plan(active="REMOTE") == ("update", [_MOVES])


def test_a_switchover_from_outside_is_only_undone_after_the_configuration_has_had_it(work: _Workspace) -> None:
    work.routes.routes["apps"].active = v1.ROUTE_SIDE_LOCAL
    refusal = ("error", ["Apply would undo a change from outside"])
    assert work.plan(active="REMOTE") == refusal
    work.stored = work.core.refresh(work.stored)[0]
    assert work.plan(active="REMOTE") == refusal
    assert work.plan() == ("no-op", [])
    assert work.plan(active="LOCAL") == ("update", ["Apply records a change from outside"])
    assert work.apply(active="LOCAL") == []
    assert "Switchover" not in work.engine.calls
    assert work.plan(active="LOCAL") == ("no-op", [])
    assert work.plan(active="REMOTE") == ("update", [_MOVES])


def test_topics_of_a_route_are_only_repaired_without_gateways(work: _Workspace) -> None:
    work.routes.routes["apps"].topics.append("orders")
    assert work.plan() == ("update", [])
    work.routes.routes["apps"].gateways.add(name="gateway-1")
    assert work.plan() == ("error", ["Apply would undo a change from outside"])
    assert _titles(work.core.plan(work.stored, None).diagnostics) == ["Route has gateways"]


def test_a_saved_plan_moves_no_client_that_it_has_not_announced(work: _Workspace) -> None:
    config = work.config(active="REMOTE", max_pause="9s")
    plan = work.core.plan(work.stored, config)
    work.routes.routes["apps"].active = v1.ROUTE_SIDE_LOCAL
    work.stored, diagnostics = work.core.apply(plan, config)
    assert _titles(diagnostics) == ["Result differs from the plan"]
    assert "Switchover" not in work.engine.calls
    assert work.values("active") == ("LOCAL",)


def test_a_route_whose_create_has_no_response_is_kept_with_a_real_side(work: _Workspace) -> None:
    work.stored = Stored()
    work.engine.always = dict.fromkeys(("CreateRoute", "GetRoute"), Fault(grpc.StatusCode.INTERNAL, after=True))
    assert work.apply(name="other") == ["Cannot create the route other"]
    assert work.values("name", "active") == ("other", "REMOTE")


def test_topics_that_the_same_plan_creates_are_not_missed(work: _Workspace) -> None:
    config = work.config(topics=SetValue(["orders"]))
    assert _titles(work.core.plan(work.stored, config).diagnostics) == ["Route would be refused"]
    work.engine.create_source_topic("orders")
    mirror = TerraformCore(work.provider, "clusterlink_mirror_topic", work.engine.endpoint)
    mirror.plan(Stored(), dict.fromkeys(mirror.attributes) | {"link": "dr", "source_topic": "orders"})
    assert work.core.plan_change(work.stored, config).diagnostics == []


def test_a_link_with_a_route_fails_nothing_over(work: _Workspace) -> None:
    work.engine.topics["orders"] = v1.MirrorTopic(link="dr", name="orders", state=v1.MIRROR_TOPIC_STATE_ACTIVE)
    link = TerraformCore(work.provider, "clusterlink_link", work.engine.endpoint)
    ((found, _),) = link.search()
    assert found.value is not None
    plan = link.plan(Stored(found.value | {"on_destroy": "FAILOVER"}), None)
    assert "Link has routes" in _titles(plan.diagnostics)
    after, diagnostics = link.apply(plan, None)
    assert _titles(diagnostics) == ["Link with routes cannot be deleted"]
    assert after.value is not None
    assert not work.engine.topics["orders"].stop


_ADDRESSES = (
    "k:9192",
    "[::1]:1",
    "k",
    "k:0",
    "k:65536",
    "a:1,b:2",
    "SSL://k:1",
    "k:1/",
    " k:1",
    "0.0.0.0:1",
    "[::]:1",
    "",
)
_PAUSES = ("99ms", "100ms", "1us", "5m", "5m1ms", "4m59s", "36500d")


def test_the_provider_refuses_the_addresses_and_pauses_that_the_engine_refuses(work: _Workspace) -> None:
    for address, pause in (*((one, "5s") for one in _ADDRESSES), *(("k:1", one) for one in _PAUSES)):
        errors = work.core.validate(work.config(advertise=address, max_pause=pause))
        spec = RouteSpec(name="apps", link="dr", advertise=address, max_pause_ms=durations.milliseconds(pause))
        if errors:
            with pytest.raises(InvalidArgumentError):
                check_route(spec)
        else:
            check_route(spec)
    for pause in ("5", "0s", "-1s", "soon"):
        assert _titles(work.core.validate(work.config(max_pause=pause))) == ["Invalid duration"]


def test_the_provider_refuses_the_protections_that_the_engine_refuses(work):
    for mode, timeout, release in product(
        (None, "ASYNC", "SYNC"), (None, "99ms", "100ms", "1h", "1h1ms"), (False, True)
    ):
        errors = work.core.validate(work.config(acknowledge=mode, sync_timeout=timeout, allow_release=release))
        spec = RouteSpec(
            name="apps",
            link="dr",
            advertise="k:1",
            acknowledge=Acknowledge(mode or "ASYNC"),
            sync_timeout_ms=durations.milliseconds(timeout) if timeout else 0,
            allow_release=release,
        )
        with pytest.raises(InvalidArgumentError) if errors else nullcontext():
            check_spec(spec)
    assert not work.core.validate(work.config(acknowledge=UNKNOWN, sync_timeout="5s"))
