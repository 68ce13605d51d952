"""Put the plan for fetched batches into the write queue of their partition."""

from collections.abc import Callable, Iterable, Mapping

from clusterlink_engine.core.batch_header import BatchHeader, has_holes
from clusterlink_engine.core.copy_plan import Copy, Filler, PlanStep, Recode
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.replication.memory_budget import Part
from clusterlink_engine.replication.write_queue import MERGEABLE, READY, UNENCODED, Postponed, Waiting, WriteQueue
from clusterlink_engine.wire.records.batch import Batch


def enqueue(
    plan: Iterable[PlanStep],
    batches: Mapping[int, Batch],
    part: Part,
    *,
    queue: WriteQueue,
    core: Partition,
    is_mergeable: Callable[[BatchHeader], bool],
) -> None:
    """Add the items of a plan to a queue, in order.

    Args:
        plan: Plan of the core for the batches.
        batches: Fetched batches by their base offsets.
        part: Part of the frame that holds the batches.
        queue: Write queue of the partition.
        core: State machine of the partition.
        is_mergeable: Function that returns whether a batch is worth merging if it has to wait.
    """
    limit = core.write_limit
    for item in plan:
        if isinstance(item, Copy):
            if core.must_wait(item.end):
                queue.add(Postponed(item.end, item.end))
            else:
                part.retain(item.batch.size)
                stage = MERGEABLE if is_mergeable(item.batch) else READY
                queue.add(Waiting(batches[item.batch.base_offset], part, stage))
        elif isinstance(item, Recode):
            _add_unencoded(queue, item, Waiting(batches[item.batch.base_offset], part, UNENCODED), part, core)
        elif isinstance(item, Filler) and item.is_gap and limit is not None and item.first < limit < item.end:
            # The segment closes inside this gap. Only another fetch shows whether its rest has holes, or only markers.
            queue.add(item._replace(end=limit), limit)
            queue.add(Postponed(item.end, limit + 1))
            return
        else:
            queue.add(item, limit)


def _add_unencoded(queue: WriteQueue, item: Recode, waiting: Waiting, part: Part, core: Partition) -> None:
    """Add as much of a batch as the write limit allows, and postpone the rest.

    A batch with holes is cut at the limit. Seeding closes the segment there, which can be inside the last batch of a log.
    """
    end, is_divisible = item.end, has_holes(item.batch)
    if core.write_limit is not None and core.must_wait(end):
        end = max(core.write_limit, min(core.log_end, end), item.first) if is_divisible else item.first
    if end > item.first:
        part.retain(item.batch.size)
        waiting.first, waiting.end = item.first, end
        queue.add(waiting)
    if end < item.end:
        queue.add(Postponed(item.end, end + 1 if is_divisible else item.end))
