"""Stored description of records that were set aside, because they had to give up their offsets. Pure."""

from collections.abc import Iterable
from enum import StrEnum
from typing import NamedTuple

from pydantic import Field

from clusterlink_engine.base.errors import Side
from clusterlink_engine.model import spans
from clusterlink_engine.model.spans import Span, Spans
from clusterlink_engine.model.stored import Named, Stored

# A failover asks a living source for its log ends right before it begins.
_JUST_BEFORE_MS = 1_000


class Cause(StrEnum):
    """Why records were set aside."""

    RESTORE = "RESTORE"
    """A failback or restore has deleted the former source."""
    UNDO = "UNDO"
    """The undo of a failover has deleted the topic."""
    REBUILD = "REBUILD"
    DELETE = "DELETE"
    """The mirror topic was deleted during its first copy."""
    TRIM = "TRIM"
    OLDER = "OLDER"
    """The topic began to follow a source that had deleted them."""
    DIVERGED = "DIVERGED"
    """They are one side of a diverged range."""


class RecordCount(NamedTuple):
    """Amount of some committed records.

    Attributes:
        records: Their number.
        size: Bytes that they take in the topic of the sets.
        newer: Number of those that were written after the failover.
        newest_at: Time of the last of these in milliseconds since 1970, or 0.
        is_exact: Whether all were read. Otherwise the numbers are extrapolated.
        max_timestamp: Largest timestamp of all records, or 0.
    """

    records: int = 0
    size: int = 0
    newer: int = 0
    newest_at: int = 0
    is_exact: bool = True
    max_timestamp: int = 0


def total(tallies: Iterable[RecordCount]) -> RecordCount:
    """Return the sum of tallies."""
    records, sizes, newer, times, exact, timestamps = zip(RecordCount(), *tallies, strict=True)
    return RecordCount(sum(records), sum(sizes), sum(newer), max(times), all(exact), max(timestamps))


class AtFailover(NamedTuple):
    """What was known of a partition of the former source at its failover.

    Attributes:
        at: Time of the failover in milliseconds since 1970.
        heard_at: Time at which the source was last heard.
        end: Its log end at that time.
        leader_epoch: Newest leader epoch that was fetched, or -1.
    """

    at: int
    heard_at: int
    end: int
    leader_epoch: int

    def is_newer(self, offset: int, timestamp: int, leader_epoch: int) -> bool:
        """Return whether a batch was written after the failover. Its timestamp alone can be old or missing."""
        was_heard = self.at - self.heard_at < _JUST_BEFORE_MS
        return offset >= self.end and (was_heard or timestamp > self.at or 0 <= self.leader_epoch < leader_epoch)


class PageAttempt(Stored):
    """Writes of the page at `LostRecords.position`. It is stored before the first, and removed when all are acknowledged."""

    topic_id: str
    producer_id: int
    log_ends: dict[int, int]
    """No record of the page lies below these offsets."""


class LostRecords(Stored):
    """Records of a former source that applications lack since they have left it, and how far their replay is.

    Invariant: `replayed` lies within `offsets`. Each record there was appended, unless it was undecided or gone.
    """

    offsets: dict[int, tuple[Span, ...]] = Field(default_factory=dict)
    at: int = 0
    """Time of the failover in milliseconds since 1970, or 0."""
    replayed: dict[int, tuple[Span, ...]] = Field(default_factory=dict)
    records: int = 0
    """Number of the records that were appended."""
    position: int = 0
    """Offset in the topic of the sets at which the next page begins."""
    attempt: PageAttempt | None = None


class RecordSet(Named):
    """Records of one topic that one command has set aside. Its name is its id."""

    link: str
    mirror_topic: str
    source_topic: str
    topic: str
    """Name of the topic that had the records."""
    topic_id: str
    side: Side
    cause: Cause
    occasion: str = ""
    """What tells this command from an earlier one with the same cause and topic id."""
    spans: dict[int, tuple[Span, ...]] = Field(default_factory=dict)
    """Offsets whose committed records the topic of the sets has acknowledged."""
    tally: RecordCount = RecordCount()
    is_complete: bool = False
    """Whether it has had all records that were due."""
    created_at: int = 0
    updated_at: int = 0
    """Times of the first and the last write in milliseconds since 1970."""
    kept_in: str = ""
    """Id of the topic of the sets."""
    extents: tuple[Span, ...] = ()
    """Offsets in that topic that have its records, between those of other sets. Interrupted writes lie outside."""
    loss: LostRecords = LostRecords()

    @property
    def to_replay(self) -> Spans:
        """Offsets of its lost records that were not replayed yet."""
        return spans.without(spans.common(self.spans, self.loss.offsets), self.loss.replayed)

    @property
    def is_replayed(self) -> bool:
        """Whether all its records are in the topic of the applications again."""
        return self.loss.records >= self.tally.records > 0

    def oldest_format(self) -> int:
        """See `Stored`."""
        return 14
