"""Texts about the lag of mirror topics, and about the records that a failover discards."""

from collections.abc import Iterable

from google.protobuf.timestamp_pb2 import Timestamp

from clusterlink_engine.model import lag_text
from clusterlink_engine.model.lag import SILENT_MS, TopicLag
from clusterlink_engine.printable import counted, duration, time_text
from clusterlink_proto import v1


def time_of(timestamp: Timestamp) -> str:
    """Return a time in UTC, to the second."""
    return time_text(timestamp.ToDatetime())


def short_lag(lag: v1.MirrorLag) -> str:
    """Return the lag for a column of a table, for example "0 records, 62 s ago"."""
    if not lag.HasField("as_of"):
        return "unknown"
    parts = [counted(lag.records, "record")]
    if lag.age_ms > SILENT_MS:
        parts.append(f"{duration(lag.age_ms / 1000)} ago")
    if lag.unknown_partitions:
        parts.append(f"{counted(lag.unknown_partitions, 'partition')} unknown")
    if lag.source_is_mirror:
        parts.append("source is a mirror")
    return ", ".join(parts)


def sum_of(lags: Iterable[v1.MirrorLag]) -> v1.MirrorLag:
    """Return the sum of the lags of several mirror topics. Its time is the oldest one."""
    found = list(lags)
    known = [lag for lag in found if lag.HasField("as_of")]
    total = v1.MirrorLag(
        records=sum(lag.records for lag in found),
        partitions=sum(lag.partitions for lag in found),
        unknown_partitions=sum(lag.unknown_partitions for lag in found),
        lag_ms=max((lag.lag_ms for lag in known), default=-1),
        source_is_mirror=any(lag.source_is_mirror for lag in found),
    )
    if known:
        oldest = max(known, key=lambda lag: lag.age_ms)
        total.as_of.CopyFrom(oldest.as_of)
        total.age_ms = oldest.age_ms
    return total


def behind(lag_ms: int) -> str:
    """Return the time by which a mirror is behind, or an empty text if it is unknown."""
    return "" if lag_ms < 0 else duration(lag_ms / 1000)


def missing_records(lag: v1.MirrorLag) -> str:
    """Return sentences that say how many records a mirror topic lacks, and what is not known about this."""
    heard_at = lag.as_of.ToMilliseconds()
    found = TopicLag(lag.records, lag.partitions, lag.unknown_partitions, heard_at, lag.lag_ms, lag.source_is_mirror)
    return lag_text.missing_records(found, heard_at + lag.age_ms)
