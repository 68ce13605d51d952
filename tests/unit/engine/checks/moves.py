"""Facts about a link that is ready for a failover, and ways to change them."""

from dataclasses import fields, replace

from clusterlink_engine.base.errors import Side
from clusterlink_engine.checks.facts.known import Known
from clusterlink_engine.checks.facts.move import (
    Acls,
    ClusterAccess,
    Coverage,
    Cutover,
    Failover,
    Markers,
    Principals,
    SourceGroups,
    SourceTopics,
    Topic,
)
from clusterlink_engine.checks.finding import one_for_each_code
from clusterlink_engine.checks.selection import judge
from clusterlink_engine.model.acls import Acl
from clusterlink_engine.model.lag import TopicLag
from clusterlink_engine.model.links import Link, LinkMode, RemoteCluster
from clusterlink_engine.model.mirrors import MirrorTopic, Phase

LINK = Link(
    name="dr", link_id="1", producer_id=1, mode=LinkMode.BIDIRECTIONAL, remote=RemoteCluster(bootstrap_servers=("a:1",))
)
LAG = TopicLag(records=5, partitions=1, unknown_partitions=0, heard_at=1, milliseconds=2000)
CLUSTER = ClusterAccess(Known(frozenset()), Known(Acls(True)), Known(frozenset()))


def topic(name="orders", lag=LAG, **changes):
    changes = {"source_topic": name, "phase": Phase.ACTIVE, **changes}
    mirror = MirrorTopic(name=name, link="dr", source_topic_id="1", partition_count=1, replication_factor=3, **changes)
    return Topic(mirror, lag)


def groups(*found, gap=None):
    return Known(SourceGroups(frozenset({"orders"}), found, gap))


def source_topics(*others, expected=(), passed_over=()):
    names = frozenset({"orders", *others, *expected, *passed_over})
    return Known(SourceTopics(names, frozenset(expected), frozenset(passed_over)))


def acl(name, pattern="LITERAL", kind="TOPIC", **changes):
    changes = {"principal": "User:app", "host": "*", "operation": "READ", "permission_type": "ALLOW", **changes}
    return Acl(resource_type=kind, resource_name=name, pattern_type=pattern, **changes)


def cluster(*acls, users=(), has_authorizer=True):
    scram = frozenset((name, "SCRAM-SHA-256") for name in users)
    return CLUSTER._replace(users=Known(scram), acls=Known(Acls(has_authorizer, frozenset(acls))))


def facts(*, listed=None, **changes):
    """Return the facts of readiness. Each change goes to all kinds that have such a field."""
    unused = set(changes)

    def changed(ready):
        own = changes.keys() & {field.name for field in fields(ready)}
        unused.difference_update(own)
        return replace(ready, **{name: changes[name] for name in own})

    failover = changed(Failover(LINK, [topic()], failback_needs=Known([])))
    mirrors = [found.mirror for found in failover.topics]
    names = {mirror.source_topic: mirror.name for mirror in mirrors}
    access = changed(Principals(Side.LOCAL, CLUSTER, CLUSTER, {"TOPIC": names}))
    coverage = Coverage(failover.link, Side.LOCAL, listed or source_topics(), set(names), failover.copied_groups)
    replicas = Known({"orders": 3})
    cutover = changed(Cutover(access, coverage, mirrors, groups(), replicas, replicas, Known(Markers())))
    assert not unused
    return failover, cutover, coverage, access


def readiness(**changes):
    """Return the findings by code."""
    return {finding.code: finding for finding in one_for_each_code(judge(*facts(**changes)))}
