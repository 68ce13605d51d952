"""Choose the offset at which the first copy of a compacted partition closes its segment.

The mirror's cleaner compacts everything below that offset. So it must lie behind the last hole, or fillers would stay. It
should lie no further, because the source still has the replaced records of its uncleaned tail. And a record must follow,
because only an append closes a segment.

For example, a source has the batches 0-9 (records 3 and 9), 20-29, 30-39 and 40-49. Its last hole is 19, and the record 20
replaces the fillers there. So the segment closes at 30.
"""

from collections.abc import Sequence
from typing import NamedTuple

from clusterlink_engine.core.batch_header import BatchHeader, has_holes, has_records


class SourceBatch(NamedTuple):
    """Header of a batch, and the offset of its last record. That is -1 if it has none."""

    header: BatchHeader
    last_record: int


def ends_holes(batch: BatchHeader, following: int) -> bool:
    """Return whether a batch has a hole, or one lies between it and the offset `following`."""
    return has_holes(batch) or batch.last_offset + 1 < following


def closing_point(last_holed: SourceBatch | None, tail: Sequence[BatchHeader], end: int) -> int:
    """Return the offset at which the segment closes.

    Args:
        last_holed: Last batch for which `ends_holes` is true. None if no batch before `tail` is known.
        tail: Batches from there to the end of the log, in order. They have no holes.
        end: End of the log.
    """
    after_holes = tail[0].base_offset if tail else end
    if last_holed is not None and last_holed.last_record >= 0:
        if not tail:
            return last_holed.last_record
        if last_holed.last_record + 1 == after_holes:
            return after_holes
    # The last batch is needed for the append, and a batch behind a marker may be uncleaned. The last fillers expire then.
    return tail[0].last_offset + 1 if len(tail) > 1 and has_records(tail[0]) else after_holes
