"""Routes without brokers: their commands, their record, and the calls of their gateways."""

import asyncio
from types import SimpleNamespace

import pytest

from clusterlink_engine.api import convert_routes
from clusterlink_engine.api.access import hash_of, is_command
from clusterlink_engine.api.errors import code_of, details_of
from clusterlink_engine.api.gate import Gate
from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import (
    ClusterUnavailableError,
    FailedPreconditionError,
    LimitExceededError,
    PermissionDeniedError,
    RequestError,
    Side,
    TooManyCallsError,
)
from clusterlink_engine.checks.facts.status import look
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.gateway.process import is_final
from clusterlink_engine.lifecycle.commands.links import Links
from clusterlink_engine.lifecycle.commands.stopping import StopCommands
from clusterlink_engine.model import route_rules
from clusterlink_engine.model.gateway_reports import GatewayReport, RouteClient
from clusterlink_engine.model.links import LinkMode
from clusterlink_engine.model.mirrors import StopOptions
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.protection import Protection, ProtectionState
from clusterlink_engine.model.routes import (
    Acknowledge,
    GroupHandover,
    Placeholder,
    ProducerSequence,
    ProducerTables,
    RoutePhase,
    RouteSpec,
    Switchover,
    SwitchoverResult,
)
from clusterlink_engine.model.switchovers import late_write
from clusterlink_engine.observability.routes import route_metrics
from clusterlink_engine.operations.launch import Launch, is_accepted
from clusterlink_engine.operations.steps import SwitchoverOptions
from clusterlink_engine.routes.clusters import RouteClusters
from clusterlink_engine.routes.commands import Routes
from clusterlink_engine.routes.enrollment import Enrollment
from clusterlink_engine.routes.gateways import SILENT_SECONDS, Gateways
from clusterlink_engine.routes.history import RouteHistory
from clusterlink_engine.settings import Api, Limits
from clusterlink_engine.state import records
from clusterlink_proto import v1
from clusterlink_proto.operations.table import Verb
from tests.support.stored import LINK, mirror_topic, parts_of, state_of

_SYNC = "/clusterlink.v1.RouteService/SyncGateway"


class FakeCluster:
    def __init__(self, side, brokers, versions):
        self.side, self.brokers, self.versions = side, brokers, versions
        self.bootstrap_servers = [f"{side}:9092"]
        self.is_down = False

    async def metadata(self, _):
        if self.is_down:
            raise ClusterUnavailableError("down", side=self.side)
        return SimpleNamespace(cluster_id=f"id-{self.side}", brokers=self.brokers)

    async def capabilities(self):
        return self


class Engine:
    """The parts of a leader for routes, with the mirror topics a and b, and the reversed one `back`."""

    def __init__(self, mode=LinkMode.BIDIRECTIONAL):
        mirrors = [mirror_topic(name, phase="ACTIVE") for name in "ab"]
        back = mirror_topic("back", phase="ACTIVE", direction="LOCAL_TO_REMOTE")
        self.state, _ = state_of(*mirrors, back, link=LINK.model_copy(update={"mode": mode}))
        self.remote = FakeCluster(Side.REMOTE, [5, 1], {0: (0, 9), 1: (0, 3), 2: (0, 1)})
        self.local = FakeCluster(Side.LOCAL, [1, 2], {0: (3, 12), 1: (4, 17)})
        flow = SimpleNamespace(
            source=SimpleNamespace(cluster=self.remote), destination=SimpleNamespace(cluster=self.local)
        )
        self.clusters = RouteClusters(self.state, SimpleNamespace(find=lambda _: SimpleNamespace(inbound=flow)))
        self.routes = Routes(self.state, self.clusters)
        self.now = 0.0
        self.gateways = Gateways(self.state, lambda: self.now)
        self.enrollment = Enrollment(self.state, self.gateways)

    @property
    def route(self):
        return self.state.routes["apps"]

    async def create(self, **fields):
        spec = RouteSpec(**{"name": "apps", "link": "l", "advertise": "kafka:9192", "topics": ("a",), **fields})
        return await self.routes.create(spec, validate_only=False)

    async def sync(self, incarnation="first", *, name="g", wait=0.0, **fields):
        return await self.enrollment.sync(GatewayReport("apps", name, incarnation, **fields), wait)

    async def begin(self):
        switchover = Switchover(attempt=1, to=Side.LOCAL, max_pause_ms=5000, deadline=7000)
        await self.state.write(self.route.entering(RoutePhase.PREPARING, switchover=switchover))


@pytest.fixture
async def engine():
    found = Engine()
    await found.create()
    return found


async def refusal(call):
    with pytest.raises(RequestError) as caught:
        await call
    return caught.value


async def test_a_new_route_has_all_that_a_gateway_needs(engine):
    orders = convert_routes.desired_state(engine.route, 0)
    assert (orders.active, orders.generation, orders.phase) == (v1.ROUTE_SIDE_REMOTE, 1, v1.ROUTE_PHASE_READY)
    assert (orders.cluster_id, list(orders.bootstrap_servers)) == ("id-remote", ["remote:9092"])
    switched = convert_routes.desired_state(engine.route.changed(active=Side.LOCAL), 0)
    assert (switched.cluster_id, switched.active_cluster_id) == ("id-remote", "id-local")
    assert dict(orders.broker_ports) == {1: 9193, 2: 9194, 5: 9195}
    assert list(orders.apis) == [v1.ApiRange(api_key=0, min_version=3, max_version=9)]
    assert list(orders.topics) == [v1.RouteTopic(name="a", shown_id="s", active_id="s")]


async def test_a_route_begins_where_its_topics_are_written(engine):
    route = await engine.create(name="other", advertise="kafka:9292", topics=("back",))
    assert (route.active, route.cluster_id) == (Side.LOCAL, "id-local")


@pytest.mark.parametrize(
    ("fields", "reason", "field"),
    [
        ({"name": "apps"}, "ROUTE_EXISTS", "route.name"),
        ({"name": "a/b"}, "INVALID_ARGUMENT", "route.name"),
        ({"link": "none"}, "LINK_NOT_FOUND", "route.link"),
        *(
            ({"advertise": text}, "INVALID_ARGUMENT", "route.advertise")
            for text in ("", "kafka", "kafka:0", "a:1,b:2", "SSL://a:1", "0.0.0.0:1", "[::]:1", "kafka:65534")
        ),
        ({"advertise": "KAFKA:9194"}, "PORT_IN_USE", "route.advertise"),
        ({"topics": ("a", "b")}, "TOPIC_IN_OTHER_ROUTE", "route.topics"),
        ({"topics": ()}, "TOPIC_IN_OTHER_ROUTE", "route.topics"),
        ({"topics": ("none",)}, "NOT_A_MIRROR_TOPIC", "route.topics"),
        ({"topics": ("b", "back")}, "MIXED_DIRECTIONS", "route.topics"),
        ({"max_pause_ms": -1}, "INVALID_ARGUMENT", "route.max_pause_ms"),
    ],
)
async def test_a_bad_route_is_refused(engine, fields, reason, field):
    error = await refusal(engine.create(**{"name": "other", "advertise": "kafka:9292", "topics": ("b",), **fields}))
    assert (error.reason, error.field) == (reason, field)
    assert list(engine.state.routes) == ["apps"]


async def test_a_route_needs_a_bidirectional_link():
    assert (await refusal(Engine(LinkMode.DESTINATION).create())).reason == "LINK_NOT_BIDIRECTIONAL"


async def test_routes_and_gateways_are_limited(engine, monkeypatch):
    monkeypatch.setattr(route_rules, "MAX_ROUTES", 1)
    assert (await refusal(engine.create(name="other"))).reason == "LIMIT_EXCEEDED"
    for number in range(route_rules.MAX_GATEWAYS):
        await engine.sync(str(number), name=str(number))
    assert (await refusal(engine.sync())).reason == "LIMIT_EXCEEDED"
    assert await engine.sync("restarted", name="0")


async def test_brokers_keep_their_ports_and_new_ones_skip_other_routes(engine):
    await engine.create(name="other", advertise="kafka:9196", topics=("b",))
    before = engine.route
    await engine.clusters.refresh(before)
    assert engine.route is before
    engine.remote.is_down, engine.local.brokers = True, [0]
    await engine.clusters.refresh(before)
    assert engine.route.broker_ports == {**before.broker_ports, 0: 9200}
    assert (engine.route.apis, engine.route.revision) == (before.apis, before.revision + 1)


async def test_clients_keep_seeing_the_first_id_of_a_topic(engine):
    there = engine.route.changed(active=Side.LOCAL)
    ids = route_rules.topic_ids(there, engine.state.mirrors.values(), is_switched=True)
    await engine.state.write(there.changed(topic_ids=ids))
    await engine.clusters.refresh(engine.route)
    assert engine.route.topic_ids == {"a": ("s", "m")}
    mirror = engine.state.mirrors["a"]
    await engine.state.write(gone=["mirror/a"])
    await engine.clusters.refresh(engine.route)
    assert engine.route.topic_ids == {"a": ("s", "m")}
    await engine.state.write(mirror.changed(topic_id="again"))
    await engine.clusters.refresh(engine.route)
    assert engine.route.topic_ids == {"a": ("again", "again")}


async def test_an_update_changes_only_the_listed_fields(engine):
    wanted = RouteSpec(name="apps", link="", advertise="", topics=("a", "b"), max_pause_ms=900)
    await engine.routes.update(wanted, ["max_pause_ms"], validate_only=True)
    route = await engine.routes.update(wanted, ["topics"], validate_only=False)
    assert (route.topics, route.max_pause_ms, list(route.topic_ids)) == (("a", "b"), 5000, ["a", "b"])
    for fields in ([], ["link"]):
        assert (await refusal(engine.routes.update(wanted, fields, validate_only=False))).field == "update_mask"
    reversed_only = wanted.model_copy(update={"topics": ("back",)})
    error = await refusal(engine.routes.update(reversed_only, ["topics"], validate_only=False))
    assert error.reason == "MIXED_DIRECTIONS"


async def test_a_route_protects_its_link_and_gateways_protect_their_route(engine):
    links = Links(parts_of(engine.state), None, Limits(), None)
    assert (await refusal(links.delete("l"))).reason == "LINK_HAS_ROUTES"
    await engine.sync()
    assert (await refusal(engine.routes.delete("apps", force=False))).reason == "ROUTE_HAS_GATEWAYS"
    await engine.routes.delete("apps", force=True)
    assert (await refusal(engine.sync())).reason == "ROUTE_NOT_FOUND"


async def test_a_running_switchover_allows_only_a_failover(engine):
    await engine.begin()
    lags = SimpleNamespace(ask_sources=lambda _: asyncio.sleep(0), foreign_from=lambda _: {})
    stops = StopCommands(parts_of(engine.state, None, SimpleNamespace(statuses=lambda _: {})), None, lags, None)
    promoted = await stops.stop_when_equal(Operation(kind=Verb.PROMOTE), ["a", "b"], validate_only=False)
    assert [outcome.error and outcome.error.reason for outcome in promoted] == ["SWITCHOVER_RUNNING", None]
    for (outcome,) in (
        await stops.stop_when_equal(Operation(kind=Verb.REVERSE_AND_START), ["a"], validate_only=False),
        await stops.cancel(["a"], "", validate_only=False),
    ):
        assert outcome.error.reason == "SWITCHOVER_RUNNING"
    assert (await stops.failover(["a"], "", StopOptions(), validate_only=True))[0].error is None
    assert (await refusal(engine.routes.delete("apps", force=True))).reason == "SWITCHOVER_RUNNING"


async def test_a_gateway_is_stored_before_it_gets_orders_and_waits_for_newer_ones(engine):
    route = await engine.sync()
    assert route.gateways == {"g": "first"}
    assert await engine.sync(known_revision=route.revision, wait=0.01) is None
    waiting = asyncio.create_task(engine.sync(known_revision=route.revision, wait=60))
    await asyncio.sleep(0)
    await engine.begin()
    assert (await waiting).phase is RoutePhase.PREPARING


async def test_only_the_latest_report_about_the_current_phase_confirms_it(engine):
    before = (await engine.sync()).revision
    await engine.begin()
    await engine.sync(number=1, known_revision=before, confirms=True, arrived_members=frozenset("x"))
    assert (engine.gateways.unconfirmed(engine.route), engine.gateways.arrived_members(engine.route)) == (["g"], set())
    await engine.sync(number=3, known_revision=engine.route.revision, confirms=True)
    await engine.sync(number=2, known_revision=engine.route.revision)
    assert engine.gateways.unconfirmed(engine.route) == []
    assert Gateways(engine.state).unconfirmed(engine.route) == ["g"]  # A new leader.


async def test_a_restarted_gateway_replaces_the_old_process_and_ends_a_switchover(engine):
    await engine.sync()
    await engine.begin()
    await engine.sync(known_revision=engine.route.revision, confirms=True)
    await engine.sync("second")
    assert engine.gateways.unconfirmed(engine.route) == ["g"]
    assert engine.route.switchover.abort_reason == 'The gateway "g" was restarted.'
    assert (await refusal(engine.sync(known_revision=1))).reason == "GATEWAY_REPLACED"
    await engine.sync(known_revision=1, is_leaving=True)
    assert engine.route.gateways == {"g": "second"}


async def test_a_gateway_that_has_left_is_not_added_by_a_late_report(engine):
    await engine.sync()
    await engine.begin()
    await engine.sync(number=2, is_leaving=True, abandoned_attempt=1)
    assert await engine.sync(number=1, known_revision=1) is None
    assert engine.route.gateways == {}
    assert "released the writes" in engine.route.switchover.abort_reason


@pytest.mark.parametrize("is_switching", [False, True])
async def test_the_last_report_of_a_gateway_counts_until_the_switchover_ends(engine, is_switching):
    def known():
        gateways, route = engine.gateways, engine.route
        return gateways.clients(route), gateways.arrived_members(route), gateways.overfull(route)

    await engine.sync()
    if is_switching:
        await engine.begin()
    client = RouteClient(written_topics=("outside",), transactional_ids=("new",))
    last = {"clients": (client,), "arrived_members": frozenset({"member"}), "has_more_clients": True}
    for _ in range(2):
        await engine.sync(is_leaving=True, known_revision=engine.route.revision, **last)
    assert known() == (([client], {"member"}, ["g"]) if is_switching else ([], set(), []))
    assert engine.gateways.unconfirmed(engine.route) == []
    if is_switching:
        await engine.state.write(engine.route.entering(RoutePhase.READY))
    await engine.begin()
    assert known() == ([], set(), [])


async def test_only_a_silent_gateway_can_be_declared_dead(engine):
    await engine.sync()
    with pytest.raises(RequestError, match="not known to be dead"):
        engine.enrollment.without_dead(engine.route, ["g"])
    engine.now += SILENT_SECONDS + 1
    assert convert_routes.route(look(engine.route, engine.gateways, engine.state.mirrors, 10**12)).gateways[0].is_silent
    assert engine.enrollment.without_dead(engine.route, ["g", "unknown"]).gateways == {}


async def _start_gateway(engine, start, workers, name="g"):
    if workers == 1:
        await engine.sync(start, name=name)
    else:
        for number in range(1, workers + 1):
            await engine.sync(f"{start}/{number}", name=f"{name}/{number}")


@pytest.mark.parametrize(
    ("before", "after", "names"), [(1, 2, ["g/1", "g/2"]), (3, 2, ["g/1", "g/2"]), (3, 1, ["g"])], ids=str
)
async def test_a_restart_with_another_number_of_workers_leaves_no_stale_name(engine, before, after, names):
    await _start_gateway(engine, "other", 2, "g2")
    await _start_gateway(engine, "first", before)
    await engine.begin()
    old = {name: process for name, process in engine.route.gateways.items() if process.startswith("first")}
    await _start_gateway(engine, "second", after)
    assert sorted(engine.route.gateways) == [*names, "g2/1", "g2/2"]
    assert "was restarted" in engine.route.switchover.abort_reason
    for name, process in old.items():
        assert (await refusal(engine.sync(process, name=name, known_revision=1))).reason == "GATEWAY_REPLACED"


async def test_a_restarted_worker_replaces_only_itself(engine):
    await _start_gateway(engine, "first", 2)
    await engine.sync("first/again", name="g/2")
    assert engine.route.gateways == {"g/1": "first/1", "g/2": "first/again"}


async def test_the_name_of_a_dead_gateway_stands_for_its_workers(engine):
    await _start_gateway(engine, "first", 2)
    await _start_gateway(engine, "other", 1, "g2")
    engine.now += SILENT_SECONDS + 1
    assert engine.enrollment.without_dead(engine.route, ["g"]).gateways.keys() == {"g2"}
    assert engine.enrollment.without_dead(engine.route, ["g/1"]).gateways.keys() == {"g/2", "g2"}
    await engine.sync("first/2", name="g/2", number=1)
    with pytest.raises(RequestError, match="not known to be dead: g/2"):
        engine.enrollment.without_dead(engine.route, ["g"])


def launch_of(engine, *findings):
    async def start(*_, validate_only):
        if not validate_only and not engine.route.is_switching:
            await engine.begin()
        return engine.route

    checks = SimpleNamespace(findings=lambda *_, **__: asyncio.sleep(0, list(findings)))
    return Launch(
        engine.state, engine.enrollment, engine.clusters, checks, SimpleNamespace(start=start), engine.gateways
    )


@pytest.mark.parametrize("validate_only", [False, True])
@pytest.mark.parametrize(
    ("refusals", "accepts", "starts"),
    [([], False, True), ([False], False, False), ([False], True, True), ([False, True], True, False)],
)
async def test_findings_decide_whether_a_switchover_starts(engine, refusals, accepts, starts, validate_only):
    findings = [Finding("CODE", Severity.ERROR if refuses else Severity.WARNING, "Text.") for refuses in refusals]
    wanted = SwitchoverOptions(Side.LOCAL, accepts_risks=accepts)
    launched = await launch_of(engine, *findings).run("apps", wanted, validate_only=validate_only)
    assert launched.findings == findings
    assert launched.is_started is engine.route.is_switching is (starts and not validate_only)


async def test_a_switchover_can_be_repeated_to_remove_a_dead_gateway(engine):
    launch, wanted = launch_of(engine), SwitchoverOptions(Side.LOCAL, dead_gateways=["g"])
    assert not (await launch.run("apps", SwitchoverOptions(Side.REMOTE), validate_only=False)).route.is_switching
    await engine.sync()
    await engine.begin()
    engine.now += SILENT_SECONDS + 1
    await launch.run("apps", wanted, validate_only=True)
    (phase,), (silent,), () = (family.samples for family in route_metrics([engine.route], engine.gateways))
    assert (phase.labels["phase"], silent.value) == ("PREPARING", 1)
    assert not (await launch.run("apps", wanted, validate_only=False)).is_started
    assert engine.route.gateways == {}


async def test_orders_have_a_time_limit_only_while_gateways_may_release(engine):
    await engine.begin()
    route, limits = engine.route, []
    for phase in (RoutePhase.DRAINING, RoutePhase.HOLDING, RoutePhase.COMMITTING):
        route = route.entering(phase)
        limits.append(convert_routes.desired_state(route, 4000).release_after_ms)
    assert limits == [3000, 3000, 0]
    with pytest.raises(ValueError, match="cannot follow"):
        route.entering(RoutePhase.READY)


def test_the_api_has_all_phases_and_results():
    assert v1.RoutePhase.keys()[1:] == [f"ROUTE_PHASE_{phase}" for phase in RoutePhase]
    assert v1.SwitchoverResult.keys()[1:] == [f"SWITCHOVER_RESULT_{result}" for result in SwitchoverResult]


async def test_the_record_of_a_route_is_read_as_it_was_written(engine):
    await engine.begin()
    route = engine.route.changed(
        tables=ProducerTables(sequences=(ProducerSequence("a", 0, 1 << 60, 0, 7),)),
        handovers=(GroupHandover(group="g", members=("m",), placeholder=Placeholder("placeholder", 1)),),
    )
    data = records.encode("route/apps", route)
    assert records.decode("route/apps", data) == route
    orders = convert_routes.desired_state(route, 0)
    assert (orders.sequences[0].producer_id, orders.handovers[0].seat_member_id) == (1 << 60, "placeholder")


async def test_the_history_has_gateways_and_the_end_of_a_switchover(engine):
    events = []
    engine.state.listeners.append(RouteHistory(engine.state, lambda event, _: events.append(event)))
    await engine.sync()
    await engine.begin()
    ended = engine.route.switchover.model_copy(update={"result": SwitchoverResult.ROLLED_BACK, "message": "Too slow."})
    await engine.state.write(engine.route.entering(RoutePhase.READY, switchover=ended))
    await engine.sync(is_leaving=True)
    assert [event.state for event in events] == ["GATEWAY_JOINED", "SWITCHOVER_ROLLED_BACK", "GATEWAY_LEFT"]
    assert (events[1].link, events[1].message) == ("l", 'Route "apps": The switchover was aborted. Too slow.')


async def test_a_silent_gateway_is_one_event_and_its_return_another(engine):
    events = []
    await engine.sync()
    history = RouteHistory(engine.state, lambda event, _: events.append(event.state))
    for seconds in (0, SILENT_SECONDS + 1, 1):
        engine.now += seconds
        history.look(engine.gateways)
    await engine.sync()
    history.look(engine.gateways)
    assert events == ["GATEWAY_SILENT", "GATEWAY_REPORTS"]


async def test_a_gap_in_the_protection_is_one_event_and_its_end_another(engine):
    events = []
    await engine.state.write(engine.route.changed().model_copy(update={"acknowledge": Acknowledge.SYNC}))
    history = RouteHistory(engine.state, lambda event, _: events.append(event.state))
    for state in ("IN_SYNC", "WAITING", "DEGRADED", "WAITING", "DEGRADED", "IN_SYNC", "IN_SYNC"):
        history.look_at_protection(lambda _, state=state: Protection(ProtectionState(state)))
    assert events == ["DEGRADED", "IN_SYNC"]


async def test_a_leaving_gateway_hands_over_its_written_topics_without_a_mirror(engine):
    await engine.state.write(engine.route.changed().model_copy(update={"acknowledge": Acknowledge.SYNC}))
    await engine.sync()
    await engine.sync(is_leaving=True, unmirrored_topics=("other",))
    assert (engine.route.gateways, engine.route.unmirrored_topics) == ({}, ("other",))


async def test_only_a_long_wait_for_the_standby_is_an_event(engine):
    events = []
    await engine.state.write(engine.route.changed().model_copy(update={"acknowledge": Acknowledge.SYNC}))
    history = RouteHistory(engine.state, lambda event, _: events.append(event))
    for state, age_ms in (("WAITING", 1000), ("IN_SYNC", 0), ("WAITING", 20_000), ("WAITING", 21_000), ("IN_SYNC", 0)):
        found = Protection(ProtectionState(state), "clients wait", now_ms() - age_ms)
        history.look_at_protection(lambda _, found=found: found)
    assert [event.state for event in events] == ["WAITING", "IN_SYNC"]
    assert "The clients wait. This began 2" in events[0].message


async def test_gateways_have_their_own_role_and_limits():
    """It runs in a task, because the caller of a call stays in the context."""
    tokens = [{"name": role, "role": role, "sha256": hash_of(role)} for role in ("gateway", "operator")]
    gate = Gate(Api(tokens=tokens, max_calls_per_second=1, max_concurrent_calls=1), lambda: 0.0, lambda *_: None)
    operator = gate.identify("Bearer operator", [], "h")
    with gate.slot(operator):
        for _ in range(3):
            gateway = gate.identify("Bearer gateway", [], "h", method=_SYNC)
            with gate.slot(gateway, _SYNC):
                gate.authorize(gateway, _SYNC, v1.GatewayReport())
    with pytest.raises(TooManyCallsError):
        gate.identify("Bearer operator", [], "h", method=_SYNC)
    with pytest.raises(PermissionDeniedError):
        gate.authorize(operator, _SYNC, v1.GatewayReport())
    with pytest.raises(PermissionDeniedError):
        gate.authorize(gateway, "/clusterlink.v1.RouteService/Switchover", v1.SwitchoverRequest(validate_only=True))
    assert not is_command(_SYNC, v1.GatewayReport())


async def test_a_topic_is_not_reversed_behind_the_back_of_its_gateways(engine):
    await engine.sync()
    stops = StopCommands(parts_of(engine.state, None, SimpleNamespace(statuses=lambda _: {})), None, None, None)
    (outcome,) = await stops.stop_when_equal(Operation(kind=Verb.REVERSE_AND_START), ["a"], validate_only=False)
    assert outcome.error.reason == "ROUTE_HAS_CLIENTS"
    mirror = engine.state.mirrors["a"]
    route_rules.check_not_turned_away(mirror.changed(direction=mirror.direction.reversed), [engine.route])


@pytest.mark.parametrize(("is_forced", "reason"), [(False, "ROUTE_HAS_CLIENTS"), (True, None)])
async def test_a_topic_of_gateways_is_promoted_only_by_force(engine, is_forced, reason):
    await engine.sync()
    stops = StopCommands(parts_of(engine.state, None, SimpleNamespace(statuses=lambda _: {})), None, None, None)
    wanted = Operation(kind=Verb.PROMOTE, is_forced=is_forced)
    (outcome,) = await stops.stop_when_equal(wanted, ["a"], validate_only=True)
    assert (outcome.error and outcome.error.reason) == reason


async def test_a_gateway_that_was_taken_for_dead_ends_a_switchover(engine):
    await engine.begin()
    await engine.sync(name="new")
    assert not engine.route.switchover.abort_reason
    await engine.sync("other", name="cut-off", known_revision=1)
    assert engine.route.switchover.abort_reason == 'The gateway "cut-off" has returned.'


async def test_a_write_after_the_tables_were_read_stops_the_reverse(engine):
    await engine.begin()
    switchover = engine.route.switchover.model_copy(update={"end_sums": {"a": 9}})
    routes = [engine.route.model_copy(update={"phase": RoutePhase.COMMITTING, "switchover": switchover})]
    assert not late_write(routes, engine.state.mirrors["a"], {0: 4, 1: 5})
    assert "during the hold" in late_write(routes, engine.state.mirrors["a"], {0: 4, 1: 6})
    assert not late_write(routes, engine.state.mirrors["b"], {0: 1})


async def test_members_get_time_for_a_heartbeat_when_the_gateways_have_changed(engine):
    engine.now += 60
    assert not engine.gateways.is_learning(engine.route)
    for incarnation in ("first", "restarted"):
        await engine.sync(incarnation)
        engine.now += 5
        assert engine.gateways.is_learning(engine.route)
        engine.now += 5
        await engine.state.write(engine.route.changed(max_pause_ms=7000))
        assert not engine.gateways.is_learning(engine.route)


@pytest.mark.parametrize(
    ("error", "ends_a_start", "ends_the_service"),
    [
        (TooManyCallsError("text"), False, False),
        (ClusterUnavailableError("text", side=Side.LOCAL), False, False),
        (LimitExceededError("text"), True, False),
        (PermissionDeniedError("text"), True, False),
        (FailedPreconditionError("text", reason="GATEWAY_REPLACED"), True, True),
    ],
)
def test_which_errors_of_the_engine_end_a_gateway(error, ends_a_start, ends_the_service):
    failure = SimpleNamespace(code=lambda: code_of(error), trailing_metadata=lambda: details_of(error))
    assert is_final(failure, is_serving=False) is ends_a_start
    assert is_final(failure, is_serving=True) is ends_the_service


async def test_a_new_leader_takes_no_gateway_for_dead_that_may_still_look_for_it(engine):
    await engine.sync()
    gateways = Gateways(engine.state, lambda: engine.now)
    assert (gateways.absent(engine.route), gateways.silent(engine.route)) == (["g"], [])
    with pytest.raises(FailedPreconditionError, match="not known to be dead"):
        Enrollment(engine.state, gateways).without_dead(engine.route, ["g"])
    engine.now += 11
    assert gateways.silent(engine.route) == ["g"]


async def test_a_refresh_ends_the_calls_of_gateways_and_waits_for_their_reports_or_their_silence(engine):
    for name in ("dead", "g"):
        await engine.sync(name=name)
    call = asyncio.create_task(engine.sync(wait=2.0, known_revision=engine.route.revision))
    await asyncio.sleep(0)
    engine.now += 0.1
    await engine.gateways.refresh(engine.route, 1.0)
    assert not call.done()
    refresh = asyncio.create_task(engine.gateways.refresh(engine.route, 0.0))
    assert await asyncio.wait_for(call, 1.9) is None
    engine.now += 4
    await engine.sync()
    assert not (await asyncio.wait([refresh], timeout=0.2))[0]
    engine.now += 1
    await refresh
    assert engine.gateways.silent(engine.route) == ["dead"]


def test_consent_covers_only_the_risks_that_were_shown():
    wanted = SwitchoverOptions(Side.LOCAL, accepted_codes=["SHOWN"])
    findings = (
        Finding("SHOWN", Severity.WARNING, ""),
        Finding("NEW", Severity.WARNING, ""),
        Finding("SHOWN", Severity.ERROR, ""),
    )
    assert [is_accepted(finding, wanted) for finding in findings] == [True, False, False]
