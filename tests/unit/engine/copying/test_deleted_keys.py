"""When the search for deleted keys ends, and what a source may say meanwhile."""

import asyncio
from typing import Any, cast

import pytest

from clusterlink_engine.core.lost_tombstones import LostTombstones
from clusterlink_engine.replication import deleted_keys
from clusterlink_engine.replication.deleted_keys import DeletedKeys
from tests.support.waiting import MAX_WAIT, until

NOW = 100 * 24 * 3_600_000


class _Core:
    name = "orders-0"

    def __init__(self) -> None:
        self.lost_tombstones = LostTombstones()
        self.log_end = 10


class _Cursor:
    """As much of a cursor as the search needs."""

    is_ending = False
    topic = source_topic = "orders"

    def __init__(self) -> None:
        self.core = _Core()

    def plan_again(self) -> None:
        """Do nothing: there are no pieces."""


def _search(monkeypatch: pytest.MonkeyPatch, settings: dict[str, str]) -> DeletedKeys:
    async def describe(*_: object) -> dict[str, dict[str, str]]:
        return {"orders": settings}

    monkeypatch.setattr(deleted_keys, "topic_settings", describe)
    return DeletedKeys(cast("Any", None), cast("Any", None), cast("Any", None), asyncio.Lock())


def test_the_warning_stays_until_remembered_tombstones_are_written(monkeypatch: pytest.MonkeyPatch) -> None:
    """Only this owner of the partition knows them: the next one must search again if it takes over before."""

    async def run() -> None:
        search, cursor, warnings = _search(monkeypatch, {"cleanup.policy": "compact"}), _Cursor(), list[str]()
        lost = cursor.core.lost_tombstones

        async def found(*_: object) -> tuple[int, int]:
            lost.expect({500: b"key"})
            lost.searched(deleted_keys._now(), 1000, is_complete=True)
            return 1000, 0

        monkeypatch.setattr(search, "_search", found)
        lost.resume()
        task = asyncio.create_task(search.search(cast("Any", cursor), warnings.append))
        await asyncio.sleep(0.1)
        lost.resume()  # the settings were read too long ago, and the next hole waits until they are read again
        await asyncio.sleep(0.2)
        assert not lost.is_sought
        assert warnings
        assert warnings[-1]
        assert lost.proven_at == 0
        cursor.core.log_end = 1000
        async with asyncio.timeout(MAX_WAIT):
            await task
        assert warnings[-1] == ""
        assert lost.proven_at == lost.complete_at > 0

    asyncio.run(run())


async def test_a_retention_that_may_not_be_read_is_assumed_with_a_warning(monkeypatch: pytest.MonkeyPatch) -> None:
    """With the permission the engine reads it, and finds that no deleted key can be missing."""
    settings: dict[str, dict[str, str]] = {}

    async def describe(*_: object) -> dict[str, dict[str, str]]:
        return settings

    search, cursor, warnings = _search(monkeypatch, {}), _Cursor(), list[str]()
    monkeypatch.setattr(deleted_keys, "topic_settings", describe)
    monkeypatch.setattr(deleted_keys, "_AGAIN_SECONDS", 0.01)
    cursor.core.lost_tombstones.complete_at = deleted_keys._now()
    cursor.core.lost_tombstones.resume()
    task = asyncio.create_task(search.search(cast("Any", cursor), warnings.append))
    await until(lambda: len(warnings) > 1, "the setting to be read again")
    assert "Grant DESCRIBE_CONFIGS" in warnings[-1]
    settings["orders"] = {"cleanup.policy": "compact", "delete.retention.ms": "3600000"}
    async with asyncio.timeout(MAX_WAIT):
        await task
    assert warnings[-1] == ""
    assert not cursor.core.lost_tombstones.is_sought


@pytest.mark.parametrize("value", ["soon", "", "-1", "9" * 5000, "²"])
def test_a_source_with_an_impossible_setting_does_not_stop_the_engine(
    monkeypatch: pytest.MonkeyPatch, value: str
) -> None:
    search = _search(monkeypatch, {"cleanup.policy": "compact", "delete.retention.ms": value})
    assert asyncio.run(search._retention(cast("Any", _Cursor()))) == 0
