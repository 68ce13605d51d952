"""What the clients of a gateway use, for the checks before a switchover. No I/O.

Rules add a name only after a broker has accepted its use, so a client without permissions adds nothing.
"""

import re
from collections.abc import Callable, Collection, Iterable
from time import monotonic
from typing import NamedTuple

from kafka.protocol.consumer.fetch import FetchRequest
from kafka.protocol.consumer.group import HeartbeatRequest
from kafka.protocol.metadata.api_versions import ApiVersionsRequest

from clusterlink_engine.gateway.awaited import Awaited, Transaction
from clusterlink_engine.model.gateway_reports import VERSIONS_PER_KEY
from clusterlink_proto import v1

# Maximum number of names of one connection, and the size and number of the clients in a report, which the API limits.
_MAX_NAMES = 10_000
_MAX_REPORT_BYTES = 320 * 1024
_MAX_REPORTED_CLIENTS = 2_000
MAX_NAME_LENGTH = 300

# Time for which the requests of a closed connection count, and how often older ones are removed.
_CLOSED_SECONDS, _TIDY_SECONDS = 600.0, 10.0

# Maximum number of clients with closed connections that no broker has accepted yet.
_MAX_STRANGERS = 1_000

_CONSUMER_GROUP_HEARTBEAT = 68

_Identity = tuple[str, str, str, str]

# Beginnings of `Client.software`.
_JAVA, _FRANZ_GO, _SARAMA = "apache-kafka-java ", "kgo ", "sarama "

_FIRST_API_VERSIONS = ApiVersionsRequest.API_KEY * VERSIONS_PER_KEY
_KAFKAJS_PRODUCE_VERSION = 7
_KAFKAJS_FETCH = FetchRequest.API_KEY * VERSIONS_PER_KEY + 11
_KAFKAJS_HEARTBEAT = HeartbeatRequest.API_KEY * VERSIONS_PER_KEY + 3


class Client:
    """Client of one connection.

    Attributes:
        broker_id: Id of the broker that the client believes to have reached. None at the bootstrap port.
        mechanism: SASL mechanism that its broker has accepted. Empty without a login.
        sends_bare_tokens: Whether it logs in without requests. See `rules.logins`.
        has_sent_token: Whether `user` is final. A broker keeps a connection open that names another user later.
        user: User that it has named in its login. Empty if the gateway cannot read it.
        request_versions: See `v1.RouteClient`. Only those that the gateway offers, so their number is limited.
        members: Latest member id by group. It is empty for a client that only commits.
        has_refused_topics: Whether a broker has refused a topic of one of its Fetch requests.
        has_gone: Whether it has closed the connection.
        has_partitions: Whether it may have partitions as a member of a KIP-848 group.
        may_be_stuck: Whether the connection is closed unless a transaction ends soon. See `transactions.add_offsets`.
        expected_retry: Hash of the request of a lost transaction that it has to repeat. See `rules.lost_transactions`.
        awaited: What the next bytes for it have to wait for. See `gateway.outbox`.
        transaction: Its transaction, if the route is synchronous, and that has begun on this connection.
    """

    def __init__(self, host: str, broker_id: int | None = None) -> None:
        self.host = host
        self.broker_id = broker_id
        self.sends_bare_tokens = self.has_sent_token = False
        self.client_id = self.software = self.mechanism = self.user = ""
        self.request_versions: set[int] = set()
        self.written_topics: set[str] = set()
        self.read_topics: set[str] = set()
        self.members: dict[str, str] = {}
        self.has_refused_topics = False
        self._long_names = 0
        self.transactional_ids: set[str] = set()
        self.uses_acks_zero = self.lacks_idempotence = self.has_added_offsets = self.may_be_stuck = False
        self.has_gone, self.has_partitions = False, True
        self.expected_retry: int | None = None
        self.awaited: Awaited = []
        self.transaction: Transaction | None = None

    @property
    def identity(self) -> _Identity:
        """What the connections of one client have in common. Any client can choose the id, but not the login."""
        return self.client_id, self.host, self.mechanism, self.user

    @property
    def names(self) -> int:
        """Number of topics, groups and transactional ids. A long name counts as several, to limit the memory."""
        topics = len(self.written_topics) + len(self.read_topics)
        return topics + len(self.members) + len(self.transactional_ids) + self._long_names

    @property
    def has_too_many_names(self) -> bool:
        """Whether the connection has to be closed, to limit the memory."""
        return self.names > _MAX_NAMES

    @property
    def is_java(self) -> bool:
        """Whether the client has named itself as the Java library."""
        return self.software.startswith(_JAVA)

    @property
    def may_be_librdkafka(self) -> bool:
        """Whether the client needs the precautions for librdkafka, whose wrappers choose any name."""
        return not self.software.startswith((_JAVA, _FRANZ_GO))

    @property
    def may_be_franz_go(self) -> bool:
        """Whether the client needs the precautions for franz-go.

        Older versions name their software only on their first connection to a broker, so their version is often unknown.
        """
        return not self.software or self.software.startswith(_FRANZ_GO)

    @property
    def may_be_kafkajs_consumer(self) -> bool:
        """Whether the connection has no name and no accepted records, and fetches or heartbeats as kafkajs does."""
        if self.software or self.written_topics or _FIRST_API_VERSIONS in self.request_versions:
            return False
        return _KAFKAJS_FETCH in self.request_versions or _KAFKAJS_HEARTBEAT in self.request_versions

    def may_pipeline(self, produce_version: int) -> bool:
        """Return whether the client can have several batches of a partition in flight, unlike sarama and kafkajs.

        Among the libraries without a name, franz-go uses a later Produce, and old librdkafka version 0 of ApiVersions.
        """
        if self.software:
            return not self.software.startswith(_SARAMA)
        return produce_version > _KAFKAJS_PRODUCE_VERSION or _FIRST_API_VERSIONS in self.request_versions

    def is_franz_go_since(self, version: tuple[int, int, int]) -> bool:
        """Return whether the client has named this version of franz-go, or a later one."""
        named = re.match(rf"{_FRANZ_GO}v(\d+)\.(\d+)\.(\d+)", self.software)
        return named is not None and tuple(map(int, named.groups())) >= version

    def uses_group(self, group: str, member_id: str) -> None:
        """Register a group, and the member id if there is one."""
        known = self.members.get(group)
        self.members[group] = member_id = member_id or known or ""
        before = 0 if known is None else (len(group) + len(known)) // MAX_NAME_LENGTH
        self._long_names += (len(group) + len(member_id)) // MAX_NAME_LENGTH - before

    def leaves_group(self, group: str) -> None:
        """Forget a group."""
        if (known := self.members.pop(group, None)) is not None:
            self._long_names -= (len(group) + len(known)) // MAX_NAME_LENGTH

    def uses_transactional_id(self, name: str) -> None:
        """Register a transactional id."""
        if name not in self.transactional_ids:
            self.transactional_ids.add(name)
            self._long_names += len(name) // MAX_NAME_LENGTH


class _Seen:
    """What a connection had used at the latest report."""

    def __init__(self, client: Client) -> None:
        self.identity = client.identity
        self._client_id, self._software, self._members = client.client_id, client.software, client.members.copy()
        self._count = _count(client)

    def is_current(self, client: Client) -> bool:
        """Return whether the connection has used nothing new. It allocates nothing, because it runs for each one."""
        return (
            self._count == _count(client)
            and self._members == client.members
            and self._client_id == client.client_id
            and self._software == client.software
        )


def _count(client: Client) -> int:
    """Return the size of all that only grows in a connection."""
    names = len(client.written_topics) + len(client.read_topics) + len(client.transactional_ids)
    return names + len(client.request_versions) + int(client.uses_acks_zero) + int(client.lacks_idempotence)


class _Entry(NamedTuple):
    size: int
    message: v1.RouteClient


class ClientMemory:
    """What a gateway keeps from one report to the next, so that a report describes only the clients that have changed.

    Attributes:
        closed: Time of each request of the connections that have ended, by identity. A client can open a connection for
            a single request.
    """

    def __init__(self, clock: Callable[[], float] = monotonic) -> None:
        self.closed: dict[_Identity, dict[int, float]] = {}
        self._seen: dict[Client, _Seen] = {}
        self._alike: dict[_Identity, set[Client]] = {}
        self._entries: dict[_Identity, _Entry] = {}  # Of the clients that a broker has accepted.
        self._changed: set[_Identity] = set()
        self._strangers: dict[_Identity, None] = {}  # Keys of `closed` without an entry, the oldest first.
        self._clock = clock
        self._tidied_at = clock()

    def keep_requests(self, client: Client) -> None:
        """Remember the requests of a connection that was logged in, and has ended."""
        if not _counts(client):
            return
        identity = client.identity
        earlier = self.closed.get(identity, {})
        times = {number: earlier[number] for number in _not_replaced(earlier, client.request_versions)}
        # A member repeats its heartbeat, so an earlier one would only hide that it has changed its protocol.
        rare = [number for number in client.request_versions if number // VERSIONS_PER_KEY != _CONSUMER_GROUP_HEARTBEAT]
        self.closed[identity] = times | dict.fromkeys(rare, self._clock())
        if identity in self._entries:
            self._changed.add(identity)
            return
        self._strangers[identity] = None
        if len(self._strangers) > _MAX_STRANGERS:
            oldest = next(iter(self._strangers))
            del self._strangers[oldest], self.closed[oldest]

    def entries(self, clients: Collection[Client], gateway: str) -> list[_Entry]:
        """Return the entries for the present connections."""
        self._forget_old_requests()
        for client in self._seen.keys() - clients:
            self._remove(client)
        for client in clients:
            seen = self._seen.get(client)
            if seen is None or not seen.is_current(client):
                if seen is not None:
                    self._remove(client)
                seen = self._seen[client] = _Seen(client)
                self._alike.setdefault(seen.identity, set()).add(client)
                self._changed.add(seen.identity)
        while self._changed:
            self._describe(self._changed.pop(), gateway)
        return list(self._entries.values())

    def _remove(self, client: Client) -> None:
        identity = self._seen.pop(client).identity
        self._changed.add(identity)
        self._alike[identity].remove(client)
        if not self._alike[identity]:
            del self._alike[identity]

    def _describe(self, identity: _Identity, gateway: str) -> None:
        same = [client for client in self._alike.get(identity, ()) if _counts(client)]
        if any(client.names for client in same):
            message = _merged(same, gateway, self.closed.get(identity, ()))
            self._entries[identity] = _Entry(message.ByteSize(), message)
            self._strangers.pop(identity, None)
        elif self._entries.pop(identity, None) is not None:  # It has stopped.
            self.closed.pop(identity, None)

    def _forget_old_requests(self) -> None:
        if (now := self._clock()) > self._tidied_at + _TIDY_SECONDS:
            self._tidied_at = now
            for identity, times in self.closed.items():
                if times and min(times.values()) < now - _CLOSED_SECONDS:
                    self.closed[identity] = {number: at for number, at in times.items() if at >= now - _CLOSED_SECONDS}
                    self._changed.add(identity)


def described(
    clients: Collection[Client], gateway: str, memory: ClientMemory | None = None
) -> tuple[list[v1.RouteClient], bool]:
    """Return the clients that use something, merged by identity, and whether some are left out.

    `clients` must be logged in. A connection without names counts for a client of the same identity that has some.
    """
    return _fitting((memory or ClientMemory()).entries(clients, gateway))


def _counts(client: Client) -> bool:
    """Return whether a connection counts for its identity. An unknown user may be another one, without any permission."""
    return bool(client.names or client.user or not client.mechanism)


def _merged(same: list[Client], gateway: str, earlier: Iterable[int]) -> v1.RouteClient:
    versions = {number for client in same for number in client.request_versions}
    versions.update(_not_replaced(earlier, versions))
    return v1.RouteClient(
        client_id=same[0].client_id,
        host=same[0].host,
        mechanism=same[0].mechanism,
        user=same[0].user,
        software=max(client.software for client in same),
        gateway=gateway,
        written_topics=_union(client.written_topics for client in same),
        read_topics=_union(client.read_topics for client in same),
        groups=_union(client.members for client in same),
        member_ids=_union(client.members.values() for client in same),
        transactional_ids=_union(client.transactional_ids for client in same),
        uses_acks_zero=any(client.uses_acks_zero for client in same),
        lacks_idempotence=any(client.lacks_idempotence for client in same),
        request_versions=sorted(versions),
    )


def _not_replaced(earlier: Iterable[int], now: set[int]) -> list[int]:
    """Return the earlier requests of which a client sends no version now. With another version, it was upgraded."""
    keys = {number // VERSIONS_PER_KEY for number in now}
    return [number for number in earlier if number // VERSIONS_PER_KEY not in keys]


def _union(names: Iterable[Iterable[str]]) -> list[str]:
    return sorted({name for some in names for name in some if name})


def _fitting(entries: list[_Entry]) -> tuple[list[v1.RouteClient], bool]:
    """Return the entries that fit into a report, and whether some do not. The largest is then named without its lists."""
    is_small = len(entries) <= _MAX_REPORTED_CLIENTS and sum(entry.size for entry in entries) <= _MAX_REPORT_BYTES
    if is_small and not any(map(_has_long_list, entries)):
        return [entry.message for entry in entries], False
    entries.sort(key=lambda entry: (_has_long_list(entry), entry.size))
    largest = entries.pop().message
    lists = largest.written_topics, largest.read_topics, largest.groups, largest.transactional_ids
    named = v1.RouteClient(
        client_id=largest.client_id,
        host=largest.host,
        mechanism=largest.mechanism,
        user=largest.user,
        software=largest.software,
        gateway=largest.gateway,
        unlisted_names=sum(map(len, lists)),
    )
    found, size = [named], named.ByteSize()
    for entry in entries[: _MAX_REPORTED_CLIENTS - 1]:
        size += entry.size
        if size <= _MAX_REPORT_BYTES and not _has_long_list(entry):
            found.append(entry.message)
    return found, True


def _has_long_list(entry: _Entry) -> bool:
    """Return whether the connections of a client together have more names in a list than the API accepts."""
    if entry.size <= _MAX_NAMES:
        return False
    client = entry.message
    lists = client.written_topics, client.read_topics, client.groups, client.member_ids, client.transactional_ids
    return max(map(len, lists)) > _MAX_NAMES
