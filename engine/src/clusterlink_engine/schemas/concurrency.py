"""Work on many items at the pace that one registry allows."""

import asyncio
from collections.abc import Awaitable, Callable, Collection
from typing import TypeVar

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

    workers = [asyncio.create_task(take_turns()) for _ in range(min(len(items), MAX_CONNECTIONS))]
    try:
        await asyncio.gather(*workers)
    finally:
        for worker in workers:
            worker.cancel()
        await asyncio.gather(*workers, return_exceptions=True)
    return results
