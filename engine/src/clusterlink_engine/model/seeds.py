"""Stored progress of a first copy that has fillers. `lifecycle.steps.seeding` and `gap_seeding` explain them."""

from enum import StrEnum

from pydantic import Field

from clusterlink_engine.model.stored import Stored


class GapStage(StrEnum):
    """Stage of the fillers in the gaps of a compacted topic. See `lifecycle.steps.gap_seeding`."""

    NONE = "NONE"
    """Gaps get markers, because the topic is not compacted, or the cluster cannot clean it."""
    FILLING = "FILLING"
    """Nothing is written above `seed_until`, except for the batch that closes a segment."""
    FOLLOWING = "FOLLOWING"
    """The segments are closed, and the mirror catches up. Holes still get fillers."""
    CLEANING = "CLEANING"
    """The log cleaner removes the fillers."""
    ABANDONED = "ABANDONED"
    """The cleaner would not remove the fillers, so the copy begins again. Only a migration sets this."""


class Seed(Stored):
    """Fillers of a mirror topic that is being seeded."""

    has_head: bool = False
    """Whether fillers may exist below `Origin.first_offsets`. Nothing is copied before they are deleted."""
    stage: GapStage = GapStage.NONE
    seed_until: dict[int, int] = Field(default_factory=dict)
    """Offset by partition below which all gaps get fillers. After FILLING, the last batch with fillers ends there."""
    can_expire: bool = True
    """Whether the cluster removes fillers that no record replaces. See `wire.records.fillers`."""
    seeded_settings: dict[str, str] = Field(default_factory=dict)
    """Settings that the mirror topic gets after seeding. They are stored so that a failover can
    apply them without the source."""

    @property
    def fills_holes(self) -> bool:
        """Whether holes get fillers above `seed_until` too."""
        return self.stage in (GapStage.FILLING, GapStage.FOLLOWING)
