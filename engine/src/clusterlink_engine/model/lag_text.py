"""Sentences about missing records, for the engine and the command line."""

from datetime import UTC, datetime

from clusterlink_engine.base.printable import counted, duration, time_text
from clusterlink_engine.model.lag import SILENT_MS, TopicLag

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
    found = "No records of the source are missing" if chain else "No records are missing"
    if lag.failed_topics or lag.left_out:
        found = f"No records {'of the working mirror topics' if lag.failed_topics else 'after the start offset'} are missing"
    if lag.deleted:
        found = "No newer records are missing"
    if lag.diverged:
        found = "No records outside diverged ranges are missing"
    if lag.records:
        verb = "is" if lag.records == 1 else "are"
        found = f"{counted(lag.records, 'record')} of {counted(lag.partitions, 'partition')} {verb} missing"
    return (
        f"{found} {_as_of(lag.heard_at, now)}.{counted_apart(lag, now)}{_unknown(lag)} This is an estimate from offsets; "
        f"records that the source received later are unknown.{chain}"
    )


def not_counted(lag: TopicLag, now: int) -> str:
    """Return sentences about all that the number of missing records does not tell. Usually there are none."""
    chain = f" {SOURCE_IS_MIRROR}" if lag.source_is_mirror else ""
    return f"{counted_apart(lag, now)}{_unknown(lag)}{chain}".lstrip()


def _unknown(lag: TopicLag) -> str:
    if lag.unknown_partitions and lag.heard_at:
        return f" The number is unknown for {counted(lag.unknown_partitions, 'further partition')}."
    return ""


def beyond_gateways(lag: TopicLag, seen: int, now: int) -> str:
    """Return what the topics of a route lack, after a space. Empty if that is only what its gateways have `seen`."""
    if lag.records > seen or lag.left_out or lag.diverged or lag.source_is_mirror:
        return f" If records that no gateway has acknowledged count too: {missing_records(lag, now)}"
    return ""


def counted_apart(lag: TopicLag, now: int) -> str:
    """Return the sentences about failed mirror topics, records that were left out and diverged ranges, each after a space."""
    text, failed = "", counted(lag.failed_topics, "failed mirror topic")
    if lag.failed_heard_at:
        amount = f"{counted(lag.failed_records, 'record')} of {failed}, {_as_of(lag.failed_heard_at, now)}"
        text = f" That includes {amount}." if lag.records else f" Counted apart: {amount}."
    elif lag.failed_topics:
        text = f" The loss of {failed} is unknown."
    if lag.deleted:
        text += f" {starts_later(lag.deleted)}"
    if on_purpose := lag.left_out - lag.deleted:
        text += f" A start offset, a trim or a retention has left out up to {counted(on_purpose, 'older record')} on purpose."
    if lag.diverged:
        text += f" In diverged ranges, up to {counted(lag.diverged, 'record')} of the source are replaced by others."
    return text


def starts_later(offsets: int) -> str:
    """Return the sentence about older records that were deleted only on the mirror."""
    return f"The mirror lacks up to {counted(offsets, 'older record')} that the source still has."


def _as_of(heard_at: int, now: int) -> str:
    age = f" ({duration((now - heard_at) / 1000)} before)" if now - heard_at > SILENT_MS else ""
    return f"as of {time_text(datetime.fromtimestamp(heard_at / 1000, UTC))}{age}"
