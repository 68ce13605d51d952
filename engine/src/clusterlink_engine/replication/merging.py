"""Decide when tiny batches of a partition are merged into larger ones."""

# Seconds without merging after the mirror's cluster refused a merged batch, for example because the batch
# is larger than a segment. Each retry can cost one refused batch.
RETRY_SECONDS = 600.0


class Merging:
    """Decision whether batches are merged, and whether a refused batch was a merged one."""

    def __init__(self, *, is_wanted: bool) -> None:
        self._is_wanted = is_wanted
        self._not_before = 0.0
        self._merged_until = 0  # Batches below this offset may be merged ones.
        self._separate_until = 0

    def is_on(self, now: float) -> bool:
        """Return whether batches that are fetched now are merged.

        `now` is in seconds. All calls must use the same clock.
        """
        return self._is_wanted and now >= self._not_before

    def may_merge(self, first: int, now: float) -> bool:
        """Return whether batches that are fetched now are merged. The first one starts at the offset `first`."""
        return self.is_on(now) and first >= self._separate_until

    def keep_separate(self, until: int) -> None:
        """Do not merge batches below an offset, up to which they may be written.

        With the source's newest batches, a merged batch would end above this offset each time it is fetched.
        """
        self._separate_until = until

    def merged(self, until: int) -> None:
        """Register that batches before an offset were merged."""
        self._merged_until = until

    def responded(self, now: float) -> None:
        """Register that all batches that were fetched earlier have been written or discarded."""
        if not self.is_on(now):
            self._merged_until = 0

    def pause_if_merged(self, log_end: int, now: float) -> bool:
        """Stop merging for RETRY_SECONDS if the refused batch may be a merged one, and return whether that is so.

        `log_end` is the mirror's log end, where the batch would have been appended.
        """
        if log_end >= self._merged_until:
            return False
        self._not_before = now + RETRY_SECONDS
        return True
