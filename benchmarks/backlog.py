"""Measurement of copying a backlog that exists before the start."""

import time
from dataclasses import dataclass

from benchmarks import baseline, measuring
from benchmarks.clusters import ClusterPair, Endpoints, Topics, Unfinished
from benchmarks.contenders import Copier
from benchmarks.measuring import Usage
from benchmarks.writing import Backlog

TOPIC = "measured"

# Do not measure the beginning of a copy, because compilers and buffers are still cold.
_RUN_IN = 0.2
_START_SECONDS = 120.0
_COPY_SECONDS = 300.0
_PAUSE = 0.02


@dataclass(frozen=True)
class Copy:
    """The result of one copy.

    Attributes:
        size: Size of the record batches at the source, in bytes.
        start_seconds: Time from the start of the copier to the first record at the destination.
        ended_at: End of the copy, on the monotonic clock.
    """

    size: float
    records: float
    seconds: float
    used: Usage
    peak_mb: float | None = None
    start_seconds: float | None = None
    ended_at: float = 0.0

    def values(self) -> dict[str, float]:
        """Return the figures by column; see `results.COLUMNS`."""
        gigabytes, millions = self.size / 1e9, self.records / 1e6
        found = {
            "took_s": self.seconds,
            "mb_s": self.size / 1e6 / self.seconds,
            "records_s": self.records / self.seconds,
            "copier_cpu_gb": self.used.copier / gigabytes,
            "source_cpu_gb": self.used.source / gigabytes,
            "destination_cpu_gb": self.used.destination / gigabytes,
            "copier_cpu_million": self.used.copier / millions,
            "source_cpu_million": self.used.source / millions,
            "destination_cpu_million": self.used.destination / millions,
            "peak_mb": self.peak_mb,
            "start_s": self.start_seconds,
        }
        return {key: value for key, value in found.items() if value is not None}


class SourceTopic:
    """A filled source topic, and the measurements with it.

    Attributes:
        size: Size of its record batches, in bytes.
        batches: Number of its record batches.
    """

    def __init__(self, pair: ClusterPair, partitions: int, backlog: Backlog | None, name: str = TOPIC) -> None:
        """Create the topic and fill it, which takes time. Without a backlog, call `has` when it has its records."""
        self.pair = pair
        self.name = name
        self.topics: Topics = {name: partitions}
        self.ends = [0] * partitions
        self.records = self.size = self.batches = 0
        pair.create(pair.source, self.topics)
        if backlog is not None:
            self.append(backlog)

    def append(self, backlog: Backlog) -> None:
        """Write further records."""
        servers, partitions = self.pair.source.bootstrap_servers, len(self.ends)
        backlog.write(servers, self.name, partitions)
        found = self.pair.present_ends(self.pair.source, self.topics)
        ends = [found[self.name, partition] for partition in range(partitions)]
        assert sum(ends) == self.records + backlog.count, f"{backlog.count} records written, {sum(ends)} there"
        moved = baseline.fetch_only(servers, self.name, ends)
        self.has(ends, moved.size, moved.batches)

    def has(self, ends: list[int], size: int, batches: int) -> None:
        """Register what the topic has now."""
        self.ends, self.records = ends, sum(ends)
        self.size, self.batches = size, batches

    def delete(self) -> None:
        """Delete the topic."""
        self.pair.delete(self.pair.source, self.topics)

    def copy(
        self, copier: Copier, endpoints: Endpoints | None = None, *, is_whole: bool = False, running: int | None = None
    ) -> Copy:
        """Let a copier copy the topic, measure it, and check that all records arrived.

        The measurement begins at the last poll with less than a fifth of the records. If there was
        none, it begins at the last poll without any record, because the copier's start has its own
        figure. If the first poll already finds all records, it includes the start.

        Args:
            copier: Copier to start.
            endpoints: Addresses of the clusters for the copier; None for the clusters themselves.
            is_whole: Whether the measurement begins at once, and so includes the creation of the topic.
            running: Pid of the copier, if it runs already.

        Raises:
            Unfinished: The copy took too long, or the result is wrong.
        """
        pair, began, used = self.pair, time.monotonic(), measuring.usage(self.pair, running)
        try:
            with copier(endpoints or pair.endpoints, self.topics, pair.new_directory()) as pid:
                return self._watch(pid, began, used, is_whole=is_whole)
        finally:
            if self.name in pair.admin(pair.destination).list_topics(timeout=_START_SECONDS).topics:
                pair.delete(pair.destination, self.topics)

    def _watch(self, pid: int, began: float, used: Usage, *, is_whole: bool) -> Copy:
        pair, first = self.pair, None
        begun, before = began, 0  # only if the topic is so small that everything is there
        while (arrived := self._arrived()) < self.records:
            now = time.monotonic()
            if not is_whole and (first is None or arrived <= _RUN_IN * self.records):
                begun, used, before = now, measuring.usage(pair, pid), arrived
            if arrived and first is None:
                first = now - began
            if now - began > (_START_SECONDS if first is None else _COPY_SECONDS):
                raise Unfinished(f"{arrived:,} of {self.records:,} records after {now - began:.0f} s")
            time.sleep(_PAUSE)
        now = time.monotonic()
        if first is None:  # everything arrived between two polls
            first = now - began
        used = measuring.usage(pair, pid) - used
        ends = pair.present_ends(pair.destination, self.topics)
        arrived_ends = [ends[self.name, p] for p in range(len(self.ends))]
        if arrived_ends != self.ends:
            raise Unfinished(f"the log ends are {arrived_ends} and should be {self.ends}")
        records = self.records - before
        size = self.size * records / self.records
        return Copy(size, records, now - begun, used, measuring.peak_mb(pid), first, now)

    def _arrived(self) -> int:
        return sum((self.pair.ends(self.pair.destination, self.topics) or {}).values())

    def fetch_only(self) -> Copy:
        """Measure reading the topic without writing."""
        before = measuring.usage(self.pair)
        return self._limit(baseline.fetch_only(self.pair.source.bootstrap_servers, self.name, self.ends), before)

    def produce_only(self) -> Copy:
        """Measure writing batches that were read before, and check that all arrived."""
        pair, target = self.pair, {"written": len(self.ends)}
        servers = pair.source.bootstrap_servers, pair.destination.bootstrap_servers
        pair.create(pair.destination, target)
        before = measuring.usage(pair)
        measured = self._limit(baseline.produce_only(servers[0], self.name, self.ends, servers[1], "written"), before)
        ends = pair.present_ends(pair.destination, target)
        assert [ends["written", p] for p in range(len(self.ends))] == self.ends, "not all was written"
        pair.delete(pair.destination, target)
        return measured

    def _limit(self, moved: baseline.Moved, before: Usage) -> Copy:
        used = measuring.usage(self.pair) - before
        return Copy(moved.size, self.records, moved.seconds, Usage(moved.cpu, used.source, used.destination))
