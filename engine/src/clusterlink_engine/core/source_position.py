"""Position of a partition in its source's log.

It turns fetched batches into plan steps, and checks that they continue the log that was mirrored before.
"""

from collections.abc import Iterable, Sequence

from clusterlink_engine.core.batch_header import BatchHeader, FailureReason, has_holes
from clusterlink_engine.core.copy_plan import Copy, Gap, PlanStep, Recode, read
from clusterlink_engine.core.failures import marker_displaced
from clusterlink_engine.core.memory import NO_EPOCH, Epochs, StoreRequest
from clusterlink_engine.core.source_history import Dispute, SourceHistory


class SourcePosition:
    """Offset at which the next fetch starts, and what is known about the source's log before it.

    Attributes:
        offset: Offset of the next fetch. -1 before the first probe. It is below the mirror's log end while the last
            markers of an earlier owner are compared: one that was written late or twice has the offset of a record.
        refusal: Reason why the records at `offset` cannot be mirrored. None if they can.
        newest_timestamp: Newest timestamp in the last batch before `offset`, in milliseconds. -1 if unknown.
    """

    def __init__(self, epochs: Epochs, store_request: StoreRequest, diverged: tuple[int, int] = (0, 0)) -> None:
        """Start with the leader epochs that an earlier owner stored. See `Partition` for `diverged`."""
        self._diverged = diverged
        self.offset = -1
        self.refusal: FailureReason | None = None
        self.newest_timestamp = -1
        self._history = SourceHistory(epochs)
        self._store_request = store_request

    @property
    def last_epoch(self) -> int:
        """Leader epoch of the last record before `offset`. NO_EPOCH if it is unknown, or must not be compared."""
        return self._history.epoch_before(self.offset)

    @property
    def epochs(self) -> Epochs:
        """Leader epochs of the fetched records."""
        return self._history.epochs

    def move(self, offset: int) -> None:
        """Fetch from another offset on, and end the comparison of leader epochs."""
        self.offset = offset
        self.refusal = self._history.dispute = None

    def skip(self, end: int) -> None:
        """Continue at the offset `end`, because the source has no records before it any more."""
        self._history.add_hole(self.offset)
        self.offset = end

    def skip_comparisons(self, log_start: int, log_end: int) -> None:
        """End comparisons with records that the source has deleted.

        Args:
            log_start: Start of the source's log.
            log_end: End of the mirror's log.
        """
        if self._history.dispute is not None:
            self.offset = self._history.skip_below(log_start, self.offset)
            self._store_unless_disputed()
        self.offset = max(self.offset, min(log_start, log_end))

    def wait_at(self, source_end: int) -> bool:
        """Fetch at the end of a source that has not reached the end of a diverged range, and return whether it is such."""
        first, end = self._diverged
        if is_in_range := first <= source_end < self.offset <= end:
            self.offset = source_end
        return is_in_range

    def pass_range(self, last_stable: int) -> bool:
        """Follow the source through a diverged range, and return whether the last fetch was in it. Nothing there is copied."""
        first, end = self._diverged
        if is_in_range := first <= self.offset < end:
            self.offset = max(self.offset, min(last_stable, end))
        return is_in_range

    def diverged(self, epoch: int, end_offset: int) -> FailureReason | None:
        """Process a response that says that the source's log differs from the fetched records (KIP-595).

        Args:
            epoch: Largest leader epoch in the source's log that is not above the last fetched one.
            end_offset: End offset of that epoch.

        Returns:
            A refusal if the source lost records. Otherwise None, and `offset` is where the comparison
            of batches starts.
        """
        if self.last_epoch == NO_EPOCH:
            return None
        found = self._history.contradict(epoch, end_offset, self.offset)
        if isinstance(found, FailureReason):
            return found
        self.offset = found
        return None

    def plan(
        self,
        batches: Sequence[BatchHeader],
        aborted: Sequence[tuple[int, int]],
        *,
        log_start: int,
        log_end: int,
        write_limit: int | None,
    ) -> list[PlanStep]:
        """Return the steps that write the batches of a fetch at `offset`, in order, and move behind them.

        Args:
            batches: Headers of the batches.
            aborted: See `copy_plan.read`.
            log_start: Start of the mirror's log.
            log_end: End of the mirror's log.
            write_limit: Everything after the first step that ends above this offset is fetched again later.
                None means no limit.
        """
        if self._history.dispute is not None:
            self._compare(batches, self._history.dispute)
            return []
        reading = read(batches, aborted, self.offset, self.newest_timestamp).until(write_limit)
        for batch in reversed(batches):
            if batch.last_offset < reading.end:  # The others are fetched again.
                self.newest_timestamp = batch.max_timestamp
                break
        steps = reading.pieces
        if self.offset < log_end:
            rest = _behind_markers(steps, log_end)
            if isinstance(rest, FailureReason):
                self.offset, self.refusal = log_end, rest
                return []
            steps = rest
        self.refusal = reading.refusal
        if not self._note_epochs(batches, reading.end, log_start, log_end):
            return []
        self.offset = reading.end
        return steps

    def _compare(self, batches: Iterable[BatchHeader], dispute: Dispute) -> None:
        """Check whether the source lost records. Use the batches that it has in the disputed epoch."""
        found = self._history.compare(batches, self.offset)
        if isinstance(found, FailureReason):
            self.offset, self.refusal = dispute.fetch_offset, found
        else:
            self.offset = found
            self._store_unless_disputed()

    def _store_unless_disputed(self) -> None:
        if self._history.dispute is None:
            self._store_request.make()

    def _note_epochs(self, batches: Sequence[BatchHeader], end: int, log_start: int, log_end: int) -> bool:
        """Remember the source's leader epochs. Return False if they show that the source lost records.

        In that case, a hole on the mirror may not be a hole at the source.
        """
        found = self._history.add(batches, wanted=self.offset, end=end, log_start=log_start)
        if isinstance(found, FailureReason):
            self.offset, self.refusal = max(self.offset, log_end), found
            return False
        if found:
            self._store_request.make(before_writes=True)
        return True


def _behind_markers(steps: Iterable[PlanStep], log_end: int) -> list[PlanStep] | FailureReason:
    """Return what is left of steps if markers fill their offsets up to a log end, or a refusal if a record has one."""
    left: list[PlanStep] = []
    exact_below = log_end
    for step in steps:
        first = step.batch.base_offset if isinstance(step, Copy) else step.first
        if first >= log_end:
            left.append(step)
        elif isinstance(step, Gap):
            left += [step._replace(first=log_end)] if step.end > log_end else []
        else:
            exact_below = min(exact_below, first)
            if not (isinstance(step, Recode) and has_holes(step.batch)):
                return marker_displaced(first)._replace(exact_below=exact_below)
            left.append(step)  # Its holes are known only after decoding. See `Partition.tail_decoded`.
    return left
