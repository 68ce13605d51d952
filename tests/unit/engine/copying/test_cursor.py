"""A partition that this process gives up, for example because its mirror topic becomes a normal topic."""

import asyncio
from typing import Any
from unittest.mock import Mock

from clusterlink_engine.core.events import ProbeResult, Producer
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.lease import Lease, WriteGrant, now
from clusterlink_engine.replication.roles import Watcher
from clusterlink_engine.replication.status import status_of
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


async def test_after_a_write_in_doubt_the_mirroring_ends_only_with_a_settled_probe() -> None:
    cursor = _cursor(Mock())
    cursor.core.begin_send(tombstones(0, 5, b"key", 0).header)
    cursor.finish()
    assert status_of(cursor).awaits_responses
    cursor.lost()
    cursor.probed(ProbeResult(0, 0, 0, None, None, settled=False))
    cursor.log_end_seen(0)
    assert not cursor.finishing.is_done
    cursor.probed(ProbeResult(5, 5, 0, Producer(0, 4), None, settled=True))
    cursor.log_end_seen(5)
    assert (cursor.finishing.is_done, cursor.core.log_end) == (True, 5)
    assert not cursor.write.queue


async def test_without_a_write_in_doubt_the_mirroring_ends_when_the_log_end_is_confirmed() -> None:
    cursor = _cursor(Mock())
    cursor.finish()
    assert not (cursor.write.queue)
    assert not (cursor.finishing.is_done)
    cursor.log_end_seen(0)
    assert cursor.finishing.is_done


async def test_a_foreign_write_just_before_the_end_is_noticed() -> None:
    cursor = _cursor(Mock())
    cursor.finish()
    cursor.log_end_seen(1)
    assert not cursor.finishing.is_done
    assert cursor.probe.wanted is not None


async def test_the_next_owner_inherits_a_write_in_doubt() -> None:
    cursor = _cursor(Mock())
    cursor.core.begin_send(tombstones(0, 5, b"key", 0).header)
    cursor.lost()
    await cursor.drain(1)
    assert not cursor.write.grant.is_drained
