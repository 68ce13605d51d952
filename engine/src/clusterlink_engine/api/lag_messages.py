"""The API's lags of several mirror topics in words, for the engine and the command line."""

from collections.abc import Iterable

from clusterlink_engine.model.lag import TopicLag, combined
from clusterlink_engine.model.lag_text import missing_records
from clusterlink_proto import v1


def missing_records_of(lags: Iterable[v1.MirrorLag]) -> str:
    """Return sentences that say how many records mirror topics lack together, with the time of the oldest lag."""
    found = list(lags)
    total = combined(
        TopicLag(
            lag.records,
            lag.partitions,
            lag.unknown_partitions,
            lag.as_of.ToMilliseconds(),
            lag.lag_ms,
            lag.source_is_mirror,
            left_out=lag.left_out,
            has_failed=lag.has_failed,
            diverged=lag.diverged,
            deleted=lag.deleted,
        )
        for lag in found
    )
    return missing_records(total, max((lag.as_of.ToMilliseconds() + lag.age_ms for lag in found), default=0))
