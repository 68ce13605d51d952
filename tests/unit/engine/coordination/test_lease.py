"""A lease ends on whichever clock is first to know that its time is over, and holds nothing while it is in doubt."""

import asyncio
import time
from typing import Any

import pytest

from clusterlink_engine.coordination.group import Member, choose_leader
from clusterlink_engine.replication import lease as grant
from clusterlink_engine.replication.lease import Lease, Moment, WriteGrant


@pytest.mark.parametrize(
    ("later", "holds"),
    [
        (Moment(8.9, 8.9), True),
        (Moment(9.1, 9.1), False),
        (Moment(9.1, 0.1), False),  # the time of day was set back
        (Moment(0.1, 9.1), False),  # the machine was stopped from outside, and only the time of day was set right
        (Moment(0.1, -3600.0), True),
    ],
)
def test_a_lease_ends_with_the_first_clock(monkeypatch: pytest.MonkeyPatch, later: Moment, holds: bool) -> None:
    start, lease = Moment(500.0, 1_800_000_000.0), Lease()
    lease.extend(start, 9.0)
    monkeypatch.setattr(time, "clock_gettime", lambda _: start.running + later.running)
    monkeypatch.setattr(time, "time", lambda: start.wall + later.wall)
    assert lease.is_valid() is holds


def test_a_lease_follows_a_clock_that_was_set_back() -> None:
    lease, moment = Lease(), grant.now()
    lease.extend(moment._replace(wall=moment.wall + 3600), 9.0)
    lease.extend(moment, 9.0)
    assert lease.is_valid()
    lease.end()
    assert not lease.is_valid()


async def test_a_doubt_ends_only_with_a_later_heartbeat() -> None:
    lease, before = Lease(), grant.now()
    lease.extend(before, 9.0)
    assert await lease.confirmed()
    news = [True]
    lease.has_news = lambda: bool(news and news.pop())
    waiting = asyncio.create_task(lease.confirmed())
    await lease.doubted.wait()
    lease.extend(before, 9.0)  # This heartbeat may have got its response before another process took over.
    await asyncio.sleep(0)
    assert lease.is_in_doubt
    assert not waiting.done()
    lease.confirm(grant.now())
    assert await waiting


async def test_a_doubt_ends_with_the_lease() -> None:
    """Nothing waits for a coordinator that does not respond for longer than the lease, or that refuses the process."""
    lease = Lease()
    lease.extend(grant.now(), 0.15)
    lease.doubt()
    assert not await lease.confirmed()
    lease.extend(grant.now(), 9.0)
    lease.doubt()
    waiting = asyncio.create_task(lease.confirmed())
    await asyncio.sleep(0)
    lease.end()
    assert not await waiting


def test_a_generation_is_outranked_only_by_a_higher_one() -> None:
    own = WriteGrant(Lease(), 7, settled=True)
    own.saw(-1)  # the partition has no marker
    own.saw(7)
    assert own.outranked_by == 0
    own.saw(9)
    own.saw(8)
    assert own.outranked_by == 9
    own.generation = 10
    assert own.outranked_by == 0


def test_a_member_ignores_the_fields_of_a_later_version() -> None:
    member = Member("host", 1, "unix:/socket", "host:7173", leads=True, session_seconds=6.0)
    assert Member.from_json({**member._asdict(), "of a later version": 1}) == member


@pytest.mark.parametrize(
    ("members", "leader"),
    [
        ({"a": {}, "b": {"leads": True}, "c": {"works": True, "remote": "c:7173"}}, "b"),
        ({"a": {}, "b": {"works": True}}, "b"),  # a has another version, and would take the work from b
        ({"a": {"works": True}, "b": {"remote": "b:7173"}}, "b"),  # other machines cannot reach a
        ({"b": {}, "a": {}}, "a"),
    ],
)
def test_the_leader_is_a_process_that_the_others_can_follow(members: dict[str, dict[str, Any]], leader: str) -> None:
    assert choose_leader({name: Member(name, 1, "", **about) for name, about in members.items()}) == leader
