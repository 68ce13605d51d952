"""The order of a switchover's phases, its abort, and a new leader after each write. Brokers are stand-ins."""

import asyncio
import time
from contextlib import asynccontextmanager
from functools import partial
from itertools import groupby
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from clusterlink_engine.base.aio import Tasks, now_ms
from clusterlink_engine.base.errors import ClusterUnavailableError, FailedPreconditionError, Side
from clusterlink_engine.checks import newcomers
from clusterlink_engine.checks.facts.route import ClientSupport, Compatibility, GatewayClients
from clusterlink_engine.checks.selection import judge
from clusterlink_engine.model import transitions
from clusterlink_engine.model.gateway_reports import GatewayReport, RouteClient
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import Phase, SourceAtFailover
from clusterlink_engine.model.routes import (
    GroupHandover,
    Placeholder,
    PreparedId,
    ProducerSequence,
    ProducerTables,
    Route,
    RoutePhase,
    SwitchoverResult,
)
from clusterlink_engine.routes import arrival, departure, groups, producers, stage, switchover
from clusterlink_engine.routes.gateways import Gateways
from tests.support.stored import mirror_topic, state_of
from tests.support.waiting import until

_PLACEHOLDER = Placeholder("placeholder", 1)
_TABLES = ProducerTables(sequences=(ProducerSequence("a", 0, 5, 0, 17),))
_AWAY = ClusterUnavailableError("The remote cluster is away.", side=Side.REMOTE)
_ROUTE = Route(name="r", link="l", advertise="h:1", active=Side.REMOTE, cluster_id="c", gateways={"g": "one"})

# A gateway reports at least one request of each client, here ApiVersions.
_client = partial(RouteClient, request_versions=(1803,))


class _Scene:
    """A leader with one route of two topics. Its gateway and the steps of the topics go on unless a test stops them."""

    def __init__(self, monkeypatch, transactions=()):
        self.state, self.topic = state_of(*(mirror_topic(name, phase=Phase.ACTIVE) for name in "ab"))
        for changes in ({"route/r": _ROUTE}, *transactions):
            self.state.put(changes)
        self.unconfirmed, self.stuck = set(), set()
        self.held_ms, self.written, self.others = 0, ("a",), ()
        self.abandoned, self.arrived, self.log_end = 0, {"member"}, 9
        handover = GroupHandover(group="app", members=("member",), placeholder=_PLACEHOLDER)
        self.kafka = Mock()
        for module, name, result in (
            (groups, "find_groups", ["app"]),
            (groups, "add_placeholders", {"app": _PLACEHOLDER}),
            (groups, "copy_offsets", []),
            (groups, "read_members", groups.Migration((handover,), frozenset())),
            (groups, "remove_placeholders", []),
            (groups, "find_unsettled", (set(), set())),
            (groups, "empty_groups", []),
            (producers, "find_transactional_ids", {"tx"}),
            (producers, "prepare_ids", {"tx": PreparedId(1, 0)}),
            (producers, "open_transactions", []),
            (producers, "read_tables", _TABLES),
            (producers, "refreshed_tables", _TABLES),
            (producers, "served_ids", {}),
            (departure, "is_applied", True),
            (newcomers, "read_access", None),
            (newcomers, "read_accepted", ClientSupport({8: (2, 9)})),
            (switchover, "prepare_failback", None),
        ):
            self.kafka.attach_mock(AsyncMock(return_value=result), name)
            monkeypatch.setattr(module, name, getattr(self.kafka, name))
        self.flows = {direction: self._flow() for direction in Direction}
        worker = SimpleNamespace(find=lambda _: SimpleNamespace(flow=self.flows.get), schema_sync=lambda _: None)
        processes = SimpleNamespace(statuses=self._statuses, wait_until=self._wait_until)
        self.gateways, self.tasks = Gateways(self.state), Tasks(Mock(side_effect=AssertionError))
        self.newcomers = newcomers.Newcomers(self.gateways)
        self.switchovers = switchover.Switchovers(
            stage.RouteParts(
                self.state,
                worker,
                processes,
                self.gateways,
                lambda _: "a broker is slow",
                self.newcomers,
                lambda _: SourceAtFailover(),
                Mock(exact_ends=lambda *_: {}, foreign_from=lambda _: {}),
            ),
            self.tasks,
        )

    def _flow(self):
        flow = AsyncMock()
        flow.offset_sync.run_now = Mock()
        flow.config_sync.sync_last.return_value = []
        flow.source.topics.find.return_value = SimpleNamespace(topic_id="s")
        flow.source.topics.log_ends.side_effect = lambda _: {0: 9}
        return flow

    def _statuses(self, _):
        return {0: SimpleNamespace(log_end=self.log_end, is_copying=True, waits_for_transaction=False)}

    async def _wait_until(self, holds, _):
        await asyncio.sleep(0.001)
        return holds()

    @property
    def route(self):
        return self.state.routes["r"]

    @property
    def phases(self):
        stored = [changes["route/r"].phase for changes in self.topic.transactions if "route/r" in changes]
        return [phase for phase, _ in groupby(stored)]

    async def reach(self, phase):
        await until(lambda: self.route.phase is phase, f"the phase {phase}")

    async def start(self, max_pause_ms=60_000):
        await self.switchovers.start("r", Side.LOCAL, max_pause_ms)

    async def end(self):
        await until(lambda: not self.route.is_switching and not self.route.switchover.groups, "the end")
        return self.route.switchover

    async def change_mirrors(self, change):
        mirrors = self.state.mirrors
        await self.state.transact(
            lambda: {f"mirror/{name}": new for name, one in mirrors.items() if (new := change(one)) is not None}
        )

    async def gateway(self):
        while True:
            clients = (
                _client(groups=("app",), transactional_ids=("tx",), written_topics=self.written),
                *self.others,
            )
            self.gateways.take(
                GatewayReport(
                    *("r", "g", "one"),
                    known_revision=self.route.revision,
                    confirms=self.route.phase not in self.unconfirmed,
                    abandoned_attempt=self.abandoned,
                    clients=clients,
                    arrived_members=frozenset(self.arrived),
                    pause_ms=self.held_ms,
                )
            )
            await asyncio.sleep(0.002)

    async def reconciler(self):
        while True:
            await self.change_mirrors(self._next)
            await asyncio.sleep(0.002)

    def _next(self, mirror):
        if mirror.phase is Phase.PROMOTING and not mirror.producer_block:
            return mirror.changed(producer_block={"max.message.bytes": "1000"})
        match None if mirror.phase in self.stuck else mirror.phase:
            case Phase.ACTIVE if mirror.producer_block:
                return mirror.changed(producer_block={})
            case Phase.PROMOTING:
                return transitions.caught_up(mirror, {0: 9}, {})
            case Phase.FINISHING:
                return transitions.finished(mirror, {0: 9}, (), {})
            case Phase.RELEASING if mirror.is_being_reversed:
                return transitions.turned(mirror, replication_factor=1, source_config={}, desired={}, warnings={})
            case Phase.RELEASING:
                return transitions.released(mirror)
            case Phase.REVERSING:
                return transitions.prepared(mirror, {})
        return None


@asynccontextmanager
async def _leading(monkeypatch, transactions=()):
    scene = _Scene(monkeypatch, transactions)
    scene.switchovers.reconciler.start()
    for loop in (scene.gateway(), scene.reconciler()):
        scene.tasks.start("loop", loop)
    try:
        yield scene
    finally:
        scene.switchovers.reconciler.stop()
        await scene.tasks.cancel()


@pytest.fixture
async def scene(monkeypatch):
    async with _leading(monkeypatch) as found:
        yield found


def _assert_switched(scene):
    route = scene.route
    assert (route.active, route.generation, route.tables) == (Side.LOCAL, 2, _TABLES)
    assert route.switchover.result is SwitchoverResult.COMPLETED
    assert [handover.is_complete for handover in route.handovers] == [True]
    assert {ids.active_id for ids in route.topic_ids.values()} == {"m"}


def _assert_aborted(scene):
    route = scene.route
    assert (route.active, route.generation, route.tables) == (Side.REMOTE, 1, ProducerTables())
    assert route.switchover.result is SwitchoverResult.ROLLED_BACK
    for mirror in scene.state.mirrors.values():
        assert (mirror.phase, mirror.direction, mirror.producer_block) == (Phase.ACTIVE, Direction.REMOTE_TO_LOCAL, {})
    scene.kafka.remove_placeholders.assert_awaited()
    scene.flows[Direction.REMOTE_TO_LOCAL].offset_sync.adopt.assert_awaited()


async def test_a_switchover_takes_each_phase_once_and_gives_the_groups_to_the_other_sync(scene) -> None:
    await scene.start()
    assert (await scene.end()).warnings == ()
    assert scene.phases == [
        *("PREPARING", "DRAINING", "HOLDING", "COMMITTING"),
        *("REVERSING", "COPYING_GROUPS", "SETTLING", "READY"),
    ]
    _assert_switched(scene)
    names, mirrors = scene.flows[Direction.LOCAL_TO_REMOTE].offset_sync.adopt.await_args.args
    assert (names, [mirror.name for mirror in mirrors]) == (("app",), ["a", "b"])


async def test_the_pause_is_that_of_a_gateway_that_has_heard_of_the_switch_late(scene) -> None:
    scene.held_ms = 90_000
    await scene.start()
    assert (await scene.end()).pause_ms == 90_000


@pytest.mark.parametrize("max_pause_ms", [60_000, 300], ids=["completed", "aborted"])
async def test_a_placeholder_that_cannot_be_left_is_a_warning(scene, max_pause_ms) -> None:
    scene.kafka.remove_placeholders.return_value = ["refused"]
    scene.unconfirmed = {RoutePhase.HOLDING} if max_pause_ms == 300 else set()
    await scene.start(max_pause_ms)
    assert (await scene.end()).warnings == ("refused",)


async def test_a_placeholder_is_removed_until_its_group_has_settled(scene) -> None:
    scene.kafka.find_unsettled.side_effect = [(set(), {"app"}), ({"app"}, set()), ({"app"}, {"app"}), (set(), set())]
    await scene.start()
    await scene.end()
    assert scene.kafka.remove_placeholders.await_count == 3


async def test_a_group_that_never_settles_does_not_keep_a_switchover_from_ending(scene, monkeypatch) -> None:
    monkeypatch.setattr(arrival, "_ARRIVAL_SECONDS", 0.3)
    scene.kafka.find_unsettled.return_value = set(), {"app"}
    await scene.start()
    (warning,) = (await scene.end()).warnings
    assert 'still rebalancing after 0.3 s: "app"' in warning
    _assert_switched(scene)


async def test_the_coordinator_of_a_watched_group_does_not_delay_another_group(scene) -> None:
    handovers = [GroupHandover(group=name, members=(name,), placeholder=_PLACEHOLDER) for name in ("early", "late")]
    scene.kafka.read_members.return_value = groups.Migration(tuple(handovers), frozenset())
    scene.kafka.find_unsettled.side_effect = _AWAY
    scene.arrived = {"early"}
    await scene.start()
    await until(lambda: scene.kafka.find_unsettled.await_count, "a look at the early group")
    scene.arrived = {"early", "late"}
    await until(lambda: scene.kafka.remove_placeholders.await_args.args[1] == {"late"}, "the second handover")


async def test_a_new_leader_completes_it_after_any_write(monkeypatch) -> None:
    async with _leading(monkeypatch) as first:
        await first.start()
        await first.end()
    for count in range(1, len(first.topic.transactions)):
        async with _leading(monkeypatch, first.topic.transactions[:count]) as second:
            await second.end()
            _assert_switched(second)
            second.kafka.remove_placeholders.assert_awaited()


async def test_a_new_leader_completes_an_abort_after_any_write(monkeypatch) -> None:
    async with _leading(monkeypatch) as first:
        first.stuck = {Phase.PROMOTING}
        await first.start()
        await until(lambda: first.state.mirrors["a"].producer_block, "the block")
        began = len(first.topic.transactions)
        await first.switchovers.cancel("r")
        await first.end()
    for count in range(began + 1, len(first.topic.transactions)):
        async with _leading(monkeypatch, first.topic.transactions[:count]) as second:
            assert (await second.end()).message == "The switchover was cancelled."
            _assert_aborted(second)


@pytest.mark.parametrize("phase", [RoutePhase.DRAINING, RoutePhase.HOLDING, RoutePhase.COMMITTING])
async def test_a_gateway_that_does_not_confirm_is_named_and_no_topic_is_touched(scene, phase) -> None:
    scene.unconfirmed = {phase}
    await scene.start(300)
    ended = await scene.end()
    assert f"limit of 0.3 s: these gateways have not confirmed the phase {phase}: g." in ended.message
    assert ended.pause_ms >= 300 if phase is RoutePhase.COMMITTING else ended.pause_ms == 300
    assert not any("mirror/a" in changes for changes in scene.topic.transactions)
    _assert_aborted(scene)


async def test_a_client_that_has_begun_to_write_another_topic_is_named(scene) -> None:
    scene.written = ("a", "other")
    await scene.start()
    assert 'topics that do not move with the route: "other"' in (await scene.end()).message
    _assert_aborted(scene)


@pytest.mark.parametrize(
    ("uses", "words"),
    [
        ({"request_versions": (801,)}, "OffsetCommit version 1"),
        ({"request_versions": (802, 6800)}, "accepts no version"),
    ],
)
async def test_a_client_that_has_begun_to_send_what_the_target_lacks_is_named(scene, uses, words) -> None:
    scene.others = (_client("late", groups=("app",), **uses),)
    scene.kafka.read_accepted.return_value = ClientSupport({8: (2, 9)}, has_consumer_protocol=False)
    await scene.start()
    message = (await scene.end()).message
    assert '"late"' in message
    assert words in message
    _assert_aborted(scene)


@pytest.mark.parametrize("phase", [RoutePhase.DRAINING, RoutePhase.COPYING_GROUPS])
async def test_only_a_risk_that_has_appeared_after_the_checks_is_a_warning(scene, phase) -> None:
    scene.others = (_client("known", lacks_idempotence=True),)
    found = judge(GatewayClients(("a",), scene.others))
    scene.newcomers.begin(scene.route, [Compatibility(Side.LOCAL, (), ClientSupport({}), ClientSupport({}), {})], found)
    scene.unconfirmed = {phase}
    await scene.start()
    await scene.reach(phase)
    scene.others += (_client("hasty", uses_acks_zero=True),)
    scene.unconfirmed = set()
    ended = await scene.end()
    assert ended.result is SwitchoverResult.COMPLETED
    assert ['after the checks: The client "hasty"' in warning for warning in ended.warnings] == [True]
    scene.kafka.read_accepted.assert_not_called()


async def test_groups_that_were_held_for_longer_than_a_session_are_a_warning(scene, monkeypatch) -> None:
    scene.unconfirmed = {RoutePhase.COPYING_GROUPS}
    await scene.start()
    await scene.reach(RoutePhase.COPYING_GROUPS)
    monkeypatch.setattr(arrival, "now_ms", lambda: now_ms() + 11_000)
    scene.unconfirmed = set()
    assert ["The groups were held for 11 s" in warning for warning in (await scene.end()).warnings] == [True]


async def test_an_open_transaction_is_named(scene) -> None:
    scene.kafka.open_transactions.return_value = ["tx"]
    await scene.start(300)
    assert 'the transactional id "tx" has not ended' in (await scene.end()).message
    assert scene.phases == ["PREPARING", "DRAINING", "READY"]


async def test_missing_records_are_named(scene) -> None:
    scene.unconfirmed = {RoutePhase.HOLDING}
    await scene.start(500)
    await scene.reach(RoutePhase.HOLDING)
    scene.unconfirmed, scene.log_end = set(), 7
    assert 'mirror topic "a": 2 offsets are missing' in (await scene.end()).message


async def test_writes_stay_held_until_all_brokers_have_ended_the_block(scene) -> None:
    async def is_applied(*_, blocked, only_led):
        await asyncio.sleep(0.001)
        return has_ended and not blocked

    scene.stuck, has_ended = {Phase.PROMOTING, Phase.ACTIVE}, False
    scene.kafka.is_applied.side_effect = is_applied
    await scene.start(300)
    await scene.reach(RoutePhase.ROLLING_BACK)
    assert scene.state.mirrors["a"].producer_block
    scene.kafka.is_applied.assert_not_awaited()
    scene.stuck = set()
    await until(lambda: scene.kafka.is_applied.await_count > 4, "several tests of the block")
    assert scene.route.phase is RoutePhase.ROLLING_BACK
    has_ended = True
    assert 'mirror topic "a": a broker is slow' in (await scene.end()).message
    _assert_aborted(scene)


async def test_no_reverse_begins_after_a_gateway_has_released_the_writes(scene) -> None:
    scene.unconfirmed = {RoutePhase.COMMITTING}
    await scene.start()
    await scene.reach(RoutePhase.COMMITTING)
    scene.unconfirmed, scene.abandoned = set(), 1
    assert "released the writes" in (await scene.end()).message
    assert not any("mirror/a" in changes for changes in scene.topic.transactions)


async def test_a_cancelled_reverse_is_not_begun_again(scene) -> None:
    scene.stuck = {Phase.PROMOTING}
    await scene.start()
    await until(lambda: scene.state.mirrors["a"].producer_block, "the block")
    await scene.change_mirrors(lambda mirror: transitions.cancel(mirror) if mirror.name == "a" else None)
    assert "was cancelled: a." in (await scene.end()).message
    _assert_aborted(scene)


async def test_a_passing_error_is_retried_and_a_lasting_one_aborts(scene) -> None:
    scene.kafka.add_placeholders.side_effect = [_AWAY, FailedPreconditionError("Stop these consumers.")]
    await scene.start()
    assert (await scene.end()).message == "Stop these consumers."
    _assert_aborted(scene)


async def test_an_attempt_that_stores_before_it_fails_is_not_repeated_at_once(scene) -> None:
    scene.kafka.copy_offsets.side_effect = _AWAY
    began = time.monotonic()
    await scene.start()
    await until(lambda: scene.kafka.copy_offsets.await_count >= 6, "several attempts")
    assert time.monotonic() - began > 0.4


async def test_neither_the_deadline_nor_a_user_ends_it_after_the_point_of_no_return(scene, monkeypatch) -> None:
    scene.stuck = {Phase.FINISHING}
    await scene.start()
    await scene.reach(RoutePhase.REVERSING)
    monkeypatch.setattr(switchover, "now_ms", lambda: scene.route.switchover.deadline + 1)
    monkeypatch.setattr(switchover, "_MESSAGE_SECONDS", 0.0)
    await until(lambda: "a broker is slow" in scene.route.switchover.message, "the message")
    with pytest.raises(FailedPreconditionError, match="point of no return"):
        await scene.switchovers.cancel("r")
    with pytest.raises(FailedPreconditionError, match="wait for its end"):
        await scene.switchovers.start("r", Side.REMOTE)
    assert (await scene.switchovers.start("r", Side.LOCAL)).attempt == 1
    scene.stuck = set()
    await scene.end()
    _assert_switched(scene)


async def test_after_a_failover_it_goes_on_without_the_old_cluster(scene, monkeypatch) -> None:
    async def hang(*_):
        await asyncio.Event().wait()

    monkeypatch.setattr(stage, "_LOST_SECONDS", 0.05)
    scene.stuck = {Phase.RELEASING}
    await scene.start()
    await scene.reach(RoutePhase.REVERSING)
    scene.kafka.copy_offsets.side_effect = scene.kafka.empty_groups.side_effect = _AWAY
    scene.kafka.read_members.side_effect = hang
    await scene.change_mirrors(lambda mirror: transitions.fail_over(mirror, SourceAtFailover()))
    scene.stuck = set()
    warnings = " ".join((await scene.end()).warnings)
    assert all(text in warnings for text in ("last offsets", "members of groups", "cannot go back"))
    _assert_switched(scene)


async def test_the_old_cluster_does_not_delay_a_handover(scene) -> None:
    scene.kafka.empty_groups.side_effect = _AWAY
    await scene.start()
    await until(lambda: scene.kafka.remove_placeholders.await_count, "the end of the handover")
    assert scene.route.phase is RoutePhase.SETTLING


async def test_migrating_members_stay_in_the_old_groups_until_their_connections_are_closed(scene) -> None:
    scene.unconfirmed = {RoutePhase.SETTLING}
    await scene.start()
    await until(lambda: scene.kafka.remove_placeholders.await_count, "the end of the handover")
    scene.kafka.empty_groups.assert_not_awaited()


async def test_a_migrating_member_that_does_not_arrive_is_given_up_with_a_warning(scene, monkeypatch) -> None:
    monkeypatch.setattr(arrival, "_ARRIVAL_SECONDS", 0.1)
    scene.arrived = set()
    await scene.start()
    (warning,) = (await scene.end()).warnings
    assert 'the group "app" have not arrived within 0.1 s: "member".' in warning


async def test_a_paused_topic_is_refused_by_name(scene) -> None:
    await scene.change_mirrors(lambda mirror: transitions.pause(mirror) if mirror.name == "b" else None)
    with pytest.raises(FailedPreconditionError, match="not ACTIVE mirror topics of the remote cluster: b"):
        await scene.start()


async def test_attempts_that_wait_do_not_prepare_the_target_again(scene) -> None:
    scene.unconfirmed = {RoutePhase.PREPARING}
    await scene.start()
    await until(
        lambda: any("not confirmed" in str(found) for found in scene.switchovers.reconciler.obstacles("r")), "a wait"
    )
    scene.unconfirmed = set()
    await scene.end()
    scene.kafka.find_groups.assert_awaited_once()


async def test_a_request_without_a_response_is_named_and_cancelled_at_the_deadline(scene) -> None:
    async def hang(*_):
        await asyncio.Event().wait()

    scene.kafka.read_tables.side_effect = hang
    await scene.start(300)
    assert "0.3 s: the producers are being read from the remote cluster." in (await scene.end()).message
    _assert_aborted(scene)


async def test_an_unexpected_error_aborts_and_is_logged(scene, caplog) -> None:
    scene.kafka.read_tables.side_effect = KeyError("what no Kafka says")
    await scene.start()
    assert "Unexpected KeyError in the engine" in (await scene.end()).message
    assert "what no Kafka says" in caplog.text
    _assert_aborted(scene)
