"""Choose the items of a write queue that the encoder takes next."""

from typing import Final

from clusterlink_engine.core.batch_header import has_holes
from clusterlink_engine.core.copy_plan import Filler, Gap
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.model.filler_sizes import PLAIN_FILLER_BYTES, max_embedded_gap
from clusterlink_engine.replication.merging import MAX_RECORDS, MAX_SPAN_MS, Merging
from clusterlink_engine.replication.write_queue import MERGEABLE, Waiting, WriteQueue
from clusterlink_engine.wire.records.batch import CODEC_BITS, peek

MAX_PLAIN_BYTES: Final = 1_800_000
"""Expected uncompressed size of a job. It gives two batches, and takes some milliseconds."""

_MAX_BATCHES: Final = 2000

_BASE_TIMESTAMP: Final = slice(27, 35)


class Job:
    """Consecutive source batches that are encoded together.

    Attributes:
        first: Offset at which the job begins. It can be that of fillers before the first batch.
        end: Offset after the job.
        max_bytes: Largest size of a new batch.
        max_gap: Longest gap that gets fillers from the encoder.
        plain_bytes: Expected size of the batches without compression.
        may_grow: Whether a new batch can be larger than a source batch.
        since: Timestamp before the first hole inside a batch. See `Gap`.
    """

    def __init__(self, waiting: Waiting, merging: Merging, now: float) -> None:
        """Start with one batch or span."""
        header, limit = waiting.batch.header, merging.allowed_bytes(now)
        self.batches = [waiting]
        self.first, self.end = waiting.first, waiting.end
        self.codec = header.attributes & CODEC_BITS
        # The mirror must accept the size of a source batch in any case.
        self.max_bytes = limit if limit and header.batches > 1 else max(limit, header.size)
        self.max_gap = 0
        self.plain_bytes = merging.plain_bytes(header)
        self.may_grow = limit > 0 or header.batches > 1
        self.since = _since(waiting)


def job_at(index: int, queue: WriteQueue, core: Partition, merging: Merging, now: float) -> Job:
    """Return the job that begins with the batch at a place in the queue, or with the fillers before it."""
    pieces = queue.pieces(max(index - 1, 0))
    before, waiting = next(pieces) if index else None, next(pieces)
    assert isinstance(waiting, Waiting)  # noqa: S101 - the index is that of `next_to_encode`
    job, limit = Job(waiting, merging, now), merging.max_bytes(now)
    if job.first < core.log_end:
        job.end = min(job.end, core.log_end)  # The mirror ends in markers, and the source must have no record there.
        return job
    if not limit or not _may_join(waiting, core, job.max_bytes):
        return job
    job.max_gap = max_embedded_gap(limit, is_compressed=bool(job.codec))
    if isinstance(before, Filler) and _is_short_gap(before, job):
        job.first = before.first
    records = waiting.batch.header.records
    for piece in pieces if job.max_bytes == limit else ():
        if isinstance(piece, Filler) and piece.first == job.end and _is_short_gap(piece, job):
            continue
        if not isinstance(piece, Waiting) or not _may_join(piece, core, limit):
            break
        header = piece.batch.header
        records, size = records + header.records, job.plain_bytes + merging.plain_bytes(header)
        is_full = size + PLAIN_FILLER_BYTES * (piece.end - job.first - records) > MAX_PLAIN_BYTES
        if is_full or len(job.batches) == _MAX_BATCHES or header.attributes & CODEC_BITS != job.codec:
            break
        job.batches.append(piece)
        job.end, job.plain_bytes = piece.end, size
    if (count := _before_lone_batch(job.batches)) < len(job.batches):
        del job.batches[count:]
        job.end, job.plain_bytes = (
            job.batches[-1].end,
            sum(merging.plain_bytes(each.batch.header) for each in job.batches),
        )
    return job


def _before_lone_batch(batches: list[Waiting]) -> int:
    """Return how many batches to encode. One that the bounds of merging leave alone is sent as it is, in a job of its own."""
    begin = records = 0
    for index, waiting in enumerate(batches):
        header = waiting.batch.header
        if header.batches > 1 or waiting.stage != MERGEABLE:
            return len(batches)
        records += header.records
        if index > begin and (
            records > MAX_RECORDS or abs(header.max_timestamp - _first_time(batches[begin])) > MAX_SPAN_MS
        ):
            if index == begin + 1:
                return max(begin, 1)
            begin, records = index, header.records
    return max(begin, 1) if begin == len(batches) - 1 else len(batches)


def _first_time(waiting: Waiting) -> int:
    return int.from_bytes(waiting.batch.view[_BASE_TIMESTAMP], signed=True)


def _may_join(waiting: Waiting, core: Partition, max_bytes: int) -> bool:
    """Return whether the records of a batch may share a new batch with other records, or with fillers for its holes."""
    header = waiting.batch.header
    if not waiting.is_for_encoder or (header.size > max_bytes and header.batches == 1):
        return False
    return not has_holes(header) or core.gaps.takes_fillers(Gap(waiting.first, waiting.end, -1, True, _since(waiting)))


def _is_short_gap(filler: Filler, job: Job) -> bool:
    """Return whether fillers take a short gap. Those below the source's log start keep their own batches and timestamps."""
    return filler.end - filler.first <= job.max_gap and filler.is_gap


def _since(waiting: Waiting) -> int:
    header = waiting.batch.header
    return ((peek(waiting.batch.view) or header) if header.batches > 1 else header).max_timestamp
