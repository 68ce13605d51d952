"""A partition that this process gives up, for example because its mirror topic becomes a normal topic."""

import asyncio
from typing import Any
from unittest.mock import Mock

from clusterlink_engine.core.events import ProbeResult, Producer
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.lease import Lease, WriteGrant, now
from clusterlink_engine.replication.roles import Watcher
from clusterlink_engine.replication.write_queue import Waiting
from clusterlink_engine.wire.records.record import tombstones


def _cursor(anything: Any) -> Cursor:
    """Return a partition whose mirror is empty."""
    lease = Lease()
    lease.extend(now(), 3600)
    cursor = Cursor(
        Partition("orders-0", 1),
        topic="orders",
        topic_id="2" * 32,
        index=0,
        source_topic="orders",
        source_topic_id="1" * 32,
        producer_id=1,
        grant=WriteGrant(lease, 1, settled=True),
        watcher=Watcher(failed=anything.failed, memory_changed=anything, overtaken=anything),
        splitter=anything,
    )
    cursor.probed(ProbeResult(0, 0, 0, None, None, settled=True))
    return cursor


async def test_a_partition_that_is_given_up_is_not_probed_while_it_waits_for_responses() -> None:
    """Other clients may write to the topic soon. A probe would report their records as foreign writes."""
    anything: Any = Mock()
    cursor = _cursor(anything)
    cursor.write._in_flight.append(Waiting(tombstones(0, 1, b"key", 0), None))  # The broker has hung.
    draining = asyncio.create_task(cursor.drain(30))
    await asyncio.sleep(0)
    cursor.log_end_seen(5)
    assert cursor.probe.wanted is None
    cursor.lost()
    await draining
    assert cursor.probe.wanted is None
    assert not anything.failed.called


async def test_a_seal_whose_response_was_lost_is_not_written_again() -> None:
    """It takes an offset. A failover would report one missing record too few."""
    cursor = _cursor(Mock())
    cursor.core._late.given_up(5)
    cursor.seal()
    gap, epoch = cursor.write.next_gap(500)
    cursor.lost()
    assert not cursor.sealing.is_done
    cursor.probed(ProbeResult(gap.end, gap.end, 0, Producer(epoch, -1), None, settled=True))
    assert cursor.sealing.is_done
    assert not cursor.write.queue


async def test_without_a_write_in_doubt_the_mirroring_ends_when_the_log_end_is_confirmed() -> None:
    cursor = _cursor(Mock())
    cursor.seal()
    assert not (cursor.write.queue)
    assert not (cursor.sealing.is_done)
    cursor.log_end_seen(0)
    assert (cursor.sealing.is_done, cursor.sealing.has_seal) == (True, False)


async def test_a_foreign_write_just_before_the_end_is_noticed() -> None:
    cursor = _cursor(Mock())
    cursor.seal()
    cursor.log_end_seen(1)
    assert not cursor.sealing.is_done
    assert cursor.probe.wanted is not None


async def test_the_next_owner_inherits_a_write_in_doubt() -> None:
    cursor = _cursor(Mock())
    cursor.core._late.given_up(5)
    await cursor.drain(1)
    assert not cursor.write.grant.is_drained
