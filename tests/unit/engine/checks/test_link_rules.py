"""The rules of the link check: what each observation means, and what users are told."""

from dataclasses import replace

import pytest

from clusterlink_engine.admin.topic_limits import NO_CEILING
from clusterlink_engine.api.convert import checks
from clusterlink_engine.base.errors import AuthenticationFailedError, ClusterUnavailableError, Side
from clusterlink_engine.checks.facts.certificates import Certificates
from clusterlink_engine.checks.facts.link import observed as facts
from clusterlink_engine.checks.finding import Requirement, Severity
from clusterlink_engine.checks.grants import Grantee
from clusterlink_engine.checks.link_check import results
from clusterlink_engine.checks.permissions import Feature, Permission, Scope
from clusterlink_engine.checks.selection import GATHERED, RULES, judge
from clusterlink_engine.model.acls import AclOperation
from clusterlink_engine.model.states import WriteGuardMethod
from clusterlink_engine.security.validity import Expiry
from clusterlink_proto import v1

OK, WARNING, UNKNOWN, ERROR = Severity.OK, Severity.WARNING, Severity.UNKNOWN, Severity.ERROR
NEED = Requirement("something", Side.REMOTE, Feature.RECORDS, is_required=True)
OPTIONAL = NEED._replace(is_required=False)
USER = Grantee(("a:1", "b:2"), "User:link")
READ = Permission(Side.REMOTE, Scope.SOURCE_TOPICS, AclOperation.READ, Feature.RECORDS, "to copy")
MARKERS = Permission(Side.LOCAL, Scope.CLUSTER, AclOperation.ALTER, Feature.MARKERS, has_substitute=True)
DOWN = ClusterUnavailableError("It is down.", side=Side.REMOTE)
REFUSED = AuthenticationFailedError("Wrong password.", side=Side.REMOTE)
TIERED = {"orders": {"remote.storage.enable": "true"}}


def _setting(name: str, value: str, largest_batch: int = 0) -> facts.BrokerSetting:
    return facts.BrokerSetting(OPTIONAL._replace(name=name), value, largest_batch)


def _refused(name: str, value: str, default: str) -> facts.RefusedSettings:
    return facts.RefusedSettings([({name: value}, {name})], 1, {name: default, "cleanup.policy": "delete"})


# Facts, and the severity and a part of the text of each of their findings.
CASES: list[tuple[facts.LinkFact, list[tuple[Severity, str]]]] = [
    (facts.Unchecked(NEED, "no response within 3 s"), [(UNKNOWN, "no response within 3 s")]),
    (Certificates([Expiry(21 * 86400, "CN=a", "own", "api")], 0), []),
    (Certificates([Expiry(21 * 86400, "CN=a", "own", "api")], 1), [(Severity.WARNING, "(api) expires in 21 days")]),
    (Certificates([Expiry(0, "CN=a", "ca", "api")], 1), [(Severity.WARNING, "expired on 1970-01-01")]),
    (facts.Bootstrap(Side.REMOTE, USER, [None, None]), [(OK, "a:1, b:2"), (OK, "as User:link")]),
    (facts.Bootstrap(Side.REMOTE, USER, [DOWN, None]), [(WARNING, "It is down."), (OK, "as User:link")]),
    (facts.Bootstrap(Side.REMOTE, USER, [DOWN, DOWN]), [(ERROR, "It is down."), (UNKNOWN, "unreachable")]),
    (facts.Bootstrap(Side.REMOTE, USER, [REFUSED, None]), [(OK, "a:1"), (ERROR, "Wrong password.")]),
    (facts.Version(NEED, None), [(OK, "")]),
    (facts.SetAsideReaders(OPTIONAL, ""), []),
    (facts.SetAsideReaders(OPTIONAL, "Deny them."), [(WARNING, "Deny them.")]),
    (facts.Version(OPTIONAL, None), []),
    (facts.Version(OPTIONAL, "It lacks a request."), [(ERROR, "It lacks a request.")]),
    (facts.Brokers(NEED, ["a:1", "b:2"], []), [(OK, "a:1, b:2")]),
    (facts.Brokers(NEED, ["a:1"], ["It is down."]), [(ERROR, "It is down. Check advertised.listeners")]),
    (facts.Identity(NEED, "x", ""), [(OK, "x")]),
    (facts.Identity(NEED, "x", "x"), [(OK, "x")]),
    (facts.Identity(NEED, "", "y"), [(ERROR, "is (none), but y was expected")]),
    (facts.Identity(NEED, "x", "", is_local=True), [(ERROR, "x is the local cluster")]),
    (facts.Identity(NEED, "x", "", is_local=None), [(ERROR, "x may be the local cluster")]),
    (facts.Clock(OPTIONAL, 100, 130, 160), [(OK, "less than 5 s")]),  # The response was only slow.
    (facts.Clock(OPTIONAL, 100, 111, 101), [(WARNING, "10 s ahead of")]),
    (facts.Clock(OPTIONAL, 100, 90, 101), [(WARNING, "10 s behind")]),
    (facts.ResourceAccess(READ, USER, ["a", "b"], [], {}, "only 2 of 3"), [(OK, "a, b; only 2 of 3")]),
    (
        facts.ResourceAccess(READ, USER, ["a", "b"], [], {"b": "TIMED_OUT"}),
        [(UNKNOWN, "b: the cluster returned TIMED_OUT")],
    ),
    (facts.ResourceAccess(READ, USER, ["a", "b"], ["a"], {"b": "TIMED_OUT"}), [(ERROR, "a; to copy")]),
    (facts.ClusterPermission(MARKERS, USER, is_allowed=True), [(OK, "")]),
    (facts.ClusterPermission(MARKERS, USER, is_allowed=False), [(WARNING, "")]),
    (facts.ClusterPermission(replace(MARKERS, has_substitute=False), USER, is_allowed=False), [(ERROR, "")]),
    (facts.Authorizer(OPTIONAL, exists=True), [(OK, "")]),
    (facts.Authorizer(OPTIONAL, exists=False), [(ERROR, "authorizer.class.name")]),
    (facts.DefaultAccess(OPTIONAL, is_open=False), [(OK, "")]),
    (facts.DefaultAccess(OPTIONAL, is_open=True), [(WARNING, "allow.everyone.if.no.acl.found")]),
    (facts.DefaultAccess(OPTIONAL, is_open=False, uses_iam=True), [(WARNING, "IAM")]),
    (_setting(facts.AUTO_CREATE, "true"), [(WARNING, "true: a client")]),
    (_setting(facts.AUTO_CREATE, "false"), [(OK, "false")]),
    (_setting(facts.DELETE_TOPICS, "true"), [(OK, "true")]),
    (_setting(facts.DELETE_TOPICS, "false"), [(WARNING, "cannot delete")]),
    (_setting(facts.REQUEST_BYTES, "100", 100), [(OK, "100")]),
    (_setting(facts.REQUEST_BYTES, "100", 101), [(WARNING, "100: a source topic allows batches of 101 bytes")]),
    (facts.RefusedSettings([({}, ())], 3, {}), [(OK, "only 1 of 3 combinations")]),
    (_refused("retention.ms", "-1", "1000"), [(ERROR, "retention.ms=-1, so mirror topics may not keep")]),
    (_refused("max.compaction.lag.ms", "10", "1000"), [(WARNING, "lose no records")]),
    (facts.AllowedSettings({"big": {"max.message.bytes": "9"}}, 9), [(OK, "at most 9")]),
    (facts.AllowedSettings({"big": {"max.message.bytes": "9"}}, 8), [(ERROR, "less than big may contain")]),
    (facts.AllowedSettings(TIERED, NO_CEILING, True, True, True), [(OK, ""), (OK, ""), (OK, ""), (OK, "orders")]),
    (
        facts.AllowedSettings(TIERED, NO_CEILING, False, False, False),
        [(OK, ""), (WARNING, "fillers"), (WARNING, "SEEDING"), (WARNING, "all records of orders")],
    ),
    (facts.Writing("auto", WriteGuardMethod.ACL), [(OK, "an ACL denies")]),
    (facts.Writing("auto", WriteGuardMethod.DETECTION_ONLY), [(WARNING, "super.users")]),
    (facts.Writing("auto", None, uses_iam=True), [(WARNING, "kafka-cluster:WriteData")]),
    (facts.Writing("transactions", None), [(WARNING, "empty transactions"), (UNKNOWN, "first link")]),
    (facts.Secrets(exist=True, can_encrypt=False), [(ERROR, "key")]),
    (facts.Secrets(exist=True, can_encrypt=True), []),
    (facts.Secrets(exist=False, can_encrypt=False), []),
]


@pytest.mark.parametrize(("known", "expected"), CASES, ids=[type(known).__name__ for known, _ in CASES])
def test_an_observation_has_its_findings(known: facts.LinkFact, expected: list[tuple[Severity, str]]) -> None:
    found = list(results(judge(known)).values())
    assert [finding.severity for finding in found] == [severity for severity, _ in expected]
    for finding, (_, text) in zip(found, expected, strict=True):
        assert text in finding.text


def test_the_cases_reach_each_rule_and_its_codes() -> None:
    for rule in RULES:
        if rule.kind in GATHERED["link check"]:
            found = [finding for known, _ in CASES if type(known) is rule.kind for finding in rule.judge(known)]
            assert {finding.code for finding in found} == set(rule.codes)


def test_a_link_can_be_created_while_one_broker_is_reachable() -> None:
    (some,) = results(judge(facts.Brokers(NEED, ["a:1", "b:2"], ["down"])))
    (none,) = results(judge(facts.Brokers(NEED, ["a:1", "b:2"], ["down", "down"])))
    assert (some.is_required, none.is_required) == (False, True)


def test_the_command_grants_only_what_helps() -> None:
    topics, plain, old, hopeless = judge(
        facts.ResourceAccess(READ, USER, ["a", "b"], ["b"], {}),
        facts.ClusterPermission(MARKERS, USER, is_allowed=False),
        facts.ClusterPermission(MARKERS, USER, is_allowed=False, may_alter=True),
        facts.ClusterPermission(MARKERS, USER, is_allowed=False, offers_markers=False),
    )
    assert topics.command.endswith("--allow-principal User:link --operation Read --topic b")
    assert plain.command.endswith("--operation Alter --cluster")
    assert old.command.endswith("--operation ClusterAction --cluster")
    assert old.requirement == plain.requirement
    assert (hopeless.command, hopeless.text) == ("", "the cluster does not offer WriteTxnMarkers")


def test_the_api_has_a_row_for_each_finding() -> None:
    rows = checks(
        results(judge(facts.Unchecked(NEED, "late"), facts.ResourceAccess(READ, USER, ["a"], ["a"], {})))
    ).checks
    assert [(row.check, row.side, row.needed_by, row.status, row.detail, row.required) for row in rows] == [
        ("something", v1.LINK_SIDE_REMOTE, "mirroring", v1.CHECK_STATUS_UNKNOWN, "late", True),
        ("READ on source topics", v1.LINK_SIDE_REMOTE, "mirroring", v1.CHECK_STATUS_MISSING, "a; to copy", False),
    ]
    assert rows[1].command.startswith("kafka-acls.sh --bootstrap-server a:1,b:2 ")
