"""What the former source of a STOPPED mirror topic has got."""

from datetime import datetime
from typing import NamedTuple


class FormerSource(NamedTuple):
    """Records that the former source of a STOPPED mirror topic has, and the topic itself does not.

    Attributes:
        records: Number of their offsets.
        unacknowledged: Number of those offsets that no user has acknowledged.
        is_growing: Whether the former source has received records in the last minute.
        since: Time at which this engine leader first saw such records, or new ones after an acknowledgement.
        last_write_at: Time at which it last saw a new record there, in milliseconds since 1970, or 0.
        is_written: Whether that was so recently that a producer seems to run.
    """

    records: int
    unacknowledged: int
    is_growing: bool
    since: datetime
    last_write_at: int = 0
    is_written: bool = False
