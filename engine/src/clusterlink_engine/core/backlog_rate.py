"""Choose the rate at which backlogs are written to one broker, so that they are throttled for its other clients.

The rule follows LEDBAT (RFC 6817). The base delay is the broker's response time without backlogs. The rate grows
while the response time is below a target a little above the base delay, and shrinks while it is above.

Response times alone cannot show whether a client suffers, because a copy at full speed raises them by itself. So
there is a limit only while other clients write to the broker.

The base delay is measured again and again at the minimum rate, as in LEDBAT++. So it never includes the backlog's own
load for long, and it follows a lasting change in either direction. All processes measure at the same time of day, so
that none takes the load of the others for the base delay.
"""

from math import inf
from statistics import median_low
from typing import Final

# Bytes per second that backlogs always get.
MIN_RATE: Final = 4 * 1024 * 1024.0

# The rate changes once in each interval, by the longest response time in it. The mean would hide short stalls of the
# broker, which make up the p99 of its clients.
_INTERVAL_SECONDS: Final = 0.25

# Period and duration of the measurements of the base delay. Records that were fetched before are still written at
# the beginning of a measurement, and single intervals are noisy, so the median of its intervals counts.
_PERIOD_SECONDS: Final = 30.0
_MEASURING_SECONDS: Final = 1.5

# The target is above the base delay by this share of it, but at least by this time, because shorter delays are jitter.
_TOLERATED_SHARE: Final = 0.5
_MIN_TOLERATED_SECONDS: Final = 0.004

# Growth of the rate in an interval without any added delay, and the largest reduction in an interval.
_GAIN: Final = 0.3
_MAX_REDUCTION: Final = 0.5

# Clients count for this time after their last write.
_CLIENT_SECONDS: Final = 30.0


class BacklogRate:
    """Rate of the backlogs of one process for one broker. Callers pass the time in seconds since 1970.

    Attributes:
        has_clients: Whether other clients write to the broker. Otherwise there is no limit.
        base_delay: Response time without backlogs in seconds. Infinite while it is unknown.
    """

    def __init__(self) -> None:
        self.has_clients = False
        self.base_delay = inf
        self._rate = MIN_RATE
        self._first_write_at = self._last_write_at = 0.0
        # Current interval: its start, its longest response time, and whether the rate was used up in it.
        self._began_at = 0.0
        self._longest = 0.0
        self._was_reached = False
        self._measured: list[float] = []  # Intervals of the current measurement.

    def at(self, now: float) -> float:
        """Return the allowed bytes per second."""
        if not self.has_clients:
            return inf
        return MIN_RATE if self._measures(now) else self._rate

    def looked(self, now: float, *, clients_wrote: bool) -> None:
        """Register whether other clients have written to the broker since the last look."""
        if clients_wrote:
            if not self.has_clients:
                self.has_clients, self._first_write_at = True, now
                self.base_delay, self._rate, self._measured = inf, MIN_RATE, []
                self._begin_interval(now)
            self._last_write_at = now
        elif not 0 <= now - self._last_write_at < _CLIENT_SECONDS:
            self.has_clients = False

    def reached(self) -> None:
        """Register that the rate is used up. Otherwise it does not grow."""
        self._was_reached = True

    def responded(self, now: float, seconds: float) -> None:
        """Register the time from sending a write to its response."""
        if not 0 <= now - self._began_at < _INTERVAL_SECONDS:
            if self._longest:
                self._adapt(self._longest)
            self._begin_interval(now)
        self._longest = max(self._longest, seconds)

    def _measures(self, now: float) -> bool:
        return now % _PERIOD_SECONDS < _MEASURING_SECONDS or 0 <= now - self._first_write_at < _MEASURING_SECONDS

    def _begin_interval(self, now: float) -> None:
        self._began_at, self._longest, self._was_reached = now, 0.0, False

    def _adapt(self, delay: float) -> None:
        """Adapt the base delay or the rate to the longest response time of the interval that has ended."""
        if self._measures(self._began_at) or self.base_delay == inf:
            self._measured.append(delay)
            self.base_delay = median_low(self._measured)
            return
        self._measured.clear()
        tolerated = max(self.base_delay * _TOLERATED_SHARE, _MIN_TOLERATED_SECONDS)
        off_target = min(1 - (delay - self.base_delay) / tolerated, 1.0)
        if off_target < 0 or self._was_reached:
            self._rate = max(self._rate * (1 + max(_GAIN * off_target, -_MAX_REDUCTION)), MIN_RATE)
