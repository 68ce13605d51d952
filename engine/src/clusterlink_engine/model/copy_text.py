"""Sentences about the cost and the progress of a copy. All clients show the same ones."""

from collections.abc import Mapping

from clusterlink_engine.base.printable import byte_size, counted, duration, some_of
from clusterlink_engine.model.copy_cost import Estimate, Limit
from clusterlink_engine.model.copy_progress import CopyProgress
from clusterlink_engine.model.properties import MAX_BYTES_PER_SECOND

_LIMITS: Mapping[Limit, str] = {
    Limit.FILLERS: "fillers: to keep offsets equal, the engine writes and deletes one for each old offset without a record",
    Limit.CLEANUP: "the wait for the destination's brokers to remove fillers",
    Limit.GAPS: "transactions or compaction: each gap costs its partition at least two round trips to the destination",
    Limit.ROUND_TRIPS: "the round trip to the destination: the batches in flight are limited by their number and by memory",
    Limit.BANDWIDTH_LIMIT: f"the bandwidth limit ({MAX_BYTES_PER_SECOND} or replication.max_bytes_per_second)",
    Limit.CLIENTS_FIRST: "the clients of the destination, for which it is throttled",
    Limit.CPU: "the CPU time of the engine's processes",
    Limit.SOURCE: "fetches from the source",
    Limit.DESTINATION: "writes to the destination",
}

_REMEDIES: Mapping[Limit, str] = {
    Limit.GAPS: "If transactions cause the gaps, commit less often, or stop the producers during the copy.",
    Limit.ROUND_TRIPS: 'Set replication.merge_batches = "auto", and raise replication.buffer_bytes.',
    Limit.BANDWIDTH_LIMIT: "Raise the limit.",
    Limit.CPU: "Add processes with --workers.",
}

# Less than this is within the error of the estimate.
_NOTABLE_FACTOR = 1.5

# A shorter copy is mostly the creation of its topics.
_NOTABLE_SECONDS = 10


def estimate_text(found: Estimate, topics: int) -> str:
    """Return the sentences about an estimate for a number of topics."""
    fillers = f" and {counted(round(found.fillers), 'filler')}" if found.fillers >= 1 else ""
    subject = f"The copy of {counted(topics, 'topic')} ({byte_size(found.size)}{fillers})"
    time = f"takes {_about(found.seconds)}"
    if found.never_catches_up:
        time += f", and can never catch up while producers write {found.load:,.1f} times as fast as it copies"
    elif found.is_long or found.catch_up_seconds > _NOTABLE_FACTOR * found.seconds:
        longer = _about(found.catch_up_seconds)
        time += f", or {longer} with the records that arrive meanwhile" if longer != _about(found.seconds) else ""
    limited = f'The topic "{found.topic}"' if found.topic and topics > 1 else "It"
    remedy = _REMEDIES.get(found.limit, "") if found.is_long else ""
    cause = f"{limited} is limited by {_LIMITS[found.limit]}." if found.catch_up_seconds >= _NOTABLE_SECONDS else ""
    return f"{subject} {time}. {cause} {remedy}".rstrip()


def progress_text(found: CopyProgress) -> str:
    """Return the sentences about a copy that is running."""
    if found.fillers_left:
        text = f"{_share(found.fillers_written, found.fillers_left, 'filler')} written"
    else:
        text = f"{_share(found.copied, found.lag, 'offset')} copied"
    if found.seconds_left is not None:
        text += f", {_about(found.seconds_left)} left"
    elif found.is_falling_behind:
        text += ", and the lag grows"
    if found.fillers_left and found.lag:
        text += f"; also {counted(found.lag, 'offset')} to copy"
    cause = f" It is limited by {_LIMITS[found.limit]}." if found.limit else ""
    if found.falling_behind and not found.is_falling_behind:
        cause += f" The lag of {some_of(found.falling_behind)} grows."
    return f"{counted(found.topics, 'mirror topic')}: {text}.{cause}"


def _share(done: int, left: int, noun: str) -> str:
    return f"{100 * done // (done + left) if left else 100} % of {counted(done + left, noun)}"


def _about(seconds: float) -> str:
    return f"about {duration(max(seconds, 1))}"
