"""Plan the failback of a link: gather the facts of its first stage that is not complete, and let `decisions` judge them."""

import asyncio
from collections.abc import Sequence
from dataclasses import replace

from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import Side
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.lifecycle.twin_topics import record_twins
from clusterlink_engine.model.operations import Confirmation, Operation
from clusterlink_engine.operations.applications import Applications
from clusterlink_engine.operations.decisions import failback as decide
from clusterlink_engine.operations.decisions import restores
from clusterlink_engine.operations.decisions.failback import Consent, Failback
from clusterlink_engine.operations.findings import Notice
from clusterlink_engine.operations.gathering import Gatherer, compared_in
from clusterlink_engine.operations.plan import OperationPlan, OperationStage, OperationState
from clusterlink_engine.operations.services import LeaderServices
from clusterlink_engine.operations.steps import Step
from clusterlink_engine.operations.taking import change_mode

# Time in which the record of a running producer reaches the engine leader's numbers.
_PRODUCER_SECONDS = 2.0


class FailbackPlanner:
    """See `Planner`."""

    def __init__(self, services: LeaderServices, request: Operation, *, only_reports: bool = False) -> None:
        self._services = services
        self._request = request
        self._only_reports = only_reports
        self._gather = Gatherer(services, request)
        self._applications = Applications(services, request.options.quiet_ms)
        self._restored: set[str] = set()
        self._restored_at = 0  # Time at which all its restores were complete.

    async def preview(self) -> OperationPlan:
        """Return all that is left to do, and what it discards. The remote cluster must respond."""
        await self._gather.look_at_owners()
        await record_twins(self._services.previews.context, self._request.link)
        failback = self._look(Consent.PREVIEW)
        former_sources = await self._gather.former_sources(failback.scope)
        decide.require_treatable(failback, compared_in(former_sources))
        stage = await self._current_stage(failback, is_attended=True)
        if stage.state is OperationState.DONE:
            return replace(stage, confirmation=Confirmation(at=failback.began_at))
        facts = await self._gather.restore_facts(former_sources)
        clients = await self._gather.direct_clients(failback.scope)
        return decide.preview(failback, stage, facts, clients, await self._applications.new_topics(failback.scope))

    async def next(self, *, is_attended: bool) -> OperationPlan:
        """Return the plan of the first stage that is not complete."""
        failback = self._look(Consent.CONFIRMED)
        decide.require_restored(failback, self._restored)
        plan = await self._current_stage(failback, is_attended=is_attended)
        if self._only_reports and not plan.state.is_final:  # A failback is stored until its end, and this one was not.
            return OperationPlan(OperationState.CANCELLED, "CANCELLED", status=Notice.ENDED_EARLIER)
        if self._request.resumes and plan.stage is not OperationStage.PREPARING:
            await self._end_resuming()
        return replace(plan, is_shown_before_steps=True)  # Its restores can take half a minute.

    def took(self, outcomes: Sequence[Outcome]) -> None:
        """Raise the error of a mirror topic, unless it passes. That of a cluster is retried."""
        self._restored.update(outcome.name for outcome in outcomes if outcome.truncations is not None)
        for outcome in outcomes:
            if outcome.error and decide.ends_it(outcome.error):
                raise outcome.error.again()

    def undo(self) -> Sequence[Step] | None:
        """Return the cancellation of a move that still waits. None while one is past its point of no return."""
        if self._request.link not in self._services.state.links:
            return []
        return decide.cancellation(self._request, self._gather.scope())

    def _look(self, consent: Consent) -> Failback:
        return decide.admitted(self._request, self._gather.scope(), consent, now_ms())

    async def _end_resuming(self) -> None:
        """Store that all is resumed, so that no engine leader undoes a later pause."""
        state = self._services.state
        request = self._request

        def resumed(stored: Operation) -> Operation | None:
            is_repeated = stored.confirmation.at != request.confirmation.at  # Then it has to resume again.
            return None if is_repeated or not stored.resumes else stored.model_copy(update={"resumes": False})

        await state.change(state.operations, request.name, resumed)
        self._request = request.model_copy(update={"resumes": False})

    async def _current_stage(self, failback: Failback, *, is_attended: bool) -> OperationPlan:
        plan = (
            await self._prepare(failback)
            or await self._settle(failback)
            or await self._restore(failback)
            or decide.take_along(failback, await self._applications.new_topics(failback.scope))
            or await self._catch_up(failback)
            or await self._switch_over(failback, is_attended=is_attended)
            or await self._reverse(failback, is_attended=is_attended)
            or decide.finish(failback, is_guarded=self._gather.is_guarded())
        )
        return replace(plan, total=len(failback.scope.mirrors))

    async def _prepare(self, failback: Failback) -> OperationPlan | None:
        if failback.scope.changes_mode:
            await change_mode(self._services, failback.scope.link.name, validate_only=True)
        return decide.prepare(failback)

    async def _settle(self, failback: Failback) -> OperationPlan | None:
        reversing = await self._gather.at_work(decide.being_reversed(failback.scope))
        return decide.settle(failback.scope, reversing)

    async def _restore(self, failback: Failback) -> OperationPlan | None:
        request = failback.request
        scope = failback.scope
        if not scope.stopped:
            return None
        is_confirmed = not failback.is_preview
        commands = restores.candidates(request, scope.stopped, scope.whole.mirrors, is_confirmed=is_confirmed)
        validations = await self._gather.validations(commands)
        copying = await self._gather.at_work([mirror for mirror in scope.away if mirror.is_restoring])
        plan = decide.restore(failback, restores.plan(commands, validations), validations, copying)
        if decide.begins_to_restore(failback, plan):
            await self._gather.require_unused(scope.stopped)
            slowest = await self._applications.slowest([mirror for mirror in scope.stopped if mirror.is_failed_over])
            plan = decide.awaiting_silence(OperationStage.RESTORING, slowest, Side.REMOTE, now_ms()) or plan
        return plan

    async def _catch_up(self, failback: Failback) -> OperationPlan | None:
        topics = await self._gather.described(failback.scope.away)
        behind = decide.behind(failback.scope)
        if not behind and self._restored:
            self._restored_at = self._restored_at or now_ms()
            behind = decide.with_backlog(failback.scope, topics, self._restored_at, now_ms())
        return decide.catch_up(topics, await self._gather.at_work(behind))

    async def _switch_over(self, failback: Failback, *, is_attended: bool) -> OperationPlan | None:
        if not failback.scope.routes:
            return None
        route = failback.scope.routes[0]
        if aborted := decide.aborted(failback, route):
            return aborted
        if not is_attended:  # The runner would hold the step back anyway, and its checks are costly.
            return OperationPlan.unattended(OperationStage.SWITCHING_OVER)
        step = decide.switchover_of(failback.request, route)
        return decide.switch_over(failback, step, await self._gather.route_check(step))

    async def _reverse(self, failback: Failback, *, is_attended: bool) -> OperationPlan | None:
        if not failback.scope.away:
            return None
        if not is_attended:
            return OperationPlan.unattended(OperationStage.REVERSING)
        step = decide.reverse_of(failback)
        slowest = await self._applications.slowest(failback.scope.away)
        facts = await self._gather.reverse_facts(step, failback.scope.away)
        if decide.may_have_producers(failback, facts):
            await asyncio.sleep(_PRODUCER_SECONDS)
            facts = facts._replace(at=now_ms(), topics=await self._gather.described(failback.scope.away))
        return decide.reverse(failback, step, facts, slowest)
