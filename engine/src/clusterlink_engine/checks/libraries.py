"""Client libraries that a switchover cannot move exactly, and how to recognize them. Pure."""

import re
from collections.abc import Callable
from typing import NamedTuple

from clusterlink_engine.model.gateway_reports import RouteClient
from clusterlink_engine.wire.protocol.api_names import api_name


class Library(NamedTuple):
    """Library, and the signs of which one suffices to recognize it. Patterns must match the whole text.

    Attributes:
        name: Name for users, with the versions that are meant.
        software: Pattern of the name and version that it tells brokers (KIP-511).
        client_id: Pattern of its default client id.
        requests: Sets of requests. It is recognized if it has sent all of one set, and has not named its software.
        other_ids: Pattern of the default client ids of libraries that send the same requests.
    """

    name: str
    software: str = ""
    client_id: str = ""
    requests: tuple[set[str], ...] = ()
    other_ids: str = ""

    def is_used_by(self, client: RouteClient) -> bool:
        """Return whether a client shows a sign of this library."""
        if _matches(self.software, client.software) or _matches(self.client_id, client.client_id):
            return True
        if client.software or _matches(self.other_ids, client.client_id):
            return False
        sent = {f"{api_name(key)} {version}" for key, version in client.requests}
        return any(some <= sent for some in self.requests)


class Flaw(NamedTuple):
    """What goes wrong with a library in a switchover.

    Attributes:
        library: The library.
        concerns: Whether a client uses the part of the library that has the flaw.
        consequence: Clause after "which".
        remedy: Sentences for users.
    """

    library: Library
    concerns: Callable[[RouteClient], object]
    consequence: str
    remedy: str


_KAFKA_GO = Library(
    "kafka-go",
    client_id=r".*\(github\.com/segmentio/kafka-go\)",
    requests=({"ApiVersions 0", "Fetch 10", "ListOffsets 1"}, {"ApiVersions 0", "Heartbeat 0", "OffsetFetch 1"}),
    other_ids=r"kafka-python-.*|aiokafka-.*|rdkafka",
)
_OLD_KAFKA_PYTHON = Library(
    "kafka-python before 2.0.6",
    client_id=r"kafka-python-(1\..*|2\.0\.[0-5])",
    requests=({"ApiVersions 0", "Fetch 4", "Metadata 1"},),
    other_ids=r"kafka-python-.*|aiokafka-.*|rdkafka",
)
_OLD_LIBRDKAFKA = Library("librdkafka before 2.1", software=r"(librdkafka|confluent-kafka-python) v?([01]\.|2\.0\.).*")
_OLD_SARAMA = Library("an old sarama", software=r"sarama v1\.[1-3]\d\..*", requests=({"Metadata 5", "Produce 3"},))
_UNFENCED = Library("a library without KIP-447", software=".*")

# Since this version, the request names the member of the group, so that a rebalance fences it.
_TXN_OFFSET_COMMIT, _FENCED_SINCE = 28, 3

_SHOWS_MARKERS = (
    "returns markers as records, with a key of four zero bytes and a value of six bytes. The other cluster can have "
    "markers that this one lacks, in the topics that the readiness of the link names"
)

FLAWS = (
    Flaw(_KAFKA_GO, lambda client: client.read_topics, _SHOWS_MARKERS, "Let the application skip such records."),
    Flaw(
        _KAFKA_GO,
        lambda client: client.groups,
        "cannot commit from the switchover until it has joined its group again, and so reads some records twice",
        "Stop it for the switchover if the application does not tolerate that.",
    ),
    Flaw(
        _OLD_KAFKA_PYTHON,
        lambda client: client.read_topics,
        _SHOWS_MARKERS,
        "Upgrade it, or let the application skip such records.",
    ),
    Flaw(
        _OLD_LIBRDKAFKA,
        lambda client: client.groups,
        "loses records in any rebalance if the application reads them in batches, such as with consume() in Python",
        "Upgrade it, or read with poll().",
    ),
    Flaw(
        _OLD_SARAMA,
        lambda client: client.written_topics and not client.lacks_idempotence,
        "can fail sends of an idempotent producer after a retry, and sometimes reorders or loses records, "
        "as in any change of a leader",
        "Upgrade it.",
    ),
    Flaw(
        _UNFENCED,
        lambda client: any(key == _TXN_OFFSET_COMMIT and version < _FENCED_SINCE for key, version in client.requests),
        "commits offsets in transactions that no rebalance fences, and so can process records twice in any rebalance",
        "Stop it for the switchover if the application does not tolerate that.",
    ),
)


def flaws_of(client: RouteClient) -> list[Flaw]:
    """Return the known flaws that concern a client."""
    return [flaw for flaw in FLAWS if flaw.concerns(client) and flaw.library.is_used_by(client)]


def _matches(pattern: str, text: str) -> bool:
    return bool(pattern) and re.fullmatch(pattern, text) is not None
