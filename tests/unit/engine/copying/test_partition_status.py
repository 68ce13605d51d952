"""A glance at partitions says of them what their statuses say, however they are asked."""

import time
from itertools import product
from types import SimpleNamespace
from typing import Any

import pytest

from clusterlink_engine.core.events import ProbeResult
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.lag import Contact
from clusterlink_engine.replication.lease import Lease, WriteGrant
from clusterlink_engine.replication.roles import Watcher
from clusterlink_engine.replication.status import (
    NOTHING,
    Blocker,
    Glance,
    copy_status_at,
    copy_status_over,
    glance_at,
    glance_over,
    status_of,
)
from clusterlink_engine.replication.throttle import Quota
from tests.support.statuses import STATUS

_SOMEWHERE: Any = SimpleNamespace(quota=Quota())


def cursor(*, has_source: bool = True, was_sought: bool = True, error: int = 0, seeding: bool = False) -> Cursor:
    made = Cursor(
        Partition("orders-0", 1, first_offset=10 if seeding else 0),
        topic="orders",
        topic_id="2" * 32,
        index=0,
        source_topic="orders",
        source_topic_id="1" * 32,
        producer_id=1,
        grant=WriteGrant(Lease(), 1, settled=True),
        watcher=Watcher(failed=_SOMEWHERE, memory_changed=_SOMEWHERE, overtaken=_SOMEWHERE),
        splitter=_SOMEWHERE,
    )
    made.core.probed(ProbeResult(0, 0, 0, None, None, settled=True))
    made.fetch.source = _SOMEWHERE if has_source else None
    made.lookup.at_source = was_sought
    made.fetch.retry.error = error
    return made


@pytest.mark.parametrize(
    ("made", "glance"),
    [
        (cursor(), NOTHING),
        (cursor(has_source=False, was_sought=False), NOTHING),  # not read yet
        (cursor(has_source=False), Glance(is_readable=False, is_seeding=False)),
        (cursor(error=6), Glance(is_readable=False, is_seeding=False)),
        (cursor(seeding=True), Glance(is_readable=True, is_seeding=True)),
    ],
)
def test_one_partition_decides(made: Cursor, glance: Glance) -> None:
    others = [cursor(), cursor()]
    assert glance_at([*others, made]) == glance_at([made, *others]) == glance
    assert glance_over([]) == glance_at([]) == NOTHING


def test_both_ways_say_the_same() -> None:
    kinds = [
        cursor(has_source=has_source, was_sought=was_sought, error=error, seeding=seeding)
        for has_source, was_sought, error, seeding in product((False, True), (False, True), (0, 6), (False, True))
    ]
    for first, second in product(kinds, kinds):
        together = glance_at([first, second])
        assert together == glance_over([status_of(first), status_of(second)])
        assert together == glance_at([first]).beside(glance_at([second]))


_RUNNING = STATUS._replace(waits_for_transaction=False, has_sink=True, write_error=0)


@pytest.mark.parametrize(
    ("changes", "blocker"),
    [
        ({}, None),
        ({"waits_for_transaction": True}, Blocker.OPEN_TRANSACTION),
        ({"write_error": 10, "waits_for_transaction": True}, Blocker.WRITE_REFUSED),
        ({"waits_for_state": True}, Blocker.STATE_NOT_WRITABLE),
        ({"has_sink": False}, Blocker.NO_MIRROR_LEADER),
        ({"fetch_error": 6}, Blocker.FETCH_REFUSED),
        ({"has_source": False, "fetch_error": 6}, Blocker.NO_SOURCE_LEADER),
        ({"has_source": False, "log_state": "FAILED"}, None),
        ({"has_source": False, "is_finished": True}, None),
    ],
)
def test_a_partition_that_cannot_continue_has_one_reason(changes: dict[str, Any], blocker: Blocker | None) -> None:
    """A failed one never continues, and one that was failed over has ended."""
    assert _RUNNING._replace(**changes).blocked_by is blocker


def _copying(*, log_end: int, source_end: int, heard_at: int, is_followed: bool = True) -> Cursor:
    made = cursor()
    made.core.probed(ProbeResult(0, log_end, log_end, None, None, settled=True))
    made.core.log_end, made.core.source_high_watermark = log_end, source_end
    contact = Contact()
    contact.asked_at = heard_at
    made.fetch.lag.follow(contact)
    if heard_at:
        made.fetch.lag.seen(heard_at, source_end)
    if not is_followed:
        made.fetch.lag.unfollow()
    made.write.written.records = log_end
    return made


def test_sums_are_the_same_for_cursors_and_for_their_statuses() -> None:
    now = time.time_ns() // 1_000_000
    cursors = [
        _copying(log_end=5, source_end=9, heard_at=now - 62_000),
        _copying(log_end=9, source_end=9, heard_at=now - 100, is_followed=False),
        _copying(log_end=7, source_end=9, heard_at=now - 100),
        _copying(log_end=7, source_end=-1, heard_at=0),
    ]
    for some in (cursors, cursors[:1], cursors[1:2], cursors[1:3], []):
        assert copy_status_at(some, now) == copy_status_over([status_of(each) for each in some], now)
    found = copy_status_at(cursors, now)
    assert (found.lag.records, found.lag.partitions, found.lag.unknown_partitions) == (6, 2, 1)
    assert (found.lag.heard_at, found.lag.milliseconds) == (now - 62_000, 62_000)
    assert (found.known_partitions, found.records_written) == (3, 28)
    assert found.heard is not None
    assert found.heard.oldest == 0
    assert copy_status_at(cursors[1:2], now).heard is None
    assert copy_status_at(cursors[1:2], now).lag[:5] == (0, 0, 0, now - 100, 0)


def test_a_source_that_denies_a_partition_has_responded() -> None:
    """Otherwise a deleted source topic would look like a source that is down, with the advice to fail over."""
    now = time.time_ns() // 1_000_000
    made = _copying(log_end=5, source_end=5, heard_at=now - 62_000)
    assert copy_status_at([made], now).heard is not None
    made.lookup.is_denied = True
    assert copy_status_at([made], now).heard is None
    assert made.source_heard_at == 0
