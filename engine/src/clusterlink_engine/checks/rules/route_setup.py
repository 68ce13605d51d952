"""Rules for the clusters, gateways and mirror topics of a route."""

from collections.abc import Iterator

from clusterlink_engine.base.errors import Side, is_retriable
from clusterlink_engine.base.printable import command_line, counted, duration, quoted_name
from clusterlink_engine.checks.facts.route import (
    RouteContact,
    RouteSetup,
    client_name,
)
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.checks.rule import rule
from clusterlink_engine.model.routes import Route, other_side
from clusterlink_engine.model.states import MirrorTopicState

_MAX_LAG_MS = 10_000

# A DEGRADED mirror topic is copied like an ACTIVE one.
_MIRRORING = (MirrorTopicState.ACTIVE, MirrorTopicState.DEGRADED)


@rule(RouteContact, "ACTIVE_CLUSTER_UNAVAILABLE", "TARGET_UNAVAILABLE", "CHECK_FAILED")
def clusters(facts: RouteContact) -> Iterator[Finding]:
    """Check that both clusters respond, and reveal their clients."""
    for side, error in facts.silent.items():
        if side is not facts.route.active:
            yield Finding(
                "TARGET_UNAVAILABLE",
                Severity.ERROR,
                f"The {side} cluster does not respond. {error} Try again when it is back.",
            )
        else:
            yield Finding(
                "ACTIVE_CLUSTER_UNAVAILABLE",
                Severity.ERROR,
                f"The {side} cluster, which the clients use, does not respond. {error} A switchover needs both clusters. If "
                f"this one is lost, {_after_loss(facts.route)}",
            )
    if facts.error is not None:
        is_passing = is_retriable(facts.error)
        advice = "Try again when all brokers respond." if is_passing else "Check the permissions of the engine."
        yield Finding("CHECK_FAILED", Severity.ERROR, f"The clients could not be checked. {facts.error} {advice}")


@rule(RouteSetup, "NO_GATEWAY", "GATEWAY_SILENT", "TOO_MANY_CLIENTS", "GATEWAY_CANNOT_USE_TARGET")
def gateways(facts: RouteSetup) -> Iterator[Finding]:
    """Check that the route has gateways, and that each reports all its clients and can use the other cluster."""
    route = facts.route
    if not route.gateways:
        yield Finding(
            "NO_GATEWAY",
            Severity.ERROR,
            f'No gateway serves the route "{route.name}". Start one with '
            f"`{command_line('gateway serve', route=route.name)}`, and give the clients the address {route.advertise}.",
        )
    for name in facts.silent:
        yield Finding(
            "GATEWAY_SILENT",
            Severity.ERROR,
            f"The gateway {quoted_name(name)} does not report to the engine, so it cannot hold its clients. Restart it. If "
            "its process has certainly ended, name it as a dead gateway (--dead-gateway).",
        )
    for name in facts.overfull:
        largest = "".join(
            f" The largest is the client {client_name(client.client_id, client.host)}, with {client.unlisted_names:,} "
            "topics, groups and transactional ids."
            for client in facts.clients
            if client.gateway == name and client.unlisted_names
        )
        yield Finding(
            "TOO_MANY_CLIENTS",
            Severity.ERROR,
            f"The gateway {quoted_name(name)} has more clients than it can list, so they cannot be checked.{largest} "
            "Start more gateways, or divide the clients among several routes.",
        )
    side = other_side(route.active)
    for name, problem in facts.target_problems.items():
        yield Finding(
            "GATEWAY_CANNOT_USE_TARGET",
            Severity.ERROR,
            f"The gateway {quoted_name(name)} cannot use the {side} cluster: {problem}. Correct the section {side}_cluster "
            "of its settings, the network, or the listener of the brokers.",
        )


@rule(RouteSetup, "NO_TOPICS", "TOPIC_NOT_ACTIVE", "TOPIC_LAGS")
def mirror_topics(facts: RouteSetup) -> Iterator[Finding]:
    """Check that each topic of the route is mirrored, and at most 10 s behind."""
    route, topics = facts.route, facts.topics
    if not topics:
        yield Finding(
            "NO_TOPICS",
            Severity.ERROR,
            f'The link "{route.link}" has no mirror topics for the route. Create them first.',
        )
    for name in sorted(set(route.topics) - topics.keys()):
        yield Finding(
            "TOPIC_NOT_ACTIVE",
            Severity.ERROR,
            f'"{name}" is not a mirror topic. Create it, or remove it from the route.',
        )
    for name, (state, lag, _) in topics.items():
        if state not in _MIRRORING:
            yield Finding(
                "TOPIC_NOT_ACTIVE",
                Severity.ERROR,
                f'The mirror topic "{name}" is {state}. Try again when it is ACTIVE, or remove it from the route.',
            )
        elif lag.records and lag.milliseconds > _MAX_LAG_MS:
            yield Finding(
                "TOPIC_LAGS",
                Severity.ERROR,
                f'The mirror topic "{name}" is behind by {counted(lag.records, "record")} and '
                f"{duration(lag.milliseconds / 1000)}. Try again when it has caught up.",
            )


@rule(RouteSetup, "GROUP_BEFORE_RANGE", "DIVERGED_RANGE")
def diverged_ranges(facts: RouteSetup) -> Iterator[Finding]:
    """Check that all groups have passed the diverged ranges of the route's topics."""
    for why in facts.before_ranges:
        text = f"Consumers would read other records after the move, because {why}. Try again when they have passed it."
        yield Finding("GROUP_BEFORE_RANGE", Severity.ERROR, f"{text} Delete a group that no application uses.")
    for name, topic in facts.topics.items():
        if topic.range_warning:
            yield Finding("DIVERGED_RANGE", Severity.WARNING, f"{name}: {topic.range_warning}")


def _after_loss(route: Route) -> str:
    if route.active is Side.REMOTE:
        return f"move the clients with `{command_line('route failover', [route.name])}`."
    failover = command_line("mirror failover", link=route.link)
    return f"use `{failover}` with its topics, and give the clients the address of the other cluster."
