"""Reconciler: drive each mirror topic from its stored phase to a stable one.

A command of a user stores a new phase. `steps.table` has the step for each phase. A step stores the
next phase before it does anything that depends on that phase. So if a process dies at any point, the
next leader can continue from the stored record.

An attempt of a step checks its condition once and returns what it waits for. It never blocks for long, so a
command can change the phase at any time. Each change of the state wakes the steps that are due then.
"""

import asyncio
import logging
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from clusterlink_engine.aio import Tasks, wait_for
from clusterlink_engine.errors import ClusterlinkError, NotLeadingError
from clusterlink_engine.lifecycle.steps.late_seals import describe_unsealed
from clusterlink_engine.lifecycle.steps.table import Step, Waits
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.retries import Delays, Trouble
from clusterlink_engine.state.store import StateStore

log = logging.getLogger(__name__)

# Pauses between two attempts: the first one, the longest one while a step waits, and the longest one after an error
# or while partitions have no leader.
_SHORTEST_SECONDS, _LOOK_SECONDS, _ERROR_SECONDS = 0.03, 0.3, 5.0

# Time after which an attempt is cancelled that delays another step, if it may be.
_CANCEL_SECONDS = 0.1


@dataclass(slots=True, eq=False)
class _Job:
    """One step for the mirror topics that take it together.

    Attributes:
        step: The step.
        unit: What these mirror topics have in common. See `Step.unit`.
        names: Mirror topics for which the step is due.
        waits: Result of the last attempt, as sentences.
        attempt: Attempt that is running, or None.
        attempted: Mirror topics with which that attempt began.
        wake: Set when the next attempt is to begin at once.
        troubles: Errors of the attempts, by mirror topic.
        backoff: Pauses between attempts.
    """

    step: Step
    unit: Hashable
    names: set[str] = field(default_factory=set)
    waits: dict[str, str] = field(default_factory=dict)
    attempt: "asyncio.Task[Waits] | None" = None
    attempted: frozenset[str] = frozenset()
    wake: asyncio.Event = field(default_factory=asyncio.Event)
    troubles: dict[str, Trouble] = field(default_factory=dict)
    backoff: Delays = field(default_factory=lambda: Delays(_SHORTEST_SECONDS, _ERROR_SECONDS))


@dataclass(frozen=True, slots=True)
class _Caller:
    """Command that waits while a condition holds for a mirror topic."""

    holds: Callable[[MirrorTopic], bool]
    done: "asyncio.Future[None]"


class MirrorTopicReconciler:
    """Runs the steps of all mirror topics. It exists only in the process that leads."""

    def __init__(self, state: StateStore, steps: Sequence[Step], tasks: Tasks) -> None:
        """Set the steps. None runs before `start`."""
        self._state = state
        self._steps = steps
        self._tasks = tasks
        self._is_running = False
        self._jobs: dict[tuple[Step, Hashable], _Job] = {}
        # By mirror topic: the jobs that are due for it or still work on it, and the commands that wait for it.
        self._jobs_of: dict[str, list[_Job]] = {}
        self._callers: dict[str, list[_Caller]] = {}
        state.listeners.append(self._changed)

    def start(self) -> None:
        """Continue the unfinished work of an earlier leader, and follow all changes of the state."""
        self._is_running = True
        for name in list(self._state.mirrors):
            self._wake(name)

    def stop(self) -> None:
        """Begin no more steps, and end the wait of all commands. The owner of the tasks cancels running ones."""
        self._is_running = False
        for name in list(self._callers):
            self._notify(name, NotLeadingError("This engine process is stopping."))

    def waits_for(self, name: str) -> str:
        """Return a sentence for users about what a mirror topic waits for. Empty if it does not wait."""
        texts = [job.waits.get(name, "") for job in self._jobs_of.get(name, ()) if name in job.names]
        mirror = self._state.mirrors.get(name)
        # The side step that seals partitions may not have returned yet.
        return "; ".join(filter(None, texts)) or (describe_unsealed(mirror.stopping.unsealed) if mirror else "")

    async def wait_until_left(self, name: str, *phases: Phase) -> None:
        """Wait until a mirror topic has left these phases. See `wait_while`."""
        await self.wait_while(name, lambda mirror: mirror.phase in phases)

    async def wait_while(self, name: str, holds: Callable[[MirrorTopic], bool]) -> None:
        """Wait until steps have changed a mirror topic so that a condition does not hold any more, or have deleted it.

        Raises:
            ClusterlinkError: First error of a step that began while the condition held. The reconciler tries again,
                unless the message says that the mirror topic was not changed.
        """
        if not self._is_running:
            raise NotLeadingError("This engine process is stopping.")
        caller = _Caller(holds, asyncio.get_running_loop().create_future())
        self._callers.setdefault(name, []).append(caller)
        self._wake(name)
        await caller.done

    def _changed(self, changes: Mapping[str, Stored | None]) -> None:
        for key in changes if self._is_running else ():
            kind, _, name = key.partition("/")
            if kind in ("mirror", "denial"):  # RELEASING waits for the end of the write guard.
                self._wake(name)

    def _wake(self, name: str) -> None:
        """Assign a mirror topic to the jobs that are due for it, and let them make an attempt now."""
        mirror = self._state.mirrors.get(name)
        due = [self._job(step, step.unit(mirror)) for step in self._steps if mirror is not None and step.is_due(mirror)]
        outdated = [job for job in self._jobs_of.pop(name, ()) if job not in due]
        for job in due:
            if name not in job.names:
                job.names.add(name)
                job.backoff.reset()
            job.wake.set()
        for job in outdated:
            job.names.discard(name)
            job.waits.pop(name, None)
            job.troubles.pop(name, None)
            job.wake.set()
        if jobs := [*due, *(job for job in outdated if name in job.attempted)]:
            self._jobs_of[name] = jobs
        # An attempt that has undone its work still has to tell why.
        if not any(name in job.attempted and isinstance(job.step.when, Phase) for job in jobs):
            self._notify(name)

    def _job(self, step: Step, unit: Hashable) -> _Job:
        if (step, unit) not in self._jobs:
            self._jobs[step, unit] = job = _Job(step, unit)
            self._tasks.start(f"reconcile {unit}", self._repeat(job))
        return self._jobs[step, unit]

    async def _repeat(self, job: _Job) -> None:
        """Make attempts until the step is not due for any mirror topic."""
        try:
            while job.names:
                if outdated := self._outdated(job.names):
                    await _finish(outdated)
                    continue
                job.wake.clear()
                mirrors = [self._state.mirrors[name] for name in sorted(job.names)]
                errors = await self._attempt(job, mirrors)
                # Partitions of thousands of topics may have no leader for days, so retry them less often.
                is_slow = len(errors) == len(mirrors) or (
                    not isinstance(job.step.when, Phase) and mirrors[0].stopping.unsealed
                )
                seconds = job.backoff.next()
                await wait_for(job.wake, seconds if is_slow else min(seconds, _LOOK_SECONDS))
        finally:
            del self._jobs[job.step, job.unit]

    def _outdated(self, names: Iterable[str]) -> _Job | None:
        """Return a job that still works on one of these mirror topics, although it is not due any more.

        Its effects must not come after those of the next step. For example, producers that are being released may
        have to be blocked again.
        """
        jobs = ((name, job) for name in names for job in self._jobs_of[name])
        return next((job for name, job in jobs if name in job.attempted and name not in job.names), None)

    async def _attempt(self, job: _Job, mirrors: Sequence[MirrorTopic]) -> dict[str, ClusterlinkError]:
        """Make one attempt, tell the waiting commands its result, and return its errors."""
        job.attempted = frozenset(mirror.name for mirror in mirrors)
        job.attempt = attempt = asyncio.ensure_future(_run(job.step, mirrors))
        try:
            await asyncio.wait({attempt})
        finally:
            attempt.cancel()
            job.attempt, job.attempted = None, frozenset()
        waits = {} if attempt.cancelled() else attempt.result()
        errors: dict[str, ClusterlinkError] = {}
        for mirror in mirrors:
            name, result = mirror.name, waits.get(mirror.name, "")
            if isinstance(result, Exception) and (error := self._explain(job, mirror, result)):
                errors[name] = error
                trouble = Trouble(_ERROR_SECONDS, topic=name, activity="its operation")
                job.troubles.setdefault(name, trouble).failed(error)
            else:
                job.troubles.pop(name, None)
            if name in job.names:
                job.waits[name] = str(errors.get(name, result))
            else:
                self._leave(job, name)
            if name in self._callers:
                self._notify(name, errors.get(name), mirror)
        return errors

    def _leave(self, job: _Job, name: str) -> None:
        if jobs := [other for other in self._jobs_of.pop(name, ()) if other is not job]:
            self._jobs_of[name] = jobs

    def _explain(self, job: _Job, mirror: MirrorTopic, error: Exception) -> ClusterlinkError | None:
        """Log the error of an attempt once until it changes, and return it for users."""
        if isinstance(error, ClusterlinkError):
            if str(error) != job.waits.get(mirror.name):
                log.warning("%s of mirror topic %s: %s", mirror.phase, mirror.name, error)
            return error
        if mirror.name not in self._state.mirrors:
            return None  # The mirror topic and its link were deleted in the meantime.
        text = f"Unexpected {type(error).__name__} in the engine, which tries again; see its log for details."
        if text != job.waits.get(mirror.name):
            log.error("unexpected error in the phase %s of mirror topic %s", mirror.phase, mirror.name, exc_info=error)
        return ClusterlinkError(text)

    def _notify(self, name: str, error: ClusterlinkError | None = None, began: MirrorTopic | None = None) -> None:
        """End the wait of the commands whose condition does not hold any more.

        The error of an attempt concerns only those whose condition held for the record with which it `began`.
        """
        mirror = self._state.mirrors.get(name)
        for caller in self._callers.pop(name, ()):
            if caller.done.done():
                continue  # The command was cancelled.
            if error is not None and (began is None or caller.holds(began)):
                caller.done.set_exception(error)
            elif mirror is None or not caller.holds(mirror):
                caller.done.set_result(None)
            else:
                self._callers.setdefault(name, []).append(caller)


async def _run(step: Step, mirrors: Sequence[MirrorTopic]) -> Waits:
    try:
        return await step.run(mirrors)
    except Exception as error:
        # A remote cluster may send data that no version of Kafka sends. The engine must not stop, because
        # it has other mirror topics. Each step can be repeated, as after the end of a process.
        return dict.fromkeys((mirror.name for mirror in mirrors), error)


async def _finish(job: _Job) -> None:
    """Wait until the running attempt of a job has ended. Cancel it if it may be waiting for a cluster that is gone."""
    if (attempt := job.attempt) is not None:
        if job.step.is_cancellable and not (await asyncio.wait({attempt}, timeout=_CANCEL_SECONDS))[0]:
            attempt.cancel()
        await asyncio.wait({attempt})
