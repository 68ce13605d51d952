"""Lag of mirror topics: the records that are missing, and the time at which the source was last heard.

All times are in milliseconds since 1970. A source counts as heard at the time at which the request was sent to which
it has responded.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

SILENT_MS = 5_000
"""The source counts as responding while its last response is not older. An idle source responds every half second."""

MAX_RECORDS = 2**48
"""Largest lag of a partition, a mirror topic or a link. A remote broker can report any log end, and the sum of
many must fit into the 64 bits of an API field."""


def silence_ms(heard_at: int, now: int) -> int:
    """Return the time since the source was last heard, or 0 while it counts as responding."""
    return now - heard_at if now - heard_at > SILENT_MS else 0


class PartitionLag(NamedTuple):
    """Lag of a partition, as far as it is known.

    Attributes:
        mirror_end: End of the records that the mirror has from its source.
        source_end: High watermark of the source.
        behind_since: Time at which the source was first seen with records that the mirror does not
            have. 0 if there are none.
        heard_at: Time as of which the end of the source is known.
        fillers_until: Offset below which the mirror gets fillers. They are not records, so they are not part of the lag.
    """

    mirror_end: int
    source_end: int
    behind_since: int
    heard_at: int
    fillers_until: int = 0

    @property
    def records(self) -> int:
        """Number of offsets that the source has and the mirror does not."""
        return min(max(self.source_end - max(self.mirror_end, self.fillers_until), 0), MAX_RECORDS)

    @property
    def fillers(self) -> int:
        """Number of fillers that the mirror needs before these offsets."""
        return min(max(self.fillers_until - self.mirror_end, 0), MAX_RECORDS)

    def milliseconds(self, now: int) -> int:
        """Return the time since the mirror last had all records, as far as this is known."""
        return max(now - self.behind_since, 0) if self.behind_since else silence_ms(self.heard_at, now)


class TopicLag(NamedTuple):
    """Lag of a mirror topic: the sum of its partitions.

    Attributes:
        records: Sum of the partitions whose lag is known.
        partitions: Number of partitions that lack records.
        unknown_partitions: Number of partitions whose lag is unknown.
        heard_at: Oldest `heard_at` of all partitions; 0 if no lag is known.
        milliseconds: Longest time by which a partition is behind; -1 if no lag is known.
        source_is_mirror: Whether a source is itself a mirror topic. The records that it lacks are in none of the numbers.
        fillers: Number of fillers that are still to be written before the records.
        left_out: Number of offsets between the log starts of source and mirror. They are not in `records`.
        has_failed: Whether all these mirror topics have failed.
        failed_topics: Number of failed mirror topics among working ones. They have no part in the times.
        failed_records: Their part of `records`.
        failed_heard_at: Their `heard_at`.
        diverged: Number of offsets in diverged ranges. They are not in `records`.
        deleted: Part of `left_out` that no start offset, trim or retention explains.
    """

    records: int
    partitions: int
    unknown_partitions: int
    heard_at: int
    milliseconds: int
    source_is_mirror: bool = False
    fillers: int = 0
    left_out: int = 0
    has_failed: bool = False
    failed_topics: int = 0
    failed_records: int = 0
    failed_heard_at: int = 0
    diverged: int = 0
    deleted: int = 0


class Heads(NamedTuple):
    """Older records that a mirror topic lacks. See `TopicLag` for the numbers."""

    left_out: int = 0
    deleted: int = 0

    @classmethod
    def between(cls, source: Mapping[int, int], mirror: Mapping[int, int], explained: Mapping[int, int]) -> "Heads":
        """Compare the log starts of both topics. Below the offsets `explained`, the mirror needs no records."""
        pairs = [(index, source[index], start) for index, start in mirror.items() if index in source]
        return cls(
            _sum(max(start - there, 0) for _, there, start in pairs),
            _sum(max(start - max(there, explained.get(index, 0)), 0) for index, there, start in pairs),
        )


class AskedEnds(NamedTuple):
    """High watermarks of a source topic by partition, and the time of the request."""

    ends: Mapping[int, int]
    at: int

    def rate_since(self, earlier: "AskedEnds") -> float:
        """Return the offsets per second by which the topic has grown."""
        growth = sum(max(end - earlier.ends.get(index, end), 0) for index, end in self.ends.items())
        return 1000 * growth / max(self.at - earlier.at, 1)


def account(
    fetched: Mapping[int, PartitionLag],
    read: Mapping[int, PartitionLag],
    asked: AskedEnds,
    exact_ends: Mapping[int, int],
    partition_count: int,
) -> dict[int, PartitionLag]:
    """Return what each partition lacks: from its last exact offset to the newest log end that its source has shown.

    Args:
        fetched: Lags according to the fetches.
        read: Lags according to the log ends of partitions that are not fetched.
        asked: Log ends that a preview has asked for.
        exact_ends: End of the exact records of the partitions that differ from their source.
        partition_count: Number of partitions of the mirror. It lacks all records of further ones.
    """
    found = dict(read)
    found.update(item for item in fetched.items() if item[1].heard_at >= read.get(*item).heard_at)
    for index, end in asked.ends.items():
        lag = found.get(index, PartitionLag(0, 0, 0, 0) if index >= partition_count else None)
        # A lower end in a clearly later fetch means that the source was truncated.
        if lag is not None and end > lag.source_end and lag.heard_at <= asked.at + SILENT_MS:
            found[index] = lag._replace(source_end=end, behind_since=lag.behind_since or asked.at, heard_at=asked.at)
    for index in exact_ends.keys() & found.keys():
        if (lag := found[index]).mirror_end > exact_ends[index]:
            found[index] = lag._replace(mirror_end=exact_ends[index], behind_since=lag.behind_since or lag.heard_at)
    return found


def missing(
    source_ends: Mapping[int, int], mirror_ends: Mapping[int, int], partition_count: int, heard_at: int, at: int
) -> TopicLag:
    """Return the lag at an earlier time from the log ends of both topics. Partitions without an end are unknown."""
    known = {
        index: PartitionLag(mirror_ends.get(index, 0), end, 0, heard_at)
        for index, end in source_ends.items()
        if index in mirror_ends or index >= partition_count
    }
    return of_partitions(known, partition_count, at)


def of_partitions(known: Mapping[int, PartitionLag], partition_count: int, now: int) -> TopicLag:
    """Add up the known lags of a mirror topic. Its other partitions are unknown."""
    return total(map(known.get, known.keys() | range(partition_count)), now)


def total(lags: Iterable[PartitionLag | None], now: int) -> TopicLag:
    """Add up the lags of all partitions of a mirror topic. None means that the lag of a partition is unknown.

    One loop, because the overview of the engine calls this for thousands of mirror topics.
    """
    records = partitions = unknown = oldest = fillers = 0
    since = now + 1
    for lag in lags:
        if lag is None:
            unknown += 1
            continue
        mirror_end, source_end, behind_since, heard_at, fillers_until = lag
        if fillers_until > mirror_end:
            fillers += fillers_until - mirror_end
            mirror_end = fillers_until
        if source_end > mirror_end:
            records += source_end - mirror_end
            partitions += 1
        if not oldest or heard_at < oldest:
            oldest = heard_at
        since = min(since, behind_since or now - silence_ms(heard_at, now))
    milliseconds = max(now - since, 0) if oldest else -1
    records, fillers = min(records, MAX_RECORDS), min(fillers, MAX_RECORDS)
    return TopicLag(records, partitions, unknown, oldest, milliseconds, fillers=fillers)


def combined(lags: Iterable[TopicLag]) -> TopicLag:
    """Add up the lags of several mirror topics. The times come from the working ones, unless all have failed."""
    every = list(lags)
    if len(every) == 1:
        return every[0]
    working = [lag for lag in every if not lag.has_failed]
    failed = [lag for lag in every if lag.has_failed and working]
    return TopicLag(
        records=_sum(lag.records for lag in every),
        partitions=sum(lag.partitions for lag in every),
        unknown_partitions=sum(lag.unknown_partitions for lag in every),
        heard_at=_oldest(working or every),
        milliseconds=max((lag.milliseconds for lag in working or every), default=-1),
        source_is_mirror=any(lag.source_is_mirror for lag in every),
        fillers=_sum(lag.fillers for lag in every),
        left_out=_sum(lag.left_out for lag in every),
        has_failed=bool(every) and not working,
        failed_topics=len(failed),
        failed_records=_sum(lag.records for lag in failed),
        failed_heard_at=_oldest(failed),
        diverged=_sum(lag.diverged for lag in every),
        deleted=_sum(lag.deleted for lag in every),
    )


def _sum(counts: Iterable[int]) -> int:
    return min(sum(counts), MAX_RECORDS)


def _oldest(lags: Iterable[TopicLag]) -> int:
    return min((lag.heard_at for lag in lags if lag.heard_at), default=0)


class Heard(NamedTuple):
    """Times at which the source last responded, for the partitions for which it is asked. 0 means never.

    A partition is not asked for while its mirror cannot take more records, which says nothing about the source.

    Attributes:
        oldest: Time for the partition for which this is longest ago.
        newest: Time for the partition for which it responded last.
    """

    oldest: int
    newest: int


def all_heard(several: Iterable[Heard | None]) -> Heard | None:
    """Combine the responses for several groups of partitions. None means that no partition is asked for."""
    known = [heard for heard in several if heard is not None]
    return Heard(min(heard.oldest for heard in known), max(heard.newest for heard in known)) if known else None
