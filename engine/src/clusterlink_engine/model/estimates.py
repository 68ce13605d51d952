"""The question and the result of the estimate of a copy. Pure."""

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from clusterlink_engine.base.printable import printable
from clusterlink_engine.model.copy_cost import CopyPath, Estimate
from clusterlink_engine.model.copy_text import estimate_text
from clusterlink_engine.model.disks import Space
from clusterlink_engine.model.links import Direction, Link


class PlannedCopy(NamedTuple):
    """Copy to estimate.

    Attributes:
        link: Its link, which need not exist.
        topics: Names of source topics.
        direction: Direction in which they are copied.
        start: Start offset. Empty for that of a new mirror topic.
        with_automatic: Whether to add the topics that the link would begin to mirror by itself.
        copied: Log ends at which topics continue, by the id of their source.
        replicas: Replication factor of the mirrors. 0 for that of a new mirror topic.
        passes: See `CopyPath`.
    """

    link: Link
    topics: Collection[str]
    direction: Direction = Direction.REMOTE_TO_LOCAL
    start: str = ""
    with_automatic: bool = False
    copied: Mapping[str, Mapping[int, int]] = {}
    replicas: int = 0
    passes: int = 1


class Estimated(NamedTuple):
    """Estimate for a number of topics, with sentences about what it lacks. `cost` is None if it is unknown."""

    cost: Estimate | None
    caveats: Sequence[str]
    topics: int = 0
    path: CopyPath = CopyPath()
    space: Space | None = None

    @property
    def needs_attention(self) -> bool:
        """Whether it takes long, or does not fit on the disks."""
        return bool((self.cost and self.cost.is_long) or (self.space and self.space.is_lacking))

    @property
    def text(self) -> str:
        """Sentences for users."""
        first = "The time of the copy is unknown." if self.cost is None else estimate_text(self.cost, self.topics)
        return " ".join(filter(None, [first, self.space.text if self.space else "", *map(printable, self.caveats)]))
