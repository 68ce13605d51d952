"""Partitions that had no leader when their mirror topic was stopped, and had not got all of their fillers."""

from types import SimpleNamespace
from typing import Any, cast

import pytest

from clusterlink_engine.admin import destruction, partitions, single_batches
from clusterlink_engine.admin.partitions import LogEnd
from clusterlink_engine.admin.single_batches import LogOffset
from clusterlink_engine.base.errors import Side
from clusterlink_engine.core.batch_header import CONTROL_BIT, BatchHeader
from clusterlink_engine.lifecycle.steps.leaderless_partitions import LeaderlessPartitions, _end_of_writers, _Partition
from clusterlink_engine.wire.error_codes import Code, broker_error
from tests.support.stored import mirror_topic, parts_of


@pytest.mark.parametrize(
    ("written", "log_end", "deleted", "trimmed_to"),
    [
        (range(100, 150), 150, 150, 0),
        (range(100, 150), 900, 150, 0),  # producers were quicker than the engine
        (range(100, 130), 130, 130, 0),
        (range(100, 130), 140, 130, 60),
        (range(100, 101), 900, 101, 0),
        (range(0), 100, None, 0),
        (range(0), 90, None, 0),  # the log came back shorter
        (range(0), 900, None, 0),
        (range(0), 900, None, 20),
        (range(0), 900, 60, 60),  # earlier fillers end there, and were not deleted yet
    ],
)
async def test_exactly_the_fillers_that_were_written_are_deleted(
    monkeypatch: pytest.MonkeyPatch, written: range, log_end: int, deleted: int | None, trimmed_to: int
) -> None:
    """Fillers were planned for the offsets 100 to 149, before which there are records."""
    found: list[int] = []

    async def log_starts(*_: object) -> dict[tuple[str, int], LogEnd]:
        return {("t", 0): LogEnd(20, 0)}

    async def find_key(_: object, __: int, at: LogOffset, end: int, ___: bytes) -> object | None:
        if at.offset > log_end:
            raise broker_error(Code.OFFSET_OUT_OF_RANGE, "Fetch", Side.LOCAL)
        return next((offset for offset in range(at.offset, end) if offset in written), None)

    async def delete_records(_, __, wanted):
        assert all(reason.covers_records(offset) for offset, reason in wanted.values())
        found.extend(offset for offset, _ in wanted.values())
        return {key: LogEnd(offset, 0) for key, (offset, _) in wanted.items()}

    monkeypatch.setattr(partitions, "log_starts", log_starts)
    monkeypatch.setattr(single_batches, "find_key", find_key)
    monkeypatch.setattr(destruction, "delete_records", delete_records)
    state = SimpleNamespace(progress=lambda *_: SimpleNamespace(fillers=(100, 150), trimmed_to=trimmed_to))
    mirror = mirror_topic()
    step = LeaderlessPartitions(parts_of(state))
    await step._delete_fillers(*cast("Any", (mirror, None, _Partition("t", 0, 1), log_end)))
    assert found == ([] if deleted is None else [deleted])


_OURS, _OTHERS = 7, 8


@pytest.mark.parametrize(
    ("log", "log_start", "expected"),
    [
        ([(0, 9, _OURS), (10, 99, _OURS)], 0, 100),
        ([(0, 9, _OURS), (10, 99, _OURS), (100, 149, _OTHERS), (150, 151, -1)], 0, 100),  # producers were quicker
        ([(0, 9, _OURS), (10, 99, _OTHERS)], 0, 10),
        ([(0, 0, _OTHERS)], 0, 0),  # the log came back empty
        ([(0, 9, _OURS), (10, 99, _OURS), (100, 149, _OTHERS), (150, 150, _OURS)], 0, 100),  # a skipped offset
        ([(0, 9, _OURS), (10, 10, _OURS)], 0, 11),  # a marker of the source
        ([(50, 99, _OURS), (100, 149, _OTHERS)], 50, 100),
        ([], 100, 100),
    ],
)
async def test_only_what_the_engine_wrote_came_from_the_source(
    monkeypatch: pytest.MonkeyPatch, log: list[tuple[int, int, int]], log_start: int, expected: int
) -> None:
    """Otherwise a failover would report no missing records, and groups would skip new ones after a restore."""

    async def log_starts(*_: object) -> dict[tuple[str, int], LogEnd]:
        return {("t", 0): LogEnd(log_start, 0)}

    async def batches_at(_: object, __: int, places: list[LogOffset]) -> dict[tuple[str, int], BatchHeader]:
        (place,) = places
        first, last, writer = next(batch for batch in log if batch[1] >= place.offset)
        attributes = CONTROL_BIT if first == last else 0
        return {("t", 0): BatchHeader(first, last, last - first + 1, attributes, 2, 100, writer, 0, 0)}

    monkeypatch.setattr(partitions, "log_starts", log_starts)
    monkeypatch.setattr(single_batches, "batches_at", batches_at)
    end = log[-1][1] + 1 if log else log_start
    assert await _end_of_writers(cast("Any", None), _Partition("t", 0, 1), "m", {_OURS}, 0, end) == expected
