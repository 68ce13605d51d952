"""How the plan for fetched batches gets into the write queue."""

from collections.abc import Callable, Sequence

import pytest

from clusterlink_engine.aio import Turns
from clusterlink_engine.core.batch_header import BatchHeader, FailureReason
from clusterlink_engine.core.copy_plan import Copy, PlanStep, Recode
from clusterlink_engine.core.events import PartitionStep, ProbeResult, Producer
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.replication.enqueue import enqueue
from clusterlink_engine.replication.memory_budget import Budget, BufferUsage, Frame
from clusterlink_engine.replication.write_queue import WriteQueue
from clusterlink_engine.wire.records.batch import TornBatchError, split
from tests.property.test_merging import Record, encoded


class _Scene:
    """A mirror that ends at offset 10, and batches of its source."""

    def __init__(self, *offsets: Sequence[int]) -> None:
        data = b"".join(encoded([Record(offset, 1000, b"key", b"value", ()) for offset in batch]) for batch in offsets)
        self.view = memoryview(bytearray(data))
        self.batches = {batch.header.base_offset: batch for batch in split(self.view)}
        self.usage = BufferUsage()
        self.part = Frame(Budget(1 << 20), self.view).part(self.usage, None)
        self.core = Partition("orders-0", 7)
        self.core.probed(ProbeResult(10, 10, 0, Producer(0, 9), None, settled=True))
        self.queue = WriteQueue()
        self.offers = 0

    def offer(self) -> None:
        self.offers += 1

    async def enqueue(self, *plan: PlanStep) -> PartitionStep | None:
        return await enqueue(
            plan, self.batches, self.part, queue=self.queue, core=self.core, turns=Turns(), offer=self.offer
        )


async def test_a_copied_batch_holds_the_frame_until_it_is_released() -> None:
    scene = _Scene([10, 11])
    assert await scene.enqueue(Copy(scene.batches[10].header)) is None
    assert scene.usage.bytes == len(scene.view)
    waiting = scene.queue.pop_batch()
    assert waiting.batch.view.obj is scene.view.obj, "it is not copied"
    assert waiting.part is scene.part
    waiting.part.release()
    assert scene.usage.bytes == 0


@pytest.mark.parametrize("step", [Copy, lambda header: Recode(header, 10)])
async def test_a_batch_that_waits_for_other_partitions_needs_no_memory(step: Callable[[BatchHeader], PlanStep]) -> None:
    """Its bytes were kept uncounted: up to 128 MiB for each partition of a topic that was being seeded."""
    scene = _Scene([10, 11])
    scene.core.write_limit = 11
    await scene.enqueue(step(scene.batches[10].header))
    assert scene.usage.bytes == 0
    assert scene.queue.postponed_end == 12
    assert (scene.queue.next_batch_end, scene.queue.next_gap_end) == (None, None), "nothing can be written"
    scene.queue.drop()
    scene.core.write_limit = 12
    await scene.enqueue(step(scene.batches[10].header))
    assert scene.queue.postponed_end is None
    assert scene.queue.next_batch_end == 12


async def test_a_batch_with_holes_becomes_batches_and_gaps_without_a_jump() -> None:
    scene = _Scene([10, 12, 13, 15])
    header = scene.batches[10].header
    await scene.enqueue(Recode(header._replace(last_offset=16), 10))
    found = []
    while scene.queue:
        if scene.queue.next_gap_end is not None:
            gap = scene.queue.pop_gap(100)
            found.append(("gap", gap.first, gap.end - 1))
        else:
            batch = scene.queue.pop_batch().batch.header
            found.append(("batch", batch.base_offset, batch.last_offset))
    assert found == [
        ("batch", 10, 10),
        ("gap", 11, 11),
        ("batch", 12, 13),
        ("gap", 14, 14),
        ("batch", 15, 15),
        ("gap", 16, 16),
    ]
    assert scene.offers == 1


async def test_batches_that_were_encoded_again_count_until_they_are_released() -> None:
    """They did not, so a slow mirror of a compacted topic filled the memory: 4,096 batches for each partition."""
    scene = _Scene([10, 12, 13, 15])
    await scene.enqueue(Recode(scene.batches[10].header, 10))
    parts = []
    while scene.queue:
        if scene.queue.next_gap_end is not None:
            scene.queue.pop_gap(100)
        else:
            parts.append(scene.queue.pop_batch().part)
    assert len(parts) == 3
    for part in parts:
        assert part is not None
        assert scene.usage.bytes >= 3 * 1024
        part.release()
    assert scene.usage.bytes == 0


async def test_a_record_where_the_mirror_ends_in_a_marker_ends_the_plan() -> None:
    scene = _Scene([9, 11], [12])
    step = await scene.enqueue(Recode(scene.batches[9].header, 9), Copy(scene.batches[12].header))
    assert step is not None
    assert isinstance(step.failure, FailureReason)
    assert not scene.queue


async def test_a_damaged_batch_is_reported_and_the_batches_before_it_are_kept() -> None:
    scene = _Scene([10], [11, 13])
    scene.batches[11].view[61:] = bytes(len(scene.batches[11].view) - 61)
    with pytest.raises(TornBatchError):
        await scene.enqueue(Copy(scene.batches[10].header), Recode(scene.batches[11].header, 11))
    assert len(scene.queue) == 1
