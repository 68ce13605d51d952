"""Reasons why a partition fails, in the words that users read."""

import re
from collections.abc import Sequence

from clusterlink_engine.base.printable import command_line, counted
from clusterlink_engine.core.batch_header import BatchHeader, FailureReason
from clusterlink_engine.model.states import MirrorError


def batch_refused(name: str, first: int, end: int, response: str) -> FailureReason:
    """Return the reason for a batch that the mirror's cluster does not accept. `response` is the error of the broker."""
    return FailureReason(
        MirrorError.RECORDS_REFUSED,
        f"{name}: the mirror's cluster refused the source's batch at {_offsets(first, end)}: {response}.",
    )


def epoch_refused(name: str, epoch: int) -> FailureReason:
    """Return the reason for a cluster that keeps one epoch for a producer id, instead of one for each partition."""
    return FailureReason(
        MirrorError.RECORDS_REFUSED,
        f"{name}: the mirror's cluster keeps refusing the producer epoch {epoch} with INVALID_PRODUCER_EPOCH. The engine "
        "needs a separate epoch in each partition, as Apache Kafka keeps it. Use another cluster as the destination.",
    )


def batches_displaced(name: str, first: int, end: int, offset: int) -> FailureReason:
    """Return the reason for the batches in flight, from `first` to `end`, which are appended from another offset on."""
    count, exact_below = end - first, min(first, offset)
    return FailureReason(
        MirrorError.FOREIGN_WRITE,
        f"Another client wrote to {name}, so the source's {_offsets(first, end)} went to {_offsets(offset, offset + count)}. "
        f"That shifts {counted(count, 'record')}. The mirror is exact below offset {exact_below}. {_repair(name)}",
        exact_below,
        has_wrong_records=True,
    )


def records_shifted(name: str, first: int, end: int, log_end: int) -> FailureReason:
    """Return the reason for the source's offsets from `first` to `end`, which a probe has found behind a foreign record."""
    return FailureReason(
        MirrorError.FOREIGN_WRITE,
        f"Another client wrote to {name}, so the source's {_offsets(first, end)} went to later ones, up to {log_end - 1}. "
        f"That shifts {counted(end - first, 'record')}. The mirror is exact below offset {first}. {_repair(name)}",
        first,
        has_wrong_records=True,
    )


def last_batch_shifted(name: str, exact_below: int, log_end: int) -> FailureReason:
    """Return the reason for a shifted batch at the log end, if the broker has forgotten the link's producer."""
    return FailureReason(
        MirrorError.FOREIGN_WRITE,
        f"Another client wrote to {name}, so the source's records are shifted, up to offset {log_end - 1}. The mirror is "
        f"exact below offset {exact_below}, and perhaps further. {_repair(name)}",
        exact_below,
        has_wrong_records=True,
    )


def foreign_records(name: str, first: int, end: int) -> FailureReason:
    """Return the reason for offsets that this link did not write."""
    return FailureReason(
        MirrorError.FOREIGN_WRITE, f"Another client wrote {_offsets(first, end)} of {name}. {_repair(name)}", first
    )


def foreign_records_among_markers(name: str, first: int, end: int) -> FailureReason:
    """Return the reason for foreign records that can lie before, between or behind the markers of a gap."""
    return FailureReason(
        MirrorError.FOREIGN_WRITE,
        f"Another client wrote to {name} within {_offsets(first, end)}, while the link filled a gap. {_repair(name)}",
        first,
    )


def foreign_records_in_gap(name: str, first: int, end: int) -> FailureReason:
    """Return the reason for a range of a gap that has something else than the markers of this link."""
    return FailureReason(
        MirrorError.FOREIGN_WRITE,
        f"Another client wrote to {name} within {_offsets(first, end)}, where the source has no records. {_repair(name)}",
        first,
    )


def chain_displaced(name: str, offset: int, shifted: Sequence[BatchHeader]) -> FailureReason:
    """Return the reason for an offset that has something else than a chain has sent for it, and for the batches behind it."""
    text = (
        f"{name} has a batch at offset {offset} or later that the link has not sent for it. Another client wrote, or the "
        "broker went on after it had refused a chained write. The mirror is exact below that offset."
    )
    if not shifted:
        return FailureReason(MirrorError.FOREIGN_WRITE, f"{text} {_repair(name)}", offset)
    records = counted(sum(batch.records for batch in shifted), "record")
    offsets = _offsets(shifted[0].base_offset, shifted[-1].last_offset + 1)
    text += f" That shifts up to {records}, those of the source's {offsets}. {_repair(name)}"
    return FailureReason(MirrorError.FOREIGN_WRITE, text, offset, has_wrong_records=True)


def or_marker_written_twice(foreign: FailureReason) -> FailureReason:
    """Add the other possible cause of a foreign write on a link that fills gaps with empty transactions."""
    return foreign._replace(
        message=f"{foreign.message} This link fills gaps with empty transactions, so the cause can also be a marker that "
        "Kafka repeated when a broker restarted or a leader changed. To prevent that, let the engine use WriteTxnMarkers "
        "(see `clusterlink link check`). If a service does not allow it, pause the link during its maintenance windows, "
        "and alert on FAILED."
    )


def foreign_writer(name: str, first_end: int, last_end: int, own_end: int) -> FailureReason:
    """Return the reason for a log end that moves although this link writes nothing."""
    return FailureReason(
        MirrorError.FOREIGN_WRITE,
        f"Another client writes to {name}. Its log end moved from {first_end} to {last_end} while this link wrote nothing. "
        f"{_repair(name)}",
        own_end,
    )


def marker_displaced(offset: int) -> FailureReason:
    """Return the reason for a marker that has the offset of a record."""
    return FailureReason(
        MirrorError.FOREIGN_WRITE,
        f"the mirror has a transaction marker at offset {offset}, where the source has a record. The marker was written "
        "twice or too late.",
        offset,
    )


def aborted_records(name: str, first: int, end: int, log_end: int) -> FailureReason:
    """Return the reason for records from `first` to `end` that the source has returned as committed, and has aborted."""
    return FailureReason(
        MirrorError.ABORTED_RECORDS_COPIED,
        f"{name}: the source has returned the records of an aborted transaction as committed, within {_offsets(first, end)}. "
        f"The mirror is exact below offset {first}. {_repair(name)}",
        min(first, log_end),
        has_wrong_records=True,
    )


def mirror_lost_records(name: str, log_end: int, start_offset: int) -> FailureReason:
    """Return the reason for a mirror that ends before the offset at which this link started to write."""
    return FailureReason(
        MirrorError.MIRROR_TOPIC_CHANGED,
        f"{name}: the mirror lost records. It ends at offset {log_end}, but it ended at offset {start_offset} when this link "
        f"started to write to it. {_repair(name)}",
        log_end,
    )


def mirror_lost_records_at_gap(name: str, log_end: int, gap: int) -> FailureReason:
    """Return the reason for a mirror that lost records while the gap at the offset `gap` was being filled."""
    return FailureReason(
        MirrorError.MIRROR_TOPIC_CHANGED,
        f"{name}: the mirror lost records while the gap at offset {gap} was being filled. It ends at offset {log_end}, but "
        f"markers may have taken the place of records. {_repair(name)}",
        0,
    )


def source_ends_early(log_end: int, fetch_offset: int) -> FailureReason:
    """Return the reason for a source that ends before the offset of the next fetch."""
    return FailureReason(
        MirrorError.UNEXPECTED_TRUNCATION,
        f"the source lost records or was re-created. Its log ends at offset {log_end}, but the mirror has its records up to "
        f"offset {fetch_offset - 1}.",
        log_end,
    )


def source_differs(name: str, offset: int) -> FailureReason:
    """Return the reason for a source that has something else than the copied record at an offset."""
    return FailureReason(
        MirrorError.UNEXPECTED_TRUNCATION,
        f"{name}: the source lost records or was re-created. Its record at offset {offset} is not the one that was "
        f"mirrored. {_repair(name)}",
        offset,
    )


def _offsets(first: int, end: int) -> str:
    """Return the text for the offsets from `first` to `end` (exclusive)."""
    return f"offset {first}" if end == first + 1 else f"offsets {first} to {end - 1}"


def repair_command(topic: str) -> str:
    """Return the command that makes a failed mirror topic exact again, whatever the failure."""
    return command_line("mirror repair --differences recopy", [topic])


def _repair(name: str) -> str:
    """Return the advice for a failed partition."""
    return f"Run `{repair_command(name.rpartition('-')[0])}` to make it exact again."


def without_advice(message: str) -> str:
    """Return the message of a failure without the sentence of `_repair`."""
    return re.sub(r" Run `[^`]*` to [a-z ]*\.", "", message)
