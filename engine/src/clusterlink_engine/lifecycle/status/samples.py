"""Lag and throughput of the last hour, in bounded memory. Pure."""

from array import array
from math import isnan, nan
from typing import NamedTuple

STEP_SECONDS = 10
"""Interval between two measurements."""

_POINTS = 3600 // STEP_SECONDS
_POSITIONS = _POINTS + 1  # One is for the measurement that is not complete yet.

# Maximum number of series. One takes 5.8 KB, so all of them take 58 MB.
_MAX_SERIES = 10_000


class Point(NamedTuple):
    """Measurement of one or several mirror topics. Unknown values are NaN.

    Attributes:
        lag_records: Number of records that are missing.
        lag_ms: Longest time by which a mirror topic is behind, in milliseconds.
        records_per_second: Records that were copied since the previous measurement, for each second.
        bytes_per_second: Size of these records, for each second.
    """

    lag_records: float = nan
    lag_ms: float = nan
    records_per_second: float = nan
    bytes_per_second: float = 0.0


UNKNOWN = Point(bytes_per_second=nan)
"""Measurement that was not taken."""


class Samples:
    """Measurements at the same times for many series, which are identified by texts.

    The values are stored as 32-bit floats, so numbers above 16 million are rounded to seven digits.
    """

    def __init__(self) -> None:
        self._series: dict[str, array[float]] = {}
        self._taken = array("q", [-1]) * _POSITIONS  # Number of the measurement at each position.
        self._newest = -1
        self._newest_at = 0
        self._present: set[str] = set()  # Series that the next measurement has.

    def put(self, number: int, name: str, point: Point) -> None:
        """Set the value of a series for a measurement that is not complete yet.

        Args:
            number: Number of the measurement. It grows by 1 with each interval, so missing numbers are
                measurements that were not taken.
            name: Name of the series.
            point: Its values.
        """
        series = self._series.get(name)
        if series is None:
            if len(self._series) >= _MAX_SERIES:
                return
            series = self._series[name] = array("f", [nan]) * (_POSITIONS * len(point))
        self._present.add(name)
        first = number % _POSITIONS * len(point)
        series[first], series[first + 1], series[first + 2], series[first + 3] = point

    def complete(self, number: int, at: int) -> None:
        """Complete a measurement. Series without a value in it end.

        Args:
            number: Number of the measurement.
            at: Time of the measurement, in milliseconds since 1970.
        """
        self._taken[number % _POSITIONS] = self._newest = number
        self._newest_at = at
        for ended in self._series.keys() - self._present:
            del self._series[ended]
        self._present = set()

    def of(self, name: str) -> list[tuple[int, Point]]:
        """Return the measurements of a series with their times in milliseconds since 1970, the oldest first.

        The list begins with the first known measurement. There is one for each interval since then.
        """
        series = self._series.get(name)
        if series is None:
            return []
        found: list[tuple[int, Point]] = []
        for number in range(max(self._newest - _POINTS + 1, 0), self._newest + 1):
            position = number % _POSITIONS
            first = position * len(UNKNOWN)
            point = Point(*series[first : first + len(UNKNOWN)]) if self._taken[position] == number else UNKNOWN
            if found or not all(map(isnan, point)):
                found.append((self._newest_at - (self._newest - number) * STEP_SECONDS * 1000, point))
        return found
