"""A consumer group that a move of applications concerns."""

from typing import NamedTuple


class AffectedGroup(NamedTuple):
    """Consumer group in a preview. See the message of this name in the API. For `skipped`, see `OffsetAges`.

    Attributes:
        behind: Records that it would repeat, because it has older offsets of its own on the mirror topics.
    """

    name: str
    is_synced: bool
    records: int
    age: float | None = None
    may_skip: bool = False
    skipped: int = 0
    diverged: int = 0
    committed: int = 0
    behind: int = 0
