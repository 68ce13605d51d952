"""Round of a step that judges many mirror topics at once. Each check delays some of them."""

import asyncio
from collections.abc import Callable, Collection, Coroutine, Iterable, Mapping, Sequence
from typing import Any, TypeVar

from clusterlink_engine.base.errors import ClusterlinkError
from clusterlink_engine.model.mirrors import MirrorTopic

Result = TypeVar("Result")

# Time without any response after which a round goes on without the topics whose brokers have not responded.
_STRAGGLER_SECONDS = 2.0


class Round:
    """Mirror topics that have passed all checks so far, and what the others wait for.

    Attributes:
        waits: Sentence or error for each mirror topic that is delayed. The first reason counts.
    """

    def __init__(self, mirrors: Sequence[MirrorTopic]) -> None:
        self.waits: dict[str, str | ClusterlinkError] = {}
        self._mirrors = mirrors

    @property
    def ready(self) -> list[MirrorTopic]:
        """Mirror topics that are not delayed."""
        return [mirror for mirror in self._mirrors if mirror.name not in self.waits]

    def delay(self, reasons: Mapping[str, str | ClusterlinkError | None]) -> None:
        """Delay the mirror topics that have a reason, and their joint stops."""
        self.waits = {**{name: reason for name, reason in reasons.items() if reason}, **self.waits}
        slowest = {mirror.joint_stop: mirror.name for mirror in reversed(self._mirrors) if reasons.get(mirror.name)}
        for mirror in self.ready:
            if mirror.joint_stop is not None and (name := slowest.get(mirror.joint_stop)):
                self.waits[mirror.name] = f'it stops together with "{name}": {self.waits[name]}'

    def delay_if(
        self, reason_of: Callable[[MirrorTopic], str | None], mirrors: Iterable[MirrorTopic] | None = None
    ) -> None:
        """Delay the mirror topics for which a function returns a reason. By default all ready ones are checked."""
        self.delay({mirror.name: reason_of(mirror) for mirror in (self.ready if mirrors is None else mirrors)})

    async def ask(
        self,
        mirrors: Collection[MirrorTopic],
        work: Callable[[MirrorTopic], Coroutine[Any, Any, Result]],
        *,
        waits_for_all: bool = False,
    ) -> dict[str, Result]:
        """Work on mirror topics concurrently, and return the results by name. Delay those that fail or hang.

        Set `waits_for_all` for work that takes the topics in turns, so that the last ones are slow without hanging.
        """
        tasks = {mirror.name: asyncio.create_task(work(mirror)) for mirror in mirrors}
        try:
            pending, timeout = set(tasks.values()), None
            while pending:
                when = asyncio.FIRST_COMPLETED if timeout is None else asyncio.ALL_COMPLETED
                done, pending = await asyncio.wait(pending, timeout=timeout, return_when=when)
                if not done:
                    break
                timeout = None if waits_for_all else _STRAGGLER_SECONDS
        finally:
            errors = {name: task.exception() for name, task in tasks.items() if task.done() and not task.cancelled()}
            for task in tasks.values():
                task.cancel()
        for error in errors.values():
            if error is not None and not isinstance(error, ClusterlinkError):
                raise error
        self.delay({name: error for name, error in errors.items() if isinstance(error, ClusterlinkError)})
        self.delay(dict.fromkeys(tasks.keys() - errors.keys(), "a broker of this topic has not responded yet"))
        return {name: tasks[name].result() for name, error in errors.items() if error is None}
