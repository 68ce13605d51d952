"""Rules that compare what the clients of a route use with what the other cluster accepts."""

from collections.abc import Iterable, Iterator

from clusterlink_engine.base.printable import printable, quoted_name, some_of
from clusterlink_engine.checks.facts.route import Compatibility, client_name
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.checks.rule import rule
from clusterlink_engine.model.gateway_reports import RouteClient
from clusterlink_engine.wire.protocol.api_names import api_name

_HEARTBEAT, _API_VERSIONS = 12, 18

# Requests that a client may send only after an error, in a rebalance, or when it closes.
_OF_READERS = frozenset({2})  # ListOffsets.
_OF_MEMBERS = frozenset(range(8, 15))  # From OffsetCommit to SyncGroup.

_UPGRADE = "Upgrade its library, or set a newer Kafka version in its settings, and restart it."


@rule(Compatibility, "REQUEST_VERSION_MISSING")
def request_versions(facts: Compatibility) -> Iterator[Finding]:
    """Check that the other cluster accepts each version of a request that a client has sent."""
    # Kafka 4 lists Produce from version 0, but accepts it only from 3. A gateway passes no lower version either.
    for client in facts.clients:
        lacking = []
        for key, version in client.requests:
            lowest, highest = facts.target.versions.get(key, (0, -1))
            if key != _API_VERSIONS and not lowest <= version <= highest:  # Each broker responds to any ApiVersions.
                accepted = f"{lowest} to {highest}" if lowest <= highest else "no version"
                lacking.append((f"{api_name(key)} version {version} (it accepts {accepted})", version < lowest))
        if lacking:
            is_old = any(is_below for _, is_below in lacking)
            remedy = _UPGRADE if is_old else "Restart the client, so that it chooses again, or upgrade that cluster."
            yield Finding(
                "REQUEST_VERSION_MISSING",
                Severity.ERROR,
                f"The client {_clients([client])} sends requests that the {facts.to} cluster does not accept: "
                f"{some_of([text for text, _ in lacking])}. {remedy}",
            )


@rule(Compatibility, "VERSIONS_NOT_COMPARED")
def unseen_versions(facts: Compatibility) -> Iterator[Finding]:
    """Warn of a client with fixed versions that has not yet sent a request of which the other cluster lacks old versions."""
    offered = facts.target.versions
    removed = {key for key, (lowest, _) in facts.active.versions.items() if key in offered and offered[key][0] > lowest}
    for client in facts.clients:
        who, sent = _clients([client]), set(client.requests)
        keys = {key for key, _ in sent}
        # No client that follows the offer of the gateway sends the first version of Heartbeat.
        is_fixed = _API_VERSIONS not in keys or (_HEARTBEAT, 0) in sent
        needed = (_OF_READERS if client.read_topics else frozenset()) | (_OF_MEMBERS if client.groups else frozenset())
        if is_fixed and (unseen := sorted((needed & removed) - keys)):
            lowest = some_of([f"{api_name(key)} from version {offered[key][0]}" for key in unseen])
            text = (
                f"The client {who} does not choose its versions by what brokers offer, and was not seen sending these "
                f"requests, which the {facts.to} cluster accepts only in newer versions: {lowest}. Try its library and "
                "settings at that cluster first."
            )
            yield Finding("VERSIONS_NOT_COMPARED", Severity.WARNING, text, subject=(who,))


@rule(Compatibility, "GROUP_PROTOCOL_MISSING")
def group_protocol(facts: Compatibility) -> Iterator[Finding]:
    """Check that the other cluster has switched on the protocol of KIP-848, if a group uses it."""
    for group, members in sorted(facts.consumer_groups.items()) if facts.target.has_consumer_protocol is False else ():
        yield Finding(
            "GROUP_PROTOCOL_MISSING",
            Severity.ERROR,
            f"The group {quoted_name(group)} of the clients {some_of(list(map(quoted_name, sorted(members))))} uses the "
            f"protocol of KIP-848, which the {facts.to} cluster does not accept. Give them group.protocol=classic, or "
            'enable it there: it needs Kafka 4.0, the feature group.version=1, and "consumer" in '
            "group.coordinator.rebalance.protocols.",
        )


@rule(Compatibility, "USER_MISSING", "LOGIN_NOT_COMPARED")
def logins(facts: Compatibility) -> Iterator[Finding]:
    """Check that the other cluster has the SCRAM user of each client, and warn of logins that cannot be compared."""
    by_login: dict[tuple[str, str], list[RouteClient]] = {}
    for client in facts.clients:
        if client.mechanism:
            by_login.setdefault((client.user, client.mechanism), []).append(client)
    here, there = facts.active.users, facts.target.users
    for login, clients in sorted(by_login.items()):
        user, mechanism = login
        who = f"the user {quoted_name(user)}" if user else "a user that the gateway cannot read"
        used = f"These clients log in with {printable(mechanism)} as {who}: {_clients(clients)}."
        if not user or not mechanism.startswith("SCRAM-"):
            why = "Kafka does not list such users."
        elif there.value is None:
            why = there.error or "The SCRAM users are unknown."
        elif login in there.value:
            continue
        elif here.value is not None and login not in here.value:
            why = "Neither cluster lists this user."
        else:
            text = f"{used} The {facts.to} cluster lacks this user. Create it there with the same password."
            yield Finding("USER_MISSING", Severity.ERROR, text)
            continue
        text = f"{used} {why} Try this login at the {facts.to} cluster first."
        subject = [f"{user} ({mechanism})"] if user else [_clients([client]) for client in clients]
        yield Finding("LOGIN_NOT_COMPARED", Severity.WARNING, text, subject=subject)


def _clients(clients: Iterable[RouteClient]) -> str:
    return some_of(sorted({client_name(client.client_id, client.host) for client in clients}))
