"""How long a topic must go without a write until its producers count as stopped. Pure.

Kafka does not know whether a producer is running. One that writes every ten seconds is silent for ten, so the wait is twice
the longest pause between the recent writes. Times are milliseconds since 1970.
"""

from collections.abc import Collection, Sequence
from itertools import pairwise
from typing import NamedTuple

MAX_SILENCE_MS = 600_000
"""Longest wait. Applications are down meanwhile, and the record of a still slower producer is set aside."""

HISTORY_MS = 3 * MAX_SILENCE_MS
"""Age of the oldest write that counts."""

# The clock of a producer may be ahead by this much. A later timestamp says nothing about the time of the write.
_MAX_SKEW_MS = 60_000


class WriteTimes(NamedTuple):
    """Timestamps of the last batches of a partition. Unless it `is_complete`, it has earlier ones that were not read."""

    times: Sequence[int]
    is_complete: bool


class Rhythm(NamedTuple):
    """Time of the last write to a topic, and the longest pause between two recent ones. Both are 0 without a write.

    Attributes:
        quiet_ms: Silence that a user has chosen instead, or 0.
    """

    topic: str = ""
    last_write_at: int = 0
    longest_pause_ms: int = 0
    quiet_ms: int = 0

    @classmethod
    def of(cls, topic: str, partitions: Collection[WriteTimes], since: int, now: int) -> "Rhythm":
        """Judge the writes of all partitions together, because a producer may take turns between them."""
        # Unread batches of a busy partition may fill the pauses of the others.
        known_from = max([since, *(min(each.times) for each in partitions if each.times and not each.is_complete)])
        times = sorted(time for each in partitions for time in each.times if known_from <= time <= now + _MAX_SKEW_MS)
        longest = max((later - earlier for earlier, later in pairwise(times)), default=0)
        return cls(topic, min(times[-1], now) if times else 0, longest)

    @property
    def stopped_at(self) -> int:
        """Time from which its producers count as stopped, unless they write again."""
        return self.last_write_at + (self.quiet_ms or min(2 * self.longest_pause_ms, MAX_SILENCE_MS))
