"""Run operations: let the reconciler ask their planners, take the steps, and tell clients where they stand.

An operation with `is_stored` in its row is stored while it has topics left to start. A new engine leader continues it.
Of the others, the phases of mirror topics and routes say everything, and their clients ask the new leader to look again.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from math import inf
from secrets import token_hex
from time import monotonic

from clusterlink_engine.base.aio import Tasks, all_of, now_ms, wait_for
from clusterlink_engine.base.errors import ClusterlinkError, FailedPreconditionError, NotFoundError
from clusterlink_engine.lifecycle.reconciler import Reconciler
from clusterlink_engine.lifecycle.step import alone
from clusterlink_engine.lifecycle.steps.final_block import WAITS_FOR_BLOCK
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import Phase
from clusterlink_engine.model.operations import Operation, checksum
from clusterlink_engine.model.record_sets import RecordSet
from clusterlink_engine.operations import findings
from clusterlink_engine.operations.decisions import attendance
from clusterlink_engine.operations.findings import FailbackReplaced, Notice, SetAside
from clusterlink_engine.operations.plan import (
    UNATTENDED,
    OperationPlan,
    OperationStage,
    OperationState,
)
from clusterlink_engine.operations.planners.adoptions import AdoptionPlanner
from clusterlink_engine.operations.planners.failback import FailbackPlanner
from clusterlink_engine.operations.planners.failover import FailoverPlanner
from clusterlink_engine.operations.planners.planner import Planner
from clusterlink_engine.operations.planners.replay import ReplayPlanner
from clusterlink_engine.operations.planners.topics import TopicPlanner
from clusterlink_engine.operations.runs import LOOK_SECONDS, OperationRun
from clusterlink_engine.operations.services import LeaderServices
from clusterlink_engine.operations.steps import Step, side_by_side
from clusterlink_engine.operations.taking import Taken, take
from clusterlink_engine.state.records import key_of
from clusterlink_proto.operations.table import Planning, Verb

# Longest delay after an error.
_ERROR_SECONDS = 5.0

# Times for which a call waits for a new look.
_START_SECONDS = 20.0
_WATCH_SECONDS = 0.3

# An operation is known for this time after its end. One that is not stored also waits no longer for its user.
_KEPT_SECONDS = 600.0
_MAX_KEPT = 1000

_PLANNERS: Mapping[Planning, Callable[..., Planner]] = {
    Planning.TOPICS: TopicPlanner,
    Planning.ADOPTION: AdoptionPlanner,
    Planning.LINK_FAILOVER: FailoverPlanner,
    Planning.FAILBACK: FailbackPlanner,
    Planning.REPLAY: ReplayPlanner,
}

Report = Callable[[Operation, Step, Taken | ClusterlinkError], None]


class Operations:
    """Operations of the engine leader. `report` receives each step with its result, for the history."""

    def __init__(self, services: LeaderServices, tasks: Tasks) -> None:
        self.report: Report = lambda *_: None
        self._services = services
        self._state = services.state
        self._runs: dict[str, OperationRun] = {}
        step = alone(self._is_due, self._attempt, LOOK_SECONDS)
        self.reconciler = Reconciler("operation", self._runs, [step], tasks, _ERROR_SECONDS)

    def start(self) -> None:
        """Continue the stored operations."""
        for name, stored in self._state.operations.items():
            operation = stored.model_copy(update={"is_for_all": False})  # Only its confirmation names mirror topics.
            self._runs[name] = OperationRun(operation, self.planner(operation))
        self.reconciler.start()

    def planner(self, operation: Operation, *, only_reports: bool = False) -> Planner:
        """Return the rules of an operation. One that `only_reports` has begun under another leader, and may have ended."""
        return _PLANNERS[operation.row.planning](self._services, operation, only_reports=only_reports)

    async def preview(self, wanted: Operation) -> OperationPlan:
        """Return what an operation would do. See `Planner.preview`."""
        plan = await self.planner(wanted).preview()
        if replaced := [FailbackReplaced(run.name) for run in self._replaced_by(wanted)]:
            return replace(plan, state=OperationState.RUNNING, notes=[*plan.notes, *replaced])
        return plan

    async def begin(self, wanted: Operation, *, only_reports: bool = False) -> OperationRun:
        """Start an operation, or give its new options and confirmation to the same one that has not ended.

        Raises:
            RequestError: An option is invalid, or the link does not exist.
            StateError: Nothing was started.
        """
        if wanted.link:
            self._state.link(wanted.link, "link")
        self._forget_old()
        if only_reports and (running := self._same(wanted)):  # It may be that of another user, with other options.
            return await self._attend(running[0], _WATCH_SECONDS)
        # It must not wait for a step that hangs on the lost cluster. The failover takes back what blocks producers.
        for run in [] if only_reports else self._replaced_by(wanted):
            self._end(run, Notice.REPLACED_BY_FAILOVER)
            await self._delete_record(run)
        async with self._state.locked("operation", f"{wanted.kind} {wanted.link}"):
            same = next(iter(self._same(wanted)), None)
            name = same.name if same else f"{wanted.kind.lower().replace('_', '-')}-{token_hex(3)}"
            started_at = same.operation.started_at if same else now_ms()
            operation = wanted.model_copy(update={"name": name, "started_at": started_at})
            planner = self.planner(operation, only_reports=only_reports)
            if operation.row.is_stored and not only_reports:
                await self._state.write(operation)
            run = self._runs.setdefault(name, OperationRun(operation, planner))
            run.operation = operation
            run.planner = planner
            run.plan = replace(run.plan, state=OperationState.RUNNING, reason="", has_started=False)
        return await self._attend(run, _START_SECONDS)

    async def watch(self, name: str) -> OperationRun:
        """Return an operation after a new look, for a client that watches it."""
        run = self.get(name)
        if run.plan.reason == UNATTENDED:
            run.plan = replace(run.plan, state=OperationState.RUNNING, reason="", status=Notice.GOING_ON)
        return run if run.phase.is_final else await self._attend(run, _WATCH_SECONDS)

    def get(self, name: str) -> OperationRun:
        """Return an operation, or raise NotFoundError."""
        if name not in self._runs:
            text = f'There is no operation "{name}". It may have ended; `clusterlink status` shows the others.'
            raise NotFoundError(text, field="id", reason="OPERATION_NOT_FOUND")
        return self._runs[name]

    def set_aside_by(self, operation: Operation) -> SetAside | None:
        """Return what an operation has set aside, for the topics that are past the step in which it can still be more."""
        if not operation.row.makes_mirrors:
            return None
        since = min(operation.started_at, operation.confirmation.at)

        def is_own(record_set: RecordSet) -> bool:
            name = record_set.mirror_topic
            mirror = self._state.mirrors.get(name)
            is_past = mirror is None or mirror.phase not in (Phase.STOPPED, Phase.CLEARING, Phase.CONTINUING)
            is_confirmed = any(checksum(name, direction) in operation.confirmation.topics for direction in Direction)
            return is_past and is_confirmed and record_set.is_complete

        sets = self._services.last_copies.sets
        # The engine may have set them aside before the command.
        own = [
            each for each in sets.list(operation.link) if (each.updated_at >= since or each.to_replay) and is_own(each)
        ]
        if not own:
            return None
        parts = [part for some in self._services.accounts.by_set(own).values() for part in some]
        return SetAside(own, parts)

    def unfinished(self) -> list[OperationRun]:
        """Return the operations that have not ended, the oldest first."""
        return [run for run in self._runs.values() if not run.phase.is_final]

    async def cancel(self, name: str) -> OperationRun:
        """End an operation, and take back what still waits. If it has ended, nothing is changed.

        Raises:
            RequestError: It is unknown, or past its point of no return.
            StateError: It was not cancelled.
        """
        run = self.get(name)
        async with run.lock:
            if run.phase.is_final:
                return run
            if not run.can_cancel:
                text = f'The operation "{name}" has passed its point of no return; wait for its end.'
                raise FailedPreconditionError(text, field="id", reason="POINT_OF_NO_RETURN")
            for step in run.planner.undo() or ():
                await self._take(run, step)
            await self._delete_record(run)
            self._end(run, Notice.CANCELLED)
        return run

    def _same(self, wanted: Operation) -> list[OperationRun]:
        def key(operation: Operation) -> object:
            return operation.kind, operation.link, operation.row.is_for_link or operation.confirmation.topics

        return [run for run in self.unfinished() if key(run.operation) == key(wanted)]

    def _replaced_by(self, wanted: Operation) -> list[OperationRun]:
        is_failover = wanted.kind is Verb.LINK_FAILOVER and not wanted.options.is_drill
        return self._same(wanted.model_copy(update={"kind": Verb.FAILBACK})) if is_failover else []

    def _forget_old(self) -> None:
        ended = [run for run in self._runs.values() if not self._is_due(run)]
        for number, run in enumerate(reversed(ended)):
            if number >= _MAX_KEPT or monotonic() - run.looked_at > _KEPT_SECONDS:
                del self._runs[run.name]

    async def _attend(self, run: OperationRun, seconds: float) -> OperationRun:
        if not run.is_watched or run.plan.stage is None:
            run.skips_pause = True
        run.watched_at = monotonic()
        run.looked.clear()
        self.reconciler.wake(run.name)
        await wait_for(run.looked, seconds)
        # A client that is told to fetch its user ends, so it does not watch any more.
        is_left = run.phase is OperationState.WAITING and run.plan.reason != UNATTENDED
        run.watched_at = -inf if is_left else monotonic()
        return run

    def _end(self, run: OperationRun, why: Notice) -> None:
        run.plan = attendance.cancelled(run.plan, why)
        run.looked_at = monotonic()
        run.looked.set()
        self.reconciler.wake(run.name)

    def _is_due(self, run: OperationRun) -> bool:
        return not run.phase.is_final or run.name in self._state.operations

    async def _attempt(self, run: OperationRun) -> None:
        async with run.lock:
            if run.is_look_due:
                await self._look(run)
            if run.phase.is_final or run.plan.has_started:
                await self._delete_record(run)
        if not self._is_due(run):
            self.reconciler.wake(run.name)

    async def _look(self, run: OperationRun) -> None:
        """Ask the planner, and take its steps."""
        planner = run.planner
        steps_before = run.plan.steps

        def is_current() -> bool:
            """Return whether no user has cancelled the operation, or has repeated it with other options."""
            return run.planner is planner and not run.phase.is_final

        try:
            plan = await self._plan(run)
            if is_current():
                await self._show(run, plan)
            for steps in side_by_side(plan.steps):
                if is_current():
                    results = await all_of(self._take(run, step) for step in steps)
                    planner.took([outcome for taken in results if isinstance(taken, list) for outcome in taken])
        except Exception as error:
            plan = attendance.after_error(run.plan, error)
            if is_current():
                await self._show(run, plan)
            if plan.state is OperationState.RUNNING:
                raise  # The reconciler logs it, and tries again.
        # Steps that are the same as before have had no effect, so they must not be repeated at once.
        has_advanced = bool(run.plan.steps) and run.plan.steps != steps_before
        run.looked_at = monotonic()
        run.skips_pause = has_advanced or run.planner is not planner
        if has_advanced:
            self.reconciler.wake(run.name)

    async def _plan(self, run: OperationRun) -> OperationPlan:
        operation = run.operation
        before = run.plan
        is_attended = operation.is_unattended or run.is_watched
        plan = await run.planner.next(is_attended=is_attended)
        if not is_attended:
            plan = attendance.without_user(plan, before)
        if plan.state is OperationState.WAITING and _is_forgotten(run):
            return attendance.abandoned(plan)
        if operation.discards and operation.row.makes_mirrors:
            await self._skip_blocks(operation)
        run.note_progress(plan, self._position(operation))
        return replace(plan, seconds_left=await self._seconds_left(run, plan))

    async def _skip_blocks(self, operation: Operation) -> None:
        """End the waits for producer blocks, also those that an earlier command without `discards` has begun."""
        for mirror in [mirror for mirror in self._state.mirrors.values() if mirror.phase is Phase.CLEARING]:
            is_confirmed = checksum(mirror.name, mirror.direction) in operation.confirmation.topics
            if is_confirmed and WAITS_FOR_BLOCK in self._services.descriptions.reconciler.obstacles(mirror.name):
                await self._services.changes.restores.give_up_all(mirror.name)

    def _position(self, operation: Operation) -> int:
        """Return the sum of the log ends of the mirrors that an operation fills. Those of the others move all the time."""
        if operation.kind not in (Verb.FAILBACK, Verb.UNDO):
            return 0
        mirrors = self._state.mirrors_of(operation.link)
        filled = [mirror for mirror in mirrors if mirror.is_restoring or mirror.phase is not Phase.ACTIVE] or mirrors
        statuses = self._services.previews.context.processes.statuses
        return sum(status.log_end for mirror in filled for status in statuses(mirror.name).values())

    async def _seconds_left(self, run: OperationRun, plan: OperationPlan) -> float | None:
        if isinstance(plan.status, findings.GroupsStillThere):  # Only a user can end that.
            return None
        if isinstance(plan.status, findings.AwaitingSilence):
            return (plan.status.rhythm.stopped_at - now_ms()) / 1000
        if run.stands_still:
            return None
        if plan.stage is OperationStage.COPYING and run.operation.link:
            links = (await self._services.overview.look()).links
            copy = next((link.copy for link in links if link.link.name == run.operation.link), None)
            if copy is not None and copy.seconds_left is not None:
                return copy.seconds_left
        return run.seconds_left(plan) if plan.state is OperationState.RUNNING else None

    async def _show(self, run: OperationRun, plan: OperationPlan) -> None:
        """Let clients see a plan. The record of an ended operation goes first, or the next leader would resume it."""
        planner = run.planner
        if plan.state.is_final:
            await self._delete_record(run)
        if run.planner is planner and not run.phase.is_final:
            run.plan = plan
            run.warnings |= dict.fromkeys(plan.warnings)
            if plan.is_shown_before_steps or not plan.steps:
                run.looked.set()

    async def _take(self, run: OperationRun, step: Step) -> Taken:
        try:
            taken = await take(self._services, step)
        except ClusterlinkError as error:
            self.report(run.operation, step, error)
            raise
        self.report(run.operation, step, taken)
        return taken

    async def _delete_record(self, run: OperationRun) -> None:
        if run.name in self._state.operations:
            await self._state.write(gone=[key_of("operation", run.name)])


def _is_forgotten(run: OperationRun) -> bool:
    """Return whether the user of an operation has left long ago. A stored one waits for ever, and `status` shows it."""
    if run.operation.row.is_stored or run.is_watched:
        return False
    return now_ms() - run.operation.started_at > _KEPT_SECONDS * 1000
