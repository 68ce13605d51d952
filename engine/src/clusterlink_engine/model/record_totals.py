"""A number of records by topic, as `status` and previews show it. Pure."""

from collections.abc import Mapping
from typing import NamedTuple

from clusterlink_engine.model.lag import TopicLag, combined
from clusterlink_engine.model.lag_text import not_counted


class RecordTotal(NamedTuple):
    """See the message of this name in the API. `as_of` is in milliseconds since 1970, or 0."""

    by_topic: Mapping[str, int]
    is_exact: bool = True
    is_known: bool = True
    as_of: int = 0
    caveat: str = ""


def missing(lags: Mapping[str, TopicLag], now: int) -> RecordTotal:
    """Return what mirror topics lack. It is not exact, because a lag counts offsets."""
    total = combined(lags.values())
    by_topic = {name: lag.records for name, lag in lags.items()}
    return RecordTotal(by_topic, False, bool(total.heard_at), total.heard_at, not_counted(total, now))
