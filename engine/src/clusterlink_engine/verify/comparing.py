"""Verification of one partition against its source.

For a topic that is not compacted, the mirror must have the same record at every offset at which a
`read_committed` consumer of the source sees one, and no other records, in both isolation levels.

Each cluster compacts its topics independently. So for a compacted topic, records that exist on both
sides at the same offset must be equal. The last record of each key must be the same, or deleted on
both sides.
"""

import random
import secrets
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, dataclass, field
from hashlib import blake2b
from typing import NamedTuple

from clusterlink_engine.verify.reading import COMMITTED, UNCOMMITTED, Bounds, Content, Topic, as_mirrored

# Number of offsets in one range of a sample.
_RANGE = 2_000
_PROGRESS_EVERY = 10_000

# Reports contain digests instead of keys and values. This random key prevents that a reader finds out
# short values by trying all of them.
_DIGEST_KEY = secrets.token_bytes(16)

# Keys are divided by the first bytes of their digests into this number of slots.
_SLOTS = 2**32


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
        compacted: Whether the mirror topic is compacted.
        options: Options of the verification.
        progress: Called periodically.

    Raises:
        UnreadableError: One of the topics is unreadable.
    """
    theirs, ours = source.bounds(partition, COMMITTED), mirror.bounds(partition, UNCOMMITTED)
    report = PartitionReport(partition, theirs, ours)
    work = _Verification(source, mirror, report, options, progress)
    work.compare_bounds(first_offset)
    start = max(theirs.start, ours.start, options.first)
    end = min(theirs.end, ours.end, options.end if options.end is not None else theirs.end)
    report.ranges = _ranges(start, end, options)
    for isolation, lowest in ((COMMITTED, 0), (UNCOMMITTED, own_until)):
        for first, last in report.ranges:
            if last > lowest:
                work.compare_records(isolation, max(first, lowest), last, both_only=compacted and not options.strict)
        if compacted and not options.strict and options.sample >= 100 and start >= lowest:
            work.compare_keys(isolation, start, end)
    work.forgive_what_is_gone()
    return report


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

    def compare_bounds(self, first_offset: int) -> None:
        theirs, ours = self._report.source, self._report.mirror
        start = max(theirs.start, first_offset)
        if ours.start > start or (self._options.at_rest and ours.start != start):
            self._differs("log start", ours.start, "", str(start), str(ours.start))
        if ours.end > theirs.end or (self._options.at_rest and ours.end != theirs.end):
            self._differs("log end", min(ours.end, theirs.end), "", str(theirs.end), str(ours.end))

    def compare_records(self, isolation: str, start: int, end: int, *, both_only: bool) -> None:
        """Compare the records at each offset. With `both_only`, ignore offsets at which only one side has a record."""
        partition = self._report.partition
        left = self._source.records(partition, COMMITTED, start, end)
        right = self._mirror.records(partition, isolation, start, end)
        # The other isolation level compares the same records again, so it counts none.
        is_counted = isolation == COMMITTED
        compared = reported = 0
        for offset, theirs, ours in _aligned(left, right):
            if theirs is not None:
                compared += 1
                theirs = as_mirrored(theirs)  # noqa: PLW2901 - the expected record on the mirror
            if theirs != ours and not (both_only and (theirs is None or ours is None)):
                self._differs(_kind(theirs, ours), offset, isolation, _shown(theirs), _shown(ours))
            if compared - reported >= _PROGRESS_EVERY:
                self._progress(partition, (compared - reported) * is_counted)
                reported = compared
        self._progress(partition, (compared - reported) * is_counted)
        self._report.records += compared * is_counted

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
            self._compare_last_records(isolation, end, _within(theirs, slots), ours)
            low, width = slots.stop, len(slots) * (2 if is_small else 1)

    def _compare_last_records(self, isolation: str, end: int, theirs: "_LastRecords", ours: "_LastRecords") -> None:
        for key, (offset, digest) in theirs.items():
            mine = ours.pop(key, None)
            if offset < end and (mine or (offset, None)) != (offset, digest) and (digest or (mine and mine[1])):
                self._differs(
                    "last record of a key", offset, isolation, _place(offset, digest), _place(*(mine or (-1, None)))
                )
        for offset, digest in ours.values():
            if digest is not None:
                self._differs("last record of a key", offset, isolation, "nothing", _place(offset, digest))

    def _last_records(self, records: Iterator[tuple[int, Content]], slots: range) -> tuple["_LastRecords", range]:
        """Return the last record of each key in a range of slots.

        If there are too many keys, the range becomes smaller. The new range is returned, too.
        """
        last: _LastRecords = {}
        for offset, (key, value, headers, _, timestamp) in records:
            digest = _hash(key or b"", 16)
            if _slot(digest) in slots:
                content = repr((value, headers, timestamp)).encode() if value is not None else None
                last[digest] = (offset, _hash(content, 16) if content is not None else None)
                while len(last) > self._options.max_keys and len(slots) > 1:
                    slots = slots[: len(slots) // 2]
                    last = _within(last, slots)
        return last, slots

    def forgive_what_is_gone(self) -> None:
        """Ignore differences at offsets that one side has deleted during the verification."""
        partition = self._report.partition
        start = max(self._source.bounds(partition, COMMITTED).start, self._mirror.bounds(partition, UNCOMMITTED).start)
        moved = start > max(self._report.source.start, self._report.mirror.start)
        left = [one for one in self._found if not moved or one.offset >= start or one.kind.startswith("log ")]
        self._report.count += len(left)
        self._report.differences = left[: self._options.keep]

    def _differs(self, kind: str, offset: int, isolation: str, source: str, mirror: str) -> None:
        if len(self._found) < _MAX_KEPT:
            self._found.append(Difference(kind, offset, isolation, source, mirror))
        else:
            self._report.count += 1


# Maximum number of differences to remember until the end, so that those at deleted offsets can be
# ignored.
_MAX_KEPT = 100_000


_LastRecords = dict[bytes, tuple[int, bytes | None]]
"""Offset and digest of the last record, by the digest of its key. The record's digest is None for a tombstone."""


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
    one, other = next(left, None), next(right, None)
    while one is not None or other is not None:
        if other is None or (one is not None and one[0] < other[0]):
            assert one is not None  # noqa: S101 - guaranteed by the condition of the loop
            yield one[0], one[1], None
            one = next(left, None)
        elif one is None or other[0] < one[0]:
            yield other[0], None, other[1]
            other = next(right, None)
        else:
            yield one[0], one[1], other[1]
            one, other = next(left, None), next(right, None)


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
