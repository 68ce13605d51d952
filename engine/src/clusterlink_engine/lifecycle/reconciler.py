"""Reconciler: drive mirror topics or routes from their stored phase to a stable one.

A command of a user stores a new phase, and a table has the steps for each phase. `step` has their contract. This is the
only place that repeats steps, and that logs and reports their errors.
"""

import asyncio
import logging
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Generic

from clusterlink_engine.base.aio import Tasks, wait_for
from clusterlink_engine.base.errors import ClusterlinkError, NotLeadingError
from clusterlink_engine.base.retries import Delays, Trouble
from clusterlink_engine.lifecycle.step import LOOK_SECONDS, Step, Subject, Waits
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.states import describe_leaderless
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.state.store import StateStore

log = logging.getLogger(__name__)

# Delay after the first attempt. It doubles with each further one.
_FIRST_SECONDS = 0.03

# Longest delay after an error of a mirror topic.
_ERROR_SECONDS = 5.0


@dataclass(slots=True, eq=False)
class _Job(Generic[Subject]):
    """One step for the subjects that take it together.

    Attributes:
        step: The step.
        unit: What these subjects have in common. See `Step.unit`.
        looks: Delays between attempts that wait.
        retries: Delays between attempts that fail.
        names: Subjects for which the step is due.
        obstacles: Reasons and errors of the last attempt, by subject.
        attempt: Attempt that is running, or None.
        attempted: Subjects with which that attempt began.
        wake: Set when the next attempt is to begin at once.
        troubles: Errors of the attempts, by subject.
    """

    step: Step[Subject]
    unit: Hashable
    looks: Delays
    retries: Delays
    names: set[str] = field(default_factory=set)
    obstacles: dict[str, str | ClusterlinkError | None] = field(default_factory=dict)
    attempt: "asyncio.Task[Waits] | None" = None
    attempted: frozenset[str] = frozenset()
    wake: asyncio.Event = field(default_factory=asyncio.Event)
    troubles: dict[str, Trouble] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class _Caller(Generic[Subject]):
    """Command that waits while a condition is true of a subject."""

    condition: Callable[[Subject], bool]
    done: "asyncio.Future[None]"


class Reconciler(Generic[Subject]):
    """Runs the steps of all subjects of one kind. It exists only in the process that leads."""

    def __init__(
        self,
        kind: str,
        subjects: Mapping[str, Subject],
        steps: Sequence[Step[Subject]],
        tasks: Tasks,
        error_seconds: float,
    ) -> None:
        """Set the steps. None runs before `start`.

        Args:
            kind: What the subjects are called in the log.
            subjects: Current subjects by name. Their owner calls `wake` after each change.
            steps: Steps of all phases that are not stable, and the side steps.
            tasks: Owner of the running steps.
            error_seconds: Longest delay after an error.
        """
        self._kind, self._subjects, self._steps, self._tasks = kind, subjects, steps, tasks
        self._error_seconds = error_seconds
        self._is_running = False
        self._jobs: dict[tuple[Step[Subject], Hashable], _Job[Subject]] = {}
        # By subject: the jobs that are due for it or still work on it, and the commands that wait for it.
        self._jobs_of: dict[str, list[_Job[Subject]]] = {}
        self._callers: dict[str, list[_Caller[Subject]]] = {}

    def start(self) -> None:
        """Continue the unfinished work of an earlier leader, and follow all changes."""
        self._is_running = True
        for name in list(self._subjects):
            self.wake(name)

    def stop(self) -> None:
        """Begin no more steps, and end the wait of all commands. The owner of the tasks cancels running ones."""
        self._is_running = False
        for name in list(self._callers):
            self._notify(name, NotLeadingError("This engine process is stopping."))

    def obstacles(self, name: str) -> list[str | ClusterlinkError]:
        """Return the reasons and errors with which the last attempts for a subject have ended."""
        return [obstacle for job in self._jobs_of.get(name, ()) if (obstacle := job.obstacles.get(name))]

    async def wait_while(self, name: str, condition: Callable[[Subject], bool]) -> None:
        """Wait until steps have changed a subject so that a condition is false, or have deleted it.

        Raises:
            ClusterlinkError: First error of a step that began while the condition was true. If it is still true, the
                reconciler tries again, and the message says so.
        """
        if not self._is_running:
            raise NotLeadingError("This engine process is stopping.").of_stored_change(name)
        caller = _Caller(condition, asyncio.get_running_loop().create_future())
        self._callers.setdefault(name, []).append(caller)
        self.wake(name)
        await caller.done

    def wake(self, name: str) -> None:
        """Assign a subject to the jobs that are due for it, and let them make an attempt now."""
        if not self._is_running:
            return
        subject = self._subjects.get(name)
        due = [self._job(step, subject) for step in self._steps if subject is not None and step.is_due(subject)]
        outdated = [job for job in self._jobs_of.pop(name, ()) if job not in due]
        for job in due:
            if name not in job.names:
                job.names.add(name)
                job.looks.reset()
                job.retries.reset()
            job.wake.set()
        for job in outdated:
            job.names.discard(name)
            job.obstacles.pop(name, None)
            job.troubles.pop(name, None)
            job.wake.set()
        if jobs := [*due, *(job for job in outdated if name in job.attempted)]:
            self._jobs_of[name] = jobs
        # An attempt that has undone its work still has to tell why.
        if not any(name in job.attempted and isinstance(job.step.when, Enum) for job in jobs):
            self._notify(name)

    def _job(self, step: Step[Subject], subject: Subject) -> _Job[Subject]:
        unit = step.unit(subject)
        if (step, unit) not in self._jobs:
            looks = Delays(min(_FIRST_SECONDS, step.look_seconds), step.look_seconds)
            self._jobs[step, unit] = job = _Job(step, unit, looks, Delays(_FIRST_SECONDS, self._error_seconds))
            self._tasks.start(f"reconcile {unit}", self._repeat(job))
        return self._jobs[step, unit]

    async def _repeat(self, job: _Job[Subject]) -> None:
        """Make attempts until the step is not due for any subject."""
        try:
            while job.names:
                if outdated := self._outdated(job.names):
                    await _finish(outdated)
                    continue
                job.wake.clear()
                have_all_failed = await self._attempt(job, [self._subjects[name] for name in sorted(job.names)])
                delay = (job.retries if have_all_failed else job.looks).next()
                # An attempt that stores something before it fails wakes its own job.
                least = min(delay, LOOK_SECONDS) if have_all_failed else 0.0
                await asyncio.sleep(least)
                await wait_for(job.wake, delay - least)
        finally:
            del self._jobs[job.step, job.unit]

    def _outdated(self, names: Iterable[str]) -> _Job[Subject] | None:
        """Return a job that still works on one of these subjects, although it is not due any more.

        Its effects must not come after those of the next step. For example, producers that are being released may
        have to be blocked again.
        """
        jobs = ((name, job) for name in names for job in self._jobs_of[name])
        return next((job for name, job in jobs if name in job.attempted and name not in job.names), None)

    async def _attempt(self, job: _Job[Subject], subjects: Sequence[Subject]) -> bool:
        """Make one attempt, tell the waiting commands its result, and return whether it has failed for all subjects."""
        job.attempted = frozenset(subject.name for subject in subjects)
        job.attempt = attempt = asyncio.ensure_future(_run(job.step, subjects))
        try:
            await asyncio.wait({attempt})
        finally:
            attempt.cancel()
            job.attempt, job.attempted = None, frozenset()
        waits = {} if attempt.cancelled() else attempt.result()
        for subject in subjects:
            name, result = subject.name, waits.get(subject.name)
            obstacle = self._explain(job, subject, result) if isinstance(result, Exception) else result
            error = obstacle if isinstance(obstacle, ClusterlinkError) else None
            if error is None:
                job.troubles.pop(name, None)
            else:
                job.troubles.setdefault(name, self._trouble(job.step, subject)).failed(error)
            if name in job.names:
                job.obstacles[name] = obstacle
            elif others := [other for other in self._jobs_of.pop(name, ()) if other is not job]:
                self._jobs_of[name] = others
            if name in self._callers:
                self._notify(name, error, subject)
        return all(subject.name in job.troubles for subject in subjects)

    def _trouble(self, step: Step[Subject], subject: Subject) -> Trouble:
        topic = subject.name if isinstance(subject, MirrorTopic) else ""
        return Trouble(self._error_seconds, topic=topic, activity=step.activity.format(subject.name))

    def _explain(self, job: _Job[Subject], subject: Subject, error: Exception) -> ClusterlinkError | None:
        """Log the error of an attempt once until it changes, and return it for users."""
        last, where = str(job.obstacles.get(subject.name)), f"{subject.phase} of {self._kind} {subject.name}"
        if isinstance(error, ClusterlinkError):
            if str(error) != last:
                log.warning("%s: %s", where, error)
            return error
        if subject.name not in self._subjects:
            return None  # The subject and its link were deleted in the meantime.
        text = f"Unexpected {type(error).__name__} in the engine, which tries again; see its log for details."
        if text != last:
            log.error("unexpected error in the phase %s", where, exc_info=error)
        return ClusterlinkError(text)

    def _notify(self, name: str, error: ClusterlinkError | None = None, began: Subject | None = None) -> None:
        """End the wait of the commands whose condition is false now.

        The error of an attempt concerns only those whose condition was true of the subject with which it `began`.
        """
        subject = self._subjects.get(name)
        for caller in self._callers.pop(name, ()):
            if caller.done.done():
                continue  # The command was cancelled.
            is_pending = subject is not None and caller.condition(subject)
            if error is not None and (began is None or caller.condition(began)):
                caller.done.set_exception(error.of_stored_change(name) if is_pending else error)
            elif not is_pending:
                caller.done.set_result(None)
            else:
                self._callers.setdefault(name, []).append(caller)


class MirrorTopicReconciler(Reconciler[MirrorTopic]):
    """Reconciler of the stored mirror topics."""

    def __init__(self, state: StateStore, steps: Sequence[Step[MirrorTopic]], tasks: Tasks) -> None:
        super().__init__("mirror topic", state.mirrors, steps, tasks, _ERROR_SECONDS)
        self._state = state
        state.listeners.append(self._changed)

    def waits_for(self, name: str) -> str | None:
        """Return a sentence for users about what a mirror topic waits for, or None."""
        if obstacles := self.obstacles(name):
            return "; ".join(map(str, obstacles))
        # The side step for partitions without a leader may not have returned yet.
        return describe_leaderless(self._subjects[name].stopping.leaderless) if name in self._subjects else None

    async def wait_until_left(self, name: str, *phases: Phase) -> None:
        """Wait until a mirror topic has left these phases. See `wait_while`."""
        await self.wait_while(name, lambda mirror: mirror.phase in phases)

    def _changed(self, changes: Mapping[str, Stored | None]) -> None:
        for key in changes:
            kind, _, name = key.partition("/")
            if kind in ("mirror", "denial"):  # RELEASING waits for the end of the write guard.
                self.wake(name)
            elif kind == "link":  # Mirror topics inherit its retention.
                for mirror in self._state.mirrors_of(name):
                    self.wake(mirror.name)


async def _run(step: Step[Subject], subjects: Sequence[Subject]) -> Waits:
    try:
        return await step.run(subjects)
    except Exception as error:
        # A remote cluster may send data that no version of Kafka sends. The engine must not stop, because
        # it has other work. Each step can be repeated, as after the end of a process.
        return dict.fromkeys((subject.name for subject in subjects), error)


async def _finish(job: _Job[Subject]) -> None:
    """Wait until the running attempt of a job has ended. Cancel it if it may be waiting for a cluster that is gone."""
    if (attempt := job.attempt) is not None:
        if not (await asyncio.wait({attempt}, timeout=job.step.cancel_seconds))[0]:
            attempt.cancel()
        await asyncio.wait({attempt})
