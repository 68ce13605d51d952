"""Table of the permissions that a link needs: cluster, resource, operation and purpose. Pure.

The table contains the weakest sufficient operations. Kafka's authorizer also accepts READ, WRITE,
DELETE and ALTER for DESCRIBE, and ALTER_CONFIGS for DESCRIBE_CONFIGS. A producer id without a
transactional id requires WRITE on any topic (KIP-679).
"""

from dataclasses import dataclass
from enum import StrEnum

from clusterlink_engine.checks.finding import Requirement
from clusterlink_engine.errors import Side
from clusterlink_engine.model.acls import AclOperation, AclResourceType
from clusterlink_engine.model.links import Link, LinkMode

AUTHENTICATION = "authentication"
"""Name of the requirement that a cluster accepts the credentials."""

WITHOUT_MARKERS = (
    "gaps are filled by empty transactions, so a restart of a broker or a leader change can make partitions of "
    "transactional and compacted topics FAILED until they are rebuilt"
)
"""Consequence for an engine that does not write markers itself."""


class Feature(StrEnum):
    """Feature that needs a permission, as users see it."""

    STATE = "the engine's state"
    EVENTS = "the history"
    WORK = "several engine processes"
    RECORDS = "mirroring"
    MARKERS = "gaps filled by markers"
    TRANSACTIONS = "the state, and gaps filled by transactions"
    OFFSETS = "consumer offset sync"
    ACLS = "ACL sync"
    FAILBACK = "reverse and restore"
    SWITCHOVER = "a switchover"

    def is_used_by(self, link: Link, *, has_route: bool = False) -> bool:
        """Return whether a link with this configuration uses the feature."""
        if self is Feature.SWITCHOVER:
            return has_route
        if self is Feature.OFFSETS:
            return link.consumer_offset_sync.enable
        if self is Feature.ACLS:
            return link.acl_sync.enable
        if self is Feature.FAILBACK:
            return link.mode is LinkMode.BIDIRECTIONAL
        return True


class Scope(StrEnum):
    """Resources that a permission applies to, as users see them."""

    STATE_TOPIC = "the state topic"
    EVENTS_TOPIC = "the events topic"
    SOURCE_TOPICS = "source topics"
    MIRROR_TOPICS = "mirror topics"
    ENGINE_GROUP = "the engine's group"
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
        if self in (Scope.ENGINE_GROUP, Scope.SYNCED_GROUPS, Scope.KEPT_GROUPS, Scope.CLIENT_GROUPS):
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


def _on(
    side: Side, scope: Scope, feature: Feature, *operations: tuple[AclOperation, str], has_substitute: bool = False
) -> tuple[Permission, ...]:
    return tuple(Permission(side, scope, operation, feature, why, has_substitute) for operation, why in operations)


# Permissions for writing mirror topics. READ has separate rows on the local cluster, and sources
# need it anyway.
_WRITING = (
    (AclOperation.CREATE, ""),
    (AclOperation.WRITE, ""),
    (AclOperation.DELETE, "the log start follows the source"),
    (AclOperation.ALTER, "to add partitions"),
    (AclOperation.ALTER_CONFIGS, ""),
)

# When a topic becomes a mirror, the end of an open transaction would still be written to it.
_OPEN_TRANSACTIONS = (AclOperation.DESCRIBE, "without it a reverse or restore needs --ignore-transactions")


def _for_switchover(side: Side) -> tuple[Permission, ...]:
    """Return what a switchover needs beyond a reverse. It is the same on both clusters, because of the failback."""
    feature = Feature.SWITCHOVER
    return (
        *_on(side, Scope.CLIENT_GROUPS, feature, (AclOperation.READ, "to move their offsets and members")),
        *_on(side, Scope.CLIENT_TRANSACTIONS, feature, (AclOperation.WRITE, "to move their producers")),
        *_on(side, Scope.ALL_TRANSACTIONS, feature, (AclOperation.DESCRIBE, "to find open transactions")),
        *_on(
            side,
            Scope.CLUSTER,
            feature,
            (AclOperation.DESCRIBE, "without it, SCRAM users and ACLs are not compared"),
            (AclOperation.DESCRIBE_CONFIGS, "without it, quotas are not compared"),
            has_substitute=True,
        ),
    )


RIGHTS: tuple[Permission, ...] = (
    *_on(
        Side.LOCAL,
        Scope.STATE_TOPIC,
        Feature.STATE,
        (AclOperation.CREATE, "to create it, and to re-create it if it was deleted"),
        (AclOperation.READ, ""),
        (AclOperation.WRITE, ""),
        (AclOperation.DESCRIBE_CONFIGS, "to find out which settings the cluster supports"),
    ),
    *_on(
        Side.LOCAL,
        Scope.EVENTS_TOPIC,
        Feature.EVENTS,
        (AclOperation.CREATE, "to create it"),
        (AclOperation.READ, ""),
        (AclOperation.WRITE, "without it, the last events are kept only in memory"),
        (AclOperation.ALTER_CONFIGS, "to apply a changed `events.retention_ms`"),
        has_substitute=True,
    ),
    *_on(Side.LOCAL, Scope.ENGINE_GROUP, Feature.WORK, (AclOperation.READ, "to coordinate the engine processes")),
    *_on(Side.LOCAL, Scope.ENGINE_TRANSACTIONS, Feature.TRANSACTIONS, (AclOperation.WRITE, "")),
    *_on(
        Side.LOCAL,
        Scope.MIRROR_TOPICS,
        Feature.RECORDS,
        (AclOperation.READ, "to read the producer state of partitions"),
        *_WRITING,
    ),
    *_on(
        Side.LOCAL,
        Scope.CLUSTER,
        Feature.MARKERS,
        (AclOperation.ALTER, f"without it, {WITHOUT_MARKERS}"),
        has_substitute=True,
    ),
    *_on(Side.LOCAL, Scope.SYNCED_GROUPS, Feature.OFFSETS, (AclOperation.READ, "")),
    *_on(Side.LOCAL, Scope.CLUSTER, Feature.ACLS, (AclOperation.ALTER, "")),
    *_on(
        Side.REMOTE,
        Scope.SOURCE_TOPICS,
        Feature.RECORDS,
        (AclOperation.READ, ""),
        (AclOperation.DESCRIBE_CONFIGS, ""),
    ),
    *_on(Side.REMOTE, Scope.SYNCED_GROUPS, Feature.OFFSETS, (AclOperation.DESCRIBE, "")),
    *_on(Side.REMOTE, Scope.CLUSTER, Feature.ACLS, (AclOperation.DESCRIBE, "")),
    *_on(Side.REMOTE, Scope.SOURCE_TOPICS, Feature.FAILBACK, *_WRITING),
    *_on(Side.REMOTE, Scope.CLUSTER, Feature.FAILBACK, (AclOperation.ALTER, "gaps can only be filled by markers")),
    *_on(Side.REMOTE, Scope.KEPT_GROUPS, Feature.FAILBACK, (AclOperation.READ, "to preserve their offsets")),
    *_on(Side.REMOTE, Scope.ALL_TRANSACTIONS, Feature.FAILBACK, _OPEN_TRANSACTIONS, has_substitute=True),
    *_on(Side.LOCAL, Scope.ALL_TRANSACTIONS, Feature.FAILBACK, _OPEN_TRANSACTIONS, has_substitute=True),
    *_for_switchover(Side.REMOTE),
    *_for_switchover(Side.LOCAL),
)


def needed(link: Link, *, has_route: bool = False) -> tuple[Permission, ...]:
    """Return the permissions that a link with this configuration needs."""
    return tuple(right for right in RIGHTS if right.feature.is_used_by(link, has_route=has_route))
