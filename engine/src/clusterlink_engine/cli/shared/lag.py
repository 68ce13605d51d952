"""Texts about the lag of mirror topics."""

from google.protobuf.timestamp_pb2 import Timestamp

from clusterlink_engine.base.printable import counted, duration, time_text
from clusterlink_engine.model.lag import SILENT_MS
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
    if lag.failed_records:
        parts.append(f"{lag.failed_records:,} in failed topics")
    if lag.left_out:
        parts.append(f"{lag.left_out:,} older left out")
    if lag.source_is_mirror:
        parts.append("source is a mirror")
    return ", ".join(parts)


def behind(lag_ms: int) -> str:
    """Return the time by which a mirror is behind, or an empty text if it is unknown."""
    return "" if lag_ms < 0 else duration(lag_ms / 1000)
