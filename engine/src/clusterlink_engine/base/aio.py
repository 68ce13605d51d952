"""Long-lived asyncio tasks that cannot fail unnoticed, and sharing of the event loop."""

import asyncio
import logging
import time
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from contextvars import copy_context
from typing import Any, Self, TypeVar
from weakref import WeakValueDictionary

from clusterlink_engine.base.retries import WORK, Work

log = logging.getLogger(__name__)

# Length of a turn in seconds. After it, long work lets other tasks use the event loop.
_TURN_SECONDS = 0.01

Result = TypeVar("Result")
Other = TypeVar("Other")

FatalHandler = Callable[[BaseException], None]


def now_ms() -> int:
    """Return the time in milliseconds since 1970. Unlike the clock of the event loop, it is the same in all processes."""
    return time.time_ns() // 1_000_000


async def wait_for(event: asyncio.Event, seconds: float | None) -> bool:
    """Wait until an event is set, and return whether it was set in time. Without `seconds` there is no limit."""
    try:
        async with asyncio.timeout(seconds):
            return await event.wait()
    except TimeoutError:
        return False


async def run_all(coroutines: Iterable[Coroutine[Any, Any, None]]) -> None:
    """Run coroutines concurrently until all have returned. If one fails or is cancelled, cancel the others, too."""
    tasks = [asyncio.create_task(coroutine) for coroutine in coroutines]
    try:
        await asyncio.gather(*tasks)  # A task group would not notice a cancelled task.
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def all_of(awaitables: Iterable[Awaitable[Result]]) -> list[Result]:
    """Run work concurrently and return its results. If a part fails, the others finish before its error is raised."""
    futures = [asyncio.ensure_future(awaitable) for awaitable in awaitables]
    await asyncio.gather(*futures, return_exceptions=True)
    return [future.result() for future in futures]  # The list of `gather` would hide which errors are results.


class Tasks:
    """Tasks of one owner, in one event loop.

    If a task fails, its name and error are logged and `on_fatal` is called. The engine then stops, or
    starts the owner again, because the behaviour without the task is undefined.
    """

    def __init__(self, on_fatal: FatalHandler, link: str = "") -> None:
        """Start without tasks. `link` is the link for which all of them work, if there is one."""
        self._link = link
        self._on_fatal = on_fatal
        self._tasks: set[asyncio.Task[None]] = set()

    def start(self, name: str, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start a task. The coroutine may return, but must not raise. Users see the name if it keeps failing."""
        context = copy_context()
        context.run(WORK.set, Work(name, self._link))
        task = asyncio.get_running_loop().create_task(coroutine, name=name, context=context)
        self._tasks.add(task)
        task.add_done_callback(self._done)
        return task

    async def cancel(self) -> None:
        """Cancel all tasks and wait until they have ended."""
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _done(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            error = task.exception()
        elif task.cancelling():
            return
        else:
            error = RuntimeError(f"the task {task.get_name()} ended because something that it waited for was cancelled")
        if error is not None:
            log.error("task %s failed", task.get_name(), exc_info=error)
            self._on_fatal(error)


class Turns:
    """Shares the event loop with other tasks during long work, whose length a remote cluster determines.

    Tasks that use the same object share one turn per iteration of the event loop. So adding such tasks does not
    delay the rest of the process any further. The task that has waited longest begins the next turn.
    """

    def __init__(self) -> None:
        self._ends: float | None = None  # End of the current turn, on the loop's clock.
        self._waiting: deque[object] = deque()

    async def share(self) -> None:
        """Let other tasks run if the time of this turn is used up. Call this before each item."""
        loop = asyncio.get_running_loop()
        if not self._may_work(loop, is_first=not self._waiting):
            ticket = object()
            self._waiting.append(ticket)
            try:
                while not self._may_work(loop, is_first=self._waiting[0] is ticket):  # noqa: ASYNC110 - one iteration each
                    await asyncio.sleep(0)
            finally:
                self._waiting.remove(ticket)
        if self._ends is None:
            self._ends = loop.time() + _TURN_SECONDS
            loop.call_soon(self._end_turn)

    def _may_work(self, loop: asyncio.AbstractEventLoop, *, is_first: bool) -> bool:
        return is_first if self._ends is None else loop.time() <= self._ends

    def _end_turn(self) -> None:
        self._ends = None


class CallerTurns:
    """Long work for callers, for one call at a time: `async with turns: ...`, with `await turns.share()` for each item.

    The event loop rests as long as it has worked. So half of its time remains for mirroring, however many
    callers there are. Nothing else may be awaited meanwhile, because all other calls wait.

    The callers take turns, and the calls of one caller wait for each other. Otherwise an operator would wait for all
    calls that another caller has sent before.
    """

    def __init__(self, caller: Callable[[], str] = lambda: "") -> None:
        """Set the function that returns the name of the present caller."""
        self._caller = caller
        self._queues: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._queue = asyncio.Lock()  # Of the caller that has its turn.
        self._lock = asyncio.Lock()
        self._began = self._rests_until = 0.0

    async def __aenter__(self) -> Self:
        """Wait for the end of all earlier calls of the same caller, and then for one call of each other caller."""
        queue = self._queues.setdefault(self._caller(), asyncio.Lock())
        await queue.acquire()
        try:
            await self._lock.acquire()
            try:
                await self._rest()
            except asyncio.CancelledError:
                self._lock.release()
                raise
        except asyncio.CancelledError:
            queue.release()
            raise
        self._queue = queue
        return self

    async def __aexit__(self, *_: object) -> None:
        """Let the next call work."""
        self._end_turn()
        self._lock.release()
        self._queue.release()

    async def share(self) -> None:
        """Rest if this call has worked for a while. Call this once for each item."""
        if asyncio.get_running_loop().time() - self._began > _TURN_SECONDS:
            self._end_turn()
            await self._rest()

    def _end_turn(self) -> None:
        now = asyncio.get_running_loop().time()
        self._rests_until = now + (now - self._began)

    async def _rest(self) -> None:
        loop = asyncio.get_running_loop()
        await asyncio.sleep(max(self._rests_until - loop.time(), 0))
        self._began = loop.time()


async def both(this: Coroutine[Any, Any, Result], other: Coroutine[Any, Any, Other]) -> tuple[Result, Other]:
    """Run two coroutines concurrently. If one fails, cancel the other, so that it has no later effect."""
    first, second = asyncio.create_task(this), asyncio.create_task(other)
    try:
        await asyncio.gather(first, second)
    finally:
        first.cancel()
        second.cancel()
    return first.result(), second.result()
