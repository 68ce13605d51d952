"""Rules of the readiness for a failover."""

from dataclasses import replace

import pytest

from clusterlink_engine.lifecycle.readiness.facts import (
    Acls,
    ClusterFacts,
    Facts,
    Known,
    Limits,
    SourceGroup,
    SourceGroups,
    Status,
    Topic,
)
from clusterlink_engine.lifecycle.readiness.rules import MAX_AGE_SECONDS, findings, overall
from clusterlink_engine.lifecycle.status.affected_groups import AffectedGroup
from clusterlink_engine.model.acls import Acl, denial
from clusterlink_engine.model.lag import TopicLag
from clusterlink_engine.model.links import Direction, Link, LinkMode, RemoteCluster
from clusterlink_engine.model.mirrors import MirrorTopic, Phase

_LINK = Link(
    name="dr", link_id="1", producer_id=1, mode=LinkMode.BIDIRECTIONAL, remote=RemoteCluster(bootstrap_servers=("a:1",))
)
_LAG = TopicLag(records=5, partitions=1, unknown_partitions=0, heard_at=1, milliseconds=2000)
_CLUSTER = ClusterFacts(Known(frozenset()), Known(Acls(True)), Known(frozenset()), Known({"orders": 3}))


def _topic(name="orders", lag=_LAG, **fields):
    fields = {"source_topic": name, "phase": Phase.ACTIVE, **fields}
    return Topic(
        MirrorTopic(name=name, link="dr", source_topic_id="1", partition_count=1, replication_factor=3, **fields), lag
    )


def _groups(*groups, gap=""):
    return Known(SourceGroups(frozenset({"orders"}), groups, gap))


_READY = Facts(_LINK, [_topic()], source_groups=_groups(), source=_CLUSTER, local=_CLUSTER, failback_needs=Known([]))


def _not_ready(limits=None, **changes):
    found = findings(replace(_READY, **changes), limits or Limits())
    return {one.code: one.status.name for one in found if one.status is not Status.READY}


def _acl(name, pattern="LITERAL", kind="TOPIC", **fields):
    fields = {"principal": "User:app", "host": "*", "operation": "READ", "permission_type": "ALLOW", **fields}
    return Acl(resource_type=kind, resource_name=name, pattern_type=pattern, **fields)


def _with_acls(*acls):
    return replace(_CLUSTER, acls=Known(Acls(True, frozenset(acls))))


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, {}),
        ({"topics": []}, {"MIRROR_TOPICS": "NOT_READY"}),
        ({"limits": Limits(1999)}, {"LAG": "NOT_READY"}),
        ({"limits": Limits(2000, 5)}, {}),
        ({"limits": Limits(records=0)}, {"LAG": "NOT_READY"}),
        ({"topics": [_topic(lag=_LAG._replace(unknown_partitions=1))]}, {"LAG": "UNKNOWN"}),
        ({"topics": [_topic(phase=Phase.SEEDING, automatic=True)]}, {"INCOMPLETE_TOPICS": "NOT_READY"}),
        ({"topics": [_topic()._replace(has_failed=True)]}, {"FAILED_TOPICS": "NOT_READY"}),
        ({"topics": [_topic(direction=Direction.LOCAL_TO_REMOTE)]}, {"REVERSED_TOPICS": "WARNING"}),
        ({"link": _LINK.model_copy(update={"paused": True})}, {"PAUSED_TOPICS": "NOT_READY"}),
        ({"stopped": ["old"]}, {"STOPPED_TOPICS": "WARNING"}),
        ({"local": replace(_CLUSTER, replicas=Known({"orders": 1}))}, {"REPLICAS": "WARNING"}),
        ({"local": replace(_CLUSTER, replicas=Known({}))}, {"REPLICAS": "UNKNOWN"}),
        ({"copied_groups": [AffectedGroup("g", True, 1, 1.0, True)]}, {"GROUP_OFFSETS": "NOT_READY"}),
        ({"source_groups": _groups(SourceGroup("g", frozenset({"orders"}), True))}, {"UNSYNCED_GROUPS": "NOT_READY"}),
        ({"source_groups": _groups(SourceGroup("g", frozenset({"other"}), True))}, {}),
        ({"source_groups": _groups(gap="No permission.")}, {"UNSYNCED_GROUPS": "UNKNOWN"}),
        ({"source": replace(_CLUSTER, users=Known(frozenset({("x", "SCRAM")})))}, {"USERS": "WARNING"}),
        ({"source": replace(_CLUSTER, users=Known(frozenset(), 60, "Down."))}, {}),
        ({"source": replace(_CLUSTER, users=Known(frozenset(), MAX_AGE_SECONDS + 1, "Down."))}, {"USERS": "UNKNOWN"}),
        ({"source": _with_acls(_acl("ord", "PREFIXED"))}, {"ACLS": "NOT_READY"}),
        ({"source": _with_acls(_acl("other"), denial("orders"))}, {}),
        ({"source": _with_acls(_acl("orders")), "local": _with_acls(_acl("o", "PREFIXED", operation="ALL"))}, {}),
        (
            {"source": _with_acls(_acl("orders"), _acl("g", kind="GROUP")), "local": _with_acls(_acl("orders"))},
            {"ACLS": "NOT_READY"},
        ),
        ({"local": replace(_CLUSTER, acls=Known(Acls(False)))}, {"ACLS": "WARNING"}),
        ({"failback_needs": Known(["ALTER on the cluster"])}, {"FAILBACK": "WARNING"}),
    ],
)
def test_each_condition_has_its_finding_and_no_other(changes, expected):
    assert _not_ready(**changes) == expected


@pytest.mark.parametrize(
    ("name", "is_unwise"), [("a.heartbeats", True), ("_confluent-metrics", True), ("_schemas", False)]
)
def test_topics_of_tools_are_unwise_to_mirror(name, is_unwise):
    assert ("UNWISE_TOPICS" in _not_ready(topics=[_topic(name)])) == is_unwise


def test_acls_are_compared_by_the_prefixed_names():
    changes = {"topics": [_topic("eu.orders", source_topic="orders")], "source": _with_acls(_acl("orders"))}
    assert "ACLS" in _not_ready(**changes, local=_with_acls(_acl("orders")))
    assert "ACLS" not in _not_ready(**changes, local=_with_acls(_acl("eu.orders")))


def test_the_worst_finding_that_is_not_ignored_decides():
    found = findings(replace(_READY, topics=[_topic("-x", paused=True)]), Limits())
    assert found[0].command == "clusterlink mirror resume -- -x"
    assert (overall(found), overall(found, ["PAUSED_TOPICS"])) == (Status.NOT_READY, Status.UNKNOWN)
