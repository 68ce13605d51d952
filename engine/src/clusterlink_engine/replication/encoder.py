"""Encode the batches at the front of the write queues, shortly before they are sent.

So a backlog waits in the compact form in which it was fetched, and fetching does not wait for the encoder.
"""

import asyncio
import logging
from contextlib import nullcontext
from functools import partial
from time import monotonic
from typing import Final

from clusterlink_engine.base.aio import Turns, run_all
from clusterlink_engine.core.copy_plan import Filler, Gap, Tombstones
from clusterlink_engine.replication.broker_writer import ReadyQueue
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.encoding_job import MAX_PLAIN_BYTES, Job, job_at
from clusterlink_engine.replication.memory_budget import ENCODER_THREADS, Budget, Frame
from clusterlink_engine.replication.merging import MAX_RECORDS, MAX_SPAN_MS
from clusterlink_engine.replication.write_queue import MERGEABLE, MERGED, READY, Waiting
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.records import compression, encoding
from clusterlink_engine.wire.records.batch import Batch, TornBatchError
from clusterlink_engine.wire.records.encoding import Encoded
from clusterlink_engine.wire.records.rewriting import Rules

log = logging.getLogger(__name__)

# Jobs up to this size run on the event loop, because a thread would take longer.
_QUICK_BYTES: Final = 64 * 1024
_QUICK_OFFSETS: Final = 500

# A job may decompress this multiple of what is expected. If that is too little, it is retried with this multiple again.
_RESERVE: Final = 3

# One job may fill this share of the free memory, because thousands of partitions can have fillers.
_OUTPUT_SHARE: Final = 32


class Encoder:
    """Encoder for the partitions of one link."""

    def __init__(self, budget: Budget, turns: Turns, *, compiled: bool = True) -> None:
        """Start without work. `turns` is its share of the event loop, and `compiled` allows the C extension."""
        self._budget = budget
        self._turns = turns
        self._compiled = compiled
        self._new = ReadyQueue()
        # Cursors with long jobs. Both queues take turns, so a live partition does not wait for all backlogs.
        self._live, self._behind = ReadyQueue(), ReadyQueue()

    def ready(self, cursor: Cursor) -> None:
        """Register that a cursor has batches to encode."""
        if not self._live.has(cursor) and not self._behind.has(cursor):
            self._new.ready(cursor)

    def remove(self, cursor: Cursor) -> None:
        """Stop encoding for a cursor."""
        for queue in (self._new, self._live, self._behind):
            queue.remove(cursor)

    async def run(self) -> None:
        """Encode until the task is cancelled."""
        queues = [self._live, *[self._behind] * ENCODER_THREADS]
        await run_all([self._run_quick_jobs(), *map(self._run_long_jobs, queues)])

    async def _run_quick_jobs(self) -> None:
        while True:
            cursor = await self._new.next()
            await self._turns.share()
            await self._run_quick_job(cursor)

    async def _run_quick_job(self, cursor: Cursor) -> None:
        if (job := self._job(cursor)) is None:
            return
        if job.plain_bytes > _QUICK_BYTES or job.end - job.first > _QUICK_OFFSETS:
            is_live = cursor.core.fetch_offset >= cursor.core.source_last_stable and not cursor.core.writes_fillers
            (self._live if is_live else self._behind).ready(cursor)
        else:
            await self._run_job(cursor, job, in_thread=False)

    async def _run_long_jobs(self, queue: ReadyQueue) -> None:
        while True:
            await self.encode_next(await queue.next())

    async def encode_next(self, cursor: Cursor) -> bool:
        """Run the next job of a cursor in a thread. Return False if it has none."""
        job = self._job(cursor)
        is_large = job is not None and job.plain_bytes > MAX_PLAIN_BYTES
        # A large job waits for its turn first, so that it keeps no thread from the others meanwhile.
        async with self._budget.turn if is_large else nullcontext(), self._budget.encoders:
            job = self._job(cursor)  # The queue may have changed meanwhile.
            if job is not None:
                await self._run_job(cursor, job, in_thread=True)
        return job is not None

    def _job(self, cursor: Cursor) -> Job | None:
        """Return the next job of a cursor. A batch that was waiting for a merge, and gets none, is sent as it is."""
        write = cursor.write
        while (index := write.next_to_encode) >= 0:
            is_needed_now = index == 0 and write.runs_dry
            if self._budget.room < self._budget.limit // 4 and not is_needed_now:
                # A wide backlog can fill the budget. Its batches wait, because unmerged ones cost the destination more.
                return None
            job = job_at(index, write.queue, cursor.core, write.merging, monotonic())
            only = job.batches[0]
            if only.stage != MERGEABLE or (only.first, only.end) != (job.first, job.end):
                return job
            only.stage = READY  # There is nothing to merge it with.
            write.offer_to_writers()
        return None

    async def _run_job(self, cursor: Cursor, job: Job, *, in_thread: bool) -> None:
        queue, drops = cursor.write.queue, cursor.write.queue.drops
        output = min(max(self._budget.room // _OUTPUT_SHARE, _QUICK_BYTES), MAX_PLAIN_BYTES)
        # Only fillers make the output larger than the input.
        has_fillers = job.max_gap and job.end - job.first > sum(each.batch.header.records for each in job.batches)
        max_bytes = min(job.max_bytes, output) if has_fillers else job.max_bytes
        rules = Rules(
            job.first, job.end, max_bytes, output, job.max_gap, max_records=MAX_RECORDS, max_span_ms=MAX_SPAN_MS
        )
        room = min(_RESERVE * max(job.plain_bytes, output if in_thread else _QUICK_BYTES), compression.MAX_BYTES)
        scratch = self._budget.allocate(2 * room)
        frame = Frame(self._budget, scratch)
        # A copy, because the frames of the batches are reused if the queue is discarded meanwhile.
        data = b"".join([each.batch.view for each in job.batches])
        encode = partial(encoding.encode, data, job.codec, rules, scratch, compiled=self._compiled)
        queue.claim(job.first)
        try:
            encoded = await asyncio.to_thread(encode) if in_thread else encode()
            if queue.drops == drops:
                _replace(cursor, job, encoded)
        except (compression.CompressionError, TornBatchError) as error:
            if queue.drops == drops:
                _failed(cursor, job, error, room)
        except BaseException:
            frame.lend()  # The thread still writes to it.
            raise
        finally:
            frame.finish()
        cursor.queue_changed()


def _replace(cursor: Cursor, job: Job, encoded: Encoded) -> None:
    """Put new batches in place of the source's, with the gaps between them."""
    core, write, source = cursor.core, cursor.write, job.batches[0]
    if job.codec:
        write.merging.expansion = max(encoded.expansion, 1.0)
    if job.first < core.log_end:
        write.queue.replace(job.end, [], core.write_limit)
        cursor.tail_decoded(encoded.batches[0][0].header.base_offset if encoded.batches else core.log_end)
        return
    assert source.part is not None  # noqa: S101 - each fetched batch has one
    batches = _with_lone_originals(job, encoded)
    part = source.part.retain_copies([batch.header.size for batch, _ in batches])
    pieces: list[Waiting | Gap | Filler | Tombstones] = []
    position, timestamp = job.first, source.batch.header.max_timestamp
    for batch, fillers in batches:
        waiting, timestamp = (
            Waiting(batch, part, MERGED if job.may_grow else READY, fillers),
            batch.header.max_timestamp,
        )
        if position < waiting.first:
            pieces += core.gaps.divide(Gap(position, waiting.first, timestamp, is_hole=True, since=job.since))
        pieces.append(waiting)
        position = waiting.end
    if position < encoded.end:
        pieces += core.gaps.divide(Gap(position, encoded.end, timestamp, is_hole=True, since=job.since))
    write.queue.replace(encoded.end, pieces, core.write_limit)


def _with_lone_originals(job: Job, encoded: Encoded) -> list[tuple[Batch, int]]:
    """Return the new batches, but the source's own bytes for a batch that was merged with nothing.

    `job_at` foresees most such batches, but not those beside a span, whose timestamps it does not know.
    """
    originals = {each.first: each for each in job.batches if each.stage == MERGEABLE and each.batch.header.batches == 1}
    batches = []
    for batch, fillers in encoded.batches:
        original = originals.get(batch.header.base_offset)
        if original is not None and original.end == batch.header.last_offset + 1 and not fillers:
            batches.append((Batch(original.batch.header, memoryview(bytearray(original.batch.view))), 0))
        else:
            batches.append((batch, fillers))
    return batches


def _failed(cursor: Cursor, job: Job, error: ValueError, room: int) -> None:
    """Try again with more memory, or without merging. A batch that can be sent unchanged is for the broker to judge."""
    merging = cursor.write.merging
    if room < compression.MAX_BYTES and isinstance(error, compression.CompressionError):
        merging.expansion *= room / job.plain_bytes
        cursor.write.queue.replace(job.first, [], cursor.core.write_limit)
        return
    log.error("%s: the source sent damaged records at offset %d or later: %s", cursor.core.name, job.first, error)
    cursor.plan_again()
    merging.expansion = 1.0
    first = job.batches[0]
    if job.may_grow and (len(job.batches) > 1 or first.batch.header.batches > 1 or first.stage == MERGEABLE):
        merging.reduce(0, monotonic())
    else:
        cursor.fetch.failed(Code.CORRUPT_MESSAGE)
        cursor.troubled(
            "encoding batches", f"The source of {cursor.core.name} has a damaged batch at offset {job.first}."
        )
