"""What the engine knows of applications: the internal topics of Kafka Streams, and groups at work. No I/O."""

import re
from collections.abc import Mapping
from typing import NamedTuple

# Ends of the names that Kafka Streams gives its internal topics. Those with "subscription" are for foreign-key joins.
_REPARTITION = re.compile(r"-repartition$|-subscription-(registration|response)(-\d+)?-topic$", re.IGNORECASE)
_CHANGELOG = "-changelog"

_CONNECTOR_OFFSETS = re.compile(r"(^|[-_.])connect[-_.](.*[-_.])?offsets?($|[-_.])", re.IGNORECASE)


def is_of_streams(topic: str) -> bool:
    """Return whether a topic has the name of an internal topic of Kafka Streams."""
    return topic.endswith(_CHANGELOG) or bool(_REPARTITION.search(topic))


def is_purged_by_streams(topic: str, settings: Mapping[str, str]) -> bool:
    """Return whether only Kafka Streams deletes records of a topic. It does after it has committed their offsets."""
    limits = (settings.get(name, "-1") for name in ("retention.ms", "retention.bytes"))
    return bool(_REPARTITION.search(topic)) and all(limit == "-1" for limit in limits)


class WorkingGroup(NamedTuple):
    """Consumer group with members at the source. Topics are source topics of mirror topics.

    Attributes:
        name: Name of the group at the source.
        offsets: Committed offset by topic that it reads, and by partition. A topic can have none.
        backlog: Number of offsets that it has not processed, by topic. Topics without any are missing.
    """

    name: str
    offsets: Mapping[str, Mapping[int, int]]
    backlog: Mapping[str, int]

    def owns(self, topic: str) -> bool:
        """Return whether a topic has the name that Kafka Streams gives the internal topics of this group."""
        return topic.startswith(f"{self.name}-") and is_of_streams(topic)


def has_connector_offsets(topic: str) -> bool:
    """Return whether a topic has a usual name of the one in which Kafka Connect stores the positions of source connectors."""
    return bool(_CONNECTOR_OFFSETS.search(topic))
