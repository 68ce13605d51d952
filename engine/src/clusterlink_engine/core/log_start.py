"""Start of a mirror's log. It follows the start of the source's log, and moves past fillers to delete them."""

from clusterlink_engine.core.events import PartitionStep, Warn
from clusterlink_engine.core.memory import Memory, StoreRequest
from clusterlink_engine.model.states import MirrorWarning

# Number of refused deletions after which a finishing partition keeps its fillers.
MAX_TRIMS_REFUSED = 3

# Fillers are deleted in steps of this number, which take 36 MB. Those of an old log would otherwise fill the disks.
TRIM_STEP = 100_000_000


class LogStart:
    """Start of a mirror's log.

    Attributes:
        at: First offset of the log. -1 before the first probe.
        source: First offset of the source's log, or the first offset to mirror if that is later. -1
            before the first response of the source.
        fillers: See `memory.Memory`.
        trimmed_to: See `memory.Memory`.
        lacks_records: Whether there is a warning that the mirror starts later than its source.
        has_own_retention: Whether only the retention of the mirror deletes records. Fillers are still deleted.
        kept_from: Offset from which records stay although the source has deleted them. See `model.repartition`.
        is_moving: Whether the mirror's cluster is deleting records.
    """

    def __init__(self, first_offset: int, memory: Memory, store_request: StoreRequest, *, lacks_records: bool) -> None:
        """Start with the values that an earlier owner stored. See `Partition` for the arguments."""
        self.at = self.source = -1
        self.fillers = memory.fillers if memory.fillers[1] >= first_offset else (0, first_offset)
        self.trimmed_to = memory.trimmed_to
        self.lacks_records = lacks_records
        self.has_own_retention = False
        self.kept_from: int | None = None
        self.is_moving = False
        self._first_offset = first_offset
        self._store_request = store_request
        self._refused = 0  # Deletions while it finishes.

    @property
    def is_seeding(self) -> bool:
        """Whether the mirror starts with fillers that are not deleted yet, or will get such fillers."""
        return 0 <= self.at < self.fillers[1]

    @property
    def is_overtaken(self) -> bool:
        """Whether the disks of the mirror's brokers may still have fillers for records that the source deleted too early."""
        return self.fillers[1] > self._first_offset

    @property
    def is_right(self) -> bool:
        """Whether no records have to be deleted."""
        return (self.at >= self.source or self.has_own_retention) and self.at >= self.fillers[1]

    @property
    def fillers_end(self) -> int:
        """Offset after the last filler that the log may have. A crash of the mirror's brokers may restore earlier ones."""
        return max(self.fillers[1], self.trimmed_to if self.is_overtaken else 0)

    def target(self, log_end: int, *, is_finishing: bool) -> int:
        """Return the offset at which the log should start. 0 means that no change is needed.

        A finishing mirror keeps records that the source has deleted, but must not keep
        fillers. Earlier fillers were below `trimmed_to`, and a crash of the mirror's brokers may have
        restored them.
        """
        first, end = self.fillers
        if is_finishing:
            return min(end if log_end > first else self.trimmed_to if self.is_overtaken else 0, log_end)
        if log_end < end:
            # The last batch stays, so that the broker keeps the link's producer.
            written = (log_end - 1) // TRIM_STEP * TRIM_STEP
            return written if written > first else 0
        followed = self.source if self.kept_from is None else min(self.kept_from, self.source)
        target = end if self.has_own_retention else max(followed, end)
        return target if target <= log_end else 0

    def source_seen(self, offset: int) -> None:
        """Process the log start in a response of the source."""
        self.source = max(offset, self._first_offset)

    def count_without_fillers(self, first: int, end: int) -> int:
        """Return the number of offsets in a range for which no fillers are planned. The others are already counted as lost."""
        planned = min(end, self.fillers[1]) - max(first, self.fillers[0])
        return end - first - max(planned, 0)

    def add_fillers(self, first: int, end: int, log_end: int) -> None:
        """Register fillers that will be written.

        Earlier fillers either lie below `trimmed_to`, or are incomplete, and the new ones follow them
        directly. So a failover never takes records between two ranges for fillers.
        """
        earlier, earlier_end = self.fillers
        if (self.is_seeding or self.is_overtaken) and self.trimmed_to < earlier_end:
            if log_end >= earlier_end:
                self.trimmed_to = earlier_end
            else:
                first = min(first, earlier)
        if self.fillers != (first, end):
            self.fillers = (first, end)
            # Otherwise the next owner could not distinguish fillers from records.
            self._store_request.make(before_writes=True)

    def keep_from(self, offset: int) -> None:
        """Register that the source has records at offsets that were planned for fillers.

        This happens when the log start of the source moves back.
        """
        first, earlier_end = self.fillers[0], min(self.trimmed_to, offset)
        if offset > first:
            self.fillers = (first, offset)
        elif earlier_end > self._first_offset:
            self.fillers = (earlier_end, earlier_end)  # Earlier fillers may remain below this offset.
        else:
            self.forget_fillers()
        self._store_request.make(before_writes=True)

    def end_fillers(self, log_end: int) -> bool:
        """Register that no filler will follow after the current log end. Return whether the range has changed."""
        if self.fillers[1] <= max(log_end, self._first_offset):
            return False
        self.keep_from(log_end)
        return True

    def forget_fillers(self) -> None:
        """Forget the fillers, because a crash of the mirror's brokers cannot restore them any more."""
        self.fillers = (0, self._first_offset)
        self._store_request.make()

    # Deletion of records.

    def follow_source(self, log_end: int) -> PartitionStep | None:
        """Delete the records that the source has deleted, once the mirror's log reaches that offset."""
        target = self.target(log_end, is_finishing=False)
        if self.at >= target or self.is_moving:
            return None
        if target > self.trimmed_to:
            self.trimmed_to = target
            # Otherwise the next owner would conclude that another client deleted the records.
            self._store_request.make()
            return PartitionStep(must_store=True)
        return None if self._store_request.is_pending else self._move(target)

    def prepare_finish(self, log_end: int) -> PartitionStep | None:
        """Delete the fillers of a finishing mirror. Nothing may be in flight."""
        target = self.target(log_end, is_finishing=True)
        if self.at < target:
            return None if self.is_moving else self._move(target)
        # Otherwise the records that producers write at these offsets would be taken for fillers.
        return PartitionStep(must_store=True) if self.end_fillers(log_end) else None

    def _move(self, target: int) -> PartitionStep:
        self.is_moving = True
        return PartitionStep(trim_to=target)

    def moved(self, log_start: int | None, name: str, log_end: int, *, is_finishing: bool) -> PartitionStep | None:
        """Process the log start after a deletion. None means that the deletion failed and can be retried.

        Returns:
            A warning if a finishing mirror keeps its fillers, because a failover has to complete
            even if the mirror's cluster refuses the deletion. Otherwise None.
        """
        self.is_moving = False
        if log_start is not None:
            self.at = max(self.at, log_start)
        elif is_finishing:
            self._refused += 1
            if self._refused == MAX_TRIMS_REFUSED:
                return PartitionStep(warning=self.leave_fillers(name, log_end))
        return None

    # Warnings.

    def compare(self, name: str) -> Warn | None:
        """Return a warning if the log starts later than the source's log, and the engine did not move it.

        The warning is returned once. It is withdrawn when the source has deleted these records, too.
        """
        if self.lacks_records and self.source >= self.trimmed_to:
            self.lacks_records = False
            self._store_request.make()
            return Warn(MirrorWarning.RECORDS_MAY_BE_MISSING, "")
        if self.has_own_retention or self.source < 0 or self.at <= max(self.source, self.trimmed_to):
            return None
        self.trimmed_to = self.at
        self.lacks_records = True
        self._store_request.make()
        return Warn(
            MirrorWarning.RECORDS_MAY_BE_MISSING,
            f"{name}: the mirror starts at offset {self.at}, but its source starts at offset {self.source}. Another client "
            "or a retention setting deleted the records in between from the mirror.",
        )

    def leave_fillers(self, name: str, log_end: int) -> Warn:
        """Return a warning that the fillers remain, because the mirror's cluster refuses to delete them."""
        end = self.target(log_end, is_finishing=True)
        first = max(self.fillers[0] if self.fillers[0] < end else 0, self.at)
        self.fillers = (0, 0)
        return Warn(
            MirrorWarning.FILLERS_MAY_REMAIN,
            f"{name}: consumers can see fillers at offsets {first} to {end - 1}, because the mirror's cluster refused to "
            f"delete them. Delete the records below offset {end} with kafka-delete-records.",
        )
