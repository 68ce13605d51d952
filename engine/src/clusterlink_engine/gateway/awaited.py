"""What a response of a synchronous route can wait for."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from clusterlink_engine.wire.protocol.types import TopicPartition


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
    """One question to the engine for the ends of source topics. `ends` is None until it has responded."""

    def __init__(self) -> None:
        self.topics: set[str] = set()
        self.ends: Mapping[str, Sequence[int]] | None = None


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
