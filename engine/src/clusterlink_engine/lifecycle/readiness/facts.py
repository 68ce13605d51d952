"""What the rules of readiness know, and what they find. Pure."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import IntEnum, StrEnum
from typing import Generic, NamedTuple, TypeVar

from clusterlink_engine.lifecycle.status.affected_groups import AffectedGroup
from clusterlink_engine.model.acls import Acl
from clusterlink_engine.model.lag import TopicLag
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import MirrorTopic

Value = TypeVar("Value")

Pairs = frozenset[tuple[str, str]]


class Status(IntEnum):
    """Result of a check. A higher one is worse."""

    READY = 1
    WARNING = 2
    UNKNOWN = 3
    NOT_READY = 4


class Code(StrEnum):
    """Stable name of a check."""

    MIRROR_TOPICS = "MIRROR_TOPICS"
    SOURCE = "SOURCE"
    LAG = "LAG"
    FAILED_TOPICS = "FAILED_TOPICS"
    PAUSED_TOPICS = "PAUSED_TOPICS"
    INCOMPLETE_TOPICS = "INCOMPLETE_TOPICS"
    DEGRADED_TOPICS = "DEGRADED_TOPICS"
    STOPPED_TOPICS = "STOPPED_TOPICS"
    REVERSED_TOPICS = "REVERSED_TOPICS"
    UNWISE_TOPICS = "UNWISE_TOPICS"
    SYNC_ERRORS = "SYNC_ERRORS"
    GROUP_OFFSETS = "GROUP_OFFSETS"
    UNSYNCED_GROUPS = "UNSYNCED_GROUPS"
    USERS = "USERS"
    ACLS = "ACLS"
    QUOTAS = "QUOTAS"
    REPLICAS = "REPLICAS"
    FAILBACK = "FAILBACK"


class Finding(NamedTuple):
    """Result of a check. See the message ReadinessFinding of the API."""

    code: Code
    status: Status
    text: str
    command: str = ""
    names: Sequence[str] = ()
    age: float = 0.0


class Limits(NamedTuple):
    """Largest lag that counts as ready. None means any number of records."""

    milliseconds: int = 60_000
    records: int | None = None


@dataclass(frozen=True, slots=True)
class Known(Generic[Value]):
    """Last result of a request to a cluster.

    Attributes:
        value: Last result. None if there has never been one.
        age: Its age in seconds.
        error: Why there is no newer result. Empty if it is current.
    """

    value: Value | None = None
    age: float = 0.0
    error: str = ""


class Acls(NamedTuple):
    """ACLs of a cluster."""

    has_authorizer: bool
    acls: frozenset[Acl] = frozenset()


class SourceGroup(NamedTuple):
    """Consumer group at the source, with the topics on which it has offsets."""

    name: str
    topics: frozenset[str]
    has_members: bool


class SourceGroups(NamedTuple):
    """Groups with offsets on some topics, and why others may be missing."""

    topics: frozenset[str]
    groups: Sequence[SourceGroup]
    gap: str = ""


@dataclass(frozen=True, slots=True)
class ClusterFacts:
    """What both clusters of a link are compared by. `replicas` has the replication factors by topic."""

    users: Known[Pairs] = field(default_factory=Known)
    acls: Known[Acls] = field(default_factory=Known)
    quotas: Known[Pairs] = field(default_factory=Known)
    replicas: Known[Mapping[str, int]] = field(default_factory=Known)


class Topic(NamedTuple):
    """Mirror topic with its current condition."""

    mirror: MirrorTopic
    lag: TopicLag
    has_failed: bool = False
    has_warnings: bool = False


@dataclass(frozen=True, slots=True)
class Facts:
    """Everything that the rules know about a link.

    Attributes:
        link: The link.
        topics: Mirror topics that would be failed over.
        stopped: Names of the other mirror topics, which are normal topics or are becoming such.
        source_error: Why the remote cluster cannot be used now. Empty if it can.
        sync_errors: Names of the sync tasks that have errors.
        copied_groups: Groups whose offsets were copied.
        source_groups: Groups at the source.
        source: Facts of the remote cluster.
        local: Facts of the local cluster.
        failback_needs: Permissions that a failback lacks.
    """

    link: Link
    topics: Sequence[Topic]
    stopped: Sequence[str] = ()
    source_error: str = ""
    sync_errors: Sequence[str] = ()
    copied_groups: Sequence[AffectedGroup] = ()
    source_groups: Known[SourceGroups] = field(default_factory=Known)
    source: ClusterFacts = field(default_factory=ClusterFacts)
    local: ClusterFacts = field(default_factory=ClusterFacts)
    failback_needs: Known[Sequence[str]] = field(default_factory=Known)
