"""Reconciler: drive each mirror topic from its stored phase to a stable one.

A command of a user stores a new phase. A table contains the step for each phase. A step stores the
next phase before it does anything that depends on that phase. So if a process dies at any point, the
next leader can continue from the stored record.

A step checks its condition once and returns what it waits for. It never blocks for long, so a command
can change the phase at any time. The stored phase then determines the next step.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass, field

from clusterlink_engine.aio import Backoff, Tasks, wait_for
from clusterlink_engine.coordination.coordinator import Coordinator
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.errors import ClusterlinkError, NotLeadingError
from clusterlink_engine.lifecycle.steps.creation import Creation
from clusterlink_engine.lifecycle.steps.group_restore import GroupRestore
from clusterlink_engine.lifecycle.steps.late_seals import LateSeals, describe_unsealed
from clusterlink_engine.lifecycle.steps.promotion import Promotion
from clusterlink_engine.lifecycle.steps.removal import Removal
from clusterlink_engine.lifecycle.steps.reversal import Reversal
from clusterlink_engine.lifecycle.write_guard import WriteGuard
from clusterlink_engine.model.resources import MirrorTopic, Phase
from clusterlink_engine.state.store import StateStore

log = logging.getLogger(__name__)

Step = Callable[[MirrorTopic], Awaitable[str]]
"""Function of a step. It gets the stored mirror topic, and returns a sentence about what the mirror topic waits for. The
sentence is empty if the step is complete."""

# Pauses between two steps of a mirror topic: the first one, the longest one while it waits, and the
# longest one after an error or while partitions have no leader.
_SHORTEST_SECONDS, _LOOK_SECONDS, _ERROR_SECONDS = 0.03, 0.3, 5.0

# Phases whose steps may wait for the other cluster, and can be cancelled at any point.
_CANCELLABLE = (Phase.PROMOTING, Phase.REVERSING)

# Time after which a command can cancel such a step. Also the longest time that the step of a phase
# waits for a side step.
_STEP_SECONDS = 0.1


@dataclass(slots=True)
class _Work:
    """Work in progress for one mirror topic.

    Attributes:
        wake: Set when a command has changed the record.
        waits_for: Sentence about what the mirror topic waits for now. Empty if it does not wait.
        callers: Commands that wait until the mirror topic has left some phases.
        side_steps: Running side steps.
    """

    wake: asyncio.Event = field(default_factory=asyncio.Event)
    waits_for: str = ""
    callers: list[tuple[Collection[Phase], "asyncio.Future[None]"]] = field(default_factory=list)
    side_steps: dict[Step, asyncio.Task[str | ClusterlinkError]] = field(default_factory=dict)


class MirrorTopicReconciler:
    """Runs the steps of all mirror topics. It exists only in the process that leads."""

    def __init__(
        self, state: StateStore, local_worker: LocalWorker, coordinator: Coordinator, guard: WriteGuard, tasks: Tasks
    ) -> None:
        """Build the table of steps. No step runs before `resume` or `wake`."""
        self.creation = Creation(state, local_worker, coordinator, tasks)
        removal = Removal(state, local_worker, coordinator)
        reversal = Reversal(state, local_worker, coordinator)
        promotion = Promotion(state, local_worker, coordinator, guard, reversal)
        late_seals = LateSeals(state, local_worker, coordinator)
        groups = GroupRestore(state, local_worker, coordinator)
        self._steps: dict[Phase, Step] = {
            Phase.CLEARING: self.creation.clear,
            Phase.CREATING: self.creation.create,
            Phase.SEEDING: self.creation.seed,
            Phase.PROMOTING: promotion.catch_up,
            Phase.SEALING: promotion.seal,
            Phase.RELEASING: promotion.release,
            Phase.REVERSING: reversal.prepare_mirror,
            Phase.DETACHING: removal.detach,
            Phase.DELETING: removal.delete,
        }
        # Side steps: each one runs while its condition is true, in any phase and independently of the others.
        self._side_steps: tuple[tuple[Callable[[MirrorTopic], bool], Step], ...] = (
            (_blocks_needlessly, reversal.release_producers),
            (lambda mirror: bool(mirror.unsealed), late_seals.write),
            (lambda mirror: mirror.restoring and mirror.phase in (Phase.ACTIVE, Phase.STOPPED), groups.restore_offsets),
        )
        self._state = state
        self._tasks = tasks
        self._works: dict[str, _Work] = {}

    def resume(self) -> None:
        """Continue the unfinished work of an earlier leader."""
        for name in list(self._state.mirrors):
            self.wake(name)

    def wake(self, name: str) -> None:
        """Run the next step of a mirror topic now, because a command has changed its record."""
        work = self._works.get(name)
        if work is not None:
            work.wake.set()
        elif self._due(name):
            self._works[name] = _Work()
            self._tasks.start(f"reconcile {name}", self._reconcile(name, self._works[name]))

    def waits_for(self, name: str) -> str:
        """Return a sentence for users about what a mirror topic waits for. Empty if it does not wait."""
        work, mirror = self._works.get(name), self._state.mirrors.get(name)
        if work is not None and work.waits_for:
            return work.waits_for
        # The side step that seals partitions may not have returned yet.
        return describe_unsealed(mirror.unsealed) if mirror is not None else ""

    async def wait_until_left(self, name: str, *phases: Phase) -> None:
        """Wait until a mirror topic has left these phases.

        Raises:
            ClusterlinkError: First error of a step. The reconciler tries again, unless the message
                says that the mirror topic was not changed.
        """
        self.wake(name)
        work = self._works.get(name)
        if work is not None and not self._has_left(name, phases):
            caller = asyncio.get_running_loop().create_future()
            work.callers.append((phases, caller))
            await caller

    def _due(self, name: str) -> Sequence[Step]:
        """Return the steps that a mirror topic needs now. None are due in a stable phase."""
        mirror = self._state.mirrors.get(name)
        if mirror is None:
            return ()
        steps = [self._steps[mirror.phase]] if mirror.phase in self._steps else []
        return [*steps, *(step for is_needed, step in self._side_steps if is_needed(mirror))]

    def _has_left(self, name: str, phases: Collection[Phase]) -> bool:
        mirror = self._state.mirrors.get(name)
        return mirror is None or mirror.phase not in phases

    async def _reconcile(self, name: str, work: _Work) -> None:
        """Run steps until none is due. Steps that fail are tried again."""
        backoff = Backoff(_SHORTEST_SECONDS, _ERROR_SECONDS)
        try:
            while steps := self._due(name):
                work.wake.clear()
                phase = self._state.mirrors[name].phase
                results = await self._run_steps(steps, name, work)
                errors = [result for result in results if isinstance(result, ClusterlinkError)]
                work.waits_for = "; ".join(str(result) for result in results if str(result))
                self._notify_callers(name, work, errors[0] if errors else None, phase)
                mirror = self._state.mirrors.get(name)
                if mirror is None or mirror.phase is not phase:
                    backoff.reset()
                    continue
                # Partitions of thousands of topics may have no leader for days, so retry them less often.
                is_slow = bool(errors or mirror.unsealed)
                seconds = backoff.next()
                await wait_for(work.wake, seconds if is_slow else min(seconds, _LOOK_SECONDS))
        finally:
            del self._works[name]
            for task in work.side_steps.values():
                task.cancel()
            self._notify_callers(name, work, NotLeadingError("This engine process is stopping."))

    async def _run_steps(self, steps: Sequence[Step], name: str, work: _Work) -> list[str | ClusterlinkError]:
        """Run steps concurrently, and return what each one waits for, or its error.

        The step of a promote or reverse may be waiting for a cluster that does not respond. It is
        cancelled if a command changes the phase.
        """
        for step in work.side_steps.keys() - set(steps):
            # A command has made this side step unnecessary. Wait until it ends, so that its effects do not come after those of
            # the new steps. For example, producers that are being released may have to be blocked again.
            await asyncio.wait({work.side_steps[step]})
            work.side_steps.pop(step).result()
        phase = self._state.mirrors[name].phase
        own = self._steps.get(phase)
        running = asyncio.gather(
            *(
                self._run_step(step, name, work) if step == own else self._run_side_step(step, name, work)
                for step in steps
            )
        )
        try:
            while not (await asyncio.wait({running}, timeout=_STEP_SECONDS))[0]:
                if phase in _CANCELLABLE and self._has_left(name, (phase,)):
                    return []
            return running.result()
        finally:
            running.cancel()

    async def _run_side_step(self, step: Step, name: str, work: _Work) -> str | ClusterlinkError:
        """Run a side step. If its cluster does not respond, it continues in the background while the phase goes on."""
        if step not in work.side_steps:
            work.side_steps[step] = asyncio.ensure_future(self._run_step(step, name, work))
        task = work.side_steps[step]
        if not (await asyncio.wait({task}, timeout=_STEP_SECONDS))[0]:
            return ""
        del work.side_steps[step]
        return task.result()

    async def _run_step(self, step: Step, name: str, work: _Work) -> str | ClusterlinkError:
        """Run one step, and return what it waits for, or its error."""
        mirror = self._state.mirrors.get(name)
        if mirror is None:
            return ""
        try:
            return await step(mirror)
        except ClusterlinkError as error:
            if str(error) not in work.waits_for:  # Log an error only once until it changes.
                log.warning("%s of mirror topic %s: %s", mirror.phase, name, error)
            return error
        except Exception as error:
            if name not in self._state.mirrors:
                return ""  # The mirror topic and its link were deleted in the meantime.
            # A remote cluster may send data that no version of Kafka sends. The engine must not stop, because
            # it has other mirror topics. Each step can be repeated, as after the end of a process.
            text = f"Unexpected {type(error).__name__} in the engine, which tries again; see its log for details."
            if text not in work.waits_for:
                log.exception("unexpected error in the phase %s of mirror topic %s", mirror.phase, name)
            return ClusterlinkError(text)

    def _notify_callers(
        self, name: str, work: _Work, error: ClusterlinkError | None, phase: Phase | None = None
    ) -> None:
        """Wake the waiting commands if there is an error, or if the mirror topic has left their phases.

        An error of a step in `phase` concerns only commands that wait for the end of that phase.
        """
        waiting = []
        for phases, caller in work.callers:
            if caller.done():
                continue  # The command was cancelled.
            if error is not None and (phase is None or phase in phases):
                caller.set_exception(error)
            elif self._has_left(name, phases):
                caller.set_result(None)
            else:
                waiting.append((phases, caller))
        work.callers = waiting


def _blocks_needlessly(mirror: MirrorTopic) -> bool:
    """Return whether the producers of the source are blocked although the mirror topic will not be reversed."""
    is_reverse = mirror.phase is Phase.REVERSING or (mirror.stop is not None and mirror.stop.is_reverse)
    return bool(mirror.producer_block) and not is_reverse
