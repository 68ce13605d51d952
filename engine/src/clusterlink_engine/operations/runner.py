"""Run operations: let the reconciler ask their planners, take the steps, and tell clients where they stand.

An operation with `is_stored` in its row is stored while it has topics left to start. A new engine leader continues it.
Of the others, the phases of mirror topics and routes say everything, and their clients ask the new leader to look again.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from math import inf
from secrets import token_hex
from time import monotonic

from clusterlink_engine.base.aio import Tasks, all_of, now_ms, wait_for
from clusterlink_engine.base.errors import ClusterlinkError, FailedPreconditionError, NotFoundError, is_retriable
from clusterlink_engine.lifecycle.reconciler import Reconciler
from clusterlink_engine.lifecycle.step import alone
from clusterlink_engine.model.continuation import Truncation
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import Phase
from clusterlink_engine.model.operations import Operation, checksum
from clusterlink_engine.model.record_sets import RecordSet
from clusterlink_engine.operations.adoptions import Adoptions
from clusterlink_engine.operations.failback import Failback
from clusterlink_engine.operations.failover import LinkFailover
from clusterlink_engine.operations.plan import (
    SAVE_RECORDS,
    UNATTENDED,
    OperationPlan,
    OperationStage,
    OperationState,
    Planner,
    Saved,
    TopicResult,
)
from clusterlink_engine.operations.replay import Replay
from clusterlink_engine.operations.services import LeaderServices
from clusterlink_engine.operations.steps import Step, Taken, moves_applications, side_by_side, take
from clusterlink_engine.operations.topics import TopicChanges
from clusterlink_engine.state.records import key_of
from clusterlink_proto.operations.table import Planning, Verb

# A client counts as watching for this time after a call.
_WATCHED_SECONDS = 5.0

# Times between two looks: without a client, also while it waits for its user, and for each mirror topic.
_LOOK_SECONDS, _WAITING_SECONDS, _SECONDS_PER_TOPIC = 1.0, 10.0, 0.0005
_ERROR_SECONDS = 5.0

# A shorter time says little about the speed of a stage.
_MEASURED_SECONDS = 3.0

# Times for which a call waits for a new look.
_START_SECONDS, _WATCH_SECONDS = 20.0, 0.3

# An operation is known for this time after its end. One that is not stored also waits no longer for its user.
_KEPT_SECONDS, _MAX_KEPT = 600.0, 1000

_PLANNERS: Mapping[Planning, Callable[..., Planner]] = {
    Planning.TOPICS: TopicChanges,
    Planning.ADOPTION: Adoptions,
    Planning.LINK_FAILOVER: LinkFailover,
    Planning.FAILBACK: Failback,
    Planning.REPLAY: Replay,
}

Report = Callable[[Operation, Step, Taken | ClusterlinkError], None]


@dataclass(slots=True, eq=False)
class OperationRun:
    """An operation, and what this engine leader knows about it.

    Attributes:
        plan: Result of the last look.
        warnings: Those of all plans so far.
        saved: Discarded records of which the user has a copy. A new engine leader asks for them again.
        only_reports: Whether it was started before, under another leader, and may have been cancelled since.
        watched_at: Time of the last call of a client that watches.
        looked_at: Time at which the last look ended.
        looked: Set when a look has ended that has a result for clients.
        lock: Held during a look and its steps.
        stage_began: Current stage, the time of its first look, and the topics that were done then.
    """

    operation: Operation
    planner: Planner
    plan: OperationPlan = field(default_factory=lambda: OperationPlan(text="starting"))
    warnings: dict[str, None] = field(default_factory=dict)
    saved: dict[str, Sequence[Truncation]] = field(default_factory=dict)
    only_reports: bool = False
    watched_at: float = -inf
    looked_at: float = -inf
    looked: asyncio.Event = field(default_factory=asyncio.Event)
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    stage_began: tuple[OperationStage | None, float, int] = (None, -inf, 0)

    def seconds_left(self, plan: OperationPlan) -> float | None:
        """Return how long the stage of a new plan takes at its speed so far. None until that speed is known."""
        if plan.stage is not self.stage_began[0]:
            self.stage_began = plan.stage, monotonic(), plan.done
        _, began, before = self.stage_began
        is_known = before < plan.done < plan.total and _MEASURED_SECONDS < monotonic() - began < inf
        return (monotonic() - began) * (plan.total - plan.done) / (plan.done - before) if is_known else None

    @property
    def name(self) -> str:
        """Id of the operation."""
        return self.operation.name

    @property
    def phase(self) -> OperationState:
        """State of the operation."""
        return self.plan.state

    @property
    def is_watched(self) -> bool:
        """Whether a client watches."""
        return monotonic() - self.watched_at < _WATCHED_SECONDS

    @property
    def can_cancel(self) -> bool:
        """Whether it can be cancelled now."""
        return not self.phase.is_final and (self.phase is OperationState.WAITING or self.planner.undo() is not None)


class Operations:
    """Operations of the engine leader. `report` receives each step with its result, for the history."""

    def __init__(self, services: LeaderServices, tasks: Tasks) -> None:
        self.report: Report = lambda *_: None
        self._services, self._state = services, services.state
        self._runs: dict[str, OperationRun] = {}
        step = alone(self._is_due, self._attempt, _LOOK_SECONDS)
        self.reconciler = Reconciler("operation", self._runs, [step], tasks, _ERROR_SECONDS)

    def start(self) -> None:
        """Continue the stored operations."""
        for name, stored in self._state.operations.items():
            operation = stored.model_copy(update={"is_for_all": False})  # Only its confirmation names mirror topics.
            self._runs[name] = OperationRun(operation, self.planner(operation))
        self.reconciler.start()

    def planner(self, operation: Operation, *, has_started: bool = False) -> Planner:
        """Return the rules of an operation."""
        return _PLANNERS[operation.row.planning](self._services, operation, has_started=has_started)

    async def preview(self, wanted: Operation) -> OperationPlan:
        """Return what an operation would do. See `Planner.preview`."""
        plan = await self.planner(wanted).preview()
        for run in self._replaced_by(wanted):
            plan.state = OperationState.RUNNING
            plan.notes.append(f"The failback that is in progress ({run.name}) is cancelled.")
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
            self._end(run, "The link was failed over again.")
            await self._delete_record(run)
        async with self._state.locked("operation", f"{wanted.kind} {wanted.link}"):
            same = next(iter(self._same(wanted)), None)
            name = same.name if same else f"{wanted.kind.lower().replace('_', '-')}-{token_hex(3)}"
            operation = wanted.model_copy(update={"name": name, "started_at": now_ms()})
            if same is not None:  # Who repeats a command may not know that another user wants the records.
                saves = wanted.saves_records or same.operation.saves_records
                kept = {"started_at": same.operation.started_at, "saves_records": saves}
                operation = operation.model_copy(update=kept)
            planner = self.planner(operation, has_started=only_reports)
            if operation.row.is_stored and not only_reports:
                await self._state.write(operation)
            run = self._runs.setdefault(name, OperationRun(operation, planner))
            run.operation, run.planner, run.only_reports = operation, planner, only_reports
            run.plan = replace(run.plan, state=OperationState.RUNNING, reason="", has_started=False)
            run.saved.clear()  # They may be in the folder of another client.
        return await self._attend(run, _START_SECONDS)

    async def watch(self, name: str, saved: Saved) -> OperationRun:
        """Return an operation after a new look, for a client that watches it and has saved some records."""
        run = self.get(name)
        run.saved.update((topic, cuts) for topic, cuts in saved.items() if topic in run.plan.discards)
        if run.plan.reason == UNATTENDED or (saved and run.plan.reason == SAVE_RECORDS):
            run.plan = replace(run.plan, state=OperationState.RUNNING, reason="", text="going on", discards={})
        return run if run.phase.is_final else await self._attend(run, _WATCH_SECONDS)

    def get(self, name: str) -> OperationRun:
        """Return an operation, or raise NotFoundError."""
        if name not in self._runs:
            text = f'There is no operation "{name}". It may have ended; `clusterlink status` shows the others.'
            raise NotFoundError(text, field="id", reason="OPERATION_NOT_FOUND")
        return self._runs[name]

    def sets_of(self, operation: Operation) -> list[RecordSet]:
        """Return what an operation has set aside, for the topics that are past the step in which it can still be more."""
        since, confirmed = min(operation.started_at, operation.confirmation.at), operation.confirmation.topics

        def is_own(found: RecordSet) -> bool:
            mirror = self._state.mirrors.get(found.mirror_topic)
            is_past = mirror is None or mirror.phase not in (Phase.CLEARING, Phase.CONTINUING)
            is_named = any(checksum(found.mirror_topic, way) in confirmed for way in Direction)
            return is_past and is_named and found.is_complete

        recent = (found for found in self._services.last_copies.sets.list(operation.link) if found.updated_at >= since)
        return list(filter(is_own, recent)) if operation.row.differences else []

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
            self._end(run, "It was cancelled. What it had done stays.")
        return run

    def _same(self, wanted: Operation) -> list[OperationRun]:
        def key(operation: Operation) -> object:
            return operation.kind, operation.link, operation.row.is_for_link or operation.confirmation.topics

        return [run for run in self.unfinished() if key(run.operation) == key(wanted)]

    def _replaced_by(self, wanted: Operation) -> list[OperationRun]:
        is_failover = wanted.kind is Verb.LINK_FAILOVER
        return self._same(wanted.model_copy(update={"kind": Verb.FAILBACK})) if is_failover else []

    def _forget_old(self) -> None:
        ended = [run for run in self._runs.values() if not self._is_due(run)]
        for number, run in enumerate(reversed(ended)):
            if number >= _MAX_KEPT or monotonic() - run.looked_at > _KEPT_SECONDS:
                del self._runs[run.name]

    async def _attend(self, run: OperationRun, seconds: float) -> OperationRun:
        if not run.is_watched or run.plan.stage is None:
            run.looked_at = -inf
        run.watched_at = monotonic()
        run.looked.clear()
        self.reconciler.wake(run.name)
        await wait_for(run.looked, seconds)
        # A client that is told to fetch its user ends, so it does not watch any more.
        is_left = run.phase is OperationState.WAITING and run.plan.reason not in (UNATTENDED, SAVE_RECORDS)
        run.watched_at = -inf if is_left else monotonic()
        return run

    def _end(self, run: OperationRun, text: str) -> None:
        cancelled = TopicResult("CANCELLED", "the operation was cancelled")
        results = {name: cancelled if result.is_unfinished else result for name, result in run.plan.results.items()}
        run.plan = replace(
            run.plan, state=OperationState.CANCELLED, reason="CANCELLED", text=text, results=results, discards={}
        )
        run.looked_at = monotonic()
        run.looked.set()
        self.reconciler.wake(run.name)

    def _is_due(self, run: OperationRun) -> bool:
        return not run.phase.is_final or run.name in self._state.operations

    async def _attempt(self, run: OperationRun) -> None:
        idle = _WAITING_SECONDS if run.phase is OperationState.WAITING else _LOOK_SECONDS / 2
        pause = max(run.plan.total * _SECONDS_PER_TOPIC, 0.0 if run.is_watched else idle)
        async with run.lock:
            if not run.phase.is_final and monotonic() - run.looked_at >= pause:
                await self._look(run)
            if run.phase.is_final or run.plan.has_started:
                await self._delete_record(run)
        if not self._is_due(run):
            self.reconciler.wake(run.name)

    async def _look(self, run: OperationRun) -> None:
        """Ask the planner, and take its steps."""
        planner, before = run.planner, run.plan

        def is_current() -> bool:
            return run.planner is planner and not run.phase.is_final

        try:
            plan = await self._plan(run)
            if is_current():
                await self._show(run, plan)
            for steps in side_by_side(plan.steps):
                results = await all_of(self._take(run, step) for step in steps) if is_current() else ()
                planner.took([outcome for taken in results if isinstance(taken, list) for outcome in taken])
        except Exception as error:
            if isinstance(error, ClusterlinkError) and not is_retriable(error):
                state, reason, text = OperationState.FAILED, error.reason, str(error)
            else:
                cause = error if isinstance(error, ClusterlinkError) else "unexpected error in the engine; see its log"
                state, reason, text = OperationState.RUNNING, "", f"waiting: {cause}"
            if is_current():
                await self._show(run, replace(run.plan, state=state, reason=reason, text=text, steps=()))
            if state is OperationState.RUNNING:
                raise  # The reconciler logs it, and tries again.
        run.looked_at = monotonic() if is_current() or run.phase.is_final else -inf
        if run.plan.steps and run.plan.steps != before.steps:  # Steps without an effect must not be repeated at once.
            run.looked_at = -inf
            self.reconciler.wake(run.name)

    async def _plan(self, run: OperationRun) -> OperationPlan:
        operation, before = run.operation, run.plan
        is_attended = operation.is_unattended or run.is_watched
        plan = await run.planner.next(run.saved, is_attended=is_attended)
        if run.only_reports and operation.kind is Verb.FAILBACK and not plan.state.is_final:
            return OperationPlan(
                OperationState.CANCELLED, "CANCELLED", text="It has failed or was cancelled; see `clusterlink events`."
            )
        stored = self._state.operations.get(run.name)
        if (
            stored is not None
            and stored.resumes
            and plan.stage is not OperationStage.PREPARING
            and run.operation is operation
        ):
            await self._state.change(
                self._state.operations, run.name, lambda record: record.model_copy(update={"resumes": False})
            )
        if not is_attended and any(map(moves_applications, plan.steps)):
            plan = replace(OperationPlan.unattended(plan.stage), results=plan.results, done=plan.done, total=plan.total)
        if plan.reason == UNATTENDED and before.state is OperationState.WAITING and before.stage is plan.stage:
            plan = before  # The user still has to know what it was waiting for.
        is_abandoned = plan.state is OperationState.WAITING and now_ms() - operation.started_at > _KEPT_SECONDS * 1000
        if is_abandoned and not (operation.row.is_stored or run.is_watched):
            return replace(
                plan, state=OperationState.CANCELLED, text="It was given up, because no client watches any more."
            )
        if plan.stage is OperationStage.COPYING and operation.link:
            links = (await self._services.overview.look()).links
            copy = next((link.copy for link in links if link.link.name == operation.link), None)
            plan.seconds_left = copy.seconds_left if copy else None
        if plan.seconds_left is None and plan.state is OperationState.RUNNING:
            plan.seconds_left = run.seconds_left(plan)
        return plan

    async def _show(self, run: OperationRun, plan: OperationPlan) -> None:
        """Let clients see a plan. After the end of an operation they may roll the engine back, so its record goes first."""
        planner = run.planner
        if plan.state.is_final:
            await self._delete_record(run)
        if run.planner is planner and not run.phase.is_final:
            run.plan = plan
            run.warnings |= dict.fromkeys(plan.warnings)
            if not plan.steps or run.operation.kind is Verb.FAILBACK:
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
