"""What a response of a synchronous route can wait for."""

from collections.abc import Collection, Mapping, Sequence
from itertools import zip_longest
from typing import NamedTuple

from clusterlink_engine.model.gateway_reports import ALL_PARTITIONS
from clusterlink_engine.wire.protocol.types import TopicPartition
from clusterlink_proto import v1


class Transaction(NamedTuple):
    """Transactional id, `Standby.revision` at the start, and the protected partitions. None until any were added."""

    name: str
    revision: int
    partitions: frozenset[TopicPartition] | None = None


class Offset(NamedTuple):
    """Offset after the last record that a response shows."""

    topic: str
    partition: int
    end: int


class Reading:
    """One question to the engine for the ends of source partitions. An index can be `ALL_PARTITIONS`.

    Attributes:
        wanted: Partitions of the question.
        ends: Ends by topic and partition. None until the engine has responded.
        unread: Wanted partitions that its responses have lacked so far.
    """

    def __init__(self) -> None:
        self.wanted: set[TopicPartition] = set()
        self.ends: Mapping[str, Sequence[int]] | None = None
        self.unread: set[TopicPartition] = set()

    @property
    def missing(self) -> set[TopicPartition]:
        """Partitions that the engine has yet to read."""
        return self.wanted if self.ends is None else self.unread

    def take(self, found: v1.RouteEnds) -> None:
        """Add the response to a request that had at least the missing partitions."""
        self.unread = _common(self.missing, {(entry.topic, entry.partition) for entry in found.unread})
        ends = dict(self.ends or {})
        for topic in found.topics:
            ends[topic.topic] = [max(pair) for pair in zip_longest(ends.get(topic.topic, ()), topic.ends, fillvalue=0)]
        self.ends = ends


def _common(first: Collection[TopicPartition], second: Collection[TopicPartition]) -> set[TopicPartition]:
    return {
        (topic, index)
        for some, others in ((first, second), (second, first))
        for topic, index in some
        if (topic, index) in others or (topic, ALL_PARTITIONS) in others
    }


class SourceEnds(NamedTuple):
    """Ends that the engine has yet to read. A commit waits for them, because its batches may have passed other gateways.

    Attributes:
        reading: That reading.
        partitions: Those that matter. None for all.
        at_least: Known end of the mirror. A source that ends before it has lost records, so that mirror is of no use.
    """

    reading: Reading
    partitions: frozenset[TopicPartition] | None
    at_least: int = 0

    @property
    def is_read(self) -> bool:
        """Whether the reading has the partitions that matter. It may lack those of other responses."""
        unread = self.reading.unread
        if unread and self.partitions is not None:
            unread = _common(unread, self.partitions)
        return self.reading.ends is not None and not unread

    def offsets(self) -> list[Offset]:
        """Return what the mirror needs. The reading must have its ends."""
        return [
            Offset(topic, index, end if end >= self.at_least else self.at_least + 1)
            for topic, ends in (self.reading.ends or {}).items()
            for index, end in enumerate(ends)
            if self.partitions is None or (topic, index) in self.partitions
        ]


Awaited = list[Offset | SourceEnds]
"""What a response waits for."""
