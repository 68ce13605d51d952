"""Fit the fetches of a partition to what a broker can read from tiered storage in time. Pure.

A broker reads the whole requested size from its remote storage before it responds. If that takes too
long, it responds without these records and without an error, and the next fetch begins again.

No field says that this happened, and an empty partition does not prove it. The response may be full,
and many versions read only one remote partition per fetch. But a broker serves partitions in turns.
So each response must serve at least one of the partitions that still wait for their turn in this
round, whatever it has of others. If a late response does not, the size of these partitions is halved.
It grows again while their records arrive in time.
"""

from collections.abc import Mapping
from typing import Generic, TypeVar

from clusterlink_engine.replication.fetch_sizes import FULL_SHARE, MIN_SLOW_BYTES

# Default of `remote.fetch.max.wait.ms`. Kafka 3.7 lacks this setting, and uses the wait of the request.
REMOTE_WAIT_MS = 500

STUCK_ACTIVITY = "reading old records of the source"
STUCK_CAUSE = (
    "The source broker returns no records, even for the smallest fetch. If the topic uses tiered storage, check the "
    "remote storage and its quota, and raise remote.fetch.max.wait.ms on the source brokers (up to Kafka 3.7: "
    "replica.fetch.wait.max.ms of the link)."
)

# A response is late after this time, or after the wait of its request. A full one is late only after
# `REMOTE_WAIT_MS`, because it has another reason to omit partitions. The timers of brokers are not exact.
_LATE_MS = 100
_TIMER_TOLERANCE = 0.9

# A size grows until a read takes this time. It does not probe for the deadline, because Kafka 3.7 interrupts a late
# read, which can close an index file that later reads need.
_SAFE_SECONDS = 0.35

# The latency alone may be longer. So a size still grows slowly up to the default of Kafka's consumers, and beyond
# it if the broker has a longer deadline.
_SLOW_GROWTH = 1.02
_CONSUMER_BYTES = 1024 * 1024

Key = TypeVar("Key")


class RemoteReads(Generic[Key]):
    """Size limits of the partitions that one broker has failed to read in time.

    Attributes:
        pending: Requested bytes of each partition in the fetch that is known to have committed records.
        skipped: Number of them that the last response omitted although it had room. They need no share of the next one.
    """

    def __init__(self) -> None:
        self.pending: dict[Key, int] = {}
        self.skipped = 0
        self._round: set[Key] = set()
        self._limits: dict[Key, int] = {}

    @property
    def needs_time(self) -> bool:
        """Whether the fetch has to allow a wait of at least `REMOTE_WAIT_MS`."""
        return any(key in self.pending for key in self._limits)

    def limit(self, key: Key, size: int) -> int:
        """Return how many bytes of a partition a fetch may request, up to `size`."""
        return min(size, self._limits.get(key, size))

    def request(self, key: Key, size: int, *, has_records: bool) -> None:
        """Register the requested bytes of a partition. 0 means that fetches omit it."""
        if size and has_records:
            self.pending[key] = size
            return
        self.pending.pop(key, None)
        self._round.discard(key)
        self.skipped = min(self.skipped, len(self.pending))
        if not has_records:
            self._limits.pop(key, None)

    def is_at_minimum(self, key: Key) -> bool:
        """Return whether a smaller request for a pending partition would not help."""
        return self.pending[key] <= MIN_SLOW_BYTES

    def responded(self, served: Mapping[Key, int], max_bytes: int, wait_ms: int, delay: float) -> list[Key]:
        """Adapt the limits to a response that was not throttled. Return the partitions whose read has timed out.

        Args:
            served: Bytes of records of each partition that has records or an error.
            max_bytes: Requested bytes of the whole response.
            wait_ms: Wait that the request allowed.
            delay: Seconds from the request to the first byte of the response.
        """
        if not self._round:
            self._round = set(self.pending)
        waiting = len(self._round)
        for key, size in served.items():
            self._round.discard(key)
            if key in self._limits:
                self._limits[key] = max(self._limits[key], _grown(size, delay))
        is_full = sum(served.values()) >= FULL_SHARE * max_bytes
        self.skipped = 0 if is_full else len(self.pending) - sum(key in self.pending for key in served)
        is_late = delay * 1000 >= _TIMER_TOLERANCE * (REMOTE_WAIT_MS if is_full else min(wait_ms, _LATE_MS))
        if not is_late or not waiting or len(self._round) < waiting:
            return []
        # The broker may have tried only one of them, and the largest is the most likely to fail.
        largest = min(max(self.pending[key] for key in self._round), max_bytes)
        for key in self._round:
            self._limits[key] = self.limit(key, max(largest // 2, MIN_SLOW_BYTES))
        return list(self._round)


def _grown(size: int, delay: float) -> int:
    """Return the size to try after a read of `size` bytes that took `delay` seconds. It doubles at most."""
    growth = _SAFE_SECONDS / max(delay, _SAFE_SECONDS / 2)
    if size < _CONSUMER_BYTES or delay * 1000 > REMOTE_WAIT_MS:
        growth = max(growth, _SLOW_GROWTH)
    return int(size * growth)
