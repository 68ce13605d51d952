"""Put the plan for fetched batches into the write queue of their partition."""

from collections.abc import Callable, Iterable, Mapping

from clusterlink_engine.aio import Turns
from clusterlink_engine.core.copy_plan import Copy, Gap, PlanStep, Recode
from clusterlink_engine.core.events import PartitionStep
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.replication.memory_budget import Part
from clusterlink_engine.replication.recoding import recode
from clusterlink_engine.replication.write_queue import WriteQueue
from clusterlink_engine.wire.records.batch import Batch


async def enqueue(
    plan: Iterable[PlanStep],
    batches: Mapping[int, Batch],
    part: Part,
    *,
    queue: WriteQueue,
    core: Partition,
    offer: Callable[[], None],
    turns: Turns,
) -> PartitionStep | None:
    """Add the items of a plan to a queue, in order. Stop if the queue is discarded, because the plan is outdated then.

    Args:
        plan: Plan of the core for the batches.
        batches: Fetched batches by their base offsets.
        part: Part of the frame that holds the batches.
        queue: Write queue of the partition.
        core: State machine of the partition.
        offer: Called when re-encoded batches are in the queue, because the others may take long.
        turns: Share of the event loop for re-encoding.

    Returns:
        PartitionStep of the core if a re-encoded batch shows that the partition cannot continue. Otherwise None.

    Raises:
        TornBatchError: A batch is damaged. The items before it are in the queue.
    """
    drops = queue.drops
    for item in plan:
        if isinstance(item, Copy):
            if core.must_wait(item.end):
                queue.postpone(item.end)
            else:
                part.retain(item.batch.size)
                queue.add(batches[item.batch.base_offset], part)
        elif isinstance(item, Recode):
            runs = await recode(batches[item.batch.base_offset], item.first, part)
            await turns.share()
            if queue.drops != drops:
                return None
            if item.first < core.log_end:
                step = core.tail_decoded(runs[0].header.base_offset if runs else item.end)
                if step is not None:
                    return step
            if core.must_wait(item.end):
                queue.postpone(item.end)
            else:
                _add_runs(queue, runs, part.retain_copies([run.header.size for run in runs]), item, core)
                offer()
        else:
            queue.add_gap(item, core.write_limit)
    return None


def _add_runs(queue: WriteQueue, runs: Iterable[Batch], part: Part, item: Recode, core: Partition) -> None:
    """Add the batches that replace a re-encoded batch to the queue, with the gaps between them."""
    position, timestamp = max(item.first, core.log_end), item.batch.max_timestamp
    for run in runs:
        _add_hole(queue, position, run.header.base_offset, timestamp, core)
        queue.add(run, part)
        position = run.header.last_offset + 1
    _add_hole(queue, position, item.end, timestamp, core)


def _add_hole(queue: WriteQueue, first: int, end: int, timestamp: int, core: Partition) -> None:
    if first < end:
        queue.add_gaps(core.gaps.divide(Gap(first, end, timestamp, is_hole=True, since=timestamp)))
