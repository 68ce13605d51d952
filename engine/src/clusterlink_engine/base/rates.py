"""Limit for the rate of calls, without I/O."""

from collections import OrderedDict
from collections.abc import Callable

from clusterlink_engine.base.errors import TooManyCallsError

_MAX_RATES = 1024


class Rates:
    """Limits the call rate of each caller with a token bucket for the calls of one second."""

    def __init__(self, per_second: int, clock: Callable[[], float]) -> None:
        """Set the rate. `clock` returns seconds."""
        self._per_second = per_second
        self._clock = clock
        # Remaining calls, and the time at which they were counted.
        self._buckets: OrderedDict[str, tuple[float, float]] = OrderedDict()

    def acquire(self, caller: str) -> None:
        """Count a call.

        Raises:
            TooManyCallsError: The bucket is empty.
        """
        now = self._clock()
        left, before = self._buckets.pop(caller, (float(self._per_second), now))
        left = min(left + (now - before) * self._per_second, self._per_second)
        allowed = left >= 1
        self._buckets[caller] = (left - 1 if allowed else left, now)
        if len(self._buckets) > _MAX_RATES:
            # Drop the caller that was silent longest, because its bucket is the fullest.
            self._buckets.popitem(last=False)
        if not allowed:
            raise TooManyCallsError(f"More than {self._per_second} calls per second; try again later.")
