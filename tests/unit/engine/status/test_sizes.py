"""Sizes of mirror topics: unknown unless they are complete, and never a long wait for the caller."""

import asyncio
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from clusterlink_engine.lifecycle.status import sizes

_RESPONDS, _REFUSES, _HANGS, _NO_LEADER = 1, 2, 3, -1


def _cluster(monkeypatch: pytest.MonkeyPatch, **leaders: list[int]) -> Any:
    """Return a cluster with these topics, whose partitions have 10 bytes each."""

    async def partition_sizes(cluster, node, keys):
        cluster.asked.append(node)
        if node == _HANGS:
            await asyncio.Event().wait()
        return None if node == _REFUSES else dict.fromkeys(keys, 10)

    monkeypatch.setattr(sizes, "partition_sizes", partition_sizes)
    topics = {
        name: SimpleNamespace(partitions={index: SimpleNamespace(leader=node) for index, node in enumerate(nodes)})
        for name, nodes in leaders.items()
    }
    return SimpleNamespace(topics=AsyncMock(return_value=topics), asked=[])


async def test_a_part_of_a_topic_is_not_its_size(monkeypatch: pytest.MonkeyPatch) -> None:
    leaders = {f"with {node}": [_RESPONDS, node] for node in (_RESPONDS, _REFUSES, _HANGS, _NO_LEADER)}
    cluster = _cluster(monkeypatch, missing=[], **leaders)
    assert await sizes.read_sizes(cluster, [*leaders, "missing"], 0.2) == {f"with {_RESPONDS}": 20}
    assert sorted(cluster.asked) == [_RESPONDS, _REFUSES, _HANGS]


@pytest.mark.parametrize(("node", "expected"), [(_RESPONDS, {"orders": 10}), (_HANGS, {})])
async def test_callers_share_a_reading_and_do_not_wait_for_a_broker_that_hangs(
    monkeypatch: pytest.MonkeyPatch, node: int, expected: dict[str, int]
) -> None:
    monkeypatch.setattr(sizes, "_READ_SECONDS", 3600)
    cluster = _cluster(monkeypatch, orders=[node])
    view: Any = SimpleNamespace(mirrors={"orders": None})
    found = sizes.Sizes(view, cluster)
    task = asyncio.create_task(found.run())
    try:
        assert [await found.look(), await found.look()] == [expected, expected]
        assert cluster.asked == [node]
    finally:
        task.cancel()
