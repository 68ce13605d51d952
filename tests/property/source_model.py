"""A source partition's log as its leader has it: it is compacted, its start moves, and leaders change.

The rules for leader epochs are those of Kafka's `LeaderEpochFileCache` (`endOffsetFor`, `truncateFromStart`) and KIP-595.
"""

from dataclasses import dataclass, field

from clusterlink_engine.core.batch_header import CONTROL_BIT, BatchHeader
from clusterlink_engine.core.memory import NO_EPOCH


@dataclass
class Source:
    """The log.

    Attributes:
        batches: In the order of their offsets; the last one stays, because the active segment is not compacted.
        start: Where the log starts.
        most: How many batches a response has at most.
        end: Where it ends.
        epochs: Leader epochs and their first offsets, as the leader remembers them.
        deleted_too_early: Offsets that the mirror deleted although the source had not, since they were copied.
    """

    batches: list[BatchHeader]
    start: int = 0
    most: int = 6
    end: int = field(init=False)
    epochs: list[tuple[int, int]] = field(init=False)
    deleted_too_early: set[int] = field(default_factory=set)
    _start_on_disk: int = 0
    _copied: set[int] = field(default_factory=set)  # and not deleted since

    def __post_init__(self) -> None:
        self.end = self.batches[-1].last_offset + 1
        self.epochs = self._epochs_of_batches()

    def _epochs_of_batches(self) -> list[tuple[int, int]]:
        first: dict[int, int] = {}
        for batch in self.batches:
            first.setdefault(batch.leader_epoch, batch.base_offset)
        return list(first.items())

    @property
    def visible(self) -> frozenset[int]:
        """The offsets that have records, below the log start too: it may go back."""
        return frozenset(offset for batch in self.batches for offset in kept(batch))

    def read(self, offset: int) -> list[BatchHeader]:
        """Return some batches, from the one on that holds an offset or follows it."""
        return [batch for batch in self.batches if batch.last_offset >= offset][: self.most]

    def copied(self, batch: BatchHeader) -> None:
        """Record that a writer is about to copy a batch."""
        self._copied.update(range(batch.base_offset, batch.last_offset + 1))

    def trimmed(self, log_start: int) -> None:
        """Delete the records of the mirror below an offset."""
        self.deleted_too_early |= {offset for offset in self._copied if offset < log_start}

    def diverging(self, offset: int, fetched_epoch: int) -> tuple[int, int] | None:
        """Return the epoch and its end if they show that the log is not the one that was fetched (KIP-595)."""
        if fetched_epoch == NO_EPOCH:
            return None
        epoch, end = self._end_of(fetched_epoch)
        return (epoch, end) if epoch < fetched_epoch or end < offset else None

    def _end_of(self, wanted: int) -> tuple[int, int]:
        later = [start for epoch, start in self.epochs if epoch > wanted]
        known = [epoch for epoch, _ in self.epochs if epoch <= wanted]
        return known[-1] if known else wanted, later[0] if later else self.end

    # What happens to it.

    def write(self, batch: BatchHeader, *, is_new_leader: bool) -> None:
        """Write a batch, maybe the first one to a new leader."""
        epoch = self.epochs[-1][0]
        if is_new_leader:
            epoch += 1
            self.epochs.append((epoch, self.end))
        self.batches.append(batch._replace(leader_epoch=epoch))
        self.end = batch.last_offset + 1

    def compact_around(self, offset: int, before: int, count: int) -> None:
        """Compact some adjacent batches, the first of them before an offset."""
        first = sum(1 for batch in self.batches if batch.last_offset < offset) - before
        self.compact(max(first, 0), count)

    def compact(self, first: int, count: int) -> None:
        """Compact some adjacent batches."""
        first %= len(self.batches)
        del self.batches[first : min(first + count, len(self.batches) - 1)]

    def elect_leader(self) -> None:
        """Elect a replica that copied the log after compaction. It knows only the epochs of the remaining batches."""
        newest = max(epoch for epoch, _ in self.epochs)
        self.epochs = [*self._epochs_of_batches(), (newest + 1, self.end)]

    def forget_epoch_before(self, offset: int) -> None:
        """Compact all batches of the epoch before an offset, and elect a replica that was created afterwards."""
        epoch = next((batch.leader_epoch for batch in reversed(self.batches) if batch.last_offset < offset), NO_EPOCH)
        if epoch != self.batches[-1].leader_epoch:
            self.batches = [batch for batch in self.batches if batch.leader_epoch != epoch]
            self.elect_leader()

    def delete_records(self, count: int) -> None:
        """Move the log start forward. It is written to disk later."""
        self.start = min(self.start + count, self.end)
        self._copied = {offset for offset in self._copied if offset >= self.start}
        ended = [number for number, (_, end) in enumerate(self.epochs[1:]) if end <= self.start]
        self.epochs = self.epochs[len(ended) :]
        self.epochs[0] = (self.epochs[0][0], max(self.epochs[0][1], self.start))

    def checkpoint(self) -> None:
        """Write the log start to disk."""
        self._start_on_disk = self.start

    def crash(self) -> None:
        """Restart the only replica. Its log starts where the disk says."""
        self.start = self._start_on_disk


def kept(batch: BatchHeader) -> list[int]:
    """Return the offsets of a batch that have records: all of them, or as many as the batch has records."""
    if batch.attributes & CONTROL_BIT or not batch.records:
        return []
    span = batch.last_offset - batch.base_offset + 1
    return list(range(batch.base_offset, batch.last_offset + 1, 1 if span == batch.records else 2))
