"""Events and steps of a mirrored partition.

`Partition` takes one event, such as `Fetched` or `ProbeResult`, and returns one `PartitionStep`, or None if
there is nothing to do. The caller carries out the step before the next event.
"""

from collections.abc import Sequence
from enum import Enum
from typing import Final, NamedTuple

from clusterlink_engine.core.batch_header import BatchHeader, FailureReason
from clusterlink_engine.core.copy_plan import PlanStep
from clusterlink_engine.model.states import MirrorWarning

SEQUENCE_MASK: Final = 2**31 - 1

NO_MARKER: Final = -1
"""Stands for the producer id at an offset that has no marker."""


class LogState(Enum):
    """State of the mirror's log."""

    PROBING = "PROBING"
    """The log end is unknown, so nothing is sent until it has been read."""
    COPYING = "COPYING"
    """The log end is known, and batches are appended."""
    FAILED = "FAILED"
    """The log cannot be continued exactly. This is permanent."""


class WriteMode(Enum):
    """What is in flight to the mirror. One mode follows another only through IDLE."""

    IDLE = "IDLE"
    """Nothing. Only now can the log end be read, or a gap be filled."""
    BATCHES = "BATCHES"
    """Batches. Their sequences keep them in order, and each gets a response."""
    GAP = "GAP"
    """The markers of one gap. They have no sequence, so nothing follows until the log end has shown them."""
    CHAIN = "CHAIN"
    """Segments of batches and markers. The broker stops at the first that it refuses. See `chain`."""


class AppendError(Enum):
    """What a broker's error code means for a batch that was sent."""

    REFUSED = "refused, because of the topic's settings or of the batch itself"
    NOT_NOW = "not appended now"
    OUT_OF_SEQUENCE = "not appended, because its sequence does not follow what the partition remembers"
    STALE_EPOCH = "not appended, because the broker knows a newer epoch of the producer"
    IN_DOUBT = "may be appended already, or still later"


class Producer(NamedTuple):
    """Partition's state of the link's producer id. `last_sequence` is -1 before the first batch of the epoch."""

    epoch: int
    last_sequence: int

    @property
    def next_sequence(self) -> int:
        """Sequence that the broker expects next in this epoch."""
        return (self.last_sequence + 1) & SEQUENCE_MASK


class ProbeResult(NamedTuple):
    """State of the mirror's log, read while no request of the link was in flight.

    Attributes:
        log_end: End of the log. It was read before and after the producer state and the log start,
            with the same result.
        high_watermark: High watermark, read after `log_end`.
        log_start: First offset of the log.
        producer: Partition's state of the link's producer id. None if the partition does not know it.
        last_batch: Batch with the last offset. Only set if `needs_last_batch` returned true.
        settled: Whether everything was read at least one grace period after the first response of the
            current leader.
        refused_for_good: Whether the last refused batch was refused although the settings of the topic
            allow it.
        marker_ids: Producer ids of the markers from `Partition.markers_from` to `log_end`. They include
            NO_MARKER if an offset has anything else, or nothing. None if these offsets were not read.
        run_start: First of the consecutive markers at the log end, but at least `Partition.run_from`. None if that is None.
        is_still: Whether the log was replicated when the grace period began, and has not grown since.
        chained: Batches from `Partition.chain_from` to `log_end`. None if they were not read.
        exact_end: Offset at which the batches of `Partition.expected_run` really end. None if there is no such run.
    """

    log_end: int
    high_watermark: int
    log_start: int
    producer: Producer | None
    last_batch: BatchHeader | None
    settled: bool
    refused_for_good: bool = False
    marker_ids: frozenset[int] | None = None
    run_start: int | None = None
    is_still: bool = True
    chained: Sequence[BatchHeader] | None = None
    exact_end: int | None = None


class Fetched(NamedTuple):
    """Response of the source to a fetch at the partition's `fetch_offset`.

    Attributes:
        batches: Headers of the batches, in the order of their offsets.
        aborted: Producer id and first offset of each aborted transaction in the response.
        log_start: First offset of the source's log.
        high_watermark: End of the source's log for consumers.
        last_stable: Offset of the oldest record of an open transaction, or the high watermark.
        diverging: Largest leader epoch in the source's log that is not above the last fetched one, and
            its end offset. None if the source's log matches the fetched records (KIP-595).
        now: Time of the response in milliseconds.
    """

    batches: Sequence[BatchHeader]
    aborted: Sequence[tuple[int, int]]
    log_start: int
    high_watermark: int
    last_stable: int
    diverging: tuple[int, int] | None = None
    now: int = 0


class Probe(NamedTuple):
    """Request of the core to read the state of the mirror's log.

    Attributes:
        settle: Whether an earlier request may still be pending in a broker. If so, wait for the first
            response of the current leader on a new connection, then for one grace period. Use only
            results that are read after that.
        later: Whether to back off first, because an immediate attempt would fail again.
    """

    settle: bool = False
    later: bool = False


class Warn(NamedTuple):
    """Warning that the mirror may differ from its source. An empty message withdraws the warning."""

    warning: MirrorWarning
    message: str


class PartitionStep(NamedTuple):
    """Actions that the caller has to carry out after an event.

    Attributes:
        plan: Items to add to the end of the write queue.
        lost: Number of offsets that the source deleted before they were mirrored. The plan starts with
            fillers for them.
        must_store: Whether to store the partition's `memory` and then call `stored`. Writes may have to
            wait for this.
        trim_to: Offset below which to delete the mirror's records, because the source deleted them.
            Call `trimmed` afterwards. None if there is nothing to delete.
        warning: Warning to store. The partition continues.
        probe: Probe to run. Discard the write queue, read the mirror's log and call `probed`. None if
            no probe is needed.
        failure: Reason of the failure. Discard the write queue, store the reason, and never write to
            the partition again. None if the partition can continue.
    """

    plan: Sequence[PlanStep] = ()
    lost: int = 0
    must_store: bool = False
    trim_to: int | None = None
    warning: Warn | None = None
    probe: Probe | None = None
    failure: FailureReason | None = None
