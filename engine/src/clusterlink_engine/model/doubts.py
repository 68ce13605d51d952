"""Batches in doubt: a gateway asks the engine for the last batches of a producer, as a broker would remember them.

All values are those that the client knows. No I/O.
"""

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

SEQUENCES: Final = 1 << 31
"""Number at which sequence numbers wrap around."""

REMEMBERED_BATCHES: Final = 5
"""Number of batches that a broker remembers of each producer and partition."""

MAX_DOUBTS: Final = 1000
"""Maximum number of doubts in the report of a gateway."""

# A client has far fewer records in flight than this.
_MAX_BEHIND: Final = 1 << 24

SequenceKey = tuple[str, int, int]
"""Topic, partition and producer id."""


class Doubt(NamedTuple):
    """Batch for which a gateway waits. The gateway chooses `id` at random, and `sequence` is the batch's first one."""

    id: int
    key: SequenceKey
    epoch: int
    sequence: int


class WrittenBatch(NamedTuple):
    """Batch in a log, with its first sequence number, its first offset and its newest timestamp."""

    sequence: int
    records: int
    offset: int
    timestamp: int

    @property
    def last_sequence(self) -> int:
        """Sequence number of its last record."""
        return (self.sequence + self.records - 1) % SEQUENCES


class DoubtResult(NamedTuple):
    """What the engine has found after it has heard of a doubt.

    Attributes:
        at: Time in milliseconds since 1970.
        batches: Last batches of the producer at that time, the oldest first. They can be on both clusters.
    """

    doubt_id: int
    at: int
    batches: tuple[WrittenBatch, ...] = ()


def is_behind(sequence: int, last_sequence: int) -> bool:
    """Return whether a sequence number is at or before the last one."""
    return (last_sequence - sequence) % SEQUENCES < _MAX_BEHIND


def last_batches(found: Mapping[int, WrittenBatch], last_sequence: int) -> tuple[WrittenBatch, ...]:
    """Return the batches that lead up to a sequence number without a gap. `found` has batches by their last one."""
    batches: list[WrittenBatch] = []
    while len(batches) < REMEMBERED_BATCHES and last_sequence in found:
        batches.insert(0, found[last_sequence])
        last_sequence = (batches[0].sequence - 1) % SEQUENCES
    return tuple(batches)


def settles(batches: Sequence[WrittenBatch], sequence: int) -> bool:
    """Return whether some last batches show if a broker would remember a batch that begins at a sequence number."""
    return len(batches) >= REMEMBERED_BATCHES or (bool(batches) and is_behind(batches[0].sequence, sequence))


class FetchedBatch(NamedTuple):
    """Batch of an idempotent producer behind a gateway, with the producer id that it has in the log."""

    producer_id: int
    epoch: int
    batch: WrittenBatch


class LastBatches(NamedTuple):
    """Last batches of each such producer that the engine has fetched from a partition, below the offset `until`."""

    until: int
    batches: tuple[FetchedBatch, ...]
