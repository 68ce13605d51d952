"""Where an existing topic continues as a mirror: the one rule of restore, undo, repair and adoption. Pure.

No client can cut off the end of a log, so copying can only continue at that end. If the log has a *tail* that its source
lacks, the user chooses between a new copy and a stored range in which the two logs differ.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import StrEnum
from types import MappingProxyType
from typing import NamedTuple

from clusterlink_engine.model import diverged, spans
from clusterlink_engine.model.common_end import Common
from clusterlink_engine.model.diverged import MAX_RANGES, Diverged, Ranges
from clusterlink_engine.model.spans import Spans


class Differences(StrEnum):
    """What a user has chosen for a topic with records that its source lacks. The option has the names in lower case."""

    REFUSE = "REFUSE"
    KEEP = "KEEP"
    TRIM = "TRIM"
    """They are set aside, and all records of the partition up to the end of the tail are deleted."""
    RECOPY = "DELETE"
    """They are set aside, and the topic is deleted and copied again."""

    @property
    def needs_equal_logs(self) -> bool:
        """Whether a topic continues only if it has no such records."""
        return self in (Differences.REFUSE, Differences.RECOPY)


class Truncation(NamedTuple):
    """Records that a partition loses, and that its source lacks: `size` offsets, starting at `offset`."""

    partition: int
    offset: int
    size: int
    is_before_log_start: bool = False
    is_of_mirror: bool = False


def offsets_of(truncations: Iterable[Truncation]) -> Spans:
    """Return the offsets of truncations."""
    return spans.union(*({cut.partition: [(cut.offset, cut.offset + cut.size)]} for cut in truncations))


@dataclass(frozen=True, slots=True, kw_only=True)
class LogPair:
    """Log of a partition that is to become the mirror, beside that of its source.

    Invariant: 0 <= start <= end, and common.end <= end. Records from `common.end` on are only in this log. The offsets of
    the source are read at another moment, and `expected` is stored, so they can be anywhere.

    Attributes:
        start: Log start.
        end: Log end.
        source_start: Log start of the source.
        source_end: End of the source's committed records.
        expected: Offset up to which both were equal according to the stored state.
        common: Where they part.
        expired: Offset below which the retention that the owners of both topics have chosen has ended.
        source_expired: The same in the log of the source, if that starts earlier.
    """

    start: int
    end: int
    source_start: int
    source_end: int
    expected: int
    common: Common
    expired: int = 0
    source_expired: int = 0

    @classmethod
    def equal_to(cls, end: int) -> "LogPair":
        """Return two logs that are known to be equal from 0 to their common end."""
        return cls(start=0, end=end, source_start=0, source_end=end, expected=end, common=Common.assumed(end))

    @property
    def first_kept(self) -> int:
        """First offset whose record must not be lost. An expired record before the source's start needs no copy."""
        return max(self.start, min(self.expired, self.source_start, self.common.end))

    @property
    def tail(self) -> int:
        """Number of offsets at its end that the source lacks."""
        return self.end - self.common.end

    @property
    def head(self) -> int:
        """Number of older offsets that only the source has, and that have not expired."""
        return max(min(self.start, self.source_end) - max(self.source_start, self.source_expired), 0)

    @property
    def is_contradicted(self) -> bool:
        """Whether the logs differ where they should be equal, and have no equal record."""
        return self.common.last_equal is None and self.common.differs and self.common.end < self.expected

    @property
    def is_shown(self) -> bool:
        """Whether the source continues its records, and they are shown to be equal, or it has none."""
        has_none = self.source_start <= self.start or self.start >= self.common.end
        is_equal = self.common.last_equal is not None or (has_none and not self.is_contradicted)
        return is_equal and self.source_start <= self.end

    @property
    def read_until(self) -> int:
        """Offset up to which a consumer of this log has read records of the source. The log may have been longer."""
        return self.common.end if self.tail else max(self.end, min(self.expected, self.source_end))


class Continuation(NamedTuple):
    """Topic that is to become a mirror.

    Attributes:
        partitions: Those that continue.
        ranges: Its stored ranges, without trimmed ones.
        is_compacted: Whether one of both topics is compacted. A wrong value of a key would stay for ever.
        obstacle: Why only a new copy is possible, whatever the logs have, as a clause. Empty if there is no such reason.
        is_open: Whether a transaction has not ended, whose marker will move a log end.
        retention_ms: Time after which the source deletes records, or -1.
        working: The other partitions, in a repair. A trim can delete their records too.
        begins_to_follow: Whether it will delete the records that its source has deleted before.
        begins_to_compact: Whether only its source is compacted, which may therefore lack any of its records.
    """

    partitions: Mapping[int, LogPair]
    ranges: Ranges = MappingProxyType({})
    is_compacted: bool = False
    obstacle: str = ""
    is_open: bool = False
    retention_ms: int = -1
    working: Mapping[int, LogPair] = MappingProxyType({})
    begins_to_follow: bool = False
    begins_to_compact: bool = False

    @property
    def ends(self) -> dict[int, int]:
        """Log ends, at which copying continues."""
        return {index: log.end for index, log in self.partitions.items()}

    @property
    def tail(self) -> int:
        """Number of offsets in the tails of all partitions."""
        return sum(log.tail for log in self.partitions.values())

    @property
    def is_empty(self) -> bool:
        """Whether no record was ever written to it."""
        return not any(self.ends.values())

    def why_not(self, differences: Differences) -> str:
        """Return why the topic cannot continue with this choice, as a clause. Empty if it can."""
        if self.obstacle:
            return self.obstacle
        for index, log in self.partitions.items():
            if log.is_contradicted:
                return (
                    f"partition {index} has no record in common with its source, and differs at offset {log.common.end}"
                )
        for index, log in self.partitions.items():
            if log.tail and (self.is_compacted or differences.needs_equal_logs):
                what = "" if differences.needs_equal_logs else "it is compacted, and "
                return f"{what}partition {index} differs from its source from offset {log.common.end} on"
        for index, log in self.partitions.items():
            if differences.needs_equal_logs and not log.is_shown:
                return f"its source has deleted the records of partition {index} that could show that both are equal"
            if differences is Differences.KEEP and log.tail and len(self.ranges.get(index, ())) >= MAX_RANGES:
                return f"partition {index} has {MAX_RANGES} diverged ranges already"
        return "a transaction on it has not ended" if self.is_open and differences.needs_equal_logs else ""

    def is_copied_again(self, differences: Differences) -> bool:
        """Return whether a restore or undo deletes the topic. If it cannot continue either, that is refused."""
        cannot_keep = self.is_compacted and self.tail > 0 and not differences.needs_equal_logs
        is_allowed = differences is Differences.RECOPY or self.is_empty or cannot_keep
        return is_allowed and bool(self.why_not(differences))

    def kept(self, ranges: Ranges, now: int) -> dict[int, tuple[Diverged, ...]]:
        """Return the ranges of the mirror topic after it has continued at the time `now`."""
        found = diverged.below(ranges, self.ends)
        for index, log in self.partitions.items():
            common, end = log.common, log.end
            if common.end < end:
                entry = common.end if common.last_equal is None else common.last_equal + 1
                new = Diverged(common.end, end, entry, now + self.retention_ms if self.retention_ms >= 0 else 0)
                found[index] = diverged.joined(found.get(index, ()), new)
        return found

    def trimmed(self) -> dict[int, int]:
        """Return the new log starts of the partitions that have a tail or a range."""
        return {index: some[-1].end for index, some in self.kept(self.ranges, 0).items()}

    @property
    def logs(self) -> dict[int, LogPair]:
        """All partitions, in their order."""
        return dict(sorted({**self.working, **self.partitions}.items()))

    @property
    def equal(self) -> Spans:
        """Offsets at which both logs have the same records."""
        if self.begins_to_compact:
            return {}
        both = {index: [(max(log.start, log.source_start), log.common.end)] for index, log in self.logs.items()}
        return spans.without(both, diverged.offsets(self.ranges))

    @property
    def elsewhere(self) -> Spans:
        """Offsets that need no further copy, because the source has their records, or they are gone or have expired."""
        return spans.union(self.equal, spans.below({index: log.first_kept for index, log in self.logs.items()}))

    @property
    def tails(self) -> Spans:
        """Offsets of the tails."""
        return spans.union({index: [(log.common.end, log.end)] for index, log in self.partitions.items()})

    def new_starts(self, trimmed: Mapping[int, int]) -> dict[int, int]:
        """Return the offsets below which records are deleted if the topic continues, and is trimmed up to some offsets."""
        logs = self.partitions or self.working  # The working partitions of a repair follow already.
        if self.begins_to_compact:
            return {index: log.end for index, log in logs.items()}
        followed = {index: min(log.source_start, log.end) for index, log in logs.items() if self.begins_to_follow}
        return followed | {index: max(end, followed.get(index, 0)) for index, end in trimmed.items()}

    def removed(self, differences: Differences) -> dict[int, int]:
        """Return the offsets below which records are deleted with this choice."""
        if self.is_copied_again(differences):
            return self.ends
        return self.new_starts(self.trimmed() if differences is Differences.TRIM else {})

    def trim_sizes(self, differences: Differences) -> dict[int, int]:
        """Return how many offsets each partition loses by a trim, with those whose records its source has."""
        logs, is_trim = self.logs, differences is Differences.TRIM and not self.is_copied_again(differences)
        ends = self.trimmed() if is_trim else {}
        return {index: max(end - logs[index].start, 0) for index, end in ends.items() if index in logs}

    def lacks(self, index: int, first: int, end: int) -> bool:
        """Return whether the source lacks the records of a partition from the offset `first` to `end`."""
        log = self.logs.get(index)
        is_outside = log is not None and (first >= log.common.end or end <= log.source_start or self.begins_to_compact)
        return is_outside or any(each.first <= first and end <= each.end for each in self.ranges.get(index, ()))

    def losses(self, differences: Differences) -> list[Truncation]:
        """Return the records that are deleted and that the source lacks.

        Each partition that continues has a last entry that ends at its log end, also if it is empty.
        """
        removed, found = self.removed(differences), []
        only_here = spans.without(spans.below(removed), self.elsewhere)
        for index, log in self.logs.items():
            tail = max(log.common.end, log.start) if removed.get(index, 0) >= log.end else log.end
            for first, end in spans.common({index: only_here.get(index, ())}, {index: [(0, tail)]}).get(index, ()):
                older = min(max(log.source_start, first), end)
                if first < older:
                    found.append(Truncation(index, first, older - first, is_before_log_start=True))
                if older < end:
                    found.append(Truncation(index, older, end - older))
            if index in self.partitions:
                found.append(Truncation(index, tail, log.end - tail))
        return found
