"""The checks compare what clients use with what the target accepts, and ask about what they cannot compare."""

import pytest

from clusterlink_engine.admin.group_members import Group, Member
from clusterlink_engine.base.errors import Side
from clusterlink_engine.checks import selection
from clusterlink_engine.checks.facts.compatibility import consumer_groups
from clusterlink_engine.checks.facts.known import Known
from clusterlink_engine.checks.facts.route import ClientSupport, Compatibility, GatewayClients
from clusterlink_engine.model.gateway_reports import RouteClient

_SCRAM = "SCRAM-SHA-256"
_KAFKA_3 = ClientSupport(dict.fromkeys((*range(19), 68), (0, 9)), Known(frozenset({("app", _SCRAM), ("old", _SCRAM)})))
_KAFKA_4 = ClientSupport({**_KAFKA_3.versions, 2: (1, 9), 8: (2, 9), 18: (0, 3)}, Known(frozenset({("app", _SCRAM)})))


def _client(*requests, name="billing", **fields):
    return RouteClient(name, "10.0.0.1", gateway="g", request_versions=requests, **fields)


def _compared(*clients, target=_KAFKA_4, groups=None):
    return _shown(Compatibility(Side.LOCAL, clients, _KAFKA_3, target, consumer_groups(clients, groups or {})))


def _shown(facts):
    return [(one.code, selection.refuses(one), one.text) for one in selection.for_switchover(selection.judge(facts))]


def _is_one(found, code, refuses, *words):
    assert [one[:2] for one in found] == [(code, refuses)]
    assert [word for word in words if word not in found[0][2]] == []


def test_a_version_that_the_target_lacks_is_named_with_its_client():
    words = '"billing" at 10.0.0.1', "OffsetCommit version 1 (it accepts 2 to 9)", "Upgrade its library"
    _is_one(_compared(_client(104, 801)), "REQUEST_VERSION_MISSING", True, *words)
    _is_one(_compared(_client(112)), "REQUEST_VERSION_MISSING", True, "Fetch version 12", "Restart")
    assert _compared(_client(104, 802, 1804)) == _compared(_client(104, 801), target=_KAFKA_3) == []


@pytest.mark.parametrize("requests", [(1101,), (1200, 1803)])
def test_a_member_with_fixed_versions_is_asked_about_until_it_has_committed(requests):
    found = _compared(_client(*requests, groups=("app",)))
    _is_one(found, "VERSIONS_NOT_COMPARED", False, '"billing"', "OffsetCommit from version 2")
    assert _compared(_client(*requests, 802, groups=("app",))) == []
    assert _compared(_client(*requests, groups=("app",)), target=_KAFKA_3) == []


def test_producers_and_clients_that_choose_their_versions_are_not_asked_about():
    assert _compared(_client(3, written_topics=("t",)), _client(1203, 1803, groups=("app",), read_topics=("t",))) == []


def test_a_group_of_the_consumer_protocol_needs_it_on_the_target():
    without, member = _KAFKA_3._replace(has_consumer_protocol=False), _client(6800, 1803, groups=("app",))
    described = {"app": Group((Member("m", "billing"),), uses_consumer_protocol=True)}
    for found in (_compared(member, target=without), _compared(_client(1803), target=without, groups=described)):
        _is_one(found, "GROUP_PROTOCOL_MISSING", True, '"app"', '"billing"', "group.protocol=classic")
    assert _compared(member, target=without._replace(has_consumer_protocol=True)) == []
    assert _compared(member, target=without, groups={"app": Group((Member("m"),))}) == []


def test_a_scram_user_of_a_client_must_be_on_the_target():
    assert _compared(_client(3, mechanism=_SCRAM, user="app")) == []
    clients = [_client(3, name=name, mechanism=_SCRAM, user="old") for name in "ab"]
    _is_one(_compared(*clients), "USER_MISSING", True, '"old"', '"a" at', '"b" at')


@pytest.mark.parametrize(
    ("mechanism", "user", "users", "why"),
    [
        ("PLAIN", "app", _KAFKA_4.users, "does not list"),
        ("OAUTHBEARER", "", _KAFKA_4.users, "cannot read"),
        (_SCRAM, "", _KAFKA_4.users, "cannot read"),
        (_SCRAM, "elsewhere", _KAFKA_4.users, "Neither cluster"),
        (_SCRAM, "app", Known(error="No permission."), "No permission."),
    ],
)
def test_a_login_that_cannot_be_compared_is_asked_about(mechanism, user, users, why):
    found = _compared(_client(3, mechanism=mechanism, user=user), target=_KAFKA_4._replace(users=users))
    _is_one(found, "LOGIN_NOT_COMPARED", False, mechanism, user, '"billing"', why)


@pytest.mark.parametrize(
    ("name", "requests", "software", "library"),
    [
        ("app@host (github.com/segmentio/kafka-go)", (), "", "kafka-go"),
        ("billing", (110, 201, 1800), "", "kafka-go"),
        ("kafka-python-2.0.2", (), "", "kafka-python"),
        ("billing", (104, 301, 1800), "", "kafka-python"),
        ("kafka-python-2.0.6", (104, 301, 1800), "", None),
        ("billing", (110, 201, 1800), "librdkafka 1.9.2", None),
        ("sarama", (104, 201, 305), "", None),
    ],
)
def test_a_library_that_cannot_be_moved_exactly_is_named(name, requests, software, library):
    found = _shown(GatewayClients(["t"], [_client(*requests, name=name, software=software, read_topics=("t",))]))
    if library:
        _is_one(found, "INEXACT_LIBRARY", False, f"seems to use {library}", "skip such records")
    else:
        assert found == []


def test_a_flaw_concerns_only_clients_that_use_that_part_of_the_library():
    name = "app@host (github.com/segmentio/kafka-go)"
    assert _shown(GatewayClients(["t"], [_client(name=name, written_topics=("t",))])) == []
    _is_one(_shown(GatewayClients(["t"], [_client(name=name, groups=("app",))])), "INEXACT_LIBRARY", False, "twice")


@pytest.mark.parametrize(
    ("software", "is_named"),
    [
        ("confluent-kafka-python 1.9.2-rdkafka-1.9.2", True),
        ("librdkafka 2.0.2", True),
        ("librdkafka 2.1.1", False),
        ("confluent-kafka-python 2.16.0-rdkafka-2.16.0", False),
    ],
)
def test_a_group_of_librdkafka_is_named_if_it_can_lose_records_in_a_rebalance(software, is_named):
    found = _shown(GatewayClients(["t"], [_client(1203, software=software, groups=("app",))]))
    assert [("INEXACT_LIBRARY" in finding, "loses records" in finding[2]) for finding in found] == [
        (True, True)
    ] * is_named


@pytest.mark.parametrize("software", ["", "sarama 1.62"])
def test_offsets_in_transactions_need_the_fencing_of_kip_447(software):
    _is_one(_shown(GatewayClients(["t"], [_client(2802, software=software)])), "INEXACT_LIBRARY", False, "twice")
    assert _shown(GatewayClients(["t"], [_client(2803, software=software)])) == []


def test_an_idempotent_producer_of_an_old_sarama_is_named():
    found = _shown(GatewayClients(["t"], [_client(3, 305, written_topics=("t",))]))
    _is_one(found, "INEXACT_LIBRARY", False, "an old sarama", "fail sends", "reorders")
    assert (
        _shown(GatewayClients(["t"], [_client(7, 307, 1803, software="sarama v1.62.0", written_topics=("t",))])) == []
    )
