"""Decide when the next portion of a compacted topic's tail is copied, while its fillers are being removed.

Each portion may close a segment, which the log cleaner needs twice: before it gives the last filler a
delete horizon, and before it removes the filler. By default it runs every 15 s. If the source is idle, the
tail is all there is, so the last portions are kept until the cleaner has made progress.

Each segment takes open files and memory maps, and a broker that runs out of them ends. So a partition closes only a few
segments for each step of the cleaner, and a portion ends with its first marker.
"""

from math import inf

# Number of offsets at the end of a compacted topic whose gaps are filled by markers instead of fillers. Their appends close
# segments.
LIVE_TAIL = 10_000

# Offsets at the end of the source that are copied only when the cleaner needs another closed segment.
RESERVE = LIVE_TAIL // 2

# Time after which the next portion is copied although the cleaner has made no progress. Not every portion closes a
# segment: its records may be as old as those before it. Later pauses grow, because a large log is cleaned for hours.
_TIMEOUT_SECONDS = 20.0

# Segments for each step of the cleaner. One would do, but timestamps that are out of order can feign a closed segment.
_SEGMENTS = 3


def bulk_offsets(offsets: int) -> int:
    """Return how many of the offsets of a compacted partition come before its tail. A short one is only a tail."""
    return offsets - LIVE_TAIL if offsets > 2 * LIVE_TAIL else 0


class TailRelease:
    """Portions of one partition's tail."""

    def __init__(self) -> None:
        self._waited_at = -inf
        self._had_horizon: bool | None = None  # None until the first portion is released.
        self._progress_at = self._overdue_at = 0.0
        self._newest = -1
        self._closed = 0

    def waits(self, now: float) -> bool:
        """Return whether a portion waits for the cleaner. Without one, the source may be what is missing."""
        return now - self._waited_at < _TIMEOUT_SECONDS

    def is_due(self, *, has_horizon: bool, behind: int, now: float, timestamp: int) -> bool:
        """Return whether the next portion is copied now. The caller then copies it.

        Args:
            has_horizon: Whether the cleaner has given the fillers a delete horizon (KIP-534).
            behind: Number of offsets that are not copied yet.
            now: Time in seconds.
            timestamp: Newest timestamp in the mirror's last batch, or -1. A batch that is newer than all before it
                by more than `segment.ms` has closed a segment. Without timestamps, the broker goes by its clock.
        """
        self._closed += timestamp < 0 or timestamp > self._newest + 1
        self._newest = max(self._newest, timestamp)
        if has_horizon != self._had_horizon:
            self._had_horizon, self._closed, self._overdue_at, self._progress_at = has_horizon, 0, now, now
        if behind <= RESERVE or self._closed >= _SEGMENTS:
            self._waited_at = now
            if now < self._overdue_at:
                return False
        self._overdue_at = now + max(_TIMEOUT_SECONDS, (now - self._progress_at) / 2)
        return True
