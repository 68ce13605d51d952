"""Rules for the clients of a route.

A finding is an error if a client could not go on after the switchover, and a warning if the user can accept the result.
"""

from collections.abc import Collection, Iterable, Iterator

from clusterlink_engine.admin.consumer_groups import PROTOCOL_TYPE
from clusterlink_engine.base.printable import duration, quoted_name, some_of
from clusterlink_engine.checks.facts.route import (
    RECENT_MS,
    GatewayClients,
    RouteClients,
    client_name,
    past_gateways,
)
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.checks.libraries import flaws_of
from clusterlink_engine.checks.rule import rule
from clusterlink_engine.model import route_tables
from clusterlink_engine.model.names import OFFSETS_TOPIC
from clusterlink_engine.model.routes import PreparedId
from clusterlink_engine.routes.groups import is_placeholder


@rule(RouteClients, "CLIENT_PAST_GATEWAY")
def direct_clients(facts: RouteClients) -> Iterator[Finding]:
    """Check that no group member and no producer uses the topics without a gateway."""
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
                f"it has stopped, try again {duration(RECENT_MS / 1000)} after its last write."
            )
        yield Finding("CLIENT_PAST_GATEWAY", Severity.ERROR, text)


@rule(GatewayClients, "TOPIC_OUTSIDE_ROUTE")
def topics_of_clients(facts: GatewayClients) -> Iterator[Finding]:
    """Check that the clients of the gateways use only topics that move with the route."""
    for client in facts.clients:
        who = _client(client.client_id, client.host)
        yield from _outside(facts.topics, who, {*client.written_topics, *client.read_topics})


@rule(GatewayClients, "ACKS_ZERO", "NO_IDEMPOTENCE")
def weak_producers(facts: GatewayClients) -> Iterator[Finding]:
    """Warn of producers that can lose or double records."""
    for client in facts.clients:
        who = _client(client.client_id, client.host)
        if client.uses_acks_zero:
            yield Finding(
                "ACKS_ZERO",
                Severity.WARNING,
                f"The {who} writes with acks=0, so its records of the write stall are lost without an error. Set acks=all.",
                subject=(who,),
            )
        elif client.lacks_idempotence:
            yield Finding(
                "NO_IDEMPOTENCE",
                Severity.WARNING,
                f"The {who} writes without idempotence, so a record that it sends again can be doubled or reordered. "
                "Set enable.idempotence=true.",
                subject=(who,),
            )


@rule(GatewayClients, "INEXACT_LIBRARY")
def libraries(facts: GatewayClients) -> Iterator[Finding]:
    """Warn of clients whose library is known to lose, repeat or invent records in a switchover."""
    for client in facts.clients:
        who = _client(client.client_id, client.host)
        for flaw in flaws_of(client):
            text = f"The {who} seems to use {flaw.library.name}, which {flaw.consequence}. {flaw.remedy}"
            yield Finding("INEXACT_LIBRARY", Severity.WARNING, text, subject=(text,))


@rule(RouteClients, "GROUP_NOT_MOVABLE", "GROUP_ON_TARGET", "TOPIC_OUTSIDE_ROUTE")
def groups(facts: RouteClients) -> Iterator[Finding]:
    """Check that each group can be handed over, reads only topics of the route, and has no members on the other cluster."""
    for name, kind in sorted(facts.other_groups.items()):
        yield Finding(
            "GROUP_NOT_MOVABLE",
            Severity.ERROR,
            f"The {kind} group {quoted_name(name)} uses the topics, and such a group cannot be handed over. Stop its "
            "members for the switchover.",
        )
    for name in sorted(facts.usage.groups.keys() & set(facts.moving_groups)):
        group, who = facts.usage.groups[name], f"group {quoted_name(name)}"
        clients = _names({member.client_id for member in group.members})
        if group.protocol_type != PROTOCOL_TYPE:
            yield Finding(
                "GROUP_NOT_MOVABLE",
                Severity.ERROR,
                f"The {who} of the clients {clients} has the protocol type {quoted_name(group.protocol_type)}, and only "
                "groups of consumers can be handed over. Stop its members for the switchover.",
            )
        elif group.uses_consumer_protocol and (
            classic := {member.client_id for member in group.members if member.is_classic}
        ):
            yield Finding(
                "GROUP_NOT_MOVABLE",
                Severity.ERROR,
                f"The {who} uses the protocol of KIP-848, but has classic members: {_names(classic)}. Give all its "
                "members the same group.protocol.",
            )
        yield from _outside(facts.usage.topics, who, (topic for member in group.members for topic in member.topics))
    for name, group in sorted(facts.target_groups.items()):
        if others := sorted(
            {_client(member.client_id, member.host) for member in group.members if not is_placeholder(member)}
        ):
            yield Finding(
                "GROUP_ON_TARGET",
                Severity.ERROR,
                f"The group {quoted_name(name)} has members on the {facts.target} cluster: {some_of(others)}. Stop them, or "
                "give them another group.id. If they were killed, try again after their session.timeout.ms.",
            )


@rule(RouteClients, "TRANSACTION_ON_TARGET", "LONG_TRANSACTION", "TOPIC_OUTSIDE_ROUTE")
def transactions(facts: RouteClients) -> Iterator[Finding]:
    """Check that transactions are short, write only to topics of the route, and are not open on the other cluster."""
    for name, state in sorted(facts.transactions.items()):
        who = f"transactional id {quoted_name(name)}"
        yield from _outside(facts.usage.topics, who, state.topics - {OFFSETS_TOPIC})  # Offsets move with their group.
        if name in facts.target_transactions and facts.target_transactions[name].is_open:
            yield Finding(
                "TRANSACTION_ON_TARGET",
                Severity.ERROR,
                f"The {who} has an open transaction on the {facts.target} cluster, and a switchover would fence its "
                "producer there. Stop that producer, or give it another transactional.id.",
            )
        if state.is_open and state.started_at >= 0 and (age := facts.usage.now - state.started_at) > facts.max_pause_ms:
            yield Finding(
                "LONG_TRANSACTION",
                Severity.WARNING,
                f"The {who} has had a transaction open for {duration(age / 1000)}. If it does not end within the maximum "
                "write stall, the switchover is aborted. Let its producer commit more often, or allow a longer write stall. If "
                f"the producer has died, the transaction ends {duration(state.timeout_ms / 1000)} after its start.",
            )


@rule(RouteClients, "TOO_MANY_PRODUCERS")
def table_size(facts: RouteClients) -> Iterator[Finding]:
    """Check that the producers fit into the tables of the gateways."""
    # The target's ids are not known yet. The old ones have a similar length.
    prepared = {name: PreparedId(state.producer_id, state.epoch) for name, state in facts.transactions.items()}
    route, usage = facts.route, facts.usage
    tables = route_tables.next_tables(
        route.tables, usage.producers, facts.transactions, prepared, generation=route.generation, now=usage.now
    )
    if route_tables.is_too_large(tables):
        yield Finding("TOO_MANY_PRODUCERS", Severity.ERROR, route_tables.size_problem(tables))


@rule(RouteClients, "PERMISSION_MISSING")
def permissions(facts: RouteClients) -> Iterator[Finding]:
    """Check that the engine may use the groups and transactional ids that move, on both clusters."""
    for denied in facts.denied:
        yield Finding("PERMISSION_MISSING", Severity.ERROR, f"The engine lacks {denied}. Add an ACL that allows it.")


def _outside(moving: Collection[str], who: str, topics: Iterable[str]) -> Iterator[Finding]:
    if outside := set(topics).difference(moving):
        yield Finding(
            "TOPIC_OUTSIDE_ROUTE",
            Severity.ERROR,
            f"The {who} uses topics that do not move with the route: {_names(outside)}. Mirror them and add them to the "
            "route, because all topics of a client move together.",
        )


def _client(client_id: str, host: str) -> str:
    return f"client {client_name(client_id, host)}"


def _names(names: Iterable[str]) -> str:
    return some_of([quoted_name(name) for name in sorted(names)])
