"""Decide whether a topic that becomes a mirror continues at its end, or is deleted and copied again. Pure.

This is the one rule of failback, restore, undo, repair and adoption. It compares the topic with its future source:

* If they are equal as far as the topic reaches, and that can be shown, it continues. Nothing is copied twice.
* If it has a *tail* of records that its source lacks, the user's choice of `Differences` decides.
* Only a new copy is possible if a client has re-created it, if it has more partitions than its source or a hanging
  transaction, or if the user has chosen a start offset. `Continuation.obstacle` names these.

Records that only this topic has are set aside before they are deleted, unless the request gives them up.
"""

from dataclasses import dataclass
from enum import StrEnum

from clusterlink_engine.model import spans
from clusterlink_engine.model.continuation import Continuation, LogPair, Truncation
from clusterlink_engine.model.diverged import MAX_RANGES


class Differences(StrEnum):
    """What a user has chosen for a topic with records that its source lacks. The option has the names in lower case."""

    REFUSE = "REFUSE"
    """The command is refused."""
    KEEP = "KEEP"
    """They stay, and the two logs differ in that range of offsets. A compacted topic is copied again instead."""
    TRIM = "TRIM"
    """They are set aside, and all records of the partition up to the end of the tail are deleted."""
    RECOPY = "RECOPY"
    """They are set aside, and the topic is deleted and copied again. This is the default of a failback."""

    @property
    def needs_equal_logs(self) -> bool:
        """Whether a topic continues only if it has no such records."""
        return self in (Differences.REFUSE, Differences.RECOPY)


@dataclass(frozen=True, slots=True)
class Treatment:
    """What a choice does with one topic. Exactly one of `continues`, `is_copied_again` and `is_refused` is true."""

    logs: Continuation
    choice: Differences

    @classmethod
    def exact(cls, logs: Continuation) -> "Treatment":
        """Return the treatment that allows no difference."""
        return cls(logs, Differences.REFUSE)

    @classmethod
    def keeping(cls, logs: Continuation) -> "Treatment":
        """Return the treatment of `--differences keep`."""
        return cls(logs, Differences.KEEP)

    @classmethod
    def trimming(cls, logs: Continuation) -> "Treatment":
        """Return the treatment of `--differences trim`."""
        return cls(logs, Differences.TRIM)

    @property
    def continues(self) -> bool:
        """Whether the topic stays, and copying continues at its end."""
        return not self.obstacle

    @property
    def is_copied_again(self) -> bool:
        """Whether the topic is deleted, and copied again from its source."""
        if self.continues:
            return False
        if self.choice is Differences.RECOPY:
            return True
        if self.logs.is_empty:  # It has never had a record, so no choice protects anything.
            return True
        # In a compacted topic, a wrong value of a key would stay for ever. So KEEP and TRIM fall back to a new copy.
        has_compacted_tail = self.logs.is_compacted and self.logs.tail > 0
        return has_compacted_tail and self.choice is not Differences.REFUSE

    @property
    def is_refused(self) -> bool:
        """Whether the topic can neither continue nor be deleted with this choice."""
        return not self.continues and not self.is_copied_again

    @property
    def obstacle(self) -> str:
        """Why the topic cannot continue with this choice, as a clause. Empty if it can."""
        if self.logs.obstacle:
            return self.logs.obstacle
        # The most severe kind comes first, whichever partition has it.
        for check in (self._contradiction, self._forbidden_tail, self._missing_proof, self._too_many_ranges):
            for index, log in self.logs.partitions.items():
                if obstacle := check(index, log):
                    return obstacle
        if self.logs.is_open and self.choice.needs_equal_logs:
            return "a transaction on it has not ended"
        return ""

    def _contradiction(self, index: int, log: LogPair) -> str:
        if not log.is_contradicted:
            return ""
        return f"partition {index} has no record in common with its source, and differs at offset {log.common.end}"

    def _forbidden_tail(self, index: int, log: LogPair) -> str:
        if not log.tail:
            return ""
        difference = f"partition {index} differs from its source from offset {log.common.end} on"
        if self.choice.needs_equal_logs:
            return difference
        return f"it is compacted, and {difference}" if self.logs.is_compacted else ""

    def _missing_proof(self, index: int, log: LogPair) -> str:
        if log.is_shown or not self.choice.needs_equal_logs:
            return ""
        return f"its source has deleted the records of partition {index} that could show that both are equal"

    def _too_many_ranges(self, index: int, log: LogPair) -> str:
        gets_range = self.choice is Differences.KEEP and log.tail > 0
        if gets_range and len(self.logs.ranges.get(index, ())) >= MAX_RANGES:
            return f"partition {index} has {MAX_RANGES} diverged ranges already"
        return ""

    @property
    def refusal(self) -> str:
        """Why it is refused, as a clause, and a sentence with the choices that would work."""
        others = (self.keeping(self.logs), self.trimming(self.logs))
        choices = [other.choice for other in others if other.continues] + [Differences.RECOPY]
        names = " or ".join(choice.lower() for choice in choices)
        return f"{self.obstacle}. Repeat the command for this topic with the differences {names}."

    @property
    def new_first_offsets(self) -> dict[int, int]:
        """Offsets below which a trim deletes all records. Empty for the other choices."""
        return self.logs.trimmed() if self.choice is Differences.TRIM else {}

    @property
    def removed(self) -> dict[int, int]:
        """Offsets below which the records of each partition are deleted."""
        return self.logs.ends if self.is_copied_again else self.logs.new_starts(self.new_first_offsets)

    @property
    def trim_sizes(self) -> dict[int, int]:
        """Number of the offsets that each partition loses by a trim, with those whose records its source has."""
        if self.is_copied_again:
            return {}
        logs = self.logs.logs
        return {
            index: max(end - logs[index].start, 0) for index, end in self.new_first_offsets.items() if index in logs
        }

    @property
    def losses(self) -> list[Truncation]:
        """Last copies: the records that are deleted, and that the source lacks.

        Each partition that continues has a last entry that ends at its log end, also if it is empty.
        """
        removed = self.removed
        only_here = spans.without(spans.below(removed), self.logs.elsewhere)
        losses = []
        for index, log in self.logs.logs.items():
            loses_tail = removed.get(index, 0) >= log.end
            tail_start = max(log.common.end, log.start) if loses_tail else log.end
            assert log.start <= tail_start <= log.end, log
            before_tail = spans.common({index: only_here.get(index, ())}, {index: [(0, tail_start)]})
            for first, end in before_tail.get(index, ()):
                losses += _split_at_source_start(index, first, end, log.source_start)
            if index in self.logs.partitions:
                losses.append(Truncation(index, tail_start, log.end - tail_start))
        return losses


def _split_at_source_start(index: int, first: int, end: int, source_start: int) -> list[Truncation]:
    """Tell the records that the source has deleted from those that it has never had."""
    middle = min(max(source_start, first), end)
    deleted_there = Truncation(index, first, middle - first, is_before_log_start=True)
    never_there = Truncation(index, middle, end - middle)
    return [truncation for truncation in (deleted_there, never_there) if truncation.size]
