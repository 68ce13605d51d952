"""Sentences about missing records, for the engine and the command line."""

from datetime import UTC, datetime

from clusterlink_engine.model.lag import SILENT_MS, TopicLag
from clusterlink_engine.printable import counted, duration, time_text

SOURCE_IS_MIRROR = "The source is itself a mirror, and it is unknown what it lacks of its own source."


def missing_records(lag: TopicLag, now: int) -> str:
    """Return sentences that say how many records mirror topics lack, and what is not known about this.

    Args:
        lag: Lag of one or several mirror topics.
        now: Time to which the age of the numbers refers, in milliseconds since 1970.
    """
    chain = f" {SOURCE_IS_MIRROR}" if lag.source_is_mirror else ""
    if not lag.heard_at:
        return f"It is unknown how many records are missing, because the source has not responded.{chain}"
    age_ms = now - lag.heard_at
    age = f" ({duration(age_ms / 1000)} before)" if age_ms > SILENT_MS else ""
    found = "No records of the source are missing" if chain else "No records are missing"
    if lag.records:
        verb = "is" if lag.records == 1 else "are"
        found = f"{counted(lag.records, 'record')} of {counted(lag.partitions, 'partition')} {verb} missing"
    unknown = ""
    if lag.unknown_partitions:
        unknown = f" The number is unknown for {counted(lag.unknown_partitions, 'further partition')}."
    as_of = time_text(datetime.fromtimestamp(lag.heard_at / 1000, UTC))
    return (
        f"{found} as of {as_of}{age}.{unknown} This is an estimate from offsets; records that the source "
        f"received later are unknown.{chain}"
    )
