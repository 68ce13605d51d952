"""Where the source is fetched from, and what is planned for the batches that arrive."""

import pytest

from clusterlink_engine.core.batch_header import CONTROL_BIT, BatchHeader
from clusterlink_engine.core.copy_plan import Copy, Gap, PlanStep
from clusterlink_engine.core.memory import StoreRequest
from clusterlink_engine.core.source_position import SourcePosition


def _batch(first: int, last: int, *, attributes: int = 0, epoch: int = 0) -> BatchHeader:
    return BatchHeader(first, last, last - first + 1, attributes, 2, 100, -1, -1, -1, epoch)


def _position(offset: int) -> SourcePosition:
    position = SourcePosition([], StoreRequest())
    position.move(offset)
    return position


def _plan(
    position: SourcePosition, *batches: BatchHeader, log_end: int = 10, write_limit: int | None = None
) -> list[PlanStep]:
    return position.plan(batches, [], log_start=0, log_end=log_end, write_limit=write_limit)


def test_the_next_fetch_begins_after_what_is_planned() -> None:
    position = _position(10)
    assert _plan(position, _batch(10, 14), _batch(15, 19)) == [Copy(_batch(10, 14)), Copy(_batch(15, 19))]
    assert position.offset == 20


@pytest.mark.parametrize(("write_limit", "end"), [(None, 30), (15, 20), (16, 20), (20, 30), (30, 30)])
def test_what_is_delayed_is_fetched_again_later(write_limit: int | None, end: int) -> None:
    """One step above the limit is planned, because the queue shows with it that it waits."""
    position = _position(10)
    _plan(position, _batch(10, 14), _batch(15, 19), _batch(20, 29), write_limit=write_limit)
    assert position.offset == end


def test_the_marker_of_an_earlier_owner_is_compared_with_the_source() -> None:
    position = _position(9)
    marker = _batch(9, 9, attributes=CONTROL_BIT)
    assert _plan(position, marker, _batch(10, 19)) == [Copy(_batch(10, 19))]
    assert position.refusal is None


def test_a_marker_at_the_offset_of_a_record_is_refused() -> None:
    position = _position(9)
    assert _plan(position, _batch(9, 19)) == []
    assert position.refusal is not None
    assert "transaction marker at offset 9, where the source has a record" in position.refusal.message


def test_a_deleted_record_is_not_compared() -> None:
    position = _position(9)
    position.skip_comparisons(log_start=10, log_end=10)
    assert _plan(position, _batch(10, 19)) == [Copy(_batch(10, 19))]


def test_a_new_leader_epoch_is_stored_before_its_records_are_written() -> None:
    request = StoreRequest()
    position = SourcePosition([(0, 0)], request)
    position.move(10)
    _plan(position, _batch(10, 14))
    assert not request.is_pending
    _plan(position, _batch(15, 19, epoch=1))
    assert request.blocks_writes
    assert position.epochs == [(0, 0), (1, 15)]


def test_deleted_records_leave_a_hole_whose_epoch_is_not_compared() -> None:
    position = SourcePosition([(0, 0)], StoreRequest())
    position.move(10)
    assert position.last_epoch == 0
    position.skip(50)
    assert (position.offset, position.last_epoch) == (50, -1)
    assert _plan(position, _batch(52, 59)) == [Gap(50, 52, -1, is_hole=True), Copy(_batch(52, 59))]
