"""Verification of one partition against its source.

For a topic that is not compacted, the mirror must have the same record at every offset at which a
`read_committed` consumer of the source sees one, and no other records, in both isolation levels.

Each cluster compacts its topics independently. So for a compacted topic, records that exist on both
sides at the same offset must be equal. The last record of each key must be the same, or deleted on
both sides.

Both logs change while they are read, and the mirror only follows its source. So the mirror is always
asked first, and whatever retention or compaction can explain is checked again before it is reported.
"""

import random
import secrets
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, dataclass, field
from hashlib import blake2b
from typing import NamedTuple

from clusterlink_engine.verify.reading import COMMITTED, UNCOMMITTED, Bounds, Content, Topic, as_mirrored

_DIVERGED = "diverged range"

# Number of offsets in one range of a sample.
_RANGE = 2_000
_PROGRESS_EVERY = 10_000

# Reports contain digests instead of keys and values. This random key prevents that a reader finds out
# short values by trying all of them.
_DIGEST_KEY = secrets.token_bytes(16)

# Keys are divided by the first bytes of their digests into this number of slots.
_SLOTS = 2**32

# Time that a running engine gets to repeat a deletion of the source on the mirror.
_FOLLOW_SECONDS = 10.0
_POLL_SECONDS = 0.1

# Number of times that keys with different last records are read again. Compaction can disturb each of these reads.
_CONFIRMATIONS = 2

# Number of missing records of a partition that have to be confirmed. After them, it differs in any case.
_CONFIRMED_MISSING = 3


class Options(NamedTuple):
    """Options of a verification.

    Attributes:
        first: First offset to compare.
        end: Offset at which the verification stops, exclusive. None for the end of the log.
        sample: Percentage of the offsets to compare, in random ranges. 100 for all.
        seed: Seed of the random ranges.
        strict: Whether to compare a compacted topic like a normal one.
        at_rest: Whether log start and log end of both topics must be equal.
        key_passes: Number of passes in which the last records of keys are compared. There are more
            passes if a topic has too many keys for that.
        max_keys: Maximum number of keys of each topic in memory. A key needs about 200 bytes.
        keep: Maximum number of reported differences for each partition. All of them are counted.
    """

    first: int = 0
    end: int | None = None
    sample: float = 100.0
    seed: int = 0
    strict: bool = False
    at_rest: bool = False
    key_passes: int = 1
    max_keys: int = 1_000_000
    keep: int = 20


class Difference(NamedTuple):
    """Difference with its kind, its offset, and the content of both sides. Keys and values are hashed."""

    kind: str
    offset: int
    isolation: str
    source: str
    mirror: str


@dataclass
class PartitionReport:
    """Result for one partition.

    Attributes:
        partition: Number of the partition.
        source: Log start and last stable offset of the source.
        mirror: Log start and log end of the mirror.
        ranges: Compared ranges of offsets, with exclusive ends.
        records: Number of compared source records.
        count: Number of differences.
        differences: First differences.
    """

    partition: int
    source: Bounds
    mirror: Bounds
    ranges: list[tuple[int, int]] = field(default_factory=list)
    records: int = 0
    count: int = 0
    differences: list[Difference] = field(default_factory=list)

    @property
    def lag(self) -> int:
        """Number of offsets by which the mirror is behind its source."""
        return max(self.source.end - self.mirror.end, 0)

    def as_json(self) -> dict[str, object]:
        """Return the report as a JSON object."""
        report = asdict(self)
        report["source"], report["mirror"] = self.source._asdict(), self.mirror._asdict()
        report["differences"] = [difference._asdict() for difference in self.differences]
        return {**report, "lag": self.lag}


Progress = Callable[[int, int], None]
"""Function that receives the partition and the number of records that were compared since its last call."""


def compare(
    source: Topic,
    mirror: Topic,
    partition: int,
    first_offset: int,
    *,
    own_until: int = 0,
    keeps_purged: bool = False,
    has_own_retention: bool = False,
    diverged: Sequence[tuple[int, int]] = (),
    compacted: bool,
    options: Options,
    progress: Progress,
) -> PartitionReport:
    """Compare a partition.

    Args:
        source: Source topic.
        mirror: Mirror topic.
        partition: Number of the partition.
        first_offset: Configured start offset of the mirror. 0 for the start of the source.
        own_until: Offset below which the mirror has its own records, because it was the source when
            they were written. `read_uncommitted` consumers also see aborted records there.
        has_own_retention: Whether the mirror may start at any offset.
        keeps_purged: Whether the mirror keeps records for a while after the source has deleted them.
        diverged: Ranges in which the mirror has its own records. Each counts as one difference, and is not read.
        compacted: Whether one of the topics is compacted.
        options: Options of the verification.
        progress: Called periodically.

    Raises:
        UnreadableError: One of the topics is unreadable.
    """
    theirs, ours = _bounds(source, mirror, partition)
    if options.at_rest and not keeps_purged and ours.start < theirs.start <= ours.end:
        # Retention also deletes records of a topic that is at rest.
        theirs, ours = _wait(source, mirror, partition, lambda theirs, ours: ours.start >= theirs.start)
    report = PartitionReport(partition, theirs, ours)
    work = _Verification(source, mirror, report, options, progress)
    # A former source may have started later than its new source, for example as a mirror from `latest`.
    first_offset = max(first_offset, min(ours.start, own_until))
    work.compare_bounds(first_offset, diverged, keeps_purged=keeps_purged, has_own_retention=has_own_retention)
    start = max(theirs.start, ours.start, options.first)
    end = min(theirs.end, ours.end, options.end if options.end is not None else theirs.end)
    report.ranges = _ranges(start, end, options)
    for first, last in diverged:
        parts = (part for low, high in report.ranges for part in ((low, min(high, first)), (max(low, last), high)))
        report.ranges = [(low, high) for low, high in parts if low < high]
    for isolation, lowest in ((COMMITTED, 0), (UNCOMMITTED, own_until)):
        for first, last in report.ranges:
            if last > lowest:
                work.compare_records(
                    isolation, max(first, lowest), last, both_only=compacted and not options.strict, own_until=own_until
                )
        if compacted and not options.strict and options.sample >= 100 and start >= lowest:
            work.compare_keys(isolation, start, end)
    work.finish()
    return report


def compare_absent(source: Topic, partition: int, options: Options) -> PartitionReport:
    """Return the report of a partition that the mirror does not have yet. All its offsets are lag."""
    report = PartitionReport(partition, source.bounds(partition, COMMITTED), Bounds(0, 0))
    if options.at_rest and report.lag:
        report.count = 1
        report.differences = [Difference("log end", 0, "", str(report.source.end), "no such partition")]
    return report


def _bounds(source: Topic, mirror: Topic, partition: int) -> tuple[Bounds, Bounds]:
    """Return the bounds of source and mirror. The mirror's are older, so they cannot be ahead in a correct mirror."""
    ours = mirror.bounds(partition, UNCOMMITTED)
    return source.bounds(partition, COMMITTED), ours


def _wait(
    source: Topic, mirror: Topic, partition: int, has_followed: Callable[[Bounds, Bounds], bool]
) -> tuple[Bounds, Bounds]:
    """Return the bounds of source and mirror as soon as they meet a condition, or when the time is over."""
    deadline = time.monotonic() + _FOLLOW_SECONDS
    while not has_followed(*(found := _bounds(source, mirror, partition))) and time.monotonic() < deadline:
        time.sleep(_POLL_SECONDS)
    return found


class _Verification:
    def __init__(
        self, source: Topic, mirror: Topic, report: PartitionReport, options: Options, progress: Progress
    ) -> None:
        self._source = source
        self._mirror = mirror
        self._report = report
        self._options = options
        self._progress = progress
        self._found: list[Difference] = []
        self._gone = 0  # Offset below which one side has deleted its records.
        self._is_full = False  # Whether further differences are only counted.
        self._invisible = range(0)  # Offsets at which the last recheck has found no committed record.
        self._missing = 0

    def compare_bounds(
        self, first_offset: int, diverged: Sequence[tuple[int, int]], *, keeps_purged: bool, has_own_retention: bool
    ) -> None:
        theirs, ours = self._report.source, self._report.mirror
        start = max(theirs.start, first_offset)
        is_other = ours.start > start or (self._options.at_rest and ours.start != start and not keeps_purged)
        if is_other and not has_own_retention:
            self._differs("log start", ours.start, "", str(start), str(ours.start))
        for first, end in diverged:
            if end > ours.start:
                self._differs(_DIVERGED, first, "", f"offsets {first} to {end - 1}", "its own records")
        if any(first <= theirs.end <= ours.end == end for first, end in diverged):
            return  # Copying waits until the source has got there.
        if ours.end > theirs.end or (self._options.at_rest and ours.end != theirs.end):
            self._differs("log end", min(ours.end, theirs.end), "", str(theirs.end), str(ours.end))

    def compare_records(self, isolation: str, start: int, end: int, *, both_only: bool, own_until: int) -> None:
        """Compare the records at each offset. With `both_only`, ignore offsets at which only one side has a record."""
        partition = self._report.partition
        left = self._source.records(partition, COMMITTED, start, end)
        right = self._mirror.records(partition, isolation, start, end)
        # The other isolation level compares the same records again, so it counts none.
        is_counted = isolation == COMMITTED
        compared = reported = 0
        for offset, theirs, ours in _aligned(left, right):
            if ours is None and not both_only and self._is_aborted(offset, end):
                continue
            if theirs is not None:
                compared += 1
                theirs = as_mirrored(theirs)  # noqa: PLW2901 - the expected record on the mirror
            if ours is not None and offset < own_until:
                ours = as_mirrored(ours)  # noqa: PLW2901 - its own records may have the time of their append
            if theirs != ours and not (both_only and (theirs is None or ours is None)):
                self._differs(_kind(theirs, ours), offset, isolation, _shown(theirs), _shown(ours))
            if compared - reported >= _PROGRESS_EVERY:
                self._progress(partition, compared - reported if is_counted else 0)
                reported = compared
        self._progress(partition, compared - reported if is_counted else 0)
        self._report.records += compared if is_counted else 0

    def _is_aborted(self, offset: int, end: int) -> bool:
        """Return whether a record that only the source has returned is gone when a fetch begins at its offset.

        A tiered source can omit an aborted transaction from a response, unless it has begun at the fetch offset (KAFKA-17801).
        """
        if offset not in self._invisible and self._missing < _CONFIRMED_MISSING:
            self._invisible = range(offset, self._source.next_committed(self._report.partition, offset, end))
            self._missing += not self._invisible
        return offset in self._invisible

    def compare_keys(self, isolation: str, start: int, end: int) -> None:
        """Compare the last record of each key. Newer source records count too, because they replace earlier ones."""
        partition, low, width = self._report.partition, 0, -(-_SLOTS // self._options.key_passes)
        while low < _SLOTS:
            slots = range(low, min(low + width, _SLOTS))
            theirs, slots = self._last_records(
                self._source.records(partition, COMMITTED, start, self._report.source.end), slots
            )
            ours, slots = self._last_records(self._mirror.records(partition, isolation, start, end), slots)
            is_small = 4 * max(len(theirs), len(ours)) <= self._options.max_keys
            suspects = _different_keys(_within(theirs, slots), ours, end)
            del theirs, ours
            for _ in range(_CONFIRMATIONS):
                suspects = self._confirmed(isolation, suspects) if suspects else suspects
            for suspect in suspects.values():
                offset = (suspect.theirs or suspect.ours or _NOWHERE)[0]
                shown = (_place(*(last or _NOWHERE)) for last in suspect)
                self._differs("last record of a key", offset, isolation, *shown)
            low, width = slots.stop, len(slots) * (2 if is_small else 1)

    def _confirmed(self, isolation: str, suspects: "_Suspects") -> "_Suspects":
        """Read both logs again up to their present ends, and return the keys whose last records are still the same.

        Compaction removes a record if its key has a newer one, which may be beyond the offsets that were read.
        """
        partition = self._report.partition
        theirs, ours = _bounds(self._source, self._mirror, partition)
        if ours.end < theirs.end and any(suspect.theirs is None for suspect in suspects.values()):
            # The source may have removed a tombstone that is still on its way to the mirror.
            needed = theirs.end
            theirs, ours = _wait(self._source, self._mirror, partition, lambda _, ours: ours.end >= needed)
        start = min(last[0] for suspect in suspects.values() for last in suspect if last is not None)
        mine = _last_of(suspects, self._mirror.records(partition, isolation, start, ours.end))
        end = self._source.bounds(partition, COMMITTED).end
        others = _last_of(suspects, self._source.records(partition, COMMITTED, start, end))
        return {key: suspect for key, suspect in suspects.items() if suspect == (others.get(key), mine.get(key))}

    def _last_records(self, records: Iterator[tuple[int, Content]], slots: range) -> tuple["_LastRecords", range]:
        """Return the last record of each key in a range of slots.

        If there are too many keys, the range becomes smaller. The new range is returned, too.
        """
        last: _LastRecords = {}
        for offset, content in records:
            digest = _key_digest(content)
            if _slot(digest) in slots:
                last[digest] = (offset, _record_digest(content))
                while len(last) > self._options.max_keys and len(slots) > 1:
                    slots = slots[: len(slots) // 2]
                    last = _within(last, slots)
        return last, slots

    def finish(self) -> None:
        """Add the differences to the report."""
        self._forget_deleted()
        self._report.count += len(self._found)
        self._report.differences = self._found[: self._options.keep]

    def _forget_deleted(self) -> None:
        """Ignore differences at offsets that one side has deleted during the verification."""
        if self._found:
            self._gone = max(bounds.start for bounds in _bounds(self._source, self._mirror, self._report.partition))
            self._found = [
                difference
                for difference in self._found
                if difference.offset >= self._gone or difference.kind.startswith(("log ", _DIVERGED))
            ]

    def _differs(self, kind: str, offset: int, isolation: str, source: str, mirror: str) -> None:
        if len(self._found) >= _MAX_KEPT and not self._is_full:
            self._forget_deleted()
            self._is_full = len(self._found) >= _MAX_KEPT
        if offset < self._gone:
            return
        if self._is_full:
            self._report.count += 1
        else:
            self._found.append(Difference(kind, offset, isolation, source, mirror))


# Maximum number of differences to remember until the end, so that those at deleted offsets can be
# ignored.
_MAX_KEPT = 100_000


_Last = tuple[int, bytes | None]
"""Offset and digest of the last record of a key. The digest is None for a tombstone."""

_LastRecords = dict[bytes, _Last]
"""Last records by the digests of their keys."""

_NOWHERE: _Last = (-1, None)


class _Suspect(NamedTuple):
    """Different last records of a key at the source and on the mirror. None if a side does not have the key."""

    theirs: _Last | None
    ours: _Last | None


_Suspects = dict[bytes, _Suspect]


def _different_keys(theirs: _LastRecords, ours: _LastRecords, end: int) -> _Suspects:
    """Return the keys whose last records differ, unless both sides have deleted them or the source's is beyond `end`."""
    found = {key: _Suspect(None, last) for key, last in ours.items() if key not in theirs and last[1] is not None}
    for key, last in theirs.items():
        mine = ours.get(key)
        if last[0] < end and mine != last and (last[1] or (mine and mine[1])):
            found[key] = _Suspect(last, mine)
    return found


def _last_of(keys: _Suspects, records: Iterator[tuple[int, Content]]) -> _LastRecords:
    """Return the last records of some keys."""
    return {
        digest: (offset, _record_digest(content))
        for offset, content in records
        if (digest := _key_digest(content)) in keys
    }


def _key_digest(content: Content) -> bytes:
    return _hash(content[0] or b"", 16)


def _record_digest(content: Content) -> bytes | None:
    _, value, headers, _, timestamp = content
    return None if value is None else _hash(repr((value, headers, timestamp)).encode(), 16)


def _slot(digest: bytes) -> int:
    return int.from_bytes(digest[:4])


def _within(records: _LastRecords, slots: range) -> _LastRecords:
    return {digest: record for digest, record in records.items() if _slot(digest) in slots}


def _ranges(start: int, end: int, options: Options) -> list[tuple[int, int]]:
    """Return the ranges of offsets to compare. The same seed always returns the same ranges."""
    if start >= end:
        return []
    count = -(-(end - start) // _RANGE)
    wanted = max(1, round(count * options.sample / 100))
    if wanted >= count:
        return [(start, end)]
    chosen: Sequence[int] = sorted(random.Random(options.seed).sample(range(count), wanted))
    return [(start + number * _RANGE, min(start + (number + 1) * _RANGE, end)) for number in chosen]


def _aligned(
    left: Iterator[tuple[int, Content]], right: Iterator[tuple[int, Content]]
) -> Iterator[tuple[int, Content | None, Content | None]]:
    """Combine two sequences with ascending offsets. None stands for a missing record."""
    this, other = next(left, None), next(right, None)
    while this is not None or other is not None:
        if other is None or (this is not None and this[0] < other[0]):
            assert this is not None  # noqa: S101 - guaranteed by the condition of the loop
            yield this[0], this[1], None
            this = next(left, None)
        elif this is None or other[0] < this[0]:
            yield other[0], None, other[1]
            other = next(right, None)
        else:
            yield this[0], this[1], other[1]
            this, other = next(left, None), next(right, None)


def _kind(theirs: Content | None, ours: Content | None) -> str:
    if ours is None:
        return "missing on the mirror"
    if theirs is None:
        return "only on the mirror"
    names = ("key", "value", "headers", "timestamp type", "timestamp")
    return ", ".join(name for name, left, right in zip(names, theirs, ours, strict=True) if left != right)


def _shown(content: Content | None) -> str:
    if content is None:
        return "nothing"
    key, value, headers, _, timestamp = content
    about = f"{len(headers)} headers {_digest(repr(headers).encode())}"
    return f"key {_digest(key)}, value {_digest(value)}, {about}, time {timestamp}"


def _hash(data: bytes, size: int) -> bytes:
    return blake2b(data, digest_size=size, key=_DIGEST_KEY).digest()


def _digest(data: bytes | None) -> str:
    return "null" if data is None else f"{_hash(data, 6).hex()} ({len(data)} bytes)"


def _place(offset: int, digest: bytes | None) -> str:
    if offset < 0:
        return "nothing"
    return f"deleted at offset {offset}" if digest is None else f"{digest[:6].hex()} at offset {offset}"
