"""Where the first copy of a compacted partition closes its segment, and how the logs are searched for that."""

from types import SimpleNamespace

import pytest

from clusterlink_engine.admin import log_gaps
from clusterlink_engine.admin.single_batches import LogOffset
from clusterlink_engine.wire.records.fillers import expire
from tests.support import raw
from tests.support.logs import Record, encoded

_START = LogOffset("t", "", 0, 0)


def _batch(*offsets, until=None, size=1, attributes=0):
    records = [Record(offset, 5, b"key-%d" % offset, bytes(size), ()) for offset in offsets]
    return encoded(records, last_delta=(offsets[-1] if until is None else until) - offsets[0], attributes=attributes)


@pytest.fixture
def serve(monkeypatch):
    """Return a function that makes batches the log of each partition, and returns its end and the offsets of the fetches."""

    def start(*batches):
        fetches = []

        async def fetch(_cluster, _node, at, size):
            fetches.append(at.offset)
            following = [batch for batch in batches if raw.last_offset(memoryview(batch)) >= at.offset]
            data = b"".join(following)[: max(size, len(following[0]))]
            return SimpleNamespace(records=memoryview(bytearray(data)))

        monkeypatch.setattr(log_gaps, "records_jointly", fetch)
        return raw.last_offset(memoryview(batches[-1])) + 1, fetches

    return start


@pytest.mark.parametrize(
    ("batches", "expected"),
    [
        pytest.param([_batch(0, 1), _batch(2)], 0, id="no-hole"),
        pytest.param([_batch(0), _batch(5, 6), _batch(7), _batch(8)], 7, id="between-batches"),
        pytest.param([_batch(5, 6), _batch(7), _batch(8)], 7, id="at-the-start"),
        pytest.param([_batch(0, 4), _batch(5), _batch(6)], 5, id="inside-a-batch"),
        pytest.param([_batch(0, until=4), _batch(5), _batch(6), _batch(7)], 6, id="at-the-end-of-a-batch"),
        pytest.param([_batch(0), _batch(5, 6)], 5, id="before-the-last-batch"),
        pytest.param([_batch(0), _batch(1, 3, 5)], 5, id="inside-the-last-batch"),
        pytest.param([_batch(0), _batch(5, attributes=0x30), _batch(6), _batch(7)], 5, id="before-a-marker"),
    ],
)
async def test_the_segment_closes_behind_the_record_that_replaces_the_last_fillers(serve, batches, expected):
    end, _ = serve(*batches)
    assert await log_gaps.find_closing_point(None, 1, _START, end, 1 << 20) == expected


async def test_no_hole_lies_above_the_closing_point_however_little_is_read(serve):
    end, _ = serve(*(_batch(offset, size=50_000) for offset in range(100) if offset not in (3, 80)))
    points = [await log_gaps.find_closing_point(None, 1, _START, end, size << 16) for size in range(1, 100, 7)]
    assert points == sorted(points, reverse=True)
    assert (points[0], points[-1]) == (99, 82)


@pytest.mark.parametrize("size", [400, 2000, 6000])
async def test_the_tail_of_a_log_without_holes_has_the_size_of_the_search(serve, size):
    batches = [_batch(offset, size=size) for offset in range(3_000_000 // size)]
    end, _ = serve(*batches)
    point = await log_gaps.find_closing_point(None, 1, _START, end, 1 << 20)
    assert sum(map(len, batches[point:])) == pytest.approx(1 << 20, rel=0.02)


async def test_a_gap_of_billions_takes_few_fetches(serve):
    end, fetches = serve(_batch(0), _batch(5 * 10**9), _batch(5 * 10**9 + 1))
    assert await log_gaps.find_closing_point(None, 1, _START, end, 1 << 20) == 5 * 10**9 + 1
    assert len(fetches) < 20


def _fillers(first, end, *, with_record):
    records = [Record(offset, 5, b"next", None, ()) for offset in range(first, end - with_record)]
    batch = bytearray(encoded(records + [Record(end - 1, 5, b"next", b"value", ())] * with_record))
    if not with_record:
        expire(memoryview(batch))
    return batch


@pytest.mark.parametrize(
    ("batches", "expected"),
    [
        pytest.param([_batch(0, 1), _batch(2)], 0, id="none"),
        pytest.param([_batch(0), _fillers(1, 5, with_record=True), _batch(5), _batch(6)], 5, id="with-their-record"),
        pytest.param([_batch(0), _fillers(1, 2, with_record=False), _batch(2)], 2, id="alone"),
        pytest.param([_batch(0), _batch(7), _batch(8)], 7, id="cleaned-on-the-leader"),
        pytest.param([_batch(7), _batch(8)], 7, id="cleaned-at-the-start"),
    ],
)
async def test_the_last_fillers_of_an_earlier_owner_are_found(serve, batches, expected):
    end, _ = serve(*batches)
    assert await log_gaps.find_fillers_end(None, 1, _START, end) == expected
