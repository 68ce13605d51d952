"""Rules of the readiness for a failover."""

import pytest

from clusterlink_engine.checks.facts.known import MAX_AGE_SECONDS, Known
from clusterlink_engine.checks.facts.move import Acls, Markers, MaxLag, SourceGroup
from clusterlink_engine.checks.finding import Severity
from clusterlink_engine.model.acls import denial
from clusterlink_engine.model.affected_group import AffectedGroup
from clusterlink_engine.model.filters import Filter
from clusterlink_engine.model.links import AutoCreateMirrorTopics, ConsumerOffsetSync, Direction
from clusterlink_engine.model.mirrors import Phase, Stopping
from clusterlink_proto.operations.table import Verb
from tests.unit.engine.checks.moves import CLUSTER, LAG, LINK, acl, cluster, groups, readiness, source_topics, topic


def _not_ready(**changes):
    return {code: found.severity.name for code, found in readiness(**changes).items() if found.severity > Severity.OK}


def _selecting(topics=(), groups=()):
    automatic = AutoCreateMirrorTopics(enable=bool(topics), filters=topics)
    sync = ConsumerOffsetSync(enable=bool(groups), group_filters=groups)
    return LINK.model_copy(update={"auto_create_mirror_topics": automatic, "consumer_offset_sync": sync})


def _stopped(stop):
    return topic("old", phase=Phase.STOPPED, stopping=Stopping(stop=stop)).mirror


def _reader(*topics):
    return SourceGroup("g", frozenset(topics), True)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, {}),
        ({"topics": []}, {"MIRROR_TOPICS": "ERROR"}),
        ({"max_lag": MaxLag(1999)}, {"LAG": "ERROR"}),
        ({"max_lag": MaxLag(2000, 5)}, {}),
        ({"max_lag": MaxLag(records=0)}, {"LAG": "ERROR"}),
        ({"topics": [topic(lag=LAG._replace(unknown_partitions=1))]}, {"LAG": "UNKNOWN"}),
        ({"topics": [topic(phase=Phase.SEEDING, automatic=True)]}, {"INCOMPLETE_TOPICS": "ERROR"}),
        ({"topics": [topic()._replace(has_failed=True)]}, {"FAILED_TOPICS": "ERROR"}),
        ({"topics": [topic(direction=Direction.LOCAL_TO_REMOTE)]}, {"REVERSED_TOPICS": "WARNING"}),
        ({"link": LINK.model_copy(update={"paused": True})}, {"PAUSED_TOPICS": "ERROR"}),
        ({"stopped": [_stopped(Verb.FAILOVER)]}, {"STOPPED_TOPICS": "WARNING"}),
        ({"stopped": [_stopped(Verb.PROMOTE)], "link": _selecting([Filter(name="*")])}, {"STOPPED_TOPICS": "WARNING"}),
        ({"stopped": [_stopped(Verb.FAILOVER)], "link": _selecting([Filter(name="*")])}, {"STOPPED_TOPICS": "ERROR"}),
        ({"copied_groups": [AffectedGroup("g", False, 0)]}, {"GROUP_OFFSETS": "WARNING"}),
        (
            {"link": _selecting(groups=[Filter(name="g")]), "groups": groups(_reader("orders"))},
            {"UNSYNCED_GROUPS": "ERROR"},
        ),
        ({"source": cluster(acl("orders", operation="DESCRIBE")), "target": cluster(acl("orders"))}, {}),
        ({"source": cluster(acl("orders"), users=["x"]), "target": cluster(acl("orders"))}, {"USERS": "WARNING"}),
        ({"target_replicas": Known({"orders": 1})}, {"REPLICAS": "WARNING"}),
        ({"target_replicas": Known({})}, {"REPLICAS": "UNKNOWN"}),
        ({"markers": Known(Markers(present=frozenset({"orders"})))}, {"VISIBLE_MARKERS": "WARNING"}),
        ({"markers": Known(Markers(present=frozenset({"other"})))}, {}),
        ({"markers": Known(Markers(unread=frozenset({"orders"})))}, {"VISIBLE_MARKERS": "UNKNOWN"}),
        ({"markers": Known(error="Down.")}, {"VISIBLE_MARKERS": "UNKNOWN"}),
        ({"copied_groups": [AffectedGroup("g", True, 1, 1.0, True)]}, {"GROUP_OFFSETS": "ERROR"}),
        ({"groups": groups(SourceGroup("g", frozenset({"orders"}), True))}, {"UNSYNCED_GROUPS": "ERROR"}),
        ({"groups": groups(SourceGroup("g", frozenset({"other"}), True))}, {}),
        ({"groups": groups(gap="No permission.")}, {"UNSYNCED_GROUPS": "UNKNOWN"}),
        ({"source": CLUSTER._replace(users=Known(frozenset({("x", "SCRAM")})))}, {"USERS": "ERROR"}),
        ({"source": CLUSTER._replace(users=Known(frozenset(), 60, "Down."))}, {}),
        ({"source": CLUSTER._replace(users=Known(frozenset(), MAX_AGE_SECONDS + 1, "Down."))}, {"USERS": "UNKNOWN"}),
        ({"source": cluster(acl("ord", "PREFIXED"))}, {"ACLS": "ERROR"}),
        ({"source": cluster(acl("other"), denial("orders"))}, {}),
        ({"source": cluster(acl("orders")), "target": cluster(acl("o", "PREFIXED", operation="ALL"))}, {}),
        (
            {"source": cluster(acl("orders"), acl("g", kind="GROUP")), "target": cluster(acl("orders"))},
            {"ACLS": "ERROR"},
        ),
        ({"target": CLUSTER._replace(acls=Known(Acls(False)))}, {"ACLS": "WARNING"}),
        (
            {
                "source": cluster(acl("orders", principal="User:*"), users=["x"]),
                "target": cluster(acl("*", principal="User:*")),
            },
            {"USERS": "ERROR"},
        ),
        (
            {"source": cluster(users=["x"], has_authorizer=False), "target": cluster(has_authorizer=False)},
            {"USERS": "ERROR"},
        ),
        (
            {
                "source": cluster(users=["link"], has_authorizer=False),
                "target": cluster(has_authorizer=False),
                "own_users": ["link"],
            },
            {},
        ),
        ({"source": cluster(acl("ord", "PREFIXED")), "target": cluster(acl("orders"))}, {}),
        ({"listed": source_topics(expected=["payments"])}, {"TOPICS_STAY_BEHIND": "ERROR"}),
        ({"listed": source_topics(expected=["orders"])}, {}),
        ({"listed": source_topics(passed_over=["copy"])}, {"TOPICS_STAY_BEHIND": "WARNING"}),
        ({"listed": Known(error="Down.")}, {"TOPICS_STAY_BEHIND": "UNKNOWN"}),
        ({"listed": source_topics("_schemas")}, {"SCHEMAS": "WARNING"}),
        ({"link": _selecting(topics=[Filter(name="ord", pattern_type="PREFIXED")])}, {}),
        ({"link": _selecting(topics=[Filter(name="orders"), Filter(name="typo")])}, {"EMPTY_FILTERS": "WARNING"}),
        ({"link": _selecting(groups=[Filter(name="typo")])}, {"EMPTY_FILTERS": "WARNING"}),
        ({"link": _selecting(groups=[Filter(name="*")]), "groups": groups(_reader("other"))}, {}),
        (
            {"link": _selecting(groups=[Filter(name="g")]), "groups": groups(_reader("other"))},
            {"UNMIRRORED_INPUTS": "WARNING"},
        ),
        (
            {
                "link": _selecting(groups=[Filter(name="*")]),
                "groups": groups(_reader("orders", "other")),
                "copied_groups": [AffectedGroup("g", True, 1)],
            },
            {"UNMIRRORED_INPUTS": "WARNING"},
        ),
        ({"copied_groups": [AffectedGroup("g", True, 0, 1.0, True, 70)]}, {"GROUP_OFFSETS": "ERROR"}),
        ({"copied_groups": [AffectedGroup("g", True, 430, behind=430)]}, {"GROUP_OFFSETS": "WARNING"}),
        (  # The group is newer than the last comparison of the clusters.
            {"link": _selecting(groups=[Filter(name="g")]), "copied_groups": [AffectedGroup("g", True, 1)]},
            {},
        ),
        ({"copied_groups": [AffectedGroup("g", True, -1)]}, {"GROUP_OFFSETS": "UNKNOWN"}),
        ({"topics": [topic(lag=LAG._replace(source_is_mirror=True))]}, {"CHAINED_TOPICS": "UNKNOWN"}),
        ({"failback_needs": Known(["ALTER on the cluster"])}, {"FAILBACK": "WARNING"}),
    ],
)
def test_each_condition_has_its_finding_and_no_other(changes, expected):
    assert _not_ready(**changes) == expected


@pytest.mark.parametrize(
    ("name", "is_unwise"),
    [
        ("a.heartbeats", True),
        ("_confluent-metrics", True),
        ("connect-offsets", True),
        ("_schemas", False),
        ("connected", False),
    ],
)
def test_topics_of_tools_are_unwise_to_mirror(name, is_unwise):
    assert ("UNWISE_TOPICS" in _not_ready(topics=[topic(name)])) == is_unwise


def test_acls_are_compared_by_the_prefixed_names():
    changes = {"topics": [topic("eu.orders", source_topic="orders")], "source": cluster(acl("orders"))}
    assert "ACLS" in _not_ready(**changes, target=cluster(acl("orders")))
    assert "ACLS" not in _not_ready(**changes, target=cluster(acl("eu.orders")))


def test_the_worst_finding_is_first_and_has_a_command():
    first, *_ = readiness(topics=[topic("-x", paused=True)]).values()
    assert first.command == "clusterlink mirror resume -- -x"


@pytest.mark.parametrize(("prefix", "meant"), [("shop-.", '"shop-*"'), (".", '"*"')])
def test_a_prefix_that_looks_like_a_regular_expression_gets_its_spelling(prefix, meant):
    link = _selecting(topics=[Filter(name=prefix, pattern_type="PREFIXED")])
    assert f"Write {meant}" in readiness(link=link, listed=source_topics("shop-orders"))["EMPTY_FILTERS"].text


def test_findings_of_one_code_are_joined_with_all_their_names():
    found = readiness(source=cluster(acl("orders"), users=["app", "other"]), target=cluster(acl("orders")))["USERS"]
    assert (found.severity, found.subject) == (Severity.ERROR, ("app (SCRAM-SHA-256)", "other (SCRAM-SHA-256)"))
    assert found.text.index('"app"') < found.text.index("have no ACLs") < found.text.index('"other"')


def test_the_name_of_a_group_cannot_pass_for_a_command():
    found = readiness(groups=groups(SourceGroup("run `rm x` {}", frozenset({"orders"}), True)))["UNSYNCED_GROUPS"]
    assert '"run \\x60rm x\\x60 {}"' in found.text
