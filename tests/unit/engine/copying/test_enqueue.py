"""How the plan for fetched batches gets into the write queue, and what the encoder makes of it."""

from collections.abc import Callable, Sequence

import pytest

from clusterlink_engine.core.batch_header import BatchHeader, FailureReason
from clusterlink_engine.core.copy_plan import Copy, PlanStep, Recode
from clusterlink_engine.core.events import ProbeResult, Producer
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.replication.enqueue import enqueue
from clusterlink_engine.replication.memory_budget import Budget, BufferUsage, Frame
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.records.batch import split
from clusterlink_engine.wire.records.record import keys
from tests.fake_broker.mirroring import cursor, encode
from tests.property.test_records import ZSTD, made
from tests.support.fetches import response
from tests.support.logs import Record, encoded


class _Scene:
    """A mirror that ends at offset 10, and batches of its source."""

    def __init__(self, *offsets: Sequence[int], merges: bool = False) -> None:
        data = b"".join(encoded([Record(offset, 1000, b"key", b"value", ()) for offset in batch]) for batch in offsets)
        self.view = memoryview(bytearray(data))
        self.batches = {batch.header.base_offset: batch for batch in split(self.view)}
        self.usage = BufferUsage()
        self.part = Frame(Budget(1 << 20), self.view).part(self.usage, None)
        self.cursor = cursor(0, merges=merges)
        self.cursor.lost()
        self.cursor.probed(ProbeResult(10, 10, 0, Producer(0, 9), None, settled=True))
        self.core, self.queue = self.cursor.core, self.cursor.write.queue

    async def enqueue(self, *plan: PlanStep) -> None:
        is_mergeable = self.cursor.is_mergeable
        enqueue(plan, self.batches, self.part, queue=self.queue, core=self.core, is_mergeable=is_mergeable)
        await encode(self.cursor)

    @property
    def ranges(self) -> list[tuple[int, int]]:
        return [(piece.first, piece.end) for piece in self.queue.pieces(0)]


async def test_a_copied_batch_holds_the_frame_until_it_is_released() -> None:
    scene = _Scene([10, 11])
    await scene.enqueue(Copy(scene.batches[10].header))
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
    assert scene.cursor.write.waits_at == 12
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
    await scene.enqueue(Recode(scene.batches[9].header, 9), Copy(scene.batches[12].header))
    assert isinstance(scene.core.failure, FailureReason)
    assert not scene.queue


async def test_a_damaged_batch_is_reported_and_fetched_again() -> None:
    scene = _Scene([10, 13])
    scene.batches[10].view[61:] = bytes(len(scene.batches[10].view) - 61)
    await scene.enqueue(Recode(scene.batches[10].header, 10))
    assert scene.cursor.fetch.retry.error == Code.CORRUPT_MESSAGE
    assert scene.core.may_probe
    assert not scene.queue
    await scene.cursor.drain(0)


@pytest.mark.parametrize(("count", "expected"), [(5, 5), (6, 1)])
async def test_batches_are_merged_only_if_they_would_wait(count: int, expected: int) -> None:
    scene = _Scene(*([10 + number] for number in range(count)), merges=True)
    await scene.enqueue(*(Copy(batch.header) for batch in scene.batches.values()))
    assert len(scene.queue) == expected


async def test_fillers_go_inside_a_batch_unless_the_gap_is_long() -> None:
    scene = _Scene([10, 12, 15, 2000, 2002], merges=True)
    scene.core.gaps.bulk_until = 3000
    await scene.enqueue(Recode(scene.batches[10].header, 10))
    assert scene.ranges == [(10, 16), (16, 2000), (2000, 2003)]
    batches = [scene.cursor.write.queue.pop_batch() for _ in range(3)]
    assert [(each.fillers, each.expires) for each in batches] == [(3, False), (1984, True), (1, False)]
    assert {key for each in batches for _, key, _ in keys(each.batch)} == {b"key"}


async def test_a_hole_that_may_hide_a_tombstone_gets_no_filler() -> None:
    scene = _Scene([10, 12], merges=True)
    scene.core.gaps.bulk_until = 100
    scene.core.lost_tombstones.update_settings(10**9, 1000)
    await scene.enqueue(Recode(scene.batches[10].header, 10))
    assert scene.core.lost_tombstones.is_sought
    assert scene.ranges == [(10, 11), (11, 12), (12, 13)]
    scene.queue.pop_batch()
    assert scene.queue.next_gap_end == 12


async def test_a_batch_that_expands_far_more_than_expected_gets_more_memory() -> None:
    scene = _Scene([10])
    batch = scene.batches[0] = made(ZSTD, [bytes(1_000_000)] * 20)
    await scene.enqueue(Recode(batch.header, 10))
    assert scene.ranges[-1][1] == 20
    assert scene.cursor.write.may_send


def test_a_last_marker_is_compared_although_the_queue_is_discarded_before_the_encoder_runs() -> None:
    core = Partition("orders-0", 7)
    found = ProbeResult(10, 10, 0, Producer(1, -1), BatchHeader(9, 9, 1, 0x30, 2, 78, 7, 1, -1), settled=True)
    core.probed(found)
    core.fetched(response(BatchHeader(9, 11, 2, 0, 2, 90, -1, -1, -1)))
    assert core.fetch_offset == 12
    core.refetch()
    core.probed(found._replace(last_batch=None))
    assert core.fetch_offset == 9
