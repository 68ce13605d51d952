"""What the former source of a STOPPED mirror topic has got."""

from collections.abc import Mapping
from datetime import datetime
from typing import NamedTuple

from clusterlink_engine.model import spans
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.spans import Spans


class FormerSource(NamedTuple):
    """Records that the former source of a STOPPED mirror topic has, and the topic itself does not.

    Attributes:
        records: Number of their offsets.
        unacknowledged: Number of those offsets whose records no user has replayed, saved, dropped or acknowledged.
        is_growing: Whether the former source has received records in the last minute.
        since: Time at which this engine leader first saw such records, or new ones after an acknowledgement.
        last_write_at: Time at which it last saw a new record there, in milliseconds since 1970, or 0.
        is_written: Whether that was so recently that a producer seems to run.
        unsecured: Number of the unacknowledged offsets whose records are not set aside yet.
        obstacle: Why they are not, as a clause. Empty if that is only a matter of time.
    """

    records: int
    unacknowledged: int
    is_growing: bool
    since: datetime
    last_write_at: int = 0
    is_written: bool = False
    unsecured: int = 0
    obstacle: str = ""


def uncopied(mirror: MirrorTopic, ends: Mapping[int, int]) -> Spans:
    """Return the offsets below the log ends of a former source that were not copied.

    A partition that was added to the former source counts from its start. One whose copy has no known end is left out.
    """
    known = {
        index: end for index, end in ends.items() if index in mirror.end_offsets or index >= mirror.partition_count
    }
    return spans.without(spans.below(known), spans.below(mirror.end_offsets), spans.below(mirror.origin.first_offsets))
