"""Attempts to reach the addresses of a cluster."""

import asyncio
from types import SimpleNamespace
from typing import Any

from clusterlink_engine.admin.connectivity import reach_all
from clusterlink_engine.base.errors import ClusterUnavailableError, Side

DOWN = ClusterUnavailableError("It is down.", side=Side.REMOTE)


async def _reach(host: str, _: int) -> None:
    if host == "down":
        raise DOWN
    await asyncio.sleep(60 if host == "silent" else 0.01)


CLUSTER: Any = SimpleNamespace(reach=_reach)


async def test_each_address_has_its_result_in_the_given_order() -> None:
    errors = await reach_all(CLUSTER, [("up", 1), ("down", 1), ("up", 1)])
    assert list(errors.items()) == [(("up", 1), None), (("down", 1), DOWN)]


async def test_one_broker_that_works_ends_the_wait_for_the_others() -> None:
    async with asyncio.timeout(10):
        assert await reach_all(CLUSTER, [("silent", 1), ("down", 1), ("up", 1)], until_first=True) == {("up", 1): None}
    assert await reach_all(CLUSTER, [("down", 1), ("down", 2)], until_first=True) == {
        ("down", 1): DOWN,
        ("down", 2): DOWN,
    }
