"""Table of the permissions that a link needs: cluster, resource, operation and purpose. Pure.

The table contains the weakest sufficient operations. Kafka's authorizer also accepts READ, WRITE,
DELETE and ALTER for DESCRIBE, and ALTER_CONFIGS for DESCRIBE_CONFIGS. A producer id without a
transactional id requires WRITE on any topic (KIP-679).
"""

from dataclasses import dataclass, replace
from enum import StrEnum

from clusterlink_engine.base.errors import Side
from clusterlink_engine.checks.finding import Requirement
from clusterlink_engine.model.acls import AclOperation, AclResourceType
from clusterlink_engine.model.links import Link, LinkMode

AUTHENTICATION = "authentication"
"""Name of the requirement that a cluster accepts the credentials."""

WITHOUT_MARKERS = (
    "gaps are filled by empty transactions, so a restart of a broker or a leader change can make partitions of "
    "transactional and compacted topics FAILED until they are repaired"
)
"""Consequence for an engine that does not write markers itself."""


class Feature(StrEnum):
    """Feature that needs a permission, as users see it."""

    STATE = "the engine's state"
    EVENTS = "the history"
    SET_ASIDE = "setting records aside"
    WORK = "several engine processes"
    RECORDS = "mirroring"
    MARKERS = "gaps filled by markers"
    TRANSACTIONS = "the state, and gaps filled by transactions"
    OFFSETS = "consumer offset sync"
    TWO_SITES = "groups at two active sites"
    ACLS = "ACL sync"
    FAILBACK = "reverse and restore"
    SWITCHOVER = "a switchover"

    def is_used_by(self, link: Link, *, has_route: bool = False) -> bool:
        """Return whether a link with this configuration uses the feature."""
        if self is Feature.SWITCHOVER:
            return has_route
        if self is Feature.OFFSETS:
            return link.consumer_offset_sync.enable
        if self is Feature.TWO_SITES:
            sync = link.consumer_offset_sync
            return sync.enable and any(entry.remote_prefix for entry in sync.group_filters)
        if self is Feature.ACLS:
            return link.acl_sync.enable
        if self is Feature.FAILBACK:
            return link.mode is LinkMode.BIDIRECTIONAL
        return True


class Scope(StrEnum):
    """Resources that a permission applies to, as users see them."""

    STATE_TOPIC = "the state topic"
    EVENTS_TOPIC = "the events topic"
    SET_ASIDE_TOPIC = "the set-aside topic"
    SOURCE_TOPICS = "source topics"
    MIRROR_TOPICS = "mirror topics"
    ENGINE_GROUP = "the engine's group"
    ORIGINALS = "topics that the other site mirrors"
    REMOTE_MIRRORS = "mirrors of local topics"
    NOTES = "the engine's notes, in groups named clusterlink-*"
    ENGINE_TRANSACTIONS = "the engine's transactional ids"
    ALL_TRANSACTIONS = "all transactional ids"
    SYNCED_GROUPS = "synced groups"
    KEPT_GROUPS = "groups of the source topics"
    CLIENT_GROUPS = "groups of a route's clients"
    CLIENT_TRANSACTIONS = "transactional ids of a route's clients"
    CLUSTER = "the cluster"

    @property
    def resource_type(self) -> AclResourceType:
        """Resource type in ACLs."""
        if self in (Scope.ENGINE_GROUP, Scope.NOTES, Scope.SYNCED_GROUPS, Scope.KEPT_GROUPS, Scope.CLIENT_GROUPS):
            return AclResourceType.GROUP
        if self in (Scope.ENGINE_TRANSACTIONS, Scope.ALL_TRANSACTIONS, Scope.CLIENT_TRANSACTIONS):
            return AclResourceType.TRANSACTIONAL_ID
        return AclResourceType.CLUSTER if self is Scope.CLUSTER else AclResourceType.TOPIC


@dataclass(frozen=True, slots=True)
class Permission:
    """Permission that the engine needs.

    Attributes:
        side: Cluster that grants it: to the engine's user on the local cluster, to the link's user
            on the remote one.
        scope: Resources.
        operation: Kafka operation.
        feature: Feature that needs the permission.
        why: Explanation for users. Empty if it is obvious.
        has_substitute: Whether the feature works in another way without the permission.
    """

    side: Side
    scope: Scope
    operation: AclOperation
    feature: Feature
    why: str = ""
    has_substitute: bool = False

    @property
    def requirement(self) -> Requirement:
        """The permission as a requirement of a link."""
        return Requirement(f"{self.operation.name} on {self.scope}", self.side, self.feature)

    @property
    def is_for_creation(self) -> bool:
        """Whether the permission is only needed until the topic exists."""
        return self.operation is AclOperation.CREATE


def _on(side: Side, scope: Scope, feature: Feature, **why: str) -> list[Permission]:
    """Return permissions on the same resources. Each keyword is an operation, and its value the explanation."""
    return [Permission(side, scope, AclOperation[operation], feature, text) for operation, text in why.items()]


def _optional(side: Side, scope: Scope, feature: Feature, **why: str) -> list[Permission]:
    return [replace(permission, has_substitute=True) for permission in _on(side, scope, feature, **why)]


def _for_writing(side: Side, scope: Scope, feature: Feature) -> list[Permission]:
    """Return what writing to mirror topics needs. READ has a row of its own, and sources need it anyway."""
    start = "the log start follows the source"
    return _on(side, scope, feature, CREATE="", WRITE="", DELETE=start, ALTER="to add partitions", ALTER_CONFIGS="")


def _for_switchover(side: Side) -> tuple[Permission, ...]:
    """Return what a switchover needs beyond a reverse. It is the same on both clusters, because of the failback."""
    feature = Feature.SWITCHOVER
    return (
        *_on(side, Scope.CLIENT_GROUPS, feature, READ="to move their offsets and members"),
        *_on(side, Scope.CLIENT_TRANSACTIONS, feature, WRITE="to move their producers"),
        *_on(side, Scope.ALL_TRANSACTIONS, feature, DESCRIBE="to find open transactions"),
        *_optional(side, Scope.CLUSTER, feature, DESCRIBE="without it, SCRAM users and ACLs are not compared"),
        *_optional(side, Scope.CLUSTER, feature, DESCRIBE_CONFIGS="without it, quotas are not compared"),
    )


_LOCAL, _REMOTE = Side.LOCAL, Side.REMOTE

# When a topic becomes a mirror, the end of an open transaction would still be written to it.
_OPEN_TRANSACTIONS = "without it a reverse or restore needs --ignore-transactions"

_REMOTE_WITHOUT_MARKERS = f"without it, WRITE on the transactional ids clusterlink-* is needed, and {WITHOUT_MARKERS}"

RIGHTS: tuple[Permission, ...] = (
    *_on(_LOCAL, Scope.STATE_TOPIC, Feature.STATE, CREATE="to create it, and to re-create it if it was deleted"),
    *_on(_LOCAL, Scope.STATE_TOPIC, Feature.STATE, READ="", WRITE=""),
    *_on(_LOCAL, Scope.STATE_TOPIC, Feature.STATE, DESCRIBE_CONFIGS="to find out which settings the cluster supports"),
    *_optional(_LOCAL, Scope.EVENTS_TOPIC, Feature.EVENTS, CREATE="to create it", READ=""),
    *_optional(_LOCAL, Scope.EVENTS_TOPIC, Feature.EVENTS, WRITE="without it, the last events are kept only in memory"),
    *_optional(_LOCAL, Scope.EVENTS_TOPIC, Feature.EVENTS, ALTER_CONFIGS="to apply a changed `events.retention_ms`"),
    *_optional(
        _LOCAL,
        Scope.SET_ASIDE_TOPIC,
        Feature.SET_ASIDE,
        CREATE="to create it",
        READ="",
        WRITE="without it, a command that would delete the last copy of a record needs `--discard`",
        ALTER_CONFIGS="to take a time limit off it",
        DELETE="to free the disk space of dropped sets",
    ),
    *_on(_LOCAL, Scope.ENGINE_GROUP, Feature.WORK, READ="to coordinate the engine processes"),
    *_on(_LOCAL, Scope.ENGINE_TRANSACTIONS, Feature.TRANSACTIONS, WRITE=""),
    *_on(_LOCAL, Scope.MIRROR_TOPICS, Feature.RECORDS, READ="to read the producer state of partitions"),
    *_for_writing(_LOCAL, Scope.MIRROR_TOPICS, Feature.RECORDS),
    *_optional(_LOCAL, Scope.CLUSTER, Feature.MARKERS, ALTER=f"without it, {WITHOUT_MARKERS}"),
    *_on(_LOCAL, Scope.SYNCED_GROUPS, Feature.OFFSETS, READ=""),
    *_on(_LOCAL, Scope.ORIGINALS, Feature.TWO_SITES, READ="to commit the offsets that return"),
    *_on(_LOCAL, Scope.NOTES, Feature.TWO_SITES, READ=""),
    *_on(_REMOTE, Scope.REMOTE_MIRRORS, Feature.TWO_SITES, DESCRIBE="to see the offsets that return"),
    *_on(_REMOTE, Scope.NOTES, Feature.TWO_SITES, DESCRIBE=""),
    *_on(_LOCAL, Scope.CLUSTER, Feature.ACLS, ALTER=""),
    *_on(_REMOTE, Scope.SOURCE_TOPICS, Feature.RECORDS, READ="", DESCRIBE_CONFIGS=""),
    *_on(_REMOTE, Scope.SYNCED_GROUPS, Feature.OFFSETS, DESCRIBE=""),
    *_on(_REMOTE, Scope.CLUSTER, Feature.ACLS, DESCRIBE=""),
    *_for_writing(_REMOTE, Scope.SOURCE_TOPICS, Feature.FAILBACK),
    *_optional(_REMOTE, Scope.CLUSTER, Feature.FAILBACK, ALTER=_REMOTE_WITHOUT_MARKERS),
    *_on(_REMOTE, Scope.KEPT_GROUPS, Feature.FAILBACK, READ="to preserve their offsets"),
    *_optional(_REMOTE, Scope.NOTES, Feature.FAILBACK, READ="without it, a second standby can miss a failback"),
    *_optional(_REMOTE, Scope.ALL_TRANSACTIONS, Feature.FAILBACK, DESCRIBE=_OPEN_TRANSACTIONS),
    *_optional(_LOCAL, Scope.ALL_TRANSACTIONS, Feature.FAILBACK, DESCRIBE=_OPEN_TRANSACTIONS),
    *_for_switchover(_REMOTE),
    *_for_switchover(_LOCAL),
)


def needed(link: Link, *, has_route: bool = False) -> tuple[Permission, ...]:
    """Return the permissions that a link with this configuration needs."""
    return tuple(right for right in RIGHTS if right.feature.is_used_by(link, has_route=has_route))
