"""Choose the rate at which backlogs are written to one broker, so that its other clients stay within a budget.

There is no limit while the broker responds within the budget, or while no other client writes to it. Above the budget,
the rate falls below what was written. Within it, the rate grows until it no longer limits anything.
"""

from math import inf
from typing import Final

# Bytes per second that backlogs always get.
MIN_RATE: Final = 4 * 1024 * 1024.0

# The rate changes once in each interval, by the longest response time in it. The mean would hide short stalls of the
# broker, which make up the p99 of its clients. A limit begins only after two slow intervals in a row, because a single stall,
# such as a garbage collection, is over by then.
_INTERVAL_SECONDS: Final = 0.25

# Factors of the rate in one interval: its growth, and the range of its reduction.
_GROWTH: Final = 1.3
_MILDEST, _HARDEST = 0.8, 0.5

# A limit ends at this multiple of what is written.
_UNUSED: Final = 2.0

# Clients count for this time after their last write was seen.
_CLIENT_SECONDS: Final = 3.0


class BacklogRate:
    """Rate of the backlogs of one process for one broker. Times are in seconds.

    Attributes:
        has_clients: Whether other clients write to the broker.
        limit: Allowed bytes per second. Infinite if there is no limit.
        budget: Longest response time that the clients accept.
    """

    def __init__(self) -> None:
        self.has_clients = False
        self.limit = self.budget = inf
        self._last_write_at = -inf
        # Current interval: its start, its longest response time, and its bytes.
        self._began_at = self._longest = 0.0
        self._written = 0
        self._was_slow = False

    def looked(self, now: float, *, clients_wrote: bool) -> None:
        """Register whether other clients have written to the broker since the last look."""
        if clients_wrote:
            if not self.has_clients:
                self._begin_interval(now)
            self._last_write_at = now
        self.has_clients = now - self._last_write_at < _CLIENT_SECONDS
        if not self.has_clients:
            self.limit = inf

    def responded(self, now: float, seconds: float, size: int) -> None:
        """Register the time that the broker has taken for a write of `size` bytes."""
        if self._was_slow:  # A stall delays the responses of all connections, but counts only for one interval.
            seconds = min(seconds, now - self._began_at)
        self._longest, self._written = max(self._longest, seconds), self._written + size
        if self.has_clients and now - self._began_at >= _INTERVAL_SECONDS:
            self._adapt(self._written / (now - self._began_at))
            self._begin_interval(now)

    def _begin_interval(self, now: float) -> None:
        self._began_at, self._longest, self._written = now, 0.0, 0

    def _adapt(self, rate: float) -> None:
        was_slow, self._was_slow = self._was_slow, self._longest > self.budget
        if self._was_slow:
            if was_slow or self.limit < inf:
                factor = max(min(self.budget / self._longest, _MILDEST), _HARDEST)
                self.limit = max(min(self.limit, rate) * factor, MIN_RATE)
        elif self.limit > _UNUSED * max(rate, MIN_RATE):
            self.limit = inf
        else:
            self.limit *= _GROWTH
