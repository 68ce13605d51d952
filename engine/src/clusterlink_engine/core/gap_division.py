"""Decide what each part of a gap is filled with: a lost tombstone, fillers, or a marker."""

from clusterlink_engine.core.copy_plan import Filler, Gap, Tombstones
from clusterlink_engine.core.lost_tombstones import LostTombstones


class GapDivision:
    """Division of the gaps of one partition.

    Attributes:
        bulk_until: Gaps below this offset are filled with records instead of markers. The cleaner
            of the mirror's cluster removes these records. Set by the owner of the partition.
        fills_holes: Whether holes get such records at any offset. Set by the owner of the partition.
        fillers_end: Offset after the last batch with such records that was sent. 0 if there was none.
    """

    def __init__(self, lost_tombstones: LostTombstones) -> None:
        self.bulk_until = 0
        self.fills_holes = False
        self.fillers_end = 0
        self._lost_tombstones = lost_tombstones

    def divide(self, gap: Gap) -> list[Gap | Filler | Tombstones]:
        """Return the parts of a gap, in order. Markers fill those that remain gaps."""
        self._lost_tombstones.check(gap)
        parts: list[Gap | Filler | Tombstones] = []
        for part in self._lost_tombstones.place(gap):
            parts += [part] if isinstance(part, Tombstones) else self._filled_in_bulk(part)
        return parts

    def takes_fillers(self, holes: Gap) -> bool:
        """Return whether `divide` would choose fillers for each gap in a range, so that the encoder can write them."""
        return self._fillers_until(holes) == holes.end and self._lost_tombstones.leaves_alone(holes)

    def _fillers_until(self, gap: Gap) -> int:
        return gap.end if gap.is_hole and self.fills_holes else min(gap.end, self.bulk_until)

    def _filled_in_bulk(self, gap: Gap) -> list[Gap | Filler]:
        if self._lost_tombstones.is_sought:
            return [gap]  # The gap waits, and is planned again later.
        end = self._fillers_until(gap)
        if end <= gap.first:
            return [gap]
        filler = Filler(gap.first, end, gap.timestamp, is_gap=True)
        return [filler] if end == gap.end else [filler, gap._replace(first=end)]
