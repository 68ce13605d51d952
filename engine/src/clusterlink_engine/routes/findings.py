"""Decide what is in the way of a switchover, from facts that `checks` has gathered. No I/O.

A finding refuses if a client cannot be moved exactly. It asks if the user can know better, or can accept the result.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from clusterlink_engine.admin.consumer_groups import PROTOCOL_TYPE
from clusterlink_engine.admin.group_members import Group
from clusterlink_engine.errors import KafkaError, Side, is_retriable
from clusterlink_engine.model import route_tables
from clusterlink_engine.model.acls import Acl, denial
from clusterlink_engine.model.gateway_reports import RouteClient
from clusterlink_engine.model.lag import TopicLag
from clusterlink_engine.model.names import OFFSETS_TOPIC
from clusterlink_engine.model.producer_ids import is_through_gateway
from clusterlink_engine.model.route_tables import PartitionProducer, TransactionState
from clusterlink_engine.model.routes import PreparedId, Route, other_side
from clusterlink_engine.model.states import MirrorTopicState
from clusterlink_engine.printable import command_line, counted, duration, printable, quoted_name, some_of
from clusterlink_engine.replication.gap_strategy import fills_gaps
from clusterlink_engine.routes.groups import is_seat

# A partition remembers a producer for a day. After this time without a write, it counts as stopped.
_RECENT_MS = 30_000

_MAX_LAG_MS = 10_000
_MAX_OF_A_CODE = 20

# A DEGRADED mirror topic is copied like an ACTIVE one.
_MIRRORING = (MirrorTopicState.ACTIVE, MirrorTopicState.DEGRADED)


class Finding(NamedTuple):
    """Obstacle to a switchover.

    Attributes:
        code: Stable name of the rule.
        message: What is in the way, and what to do.
        refuses: Whether the switchover is refused. Otherwise the user is asked.
    """

    code: str
    message: str
    refuses: bool = True


class TopicFacts(NamedTuple):
    """State and lag of a mirror topic."""

    state: MirrorTopicState
    lag: TopicLag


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
class Access:
    """What a cluster has stored about its clients.

    Attributes:
        users: Name and mechanism of each SCRAM credential. None if unknown.
        acls: None if the cluster has no authorizer, or they are unknown.
        quotas: Entity and name of each quota. None if unknown.
        unreadable: Which of them the engine may not read.
    """

    users: frozenset[tuple[str, str]] | None = None
    acls: frozenset[Acl] | None = None
    quotas: frozenset[tuple[str, str]] | None = None
    unreadable: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Facts:
    """What both clusters say about the clients of a route.

    Attributes:
        moving_groups: Groups whose offsets and members move.
        other_groups: Type of each share group and streams group that has members and uses the topics.
        target_groups: Moving groups with members on the target.
        transactions: Transactional ids that move.
        target_transactions: Their states on the target.
        denied: Permissions that the engine lacks, each as words for a user.
        own_users: Users of the engine.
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
    old_access: Access = Access()
    target_access: Access = Access()
    own_users: frozenset[str] = frozenset()

    @property
    def target(self) -> Side:
        """Cluster to which the clients move."""
        return other_side(self.route.active)


def ordered(findings: Iterable[Finding]) -> list[Finding]:
    """Return findings with the refusals first, and with a limited number of each code."""
    by_kind: dict[tuple[bool, str], list[Finding]] = {}
    for finding in dict.fromkeys(findings):
        by_kind.setdefault((finding.refuses, finding.code), []).append(finding)
    result: list[Finding] = []
    for (refuses, code), some in sorted(by_kind.items(), key=lambda item: not item[0][0]):
        result += some[:_MAX_OF_A_CODE]
        if more := len(some[_MAX_OF_A_CODE:]):
            result.append(Finding(code, f"The check has {counted(more, 'more finding')} of this kind.", refuses))
    return result


def unreachable(route: Route, side: Side, reason: str) -> Finding:
    """Return the finding for a cluster that does not respond."""
    if side is not route.active:
        return Finding(
            "TARGET_UNAVAILABLE", f"The {side} cluster does not respond. {reason} Try again when it is back."
        )
    return Finding(
        "ACTIVE_CLUSTER_UNAVAILABLE",
        f"The {side} cluster, which the clients use, does not respond. {reason} A switchover needs both clusters. If "
        f"this one is lost, use `{command_line('mirror failover', link=route.link)}` with its topics, and give the "
        "clients the address of the other cluster.",
    )


def unchecked(error: KafkaError) -> Finding:
    """Return the finding for facts that could not be read."""
    advice = "Try again when all brokers respond." if is_retriable(error) else "Check the permissions of the engine."
    return Finding("CHECK_FAILED", f"The clients could not be checked. {error} {advice}")


def of_gateways(route: Route, silent: Collection[str], overfull: Collection[str]) -> Iterator[Finding]:
    """Yield the findings about the gateways of a route. Those in `overfull` cannot list all their clients."""
    if not route.gateways:
        yield Finding(
            "NO_GATEWAY",
            f'No gateway serves the route "{route.name}". Start one with '
            f"`{command_line('gateway serve', route=route.name)}`, and give the clients the address {route.advertise}.",
        )
    for name in silent:
        yield Finding(
            "GATEWAY_SILENT",
            f"The gateway {quoted_name(name)} does not report to the engine, so it cannot hold its clients. Restart it. If "
            "its process has certainly ended, name it as a dead gateway (--dead-gateway).",
        )
    for name in overfull:
        yield Finding(
            "TOO_MANY_CLIENTS",
            f"The gateway {quoted_name(name)} has more clients than it can list, so they cannot be checked. Start more "
            "gateways, or divide the clients among several routes.",
        )


def of_target(route: Route, problems: Mapping[str, str]) -> Iterator[Finding]:
    """Yield the findings about gateways whose clients could not work on the target. `problems` are by gateway."""
    side = other_side(route.active)
    for name, problem in problems.items():
        yield Finding(
            "GATEWAY_CANNOT_USE_TARGET",
            f"The gateway {quoted_name(name)} cannot use the {side} cluster: {problem}. Correct the section {side}_cluster "
            "of its settings, the network, or the listener of the brokers.",
        )


def of_topics(route: Route, topics: Mapping[str, TopicFacts]) -> Iterator[Finding]:
    """Yield the findings about the mirror topics of a route."""
    if not topics:
        yield Finding("NO_TOPICS", f'The link "{route.link}" has no mirror topics for the route. Create them first.')
    for name in sorted(set(route.topics) - topics.keys()):
        yield Finding("TOPIC_NOT_ACTIVE", f'"{name}" is not a mirror topic. Create it, or remove it from the route.')
    for name, (state, lag) in topics.items():
        if state not in _MIRRORING:
            yield Finding(
                "TOPIC_NOT_ACTIVE",
                f'The mirror topic "{name}" is {state}. Try again when it is ACTIVE, or remove it from the route.',
            )
        elif lag.records and lag.milliseconds > _MAX_LAG_MS:
            yield Finding(
                "TOPIC_LAGS",
                f'The mirror topic "{name}" is behind by {counted(lag.records, "record")} and '
                f"{duration(lag.milliseconds / 1000)}. Try again when it has caught up.",
            )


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
            if member.member_id not in members and not member.has_left and not is_seat(member)
        ]
    written: dict[int, set[str]] = {}
    for one in unseen_producers(usage):
        if one.producer_id in usage.changed or abs(usage.now - one.last_timestamp) < _RECENT_MS:
            written.setdefault(one.producer_id, set()).add(one.topic)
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
        one
        for one in usage.producers
        if not is_through_gateway(one.producer_id)
        and one.producer_id not in known
        # An id with only markers and without an owner is that of another link, which has filled gaps.
        and (one.last_sequence >= 0 or one.producer_id in usage.owners)
    ]


def of_clients(facts: Facts) -> Iterator[Finding]:
    """Yield the findings about the clients of a route."""
    for rule in (_past_gateways, _gateway_clients, _groups, _transactions, _tables, _permissions, _access):
        yield from rule(facts)


def _past_gateways(facts: Facts) -> Iterator[Finding]:
    advice = f"Give it the address {facts.route.advertise}, or stop it."
    for client in past_gateways(facts.usage):
        if client.groups:
            text = (
                f"The {_client(client.client_id, client.host)} is a member of the group {quoted_name(client.groups[0])} "
                f"without a gateway. {advice} If it was killed, try again after its session.timeout.ms."
            )
        else:
            who = f"id {client.producer_ids[0]}"
            who = f"transactional id {quoted_name(client.transactional_ids[0])}" if client.transactional_ids else who
            text = (
                f"The producer with the {who} writes to {_names(client.written_topics)} without a gateway. {advice} If "
                f"it has stopped, try again {duration(_RECENT_MS / 1000)} after its last write."
            )
        yield Finding("CLIENT_PAST_GATEWAY", text)


def of_other_topics(moving: Collection[str], clients: Iterable[RouteClient]) -> Iterator[Finding]:
    """Yield the findings about clients of the gateways that use other topics than those that move."""
    for client in clients:
        yield from _outside(
            moving, _client(client.client_id, client.host), {*client.written_topics, *client.read_topics}
        )


def _gateway_clients(facts: Facts) -> Iterator[Finding]:
    yield from of_other_topics(facts.usage.topics, facts.usage.clients)
    for client in facts.usage.clients:
        who = _client(client.client_id, client.host)
        if client.uses_acks_zero:
            yield Finding(
                "ACKS_ZERO",
                f"The {who} writes with acks=0, so what it sends during the pause is lost without an error. Set acks=all.",
                refuses=False,
            )
        elif client.lacks_idempotence:
            yield Finding(
                "NO_IDEMPOTENCE",
                f"The {who} writes without idempotence, so a record that it sends again can be doubled or reordered. "
                "Set enable.idempotence=true.",
                refuses=False,
            )


def _outside(moving: Collection[str], who: str, topics: Iterable[str]) -> Iterator[Finding]:
    if outside := set(topics).difference(moving):
        yield Finding(
            "TOPIC_OUTSIDE_ROUTE",
            f"The {who} uses topics that do not move with the route: {_names(outside)}. Mirror them and add them to the "
            "route, because all topics of a client move together.",
        )


def _groups(facts: Facts) -> Iterator[Finding]:
    for name, kind in sorted(facts.other_groups.items()):
        yield Finding(
            "GROUP_NOT_MOVABLE",
            f"The {kind} group {quoted_name(name)} uses the topics, and such a group cannot be handed over. Stop its "
            "members for the switchover.",
        )
    for name in sorted(facts.usage.groups.keys() & set(facts.moving_groups)):
        group, who = facts.usage.groups[name], f"group {quoted_name(name)}"
        clients = _names({member.client_id for member in group.members})
        if group.protocol_type != PROTOCOL_TYPE:
            yield Finding(
                "GROUP_NOT_MOVABLE",
                f"The {who} of the clients {clients} has the protocol type {quoted_name(group.protocol_type)}, and only "
                "groups of consumers can be handed over. Stop its members for the switchover.",
            )
        elif group.uses_consumer_protocol and (classic := {one.client_id for one in group.members if one.is_classic}):
            yield Finding(
                "GROUP_NOT_MOVABLE",
                f"The {who} uses the protocol of KIP-848, but has classic members: {_names(classic)}. Give all its "
                "members the same group.protocol.",
            )
        yield from _outside(facts.usage.topics, who, (topic for member in group.members for topic in member.topics))
    for name, group in sorted(facts.target_groups.items()):
        if others := sorted({_client(one.client_id, one.host) for one in group.members if not is_seat(one)}):
            yield Finding(
                "GROUP_ON_TARGET",
                f"The group {quoted_name(name)} has members on the {facts.target} cluster: {some_of(others)}. Stop them, or "
                "give them another group.id. If they were killed, try again after their session.timeout.ms.",
            )


def _transactions(facts: Facts) -> Iterator[Finding]:
    for name, state in sorted(facts.transactions.items()):
        who = f"transactional id {quoted_name(name)}"
        yield from _outside(facts.usage.topics, who, state.topics - {OFFSETS_TOPIC})  # Offsets move with their group.
        if name in facts.target_transactions and facts.target_transactions[name].is_open:
            yield Finding(
                "TRANSACTION_ON_TARGET",
                f"The {who} has an open transaction on the {facts.target} cluster, and a switchover would fence its "
                "producer there. Stop that producer, or give it another transactional.id.",
            )
        if state.is_open and state.started_at >= 0 and (age := facts.usage.now - state.started_at) > facts.max_pause_ms:
            yield Finding(
                "LONG_TRANSACTION",
                f"The {who} has had a transaction open for {duration(age / 1000)}. If it does not end within the maximum "
                "pause, the switchover is rolled back. Let its producer commit more often, or allow a longer pause. If "
                f"the producer has died, the transaction ends {duration(state.timeout_ms / 1000)} after its start.",
                refuses=False,
            )


def _tables(facts: Facts) -> Iterator[Finding]:
    # The target's ids are not known yet. The old ones have a similar length.
    prepared = {name: PreparedId(state.producer_id, state.epoch) for name, state in facts.transactions.items()}
    route, usage = facts.route, facts.usage
    tables = route_tables.next_tables(
        route.tables, usage.producers, facts.transactions, prepared, generation=route.generation, now=usage.now
    )
    if route_tables.is_too_large(tables):
        yield Finding("TOO_MANY_PRODUCERS", route_tables.size_problem(tables))


def _permissions(facts: Facts) -> Iterator[Finding]:
    for denied in facts.denied:
        yield Finding("PERMISSION_MISSING", f"The engine lacks {denied}. Add an ACL that allows it.")
    for side, access in ((facts.route.active, facts.old_access), (facts.target, facts.target_access)):
        if access.unreadable:
            yield Finding(
                "ACCESS_NOT_COMPARED",
                f"The engine may not read these on the {side} cluster: {', '.join(access.unreadable)}. Make sure that "
                "the clients can work on both clusters, or allow the engine DESCRIBE and DESCRIBE_CONFIGS on the cluster.",
                refuses=False,
            )


def _access(facts: Facts) -> Iterator[Finding]:
    old, target, lacks = facts.old_access, facts.target_access, f"The {facts.target} cluster lacks"
    acls = _acls_of_clients(facts)
    if old.users is not None and target.users is not None:
        # Logins pass through the gateways unread, so only ACLs can tell that a user has nothing to do with the route.
        principals = {acl.principal for acl in acls}
        for user, mechanism in sorted(old.users - target.users):
            if user not in facts.own_users:
                yield Finding(
                    "USER_MISSING",
                    f"{lacks} the {mechanism} user {quoted_name(user)}, so its clients could not log in. Create it there "
                    "with the same password.",
                    refuses=old.acls is None or not principals.isdisjoint({f"User:{user}", "User:*"}),
                )
    if target.acls is not None and (missing := [acl for acl in acls if not _is_among(acl, target.acls)]):
        text = f"{lacks} these ACLs: {printable(some_of(missing), 1000)}. Create them, or enable the link's ACL sync."
        yield Finding("ACLS_MISSING", text, refuses=False)
    if old.quotas is not None and target.quotas is not None:
        own = {f"user={user}" for user in facts.own_users}
        if quotas := [f"{key} of {who}" for who, key in old.quotas - target.quotas if own.isdisjoint(who.split(","))]:
            text = f"{lacks} these quotas: {_names(quotas)}. Create them, because no link copies quotas."
            yield Finding("QUOTAS_MISSING", text, refuses=False)


def _acls_of_clients(facts: Facts) -> list[Acl]:
    """Return the ACLs of the old cluster that apply to the topics, groups and transactional ids of the route."""
    names = {"TOPIC": facts.usage.topics, "GROUP": facts.moving_groups, "TRANSACTIONAL_ID": facts.transactions.keys()}
    own = {f"User:{user}" for user in facts.own_users}

    def applies(acl: Acl) -> bool:
        some = names.get(acl.resource_type, ())
        if acl.pattern_type == "PREFIXED":
            return any(name.startswith(acl.resource_name) for name in some)
        return acl.resource_name in some or (acl.resource_name == "*" and bool(some))

    acls = (acl for acl in facts.old_access.acls or () if acl.principal not in own and applies(acl))
    return sorted((acl for acl in acls if acl != denial(acl.resource_name)), key=Acl.key)


def _is_among(acl: Acl, others: Collection[Acl]) -> bool:
    return acl in others or any(
        other.principal in (acl.principal, "User:*")
        and other.permission_type == acl.permission_type
        and other.operation in (acl.operation, "ALL")
        and other.host in (acl.host, "*")
        and other.encloses(acl)
        for other in others
    )


def _client(client_id: str, host: str) -> str:
    return f"client {quoted_name(client_id)} at {printable(host)}"


def _names(names: Iterable[str]) -> str:
    return some_of([quoted_name(name) for name in sorted(names)])
