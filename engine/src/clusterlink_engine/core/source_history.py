"""Check with leader epochs whether the source still has the log that was mirrored.

If the log of a source differs from the fetched records, its response to a fetch contains its own
epoch (KIP-595). This does not prove that records were lost. The cleaner can remove all batches of an
epoch, and a replica that copied the log afterwards does not know this epoch. So the engine compares
the first batch that still exists.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from clusterlink_engine.core.batch_header import BatchHeader, FailureReason
from clusterlink_engine.core.memory import NO_EPOCH, Epochs, epoch_before, with_epochs_of, with_hole
from clusterlink_engine.model.states import MirrorError


class Dispute(NamedTuple):
    """Leader epoch that the source does not know, although its batches were fetched up to `fetch_offset`."""

    epoch: int
    fetch_offset: int


class SourceHistory:
    """Leader epochs of the fetched records.

    Attributes:
        epochs: See `memory.Epochs`.
        dispute: Leader epoch that is being checked, or None. During a check, fetched records are not
            written.
    """

    def __init__(self, epochs: Epochs) -> None:
        self.epochs = list(epochs)
        self.dispute: Dispute | None = None

    def epoch_before(self, offset: int) -> int:
        """Return the epoch of the last fetched record before an offset. NO_EPOCH disables the comparison."""
        return NO_EPOCH if self.dispute is not None else epoch_before(self.epochs, offset)

    def contradict(self, epoch: int, end_offset: int, fetch_offset: int) -> int | FailureReason:
        """Process a response that says that the source's log differs before the fetch offset.

        Args:
            epoch: Largest leader epoch in the source's log that is not above the last fetched one.
            end_offset: End offset of that epoch.
            fetch_offset: Offset of the fetch.

        Returns:
            Offset at which the comparison of batches starts, or a refusal if the source lost records.
        """
        fetched = self.epoch_before(fetch_offset)
        if epoch < fetched and end_offset >= fetch_offset:
            self.dispute = Dispute(fetched, fetch_offset)
            return dict(self.epochs)[fetched]
        return _truncated(
            fetched, epoch, fetch_offset, min(end_offset, fetch_offset), f", up to offset {end_offset - 1}"
        )

    def compare(self, batches: Iterable[BatchHeader], fetch_offset: int) -> int | FailureReason:
        """Compare the first batch that the source has at or after the start of the disputed epoch.

        Returns:
            Offset of the next fetch, or a refusal if the source lost records.
        """
        dispute = self.dispute
        found = next((batch.leader_epoch for batch in batches if batch.last_offset >= fetch_offset), NO_EPOCH)
        if dispute is None or found == NO_EPOCH:
            return fetch_offset  # The source has no readable batch there yet.
        if found < dispute.epoch:
            self.dispute = None
            return _truncated(dispute.epoch, found, dispute.fetch_offset, fetch_offset)
        return self._go_on(dispute)

    def skip_below(self, log_start: int, fetch_offset: int) -> int:
        """Return the offset of the next fetch after the source deleted everything below `log_start`."""
        dispute = self.dispute
        if dispute is None or log_start <= fetch_offset:
            return fetch_offset
        return log_start if log_start < dispute.fetch_offset else self._go_on(dispute)

    def _go_on(self, dispute: Dispute) -> int:
        """End the check. Return the offset of the fetch that started it, and never compare this epoch again."""
        self.dispute = None
        self.epochs = [(NO_EPOCH if epoch == dispute.epoch else epoch, start) for epoch, start in self.epochs]
        return dispute.fetch_offset

    def add_hole(self, start: int) -> None:
        """Register that the source has no records between an offset and the next fetched batch."""
        self.epochs = with_hole(self.epochs, start)

    def add(self, batches: Sequence[BatchHeader], *, wanted: int, end: int, log_start: int) -> bool | FailureReason:
        """Remember the epochs of fetched batches. See `with_epochs_of` for the arguments.

        Returns:
            Whether the epochs changed, or a refusal if the source lost the batch after a hole. Without
            this batch, the hole is not proven.
        """
        epochs = with_epochs_of(self.epochs, batches, wanted=wanted, end=end, log_start=log_start)
        if epochs is None:
            return False
        behind_hole, behind = next(
            ((epoch, start) for epoch, start in self.epochs if start >= wanted and epoch != NO_EPOCH), (NO_EPOCH, -1)
        )
        newer = next((epoch for epoch, start in epochs if epoch > behind_hole and start <= behind), NO_EPOCH)
        if newer != NO_EPOCH and self.epoch_before(wanted) == NO_EPOCH:
            return FailureReason(
                MirrorError.UNEXPECTED_TRUNCATION,
                f"the source lost records. Offset {behind} was written in leader epoch {behind_hole}, but now epoch {newer} "
                "starts before it. So the source may have records at offsets that are gaps on the mirror.",
                wanted,
            )
        self.epochs = epochs
        return True


def _truncated(fetched: int, found: int, fetch_offset: int, exact_below: int, where: str = "") -> FailureReason:
    return FailureReason(
        MirrorError.UNEXPECTED_TRUNCATION,
        "the source lost records that are on the mirror, because of an unclean leader election or lost disks. The records up "
        f"to offset {fetch_offset - 1} were written in leader epoch {fetched}, but the source's log has only epoch {found} "
        f"there{where}.",
        exact_below,
    )
