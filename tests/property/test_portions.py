"""A fetched partition that is taken in portions means the same as one that is taken whole."""

import asyncio
import sys
from random import Random
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from clusterlink_engine.base.aio import Turns
from clusterlink_engine.core.batch_header import CONTROL_BIT, TRANSACTIONAL_BIT
from clusterlink_engine.core.copy_plan import Copy, Recode, read
from clusterlink_engine.replication.intake import process_response
from clusterlink_engine.replication.memory_budget import Budget, Frame
from clusterlink_engine.wire.protocol.fetch import FetchedPartition
from clusterlink_engine.wire.records import portions
from clusterlink_engine.wire.records.batch import Batch, split, without_owner
from clusterlink_engine.wire.records.portions import Portions
from tests.fake_broker.mirroring import cursor
from tests.support.event_loop import longest_step
from tests.support.logs import Record, encoded

_ABORT, _COMMIT = b"\0\0\0\0", b"\0\0\0\1"
_APPEND_TIME = 8

# The rule is 50 ms. On a busy machine a step can take twice as long as it needs; the fault took seconds.
_MAX_SECONDS = 0.1

# What a producer does next: its id, whether it writes or ends its transaction, and how many offsets are missing before.
_STEPS = st.lists(
    st.tuples(
        st.sampled_from([1, 2, 3]), st.sampled_from(["write", "write", "abort", "commit"]), st.sampled_from([0, 0, 1])
    ),
    max_size=30,
)


def _log(steps: list[tuple[int, str, int]]) -> tuple[bytes, list[tuple[int, int]], int]:
    """Return a log, its aborted transactions in the order of their ends, and the offset after it."""
    begun: dict[int, int] = {}
    aborted: list[tuple[int, int]] = []
    data, offset = b"", 0
    for producer_id, step, missing in steps:
        offset += missing
        key = {"write": b"key", "abort": _ABORT, "commit": _COMMIT}[step]
        kind = TRANSACTIONAL_BIT | (0 if step == "write" else CONTROL_BIT)
        data += encoded([Record(offset, 1000, key, b"", ())], attributes=kind, producer_id=producer_id)
        first = begun.setdefault(producer_id, offset)
        if step != "write":
            del begun[producer_id]
            if step == "abort":
                aborted.append((producer_id, first))
        offset += 1
    return data, aborted, offset


def _seen(batches: list[Batch], aborted: Any, wanted: int) -> tuple[list[int], int]:
    found = read([without_owner(batch) for batch in batches], aborted, wanted)
    return [piece.batch.base_offset for piece in found.pieces if isinstance(piece, Copy | Recode)], found.end


@pytest.mark.parametrize("few", [0, 1000], ids=["as a long list", "as a short list"])
@given(steps=_STEPS, most=st.integers(1, 7), order=st.randoms())
def test_portions_mean_what_the_whole_means(
    few: int, steps: list[tuple[int, str, int]], most: int, order: Random
) -> None:
    data, aborted, end = _log(steps)
    order.shuffle(aborted)
    entry = FetchedPartition("t", 0, 0, end, end, 0, memoryview(bytearray(data + data[:40])), aborted)
    expected = _seen(split(entry.records), aborted, 0)
    seen: list[int] = []
    wanted, has_more = 0, True
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(portions, "MAX_BATCHES", most)
        patch.setattr(portions, "_FEW_ABORTED", few)
        rest = Portions(entry, len(entry.records))
        while has_more:
            portion = rest.next()
            batches = split(portion.records)
            assert len(batches) <= most + 1
            assert len(portion.aborted) <= max(few, len(batches))
            visible, wanted = _seen(batches, portion.aborted, wanted)
            seen += visible
            has_more = rest.advance(batches)
    assert (seen, wanted) == expected


@pytest.mark.parametrize("attributes", [0, _APPEND_TIME])
async def test_very_many_tiny_batches_do_not_keep_the_event_loop_busy(attributes: int) -> None:
    """Of 20,000 batches that cannot be merged, because each is of another leader or has to be encoded again."""
    data = bytearray()
    for offset in range(20_000):
        record = Record(offset, 1000, None, None, ())
        data += encoded([record], attributes=attributes, leader_epoch=offset % 2)
    entry = FetchedPartition("t", 0, 0, 20_000, 20_000, 0, memoryview(data))
    copying = cursor(0, merges=True)
    frame = Frame(Budget(1 << 30), entry.records)
    with longest_step() as longest:
        await process_response(copying, entry, len(data), frame, Turns())
    assert copying.core.fetch_offset == 20_000
    assert longest.seconds < _MAX_SECONDS


def _colliding_with_zero(count: int) -> list[int]:
    """Return integers that take the slots in which CPython looks for 0 in a set of this size."""
    slots = (sys.getsizeof(set(range(count))) - sys.getsizeof(set())) // 16
    taken: dict[int, None] = {}
    slot = 0
    while len(taken) < count:
        taken |= dict.fromkeys(range(slot, slot + (10 if slot + 9 < slots else 1)))
        slot = (slot * 5 + 1) % slots
    return [number or slots for number in taken]


async def test_chosen_producer_ids_do_not_keep_the_event_loop_busy() -> None:
    data, _, end = _log([(0, "write", 0)])
    aborted = [(producer_id, 0) for producer_id in _colliding_with_zero(24_000) + [0] * 25_000]
    entry = FetchedPartition("t", 0, 0, end, end, 0, memoryview(bytearray(data)), aborted)
    copying = cursor(0)
    frame = Frame(Budget(1 << 30), entry.records)
    with longest_step() as longest:
        await asyncio.create_task(process_response(copying, entry, len(data), frame, Turns()))
    assert copying.write.may_fill
    assert longest.seconds < _MAX_SECONDS
