"""Decide when the next portion of a compacted topic's tail is copied, while its fillers are being removed.

Each portion may close a segment, which the log cleaner needs twice: before it gives the last filler a
delete horizon, and before it removes the filler. By default it runs every 15 s. If the source is idle, the
tail is all there is, so the last portions are kept until the cleaner has made progress.
"""

# Number of offsets at the end of a compacted topic whose gaps are filled by markers instead of fillers. Their appends close
# segments.
LIVE_TAIL = 10_000

# Offsets at the end of the source that are copied only when the cleaner needs another closed segment.
RESERVE = LIVE_TAIL // 2

# Time after which the next portion is copied although the cleaner has made no progress. Not every portion closes a
# segment: its records may be as old as those before it.
_TIMEOUT_SECONDS = 20.0


def bulk_offsets(offsets: int) -> int:
    """Return how many of the offsets of a compacted partition come before its tail. A short one is only a tail."""
    return offsets - LIVE_TAIL if offsets > 2 * LIVE_TAIL else 0


class TailRelease:
    """Portions of one partition's tail."""

    def __init__(self) -> None:
        self._had_horizon: bool | None = None  # None until the first portion is released.
        self._overdue_at = 0.0

    def is_due(self, *, has_horizon: bool, behind: int, now: float) -> bool:
        """Return whether the next portion is copied now. The caller then copies it.

        Args:
            has_horizon: Whether the cleaner has given the fillers a delete horizon (KIP-534).
            behind: Number of offsets that are not copied yet.
            now: Time in seconds.
        """
        if behind <= RESERVE and has_horizon == self._had_horizon and now < self._overdue_at:
            return False
        self._had_horizon, self._overdue_at = has_horizon, now + _TIMEOUT_SECONDS
        return True
