"""Restore tombstones that a compacted source removed before they were mirrored.

A source removes a tombstone `delete.retention.ms` after its first cleaning (KIP-534). If the mirror
reads this part of the log later, it finds a hole and would keep the deleted key forever. So such
holes wait until the engine knows which keys the mirror has and the source does not have. Then each
of these keys gets a tombstone in the next hole.

There is always a hole for each key. The tombstone of a lost key was at or after the offset at which
the mirror stopped, because otherwise the mirror would have it. Two keys never share an offset. From
there on, each hole takes a tombstone until no key is left. So the n-th key gets the n-th hole at the
latest.

Such a tombstone never deletes a record that the source still has. It is written below the offset up
to which the source was read. A newer record with the same key is copied after it.
"""

from collections import deque
from collections.abc import Collection, Iterable, Mapping

from clusterlink_engine.core.copy_plan import Gap, Tombstones

# Maximum number of tombstones in a batch, and maximum size of their keys in bytes.
_MAX_KEYS = 1000
_MAX_BYTES = 64 * 1024

_NEVER = -(2**63)

# Milliseconds after which the settings of the source are read again.
_SETTINGS_MS = 600_000

# A search remembers tombstones that the source may remove within this time after the start of the
# search, in milliseconds. Copying has passed them by then, unless the search itself takes long.
SOON_MS = 3_600_000


class LostTombstones:
    """Tombstones that one partition may have missed. All times are milliseconds since 1970.

    Attributes:
        complete_at: Time up to which the mirror has, or will get, all deletions of the source. It is
            the start of copying to an empty mirror, or the start of the last search. 0 if unknown.
        proven_at: Value of `complete_at` that the next owner of the partition can rely on. It excludes
            the last search while only this owner knows the tombstones that the search found.
        soon: See SOON_MS. It grows with the duration of searches.
        is_sought: Whether holes wait for the keys of lost tombstones. These holes are not filled yet.
    """

    def __init__(self, complete_at: int = 0) -> None:
        self.complete_at = self.proven_at = complete_at
        self.soon = SOON_MS
        self.is_sought = False
        # `delete.retention.ms` of the source. 0 if unknown, None if the source is not compacted.
        self._retention: int | None = 0
        self._known_until = 0
        # The source may have removed tombstones that were written before this time.
        self._lost_before = _NEVER
        # Timestamp before the oldest waiting hole.
        self._oldest = -_NEVER
        # Holes below this offset do not wait, because a search has read this part of the log.
        self._searched_until = 0
        # Keys by offset: keys that were assigned to a hole, and tombstones that a search found.
        self._assigned: dict[int, bytes] = {}
        self._waiting: deque[bytes] = deque()
        self._until = 0
        self._last = -1

    # Which holes wait.

    def update_time(self, now: int, *, is_empty: bool) -> None:
        """Set the time of a fetch, and whether the mirror has no record of the source yet."""
        if is_empty:
            self.complete_at = self.proven_at = now
        if now > self._known_until:
            self._retention = 0
        self._judge(now)

    def update_settings(self, now: int, retention: int | None) -> bool:
        """Set the `delete.retention.ms` of the source. Return whether holes still have to wait.

        A `retention` of None means that the source is not compacted.
        """
        self._retention = retention
        self._known_until = now + _SETTINGS_MS
        self._judge(now)
        return self._oldest < self._lost_before

    def _judge(self, now: int) -> None:
        self._lost_before = _NEVER
        if self._retention is not None:
            # A quarter of the time is a reserve for clock differences, including those of producers.
            before = now - self._retention * 3 // 4
            if self.complete_at < before:
                self._lost_before = before

    def check(self, gap: Gap) -> None:
        """Make a gap wait if it may contain a lost tombstone."""
        if self._may_hide_tombstone(gap):
            self.is_sought = True
            self._oldest = min(self._oldest, gap.since)

    def _may_hide_tombstone(self, gap: Gap) -> bool:
        return gap.is_hole and gap.since < self._lost_before and gap.end > self._searched_until

    def leaves_alone(self, holes: Gap) -> bool:
        """Return whether no hole in a range would wait, or get a tombstone."""
        return not (self.is_sought or self.needs_holes or self._may_hide_tombstone(holes) or self._assigned_in(holes))

    def release(self) -> None:
        """Release all waiting holes."""
        self.is_sought = False
        self._oldest = -_NEVER

    def searched(self, began: int, until: int, *, is_complete: bool, took: int = 0) -> None:
        """Release the holes after a search.

        If the search took so long that its result is already outdated, the holes wait again. The next
        search then remembers more tombstones, so copying can continue after it.

        Args:
            began: Start time of the search.
            until: Offset below which the search found every tombstone that the source may remove soon.
            is_complete: Whether every lost tombstone has an offset, and `until` is the end of the source.
            took: Duration of the search.
        """
        self._searched_until = until
        if is_complete:
            self.complete_at = began
            retention = self._retention or 0
            if retention > self.soon:  # The source keeps all other tombstones for at least `soon`.
                self._searched_until = 0
                self.complete_at = began + self.soon - retention * 3 // 4
        self.soon = max(self.soon, 4 * took)
        self.release()

    def resume(self) -> None:
        """Make every hole wait, because an earlier owner of the partition had started a search."""
        self.is_sought = True
        self._oldest = _NEVER

    # Where tombstones go.

    @property
    def has_keys(self) -> bool:
        """Whether there are tombstones that have to be written, or may have to be."""
        return bool(self._assigned or self._waiting)

    @property
    def needs_holes(self) -> bool:
        """Whether keys wait for the next holes."""
        return bool(self._waiting)

    def add(self, keys: Iterable[bytes], until: int) -> None:
        """Write tombstones for these keys into the next holes below the offset `until`."""
        self._waiting.extend(keys)
        self._until = until

    def expect(self, tombstones: Mapping[int, bytes]) -> None:
        """Remember tombstones of the source by offset.

        They are written at these offsets even if the source removes them before they are fetched.
        """
        self._assigned.update(tombstones)

    def expected(self, log_end: int) -> Collection[bytes]:
        """Return the keys whose tombstones belong at or after the mirror's log end. Forget the others."""
        self._assigned = {offset: key for offset, key in self._assigned.items() if offset >= log_end}
        return self._assigned.values()

    def are_written(self, log_end: int) -> bool:
        """Return whether a mirror with this log end has the tombstones of all added keys."""
        return not self._waiting and self._last < log_end

    def give_up(self) -> int:
        """Forget the keys that did not get a hole. Return their number."""
        left = len(self._waiting)
        self._waiting.clear()
        return left

    def finish(self) -> None:
        """Register that copying has passed all tombstones that the last search found."""
        self.forget()
        self.proven_at = self.complete_at

    def forget(self) -> None:
        """Forget all keys."""
        self._waiting.clear()
        self._assigned.clear()
        self._last = -1

    def place(self, gap: Gap) -> list[Gap | Tombstones]:
        """Divide a gap into tombstones and remaining gaps. The result is the same if the gap is planned again."""
        if not self.has_keys:
            return [gap]
        for offset in range(gap.first, min(gap.end, self._until)):
            if not self._waiting:
                break
            if offset not in self._assigned:
                self._assigned[offset] = self._waiting.popleft()
                self._last = max(self._last, offset)
        return self._pieces(gap, self._assigned_in(gap))

    def _assigned_in(self, gap: Gap) -> list[int]:
        if gap.end - gap.first <= len(self._assigned):
            return [offset for offset in range(gap.first, gap.end) if offset in self._assigned]
        return sorted(offset for offset in self._assigned if gap.first <= offset < gap.end)

    def _pieces(self, gap: Gap, offsets: Iterable[int]) -> list[Gap | Tombstones]:
        pieces: list[Gap | Tombstones] = []
        keys: list[bytes] = []
        position, size = gap.first, 0
        for offset in offsets:
            if keys and (offset != position or len(keys) == _MAX_KEYS or size > _MAX_BYTES):
                pieces.append(Tombstones(position - len(keys), tuple(keys), gap.timestamp))
                keys, size = [], 0
            if offset != position:
                pieces.append(gap._replace(first=position, end=offset))
            keys.append(self._assigned[offset])
            size += len(keys[-1])
            position = offset + 1
        if keys:
            pieces.append(Tombstones(position - len(keys), tuple(keys), gap.timestamp))
        if position < gap.end:
            pieces.append(gap._replace(first=position))
        return pieces
