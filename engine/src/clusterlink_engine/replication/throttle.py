"""Limit how fast a link reads: with limits in bytes per second, and with the throttle times of brokers (KIP-219)."""

import asyncio
from collections.abc import Callable
from math import inf
from time import monotonic

from clusterlink_engine.wire.connection import MAX_THROTTLE_SECONDS

# Unused bytes are kept for this time. So a link can catch up after a short pause, but does not start
# with a burst.
_BURST_SECONDS = 0.5

# One fetch requests at most the bytes of this time. So the data rate is even with a low limit, too.
_AT_ONCE_SECONDS = 0.25

# Waiting fetches check again after this time whether the limit has changed.
_LOOK_AGAIN_SECONDS = 0.25

# Longest pause for a throttle time. If it is longer, the next request waits in the broker.
_LONGEST_PAUSE_SECONDS = 30.0

# Kafka measures quotas over eleven windows of one second by default, so it throttles in bursts this far apart.
_QUOTA_WINDOW_SECONDS = 11.0

# From this throttle time on, requests are too large for the quota.
LONG_THROTTLE_MS = 1000

# A backlog that is throttled for clients is checked more often than this. A longer time does not count.
_SAME_WAIT_SECONDS = 1.0


def pause(throttle_ms: int) -> float:
    """Convert a throttle time into the seconds without requests on this connection."""
    return min(max(throttle_ms, 0) / 1000, _LONGEST_PAUSE_SECONDS)


class Quota:
    """What the throttle times of a broker show of its quota."""

    def __init__(self) -> None:
        self._until = self._tight_until = 0.0

    def throttled(self, throttle_ms: int) -> None:
        """Register a throttle time above 0."""
        until = monotonic() + min(throttle_ms / 1000, MAX_THROTTLE_SECONDS) + _QUOTA_WINDOW_SECONDS
        self._until = max(self._until, until)
        if throttle_ms >= LONG_THROTTLE_MS:
            self._tight_until = self._until

    @property
    def is_exceeded(self) -> bool:
        """Whether the broker has throttled lately."""
        return self._until > 0 and monotonic() < self._until

    @property
    def is_tight(self) -> bool:
        """Whether a recent throttle time was at least `LONG_THROTTLE_MS`."""
        return self._tight_until > 0 and monotonic() < self._tight_until


class Bucket:
    """Token bucket with the bytes that may be read now.

    The level can become negative, because a batch that is larger than the bucket must be read, too. The
    caller passes the time in seconds, which must never go back.

    In any period, the bytes that are read have an upper limit. It is the sum of the rate times the
    period, the bytes of half a second, and one fetch of each reader.

    Attributes:
        rate: Bytes per second, or 0 for no limit. Changed by `set_rate`.
    """

    def __init__(self, rate: float = 0.0) -> None:
        self.rate = rate
        self._level = 0.0
        self._at = 0.0

    def set_rate(self, rate: float, now: float) -> None:
        """Change the limit. A negative level remains."""
        if rate != self.rate:
            self._fill(now)
            self.rate = rate
            self._level = min(self._level, rate * _BURST_SECONDS)

    def consume(self, amount: int, now: float) -> None:
        """Subtract bytes that were read."""
        if self.rate:
            self._fill(now)
            self._level -= amount

    def seconds(self, now: float) -> float:
        """Return the seconds until more bytes may be read. 0 means that they may be read now."""
        if not self.rate:
            return 0.0
        self._fill(now)
        return max(-self._level / self.rate, 0.0)

    def at_once(self, most: int) -> int:
        """Return the maximum size of one fetch in bytes, up to `most`."""
        return max(1, min(most, int(self.rate * _AT_ONCE_SECONDS))) if self.rate else most

    def _fill(self, now: float) -> None:
        self._level = min(self._level + (now - self._at) * self.rate, self.rate * _BURST_SECONDS)
        self._at = now


class Throttle:
    """Throttle for the fetches of a link. It applies the limits of the link and of the process.

    It covers all source brokers and both directions.

    Attributes:
        limit: Limit of the link. Its rate is the share of this process, which the worker sets.
        fetched_bytes: Bytes of records that this process has fetched for the link.
        waited_seconds: Seconds that fetches were delayed by the limits, summed over the brokers.
        paused_seconds: Seconds that fetches were throttled by quotas of the source brokers, summed over
            the brokers.
        client_budget: Function that returns the response time in seconds above which a backlog of a mirror topic is
            throttled for clients of the destination, or None if it never is.
        slowed_seconds: Seconds in which a backlog was slowed down for this reason.
    """

    def __init__(self, process: Bucket, client_budget: Callable[[str], float | None] = lambda _: None) -> None:
        """Start without a limit of the link. All links share the bucket `process`."""
        self.limit = Bucket()
        self.fetched_bytes = 0
        self.waited_seconds = 0.0
        self.paused_seconds = 0.0
        self.client_budget = client_budget
        self.slowed_seconds = 0.0
        self._slowed_at = -inf
        self._buckets = (process, self.limit)

    async def wait(self) -> None:
        """Wait until the limits allow the next fetch."""
        began = monotonic()
        while seconds := max(bucket.seconds(monotonic()) for bucket in self._buckets):
            await asyncio.sleep(min(seconds, _LOOK_AGAIN_SECONDS))
            now = monotonic()
            self.waited_seconds += now - began
            began = now

    def at_once(self, most: int) -> int:
        """Return the maximum size of the next fetch in bytes, up to `most`."""
        return min(bucket.at_once(most) for bucket in self._buckets)

    def consume(self, amount: int, *, is_limited: bool = True) -> None:
        """Count bytes of fetched records. Those that did not wait for the limits must not stop all others."""
        now = monotonic()
        self.fetched_bytes += amount
        for bucket in self._buckets if is_limited else ():
            bucket.consume(amount, now)

    def slowed(self, now: float) -> None:
        """Count the time since the last call, because a backlog is still throttled for clients."""
        if now - self._slowed_at < _SAME_WAIT_SECONDS:
            self.slowed_seconds += now - self._slowed_at
        self._slowed_at = now

    async def obey(self, throttle_ms: int) -> None:
        """Wait for the throttle time of a broker."""
        seconds = pause(throttle_ms)
        self.paused_seconds += seconds
        await asyncio.sleep(seconds)
