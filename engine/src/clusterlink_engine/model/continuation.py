"""Logs of a topic that is to become a mirror, beside those of its source. Pure.

No client can cut off the end of a log, so copying can only continue at that end. `treatment` decides what happens if the log
has a *tail* that its source lacks.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from types import MappingProxyType
from typing import NamedTuple

from clusterlink_engine.model import diverged, spans
from clusterlink_engine.model.common_end import Common
from clusterlink_engine.model.diverged import Diverged, Ranges
from clusterlink_engine.model.spans import Span, Spans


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


class LateRecords(NamedTuple):
    """Records in the tail of a former source that late batches have brought to the other topic after its failover.

    Attributes:
        originals: Their offsets in the tail.
        copies: Offsets of these batches in the other topic.
    """

    originals: tuple[Span, ...] = ()
    copies: tuple[Span, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class LogPair:
    """Log of a partition that is to become the mirror, beside that of its source.

    Records from `common.end` on are only in this log. The offsets of the source are read at another moment, and `expected`
    is stored, so they can be anywhere.

    Attributes:
        start: Log start.
        end: Log end.
        source_start: Log start of the source.
        source_end: End of the source's committed records.
        expected: Offset up to which both were equal according to the stored state.
        common: Where they part.
        expired: Offset below which the retention that the owners of both topics have chosen has ended.
        source_expired: The same in the log of the source, if that starts earlier.
        late: Records of its tail that the source has at other offsets.
    """

    start: int
    end: int
    source_start: int
    source_end: int
    expected: int
    common: Common
    expired: int = 0
    source_expired: int = 0
    late: LateRecords = LateRecords()  # noqa: RUF009 - immutable

    def __post_init__(self) -> None:
        """Assert the order of the offsets of its own log. A wrong one would decide which records are deleted."""
        assert self.start >= 0, self
        assert self.start <= self.end, self
        assert self.common.end <= self.end, self

    @classmethod
    def equal_to(cls, end: int) -> "LogPair":
        """Return two logs that are known to be equal from 0 to their common end."""
        return cls(start=0, end=end, source_start=0, source_end=end, expected=end, common=Common.assumed(end))

    @classmethod
    def alone(cls, start: int, end: int, expected: int = 0) -> "LogPair":
        """Return a log of which the source has no record."""
        return cls(start=start, end=end, source_start=0, source_end=0, expected=expected, common=Common.assumed(start))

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
    def is_same_history(self) -> bool:
        """Whether the logs have an equal record, or the source goes on where this log ends without any."""
        return self.common.last_equal is not None or self.start == self.end == self.source_start

    def with_new_source(self, *, is_compacted: bool) -> "LogPair":
        """Return the logs without what is only assumed to be equal."""
        if (last_equal := self.common.last_equal) is None:
            return replace(self, common=Common.assumed(self.start), expected=self.start)
        # Behind the last equal record, the cleaner may have removed the records that would differ.
        return replace(self, common=self.common._replace(end=last_equal + 1)) if is_compacted else self

    @property
    def read_until(self) -> int:
        """Offset up to which a consumer of this log has read records of the source. The log may have been longer."""
        return min(self.common.end if self.tail else max(self.end, self.expected), self.source_end)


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
        source_id: Id of the topic with which it was compared. Empty if there is none.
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
    source_id: str = ""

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

    def with_new_source(self) -> "Continuation":
        """Return the result for a source that was created again, as by the failback of another standby.

        Nothing that is stored applies to that topic, so only equal records show that it continues the same log.
        """
        logs = {index: log.with_new_source(is_compacted=self.is_compacted) for index, log in self.partitions.items()}
        obstacle = self.obstacle
        if not all(log.is_same_history for log in self.partitions.values()):
            obstacle = "its source was created again, and has other records"
        return self._replace(partitions=logs, obstacle=obstacle)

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
        gone = spans.below({index: log.first_kept for index, log in self.logs.items()})
        return spans.union(self.equal, self.late, gone)

    @property
    def late(self) -> Spans:
        """Offsets in the tails whose records the active topic has got from late batches."""
        return spans.union({index: log.late.originals for index, log in self.partitions.items()})

    @property
    def late_in_place(self) -> Spans:
        """Offsets behind the expected ends that are shown to be equal: a late batch has come before any application."""
        shown = {
            index: [(max(log.expected, log.start, log.source_start), log.common.last_equal + 1)]
            for index, log in self.partitions.items()
            if log.common.last_equal is not None
        }
        return spans.union(shown)

    @property
    def late_copies(self) -> Spans:
        """Offsets of the active topic that have late batches."""
        return spans.union({index: log.late.copies for index, log in self.partitions.items()}, self.late_in_place)

    @property
    def lost(self) -> Spans:
        """Offsets in the tails whose records the source has nowhere."""
        return spans.without(self.tails, self.late)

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
