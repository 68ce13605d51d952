"""State of a partition that is stored for its next owner, because it cannot be read from either log.

The leader epoch of a batch identifies the leader that appended it (KIP-101). A fetch request contains
the epoch of the last fetched record. If the source's log differs, the response says where (KIP-595).
Compaction can remove all batches of an epoch. So the epoch of an offset is known only if a batch with
this offset was fetched. The offsets between two fetched batches are a hole.
"""

from collections.abc import Sequence
from typing import NamedTuple

from clusterlink_engine.core.batch_header import BatchHeader

NO_EPOCH = -1
"""Leader epoch of a hole, and of fetches that the source must not compare with its log (KIP-595).

If a fetch inside a hole named the epoch before the hole, the source would report that this epoch has
ended, which looks like lost records.
"""

# Maximum number of leader epochs that are remembered for a partition. A hostile source could invent
# epochs, and must not be able to fill the stored state.
MAX_EPOCHS = 100

Epochs = Sequence[tuple[int, int]]
"""Leader epochs of a source in order, each with its first fetched offset. NO_EPOCH marks the start of a hole."""


class Memory(NamedTuple):
    """Stored state of a partition for its next owner.

    Attributes:
        source_epochs: See Epochs.
        fillers: First offset and end offset (exclusive) of the fillers that are or will be written
            because the source has deleted its records there. Consumers must not see fillers, so the
            mirror's log start moves to their end.
        trimmed_to: Largest known log start of the mirror. Either the engine moved the log start there,
            or it has warned about it.
    """

    source_epochs: tuple[tuple[int, int], ...] = ()
    fillers: tuple[int, int] = (0, 0)
    trimmed_to: int = 0


class StoreRequest:
    """Request to store the memory of a partition.

    Attributes:
        is_pending: Whether the memory has changed since it was last stored.
        blocks_writes: Whether writes wait until it is stored.
    """

    def __init__(self) -> None:
        self.is_pending = self.blocks_writes = False

    def make(self, *, before_writes: bool = False) -> None:
        """Request to store the memory, before the next write if `before_writes` is true."""
        self.is_pending = True
        self.blocks_writes |= before_writes

    def finish(self) -> None:
        """Register that the current memory is stored."""
        self.is_pending = self.blocks_writes = False


def epoch_before(epochs: Epochs, offset: int) -> int:
    """Return the leader epoch of the record before an offset. Return NO_EPOCH in a hole or if it is unknown."""
    return next((epoch for epoch, start in reversed(epochs) if start < offset), NO_EPOCH)


def newest_epoch(epochs: Epochs) -> int:
    """Return the newest leader epoch, or NO_EPOCH if none is known."""
    return next((epoch for epoch, _ in reversed(epochs) if epoch != NO_EPOCH), NO_EPOCH)


def with_hole(epochs: Epochs, start: int) -> list[tuple[int, int]]:
    """Return the epochs with a hole after the newest one."""
    return [*epochs, (NO_EPOCH, start)] if epochs and not _ends_in_hole(epochs) else list(epochs)


def _ends_in_hole(epochs: Epochs) -> bool:
    return bool(epochs) and epochs[-1][0] == NO_EPOCH


def with_epochs_of(
    epochs: Epochs, batches: Sequence[BatchHeader], *, wanted: int, end: int, log_start: int
) -> list[tuple[int, int]] | None:
    """Add the epochs of fetched batches. Return None if the epochs do not change.

    Args:
        epochs: Remembered epochs.
        batches: Fetched batches in the order of their offsets.
        wanted: Offset of the fetch. Everything before it was fetched earlier.
        end: Batches that start after this offset are ignored. A batch that starts at this offset is
            used, because it shows whether a hole before it belongs to an epoch.
        log_start: Log start of the mirror. Epochs that ended before it are removed.
    """
    newest = newest_epoch(epochs)
    if not batches or (batches[-1].leader_epoch <= newest and not _ends_in_hole(epochs)):
        return None
    found = list(epochs)
    fetched_until = wanted
    for batch in batches:
        if batch.base_offset > end:
            break
        first = max(batch.base_offset, wanted)
        if batch.leader_epoch > newest or (_ends_in_hole(found) and found[-1][1] <= first):
            while found and found[-1][1] >= first:
                del found[-1]  # The source lost this epoch before it was mirrored.
            if fetched_until < first:
                found = with_hole(found, fetched_until)
            found.append((batch.leader_epoch, first))
            newest = batch.leader_epoch
        fetched_until = max(fetched_until, batch.last_offset + 1)
    while len(found) > 1 and (found[1][1] <= log_start or len(found) > MAX_EPOCHS):
        del found[0]
    return found if found != list(epochs) else None
