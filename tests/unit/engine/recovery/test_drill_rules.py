"""Rules of a drill: when it may begin, its mark, and the offsets that groups get back."""

import asyncio
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from clusterlink_engine.admin.group_offsets import NO_OFFSET, Committed
from clusterlink_engine.base.errors import FailedPreconditionError
from clusterlink_engine.lifecycle.steps.drill_offsets import before_failover, own_groups
from clusterlink_engine.model import drills
from clusterlink_engine.model.common_end import Common
from clusterlink_engine.model.continuation import Continuation, LogPair
from clusterlink_engine.model.links import Link, RemoteCluster
from clusterlink_engine.model.synced import SyncedGroup
from clusterlink_engine.model.topic_settings import (
    COMMON,
    FORCED,
    desired_settings,
    drill_mark,
    has_drill_mark,
    is_chained,
    is_mirror,
)
from clusterlink_engine.model.treatment import Treatment
from clusterlink_engine.replication import drill_gate
from clusterlink_engine.sync.group_offsets import with_restored
from tests.support.stored import mirror_topic

_LINK = Link(name="l", link_id="1", producer_id=1, remote=RemoteCluster(bootstrap_servers=("b:1",)))
_NORMAL = {"message.timestamp.type": "CreateTime", "compression.type": "producer", "cleanup.policy": "delete"}
_MARK = drill_mark(FORCED)


@pytest.mark.parametrize(
    ("fields", "facts", "advice"),
    [
        ({"paused": True}, {}, "mirror resume t"),
        ({}, {"has_failed": True}, "has failed"),
        ({"phase": "SEEDING"}, {}, "not complete"),
        ({"restoring": True}, {}, "not complete"),
        ({}, {"is_current": False}, "not caught up"),
    ],
)
def test_a_drill_needs_a_mirror_that_is_being_copied(fields, facts, advice):
    working = {"has_failed": False, "is_current": True}
    drills.check_copying(mirror_topic(phase="ACTIVE"), _LINK, **working)
    with pytest.raises(FailedPreconditionError, match=advice):
        drills.check_copying(mirror_topic(**{"phase": "ACTIVE", **fields}), _LINK, **working | facts)


@pytest.mark.parametrize("known", [FORCED, COMMON | {"message.timestamp.difference.max.ms"}], ids=["new", "old"])
def test_the_mark_of_a_drill_is_not_that_of_a_mirror_and_is_never_copied(known):
    drilled = _NORMAL | drill_mark(known)
    assert has_drill_mark(drilled)
    assert not is_mirror(drilled)
    assert not has_drill_mark(FORCED)
    desired = [desired_settings(source, include=(), overrides={}) for source in (_NORMAL, drilled, _NORMAL | FORCED)]
    assert not has_drill_mark(desired[1])
    assert list(map(is_chained, desired)) == [False, True, True]


def test_groups_return_to_their_offsets_from_before_the_drill():
    mirror = mirror_topic(phase="STOPPED")
    copied = SyncedGroup(name="t/billing", topic_id=mirror.topic_id)
    for offset in (5, 9, 5):  # The group was reset at the source.
        copied = with_restored(mirror, copied, "billing", {0: Committed(offset, ""), 1: Committed(7, "text")})
    records = {copied.name: copied}
    at_start = {"billing": {0: Committed(5, ""), 1: Committed(7, "text")}, "reader": {0: Committed(3, "")}}
    assert own_groups(mirror, records, at_start) == ("reader",)

    at_end = {
        "billing": {0: Committed(20, ""), 1: Committed(7, "text"), 2: Committed(20, "")},
        "reader": {0: Committed(20, "")},
        "testers": {0: Committed(20, "")},
    }
    billing = {0: Committed(5, ""), 1: Committed(7, "text"), 2: NO_OFFSET}
    drilled = mirror_topic(phase="STOPPED", groups_before_drill=("reader",))
    assert before_failover(drilled, records, at_end) == {"billing": billing, "testers": {0: NO_OFFSET}}
    assert before_failover(mirror, records, at_end) == {"billing": billing}


@pytest.mark.parametrize(
    ("common", "is_compacted", "tail"),
    [
        (Common(100, 99, differs=False), False, 0),
        (Common(90, 89, differs=True), False, 10),
        (Common(100, 95, differs=False), True, 4),
        (Common.assumed(100), False, 100),
    ],
)
def test_only_equal_records_show_that_a_new_source_continues_the_log(common, is_compacted, tail):
    pair = LogPair(start=0, end=100, source_start=0, source_end=200, expected=100, common=common)
    found = Continuation({0: pair}, is_compacted=is_compacted).with_new_source()
    assert (found.tail, Treatment.exact(found).continues) == (tail, not tail)


async def test_records_of_another_producer_wait_for_a_look_at_the_source(monkeypatch):
    marks, looks = dict(FORCED), []

    async def marks_of(*_):
        return marks

    def response(producer, offset, log_start=0):
        header = SimpleNamespace(attributes=0, producer_id=producer, last_offset=offset)
        return Mock(records=[SimpleNamespace(header=header)], log_start_offset=log_start, high_watermark=offset + 1)

    async def is_admitted(fetched):
        gate.admits(fetched)
        await asyncio.gather(*looks)
        return gate.admits(fetched)

    monkeypatch.setattr(drill_gate, "marks_of", marks_of)
    monkeypatch.setattr(drill_gate.batch, "split", list)
    tasks = Mock(start=lambda _, look: looks.append(asyncio.ensure_future(look)))
    gate = drill_gate.DrillGate(Mock(), Mock(), tasks, Mock())
    assert await is_admitted(response(7, 10))
    marks = _NORMAL | _MARK
    assert gate.admits(response(7, 11))
    assert len(looks) == 1
    for of_test in (response(8, 12), response(-1, 12), response(7, 12, log_start=5)):
        assert not await is_admitted(of_test)
    await asyncio.gather(*looks)
    marks = _NORMAL
    assert await is_admitted(response(8, 12))
