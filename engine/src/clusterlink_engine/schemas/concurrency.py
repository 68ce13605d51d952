"""Work on many items at the pace that one registry allows."""

from collections.abc import Awaitable, Callable, Collection
from typing import TypeVar

from clusterlink_engine.base.aio import all_of, run_all
from clusterlink_engine.security.http import MAX_CONNECTIONS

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


async def write_each(items: Collection[Item], write: Callable[[Item], Awaitable[object]]) -> None:
    """Write items. After an error no write begins, but those in flight finish, so that no later write overtakes them."""
    waiting = list(items)[::-1]

    async def take_turns() -> None:
        try:
            while waiting:
                await write(waiting.pop())
        finally:
            waiting.clear()

    await all_of(take_turns() for _ in range(min(len(items), MAX_CONNECTIONS)))
