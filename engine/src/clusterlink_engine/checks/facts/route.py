"""What is known about a route before a switchover. Pure."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from clusterlink_engine.admin.group_members import Group
from clusterlink_engine.base.errors import KafkaError, Side
from clusterlink_engine.base.printable import printable, quoted_name
from clusterlink_engine.checks.facts.known import Known
from clusterlink_engine.checks.facts.move import Pairs
from clusterlink_engine.model.gateway_reports import RouteClient
from clusterlink_engine.model.lag import TopicLag
from clusterlink_engine.model.producer_ids import is_through_gateway
from clusterlink_engine.model.route_rules import Versions
from clusterlink_engine.model.route_tables import PartitionProducer, TransactionState
from clusterlink_engine.model.routes import Route, other_side
from clusterlink_engine.model.states import MirrorTopicState
from clusterlink_engine.replication.gap_strategy import fills_gaps
from clusterlink_engine.routes.groups import is_placeholder

RECENT_MS = 30_000
"""A partition remembers a producer for a day. After this time without a write, it counts as stopped."""


class RouteContact(NamedTuple):
    """Failures to read the clusters of a route.

    Attributes:
        route: The route.
        silent: Errors of the clusters that do not respond at all.
        error: Error while the clients were read. None if there was none.
    """

    route: Route
    silent: Mapping[Side, KafkaError]
    error: KafkaError | None = None


class TopicFacts(NamedTuple):
    """State and lag of a mirror topic."""

    state: MirrorTopicState
    lag: TopicLag
    range_warning: str = ""


@dataclass(frozen=True, slots=True)
class RouteSetup:
    """Gateways and mirror topics of a route.

    Attributes:
        route: The route.
        topics: Its mirror topics by name.
        silent: Gateways that do not report.
        overfull: Gateways that cannot list all their clients.
        target_problems: Why gateways cannot use the other cluster, by gateway.
        clients: Clients that the gateways have listed.
        before_ranges: Why consumers would move into or before a diverged range, as clauses.
    """

    route: Route
    topics: Mapping[str, TopicFacts]
    silent: Collection[str] = ()
    overfull: Collection[str] = ()
    target_problems: Mapping[str, str] = field(default_factory=dict)
    clients: Collection[RouteClient] = ()
    before_ranges: Collection[str] = ()

    @property
    def has_all_clients(self) -> bool:
        """Whether the reports are complete. Otherwise each client of a gateway would seem to go past the gateways."""
        return bool(self.route.gateways) and not self.silent and not self.overfull


class GatewayClients(NamedTuple):
    """Clients of the gateways, and the topics that move."""

    topics: Collection[str]
    clients: Collection[RouteClient]


class ClientSupport(NamedTuple):
    """What a cluster accepts of its clients.

    Attributes:
        versions: Lowest and highest version that all its brokers offer, by API key.
        users: Name and mechanism of its SCRAM users.
        has_consumer_protocol: Whether all its brokers accept groups of KIP-848. None if they were not asked.
    """

    versions: Versions
    users: Known[Pairs] = Known()
    has_consumer_protocol: bool | None = None


class Compatibility(NamedTuple):
    """Clients of the gateways, and what the clusters accept.

    Attributes:
        to: Cluster to which the clients move.
        active: What the cluster accepts that they leave.
        target: What the other one accepts.
        consumer_groups: Client ids of the members of each KIP-848 group that moves.
    """

    to: Side
    clients: Collection[RouteClient]
    active: ClientSupport
    target: ClientSupport
    consumer_groups: Mapping[str, Collection[str]]


@dataclass(frozen=True, slots=True)
class Usage:
    """Who uses the topics of a route on its active cluster.

    Attributes:
        now: Time in milliseconds since 1970.
        clients: Clients of the gateways.
        groups: All groups with members, except share groups and streams groups.
        producers: Producers of the topics, except the link.
        changed: Producer ids that have written between two looks. Their timestamps can be old.
        owners: Transactional ids by producer id.
    """

    now: int
    topics: frozenset[str]
    clients: Sequence[RouteClient] = ()
    groups: Mapping[str, Group] = field(default_factory=dict)
    producers: Sequence[PartitionProducer] = ()
    changed: frozenset[int] = frozenset()
    owners: Mapping[int, str] = field(default_factory=dict)

    @property
    def seen_groups(self) -> set[str]:
        """Groups that the gateways have seen."""
        return {group for client in self.clients for group in client.groups}

    @property
    def seen_ids(self) -> set[str]:
        """Transactional ids that the gateways have seen."""
        return {name for client in self.clients for name in client.transactional_ids}


@dataclass(frozen=True, slots=True)
class RouteClients:
    """What both clusters say about the clients of a route.

    Attributes:
        moving_groups: Groups whose offsets and members move.
        other_groups: Type of each share group and streams group that has members and uses the topics.
        target_groups: Moving groups with members on the target.
        transactions: Transactional ids that move.
        target_transactions: Their states on the target.
        denied: Permissions that the engine lacks, each as words for a user.
    """

    route: Route
    max_pause_ms: int
    usage: Usage
    moving_groups: Collection[str] = ()
    other_groups: Mapping[str, str] = field(default_factory=dict)
    target_groups: Mapping[str, Group] = field(default_factory=dict)
    transactions: Mapping[str, TransactionState] = field(default_factory=dict)
    target_transactions: Mapping[str, TransactionState] = field(default_factory=dict)
    denied: Sequence[str] = ()

    @property
    def target(self) -> Side:
        """Cluster to which the clients move."""
        return other_side(self.route.active)


def client_name(client_id: str, host: str) -> str:
    """Return the words for a client in a finding, after "client"."""
    return f"{quoted_name(client_id)} at {printable(host)}"


def past_gateways(usage: Usage) -> list[RouteClient]:
    """Return the group members and the recent producers that use the topics without a gateway.

    A member that was killed is listed until its session ends. Brokers do not remember producers without idempotence.
    """
    found = []
    members, groups = {member for client in usage.clients for member in client.member_ids}, usage.seen_groups
    for name, group in sorted(usage.groups.items()):
        if name not in groups and not any(member.topics & usage.topics for member in group.members):
            continue
        found += [
            RouteClient(
                member.client_id,
                member.host,
                read_topics=tuple(sorted(member.topics & usage.topics)),
                groups=(name,),
                member_ids=(member.member_id,),
            )
            for member in group.members
            if member.member_id not in members and not member.has_left and not is_placeholder(member)
        ]
    written: dict[int, set[str]] = {}
    for producer in unseen_producers(usage):
        if producer.producer_id in usage.changed or abs(usage.now - producer.last_timestamp) < RECENT_MS:
            written.setdefault(producer.producer_id, set()).add(producer.topic)
    return found + [
        RouteClient(
            written_topics=tuple(sorted(topics)),
            transactional_ids=(usage.owners[producer_id],) if producer_id in usage.owners else (),
            producer_ids=(producer_id,),
        )
        for producer_id, topics in sorted(written.items())
    ]


def unseen_producers(usage: Usage) -> list[PartitionProducer]:
    """Return the producers that are not known to belong to a gateway or to an engine. Most of them have stopped."""
    seen = usage.seen_ids
    known = {producer_id for producer_id, name in usage.owners.items() if name in seen or fills_gaps(name)}
    return [
        producer
        for producer in usage.producers
        if not is_through_gateway(producer.producer_id)
        and producer.producer_id not in known
        # An id with only markers and without an owner is that of another link, which has filled gaps.
        and (producer.last_sequence >= 0 or producer.producer_id in usage.owners)
    ]
