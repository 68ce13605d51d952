"""The checks of a switchover name each client that cannot be moved, and let all others pass."""

from dataclasses import replace
from typing import Any

import pytest

from clusterlink_engine.admin.group_members import Group, Member
from clusterlink_engine.base.errors import ClusterTimeoutError, Side
from clusterlink_engine.checks import selection
from clusterlink_engine.checks.facts.known import Known
from clusterlink_engine.checks.facts.move import Principals
from clusterlink_engine.checks.facts.route import (
    GatewayClients,
    RouteClients,
    RouteContact,
    RouteSetup,
    TopicFacts,
    Usage,
)
from clusterlink_engine.checks.finding import Finding
from clusterlink_engine.model.acls import Acl, denial
from clusterlink_engine.model.gateway_reports import RouteClient
from clusterlink_engine.model.lag import TopicLag
from clusterlink_engine.model.producer_ids import virtual_id, written_id
from clusterlink_engine.model.route_tables import PartitionProducer, TransactionState
from clusterlink_engine.model.routes import MAX_TABLE_ENTRIES, Route
from clusterlink_engine.model.states import MirrorTopicState
from clusterlink_engine.replication.gap_strategy import transactional_ids
from clusterlink_engine.wire.connection import CLIENT_ID
from tests.unit.engine.checks.moves import CLUSTER, cluster

_NOW = 10**12
_ORDERS = frozenset({"orders"})
_ROUTE = Route(name="apps", link="dr", advertise="kafka:9192", active=Side.REMOTE, cluster_id="a", gateways={"g": "1"})
_CLIENT = RouteClient("app", "10.0.0.1", "", "g", ("orders",), ("orders",), ("billing",), ("m1",), ("tx",))
_MEMBER = Member("m1", "app", "10.0.0.9", topics=_ORDERS)
_STRANGER = Member("m2", "old-app", "10.0.0.2", topics=_ORDERS)
_USAGE = Usage(
    _NOW,
    _ORDERS,
    [_CLIENT],
    {"billing": Group((_MEMBER,))},
    [
        PartitionProducer("orders", 0, written_id(virtual_id(1, 1), 1), 0, 9, _NOW),
        PartitionProducer("orders", 0, 2, 0, 9, _NOW),
    ],
    owners={2: "tx"},
)
_FACTS = RouteClients(_ROUTE, 5000, _USAGE, ["billing"], transactions={"tx": TransactionState(2, 0)})


def _found(usage: dict[str, Any] | None = None, **changes: Any) -> list[Finding]:
    facts = replace(_FACTS, usage=replace(_USAGE, **usage or {}), **changes)
    return _judge(GatewayClients(facts.usage.topics, facts.usage.clients), facts)


def _judge(*facts):
    return selection.for_switchover(selection.judge(*facts))


def _of_setup(route=_ROUTE, topics=None, **changes):
    active = {"orders": TopicFacts(MirrorTopicState.ACTIVE, TopicLag(0, 0, 0, _NOW, 0))}
    return _judge(RouteSetup(route, active if topics is None else topics, **changes))


def _of_access(source=CLUSTER, target=CLUSTER, own_users=()):
    names = {"TOPIC": {"orders": "orders"}, "GROUP": {"billing": "billing"}, "TRANSACTIONAL_ID": {"tx": "tx"}}
    return _judge(Principals(Side.LOCAL, source, target, names, own_users))


def _is_one(found: list[Finding], code: str, *words: str, refuses: bool = True) -> None:
    assert [(finding.code, selection.refuses(finding)) for finding in found] == [(code, refuses)]
    assert [word for word in words if word not in found[0].text] == []


def _acl(user: str = "app", name: str = "orders", pattern: str = "LITERAL", operation: str = "READ") -> Acl:
    changes = {"principal": f"User:{user}", "pattern_type": pattern, "permission_type": "ALLOW"}
    return denial(name, operation).model_copy(update=changes)


def test_clients_behind_the_gateways_pass() -> None:
    assert _found() == []
    assert _of_setup() == []


def test_a_dead_cluster_points_to_the_failover_only_if_it_is_the_active_one() -> None:
    error = ClusterTimeoutError("No response.", side=Side.LOCAL)
    _is_one(_judge(RouteContact(_ROUTE, {Side.REMOTE: error})), "ACTIVE_CLUSTER_UNAVAILABLE", "route failover")
    local = RouteContact(_ROUTE.changed(active=Side.LOCAL), {Side.LOCAL: error})
    _is_one(_judge(local), "ACTIVE_CLUSTER_UNAVAILABLE", "mirror failover")
    assert "failover" not in _judge(RouteContact(_ROUTE, {Side.LOCAL: error}))[0].text
    _is_one(_judge(RouteContact(_ROUTE, {}, error)), "CHECK_FAILED", "Try again")


def test_gateways_must_exist_and_report_all_clients() -> None:
    _is_one(_of_setup(_ROUTE.changed(gateways={})), "NO_GATEWAY", "serve --route apps")
    _is_one(_of_setup(silent=["g"]), "GATEWAY_SILENT", '"g"')
    _is_one(_of_setup(overfull=["g"]), "TOO_MANY_CLIENTS", '"g"')
    large = RouteClient("large", "10.0.0.3", gateway="g", unlisted_names=1100)
    _is_one(_of_setup(overfull=["g"], clients=[_CLIENT, large]), "TOO_MANY_CLIENTS", '"large" at 10.0.0.3, with 1,100')


@pytest.mark.parametrize(
    ("state", "records", "milliseconds", "codes"),
    [
        (MirrorTopicState.ACTIVE, 900, 2000, []),
        (MirrorTopicState.DEGRADED, 0, 60_000, []),
        (MirrorTopicState.ACTIVE, 1, 60_000, ["TOPIC_LAGS"]),
        (MirrorTopicState.PAUSED, 1, 60_000, ["TOPIC_NOT_ACTIVE"]),
    ],
)
def test_topics_must_be_mirrored(state: MirrorTopicState, records: int, milliseconds: int, codes: list[str]) -> None:
    topics = {"orders": TopicFacts(state, TopicLag(records, 1, 0, _NOW, milliseconds))}
    assert [finding.code for finding in _of_setup(_ROUTE, topics)] == codes


def test_topics_must_exist() -> None:
    found = _of_setup(_ROUTE.changed(topics=("orders",)), {})
    assert [finding.code for finding in found] == ["NO_TOPICS", "TOPIC_NOT_ACTIVE"]


@pytest.mark.parametrize(
    ("group", "member"), [("audit", _STRANGER), ("billing", _STRANGER._replace(topics=frozenset()))]
)
def test_a_member_past_the_gateways_is_named(group: str, member: Member) -> None:
    _is_one(
        _found({"groups": {group: Group((member,))}}), "CLIENT_PAST_GATEWAY", '"old-app" at 10.0.0.2', group, ":9192"
    )


@pytest.mark.parametrize(
    "member",
    [
        _STRANGER._replace(topics=frozenset({"other"})),
        _STRANGER._replace(has_left=True),
        _STRANGER._replace(client_id=CLIENT_ID),
    ],
)
def test_other_members_are_not_in_the_way(member: Member) -> None:
    assert _found({"groups": {"audit": Group((member,))}}) == []


@pytest.mark.parametrize(
    ("age", "has_changed", "counts"),
    [(29_000, False, True), (30_000, False, False), (-(10**7), False, False), (10**9, True, True)],
)
def test_a_producer_past_the_gateways_counts_until_it_has_stopped(age: int, has_changed: bool, counts: bool) -> None:
    producers = [PartitionProducer("orders", 0, 77, 0, 5, _NOW - age)]
    found = _found({"producers": producers, "changed": frozenset({77} if has_changed else ())})
    assert ["id 77 writes to" in finding.text for finding in found] == [True] * counts


def test_a_transactional_producer_past_the_gateways_is_named_but_not_the_engine() -> None:
    producers = [PartitionProducer("orders", 0, 77, 4, -1, _NOW)]
    _is_one(_found({"producers": producers, "owners": {77: "legacy"}}), "CLIENT_PAST_GATEWAY", '"legacy"', '"orders"')
    assert _found({"producers": producers, "owners": {77: transactional_ids("state", 4)[0]}}) == []
    assert _found({"producers": producers}) == []


def test_weak_producers_only_ask() -> None:
    weak = replace(_CLIENT, lacks_idempotence=True)
    _is_one(_found({"clients": [weak, weak]}), "NO_IDEMPOTENCE", '"app" at 10.0.0.1', refuses=False)
    _is_one(_found({"clients": [replace(weak, uses_acks_zero=True)]}), "ACKS_ZERO", '"app"', refuses=False)


def test_all_topics_of_a_client_must_move() -> None:
    both = frozenset({"orders", "other"})
    _is_one(_found({"clients": [replace(_CLIENT, read_topics=("other",))]}), "TOPIC_OUTSIDE_ROUTE", '"app"', '"other"')
    groups = {"billing": Group((_MEMBER._replace(topics=both),))}
    _is_one(_found({"groups": groups}), "TOPIC_OUTSIDE_ROUTE", '"billing"', '"other"')
    _is_one(_found(transactions={"tx": TransactionState(2, 0, topics=both)}), "TOPIC_OUTSIDE_ROUTE", '"tx"', '"other"')
    assert _found(transactions={"tx": TransactionState(2, 0, topics=frozenset({"orders", "__consumer_offsets"}))}) == []


def test_only_groups_of_consumers_with_one_protocol_move() -> None:
    _is_one(
        _found({"groups": {"billing": Group((_MEMBER,), protocol_type="connect")}}), "GROUP_NOT_MOVABLE", '"connect"'
    )
    _is_one(_found({"groups": {"billing": Group((_MEMBER,), True)}}), "GROUP_NOT_MOVABLE", "classic members", '"app"')
    assert _found({"groups": {"billing": Group((_MEMBER._replace(is_classic=False),), True)}}) == []
    _is_one(_found(other_groups={"jobs": "share"}), "GROUP_NOT_MOVABLE", 'share group "jobs"')


def test_the_target_must_be_free_except_for_placeholders() -> None:
    _is_one(_found(target_groups={"billing": Group((_STRANGER,))}), "GROUP_ON_TARGET", '"billing"', '"old-app"')
    assert _found(target_groups={"billing": Group((Member("placeholder", CLIENT_ID),))}) == []
    _is_one(_found(target_transactions={"tx": TransactionState(9, 0, is_open=True)}), "TRANSACTION_ON_TARGET", '"tx"')


def test_a_long_transaction_asks() -> None:
    state = TransactionState(2, 0, is_open=True, started_at=_NOW - 9000)
    _is_one(_found(transactions={"tx": state}), "LONG_TRANSACTION", '"tx"', "9 s", refuses=False)
    assert _found(transactions={"tx": state}, max_pause_ms=10_000) == []
    assert _found(transactions={"tx": state._replace(is_open=False)}) == []


def test_too_many_producers_are_refused() -> None:
    producers = [_USAGE.producers[0]._replace(partition=index) for index in range(MAX_TABLE_ENTRIES)]
    _is_one(_found({"producers": producers}), "TOO_MANY_PRODUCERS", f"{MAX_TABLE_ENTRIES + 1:,} entries")


def test_missing_permissions_of_the_engine_are_named() -> None:
    _is_one(_found(denied=["READ on billing"]), "PERMISSION_MISSING", "READ on billing")
    unreadable = CLUSTER._replace(acls=Known(error="Denied on the local cluster."))
    _is_one(_of_access(target=unreadable), "ACCESS_NOT_COMPARED", "local", refuses=False)


@pytest.mark.parametrize(
    ("acls", "refuses"),
    [((), True), ({_acl()}, True), ({_acl(name="other")}, True), ({_acl(name="other"), _acl("billing")}, False)],
)
def test_a_missing_user_refuses_unless_acls_keep_it_from_the_route(acls, refuses):
    old = cluster(*acls, users=["app", "link"], has_authorizer=bool(acls))
    _is_one(_of_access(old, cluster(has_authorizer=False), ["link"]), "USER_MISSING", '"app"', refuses=refuses)


def test_missing_acls_and_quotas_ask() -> None:
    old = cluster(_acl(), _acl(name="other"), denial("orders"))
    _is_one(_of_access(old), "ACLS_MISSING", f": {_acl()}.", refuses=False)
    wider = cluster(_acl(name="ord", pattern="PREFIXED", operation="ALL"))
    assert _of_access(old, wider) == _of_access(old, cluster(has_authorizer=False)) == []
    old = CLUSTER._replace(quotas=Known(frozenset({("user=app", "producer_byte_rate")})))
    _is_one(_of_access(old), "QUOTAS_MISSING", "user=app", refuses=False)


def test_refusals_come_first_and_many_findings_are_counted() -> None:
    clients = [replace(_CLIENT, client_id=f"app\n{index}", lacks_idempotence=True) for index in range(25)]
    found = _found({"clients": clients}, denied=["READ"])
    assert [selection.refuses(finding) for finding in found] == [True] + [False] * 21
    assert "5 more findings" in found[-1].text
    assert all(finding.text.isprintable() for finding in found)
