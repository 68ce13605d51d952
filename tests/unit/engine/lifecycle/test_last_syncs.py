"""The last sync before a promote: one run for many mirror topics, and errors only where they belong."""

import asyncio
from collections.abc import Sequence

from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.sync.task import LEFT_ALONE, MirrorSyncTask, TaskError
from tests.unit.engine.api.test_conversion import LINK, MIRROR


class Task(MirrorSyncTask):
    """Task that fails for the mirror topics in `refused`."""

    name = "Test"
    is_enabled = True
    interval_ms = 1000

    def __init__(self, *refused: str) -> None:
        super().__init__(lambda: LINK)
        self.refused = refused
        self.runs: list[list[str]] = []

    async def work(self) -> list[TaskError]:
        return []

    async def sync(self, mirrors: Sequence[MirrorTopic]) -> list[TaskError]:
        self.runs.append([mirror.name for mirror in mirrors])
        await asyncio.sleep(0)
        note = TaskError(LEFT_ALONE, "A difference remains.")
        return [note, *(TaskError("NO", f"{name} is refused.") for name in self.runs[-1] if name in self.refused)]


async def _errors(task: Task, *names: str) -> list[list[str]]:
    mirrors = [MIRROR.model_copy(update={"name": name}) for name in names]
    found = await asyncio.gather(*(task.sync_last(mirror) for mirror in mirrors))
    return [[error.message for error in errors] for errors in found]


async def test_mirror_topics_that_are_promoted_together_are_synchronized_together() -> None:
    task = Task()
    assert await _errors(task, "a", "b", "c") == [[], [], []]
    assert task.runs == [["a", "b", "c"]]


async def test_an_error_concerns_only_its_mirror_topic() -> None:
    task = Task("b")
    assert await _errors(task, "a", "b", "c") == [[], ["b is refused."], []]
    assert task.runs == [["a", "b", "c"], ["a"], ["b"], ["c"]]
