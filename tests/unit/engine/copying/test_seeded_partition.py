"""What is written to a partition while its topic is seeded."""

from typing import Any
from unittest.mock import Mock

import pytest

from clusterlink_engine.base.aio import Turns
from clusterlink_engine.coordination.assignment import SHARDS
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.core.batch_header import BatchHeader
from clusterlink_engine.core.events import ProbeResult, Producer
from clusterlink_engine.core.gap_filling import TransactionFilling
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.seeds import GapStage
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.intake import process_response
from clusterlink_engine.replication.memory_budget import Budget, Frame
from clusterlink_engine.wire.protocol.fetch import FetchedPartition
from clusterlink_engine.wire.protocol.produce import Acknowledgement
from clusterlink_engine.wire.records.record import keys
from tests.fake_broker.mirroring import PRODUCER_ID, batch, cursor, encode
from tests.support.fetches import response
from tests.support.logs import Record, encoded
from tests.support.stored import with_fields
from tests.unit.engine.api.test_conversion import LINK, MIRROR

_END = 3_000_000
_FIRST = 250_000


async def _fetch(mirrored: Cursor, *batches: bytearray, log_start: int = 0) -> None:
    """Have the source respond with these batches, and its log start."""
    records = memoryview(bytearray(b"".join(batches)))
    fetched = FetchedPartition(mirrored.source_topic, 0, 0, _END, _END, log_start, records, [], None)
    await process_response(mirrored, fetched, 1 << 20, Frame(Budget(1 << 20), memoryview(bytearray(1))), Turns())
    await encode(mirrored)


def _write(mirrored: Cursor) -> int:
    """Write what may be written, and return the log end of the mirror."""
    if mirrored.core.waits_for_store:
        mirrored.stored(mirrored.core.memory)
    while mirrored.write.may_send:
        at = mirrored.core.next_offset
        mirrored.write.next_batch()
        mirrored.acknowledged(Acknowledgement(mirrored.topic, mirrored.index, 0, at, ""))
    return mirrored.core.log_end


def _read_end(mirrored: Cursor) -> None:
    """Read the end of the mirror's log if the partition waits for that."""
    if mirrored.probe.wanted is not None:
        end = mirrored.core.log_end
        mirrored.probed(ProbeResult(end, end, 0, Producer(0, end - 1) if end else None, None, settled=True))


async def test_tiny_batches_that_are_released_are_written_although_more_follow() -> None:
    """Merged with the newest ones, they ended above the limit again and again."""
    mirrored = cursor(0, merges=True)
    mirrored.limit_writes(4)
    ends = []
    for source_end in range(6, 10):
        await _fetch(mirrored, *(batch(offset, 1) for offset in range(mirrored.core.fetch_offset, source_end)))
        ends.append(_write(mirrored))
        assert mirrored.write.waits_at is not None
        mirrored.limit_writes(mirrored.write.waits_at)
        _read_end(mirrored)
    assert ends == [4, 6, 7, 8]


async def test_a_long_gap_is_released_offset_by_offset() -> None:
    """As one portion, it left nothing that could close a segment for the log cleaner."""
    mirrored = cursor(0)
    mirrored.limit_writes(0)
    await _fetch(mirrored, batch(8))
    ends: list[int] = []
    while mirrored.core.log_end < 8:
        _write(mirrored)
        assert not mirrored.write.may_fill
        assert mirrored.write.waits_at is not None
        mirrored.limit_writes(mirrored.write.waits_at)
        assert mirrored.write.waits_at is None
        mirrored.filled(mirrored.write.next_gap(500)[0].end)
        ends.append(mirrored.core.log_end)
    assert ends == list(range(1, 9))


async def test_a_repeated_marker_has_room_in_the_part_of_a_gap_that_is_not_released() -> None:
    mirrored = cursor(0)
    mirrored.core.fill_by(TransactionFilling(frozenset({9})))
    await _fetch(mirrored, batch(8))
    _write(mirrored)
    mirrored.limit_writes(1)
    mirrored.filled(mirrored.write.next_gap(1)[0].end + 1)
    mirrored.probed(ProbeResult(2, 2, 0, None, None, settled=True, marker_ids=frozenset({9})))
    assert (mirrored.core.failure, mirrored.core.log_end) == (None, 2)


def _with_head() -> Cursor:
    """Return a partition that writes only fillers, up to the log start of its source."""
    core = Partition("orders-0", PRODUCER_ID, first_offset=_FIRST)
    core.write_limit = _FIRST
    core.gaps.bulk_until = _END - 10_000
    return cursor(0, core=core)


async def test_a_hole_behind_the_head_does_not_delay_it() -> None:
    """Both are filled with fillers. As one item, the end of the head waited for its own deletion."""
    mirrored = _with_head()
    await _fetch(mirrored, batch(_FIRST + 50), log_start=_FIRST)
    assert _write(mirrored) == _FIRST
    assert mirrored.write.waits_at == _FIRST + 50


async def test_the_fillers_at_the_end_of_a_response_wait_for_the_key_of_their_record() -> None:
    mirrored = cursor(0)
    mirrored.core.gaps.bulk_until = _END
    await _fetch(mirrored, encoded([Record(0, 0, b"first", b"", ())], last_delta=9))
    assert _write(mirrored) == 1
    await _fetch(mirrored, encoded([Record(10, 0, b"next", b"", ())]))
    assert mirrored.write.may_send
    assert [key for _, key, _ in keys(mirrored.write.queue.pop_batch().batch)] == [b"next"] * 9


async def test_a_gap_that_crosses_the_limit_is_filled_up_to_it() -> None:
    """A hole and the marker behind it are one gap. It waited as a whole, so its fillers came too late to be cleaned."""
    mirrored = cursor(0)
    mirrored.fill_gaps(8, fills_holes=True)
    mirrored.limit_writes(8)
    _read_end(mirrored)
    marker = encoded([Record(8, 0, bytes(4), bytes(6), ())], attributes=0x30)
    await _fetch(mirrored, batch(0), marker, batch(9))
    assert (_write(mirrored), mirrored.core.gaps.fillers_end, mirrored.write.waits_at) == (8, 8, 9)
    mirrored.limit_writes(9)
    _read_end(mirrored)
    await _fetch(mirrored, marker, batch(9))
    assert (_write(mirrored), mirrored.write.may_fill) == (8, True)


async def test_a_head_grows_if_the_source_deletes_more_records() -> None:
    """The topic stayed in the phase SEEDING, because the additional fillers waited for the deletion of the head."""
    mirrored = _with_head()
    await _fetch(mirrored, log_start=_FIRST + 50)
    assert _write(mirrored) == _FIRST + 50
    await _fetch(mirrored, batch(_FIRST + 50), log_start=_FIRST + 50)
    assert _write(mirrored) == _FIRST + 50, "records still wait"


def test_a_tombstone_that_the_source_removes_between_two_fetches_is_sought() -> None:
    """The hole seemed to follow the newest batch of the first fetch, and so to be too new for a lost tombstone."""
    now, retention = 1_000_000, 60_000
    partition = Partition("orders-0", 7)
    partition.probed(ProbeResult(10, 10, 0, Producer(0, 9), None, settled=True))
    partition.lost_tombstones.complete_at = 1
    partition.lost_tombstones.update_settings(now, retention)
    old, tombstone, newest = (
        BatchHeader(offset, offset, 1, 0, 2, 70, -1, -1, -1, 0, timestamp)
        for offset, timestamp in ((10, 1000), (11, 2000), (12, now))
    )
    partition.fetched(response(old, tombstone, newest, now=now))
    partition.stored(partition.memory)
    partition.begin_send(old)
    partition.acknowledged(None, 10, "")
    partition.refetch()
    partition.probed(ProbeResult(11, 11, 0, Producer(0, 10), None, settled=True))
    assert not partition.lost_tombstones.is_sought
    partition.fetched(response(newest, now=now))
    assert partition.lost_tombstones.is_sought


async def test_a_lost_tombstone_takes_a_hole_inside_a_batch_before_a_later_gap() -> None:
    mirrored = cursor(0)
    mirrored.core.lost_tombstones.resume()
    mirrored.core.lost_tombstones.add([b"deleted"], _END)
    await _fetch(mirrored, encoded([Record(offset, 0, b"key", b"", ()) for offset in (0, 2)]), batch(9))
    assert mirrored.core.lost_tombstones.are_written(_write(mirrored))


# The mirror topic's record says up to which offset a process may write. So it does not matter which process had the
# partition when the head was deleted.

_SEEDED = with_fields(
    MIRROR,
    paused=False,
    phase=Phase.SEEDING,
    has_head=True,
    stage=GapStage.FILLING,
    first_offsets={0: _FIRST},
    seed_until={0: _END - 10_000},
)


def _apply(mirror: MirrorTopic, mirrored: Cursor) -> None:
    """Have the process of a partition learn of a change of the mirror topic."""
    runtime: Any = Mock(is_started=True, cursors=lambda _: [mirrored])
    worker = LocalWorker(*([Mock()] * 5))
    worker.view.links[mirror.link] = LINK.model_copy(update={"paused": False})
    worker._runtimes[mirror.link] = runtime
    worker._grants = dict.fromkeys(range(SHARDS), mirrored.write.grant)
    worker._align_mirror(mirror)


@pytest.mark.parametrize(
    ("changes", "write_limit"),
    [
        ({}, _FIRST),
        ({"has_head": False}, _END - 10_000),
        ({"stage": GapStage.FOLLOWING, "has_head": False}, None),
        ({"phase": Phase.ACTIVE, "has_head": False}, None),
    ],
    ids=["head", "no-head", "following", "active"],
)
async def test_a_process_continues_when_the_record_says_so(changes: dict[str, object], write_limit: int | None) -> None:
    mirrored = _with_head()
    _apply(with_fields(_SEEDED, **changes), mirrored)
    assert mirrored.core.write_limit == write_limit


async def test_a_partition_that_waits_for_others_can_be_failed_over() -> None:
    mirrored = cursor(0)
    mirrored.limit_writes(6)
    await _fetch(mirrored, batch(0), batch(3), batch(6))
    assert (_write(mirrored), mirrored.write.waits_at) == (6, 9)
    _apply(_SEEDED.model_copy(update={"phase": Phase.FINISHING}), mirrored)
    mirrored.log_end_seen(6)
    assert mirrored.finishing.is_done
