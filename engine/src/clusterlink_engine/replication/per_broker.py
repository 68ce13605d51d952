"""Loops for one broker each, such as sources, sinks, marker writers and probers."""

import asyncio
from collections.abc import Callable, Collection, Coroutine, Iterator
from typing import Any, Generic, Protocol, TypeVar

from clusterlink_engine.base.aio import Tasks


class _Runnable(Protocol):
    def run(self) -> Coroutine[Any, Any, None]: ...


Loop = TypeVar("Loop", bound=_Runnable)


class PerBroker(Generic[Loop]):
    """All loops of one type, each with its task.

    A loop starts when it is first needed, and ends when its broker is no longer in the cluster's metadata.
    A hostile cluster could report new brokers forever. So loops that never end would fill the memory.
    """

    def __init__(self, tasks: Tasks, kind: str) -> None:
        """Start without loops.

        Args:
            tasks: Owner of the loops' tasks.
            kind: Description of the loops, for the names of their tasks.
        """
        self._tasks = tasks
        self._kind = kind
        self._running: dict[int, tuple[Loop, asyncio.Task[None]]] = {}

    def __iter__(self) -> Iterator[Loop]:
        """Return all loops."""
        return iter([loop for loop, _ in self._running.values()])

    def get(self, node: int, make: Callable[[], Loop]) -> Loop:
        """Return the loop of a broker. If it does not exist, create it with `make` and start it."""
        if node not in self._running:
            loop = make()
            self._running[node] = loop, self._tasks.start(f"{self._kind} {node}", loop.run())
        return self._running[node][0]

    def end_others(self, nodes: Collection[int]) -> list[Loop]:
        """End the loops of all other brokers, and return them. They must not have cursors any more."""
        gone = [node for node in self._running if node not in nodes]
        ended = []
        for node in gone:
            loop, task = self._running.pop(node)
            task.cancel()
            ended.append(loop)
        return ended
