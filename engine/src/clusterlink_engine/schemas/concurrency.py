"""Work on many items at the pace that one registry allows."""

from collections.abc import Awaitable, Callable, Collection
from typing import TypeVar

from clusterlink_engine.base.aio import run_all
from clusterlink_engine.schemas.http import MAX_CONNECTIONS

Item = TypeVar("Item")
Result = TypeVar("Result")


async def for_each(items: Collection[Item], work: Callable[[Item], Awaitable[Result]]) -> list[Result]:
    """Return the results in any order. The first error ends the rest, which would each wait for their own timeout."""
    waiting = iter(items)
    results: list[Result] = []

    async def take_turns() -> None:
        for item in waiting:
            results.append(await work(item))  # noqa: PERF401 - other tasks append too

    await run_all(take_turns() for _ in range(min(len(items), MAX_CONNECTIONS)))
    return results
