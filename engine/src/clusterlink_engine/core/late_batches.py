"""Decide whether a batch without a response could still be appended to a mirror. Only then does a stop need a seal.

Such a batch may wait in a network, or in a process that was paused. Its sequence follows from its offset. So the broker
refuses it as a duplicate as soon as the log has passed that offset, provided that it remembers the link's producer id.
"""

from typing import Final

# A broker forgets a producer id one day after the timestamp of its newest record. Half of that is left as a margin.
_RECENT_MS: Final = 12 * 3600 * 1000


class LateBatches:
    """Batches of this or an earlier owner of a partition that got no response."""

    def __init__(self, *, is_settled: bool) -> None:
        """Start with those of earlier owners, unless they are known to have left none (`is_settled`)."""
        self._until = 0  # All such batches end at or below this offset. 0 if there are none.
        self._is_unknown = not is_settled  # Whether `_until` lacks those of earlier owners.
        self._has_duplicates = False  # Whether batches were written while others were in doubt.
        self._now = 0

    @property
    def may_arrive(self) -> bool:
        """Whether the broker could append one."""
        return self._is_unknown or self._until > 0

    def given_up(self, end: int) -> None:
        """Register that batches up to this offset will get no response."""
        self._until = max(self._until, end)

    def source_seen(self, last_stable: int, now: int) -> None:
        """Process how far the source can be read now. No earlier owner can have read further."""
        self._now = now
        if self._is_unknown and last_stable >= 0:
            self._until, self._is_unknown = max(self._until, last_stable), False

    def log_seen(self, log_end: int, newest_timestamp: int, *, has_appended: bool = False) -> None:
        """End the doubt if the broker would refuse all such batches. Times are in milliseconds since 1970."""
        if not self.may_arrive:
            return
        self._has_duplicates |= has_appended
        is_remembered = self._now - newest_timestamp < _RECENT_MS
        if not self._is_unknown and log_end >= self._until and (is_remembered or not self._has_duplicates):
            self._until, self._has_duplicates = 0, False
