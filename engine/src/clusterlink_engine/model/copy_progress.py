"""Measure the copy of a link's backlog: how far it is, the time left, and what limits it. Pure.

The share that is copied follows from offsets alone, so a new engine leader shows the same. The time left and the
limit need two seconds of readings. All times are in seconds.
"""

from collections import deque
from collections.abc import Collection, Mapping
from typing import NamedTuple

from clusterlink_engine.model.copy_cost import Limit

# Rates are averages over this time. They are unknown before the shorter one has passed.
_WINDOW_SECONDS, _MIN_SECONDS = 30.0, 2.0

# Shares of the time from which the CPU time of a process, or its waits for bandwidth, are the limit.
_BUSY, _LIMITED = 0.8, 0.2

# With fewer bytes for each marker, the markers take more time than the records.
_BYTES_PER_MARKER = 100_000

# With more offsets for each record, the fillers of a compacted topic take more time than its records.
_OFFSETS_PER_RECORD = 20


class CopyTotals(NamedTuple):
    """Sums of the partitions of a mirror topic at one time.

    Attributes:
        at: Time of the reading.
        copied: Offsets of the source that the mirror has.
        lag: Offsets of the source that it lacks.
        fillers_written: Fillers that it has got for the offsets before these.
        fillers_left: Fillers that it still needs for them.
        partitions: Number of partitions whose lag is known.
        is_behind: Whether it has a backlog.
        is_seeding: Whether it has fillers, or will get them.
        has_head: Whether no record is copied before brokers have removed fillers.
        is_at_tail: Whether a compacted topic is copied up to its tail, which waits for the log cleaner.
        is_slowed: Whether it is throttled for clients of the destination.
        has_fetched: Whether most partitions with a lag have records that wait for the destination.
        records: Counter of the written records.
        size: Counter of their bytes.
        markers: Counter of the offsets that markers or empty transactions have filled.
        cpu_seconds: CPU time of the processes that have its lag, by member id.
        limited_seconds: Time for which the link has waited for a bandwidth limit in each of them.
    """

    at: float
    copied: int
    lag: int
    fillers_written: int = 0
    fillers_left: int = 0
    partitions: int = 1
    is_behind: bool = True
    is_seeding: bool = False
    has_head: bool = False
    is_at_tail: bool = False
    is_slowed: bool = False
    has_fetched: bool = True
    records: int = 0
    size: int = 0
    markers: int = 0
    cpu_seconds: Mapping[str, float] = {}
    limited_seconds: Mapping[str, float] = {}


class CopyProgress(NamedTuple):
    """Copy of a link. The numbers include the mirror topics that have caught up meanwhile. See `CopyTotals`.

    Attributes:
        topics: Number of mirror topics that still have a backlog.
        seconds_left: Time until it has caught up, or while fillers are left, until these are written. None if unknown.
        is_falling_behind: Whether the lag grows although records are copied.
        limit: What limits the slowest mirror topic. None if unknown.
        falling_behind: Names of the mirror topics whose lag grows although their records are copied.
    """

    topics: int
    copied: int
    lag: int
    fillers_written: int
    fillers_left: int
    seconds_left: float | None
    is_falling_behind: bool
    limit: Limit | None
    falling_behind: tuple[str, ...] = ()


class _Window:
    """Recent readings of one mirror topic."""

    def __init__(self, reading: CopyTotals) -> None:
        self._readings = deque([reading])
        self.last = reading

    def add(self, reading: CopyTotals) -> None:
        readings, last = self._readings, self.last
        # The counters of a partition start again in another process.
        stage, last_stage = ((each.partitions, each.has_head) for each in (reading, last))
        # The speed before and at the tail says nothing about the rest.
        if stage != last_stage or reading.is_at_tail or reading.size < last.size:
            readings.clear()
        while len(readings) > 1 and reading.at - readings[1].at >= _WINDOW_SECONDS:
            readings.popleft()
        readings.append(reading)
        self.last = reading

    @property
    def seconds(self) -> float:
        return self.last.at - self._readings[0].at

    def rate(self, field: str) -> float:
        """Return the growth of a number per second, or 0 if it is unknown."""
        growth: int = getattr(self.last, field) - getattr(self._readings[0], field)
        return growth / self.seconds if self.seconds >= _MIN_SECONDS else 0.0

    @property
    def is_falling_behind(self) -> bool:
        return self.seconds >= _WINDOW_SECONDS and self.rate("lag") > 0 and self.rate("copied") > 0

    def limit(self) -> Limit | None:
        first, last, size = self._readings[0], self.last, self.rate("size")
        is_moving = size > 0 or self.rate("copied") > 0
        causes = (
            (last.is_slowed, Limit.CLIENTS_FIRST),
            (last.fillers_left, Limit.FILLERS),
            (last.has_head or last.is_at_tail or (last.is_seeding and not last.lag), Limit.CLEANUP),
            (self.seconds < _MIN_SECONDS, None),
            (_growth(first.limited_seconds, last.limited_seconds) > _LIMITED * self.seconds, Limit.BANDWIDTH_LIMIT),
            (not is_moving, Limit.CLEANUP if last.is_seeding else None),
            (self.rate("markers") * _BYTES_PER_MARKER > size, Limit.GAPS),
            (_growth(first.cpu_seconds, last.cpu_seconds) > _BUSY * self.seconds, Limit.CPU),
            (last.is_seeding and self.rate("copied") > _OFFSETS_PER_RECORD * self.rate("records"), Limit.FILLERS),
            (2 * sum(reading.has_fetched for reading in self._readings) > len(self._readings), Limit.DESTINATION),
        )
        return next((limit for applies, limit in causes if applies), Limit.SOURCE)


class CopyMeter:
    """Readings of the mirror topics of one link, from the first backlog until none is left."""

    def __init__(self) -> None:
        self._windows: dict[str, _Window] = {}

    @property
    def topics(self) -> Collection[str]:
        """Names of the mirror topics that belong to the copy."""
        return self._windows.keys()

    def look(self, readings: Mapping[str, CopyTotals]) -> CopyProgress | None:
        """Return the progress, or None if no mirror topic has a backlog. Those without a reading are forgotten."""
        self._windows = {name: self._windows.get(name) or _Window(reading) for name, reading in readings.items()}
        for name, reading in readings.items():
            self._windows[name].add(reading)
        windows = self._windows.values()
        if not (behind := [window for window in windows if window.last.is_behind]):
            self._windows = {}
            return None
        copied, lag, written, left = (
            sum(getattr(reading, field) for reading in readings.values())
            for field in ("copied", "lag", "fillers_written", "fillers_left")
        )
        work = "fillers_left" if left else "lag"
        slowest = max(
            behind, key=lambda each: (each.last.fillers_left, each.is_falling_behind, _time_left([each], work) or 0)
        )
        limit, seconds = slowest.limit(), _time_left(windows, work)
        is_falling = slowest.is_falling_behind and not left
        if limit is Limit.GAPS:  # The only limit at which a topic does not get faster when the others have finished.
            seconds = _time_left([slowest], work)
        falling = tuple(name for name, each in self._windows.items() if each.last.is_behind and each.is_falling_behind)
        return CopyProgress(
            len(behind), copied, lag, written, left, seconds, is_falling and seconds is None, limit, falling
        )


def _growth(before: Mapping[str, float], after: Mapping[str, float]) -> float:
    return max((value - before.get(name, value) for name, value in after.items()), default=0)


def _time_left(windows: Collection[_Window], field: str) -> float | None:
    left: int = sum(getattr(window.last, field) for window in windows)
    speed = -sum(window.rate(field) for window in windows)
    return left / speed if speed > 0 and left else None
