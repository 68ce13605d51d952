"""What the clients of a gateway use, for the checks before a switchover. No I/O.

Rules add a name only after a broker has responded, so a client that cannot log in adds nothing.
"""

from collections.abc import Iterable

from clusterlink_proto import v1

# Maximum number of names of one connection, and the size and number of the clients in a report, which the API limits.
_MAX_NAMES = 10_000
_MAX_REPORT_BYTES = 256 * 1024
_MAX_REPORTED_CLIENTS = 2_000
MAX_NAME_LENGTH = 300

# Beginnings of `Client.software`.
_JAVA, _FRANZ_GO = "apache-kafka-java ", "kgo "


class Client:
    """Client of one connection.

    Attributes:
        broker_id: Id of the broker that the client believes to have reached. None at the bootstrap port.
        mechanism: SASL mechanism that its broker has accepted. Empty without a login.
        sends_bare_tokens: Whether it logs in without requests. See `rules.logins`.
        members: Latest member id by group. It is empty for a client that only commits.
        migrating_offsets: Offset and metadata that it has last committed as a migrating member, by group, topic and partition.
        has_gone: Whether it has closed the connection.
        has_partitions: Whether it may have partitions as a member of a KIP-848 group.
        may_be_stuck: Whether the connection is closed unless a transaction ends soon. See `transactions.add_offsets`.
    """

    def __init__(self, host: str, broker_id: int | None = None) -> None:
        self.host = host
        self.broker_id = broker_id
        self.client_id = self.software = self.mechanism = ""
        self.sends_bare_tokens = False
        self.written_topics: set[str] = set()
        self.read_topics: set[str] = set()
        self.members: dict[str, str] = {}
        self.migrating_offsets: dict[tuple[str, str, int], tuple[int, str | None]] = {}
        self.transactional_ids: set[str] = set()
        self.uses_acks_zero = self.lacks_idempotence = self.has_added_offsets = self.may_be_stuck = False
        self.has_gone, self.has_partitions = False, True

    @property
    def names(self) -> int:
        """Number of topics, groups and transactional ids."""
        return len(self.written_topics) + len(self.read_topics) + len(self.members) + len(self.transactional_ids)

    @property
    def has_too_many_names(self) -> bool:
        """Whether the connection has to be closed, to limit the memory."""
        return self.names > _MAX_NAMES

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

    def uses_group(self, group: str, member_id: str) -> None:
        """Register a group, and the member id if there is one."""
        self.members[group] = member_id or self.members.get(group, "")


def described(clients: Iterable[Client], gateway: str) -> tuple[list[v1.RouteClient], bool]:
    """Return the clients that use something, merged by client id and host, and whether some are left out."""
    alike: dict[tuple[str, str], list[Client]] = {}
    for client in clients:
        if client.names:
            alike.setdefault((client.client_id, client.host), []).append(client)
    found: list[v1.RouteClient] = []
    size = 0
    for (client_id, host), same in sorted(alike.items()):
        merged = v1.RouteClient(
            client_id=client_id,
            host=host,
            software=max(client.software for client in same),
            gateway=gateway,
            written_topics=_union(client.written_topics for client in same),
            read_topics=_union(client.read_topics for client in same),
            groups=_union(client.members for client in same),
            member_ids=_union(client.members.values() for client in same),
            transactional_ids=_union(client.transactional_ids for client in same),
            uses_acks_zero=any(client.uses_acks_zero for client in same),
            lacks_idempotence=any(client.lacks_idempotence for client in same),
        )
        if size + merged.ByteSize() <= _MAX_REPORT_BYTES and len(found) < _MAX_REPORTED_CLIENTS:
            size += merged.ByteSize()
            found.append(merged)
    return found, len(found) < len(alike)


def _union(names: Iterable[Iterable[str]]) -> list[str]:
    return sorted({name for some in names for name in some if name})
