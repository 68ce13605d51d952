"""What is known when applications move from the sources of a link to their mirrors. Pure."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import NamedTuple

from clusterlink_engine.base.errors import Side
from clusterlink_engine.checks.facts.known import Known
from clusterlink_engine.model.acls import Acl
from clusterlink_engine.model.affected_group import AffectedGroup
from clusterlink_engine.model.copy_cost import REPLICATED_GAPS
from clusterlink_engine.model.lag import TopicLag
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.protection import Protection
from clusterlink_engine.model.routes import Route, other_side

Pairs = frozenset[tuple[str, str]]

# Below this round trip, a process at the other site would gain little.
_NEARBY_SECONDS = 0.005


class Acls(NamedTuple):
    """ACLs of a cluster."""

    has_authorizer: bool
    acls: frozenset[Acl] = frozenset()


class Commits(NamedTuple):
    """Transactions of source topics, and the distance that each would have to cover after a failback.

    Attributes:
        round_trip: Seconds from the engine to the remote cluster and back.
        rates: Commits a second in the busiest partition, by source topic. Only busy topics are measured.
        may_chain: Whether writes to the remote cluster would be chained.
    """

    round_trip: float = 0.0
    rates: Mapping[str, float] = {}
    may_chain: bool = False

    @property
    def limit(self) -> float:
        """Commits a second that a partition can copy. Outside a chain, each takes two round trips."""
        if self.round_trip < _NEARBY_SECONDS:
            return inf
        return max(1 / (2 * self.round_trip), REPLICATED_GAPS if self.may_chain else 0)


class ClusterAccess(NamedTuple):
    """What a cluster has stored about its clients. See `admin.clients` for the pairs."""

    users: Known[Pairs] = Known()
    acls: Known[Acls] = Known()
    quotas: Known[Pairs] = Known()


@dataclass(frozen=True, slots=True)
class Principals:
    """Users, ACLs and quotas of both clusters.

    Attributes:
        to: Cluster to which the applications move.
        source: What the cluster has that they leave.
        target: What the other one has.
        names: Names on the target by name at the source, for each type of ACL resource whose names are known. Topics
            are always known. Only gateways know the groups and transactional ids.
        own_users: Users of the engine, which no application needs.
        group_prefix: Prefix that groups get on the target.
    """

    to: Side
    source: ClusterAccess
    target: ClusterAccess
    names: Mapping[str, Mapping[str, str]]
    own_users: Collection[str] = ()
    group_prefix: str = ""


class SourceTopics(NamedTuple):
    """Topics of the cluster that applications leave.

    Attributes:
        names: All of them.
        expected: Those for which the link creates mirror topics.
        passed_over: Those that the applications may need, but for which it creates none. They are mirror topics
            themselves, or the local cluster had them before it became active, or a failback has no filters.
        taken: Those for which the other cluster has a topic with the name that the mirror would get.
        copies: Those that are mirrors of topics of the other cluster.
    """

    names: frozenset[str] = frozenset()
    expected: frozenset[str] = frozenset()
    passed_over: frozenset[str] = frozenset()
    taken: frozenset[str] = frozenset()
    copies: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class Coverage:
    """What applications need of the source, and what has a copy.

    Attributes:
        link: The link.
        to: Cluster to which the applications move.
        topics: Topics of the other cluster.
        mirrored: Those of them that have a mirror topic on this link in any state, or a working one on another link.
        copied_groups: Groups whose offsets were copied.
    """

    link: Link
    to: Side
    topics: Known[SourceTopics]
    mirrored: Collection[str]
    copied_groups: Sequence[AffectedGroup] = ()

    @property
    def side(self) -> Side:
        """Cluster that the applications leave."""
        return other_side(self.to)


class SourceGroup(NamedTuple):
    """Consumer group at the source, with the topics on which it has offsets."""

    name: str
    topics: frozenset[str]
    has_members: bool


class SourceGroups(NamedTuple):
    """Groups with offsets.

    Attributes:
        topics: Topics that no group omits. Each group names only a few of its other topics.
        groups: The groups.
        gap: Why groups may be missing. None if the list is complete.
    """

    topics: frozenset[str]
    groups: Sequence[SourceGroup]
    gap: str | None = None


class Markers(NamedTuple):
    """Mirror topics with markers that no transaction of an application explains.

    Attributes:
        present: Those that have such markers now.
        unread: Those that have had some, and cannot be read now.
    """

    present: frozenset[str] = frozenset()
    unread: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class Cutover:
    """What matters if applications move without a gateway, which would know what they use.

    Attributes:
        access: Users, ACLs and quotas.
        coverage: Topics and copied groups.
        mirrors: Mirror topics to which the applications move.
        groups: Groups at the source.
        source_replicas: Replication factors by source topic.
        target_replicas: Replication factors by mirror topic.
        markers: Markers in the mirror topics.
    """

    access: Principals
    coverage: Coverage
    mirrors: Sequence[MirrorTopic]
    groups: Known[SourceGroups] = field(default_factory=Known)
    source_replicas: Known[Mapping[str, int]] = field(default_factory=Known)
    target_replicas: Known[Mapping[str, int]] = field(default_factory=Known)
    markers: Known[Markers] = field(default_factory=Known)


class Topic(NamedTuple):
    """Mirror topic with its current condition. For `is_catching_up`, see `PartitionStatus`."""

    mirror: MirrorTopic
    lag: TopicLag
    has_failed: bool = False
    has_warnings: bool = False
    is_catching_up: bool = False


class Schemas(NamedTuple):
    """Mirror topics whose schemas the other registry may lack, each with the reason in sentences.

    Attributes:
        link: Name of the link that copies the schemas.
        refused: Those with a schema that cannot be copied.
        unpolled: Those with records that are newer than the last complete poll.
        unselected: Those with a subject of their name that the filters leave out.
    """

    link: str
    refused: Mapping[str, str]
    unpolled: Mapping[str, str]
    unselected: Mapping[str, str]


class MaxLag(NamedTuple):
    """Largest lag that counts as ready. None means any number of records."""

    milliseconds: int = 60_000
    records: int | None = None


@dataclass(frozen=True, slots=True)
class Failover:
    """What matters if mirroring stops at once.

    Attributes:
        link: The link.
        topics: Mirror topics that would be failed over.
        max_lag: Largest lag that counts as ready.
        stopped: The other mirror topics, which are normal topics or are becoming such.
        source_error: Why the remote cluster cannot be used now. None if it can.
        sync_errors: Names of the sync tasks that have errors.
        copied_groups: Groups whose offsets were copied.
        failback_needs: Permissions that a failback lacks.
        routes: Routes of the link.
        protections: State of their acknowledgements, by name.
        cannot_set_aside: Why no record can be set aside, as a clause. Empty if no reason is known.
        commits: Last measurement of the transactions in the remote cluster.
        schemas: What the schema sync has not copied. None if the link has none.
        has_remote_site: Whether a process of the engine runs at the remote site.
    """

    link: Link
    topics: Sequence[Topic]
    max_lag: MaxLag = field(default_factory=MaxLag)
    stopped: Sequence[MirrorTopic] = ()
    source_error: str | None = None
    sync_errors: Sequence[str] = ()
    copied_groups: Sequence[AffectedGroup] = ()
    failback_needs: Known[Sequence[str]] = field(default_factory=Known)
    routes: Sequence[Route] = ()
    protections: Mapping[str, Protection] = field(default_factory=dict)
    commits: Commits = field(default_factory=Commits)
    schemas: Schemas | None = None
    has_remote_site: bool = False
    cannot_set_aside: str = ""
