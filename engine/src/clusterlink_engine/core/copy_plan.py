"""Convert fetched batches into a plan for the mirror: batches to copy, batches to re-encode, and gaps.

A `read_committed` consumer does not see all fetched records. It sees nothing at the offsets of control
records, aborted records and records that compaction removed. The plan covers every fetched offset
exactly once, so the mirror's log can continue without a jump.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from clusterlink_engine.core.batch_header import (
    CONTROL_BIT,
    TIMESTAMP_TYPE_BIT,
    TRANSACTIONAL_BIT,
    BatchHeader,
    FailureReason,
    has_holes,
    has_records,
)
from clusterlink_engine.model.states import MirrorError


@dataclass(init=False, slots=True)  # mypyc does not compile a generated constructor.
class Copy:
    """Batch that is copied to the mirror unchanged.

    Attributes:
        batch: Header of the source batch.
    """

    batch: BatchHeader

    def __init__(self, batch: BatchHeader) -> None:
        self.batch = batch

    @property
    def end(self) -> int:
        """Offset after the batch."""
        return self.batch.last_offset + 1


class Recode(NamedTuple):
    """Batch whose records must be re-encoded.

    The reason is that it has holes, has timestamps of the broker, starts before the first needed
    offset, or is a span of several batches.

    Attributes:
        batch: Header of the source batch.
        first: First needed offset of the batch.
    """

    batch: BatchHeader
    first: int

    @property
    def end(self) -> int:
        """Offset after the batch."""
        return self.batch.last_offset + 1


class Gap(NamedTuple):
    """Range of offsets at which consumers must see nothing.

    Attributes:
        first: First offset.
        end: Offset after the last one.
        timestamp: Timestamp of the following batch at the source, in milliseconds. -1 if unknown.
        is_hole: Whether compaction or retention removed records there.
        since: Newest timestamp of the batch before the gap, in milliseconds. -1 if unknown.
    """

    first: int
    end: int
    timestamp: int = -1
    is_hole: bool = False
    since: int = -1


class Tombstones(NamedTuple):
    """Tombstones that the source removed before they were mirrored, with consecutive offsets.

    Attributes:
        first: Offset of the first tombstone.
        keys: Key of each tombstone.
        timestamp: Timestamp of the tombstones, in milliseconds. -1 means the oldest possible one.
    """

    first: int
    keys: tuple[bytes, ...]
    timestamp: int = -1

    @property
    def end(self) -> int:
        """Offset after the last tombstone."""
        return self.first + len(self.keys)


class Filler(NamedTuple):
    """Range of offsets that is filled with temporary records.

    Attributes:
        first: First offset.
        end: Offset after the last one.
        timestamp: Timestamp of the records, in milliseconds.
        is_gap: Whether the log cleaner removes them. Otherwise they are below the source's log start.
        key: Key of the records. None until the first of them is sent.
    """

    first: int
    end: int
    timestamp: int = 0
    is_gap: bool = False
    key: bytes | None = None


PlanStep = Copy | Recode | Gap | Filler | Tombstones


class FetchedPlan(NamedTuple):
    """Plan for the batches of a fetch.

    Attributes:
        pieces: Plan steps. They cover all offsets from the first needed one without a jump.
        end: Offset after the last step.
        refusal: Reason why the records after the last step cannot be mirrored, or None.
    """

    pieces: list[PlanStep]
    end: int
    refusal: FailureReason | None

    def until(self, write_limit: int | None) -> "FetchedPlan":
        """Omit everything after the first step that ends above the offset `write_limit`. None means no limit."""
        if write_limit is None:
            return self
        for number, piece in enumerate(self.pieces[:-1]):
            if piece.end > write_limit:
                return FetchedPlan(self.pieces[: number + 1], piece.end, None)
        return self


def read(
    batches: Iterable[BatchHeader], aborted: Sequence[tuple[int, int]], wanted: int, since: int = -1
) -> FetchedPlan:
    """Plan how to write fetched batches from the offset `wanted` on.

    Args:
        batches: Headers in the order of their offsets. They were fetched with the isolation level
            READ_COMMITTED (KIP-98), so they contain no records of open transactions, and nothing that
            is copied can be aborted later.
        aborted: Producer id and first offset of each aborted transaction in the response.
        wanted: First offset that is not on the mirror yet.
        since: Newest timestamp of the previously fetched batch, in milliseconds. -1 if unknown.
    """
    pieces: list[PlanStep] = []
    coming = sorted(aborted, key=lambda transaction: transaction[1], reverse=True)
    aborting: set[int] = set()
    for batch in batches:
        if batch.magic != 2:
            return FetchedPlan(pieces, wanted, _old_format(batch))
        while coming and coming[-1][1] <= batch.last_offset:
            aborting.add(coming.pop()[0])
        is_visible = _is_visible(batch, aborting)
        if batch.attributes & CONTROL_BIT:
            aborting.discard(batch.producer_id)  # The marker ends the transaction.
        if batch.last_offset < wanted:
            continue  # A response has whole batches, so the first ones can end before the fetch offset.
        first = max(batch.base_offset, wanted)
        if first > wanted:
            _add_gap(pieces, Gap(wanted, first, batch.max_timestamp, is_hole=True, since=since))
        if is_visible:
            pieces.append(Copy(batch) if _is_whole(batch, first) else Recode(batch, first))
        else:
            end, is_hole = batch.last_offset + 1, not batch.records
            _add_gap(pieces, Gap(first, end, batch.max_timestamp, is_hole, since))
        wanted = batch.last_offset + 1
    return FetchedPlan(pieces, wanted, None)


def with_gaps_in_order(batches: Sequence[BatchHeader], wanted: int) -> Sequence[BatchHeader]:
    """Return the batches before the first possible gap that follows a batch with holes.

    The holes inside a batch are found only when it is encoded, and so after the gaps of the plan.
    """
    follows_holes = False
    for number, batch in enumerate(batches):
        may_be_gap = batch.base_offset > wanted or not has_records(batch) or batch.attributes & TRANSACTIONAL_BIT
        if follows_holes and may_be_gap:
            return batches[:number]
        if batch.last_offset >= wanted:
            follows_holes |= has_records(batch) and has_holes(batch)
            wanted = batch.last_offset + 1
    return batches


def unended(aborted: Iterable[tuple[int, int]], batches: Iterable[BatchHeader]) -> list[tuple[int, int]]:
    """Return the aborted transactions that do not end within these batches.

    Records after the batches can belong to them.

    Args:
        aborted: Same as for `read`.
        batches: Same as for `read`. They were read with these transactions.
    """
    ends = {batch.producer_id: batch.last_offset for batch in batches if batch.attributes & CONTROL_BIT}
    return [(producer_id, first) for producer_id, first in aborted if first > ends.get(producer_id, -1)]


def _is_visible(batch: BatchHeader, aborting: set[int]) -> bool:
    """Return whether a `read_committed` consumer sees records of a batch."""
    if not has_records(batch):
        return False
    return not (batch.attributes & TRANSACTIONAL_BIT and batch.producer_id in aborting)


def _is_whole(batch: BatchHeader, first: int) -> bool:
    """Return whether a broker accepts a batch from a client without changes. Brokers refuse batches with holes."""
    return (
        batch.base_offset == first
        and batch.batches == 1
        and not has_holes(batch)
        and not batch.attributes & TIMESTAMP_TYPE_BIT
    )


def _add_gap(pieces: list[PlanStep], gap: Gap) -> None:
    last = pieces[-1] if pieces else None
    if isinstance(last, Gap):
        pieces[-1] = gap._replace(first=last.first, is_hole=last.is_hole or gap.is_hole, since=last.since)
    elif isinstance(last, Copy | Recode):
        pieces.append(gap._replace(since=last.batch.max_timestamp))
    else:
        pieces.append(gap)


def _old_format(batch: BatchHeader) -> FailureReason:
    return FailureReason(
        MirrorError.UNSUPPORTED_MESSAGE_FORMAT,
        f"the source has records of message format {batch.magic} at offset {batch.base_offset}, which were not converted.",
    )
