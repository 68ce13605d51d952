"""Stored description of records that were set aside, because only one topic had them. Pure."""

from collections.abc import Iterable, Mapping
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
    """A former source had them."""
    FAILURE = "FAILURE"
    """They are the tail of a failed mirror."""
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


class Census(Stored):
    """What a replay has to know about the lost records of a set. Those that may not be committed are not counted."""

    records: int = 0
    transactional: int = 0
    max_size: int = 0
    """Bytes of the largest one. If its batch was smaller because of compression, that size counts."""
    min_timestamp: int = 0
    """0 if none has a timestamp."""
    is_of_connect: bool = False
    """Whether their keys are those of an internal topic of Kafka Connect, which can have any name."""
    partition_count: int = 0
    """Number of the partitions among which their producers have spread the keys."""
    cuts: dict[int, int] = Field(default_factory=dict)
    """Ends of the mirror at the failover. Records from there on may be newer than the lost ones."""
    late_copies: dict[int, tuple[Span, ...]] = Field(default_factory=dict)
    """Offsets behind `cuts` that have late batches of the link. Their records are older than the lost ones."""
    has_no_failover: bool = False
    """Whether no failover has left them behind, so that they may be newer than any record behind `cuts`."""


class Landing(Stored):
    """Records that a replay has appended, and that the mirror is not known to have. A failover would lose them again."""

    topic_id: str
    offsets: dict[int, Span]
    """Offsets of that topic at which they lie, between the records of producers."""
    done: dict[int, tuple[Span, ...]]
    """Their old offsets, with those of the records that were rightly left out."""
    records: int
    skips_transactions: bool
    at: int
    """Time of the last write in milliseconds since 1970."""

    def plus(self, later: "Landing") -> "Landing":
        """Return it together with the next page of the same replay."""
        extended = {index: (self.offsets.get(index, span)[0], span[1]) for index, span in later.offsets.items()}
        return later.model_copy(
            update={
                "offsets": self.offsets | extended,
                "done": spans.union(self.done, later.done),
                "records": self.records + later.records,
            }
        )


class LostRecords(Stored):
    """Records of a set that the active topic lacks and that applications are owed, and how far their replay is.

    Invariant: `replayed` lies within `offsets`. Each record there was appended, unless it was undecided or gone, or its key
    in a compacted topic has or may have a newer record.
    """

    offsets: dict[int, tuple[Span, ...]] = Field(default_factory=dict)
    in_place: dict[int, tuple[Span, ...]] = Field(default_factory=dict)
    """Those of them that are not owed at present, because their own topic is the active one."""
    spare: int = 0
    """Number of the records that were taken out of `offsets`, because the engine itself has written them."""
    at: int = 0
    """Time of the failover, or else of their discovery, in milliseconds since 1970. 0 if it is unknown."""
    census: Census | None = None
    """None if they were not counted. See `migrations`."""
    replayed: dict[int, tuple[Span, ...]] = Field(default_factory=dict)
    plain_replayed: dict[int, tuple[Span, ...]] = Field(default_factory=dict)
    """The same for a replay that leaves out the records of transactions."""
    records: int = 0
    """Number of the records that were appended."""
    doubtful: int = 0
    """Number of those that a compacted topic did not get, because their keys may have been deleted since."""
    outdated: int = 0
    """Number of those that it did not get, because their keys have newer values."""
    position: int = 0
    """Offset in the topic of the sets at which the next page begins."""
    skips_transactions: bool = False
    """Kind of the replay to which `position` and `attempt` belong."""
    attempt: PageAttempt | None = None
    landings: tuple[Landing, ...] = ()
    stranded: dict[str, dict[int, tuple[Span, ...]]] = Field(default_factory=dict)
    """Old offsets of the records that were replayed into a topic which applications have left since, by its id."""
    held: frozenset[Side] = frozenset()
    """Clusters on which a replay may have left the cleaner held. See `cleaner_holds`."""

    @property
    def has_begun(self) -> bool:
        """Whether a replay has worked on them."""
        return bool(self.attempt or self.replayed or self.plain_replayed)

    def copies_in(self, topic_id: str) -> Spans:
        """Return the old offsets of its records that a replay has put into a topic, and that it may have to offer again."""
        landed = (landing.done for landing in self.landings if landing.topic_id == topic_id)
        is_attempted = self.attempt is not None and self.attempt.topic_id == topic_id
        attempted = spans.without(self.offsets, self.replayed) if is_attempted else {}
        return spans.union(self.stranded.get(topic_id, {}), attempted, *landed)

    def stranding(self, topic_id: str, offsets: Spans) -> "LostRecords":
        """Return the progress with further offsets in `stranded`."""
        more = spans.union(self.stranded.get(topic_id, {}), offsets)
        return self.model_copy(update={"stranded": self.stranded | {topic_id: more}}) if more else self

    def after_page(
        self, done: Spans, position: int, landing: Landing | None, doubtful: int = 0, outdated: int = 0
    ) -> "LostRecords":
        """Return the progress after a page whose records are all acknowledged. `landing` is None if it had none to append."""
        landings = self.landings
        if landing is not None and landings and _is_same_replay(landings[-1], landing):
            landings = (*landings[:-1], landings[-1].plus(landing))
        elif landing is not None:
            landings = (*landings, landing)
        field = _progress_field(skips_transactions=self.skips_transactions)
        return self.model_copy(
            update={
                field: spans.union(getattr(self, field), done),
                "records": self.records + (landing.records if landing else 0),
                "doubtful": self.doubtful + doubtful,
                "outdated": self.outdated + outdated,
                "position": position,
                "attempt": None,
                "landings": landings,
            }
        )

    def reopened(self, landing: Landing, offsets: Spans) -> "LostRecords":
        """Return the progress without some old offsets of a landing, because the active topic lacks their records."""
        field = _progress_field(skips_transactions=landing.skips_transactions)
        # A page that was begun belongs to a topic that is gone too.
        changes = {field: spans.without(getattr(self, field), offsets), "position": 0, "attempt": None}
        stranded = self.stranding(landing.topic_id, self.copies_in(landing.topic_id) if self.attempt else offsets)
        return stranded.model_copy(update=changes)


def _is_same_replay(landing: Landing, later: Landing) -> bool:
    return (landing.topic_id, landing.skips_transactions) == (later.topic_id, later.skips_transactions)


def _progress_field(*, skips_transactions: bool) -> str:
    return "plain_replayed" if skips_transactions else "replayed"


class RecordSet(Named):
    """Records of one topic that were set aside for one cause. Its name is its id."""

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
    last_batches: dict[int, tuple[int, int]] = Field(default_factory=dict)
    """Last offset and leader epoch of the last batch that was read of each partition. A log that has it was not cut."""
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
    is_of_drill: bool = False
    """Whether it has the test records of a declared drill."""
    gone: int = 0
    """Number of its records that the topic of the sets has lost. If these are all, it stays only as a notice of that."""
    missed: int = 0
    """Number of those that were neither replayed nor saved by then. A later replay or save does not return them."""
    saved_at: int = 0
    """Time at which a client has saved all its records, in milliseconds since 1970, or 0."""
    is_dropped: bool = False
    """Whether users no longer see it. It stays until its extents are deleted. Its `spans` are not set aside again."""

    @property
    def records(self) -> int:
        """Number of the records that it still has."""
        return self.tally.records - self.gone

    @property
    def is_gone(self) -> bool:
        """Whether it has lost all its records."""
        return self.gone > 0 and self.records <= 0

    @property
    def lost_offsets(self) -> Spans:
        """Offsets of its lost records."""
        if self.loss.census is not None and not self.loss.census.records:
            return {}
        return spans.without(spans.common(self.spans, self.loss.offsets), self.loss.in_place)

    @property
    def to_replay(self) -> Spans:
        """Offsets of its lost records that were not replayed yet."""
        return {} if self.is_gone or self.is_dropped else spans.without(self.lost_offsets, self.loss.replayed)

    @property
    def waiting_bytes(self) -> int:
        """Share of its size that the records take which no replay has passed."""
        passed = self.loss.records + self.loss.doubtful + self.loss.outdated
        left = max(self.tally.records - passed, 0) if self.to_replay else 0
        return self.tally.size * left // max(self.tally.records, 1)

    def due(self, *, skips_transactions: bool) -> Spans:
        """Return the offsets that a replay of this kind still has to pass."""
        return spans.without(self.to_replay, self.loss.plain_replayed) if skips_transactions else self.to_replay

    @property
    def has_transactions(self) -> bool:
        """Whether some of its lost records are from transactions, or may be."""
        return self.loss.census is None or self.loss.census.transactional > 0

    @property
    def cuts(self) -> Mapping[int, int]:
        """Offsets from which the topic of the applications has records that may be newer than its lost ones."""
        firsts = {index: some[0][0] for index, some in self.loss.offsets.items()}
        return firsts | (self.loss.census.cuts if self.loss.census else {})

    @property
    def is_of_former_source(self) -> bool:
        """Whether it has records of a former source, and no undo has withdrawn it."""
        return self.cause is Cause.RESTORE and not self.occasion

    def of_earlier_log(self) -> "RecordSet":
        """Return the set after its topic has lost its end. The topic can get other records at the same offsets."""
        return self.model_copy(update={"topic_id": f"{self.topic_id}~{self.name}"})

    def changed_loss(self, **changes: object) -> "RecordSet":
        """Return the set with other values in `loss`."""
        return self.with_loss(self.loss.model_copy(update=changes))

    def with_loss(self, loss: LostRecords) -> "RecordSet":
        """Return the set with another progress of its replay."""
        return self.model_copy(update={"loss": loss})


def by_mirror_topic(sets: Iterable[RecordSet]) -> dict[str, list[RecordSet]]:
    """Group sets by the name of their mirror topic, in their order."""
    groups: dict[str, list[RecordSet]] = {}
    for record_set in sets:
        groups.setdefault(record_set.mirror_topic, []).append(record_set)
    return groups
