"""Counting of the memory for fetched records."""

import asyncio

from clusterlink_engine.replication.memory_budget import Budget, BufferUsage, Frame, Part
from tests.support.waiting import MAX_WAIT


async def is_open(budget: Budget) -> bool:
    waiting = asyncio.ensure_future(budget.wait())
    await asyncio.sleep(0)
    done = waiting.done()
    waiting.cancel()
    return done


async def test_a_budget_is_open_until_its_limit_and_again_below_it() -> None:
    budget = Budget(100)
    assert (budget.room, await is_open(budget)) == (100, True)
    budget.reserve(99)
    assert (budget.room, await is_open(budget)) == (1, True)
    budget.reserve(50)
    assert (budget.room, await is_open(budget)) == (0, False)
    budget.release(49)
    assert (budget.room, await is_open(budget)) == (0, False)
    budget.release(1)
    assert (budget.room, await is_open(budget)) == (1, True)


async def test_who_waits_for_room_is_woken() -> None:
    budget = Budget(1)
    budget.reserve(1)
    waiting = asyncio.ensure_future(budget.wait())
    await asyncio.sleep(0)
    assert not waiting.done()
    budget.release(1)
    await asyncio.wait_for(waiting, MAX_WAIT)


def test_a_frame_counts_until_its_last_holder_let_go() -> None:
    budget = Budget(100)
    frame = Frame(budget, memoryview(bytearray(60)))
    part = frame.part(BufferUsage(), None)
    part.retain()
    part.retain()
    frame.finish()  # the source has cut it
    assert budget.room == 40
    part.release()
    assert budget.room == 40
    part.release()
    assert budget.room == 100


def test_each_holder_holds_a_frame_once_and_whole() -> None:
    budget = Budget(100)
    frame = Frame(budget, memoryview(bytearray(60)))
    partitions, broker = [BufferUsage(), BufferUsage()], BufferUsage()
    parts = [frame.part(partition, broker) for partition in partitions]
    for part in parts:
        part.retain()
        part.retain()
    frame.finish()
    assert [holding.bytes for holding in (*partitions, broker)] == [60, 60, 60]
    parts[0].release()
    parts[0].release()
    assert [holding.bytes for holding in (*partitions, broker)] == [0, 60, 60]
    parts[1].release()
    parts[1].release()
    assert [holding.bytes for holding in (*partitions, broker)] == [0, 0, 0]
    assert budget.room == 100


def held(budget: Budget, partition: BufferUsage, broker: BufferUsage) -> Part:
    """Let a partition hold one byte more, in a frame of its own."""
    frame = Frame(budget, memoryview(bytearray(1)))
    part = frame.part(partition, broker)
    part.retain()
    frame.finish()
    return part


def test_a_broker_that_stalls_leaves_half_to_the_others_and_a_second_one_half_of_that() -> None:
    budget = Budget(300)
    brokers = [BufferUsage(), BufferUsage()]
    for broker, expected in zip(brokers, (150, 75), strict=True):
        while budget.has_room_for(BufferUsage(), broker):
            held(budget, BufferUsage(), broker)
        assert budget.room == expected
    assert budget.has_room_for(BufferUsage(), BufferUsage())
    assert not budget.has_room_for(BufferUsage(), brokers[0])


def test_a_partition_that_is_not_written_leaves_most_to_the_others() -> None:
    budget, partition, broker = Budget(100), BufferUsage(), BufferUsage()
    parts = []
    while budget.has_room_for(partition, broker):
        parts.append(held(budget, partition, broker))
    assert budget.room == 80
    assert budget.has_room_for(BufferUsage(), broker)
    parts.pop().release()
    assert budget.has_room_for(partition, broker)


def test_a_frame_without_batches_counts_while_it_is_cut() -> None:
    budget = Budget(100)
    frame = Frame(budget, memoryview(bytearray(60)))
    assert budget.room == 40
    frame.finish()
    assert budget.room == 100


def test_a_large_buffer_is_used_again_once_no_batch_holds_it() -> None:
    budget = Budget(1 << 20)
    pool = budget.frames
    buffer = pool.allocate(100_000)
    frame = Frame(budget, memoryview(buffer))
    part = frame.part(BufferUsage(), None)
    part.retain()
    frame.finish()
    assert pool.allocate(100_000) is not buffer
    part.release()
    assert pool.allocate(100_000) is buffer
    assert budget.room == 1 << 20


def test_an_abandoned_buffer_is_counted_off_and_never_used_again() -> None:
    """A connection may still have to send it."""
    budget = Budget(1 << 20)
    pool = budget.frames
    buffer = pool.allocate(100_000)
    frame = Frame(budget, memoryview(buffer))
    part = frame.part(BufferUsage(), None)
    part.retain()
    part.abandon()
    frame.finish()
    assert budget.room == 1 << 20
    assert pool.allocate(100_000) is not buffer


def test_what_describes_very_many_tiny_batches_counts() -> None:
    budget, partition, broker = Budget(1 << 20), BufferUsage(), BufferUsage()
    frame = Frame(budget, memoryview(bytearray(70_000)))
    part = frame.part(partition, broker)
    for _ in range(1000):
        part.retain(70)
    frame.finish()
    assert budget.room < 100_000
    assert partition.bytes == broker.bytes > 900_000
    for _ in range(1000):
        part.release()
    assert (budget.room, partition.bytes, broker.bytes) == (1 << 20, 0, 0)
